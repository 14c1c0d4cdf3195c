//! Checks that a command has the layers and keys of the programs, before it writes.
//!
//! The stored values are the evidence. A record could not replace them, because earlier releases
//! and programs that add their layers in Rust write none.
//!
//! No check fails for an outage. The command may not need that underlying store, or reports it.

use futures_util::{
    future::try_join,
    stream::{StreamExt, TryStreamExt},
};
use leasehold::{
    Entry, ErrorKind, Key, Stack, Store,
    safety::{Encoding, FOLDER, Frame, InternalFolder, MissingKey, SNAPSHOT_HISTORY},
};

use crate::{data::stored_form::frame_of, exit::CliError, output};

/// The number of keys that show the layers of the programs.
pub(crate) const MAX_SAMPLED_KEYS: usize = 100;
const MAX_CONCURRENT_READS: usize = 16;
/// A record that `maintain` and the first snapshot write through `encrypt` or `verify`.
const ORIGIN: &str = "_leasehold/encoded/origin";

/// Runs `write`, and warns if the values beside `key` are encrypted in another way.
///
/// That is no error, because scripts convert and repair values in this way. The check runs at the
/// same time, and lists only a store that encrypts, so that it delays no plain write.
pub(crate) async fn with_value<T, E>(
    store: &Store,
    key: &Key,
    write: impl IntoFuture<Output = Result<T, E>>,
) -> Result<T, E> {
    let is_foreign = async {
        Ok(match Encoding::of(store).encrypts() {
            true => Sample::of(store, Some(key), |fit| fit == Fit::OtherKey).await.at_root.is_some(),
            false => fit(store, ORIGIN).await == Fit::OtherKey,
        })
    };
    let (result, is_foreign) = Box::pin(try_join(write.into_future(), is_foreign)).await?;
    if is_foreign {
        output::print_error(&format!(
            "warning: the programs of this store have another encryption, and cannot read {key:?}; write it with \
             their stack file"
        ));
    }
    Ok(result)
}

/// Refuses records of locks, ids and members through a layer that the programs lack.
pub(crate) async fn for_records(stack: &Stack, store: &Store) -> Result<(), CliError> {
    if stack.encrypts() {
        for_files(store).await?;
    }
    for_checksums(stack).await
}

/// Refuses records through a layer `verify` that no program has. They could not read them.
pub(crate) async fn for_checksums(stack: &Stack) -> Result<(), CliError> {
    match Box::pin(stack.check_verify_is_used()).await {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Err(error.into()),
        _ => Ok(()),
    }
}

/// Works like [`for_files`] for a log or a sequence, unless its `folder` exists.
pub(crate) async fn for_new_record(store: &Store, folder: &str) -> Result<(), CliError> {
    match store.list(folder).stream().next().await {
        Some(_) => Ok(()),
        None => for_files(store).await,
    }
}

/// Refuses a store whose first keys all need other layers or keys, unless they are in namespaces.
///
/// Its programs could not read what `store` writes, and all their snapshots would be incomplete.
pub(crate) async fn for_files(store: &Store) -> Result<(), CliError> {
    let Some(key) = Box::pin(Sample::of(store, None, |fit| fit != Fit::Readable)).await.at_root else {
        return Ok(());
    };
    Err(CliError::usage(format!(
        "the programs use this store with other layers or keys, as in {key:?}, so nothing was written; use their \
         stack file, or a namespace"
    )))
}

/// Refuses a job that decrypts none of the first keys, in any namespace.
///
/// With a wrong key, all values seem to be damaged, so `--replace` would overwrite them. The right
/// key could not read what the job writes, such as the records of ids.
pub(crate) async fn for_job(store: &Store) -> Result<(), CliError> {
    if !Encoding::of(store).encrypts() {
        return Ok(());
    }
    // All values can be damaged. The key is right if it decrypts a record of an earlier job.
    for record in [ORIGIN, SNAPSHOT_HISTORY] {
        if matches!(store.head(record).await, Ok(Some(_))) {
            return Ok(());
        }
    }
    let Some(key) = Box::pin(Sample::of(store, None, |fit| fit == Fit::OtherKey)).await.first else {
        return Ok(());
    };
    Err(CliError::usage(format!(
        "the values of the store cannot be decrypted, such as {key:?}, so nothing was written; check the \
         encryption keys, or use a new, empty store"
    )))
}

/// Refuses a store in which any value needs a missing key, for a job that must read all of them.
pub(crate) async fn for_all_values(store: &Store) -> Result<(), CliError> {
    if !Encoding::of(store).encrypts() {
        return Ok(());
    }
    let check = |Entry { key, .. }| async move {
        match frame_of(store, &key).await {
            Err(error) if MissingKey::of(&error).is_some() && !key.starts_with(FOLDER) => Err(error),
            _ => Ok(()),
        }
    };
    Ok(store.list("").stream().try_for_each_concurrent(MAX_CONCURRENT_READS, check).await?)
}

