//! The command `import`.

use std::{iter, path::Path};

use clap::Args;
use futures_util::{StreamExt, stream};
use leasehold::{Capability, ErrorKind, Key, Precondition, Prefix, Stack, Store};
use walkdir::{DirEntry, WalkDir};

use super::{
    destination,
    internal_keys::ForceArg,
    transfer::{TransferArgs, Transferred, is_equal},
};
use crate::{exit::CliError, input::Input, store::is_store};

/// The reason why the files of a store are not its values: they can be marks, frames and locks.
const IS_STORE: &str = "is a store; copy its values with leasehold export or leasehold snapshot";

#[derive(Args, Debug)]
#[command(after_help = "\
The path of each file below DIR becomes its key. Permissions, times and empty directories are not \
copied. If the command is interrupted, run it again.

Exits with 1 if anything is skipped: a key that has another value, a symbolic link, a special or \
unreadable file, a store, or a name that is not a valid key. All other files are copied.

Examples:
  leasehold import ./photos --prefix photos/
  leasehold import ./site --replace --dry-run")]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    transfer: TransferArgs,
    #[command(flatten)]
    force: ForceArg,
}

impl ImportArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let TransferArgs { directory, prefix, dry_run, .. } = &self.transfer;
        if !directory.is_dir() {
            return Err(CliError::usage(format!("{directory:?} is not a directory; check the path")));
        }
        self.force.check(Prefix::new(prefix.as_str())?.as_str())?;
        self.transfer.check_apart(&Stack::from_url(url)?)?;
        if is_store(directory) {
            return Err(CliError::usage(format!("{directory:?} {IS_STORE}")));
        }
        // This can create a store, so everything else is checked first.
        let store = destination::open(url, *dry_run).await?;
        let files = files_and_stores(directory);
        let copied = self.transfer.copy_all(stream::iter(files).map(|file| self.import(&store, file))).await;
        // A layer can delay the writes before an error.
        let flushed = store.flush().await;
        let totals = copied?;
        flushed?;
        self.transfer.report(&totals)
    }

    async fn import(
        &self,
        store: &Store,
        file: Result<DirEntry, walkdir::Error>,
    ) -> Result<Transferred, CliError> {
        let file = match file {
            Ok(file) => file,
            Err(error) => {
                let path = error.path().unwrap_or(&self.transfer.directory).to_owned();
                return Ok(Transferred::skipped(path, error));
            }
        };
        let path = file.path();
        if file.file_type().is_dir() {
            return Ok(Transferred::skipped(path, format!("it {IS_STORE}")));
        }
        if !file.file_type().is_file() {
            return Ok(Transferred::skipped(path, "it is a symbolic link or a special file"));
        }
        let relative = path.strip_prefix(&self.transfer.directory).expect("the walk is below the directory");
        let Some(relative) = relative.to_str() else {
            return Ok(Transferred::skipped(path, "its name is not UTF-8"));
        };
        match self.force.parse(&format!("{}{relative}", self.transfer.prefix)) {
            Ok(key) => {
                self.copy(store, &key, path).await.or_else(|error| Transferred::skipped_by(&key, error))
            }
            Err(error) => Ok(Transferred::skipped(path, error.message)),
        }
    }

    async fn copy(&self, store: &Store, key: &Key, path: &Path) -> leasehold::Result<Transferred> {
        let compared = async {
            let Some(object) = store.get(key).await? else { return Ok(None) };
            is_equal(path, object).await.map(Some)
        };
        let is_replaced = match compared.await {
            Ok(None) => false,
            Ok(Some(true)) => return Ok(Transferred::Unchanged),
            Ok(Some(false)) if self.transfer.replace => true,
            Ok(Some(false)) => {
                return Ok(Transferred::skipped(key, "the key has another value; see --replace"));
            }
            Err(error) if error.kind() == ErrorKind::Corrupt && self.transfer.replace => true,
            Err(error) => return Err(error),
        };
        let body = match Input::File(path.to_owned()).body().await {
            Ok(body) => body,
            Err(error) => return Ok(Transferred::skipped(key, error.message)),
        };
        let bytes = body.size().unwrap_or(0);
        if !self.transfer.dry_run {
            let is_checked =
                !self.transfer.replace && store.capabilities().supports(Capability::ConditionalPut);
            let condition = if is_checked { Precondition::Absent } else { Precondition::None };
            store.put(key, body).precondition(condition).await?;
        }
        Ok(Transferred::Copied { name: key.to_string(), bytes, is_replaced })
    }
}

/// Returns all entries below `directory` that are not directories. A store is one entry.
fn files_and_stores(directory: &Path) -> impl Iterator<Item = Result<DirEntry, walkdir::Error>> {
    let mut entries = WalkDir::new(directory).min_depth(1).into_iter();
    iter::from_fn(move || {
        loop {
            match entries.next()? {
                Ok(entry) if entry.file_type().is_dir() && !is_store(entry.path()) => {}
                Ok(store) if store.file_type().is_dir() => {
                    entries.skip_current_dir();
                    return Some(Ok(store));
                }
                other => return Some(other),
            }
        }
    })
}
