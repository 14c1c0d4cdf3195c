//! The sections of the page. Each function reads records and decides what is wrong.

pub(super) mod cluster;
pub(super) mod locks;
pub(super) mod logs;

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold::{BoxStream, ErrorKind, Result};
use leasehold_operations::health::Section;
use tokio::time::{Instant, sleep_until};

use super::records::{MAX_NAMES, RecordCache};
use crate::exit::CliError;

const MAX_CONCURRENT_READS: usize = 32;
/// The time for which one update reads records. The next one has them in its cache, and continues.
const MAX_READ_TIME: Duration = Duration::from_secs(4);

/// Reads the record of each name. Reports in `section` the records that it leaves out.
async fn read_each<T>(
    section: &mut Section,
    cache: &RecordCache,
    names: BoxStream<'static, Result<String>>,
    read: impl AsyncFn(&str) -> Result<Option<T>>,
) -> Result<Vec<T>> {
    use ErrorKind::{Corrupt, InvalidInput, PermissionDenied};

    let deadline = Instant::now() + MAX_READ_TIME;
    let mut names: Vec<String> = names.take(MAX_NAMES + 1).try_collect().await?;
    if let Some(name) = names.split_off(names.len().min(MAX_NAMES)).first() {
        let fact = format!("{}: the names from “{name}” on are not read", section.title);
        let health =
            section.warning(fact, format!("the page reads {MAX_NAMES}; leasehold cluster status lists all"));
        section.row(health, ["further names", "not read"]);
    }
    let (read, mut records, mut unread) = (&read, Vec::new(), names.len());
    let reads = stream::iter(&names).map(|name| async move { (name, read(name).await) });
    let mut reads = Box::pin(reads.buffered(MAX_CONCURRENT_READS).take_until(sleep_until(deadline)));
    while let Some((name, result)) = reads.next().await {
        unread -= 1;
        match result {
            Err(error) if matches!(error.kind(), Corrupt | InvalidInput | PermissionDenied) => {
                let fact = format!("The record of “{name}” cannot be read");
                let health = section.problem(fact, CliError::from(error).message);
                section.row(health, [name.as_str(), "unreadable"]);
            }
            result => records.extend(result?),
        }
    }
    if unread > 0 {
        cache.set_incomplete();
        let fact = format!("{}: {unread} of {} names are not read yet", section.title, names.len());
        let health = section.warning(fact, "keep this page open; if that remains, check the store");
        section.row(health, ["further names", "not read"]);
    }
    Ok(records)
}
