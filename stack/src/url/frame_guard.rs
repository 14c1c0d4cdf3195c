//! Keeps the [`LayerRecord`] of a store, and refuses the values and keys that contradict it.

mod adapter;

use std::{
    collections::BTreeSet,
    future::ready,
    sync::{Arc, OnceLock, RwLock},
};

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Error, ErrorKind, Key, Result, Store,
    safety::{
        Frame, InternalFolder, KeyId, LayerRecord, RecordedFrames, SNAPSHOT_HISTORY, is_placeholder_content,
    },
    transfer::SharedStep,
};
use leasehold_formats::mirror::MULTI_PRIMARY_MAGIC;

use super::{atomic_guard::namespace_phrase, role::CHECK_FOLDER};
use adapter::FrameAdapter;

const ENCRYPT: &str = "encrypt";
const NOT_POISONED: &str = "no thread panics with the lock";

/// The layers of a stack file that give values a frame.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnLayers {
    /// The start of the keys of the stack.
    pub(crate) prefix: String,
    /// The record of a namespace that begins with these layers.
    pub(crate) frames: RecordedFrames,
    /// The check values of all keys, also of those that only decrypt.
    pub(crate) keys: Vec<(KeyId, String)>,
}

/// What one handle knows about the layers of its store.
#[derive(Debug)]
pub(crate) struct FrameGuard {
    /// The store below the layers.
    store: Store,
    /// The store that has the record. For a combined store, that is one of its underlying stores.
    holder: Store,
    own: OwnLayers,
    /// Whether a value without a required frame is refused. A combined store has checked its own.
    checks_puts: bool,
    /// The store combines others. If the holder fails, the keys of the others must stay usable.
    is_combined: bool,
    /// The record at the first use. It is read once.
    first: OnceLock<LayerRecord>,
    /// The record after this handle has added its layers.
    updated: OnceLock<LayerRecord>,
    reading: SharedStep,
    updating: SharedStep,
    /// The id, the check value and the prefix of each key that a layer `Encrypt` above has
    /// announced.
    announced: RwLock<BTreeSet<[String; 3]>>,
}

impl FrameGuard {
    /// Creates the guard of `store`, which is a combined store if it has a `holder`.
    pub(crate) fn new(store: &Store, holder: Option<Store>, own: OwnLayers, checks_puts: bool) -> Arc<Self> {
        let (store, is_combined, (first, updated, reading, updating, announced)) =
            (store.clone(), holder.is_some(), Default::default());
        let holder = holder.unwrap_or_else(|| store.clone());
        Arc::new(Self {
            store,
            holder,
            own,
            checks_puts,
            is_combined,
            first,
            updated,
            reading,
            updating,
            announced,
        })
    }

    /// Returns the store with the checks.
    pub(crate) fn guarded(self: &Arc<Self>) -> Store {
        let guard = self.clone();
        self.store.clone().wrap(move |store| {
            let adapter = FrameAdapter { inner: store.adapter().clone(), guard: guard.clone() };
            Store::new(adapter).with_environment(store.environment().clone())
        })
    }

    /// Returns the start of the keys of this handle.
    pub(super) fn prefix(&self) -> &str {
        &self.own.prefix
    }

    /// Returns the record if it was read before.
    pub(super) fn known(&self) -> Option<&LayerRecord> {
        self.updated.get().or(self.first.get())
    }

    /// Returns the record. Only the first call reads it.
    pub(super) async fn record(self: &Arc<Self>) -> Result<&LayerRecord> {
        if self.known().is_none() {
            self.reading.join_or_run(self.clone().read()).await?;
        }
        Ok(self.known().expect("the record was read"))
    }

    /// Adds the layers of this handle, and the check value of its first key, to the record.
    pub(crate) async fn record_own(self: &Arc<Self>) -> Result<()> {
        if !self.has_layers() {
            return Ok(());
        }
        let (record, OwnLayers { prefix, frames: own, .. }) = (self.check_keys().await?, &self.own);
        let has_own = |it: &RecordedFrames| {
            it.layers.is_superset(&own.layers) && own.keys.keys().all(|id| it.keys.contains_key(id))
        };
        if self.updated.get().is_some() || record.namespaces.get(prefix).is_some_and(has_own) {
            return Ok(());
        }
        self.updating.join_or_run(self.clone().update()).await?;
        self.check_keys().await.map(drop)
    }