/// Refuses a wrong key file, with which this host writes values that no other one can read.
pub(crate) async fn for_key(stack: &Stack) -> Result<(), CliError> {
    for doubt in Box::pin(stack.check_keys_of_write()).await? {
        output::print_error(&format!("warning: {doubt}"));
    }
    Ok(())
}

/// Refuses an unused layer or a wrong key file, for a command that rewrites the roles of stores.
pub(crate) async fn for_change(stack: &Stack) -> Result<(), CliError> {
    Box::pin(stack.check_further_layers()).await?;
    Ok(Box::pin(stack.check_key_files()).await?)
}

/// Works like [`for_key`], and also refuses a retired key, and an unused key or layer.
///
/// Only some writes of a takeover would notice it, so the store would remain half changed.
pub(crate) async fn for_takeover(stack: &Stack) -> Result<(), CliError> {
    Box::pin(stack.check_keys_are_current()).await?;
    for_change(stack).await?;
    for_raised_ids(stack).await?;
    for_key(stack).await
}

/// Returns the id of the first key if no program has used it, and the store is an original.
///
/// A clone may receive a key of its own, or be a backup from before a rotation.
pub(crate) async fn unused_key_of_original(stack: &Stack) -> Option<String> {
    let key = Box::pin(stack.check_keys_of_job()).await.ok()??;
    Box::pin(stack.has_copy()).await.is_ok_and(|has_clone| !has_clone).then(|| key.into())
}

/// Refuses to raise the ids of an original with a key that none of its programs has used.
pub(crate) async fn for_raised_ids(stack: &Stack) -> Result<(), CliError> {
    if let Some(key) = unused_key_of_original(stack).await {
        return Err(CliError::usage(format!(
            "no program has written with the key {key:?}, and the store is no clone, so nothing was changed; check \
             its URL, and run this command with that key at the end of `keys`"
        )));
    }
    Ok(())
}

/// Refuses a wrong key file for a command that encrypts the values of the programs again.
pub(crate) async fn for_key_of_job(stack: &Stack) -> Result<(), CliError> {
    if let Some(key) = Box::pin(stack.check_keys_of_job()).await? {
        output::print_error(&format!(
            "warning: no value has the key {key:?} yet; all hosts need the same file to read what this command writes"
        ));
    }
    Ok(())
}

/// How a stored value fits the layers of a handle.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fit {
    /// The handle returns what a program has written. A missing key and an outage count as this.
    Readable,
    /// Only one of the two has the layer `encrypt`, or they have different keys.
    OtherKey,
    /// The same for the layer `verify`.
    OtherChecksum,
}

async fn fit(store: &Store, key: &str) -> Fit {
    match frame_of(store, key).await {
        Ok(Some(Frame::Encrypt(_))) => Fit::OtherKey,
        Ok(Some(Frame::Verify)) => Fit::OtherChecksum,
        Err(error) if error.kind() == ErrorKind::Corrupt || MissingKey::of(&error).is_some() => {
            if Encoding::of(store).encrypts() {
                Fit::OtherKey
            } else {
                Fit::OtherChecksum
            }
        }
        _ => Fit::Readable,
    }
}

/// Keys whose values do not fit a handle. Both are `None` if any of the first values fits.
#[derive(Default)]
struct Sample {
    first: Option<Key>,
    /// The first one that cannot be in a namespace, whose programs have their own layers.
    at_root: Option<Key>,
}

impl Sample {
    async fn of(store: &Store, except: Option<&Key>, is_foreign: fn(Fit) -> bool) -> Self {
        let (mut entries, mut sample) = (store.list("").stream().take(MAX_SAMPLED_KEYS), Self::default());
        while let Some(Ok(Entry { key, .. })) = entries.next().await {
            // A repository has its own layers, and a job without the key writes a plain identity.
            let is_of_job = key.as_str() != SNAPSHOT_HISTORY || Encoding::of(store).encrypts();
            let is_skipped = key.starts_with(FOLDER) || InternalFolder::Snapshots.contains(&key) && is_of_job;
            if is_skipped || Some(&key) == except {
                continue;
            }
            if !is_foreign(fit(store, &key).await) {
                return Self::default();
            }
            if !key.contains('/') || InternalFolder::at_root(&key).is_some() {
                sample.at_root.get_or_insert_with(|| key.clone());
            }
            sample.first.get_or_insert(key);
        }
        sample
    }
}
