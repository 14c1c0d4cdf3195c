//! Writes a snapshot: reads the values that have changed, stores them, and then writes the index.

use std::{future::ready, mem, pin::pin, sync::Mutex};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{
    Attributes, Body, BoxStream, Bytes, Capability, Entry, Error, ErrorKind, GetResult, Key, Metadata,
    OmittedNames, Result, Store,
    job::{MAX_CONCURRENT_KEYS, Memory},
    pair_lists,
    safety::{Encoding, Frame, MEMBER_RECORD},
};
use leasehold_formats::snapshots::CATALOG;
use leasehold_log::{
    Opener,
    backup::{LogKey, SegmentName, check_settings},
};
use tokio::sync::Semaphore;

use crate::{
    SnapshotProgress,
    base::{KnownValue, Trust, is_damaged, is_unreadable, settled_stamp, stamp},
    catalog::Catalog,
    checksum::{Checksum, ChecksumReader, checksum_of_body},
    data::data_key,
    groups::{MAX_CONCURRENT_GROUPS, MAX_SMALL_BYTES, complete_beside, group},
    index::{IndexWriter, SavedValue, without_reserved, write_time},
    interruption::Interruption,
    key_kind::{KeyKind, check_not_below_atomic, is_identity_of_namespace, is_lock, is_opaque_record},
    logs::{LogArchiver, placeholder},
    origin::is_framed,
    source::shows_partial_namespace,
};

/// Writes the data of one snapshot.
#[derive(Debug)]
pub(crate) struct SnapshotWriter {
    /// The store from which values are read: `live`, or a view of one of its moments.
    pub(crate) source: Store,
    pub(crate) live: Store,
    pub(crate) repository: Store,
    pub(crate) id: String,
    /// The layers through which the source is known to be used.
    pub(crate) layers: Encoding,
    pub(crate) omitted: OmittedNames,
    pub(crate) progress: SnapshotProgress,
    pub(crate) opener: Opener,
    pub(crate) interruption: Interruption,
    /// One for each value that can be read at the same time.
    pub(crate) permits: Semaphore,
    pub(crate) memory: Memory,
    /// The start of the keys of the last log whose settings were found.
    pub(crate) checked_log: Mutex<String>,
}

/// A value that is part of the snapshot.
enum ReadValue {
    /// The data of the value is stored.
    Saved(SavedValue),
    /// A small value, which is stored together with others.
    Small(SavedValue, Bytes),
    /// The value is damaged. The others are still saved.
    Damaged(Key),
}

impl SnapshotWriter {
    /// Saves all values that are not in `index` yet.
    pub(crate) async fn write(
        &self,
        index: &mut IndexWriter,
        known: BoxStream<'static, Result<KnownValue>>,
    ) -> Result<()> {
        let last_key = index.last_key().cloned();
        // The list starts at the first key also after an interruption, to count all omitted names.
        let entries = self.source.list("").all().count_omitted(&self.omitted).stream();
        let entries = entries.try_filter(move |entry| ready(Some(&entry.key) > last_key.as_ref()));
        let values = pair_lists(entries.boxed(), known)
            .filter_map(|pair| ready(self.interruption.defer(pair).transpose()))
            .take_while(|_| ready(self.interruption.result().is_ok()))
            .try_filter_map(|(entry, known)| ready(Ok(entry.map(|entry| (entry, known)))));
        let saved = group(values, new_bytes)
            .map(|values| async { self.save_group(values?).await })
            .buffered(MAX_CONCURRENT_GROUPS);
        let (mut saved, mut waiting) = (pin!(saved), Vec::new());
        let Self { source, live, repository, id: snapshot, progress, opener, interruption, .. } = self;
        let (segments, offsets) = Default::default();
        let mut logs = LogArchiver {
            source,
            live,
            repository,
            snapshot,
            progress,
            opener,
            interruption,
            segments,
            offsets,
        };
        while let Some(values) = saved.try_next().await? {
            waiting.extend(values);
            let mut values = mem::take(&mut waiting);
            let add = async {
                logs.add_archives(&mut values).await?;
                index.add(values).await
            };
            complete_beside(add, saved.as_mut(), &mut waiting).await?;
        }
        logs.add_archives(&mut waiting).await?;
        index.add(waiting).await?;
        interruption.result()
    }

