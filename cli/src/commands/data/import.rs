//! The command `import`.

mod listed;
mod unchanged_file;

use std::{fs, iter, path::Path, sync::Once};

use clap::Args;
use futures_util::{StreamExt, stream};
use leasehold::{
    Attributes, Capability, ErrorKind, Key, Precondition, Prefix, Stack, Store,
    adapter::{Backend, job::max_keys},
    layers::Batch,
    safety::{Encoding, Frame, SNAPSHOT_HISTORY},
};
use leasehold_operations::{
    mirror::sync::confirm_writes,
    stores::{
        destination::open_existing_destination,
        paths::{enclosing_store, has_lock_files, is_store, resolve},
    },
};
use tokio::sync::Semaphore;
use walkdir::{DirEntry, WalkDir};

use self::listed::{Listed, Listing};
use super::{
    internal_keys::ForceArg,
    partial_file,
    transfer::{EXCLUDE_HELP, TransferArgs, Transferred, has_etag, is_equal},
};
use crate::{exit::CliError, operation::context, output};

/// The reason why the files of a store are not its values: they can be stubs, frames and locks.
const IS_STORE: &str = "is a store; copy its values with leasehold export or leasehold snapshot";

/// The reason why the directory `.leasehold` of a store is not copied.
const HAS_LOCK_FILES: &str = "has the lock files of a store, which are not values";

/// The number of new small files that can wait for a commit.
const MAX_BATCHED_FILES: usize = 1_024;

/// The size of the largest file that is written without a read if a list lacks its key.
const MAX_UNREAD_BYTES: u64 = 32 << 20;

/// One for each file that is being compared, read, or sent on its own.
static COPIES: Semaphore = Semaphore::const_new(0);

/// Limits the warnings of files in the stored form of a layer to one.
static STORED_FORM_WARNING: Once = Once::new();

#[derive(Args, Debug)]
#[command(after_help = format!("\
The path of each file below DIR becomes its key. Permissions, times and empty directories are not \
copied. If the command is interrupted, run it again.

Exits with 1 if anything is skipped: a key that has another value, a symbolic link, a special or \
unreadable file, a file that changes while it is read, a store, or a name that is not a valid key. \
All other files are copied.

{EXCLUDE_HELP}

Examples:
  leasehold import ./photos --prefix photos/
  leasehold import ./site --replace --exclude .git --dry-run"))]
pub(crate) struct ImportArgs {
    #[command(flatten)]
    transfer: TransferArgs,
    #[command(flatten)]
    force: ForceArg,
}

impl ImportArgs {
    pub(super) async fn run(mut self, url: &str) -> Result<(), CliError> {
        let stack = Stack::from_url(url)?;
        self.transfer.check_apart(&stack)?;
        self.transfer.exclude_named_files();
        self.transfer.check_patterns()?;
        let TransferArgs { directory, prefix, dry_run, .. } = &self.transfer;
        if !directory.is_dir() {
            return Err(CliError::usage(format!("{directory:?} is not a directory; check the path")));
        }
        self.force.check(Prefix::new(prefix.as_str())?.as_str())?;
        check_outside_of_stores(directory)?;
        self.transfer.warn_of_missing_slash();
        let store = open_existing_destination(context(), &Stack::from_url(url)?).await?;
        let keys = max_keys(&store.capabilities());
        COPIES.add_permits(keys);
        // A large batch would exceed the limit of a call, or need a connection for each replicated
        // key.
        let (store, at_a_time) = match leasehold_stack::limits_calls(&stack) || !stack.members().is_empty() {
            true => (store, keys),
            false => (store.layer(Batch::group_commit()), MAX_BATCHED_FILES),
        };
        let groups = stream::iter(self.files_and_stores()).chunks(listed::MAX_FILES);
        let files =
            stream::unfold((groups, Listing::new(&store, prefix)), async |(mut groups, mut listing)| {
                let files = groups.next().await?;
                let keys: Vec<_> =
                    files.iter().map(|file| self.key(file.as_ref().ok()?.path()).ok()).collect();
                let mut listed = listing.find(&keys).await;
                // A layer such as `encrypt` can read a whole value for its start.
                if at_a_time == MAX_BATCHED_FILES && Encoding::of(&store) == Encoding::PLAIN {
                    listing.read_unknown(&keys, &mut listed).await;
                }
                Some((stream::iter(iter::zip(files, listed)), (groups, listing)))
            });
        let copies = files.flatten().map(|(file, listed)| self.import(&store, file, listed));
        let copied = self.transfer.copy_all(copies, at_a_time).await;
        // A layer can delay the writes before an error.
        let flushed = store.flush().await;
        let totals = copied?;
        flushed?;
        if !dry_run {
            confirm_writes(context(), url, totals.unchanged).await?;
        }
        self.transfer.report(&totals)
    }

