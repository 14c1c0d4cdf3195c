//! Reads and writes the [`LayerRecord`] of a store.

use std::{
    collections::BTreeSet,
    fmt,
    future::ready,
    sync::{Arc, RwLock, RwLockReadGuard},
};

use futures_util::{
    future::join_all,
    stream::{Stream, StreamExt, TryStreamExt},
};
use leasehold_core::{
    Entry, ErrorKind, Result, Store,
    safety::{Frame, KeyId, LayerRecord, Record, RecordedFrames, record::has_optional_layers},
    transfer::SharedStep,
};

use super::{
    Guard,
    check::{NOT_POISONED, read_start},
    rules::wrong_key,
};

const ENCRYPT: &str = "encrypt";
/// The number of values with which the first key of a store is tried.
const TRIED_VALUES: usize = 8;

/// The layers of a stack file that give values a frame.
#[derive(Clone, Default)]
pub(crate) struct OwnLayers {
    /// The start of the keys of the stack.
    pub(crate) prefix: String,
    /// The record of a namespace that begins with these layers.
    pub(crate) frames: RecordedFrames,
    /// The check values of all keys, also of those that only decrypt.
    pub(crate) keys: Vec<(KeyId, String)>,
    pub(crate) decoder: Option<Arc<Decoder>>,
}

/// Returns the part of a store that its layers decrypt, and the length of its prefix.
type Decoder = dyn Fn(Store) -> Result<(Store, usize)> + Send + Sync;

impl OwnLayers {
    pub(crate) fn has_layers(&self) -> bool {
        !self.frames.layers.is_empty()
    }

    /// Returns `true` if each value that these layers write has checksums that the guard sees.
    pub(super) fn verifies(&self) -> bool {
        self.frames.required.contains(Frame::Verify.name())
    }

    /// Fails if `record` has another key under one of the ids of these layers.
    pub(super) fn check_keys(&self, record: &LayerRecord) -> Result<()> {
        let Some(recorded) = record.namespaces.get(&self.prefix) else { return Ok(()) };
        let differs = |(id, own): &&(KeyId, String)| recorded.keys.get(id).is_some_and(|it| it != own);
        self.keys.iter().find(differs).map_or(Ok(()), |(id, _)| Err(wrong_key(*id)))
    }
}

impl fmt::Debug for OwnLayers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {:?}", self.frames.layers, self.prefix)
    }
}

/// The record as a handle has last seen it.
#[derive(Debug, Default)]
pub(super) struct KnownLayers {
    pub(super) record: LayerRecord,
    /// Whether the handle has tried to record the layers of its stack file. It may lack the right.
    has_tried_own: bool,
    /// The same for each layer that a program has added.
    tried: BTreeSet<&'static str>,
}

impl KnownLayers {
    /// Returns `true` if the layers and the first key of the stack file are yet to be recorded.
    pub(super) fn lacks_own(&self, own: &OwnLayers) -> bool {
        let has_own = |it: &RecordedFrames| {
            it.layers.is_superset(&own.frames.layers)
                && own.frames.keys.keys().all(|id| it.keys.contains_key(id))
        };
        own.has_layers()
            && !self.has_tried_own
            && !self.record.namespaces.get(&own.prefix).is_some_and(has_own)
    }

    /// Returns `true` if a `layer` that a program has added is yet to be recorded.
    pub(super) fn lacks(&self, own: &OwnLayers, layer: &str) -> bool {
        let recorded = self.record.namespaces.get(&own.prefix);
        !self.tried.contains(layer)
            && !recorded.into_iter().chain([&own.frames]).any(|it| it.layers.contains(layer))
    }
}

/// The place of the record, and what is known about it.
#[derive(Debug)]
pub(super) struct RecordedLayers {
    /// The store below the layers.
    store: Store,
    /// The store that has the record. For a combined store, that is one of its underlying stores.
    pub(super) holder: Store,
    known: RwLock<Option<KnownLayers>>,
    reading: SharedStep,
    updating: SharedStep,
}

impl RecordedLayers {
    pub(super) fn new(store: &Store, holder: Option<Store>) -> Self {
        let (holder, (known, reading, updating)) =
            (holder.unwrap_or_else(|| store.clone()), Default::default());
        Self { store: store.clone(), holder, known, reading, updating }
    }