    /// Saves a group of values. Returns what the index contains about them, or the key of each
    /// damaged one.
    async fn save_group(
        &self,
        values: Vec<(Entry, Option<KnownValue>)>,
    ) -> Result<Vec<Result<SavedValue, Key>>> {
        let values: Vec<ReadValue> = stream::iter(values)
            .map(|(entry, known)| self.read_unless_damaged(entry, known))
            .buffered(MAX_CONCURRENT_KEYS)
            .try_filter_map(|value| ready(Ok(value)))
            .try_collect()
            .await?;
        let data = self.new_data();
        let mut pack = Vec::new();
        let pack_value = |value| match value {
            ReadValue::Saved(value) => Ok(value),
            ReadValue::Damaged(key) => Err(key),
            ReadValue::Small(value, content) => {
                let offset = pack.len() as u64;
                pack.extend_from_slice(&content);
                let data = if content.is_empty() { String::new() } else { data.clone() };
                Ok(SavedValue { data, offset, ..value })
            }
        };
        let values: Vec<_> = values.into_iter().map(pack_value).collect();
        if !pack.is_empty() {
            self.repository.put(data_key(&data), pack).await?;
        }
        self.progress.add_values(values.len());
        Ok(values)
    }

    /// Reads a value, unless it is damaged or needs a layer or a key that the source lacks.
    async fn read_unless_damaged(
        &self,
        entry: Entry,
        known: Option<KnownValue>,
    ) -> Result<Option<ReadValue>> {
        let (key, modified) = (entry.key.clone(), write_time(&entry.metadata));
        if self.interruption.result().is_err() {
            return Ok(Some(ReadValue::Damaged(key)));
        }
        let mut result = self.read(entry, known).await;
        if is_unreadable(&result) && is_identity_of_namespace(&key) {
            return Ok(None);
        }
        let lacks_layer = match &mut result {
            Ok(Some(ReadValue::Saved(value) | ReadValue::Small(value, _))) => {
                value.modified = modified;
                self.lacks_layer(value)
            }
            _ => false,
        };
        let read =
            if lacks_layer || is_unreadable(&result) { None } else { self.interruption.defer(result)? };
        Ok(read.unwrap_or(Some(ReadValue::Damaged(key))))
    }

    /// Returns `true` if `value` has a frame with which it must not be saved.
    fn lacks_layer(&self, value: &SavedValue) -> bool {
        // A restore must understand the records of ids and shards. It only copies other values.
        value.frame.is_some_and(|frame| {
            self.layers.may_exceed(Encoding::of(&self.source), frame)
                || KeyKind::of(&value.key) != KeyKind::Value && !is_opaque_record(&value.key, value.frame)
        })
    }

