//! What `import` and `export` share: their options, their report, and the comparison of contents.

mod etag;
mod exclude;

use std::{
    error::Error as _,
    fmt::Display,
    io, iter,
    path::{Path, PathBuf},
    sync::Once,
    time::Duration,
};

use clap::Args;
use futures_util::{Stream, StreamExt, TryStreamExt};
use indicatif::HumanBytes;
use leasehold::{
    Error, ErrorKind, Object, Stack, adapter::job::Memory, coordination::Wait, safety::Archived,
};
use leasehold_operations::{
    stores::paths::{databases, resolve},
    text::shell_word,
};
use serde_json::json;
use tokio::{fs::File, io::AsyncReadExt};

use self::exclude::Exclude;
pub(super) use self::{
    etag::{has_etag, lists_etags},
    exclude::HELP as EXCLUDE_HELP,
};
use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    outage::Deadline,
    output,
    progress::Progress,
    signals::Signals,
};

/// The time for which a file is tried again during an outage.
const RETRY_TIME: Duration = Duration::from_secs(60);

static OUTAGE_NOTE: Once = Once::new();

#[derive(Args, Debug)]
pub(super) struct TransferArgs {
    /// The directory
    #[arg(value_name = "DIR")]
    pub(super) directory: PathBuf,
    /// The start of the keys, which is not part of the paths, such as photos/
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub(super) prefix: String,
    /// Leave out the paths that match, such as '*.tmp' or '/build/'; can be repeated
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<Exclude>,
    /// Replace what exists with another content
    #[arg(long)]
    pub(super) replace: bool,
    /// Print what would be copied, and write nothing
    #[arg(short = 'n', long)]
    pub(super) dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
    #[arg(skip)]
    database_files: Vec<PathBuf>,
    #[arg(skip)]
    pub(super) memory: Memory,
}

/// The result for one file or key.
pub(super) enum Transferred {
    Copied {
        name: String,
        bytes: u64,
        is_replaced: bool,
    },
    Unchanged,
    /// It has no content that could be copied, and is not counted.
    Ignored,
    /// It was not copied. The text has its name and the reason.
    Skipped(String),
}

impl Transferred {
    pub(super) fn skipped(name: impl std::fmt::Debug, reason: impl Display) -> Self {
        Self::Skipped(format!("skipped {name:?}: {reason}"))
    }

    /// Runs `first`. If an outage ends it, runs `again` until the store returns.
    pub(super) async fn with_retries(
        name: &str,
        first: impl Future<Output = leasehold::Result<Self>>,
        again: impl AsyncFn() -> leasehold::Result<Self>,
    ) -> Result<Self, CliError> {
        let skip = |error| Self::skipped_by(name, error);
        match first.await {
            Err(error) if error.is_outage() => {
                OUTAGE_NOTE.call_once(|| output::print_note(&format!("trying again for a minute: {error}")));
                let deadline = Deadline::after(Wait::For(RETRY_TIME));
                Box::pin(deadline.retry(async || again().await.or_else(skip))).await
            }
            result => result.or_else(skip),
        }
    }

    /// Skips a name because of an error that concerns only it, and returns all other errors.
    pub(super) fn skipped_by(name: &str, error: Error) -> Result<Self, CliError> {
        use ErrorKind::{Conflict, Corrupt, InvalidInput, Unsupported};
        let causes = iter::successors(error.source(), |cause| (*cause).source());
        let is_archived = causes.clone().any(|cause| cause.is::<Archived>());
        match is_archived || matches!(error.kind(), Conflict | Corrupt | InvalidInput | Unsupported(_)) {
            true if !error.is_indeterminate() => {
                let causes = causes.map(ToString::to_string).filter(|cause| !error.message().contains(cause));
                let causes: String = causes.flat_map(|cause| [": ".to_owned(), cause]).collect();
                Ok(Self::skipped(name, format!("{}{causes}", error.message())))
            }
            _ => Err(error.into()),
        }
    }
}

/// The numbers of files or keys by what has happened to them.
#[derive(Debug, Default)]
pub(super) struct Totals {
    copied: u64,
    replaced: u64,
    bytes: u64,
    pub(super) unchanged: u64,
    pub(super) skipped: u64,
}

impl TransferArgs {
    /// Returns whether `--exclude` matches a path below the directory.
    ///
    /// The path of a directory ends with a slash.
    pub(super) fn excludes(&self, path: &str) -> bool {
        // Each pattern records its own match.
        self.exclude.iter().filter(|pattern| pattern.matches(path)).count() > 0
    }

    /// Lets each `--exclude` that is the path of a file in the directory mean that file.
    pub(super) fn exclude_named_files(&mut self) {
        self.exclude.iter_mut().for_each(|pattern| pattern.read_as_path_in(&self.directory));
    }

    /// Fails if an `--exclude` is not valid.
    pub(super) fn check_patterns(&self) -> Result<(), CliError> {
        self.exclude.iter().try_for_each(Exclude::check).map_err(CliError::usage)
    }

