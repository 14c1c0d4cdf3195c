//! The command `export`.

use std::{
    fs::{self, Metadata},
    future::ready,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::OnceLock,
};

use clap::Args;
use futures_util::{StreamExt, TryStreamExt};
use leasehold::{
    Capability, Entry, Error, ErrorKind, Key, Object, OmittedNames, Stack, Store,
    adapter::job::max_keys,
    log::backup::LogKey,
    safety::{Frame, InternalFolder},
};
use leasehold_operations::stores::{
    destination::warn_of_plain_text,
    paths::{enclosing_store, is_store},
};
use tokio::io::AsyncWriteExt;

use super::{
    partial_file,
    transfer::{EXCLUDE_HELP, TransferArgs, Transferred, has_etag, is_equal, lists_etags},
    unfenced,
};
use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    operation::context,
    output, store,
};

#[derive(Args, Debug)]
#[command(after_help = format!("\
Each key becomes a file below DIR. Attributes are not copied. Nothing is written outside of DIR, and \
symbolic links in it are not followed. A new DIR gets mode 700. A replaced file keeps its permissions, \
owner and group. If the command is interrupted, run it again.

Exits with 1 if no key has the prefix, or if anything is skipped: a file that has another content, a damaged value, or a key that \
cannot be a path, such as ../a, a//b, or a/b beside a. All other keys are copied, except empty ones that \
end with a slash, which mark folders.

{EXCLUDE_HELP}

Examples:
  leasehold export ./photos --prefix photos/
  leasehold export ./site --replace --exclude '*.log' --dry-run"))]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    transfer: TransferArgs,
    /// Also copy the keys in which Leasehold stores its own state, which `ls --all` lists
    #[arg(short, long)]
    all: bool,
    /// Copy fenced values and cells without their header, and skip the deleted ones
    #[arg(long)]
    unfenced: bool,
}

impl ExportArgs {
    pub(super) async fn run(mut self, url: &str) -> Result<(), CliError> {
        let stack = Stack::from_url(url)?;
        self.transfer.check_apart(&stack)?;
        self.transfer.check_patterns()?;
        let (store, prefix) = (self.prepare(url, &stack).await?, &self.transfer.prefix);
        let (omitted, mut internal, mut files) = (OmittedNames::default(), 0, Files::default());
        let (mut omits_logs, mut has_keys, encoded) = (false, false, OnceLock::new());
        let mut is_exported = |key: &Key| {
            has_keys = true;
            if self.transfer.excludes(&key[prefix.len()..]) {
                return false;
            }
            let is_exported = self.all || InternalFolder::of(key).is_none();
            // At the root, such keys cannot be those of an application.
            internal += u64::from(!is_exported && InternalFolder::at_root(key).is_none());
            omits_logs |= !is_exported && LogKey::parse(key).is_some();
            is_exported
        };
        let entries = store.list(prefix).all().count_omitted(&omitted).stream();
        let entries = entries.try_filter(|entry| ready(is_exported(&entry.key))).boxed();
        let entries = if self.unfenced { unfenced::entries(&store, entries) } else { entries };
        let paths = entries.map_ok(|entry| {
            let file = files.add(&entry.key[prefix.len()..]);
            (entry, file)
        });
        let copies = paths.map(async |listed| match listed? {
            (Entry { key, .. }, Err(reason)) => match is_folder_marker(&store, &key).await {
                Ok(true) => Ok(Transferred::Ignored),
                Ok(false) => Ok(Transferred::skipped(key, reason)),
                Err(error) => Transferred::skipped_by(&key, error),
            },
            (entry, Ok(file)) => {
                let copy = async || self.copy(&store, &entry, &file, &encoded).await;
                Transferred::with_retries(&entry.key, copy(), &copy).await
            }
        });
        let mut totals = self.transfer.copy_all(copies, max_keys(&store.capabilities())).await?;
        // Unlike a snapshot, an export must also work after the loss of other underlying stores.
        // The check comes last, because keys may have moved meanwhile.
        if leasehold_stack::check_is_whole(&stack)
            .await
            .is_err_and(|error| error.kind() == ErrorKind::InvalidInput)
        {
            output::print_warning(
                "the store is only a part of a combined store, or was replaced, so it can lack values; for a \
                 backup, use the stack file of the programs",
            );
        }
        if let Some((key, layer)) = encoded.get() {
            output::print_warning(&format!(
                "values such as {key:?} are copied as the layer {layer} has stored them; to decode them, use \
                 the stack file that has this layer"
            ));
        }
        if omitted.count() > 0 {
            let names =
                output::count(omitted.count(), "name in the store that is", "names in the store that are");
            output::print_error(&format!("skipped {names} not valid as a key"));
            totals.skipped += omitted.count();
        }
        if internal > 0 {
            let keys = output::count(internal, "internal key", "internal keys");
            output::print_note(&format!("left out {keys} in namespaces; see --all"));
        }
        if omits_logs {
            output::print_note("left out logs; save them with leasehold snapshot create, or see --all");
        }
        self.transfer.report(&totals)?;
        match has_keys || prefix.is_empty() {
            true => Ok(()),
            false => {
                Err(CliError::new(EXIT_NEGATIVE, format!("no key starts with {prefix:?}; check --prefix")))
            }
        }
    }

