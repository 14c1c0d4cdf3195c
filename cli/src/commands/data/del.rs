//! The command `del`.

use std::time::Duration;

use clap::Args;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use leasehold::{
    Backoff, BatchOptions, Capability, DeleteOptions, Error, Key, OmittedNames, Operation, Outcome, Store,
    Version,
    safety::{FOLDER, MEMBER_RECORD, Membership, Role},
};
use serde_json::json;

use super::internal_keys::ForceArg;
use crate::{
    exit::CliError,
    output::{self, require_printed},
    store,
};

/// The largest number of keys in memory.
const MAX_BATCH: usize = 1000;
/// The number of times that `--recursive` repeats a delete.
const MAX_REPEATS: u32 = 3;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// An argument: a key, the keys below it, or both.
struct Target {
    key: Key,
    has_key: bool,
    has_keys_below: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Exits with 0 if a key does not exist, and with 1 if --if-match prevents the deletion. After an \
error, the remaining keys are not deleted.

Without --force, --recursive leaves the internal records of a namespace, and exits with 2. It \
deletes nothing if an underlying store of a combined store is below KEY.

Examples:
  leasehold del users/42 users/43
  leasehold del --recursive --dry-run users")]
pub(crate) struct DelArgs {
    /// The keys, such as users/42
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    /// Also delete all keys that start with KEY/; with a slash at its end, only those
    #[arg(short, long)]
    recursive: bool,
    /// Print the keys that would be deleted, and delete nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Delete only if the stored value has this version
    #[arg(long, value_name = "VERSION", conflicts_with_all = ["recursive", "dry_run"])]
    if_match: Option<String>,
    #[command(flatten)]
    force: ForceArg,
    /// Print one line of JSON for each key
    #[arg(long)]
    json: bool,
}

impl DelArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        if self.if_match.is_some() && self.keys.len() > 1 {
            return Err(CliError::usage("--if-match works with one key; give one"));
        }
        let targets = self.keys.iter().map(|key| self.parse(key)).collect::<Result<Vec<_>, _>>()?;
        let store = store::open_existing(url).await?;
        if !self.force.is_set() && (self.recursive || self.keys.iter().any(|key| key.contains("/leasehold-")))
        {
            refuse_cold_store(&store).await?;
        }
        for target in targets.iter().filter(|target| target.has_keys_below) {
            self.refuse_members(&store, &target.key).await?;
        }
        let deleted = self.delete(&store, targets).await;
        // A layer can delay the deletions before an error.
        let flushed = store.flush().await;
        deleted.and(flushed.map_err(CliError::from))
    }

    fn parse(&self, text: &str) -> Result<Target, CliError> {
        let folder = text.strip_suffix('/').filter(|_| self.recursive);
        let key = self.force.parse(folder.unwrap_or(text))?;
        if self.recursive {
            self.force.check(&format!("{key}/"))?;
        }
        Ok(Target { key, has_key: folder.is_none(), has_keys_below: self.recursive })
    }

    /// Refuses a folder with an underlying store of a combined store, whose values belong to that
    /// store.
    async fn refuse_members(&self, store: &Store, folder: &Key) -> Result<(), CliError> {
        if self.force.is_set() {
            return Ok(());
        }
        let mut entries = store.list(format!("{folder}/")).all().latest().stream();
        while let Some(entry) = entries.try_next().await? {
            if let Some(member) = entry.key.strip_suffix(&format!("/{FOLDER}{MEMBER_RECORD}")) {
                return Err(CliError::usage(format!(
                    "{member:?} is part of a combined store, such as its cold store, so nothing was deleted; \
                     use the stack file of that store, or --force if it is never used again"
                )));
            }
        }
        Ok(())
    }

    async fn delete(&self, store: &Store, targets: Vec<Target>) -> Result<(), CliError> {
        let max_batch = MAX_BATCH.min(store.capabilities().limits().max_batch_operations);
        let omitted = OmittedNames::default();
        let mut batches = self.find(store, targets, &omitted).try_chunks(max_batch);
        let (mut refused, mut late) = (Ok(()), None);
        while let Some(batch) = batches.next().await {
            // If the list fails, this also leaves the keys that were listed after the last batch.
            let mut keys = batch.map_err(|error| error.1)?;
            // A namespace has its own locks and ids below it.
            keys.retain(|key| self.force.check(key).map_err(|error| refused = Err(error)).is_ok());
            if self.dry_run {
                for key in &keys {
                    if !self.print(key, false)? {
                        return Ok(());
                    }
                }
                continue;
            }
            let mut failed = None;
            for (key, result) in keys.iter().zip(self.delete_batch(store, &keys, &mut late).await) {
                match result {
                    Ok(_) if self.json => require_printed(self.print(key, true))?,
                    Ok(_) => {}
                    Err(error) => failed = failed.or(Some(error)),
                }
            }
            if let Some(error) = failed {
                return Err(error.into());
            }
        }
        if omitted.count() > 0 {
            let names = output::count(omitted.count(), "name that is", "names that are");
            output::print_warning(&format!("left {names} not valid as a key; use the tools of the store"));
        }
        if let Some(error) = late {
            let message = "the keys are deleted, but an earlier request for some of them can still arrive and \
                           delete new values; wait before you write them again";
            return Err(Error::new(error.kind(), message).indeterminate().with_source(error).into());
        }
        refused.map_err(|error: CliError| {
            CliError::usage(format!("only keys that are not internal are deleted: {}", error.message))
        })
    }

    /// Deletes `keys`. With `--recursive`, repeats the deletes whose outcome is unknown.
    ///
    /// Sets `late` to the error of a repeated request that may still be applied.
    async fn delete_batch(
        &self,
        store: &Store,
        keys: &[Key],
        late: &mut Option<Error>,
    ) -> Vec<leasehold::Result<Outcome>> {
        let version = self.if_match.as_ref().map(Version::new);
        let options = version.map_or_else(DeleteOptions::default, DeleteOptions::matching);
        let delete = |key: &Key| Operation::Delete(key.clone(), options.clone());
        let mut results = store.batch(keys.iter().map(delete).collect(), BatchOptions::default()).await;
        for attempt in 0..MAX_REPEATS {
            let is_unknown = |index: &usize| results[*index].as_ref().is_err_and(Error::is_indeterminate);
            let unknown: Vec<usize> = (0..results.len()).filter(is_unknown).collect();
            if unknown.is_empty() || !self.recursive {
                break;
            }
            BACKOFF.wait(attempt, store.environment()).await;
            let deletes = unknown.iter().map(|index| delete(&keys[*index])).collect();
            for (index, result) in
                unknown.into_iter().zip(store.batch(deletes, BatchOptions::default()).await)
            {
                // A refusal of this attempt proves nothing about the first one.
                let first = std::mem::replace(&mut results[index], result.map_err(as_unknown));
                *late = late.take().or(first.err().filter(|error| !error.is_retryable()));
            }
        }
        results
    }

    /// Returns the keys to delete. With `--recursive` or `--dry-run`, these are only existing ones.
    fn find<'a>(
        &self,
        store: &'a Store,
        targets: Vec<Target>,
        omitted: &'a OmittedNames,
    ) -> BoxStream<'a, leasehold::Result<Key>> {
        if !self.recursive && !self.dry_run {
            return stream::iter(targets).map(|target| Ok(target.key)).boxed();
        }
        let existing = move |Target { key, has_key, has_keys_below }| {
            let below = has_keys_below
                .then(|| store.list(format!("{key}/")).all().latest().count_omitted(omitted).stream());
            let below = stream::iter(below).flatten().map_ok(|entry| entry.key);
            let exists = async move { Ok((has_key && exists(store, &key).await?).then_some(key)) };
            stream::once(exists).try_filter_map(|key| async { Ok(key) }).chain(below)
        };
        stream::iter(targets).flat_map(existing).boxed()
    }

    /// Prints a key. Returns `false` if the reader of stdout has exited.
    fn print(&self, key: &Key, deleted: bool) -> Result<bool, CliError> {
        match self.json {
            true => output::print_json(&json!({"key": key.as_str(), "deleted": deleted})),
            false => output::print_line(key),
        }
    }
}

/// Marks the outcome as unknown, and keeps whether this attempt may still be applied.
fn as_unknown(error: Error) -> Error {
    let has_ended = !error.is_indeterminate() || error.is_retryable();
    error.indeterminate().retryable(has_ended)
}

/// Returns `true` if `key` exists in the store that decides its writes.
async fn exists(store: &Store, key: &Key) -> leasehold::Result<bool> {
    match store.capabilities().supports(Capability::Linearizable) {
        // Unlike a get, this needs no cold store.
        true => Ok(store.head(key).await?.is_some()),
        false => Ok(store.get(key).range(0..0).latest().await?.is_some()),
    }
}

/// Refuses a cold store. It has the only copy of its values.
async fn refuse_cold_store(store: &Store) -> Result<(), CliError> {
    match Membership::read_outermost(store).await {
        Ok(Some(member)) if member.is_current() && *member.role() == Role::Cold => {
            Err(CliError::usage(format!(
                "{store} is {member}, so nothing was deleted; use the stack file of that store, or --force if it is \
                 never used again"
            )))
        }
        _ => Ok(()),
    }
}
