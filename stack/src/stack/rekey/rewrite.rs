//! Writes the values below one layer `encrypt` again.
//!
//! No layer above it takes part. So a value keeps its compression, its fencing token and its state
//! in a transaction, byte for byte.

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{
    future::{join_all, ready},
    stream::{StreamExt, TryStreamExt},
};
use leasehold_core::{
    BoxStream, Capability, Entry, Error, ErrorKind, Key, Result, Store,
    job::{Memory, in_groups, max_keys},
    safety::{FOLDER, Frame, KeyId, Origin, Record, find_record},
};
use leasehold_formats::atomic;
use leasehold_layers::{KeyRing, Verify};

use super::{
    RekeyReport, if_readable,
    scan::{encrypted_values, is_unreadable, key_id, max_reads, read_start},
};

/// The number of attempts for a value that other programs write at the same time.
const MAX_ATTEMPTS: usize = 4;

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
        let (values, memory) =
            (encrypted_values(&self.below, self.list().await?, self.checked), &Memory::default());
        let mut groups = values.chunks(max_keys(&self.below.capabilities()));
        while let Some(group) = groups.next().await {
            let (mut writes, mut origins) = (Vec::new(), Vec::new());
            for value in group {
                let (Entry { key, metadata, .. }, id) = value?;
                match Origin::folder_of(&key) {
                    // An interrupted call can leave the origin suspended, with the current key.
                    Some(_) if Origin::is_record(&key) => origins.push((key, id)),
                    _ if id == self.current => {}
                    Some(_) => origins.push((key, id)),
                    None if Record::RetiredKey.matches(&key)
                        && self.keys.fingerprint(id.as_str()).is_none() => {}
                    None => writes.push(async move {
                        let _memory =
                            memory.reserve_twice(if self.is_dry_run { 0 } else { metadata.size }).await;
                        self.rewrite(key).await
                    }),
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

    async fn list(&self) -> Result<BoxStream<'_, Result<Entry>>> {
        let mut entries = self.below.list(&self.prefix).all().stream();
        if let Some(prefix) = &self.atomic_prefix {
            for folder in [atomic::SETTINGS, atomic::COMMITS] {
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

    /// Refuses a wrong key file, which the programs do not have.
    ///
    /// A readable value proves nothing, because the wrong key may have written it.
    pub(super) async fn check_current_key(&self) -> Result<()> {
        let current = self.current;
        let is_equal = |id: &&str| self.keys.fingerprint(id) == self.keys.fingerprint(current.as_str());
        if let Some(other) = self.keys.ids().skip(1).find(is_equal) {
            let message = format!(
                "the keys {current:?} and {other:?} have the same bytes; check the names of their files"
            );
            return Err(Error::invalid_input(message).with_store(&self.below));
        }
        // A value in the trash is encrypted for its former name.
        let entries = self.list().await?.try_filter(|entry| ready(!Record::Trash.matches(&entry.key)));
        let check = |entry: Result<Entry>| async move { self.check_decrypts(entry?.key).await };
        in_groups(entries, max_reads(&self.below), check).boxed().try_collect().await
    }

    /// Fails if a value has the id of the current key, and cannot be decrypted.
    async fn check_decrypts(&self, key: Key) -> Result<()> {
        self.checked.fetch_add(1, Ordering::Relaxed);
        match self.encrypted.head(&key).await {
            Err(error)
                if error.kind() == ErrorKind::Corrupt
                    && key_id(&self.below, &key).await? == Some(self.current) =>
            {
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
                Err(error) if error.is_lost_race() => {}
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
        let is_original = !self.is_dry_run && !origin.is_clone().await?;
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