    /// Opens the store, and creates the directory.
    async fn prepare(&self, url: &str, stack: &Stack) -> Result<Store, CliError> {
        let TransferArgs { directory, dry_run, .. } = &self.transfer;
        if let Some(other) = enclosing_store(directory) {
            return Err(CliError::usage(format!(
                "{other:?} is a store, whose files must not be written directly; use another directory, and copy its \
                 files with `leasehold import`"
            )));
        }
        let store = store::open_existing(url).await?;
        self.transfer.warn_of_missing_slash();
        if !stack.members().is_empty() && !store.capabilities().supports(Capability::Linearizable) {
            output::print_warning(
                "this stack can read outdated replicas; for a backup, use `leasehold snapshot create`",
            );
        }
        if stack.encrypts() {
            warn_of_plain_text(context(), &directory.to_string_lossy());
        }
        if !dry_run {
            create_private_dir(directory)
                .map_err(|error| CliError::usage(format!("{directory:?} cannot be created: {error}")))?;
            partial_file::remove_leftovers(directory);
        }
        Ok(store)
    }

    /// Copies one value. Sets `encoded` if it is in the stored form of a layer.
    async fn copy(
        &self,
        store: &Store,
        Entry { key, metadata: listed, .. }: &Entry,
        file: &NewFile,
        encoded: &OnceLock<(Key, Frame)>,
    ) -> leasehold::Result<Transferred> {
        let path = self.transfer.directory.join(&file.relative);
        if self.transfer.is_database_file(&path) {
            return Ok(Transferred::skipped(key, format!("{path:?} is a file of the store")));
        }
        self.prepare_parents(file).map_err(not_written)?;
        let replaced = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(not_written(error)),
            Ok(existing) if existing.is_file() => Some(existing),
            Ok(_) => {
                return Ok(Transferred::skipped(key, format!("{path:?} exists, and is not a regular file")));
            }
        };
        let is_replaced = replaced.is_some();
        let get = async || {
            let object =
                if self.unfenced { unfenced::get(store, key).await? } else { store.get(key).await? };
            object.ok_or_else(|| Error::conflict("the key was deleted meanwhile"))
        };
        if is_replaced && !self.unfenced && lists_etags(store) && has_etag(&path, listed.clone()).await {
            return Ok(Transferred::Unchanged);
        }
        let _memory = self.transfer.memory.reserve(listed.size).await;
        if is_replaced && is_equal(&path, get().await?).await? {
            return Ok(Transferred::Unchanged);
        }
        if is_replaced && !self.transfer.replace {
            return Ok(Transferred::skipped(key, format!("{path:?} has another content; see --replace")));
        }
        let Object { metadata, range, body, .. } = get().await?;
        let (frame, body) = Frame::peek(body).await?;
        if let Some(frame) = frame {
            if is_replaced && !has_frame(&path).map_err(not_written)? {
                let reason = format!(
                    "{path:?} is decoded, and this value needs the layer {frame}; use the stack file"
                );
                return Ok(Transferred::skipped(key, reason));
            }
            encoded.get_or_init(|| (key.clone(), frame));
        }
        let (bytes, object) = (metadata.size, Object::new(metadata, range, body));
        if !self.transfer.dry_run {
            write(&path, object, replaced.as_ref()).await?;
        }
        Ok(Transferred::Copied { name: key.to_string(), bytes, is_replaced })
    }

    /// Creates the directories of a file, and removes the leftovers of a killed run from them.
    ///
    /// Fails at a store, and at a symbolic link, which could lead anywhere.
    fn prepare_parents(&self, file: &NewFile) -> io::Result<()> {
        let mut path = self.transfer.directory.clone();
        for (depth, name) in file.relative.parent().into_iter().flatten().enumerate() {
            path.push(name);
            match fs::symlink_metadata(&path) {
                Ok(_) if is_store(&path) => {
                    return Err(io::Error::other(format!("{path:?} is a store")));
                }
                Ok(existing) if existing.is_dir() => {
                    if depth >= file.visited_parents && !self.transfer.dry_run {
                        partial_file::remove_leftovers(&path);
                    }
                }
                Ok(_) => return Err(io::Error::other(format!("{path:?} exists, and is not a directory"))),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Err(_) if self.transfer.dry_run => break,
                Err(_) => fs::create_dir(&path)?,
            }
        }
        Ok(())
    }
}