    /// Replaces the recorded layers and keys of the namespace with those of this handle.
    #[cfg(feature = "stack")]
    pub(crate) async fn rewrite(&self) -> Result<()> {
        let (first, prefix) = (self.first_frames().await?, &self.own.prefix);
        let rewrite = |record: &mut LayerRecord| {
            let (old, mut new) = (record.namespaces.remove(prefix).unwrap_or_default(), first.clone());
            // Without its frame, a value is useless to `encrypt`, but not to `verify`.
            let stays = |layer: &String| layer == ENCRYPT && self.own.frames.required.contains(layer);
            new.required.extend(old.required.into_iter().filter(stays));
            record.namespaces.insert(prefix.clone(), new);
        };
        if LayerRecord::update(&self.holder, rewrite).await?.namespaces.is_empty() {
            let message = "the record of the layers cannot be written; check that you may write to the store";
            return Err(Error::new(ErrorKind::PermissionDenied, message));
        }
        Ok(())
    }

    async fn read(self: Arc<Self>) -> Result<()> {
        match LayerRecord::read(&self.holder).await {
            Err(error) if self.is_combined && error.kind() != ErrorKind::InvalidInput => {
                self.updated.get_or_init(LayerRecord::default)
            }
            record => record.map(|record| self.first.get_or_init(|| record))?,
        };
        Ok(())
    }

    async fn update(self: Arc<Self>) -> Result<()> {
        let OwnLayers { prefix, frames: own, .. } = &self.own;
        let is_recorded = self.known().is_some_and(|record| record.namespaces.contains_key(prefix));
        let first = if is_recorded { own.clone() } else { self.first_frames().await? };
        let add = |record: &mut LayerRecord| {
            let mut first = first.clone();
            // A stack file that has lost the layer must not exempt its namespace from the one
            // around it.
            if !own.layers.contains(ENCRYPT) {
                first.required.extend(record.required(prefix).1.cloned());
            }
            let recorded = record.namespaces.entry(prefix.clone()).or_insert(first);
            if self.other_key(recorded).is_none() {
                recorded.layers.extend(own.layers.clone());
                recorded.keys.extend(own.keys.clone());
            }
        };
        let record = LayerRecord::update(&self.holder, add).await?;
        self.updated.get_or_init(|| record);
        Ok(())
    }

    /// Returns `true` if the handle has a layer that gives values a frame.
    pub(crate) fn has_layers(&self) -> bool {
        !self.own.frames.layers.is_empty()
    }

    /// Returns the record, or an error if it has another key under one of the ids of this handle.
    async fn check_keys(self: &Arc<Self>) -> Result<&LayerRecord> {
        let record = self.record().await?;
        let Some(id) = record.namespaces.get(&self.own.prefix).and_then(|it| self.other_key(it)) else {
            return Ok(record);
        };
        Err(wrong_key(id))
    }

    fn other_key(&self, recorded: &RecordedFrames) -> Option<KeyId> {
        let differs = |(id, own): &&(KeyId, String)| recorded.keys.get(id).is_some_and(|it| it != own);
        self.own.keys.iter().find(differs).map(|(id, _)| *id)
    }

    /// Returns the layers of this handle. They are required only if the namespace is empty.
    async fn first_frames(&self) -> Result<RecordedFrames> {
        let mut frames = self.own.frames.clone();
        let entries = self.store.list(&self.own.prefix).all().stream();
        let is_empty = entries.try_all(|it| ready(LayerRecord::is_exempt(&it.key) || is_test(&it.key)));
        // A caller that may not list, or a store that is down, leaves that unknown.
        if !frames.required.is_empty() && !is_empty.await.unwrap_or(false) {
            frames.required.clear();
        }
        Ok(frames)
    }

