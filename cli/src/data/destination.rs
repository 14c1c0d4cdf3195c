//! The store or directory to which a command copies values.

use futures_util::stream::StreamExt;
use leasehold::{ErrorKind, Stack, Store, memory::Memory};

use crate::{exit::CliError, output, store};

/// The number of values of which one must be readable in an encrypted store.
const MAX_SAMPLES: usize = 100;

/// Opens a store, and creates it if it is missing. A dry run receives an empty store instead.
///
/// Refuses an encrypted store whose key seems to be wrong.
pub(crate) async fn open(url: &str, is_dry_run: bool) -> Result<Store, CliError> {
    let store = open_or_create(url, is_dry_run).await?;
    if Stack::from_url(url)?.encrypts() {
        check_key(&store).await?;
    }
    Ok(store)
}

/// Checks that the store has a readable value, or no unreadable one.
///
/// With a wrong key, all values seem to be damaged, so `--replace` would overwrite them. The right
/// key could not read what the command writes, such as the records of ids.
pub(crate) async fn check_key(store: &Store) -> Result<(), CliError> {
    let (mut entries, mut unreadable) = (store.list("").stream().take(MAX_SAMPLES), None);
    // The command itself reports an underlying store that has failed.
    while let Some(Ok(entry)) = entries.next().await {
        let first_part = match store.get(&entry.key).await {
            Ok(Some(object)) => object.body.into_stream().next().await.transpose(),
            Ok(None) => continue,
            Err(error) => Err(error),
        };
        match first_part {
            Ok(_) => return Ok(()),
            // A snapshot without the layers of the store writes its identity as plain text.
            Err(_) if entry.key.starts_with("_snapshots/") => {}
            Err(error) if error.is_retryable() => {}
            Err(_) => unreadable = Some(entry.key),
        }
    }
    let Some(key) = unreadable else { return Ok(()) };
    Err(CliError::usage(format!(
        "the values of the store cannot be decrypted, such as {key:?}, so nothing was written; check the \
         encryption keys, or use a new, empty store"
    )))
}

async fn open_or_create(url: &str, is_dry_run: bool) -> Result<Store, CliError> {
    if !is_dry_run {
        return store::open_or_create(url).await;
    }
    match Stack::from_url(url)?.open_existing().await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => {
            output::print_note("the store does not exist, and would be created");
            Ok(Store::new(Memory::new()))
        }
        opened => Ok(opened?.store),
    }
}

/// Warns that encrypted values are written to `destination` without encryption.
pub(crate) fn warn_of_plain_text(destination: &str) {
    output::print_error(&format!(
        "warning: the values are encrypted, but are written to {destination} as plain text"
    ));
}