/// The file for a key.
struct NewFile {
    relative: PathBuf,
    /// The number of its directories that an earlier file has had, too.
    visited_parents: usize,
}

/// The exported files whose names are the start of the last one. Names arrive in ascending order.
#[derive(Default)]
struct Files(Vec<String>);

impl Files {
    /// Returns the file for `name`, or the reason why it can have none.
    fn add(&mut self, name: &str) -> Result<NewFile, String> {
        if name.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
            return Err(format!("{name:?} has a part that is empty, \".\" or \"..\", so it is not a path"));
        }
        let last = self.0.last().map_or("", String::as_str);
        let visited_parents =
            name.match_indices('/').filter(|(end, _)| last.starts_with(&name[..=*end])).count();
        self.0.retain(|file| name.starts_with(file));
        if let Some(file) = self.0.iter().find(|file| name[file.len()..].starts_with('/')) {
            return Err(format!("{file:?} is a file, so it cannot be a directory"));
        }
        self.0.push(name.to_owned());
        Ok(NewFile { relative: name.into(), visited_parents })
    }
}

/// Creates a missing directory for its owner alone. Its new parents get the usual mode.
fn create_private_dir(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)
}

/// Returns whether a key only stands for a folder, as the consoles of cloud services create them.
async fn is_folder_marker(store: &Store, key: &Key) -> leasehold::Result<bool> {
    Ok(key.ends_with('/') && store.head(key).await?.is_none_or(|metadata| metadata.size == 0))
}

/// Writes a value to a temporary file beside `path`, and then gives it that name.
async fn write(path: &Path, object: Object, replaced: Option<&Metadata>) -> leasehold::Result<()> {
    let directory = path.parent().expect("the path is below the directory");
    let (file, temporary) = partial_file::create(directory, replaced).map_err(not_written)?.into_parts();
    let (mut file, size, mut written) = (tokio::fs::File::from_std(file), object.metadata.size, 0);
    let mut chunks = object.body.into_stream();
    while let Some(chunk) = chunks.try_next().await? {
        file.write_all(&chunk).await.map_err(not_written)?;
        written += chunk.len() as u64;
    }
    leasehold::adapter::check_received(Some(size), written)?;
    // `sync_all` alone does not return the error of the last write.
    file.flush().await.map_err(not_written)?;
    file.sync_all().await.map_err(not_written)?;
    let renamed =
        if replaced.is_some() { temporary.persist(path) } else { temporary.persist_noclobber(path) };
    renamed.map_err(|error| not_written(error.error))
}

/// Converts an error of the file system. Only a full disk stops the other files.
fn not_written(error: io::Error) -> Error {
    let message = format!("the file cannot be written: {error}");
    match error.kind() {
        io::ErrorKind::StorageFull => Error::new(ErrorKind::StorageFull, message),
        _ => Error::invalid_input(message),
    }
}

/// Returns `true` if the file is in the stored form of a layer.
fn has_frame(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    fs::File::open(path)?.take(Frame::START_BYTES).read_to_end(&mut start)?;
    Ok(Frame::of(&start).is_some())
}