    async fn import(
        &self,
        store: &Store,
        file: Result<DirEntry, walkdir::Error>,
        listed: Listed,
    ) -> Result<Transferred, CliError> {
        let file = match file {
            Ok(file) => file,
            Err(error) => {
                let path = error.path().unwrap_or(&self.transfer.directory).to_owned();
                let cause = error.io_error().map_or_else(|| error.to_string(), ToString::to_string);
                return Ok(Transferred::skipped(path, format!("it cannot be read: {cause}")));
            }
        };
        let path = file.path();
        if has_lock_files(path) {
            return Ok(Transferred::skipped(path, format!("it {HAS_LOCK_FILES}")));
        }
        if file.file_type().is_dir() || self.transfer.is_database_file(path) {
            return Ok(Transferred::skipped(path, format!("it {IS_STORE}")));
        }
        if !file.file_type().is_file() {
            return Ok(Transferred::skipped(path, "it is a symbolic link or a special file"));
        }
        if file.file_name().to_str().is_some_and(partial_file::is_partial) {
            output::print_note(&format!("left out {path:?}, a temporary file of export or get"));
            return Ok(Transferred::Ignored);
        }
        match self.key(path) {
            // With it, the snapshots of this store would replace those of the exported one.
            Ok(key) if Path::new(key.as_str()).ends_with(SNAPSHOT_HISTORY) => {
                output::print_note(&format!(
                    "left out {path:?}, the identity of another store in its backups"
                ));
                Ok(Transferred::Ignored)
            }
            Ok(key) => {
                // A put whose outcome is unknown may have been applied, so the key is read first.
                let again = async || Box::pin(self.copy(store, &key, path, Listed::Unknown)).await;
                let is_missing = matches!(listed, Listed::Missing);
                let first = async {
                    match self.copy(store, &key, path, listed).await {
                        Err(error) if is_missing && is_refused_condition(&error) => again().await,
                        copied => copied,
                    }
                };
                Transferred::with_retries(&key, first, &again).await
            }
            Err(reason) => Ok(Transferred::skipped(path, reason)),
        }
    }

    /// Returns the key of a file, or the reason why it can have none.
    fn key(&self, path: &Path) -> Result<Key, String> {
        let relative = path.strip_prefix(&self.transfer.directory).expect("the walk is below the directory");
        let relative = relative.to_str().ok_or("its name is not UTF-8")?;
        self.force.parse(&format!("{}{relative}", self.transfer.prefix)).map_err(|error| error.message)
    }

    async fn copy(
        &self,
        store: &Store,
        key: &Key,
        path: &Path,
        listed: Listed,
    ) -> leasehold::Result<Transferred> {
        let permit = COPIES.acquire().await.expect("the semaphore is never closed");
        let size = path.metadata().map_or(0, |file| file.len());
        // A bucket can limit the size of a conditional put, so the key is read first.
        let is_missing = matches!(listed, Listed::Missing) && size <= MAX_UNREAD_BYTES;
        if shows_file(listed, path, size).await {
            return Ok(Transferred::Unchanged);
        }
        let _memory = self.transfer.memory.reserve(size).await;
        let mut attributes = Attributes::new();
        let compared = async {
            if is_missing {
                return Ok(None);
            }
            let Some(object) = store.get(key).latest().await? else { return Ok(None) };
            attributes = object.metadata.attributes.clone().for_new_content();
            // The marks of a store are outdated. Unlike an update, a file is not derived from the
            // old content, so it need not have its encoding.
            attributes.retain(|name| !name.starts_with(Attributes::RESERVED_PREFIX));
            attributes.remove("content-encoding");
            is_equal(path, object).await.map(Some)
        };
        let is_replaced = match compared.await {
            Ok(None) => false,
            Ok(Some(true)) => return Ok(Transferred::Unchanged),
            Ok(Some(false))
                if !self.force.is_set()
                    && let Some(layer) = Frame::read(store, key).await? =>
            {
                let reason = format!(
                    "its value was written through the layer {layer}; use the stack file that has it"
                );
                return Ok(Transferred::skipped(key, reason));
            }
            Ok(Some(false)) if self.transfer.replace => true,
            Ok(Some(false)) => {
                return Ok(Transferred::skipped(key, "the key has another value; see --replace"));
            }
            Err(error) if error.kind() == ErrorKind::Corrupt && self.transfer.replace => true,
            Err(error) => return Err(error),
        };
        let mut body = unchanged_file::body(path).await?;
        if !self.force.is_set() && Encoding::of(store) != Encoding::PLAIN {
            let frame;
            (frame, body) = Frame::peek(body).await?;
            if let Some(layer) = frame {
                let reason =
                    format!("the file was exported without the layer {layer}; export it with the stack file");
                if is_replaced {
                    return Ok(Transferred::skipped(key, reason));
                }
                // A program can store such files on purpose.
                STORED_FORM_WARNING.call_once(|| {
                    output::print_warning(&format!("reads of {key:?} return it as it is, but {reason}"));
                });
            }
        }
        fit_attributes(&mut attributes, store, key);
        let bytes = body.size().unwrap_or(0);
        if !self.transfer.dry_run {
            let is_batched = body.as_bytes().is_some() && store.adapter().backend_of(key) != Backend::Bucket;
            let _permit = (!is_batched).then_some(permit);
            let is_checked = (is_missing || !self.transfer.replace)
                && store.capabilities().supports(Capability::ConditionalPut);
            let condition = if is_checked { Precondition::Absent } else { Precondition::None };
            let put = store.adapter().put(key, body, leasehold::PutOptions::of_job(condition, attributes));
            put.await.map_err(|error| match error.kind() {
                ErrorKind::Unsupported(Capability::ConditionalPut) => error.with_next_step("use --replace"),
                _ => error,
            })?;
        }
        Ok(Transferred::Copied { name: key.to_string(), bytes, is_replaced })
    }