    /// Warns if the prefix looks like the name of a folder, but lacks the slash.
    pub(super) fn warn_of_missing_slash(&self) {
        let prefix = &self.prefix;
        if !prefix.is_empty() && !prefix.ends_with('/') {
            let (key, folder) = (format!("{prefix}a.txt"), format!("{prefix}/"));
            output::print_warning(&format!(
                "the prefix has no slash at its end, so the file \"a.txt\" has the key {key:?}; for a \
                 folder, use --prefix {}",
                shell_word(&folder)
            ));
        }
    }

    /// Checks that the directory and those of the store do not contain each other.
    ///
    /// Also remembers its SQLite files, which can be in the directory.
    pub(super) fn check_apart(&mut self, stack: &Stack) -> Result<(), CliError> {
        for database in databases(stack).map(resolve) {
            self.database_files.extend(["", "-journal", "-shm", "-wal"].map(|suffix| {
                let mut name = database.clone().into_os_string();
                name.push(suffix);
                PathBuf::from(name)
            }));
        }
        let directory = resolve(&self.directory);
        let overlaps = |store: &PathBuf| store.starts_with(&directory) || directory.starts_with(store);
        match stack.directories().into_iter().map(resolve).find(overlaps) {
            None => Ok(()),
            Some(store) => Err(CliError::usage(format!(
                "{:?} and the store {store:?} overlap; use a directory outside of the store",
                self.directory
            ))),
        }
    }

    /// Returns `true` if `path` is an SQLite file of the store. A read would release its locks.
    pub(super) fn is_database_file(&self, path: &Path) -> bool {
        self.database_files.iter().any(|file| file.file_name() == path.file_name() && *file == resolve(path))
    }

    /// Runs `at_a_time` copies, and prints each one that is skipped.
    pub(super) async fn copy_all(
        &self,
        copies: impl Stream<Item = impl Future<Output = Result<Transferred, CliError>>>,
        at_a_time: usize,
    ) -> Result<Totals, CliError> {
        let (mut totals, mut progress) = (Totals::default(), Progress::new(None));
        let mut copies = std::pin::pin!(copies.buffer_unordered(at_a_time));
        let count = async {
            while let Some(transferred) = copies.try_next().await? {
                match transferred {
                    Transferred::Copied { name, bytes, is_replaced } => {
                        if self.dry_run && !self.json {
                            let verb = if is_replaced { "replace" } else { "copy" };
                            output::print_line(&format!("would {verb} {name}"))?;
                        }
                        totals.copied += 1;
                        totals.replaced += u64::from(is_replaced);
                        totals.bytes += bytes;
                        progress.add(bytes as usize);
                    }
                    Transferred::Unchanged => totals.unchanged += 1,
                    Transferred::Ignored => {}
                    Transferred::Skipped(message) => {
                        output::print_error(&message);
                        totals.skipped += 1;
                    }
                }
            }
            Ok(())
        };
        Signals::receive()?.run_until_terminated(count).await?;
        Ok(totals)
    }

    /// Prints the totals.
    ///
    /// # Errors
    /// Exit code 1 if anything was skipped.
    pub(super) fn report(&self, totals: &Totals) -> Result<(), CliError> {
        let Totals { copied, replaced, bytes, unchanged, skipped } = *totals;
        for pattern in self.exclude.iter().filter_map(Exclude::if_unused) {
            output::print_warning(&format!("--exclude {pattern:?} has matched nothing"));
        }
        match self.json {
            true => output::print_json(&json!({
                "copied": copied,
                "replaced": replaced,
                "bytes": bytes,
                "unchanged": unchanged,
                "skipped": skipped,
                "dry_run": self.dry_run,
            }))?,
            false => output::print_line(&format!(
                "{} {}, {}; {replaced} replaced, {unchanged} equal already, {skipped} skipped",
                if self.dry_run { "would copy" } else { "copied" },
                output::count(copied, "file", "files"),
                HumanBytes(bytes)
            ))?,
        };
        if skipped == 0 { Ok(()) } else { Err(CliError::silent(EXIT_NEGATIVE)) }
    }
}

/// Returns `true` if a file has the content of a value.
pub(super) async fn is_equal(path: &Path, object: Object) -> leasehold::Result<bool> {
    let unreadable = |error: io::Error| Error::invalid_input(format!("the file cannot be read: {error}"));
    let mut file = File::open(path).await.map_err(unreadable)?;
    let mut left = object.metadata.size;
    if file.metadata().await.map_err(unreadable)?.len() != left {
        return Ok(false);
    }
    let (mut chunks, mut buffer) = (object.body.into_stream(), Vec::new());
    while let Some(chunk) = chunks.try_next().await? {
        buffer.resize(chunk.len(), 0);
        file.read_exact(&mut buffer).await.map_err(unreadable)?;
        if buffer != chunk {
            return Ok(false);
        }
        left = left.saturating_sub(chunk.len() as u64);
    }
    Ok(left == 0)
}
