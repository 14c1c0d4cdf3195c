//! Writes the values below one layer `encrypt` again.
//!
//! No layer above it takes part. So a value keeps its compression, its fencing token and its state
//! in a transaction, byte for byte.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::atomic::AtomicU64,
};

use futures_util::{
    future::{join_all, ready},
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_core::{
    BoxStream, Capability, Entry, Error, ErrorKind, Key, Result, Store,
    safety::{FOLDER, Frame, InternalFolder, KeyId, Origin, SNAPSHOT_CATALOG, SNAPSHOT_HISTORY, find_record},
};
use leasehold_layers::{KeyRing, Verify};

use super::{
    RekeyReport, if_readable, is_in_trash,
    key_files::KeyMisfit,
    scan::{MAX_CONCURRENT_VALUES, encrypted_values, is_unreadable, key_id, read_start},
};
use crate::stack::retired_keys::Retirement;

/// The number of attempts for a value that other programs write at the same time.
const MAX_ATTEMPTS: usize = 4;
/// The number of keys that are listed for each one in a sample of recent values.
const LISTED_PER_SAMPLE: usize = 60;
/// The folders in which the layer `atomic` has its records.
const ATOMIC_FOLDERS: [&str; 2] = ["_cluster/atomic/", "_cluster/commits/"];

/// Replaces the old keys of one layer.
pub(super) struct Rewriter<'a> {
    pub(super) below: Store,
    /// The same store with the layer.
    pub(super) encrypted: Store,
    pub(super) keys: KeyRing,
    pub(super) current: KeyId,
    /// The start of all keys that the layer receives.
    pub(super) prefix: String,
    /// The start of the keys of a layer `atomic`, if its records are outside of that prefix.
    pub(super) atomic_prefix: Option<String>,
    pub(super) is_dry_run: bool,
    pub(super) checked: &'a AtomicU64,
}