    /// Returns all entries that are neither excluded nor directories. A store is one entry.
    fn files_and_stores(&self) -> impl Iterator<Item = Result<DirEntry, walkdir::Error>> {
        let directory = &self.transfer.directory;
        let is_included = move |entry: &DirEntry| {
            let relative = entry.path().strip_prefix(directory).expect("the walk is below the directory");
            let end = if entry.file_type().is_dir() { "/" } else { "" };
            !self.transfer.excludes(&format!("{}{end}", relative.display()))
        };
        // In this order, the keys of consecutive files are close to each other in a list.
        let mut entries = WalkDir::new(directory).min_depth(1).sort_by_file_name().into_iter();
        iter::from_fn(move || {
            loop {
                let entry = match entries.next()? {
                    Ok(entry) => entry,
                    error => return Some(error),
                };
                let is_included = is_included(&entry);
                if entry.file_type().is_dir() {
                    if is_included && !is_store(entry.path()) && !has_lock_files(entry.path()) {
                        continue;
                    }
                    entries.skip_current_dir();
                }
                if is_included {
                    return Some(Ok(entry));
                }
            }
        })
    }
}

/// Returns `true` if the key of a put exists, or is one without conditions, as in several regions.
fn is_refused_condition(error: &leasehold::Error) -> bool {
    error.is_lost_race() || error.kind() == ErrorKind::Unsupported(Capability::ConditionalPut)
}

/// Removes the largest attributes until `store` accepts the rest, and warns of each.
///
/// Another program can store more metadata in a bucket than the adapter writes.
fn fit_attributes(attributes: &mut Attributes, store: &Store, key: &Key) {
    while attributes.bytes() > store.capabilities().limits().max_attributes_bytes
        && let Some((name, _)) = attributes.iter().max_by_key(|(name, value)| name.len() + value.len())
    {
        let name = name.to_owned();
        output::print_warning(&format!("{key:?} loses the attribute {name:?}, which exceeds the size limit"));
        attributes.remove(&name);
    }
}

/// Refuses a store and its lock files, and warns of any other directory in a store.
fn check_outside_of_stores(directory: &Path) -> Result<(), CliError> {
    if is_store(directory) {
        return Err(CliError::usage(format!("{directory:?} {IS_STORE}")));
    }
    if let Some(internal) = resolve(directory).ancestors().find(|path| has_lock_files(path)) {
        return Err(CliError::usage(format!("{internal:?} {HAS_LOCK_FILES}; use another directory")));
    }
    if let Some(store) = enclosing_store(directory) {
        output::print_warning(&format!("the files may differ from the values, because {store:?} {IS_STORE}"));
    }
    Ok(())
}

/// Returns `true` if `listed` shows that its key has the content of the file.
async fn shows_file(listed: Listed, path: &Path, size: u64) -> bool {
    match listed {
        Listed::Found(value) => has_etag(path, value).await,
        Listed::Read(value) => size == value.len() as u64 && fs::read(path).is_ok_and(|it| it == value),
        Listed::Missing | Listed::Unknown => false,
    }
}