    /// Prepares a put of `key`. Returns `true` if the value needs [a check](Self::check_put).
    async fn prepare_put(self: &Arc<Self>, key: &Key) -> Result<bool> {
        use InternalFolder::{Conformance, Leasehold};
        // A job with a wrong key writes these before it notices, and must not lock out the
        // programs.
        let is_trace = || {
            Leasehold.contains(key)
                || Conformance.contains(key)
                || key.ends_with(SNAPSHOT_HISTORY)
                || is_test(key)
        };
        if self.has_layers() {
            if is_trace() { self.check_keys().await.map(drop) } else { self.record_own().await }?;
        }
        let has_rules = |record: &LayerRecord| {
            record.containing(key).any(|(_, it)| !it.required.is_empty() || !it.keys.is_empty())
        };
        Ok(self.checks_puts
            && self.known().is_none_or(has_rules)
            && !LayerRecord::is_exempt(key)
            && has_rules(self.record().await?))
    }

    /// Remembers the key of a layer `Encrypt` that a program has added in its code.
    fn notice_key(&self, id: &str, check: &str, prefix: &str) {
        self.announced.write().expect(NOT_POISONED).insert([id, check, prefix].map(str::to_owned));
    }

    /// Returns `true` if the layers above have announced keys with `id`, and none is the `recorded`
    /// one.
    fn has_other_key(&self, key: &Key, id: KeyId, recorded: &str) -> bool {
        let announced = self.announced.read().expect(NOT_POISONED);
        let mut checks = announced
            .iter()
            .filter(|[its_id, _, prefix]| its_id == id.as_str() && key.starts_with(prefix))
            .peekable();
        checks.peek().is_some() && checks.all(|[_, check, _]| check != recorded)
    }

    /// Checks that a value that begins with `start` has the frames and the key of its namespace.
    fn check_put(&self, key: &Key, start: &[u8]) -> Result<()> {
        // A combined store in the program writes these, which have no plain text.
        let is_own_form = is_placeholder_content(start) || start.starts_with(MULTI_PRIMARY_MAGIC.as_bytes());
        let Some(record) = self.known().filter(|_| !is_own_form) else { return Ok(()) };
        let has = |layer: &String| {
            self.own.frames.layers.contains(layer) || Frame::nested(start).any(|it| it.name() == layer)
        };
        let (prefix, mut required) = record.required(key);
        if let Some(layer) = required.find(|layer| !has(layer)) {
            return Err(Error::invalid_input(format!(
                "the store is used through the layer {layer}{}, so nothing was written; use the stack file of the \
                 programs (if they write without the layer, run `leasehold init --force` with that file)",
                namespace_phrase(prefix)
            )));
        }
        // A namespace can have its own key under the id of the store around it.
        if let Some(id) = Frame::nested(start).find_map(Frame::key).filter(|_| self.own.keys.is_empty())
            && let Some(recorded) = record.containing(key).filter_map(|(_, it)| it.keys.get(&id)).last()
            && self.has_other_key(key, id, recorded)
        {
            return Err(wrong_key(id));
        }
        Ok(())
    }

    /// Checks a stored value that has no frame, and that the layer `verify` would return.
    async fn check_unframed(self: &Arc<Self>, key: &Key) -> Result<()> {
        let is_verify = |layer: &String| layer == Frame::Verify.name();
        if LayerRecord::is_exempt(key) || !self.record().await?.required(key).1.any(is_verify) {
            return Ok(());
        }
        let message = "the value has no checksum, although the store has had the layer verify from its start; look \
                       for it in a replica or a backup (to accept such values, run `leasehold init --force` with the \
                       stack file)";
        Err(Error::new(ErrorKind::Corrupt, message))
    }
}

fn wrong_key(id: KeyId) -> Error {
    Error::invalid_input(format!(
        "the store was written with another key under the id {id:?}, so nothing was written; use the key of the \
         programs (if this is theirs, run `leasehold init --force` with a stack file that has it)"
    ))
}

/// Returns `true` for the keys with which locks test a store.
fn is_test(key: &str) -> bool {
    key.contains(CHECK_FOLDER)
}