    pub(super) fn known(&self) -> RwLockReadGuard<'_, Option<KnownLayers>> {
        self.known.read().expect(NOT_POISONED)
    }

    /// Applies `change` to the stored record, and `mark` to the known one.
    async fn update(
        &self,
        change: impl Fn(&mut LayerRecord) + Sync,
        mark: impl FnOnce(&mut KnownLayers),
    ) -> Result<()> {
        let record = LayerRecord::update(&self.holder, change).await?;
        let mut known = self.known.write().expect(NOT_POISONED);
        let known = known.get_or_insert_default();
        // The result is empty if the caller may not write the record.
        if !record.namespaces.is_empty() {
            known.record = record;
        }
        mark(known);
        Ok(())
    }

    /// Lists the keys below `prefix` that have passed the layers: those of the programs, and the
    /// catalog of a repository.
    fn values(&self, prefix: &str) -> impl Stream<Item = Result<Entry>> + Send + use<> {
        let is_value = |it: &Entry| {
            Record::Catalog.matches(&it.key)
                || !has_optional_layers(&it.key) && !Record::StoreTest.matches(&it.key)
        };
        self.store.list(prefix).all().stream().try_filter(move |it| ready(is_value(it)))
    }
}

impl Guard {
    #[cfg(feature = "stack")]
    pub(crate) fn has_layers(&self) -> bool {
        self.handle.own.has_layers()
    }

    /// Reads the record, unless it is known.
    pub(super) async fn read_layers(self: &Arc<Self>) -> Result<()> {
        if self.layers.known().is_some() {
            return Ok(());
        }
        let guard = self.clone();
        let read = async move {
            let read = match LayerRecord::read(&guard.layers.holder).await {
                Err(error) if guard.is_combined && error.kind() != ErrorKind::InvalidInput => KnownLayers {
                    has_tried_own: true,
                    tried: [ENCRYPT, "compress", "verify"].into(),
                    ..Default::default()
                },
                record => KnownLayers { record: record?, ..Default::default() },
            };
            guard.layers.known.write().expect(NOT_POISONED).get_or_insert(read);
            Ok(())
        };
        self.layers.reading.join_or_run(read).await
    }

    /// Adds the layers of the stack file, and the check value of its first key, to the record.
    pub(crate) async fn record_own(self: &Arc<Self>) -> Result<()> {
        let own = &self.handle.own;
        if !own.has_layers() {
            return Ok(());
        }
        self.read_layers().await?;
        let is_due = |it: &KnownLayers| own.check_keys(&it.record).map(|()| it.lacks_own(own));
        while self.layers.known().as_ref().map_or(Ok(false), is_due)? {
            self.layers.updating.join_or_run(self.clone().update_own()).await?;
        }
        Ok(())
    }

    /// Adds the names of `layers` to the record.
    pub(super) async fn record_added(self: &Arc<Self>, layers: Vec<&'static str>) -> Result<()> {
        let guard = self.clone();
        let update = async move {
            let add = |record: &mut LayerRecord| {
                let prefix = &guard.handle.own.prefix;
                // The namespace must not become exempt from the one around it.
                let first = RecordedFrames {
                    required: record.required(prefix).1.cloned().collect(),
                    ..Default::default()
                };
                let recorded = record.namespaces.entry(prefix.clone()).or_insert(first);
                recorded.layers.extend(layers.iter().map(ToString::to_string));
            };
            guard.layers.update(add, |known| known.tried.extend(&layers)).await
        };
        self.layers.updating.join_or_run(update).await
    }

