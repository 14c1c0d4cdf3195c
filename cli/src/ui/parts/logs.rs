//! The section with the logs, and the lag of their groups.

use futures_util::{StreamExt, stream};
use leasehold::{Store, log::Log};

use super::read_each;
use crate::{
    exit::CliError,
    health::{Section, logs},
};

pub(in crate::ui) async fn read(store: &Store) -> Result<Section, CliError> {
    let mut section = logs::section();
    let names = stream::iter(Log::list(store).await?).map(Ok).boxed();
    let read = async |name: &str| Ok(Some((name.to_owned(), Log::open(store, name).await?.status().await?)));
    for (name, status) in read_each(&mut section, names, read).await? {
        logs::add(&mut section, &name, &status);
    }
    Ok(section)
}