    /// Reads a value if it has changed, and stores it if it is large. Returns `None` if it is not
    /// part of the snapshot.
    async fn read(&self, entry: Entry, known: Option<KnownValue>) -> Result<Option<ReadValue>> {
        let Entry { key, metadata: listed, .. } = entry;
        if key.ends_with(&format!("/{CATALOG}")) {
            self.check_not_inside(&key).await?;
        }
        check_not_below_atomic(&key).map_err(|error| error.with_store(&self.source))?;
        if key.ends_with(MEMBER_RECORD) && Box::pin(shows_partial_namespace(&self.source, &key)).await? {
            return Ok(Some(ReadValue::Damaged(key)));
        }
        let segment = self.check_log_key(&key).await?;
        match KeyKind::of(&key) {
            KeyKind::Excluded => return Ok(None),
            KeyKind::ValueOrLock if is_lock(&self.source, &key).await? => return Ok(None),
            KeyKind::LogArchive => return Ok(Some(ReadValue::Saved(placeholder(key, listed.version)))),
            _ => {}
        }
        let bytes = match known.as_ref().is_some_and(|known| self.seems_unchanged(known, &listed)) {
            true => 0,
            // A segment is checked in memory, where it can be much larger than in the list.
            false if segment.is_some() && listed.size > MAX_SMALL_BYTES => u64::MAX,
            false => listed.size,
        };
        // In the other order, a reservation that grows could wait for one that waits for a permit.
        let _permit = self.permits.acquire().await.expect("the semaphore is never closed");
        let mut reservation = self.memory.reserve(bytes).await;
        // Otherwise each waiting read would add its own timeout.
        self.interruption.result()?;
        let read = || self.source.get(&key).into_future();
        let object = match known {
            None => read().await?,
            Some(KnownValue { saved: mut known, trust }) => {
                match self.read_if_changed(&listed, &mut known, trust).await? {
                    GetResult::NotModified => return Ok(Some(ReadValue::Saved(known))),
                    result => result.found(),
                }
            }
        };
        let Some(object) = reservation.fit(object, read).await? else { return Ok(None) };
        let stamp = settled_stamp(&self.source, &listed, &object.metadata);
        let Metadata { version, size, attributes, .. } = object.metadata.clone();
        if is_stub(&attributes) {
            return Ok(Some(ReadValue::Damaged(key)));
        }
        let attributes = without_reserved(attributes);
        let body = match segment {
            Some(segment) => Body::from(segment.read(object).await?),
            None => object.body,
        };
        let (frame, body) = Frame::peek(body).await?;
        let saved = |key, crc64, data| SavedValue {
            key,
            version,
            size,
            attributes,
            crc64,
            data,
            offset: 0,
            stamp,
            frame,
            modified: None,
        };
        if size <= MAX_SMALL_BYTES {
            let content = body.bytes().await?;
            // Omit only a damaged record. One in a newer format is saved, because a newer release
            // can restore it.
            if matches!(KeyKind::of(&key), KeyKind::Sequence(record) if is_damaged(&record.check(&content)))
                && !is_opaque_record(&key, frame)
            {
                return Ok(Some(ReadValue::Damaged(key)));
            }
            self.progress.add_bytes(content.len() as u64);
            return Ok(Some(ReadValue::Small(saved(key, Checksum::of(&content), String::new()), content)));
        }
        let (content, checksum) = ChecksumReader::read(body, &self.progress);
        let data = self.new_data();
        self.repository.put(data_key(&data), content).await?;
        Ok(Some(ReadValue::Saved(saved(key, checksum.get(), data))))
    }

    fn seems_unchanged(&self, KnownValue { saved, trust }: &KnownValue, listed: &Metadata) -> bool {
        match trust {
            Trust::Content => false,
            Trust::Stamp => saved.stamp.is_some() && saved.stamp == stamp(&self.source, listed),
            Trust::Version => saved.version == listed.version,
        }
    }

    /// Checks that the log of `key`, if it has one, will be saved. Returns the name of a segment.
    async fn check_log_key(&self, key: &Key) -> Result<Option<SegmentName>> {
        let Some((folder, kind)) = LogKey::parse_unless_root(key) else { return Ok(None) };
        let checked = || self.checked_log.lock().expect("no holder of the lock panics");
        if kind != LogKey::Settings && *checked() != folder {
            check_settings(&self.source, folder).await?;
            folder.clone_into(&mut checked());
        }
        Ok(if let LogKey::Segment(name) = kind { Some(name) } else { None })
    }

