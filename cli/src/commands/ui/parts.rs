//! The sections of the page. Each function reads records and decides what is wrong.

pub(super) mod cluster;
pub(super) mod locks;
pub(super) mod logs;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold::{BoxStream, ErrorKind, Result};
use leasehold_operations::health::Section;

use crate::exit::CliError;

/// The largest number of locks, and of elections, that one update reads.
const MAX_NAMES: usize = 1_000;
const MAX_CONCURRENT_READS: usize = 32;

/// Reads the record of each name. Reports in `section` the records that it leaves out.
async fn read_each<T>(
    section: &mut Section,
    names: BoxStream<'static, Result<String>>,
    read: impl AsyncFn(&str) -> Result<Option<T>>,
) -> Result<Vec<T>> {
    use ErrorKind::{Corrupt, InvalidInput, PermissionDenied};

    let mut names: Vec<String> = names.take(MAX_NAMES + 1).try_collect().await?;
    if names.len() > MAX_NAMES {
        names.truncate(MAX_NAMES);
        let fact = format!("{}: only the first {MAX_NAMES} names are checked", section.title);
        section.warning(fact, "leasehold cluster status lists all");
    }
    let read = &read;
    let reads = stream::iter(&names).map(|name| async move { (name, read(name).await) });
    let mut reads = Box::pin(reads.buffered(MAX_CONCURRENT_READS));
    let mut records = Vec::new();
    while let Some((name, result)) = reads.next().await {
        match result {
            Err(error) if matches!(error.kind(), Corrupt | InvalidInput | PermissionDenied) => {
                let fact = format!("The record of “{name}” cannot be read");
                let health = section.problem(fact, CliError::from(error).message);
                section.row(health, [name.as_str(), "unreadable"]);
            }
            result => records.extend(result?),
        }
    }
    Ok(records)
}