    async fn update_own(self: Arc<Self>) -> Result<()> {
        let own = &self.handle.own;
        let recorded =
            self.layers.known().as_ref().and_then(|it| it.record.namespaces.get(&own.prefix).cloned());
        let mut new = own.frames.clone();
        let is_first_key = !new.keys.is_empty() && recorded.as_ref().is_none_or(|it| it.keys.is_empty());
        if !new.required.is_empty() && (recorded.is_none() || is_first_key) {
            // A caller that may not list, or a store that is down, leaves both questions open.
            let first = self.layers.values(&own.prefix).take(TRIED_VALUES).try_collect::<Vec<_>>().await.ok();
            if !first.as_ref().is_some_and(|it| it.iter().all(|it| has_optional_layers(&it.key))) {
                new.required.clear();
            }
            if !self.key_fits(first).await.unwrap_or(false) {
                new.keys.clear();
            }
        }
        let add = |record: &mut LayerRecord| {
            let mut first = new.clone();
            // A stack file that has lost the layer must not exempt its namespace from the one
            // around it.
            if !new.layers.contains(ENCRYPT) {
                first.required.extend(record.required(&own.prefix).1.cloned());
            }
            if own.check_keys(record).is_ok() {
                let recorded = record.namespaces.entry(own.prefix.clone()).or_insert(first);
                recorded.layers.extend(new.layers.clone());
                recorded.keys.extend(new.keys.clone());
            }
        };
        self.layers.update(add, |known| known.has_tried_own = true).await
    }

    /// Returns whether the first key decrypts all of the `first` values of the store that have its
    /// id. Returns `None` if the store has values, and none of these shows that.
    async fn key_fits(&self, first: Option<Vec<Entry>>) -> Option<bool> {
        let (own, store, first) = (&self.handle.own, &self.layers.store, first?);
        if first.is_empty() {
            return Some(true);
        }
        let (id, (decoded, prefix_bytes)) =
            (*own.frames.keys.keys().next()?, &own.decoder.as_ref()?(store.clone()).ok()?);
        let decrypts = |Entry { key, .. }| async move {
            let Ok(start) = read_start(store, &key).await else { return Some(false) };
            Frame::nested(&start?.1).find_map(Frame::key).filter(|it| *it == id)?;
            let warn = |error: &_| {
                tracing::warn!(
                    "{error}; if key {id:?} is that of the programs, run `leasehold init --force`"
                );
            };
            Some(decoded.head(&key[*prefix_bytes..]).await.inspect_err(warn).is_ok())
        };
        join_all(first.into_iter().map(decrypts)).await.into_iter().flatten().min()
    }

    /// Replaces the recorded layers and keys of the namespace with those of the stack file.
    ///
    /// It reads the start of all values, and requires each layer whose frame all of them have.
    #[cfg(feature = "stack")]
    pub(crate) async fn rewrite(&self) -> Result<()> {
        use leasehold_core::{
            Error,
            job::{MAX_CONCURRENT_KEYS, in_groups},
        };

        use super::rules::{has_frame, needs_no_frame};
        let (own, stored) =
            (&self.handle.own, LayerRecord::read(&self.layers.holder).await.unwrap_or_default());
        // An inner namespace has its own record.
        let is_own = |it: &Entry| {
            ready(stored.required(&it.key).0.len() <= own.prefix.len() && !has_optional_layers(&it.key))
        };
        let read = |entry: Result<Entry>| async {
            let key = entry?.key;
            read_start(&self.layers.store, &key).await.map(|found| (key, found.map(|(_, start)| start)))
        };
        let mut starts =
            in_groups(self.layers.values(&own.prefix).try_filter(is_own), MAX_CONCURRENT_KEYS, read).boxed();
        let mut new = own.frames.clone();
        while !new.required.is_empty()
            && let Some((key, start)) = starts.try_next().await?
        {
            let start = start.filter(|start| !needs_no_frame(start));
            for layer in new
                .required
                .clone()
                .iter()
                .filter(|layer| start.as_ref().is_some_and(|it| !has_frame(it, layer)))
            {
                tracing::warn!(
                    "{key:?} was written without the layer {layer}; write it again, and repeat this command"
                );
                new.required.remove(layer);
            }
        }
        let rewrite = |record: &mut LayerRecord| {
            let (old, mut new) = (record.namespaces.remove(&own.prefix).unwrap_or_default(), new.clone());
            // Without its frame, a value is useless to `encrypt`, but not to `verify`.
            new.required.extend(
                old.required.into_iter().filter(|it| it == ENCRYPT && own.frames.required.contains(it)),
            );
            record.namespaces.insert(own.prefix.clone(), new);
        };
        if LayerRecord::update(&self.layers.holder, rewrite).await?.namespaces.is_empty() {
            let message = "the record of the layers cannot be written; check that you may write to the store";
            return Err(Error::new(ErrorKind::PermissionDenied, message));
        }
        Ok(())
    }
}