impl Rewriter<'_> {
    pub(super) async fn run(&self, report: &mut RekeyReport) -> Result<()> {
        self.below.require(Capability::ConditionalPut)?;
        let mut seen = BTreeSet::from([self.current]);
        let mut groups = self.values().await?.chunks(MAX_CONCURRENT_VALUES);
        while let Some(group) = groups.next().await {
            let (mut writes, mut origins) = (Vec::new(), Vec::new());
            for value in group {
                let (key, id) = value?;
                // A key without values may be the next one, so only those with values are retired.
                // With misplaced layers, no value can be read, and the programs still need the key.
                if !seen.contains(&id)
                    && !self.is_dry_run
                    && let Some(retirement) = Retirement::of(&self.keys, id.as_str())
                    && (is_in_trash(&key) || if_readable(self.encrypted.head(&key).await)?.is_some())
                {
                    seen.insert(id);
                    retirement.write(&self.namespace()?).await?;
                }
                match Origin::folder_of(&key) {
                    // An interrupted call can leave the origin suspended, with the current key.
                    Some(_) if Origin::is_record(&key) => origins.push((key, id)),
                    _ if id == self.current => {}
                    Some(_) => origins.push((key, id)),
                    None if Retirement::is_record(&key) && self.keys.fingerprint(id.as_str()).is_none() => {}
                    None => writes.push(self.rewrite(key)),
                }
            }
            for result in join_all(writes).await {
                count(result, report)?;
            }
            // One after the other, because the two records of a store depend on each other.
            for (key, id) in origins {
                count(self.rewrite_origin(key, id == self.current).await, report)?;
            }
        }
        self.encrypted.flush().await
    }

    /// Retires the keys that `other` has retired. A timer could return to one that no value has.
    pub(super) async fn retire_keys_of(&self, other: &Store) -> Result<()> {
        for retirement in self.keys.ids().skip(1).filter_map(|id| Retirement::of(&self.keys, id)) {
            let is_retired = match retirement.exists_in(other).await {
                // The record has no checksum, which a strict layer `verify` reports.
                Err(error) if error.kind() == ErrorKind::Corrupt => true,
                exists => exists?,
            };
            if is_retired && !retirement.exists_in(&self.namespace()?).await? {
                retirement.write(&self.namespace()?).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn reinstate_current_key(&self) -> Result<()> {
        if let Some((_, later)) = self.find_later_key().await? {
            later.write(&self.namespace()?).await?;
        }
        Retirement::of_first(&self.keys).delete(&self.namespace()?).await
    }

    /// Refuses the current key if the values of the namespace at `prefix` have only other ones.
    pub(super) async fn check_key_is_used_in(&self, prefix: &str) -> Result<()> {
        let entries = self.below.list(format!("{}{prefix}", self.prefix)).stream();
        let (mut values, mut other) = (encrypted_values(&self.below, entries, self.checked), None);
        while let Some((_, id)) = values.try_next().await? {
            if id == self.current {
                return Ok(());
            }
            other = Some(id);
        }
        let Some(other) = other else { return Ok(()) };
        Err(Error::invalid_input(format!(
            "the namespace {prefix:?} has values with key {other:?} and none with key {:?}, so nothing was written; \
             use its own stack file, or give the key to its programs and run `leasehold rekey`",
            self.current
        )))
    }

    /// Refuses a stack file from before the programs have changed to another of its keys.
    pub(super) async fn check_direction(&self) -> Result<()> {
        let Some((later, _)) = self.find_later_key().await? else { return Ok(()) };
        let message = format!(
            "programs seem to have changed from key {:?} to key {later:?}, by the times of the values, so nothing was \
             written; use the stack file of the programs (if this is that file, as after a migration, see --reinstate \
             in `leasehold rekey --help`)",
            self.current
        );
        Err(Error::invalid_input(message).with_store(&self.below))
    }

    /// Returns a key that is not retired, and whose values start after those of the current one.
    ///
    /// Their ends show nothing, because one outdated process can write the last value.
    async fn find_later_key(&self) -> Result<Option<(KeyId, Retirement)>> {
        let (mut entries, mut starts) = (self.entries().await?, BTreeMap::new());
        while let Some((entry, id)) = entries.try_next().await? {
            let Some(time) = entry.metadata.modified else { continue };
            let start = starts.entry(id).or_insert(time);
            *start = time.min(*start);
        }
        let Some(current) = starts.remove(&self.current) else { return Ok(None) };
        for (id, _) in starts.into_iter().filter(|(_, start)| *start > current) {
            if let Some(retirement) = Retirement::of(&self.keys, id.as_str())
                && !retirement.exists_in(&self.namespace()?).await?
            {
                return Ok(Some((id, retirement)));
            }
        }
        Ok(None)
    }

    /// Returns the part of the store that the programs use.
    fn namespace(&self) -> Result<Store> {
        match self.prefix.strip_suffix('/') {
            Some(name) => self.encrypted.namespace(name),
            None => Ok(self.encrypted.clone()),
        }
    }

    /// Returns the encrypted values, each with the id of its key.
    async fn values(&self) -> Result<BoxStream<'_, Result<(Key, KeyId)>>> {
        Ok(self.entries().await?.map_ok(|(entry, id)| (entry.key, id)).boxed())
    }

    async fn entries(&self) -> Result<BoxStream<'_, Result<(Entry, KeyId)>>> {
        Ok(encrypted_values(&self.below, self.list().await?, self.checked))
    }

    async fn list(&self) -> Result<BoxStream<'_, Result<Entry>>> {
        let mut entries = self.below.list(&self.prefix).stream();
        if let Some(prefix) = &self.atomic_prefix {
            for folder in ATOMIC_FOLDERS {
                entries = entries.chain(self.below.list(format!("{prefix}{folder}")).stream()).boxed();
            }
        }
        // A combined store lists the records of the layers above it only on request.
        let (folder, record) = find_record(&self.below, "id").await;
        if_readable(record)?;
        if self.prefix.is_empty() && folder != FOLDER {
            entries = entries.chain(self.below.list(folder).stream()).boxed();
        }
        Ok(entries)
    }

    /// Returns `true` if the store has encrypted values, and none of them has the current key.
    pub(super) async fn is_current_key_unused(&self) -> Result<bool> {
        let values = self.values().await?.try_filter(|(key, id)| ready(!self.is_trace_of_timer(key, *id)));
        let mut ids = values.map_ok(|(_, id)| id);
        let Some(first) = ids.try_next().await? else { return Ok(false) };
        Ok(first != self.current && ids.try_all(|id| ready(id != self.current)).await?)
    }

    /// Returns `true` for a record with the new key of a rotation that a backup job also writes.
    ///
    /// It does not show that the programs have that key.
    fn is_trace_of_timer(&self, key: &str, id: KeyId) -> bool {
        let is_record = key.ends_with(SNAPSHOT_HISTORY)
            || InternalFolder::Locks.contains(key)
            || Origin::folder_of(key).is_some();
        is_record && id == self.current && self.keys.ids().nth(1).is_some()
    }

    /// Returns `true` for a retired key and for a repository, which refuse a write by themselves.
    pub(super) async fn has_own_check_of_key(&self) -> bool {
        let Ok(store) = self.namespace() else { return false };
        self.is_retired().await || store.list(SNAPSHOT_CATALOG).await.is_ok_and(|catalog| !catalog.is_empty())
    }

    /// Returns `true` if the current key is known to be retired.
    pub(super) async fn is_retired(&self) -> bool {
        let Ok(store) = self.namespace() else { return false };
        Retirement::of_first(&self.keys).exists_in(&store).await.unwrap_or(false)
    }

    /// Refuses a retired key or a wrong key file, which the programs do not have.
    ///
    /// A readable value proves nothing, because the wrong key may have written it.
    pub(super) async fn check_current_key(&self) -> Result<()> {
        let retirement = Retirement::of_first(&self.keys);
        if retirement.exists_in(&self.namespace()?).await? {
            return Err(retirement.refusal(&self.below));
        }
        let current = self.current;
        let is_equal = |id: &&str| self.keys.fingerprint(id) == self.keys.fingerprint(current.as_str());
        if let Some(other) = self.keys.ids().skip(1).find(is_equal) {
            let message = format!(
                "the keys {current:?} and {other:?} have the same bytes; check the names of their files"
            );
            return Err(Error::invalid_input(message).with_store(&self.below));
        }
        // A value in the trash is encrypted for its former name.
        let values =
            self.values().await?.try_filter(move |(key, id)| ready(*id == current && !is_in_trash(key)));
        let mut groups = values.chunks(MAX_CONCURRENT_VALUES);
        while let Some(group) = groups.next().await {
            let checks = group.into_iter().map(|value| async move { self.check_decrypts(value?.0).await });
            join_all(checks).await.into_iter().collect::<Result<()>>()?;
        }
        Ok(())
    }

    /// Checks the current key with up to `max_values` values. Returns `None` if it fits them.
    pub(super) async fn sample_current_key(&self, max_values: usize) -> Option<KeyMisfit> {
        // The work itself reports a store that has failed.
        let mut entries = self.list().await.ok()?.take(max_values * LISTED_PER_SAMPLE).boxed();
        // During a rotation, only recent values have the current key.
        if self.keys.ids().nth(1).is_some() {
            let mut listed: Vec<_> = entries.try_collect().await.ok()?;
            listed.sort_by_key(|entry| Reverse(entry.metadata.modified));
            entries = stream::iter(listed).map(Ok).boxed();
        }
        let mut values = encrypted_values(&self.below, entries, self.checked).take(max_values);
        let (mut misfit, mut has_known_key) = (None, false);
        while let Some(Ok((Entry { key, .. }, id))) = values.next().await {
            has_known_key |= self.keys.fingerprint(id.as_str()).is_some();
            if id == self.current && !is_in_trash(&key) {
                let error = match self.check_decrypts(key.clone()).await {
                    Ok(()) if self.is_trace_of_timer(&key, id) => continue,
                    checked => checked.err().filter(|it| it.kind() == ErrorKind::InvalidInput)?,
                };
                let is_repeated = matches!(misfit, Some(KeyMisfit::OtherBytes { .. }));
                misfit = Some(KeyMisfit::OtherBytes { error, is_repeated });
            } else if !matches!(misfit, Some(KeyMisfit::OtherBytes { .. })) {
                let (current, stored) = (self.current, id);
                misfit = Some(if has_known_key {
                    KeyMisfit::New(current)
                } else {
                    KeyMisfit::Unrelated { current, stored }
                });
            }
        }
        misfit
    }

    async fn check_decrypts(&self, key: Key) -> Result<()> {
        match self.encrypted.head(&key).await {
            Err(error) if error.kind() == ErrorKind::Corrupt => {
                let message = format!(
                    "key {:?} does not decrypt all values that have its id, such as {key:?}; check that it is the key \
                     that the programs use, and if they cannot read that value either, write it again",
                    self.current
                );
                Err(Error::invalid_input(message).with_store(&self.below))
            }
            result => if_readable(result).map(drop),
        }
    }

    /// Encrypts a value with the current key. Returns `false` if another program was faster.
    async fn rewrite(&self, key: Key) -> Result<bool> {
        if self.is_dry_run {
            return Ok(self.encrypted.head(&key).await?.is_some());
        }
        for _ in 0..MAX_ATTEMPTS {
            let Some(object) = self.encrypted.get(&key).await? else { return Ok(false) };
            let put = self.encrypted.put(&key, object.body).attributes(object.metadata.attributes);
            match put.if_match(object.metadata.version).await {
                Err(error) if error.is_conflict() && !error.is_indeterminate() => {}
                Err(error) if error.kind() == ErrorKind::Unsupported(Capability::ConditionalPut) => {
                    let message = "a multi-primary key has no conditional writes; for each one, while no program writes \
                                   it, resolve its conflict if `leasehold geo conflicts` lists one, and only then read it \
                                   with `leasehold get`, and write it again with `leasehold put`";
                    return Err(Error::new(error.kind(), message).with_context("put", &key));
                }
                written => return written.map(|_| true),
            }
            if key_id(&self.below, &key).await?.is_none_or(|id| id == self.current) {
                break;
            }
        }
        // If the other program has an old key, the search at the end reports the value.
        Ok(false)
    }

    /// Rewrites one of the two records whose versions show that the store is not a clone.
    async fn rewrite_origin(&self, key: Key, is_current: bool) -> Result<bool> {
        let store = match Frame::of(&read_start(&self.encrypted, &key).await?) {
            None => self.encrypted.clone(),
            Some(Frame::Verify) => self.encrypted.clone().layer(Verify::new()),
            Some(_) if is_current => return Ok(false),
            Some(_) => {
                let message =
                    "another layer encodes this record; `leasehold adopt` writes it with the current key";
                return Err(Error::invalid_input(message).with_context("put", &key).with_store(&self.below));
            }
        };
        let origin = Origin::new(&store, Origin::folder_of(&key).unwrap_or_default());
        let is_original = !self.is_dry_run && !origin.is_copy().await?;
        // Otherwise the store would be a clone meanwhile, and stay one after an interruption.
        if is_original && Origin::is_witness(&key) {
            origin.suspend().await?;
        }
        let is_written = !is_current && self.rewrite(key).await?;
        if is_original && origin.is_suspended().await? {
            origin.record().await?;
        }
        Ok(is_written)
    }
}

/// Adds the result for one value to `report`. Fails if the error concerns more than this value.
fn count(result: Result<bool>, report: &mut RekeyReport) -> Result<()> {
    match result {
        Ok(is_written) => report.rewritten += u64::from(is_written),
        Err(error)
            if !error.is_indeterminate()
                && (is_unreadable(&error)
                    || matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported(_))) =>
        {
            report.failed += 1;
            report.first_error.get_or_insert(error);
        }
        Err(error) => return Err(error),
    }
    Ok(())
}