    /// Reads a value unless it is the `known` one of an earlier snapshot, which is updated then.
    async fn read_if_changed(
        &self,
        listed: &Metadata,
        known: &mut SavedValue,
        trust: Trust,
    ) -> Result<GetResult> {
        // The layers of a server are unknown. It may have lacked one when the value was saved.
        if known.frame.is_some()
            && is_framed(&self.source)
            && self.source.head(&known.key).await?.is_none_or(|read| read.size != known.size)
        {
            return Ok(self.source.get(&known.key).await?.map_or(GetResult::NotFound, GetResult::Found));
        }
        let listed_stamp = stamp(&self.source, listed);
        if trust >= Trust::Stamp && known.stamp.is_some() && known.stamp == listed_stamp {
            return Ok(GetResult::NotModified);
        }
        let key = &known.key;
        // A value that was moved between two stores has another version in lists.
        if trust == Trust::Version && known.version != listed.version {
            let result = self.source.get(key).if_none_match(known.version.clone()).await?;
            if !matches!(result, GetResult::NotModified) {
                return Ok(result);
            }
        }
        let unchanged = match trust {
            Trust::Version if self.source.capabilities().supports(Capability::UniqueVersions) => {
                known.stamp = listed_stamp.filter(|_| known.version == listed.version);
                return Ok(GetResult::NotModified);
            }
            // The version is derived from the content, so the attributes may differ.
            Trust::Version => self.source.head(key).await?.filter(|read| read.version == known.version),
            Trust::Stamp | Trust::Content => {
                let Some(object) = self.source.get(key).await? else { return Ok(GetResult::NotFound) };
                if (object.version(), object.metadata.size) != (&known.version, known.size) {
                    return Ok(GetResult::Found(object));
                }
                let (frame, body) = Frame::peek(object.body).await?;
                known.frame = frame;
                let checksum = checksum_of_body(body, &self.progress).await?;
                (checksum == known.crc64).then_some(object.metadata)
            }
        };
        let Some(read) = unchanged else {
            return Ok(self.source.get(key).await?.map_or(GetResult::NotFound, GetResult::Found));
        };
        known.stamp = settled_stamp(&self.source, listed, &read);
        known.attributes = without_reserved(read.attributes);
        Ok(GetResult::NotModified)
    }

    /// Returns the name of a new data object.
    fn new_data(&self) -> String {
        format!("{}/{}", self.id, self.repository.environment().random_id())
    }

    /// Checks that `key` of the source is not the catalog of this repository.
    ///
    /// A refused snapshot is deleted, because it cannot be continued.
    pub(crate) async fn check_not_inside(&self, key: &Key) -> Result<()> {
        let message = "the snapshots would be stored in the store that they save; use another store for them";
        let refusal = match self.is_own_catalog(key).await {
            Ok(true) => Error::invalid_input(message).with_store(&self.source),
            // The source refuses a handle that lacks the layer `Atomic`.
            Err(error) if error.kind() == ErrorKind::InvalidInput => error,
            other => return other.map(drop),
        };
        Catalog::change(&self.repository, |catalog| Ok(catalog.delete(std::slice::from_ref(&self.id))))
            .await?;
        Err(refusal)
    }

    /// Writes an object to the repository, and looks for it beside `catalog` in the source.
    ///
    /// The content of the catalog would not do, because one of the stores may encrypt it.
    async fn is_own_catalog(&self, catalog: &Key) -> Result<bool> {
        let exists = async |key: &str| match self.live.head(Key::from_stored(key)?).await {
            result if is_damaged(&result) => Ok(true),
            result => result.map(|found| found.is_some()),
        };
        if !exists(catalog).await? {
            return Ok(false);
        }
        let (namespace, probe) = (&catalog[..catalog.len() - CATALOG.len()], data_key(&self.new_data()));
        self.repository.put(&probe, "probe").await?;
        let is_found = exists(&format!("{namespace}{probe}")).await;
        self.repository.delete(&probe).await?;
        is_found
    }
}

/// Returns the number of bytes that must be read to save a value.
fn new_bytes((entry, known): &(Entry, Option<KnownValue>)) -> u64 {
    let is_unchanged = known.as_ref().is_some_and(|known| known.saved.version == entry.metadata.version);
    if is_unchanged { 0 } else { entry.metadata.size }
}

/// Returns `true` if a namespace of the source is a hot store, which has moved this value away.
fn is_stub(attributes: &Attributes) -> bool {
    let mut reserved =
        attributes.iter().filter_map(|(name, _)| name.strip_prefix(Attributes::RESERVED_PREFIX));
    reserved.any(|name| name.trim_start_matches(Attributes::RESERVED_PREFIX) == "cold")
}
