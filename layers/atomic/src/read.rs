//! Finds the committed values of keys. Readers never wait and never write.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::{
    Attributes, Bytes, Error, ErrorKind, GetOptions, GetResult, Key, Metadata, Object, Precondition, Result,
};

use crate::{
    header::{Content, Value},
    id::Id,
    record::Decision,
    storage::{Extent, Storage, StoredRecord},
};

/// The number of times that a call reads its keys while other writers change them.
pub(crate) const MAX_ATTEMPTS: u32 = 1000;

/// The state of a key at one moment.
#[derive(Clone, Debug)]
pub(crate) struct KeyState {
    /// The committed value.
    pub(crate) value: Value,
    /// The precondition that holds in the store until the key changes.
    pub(crate) base: Precondition,
    /// The key has an intent, whose batch may be decided.
    pub(crate) has_intent: bool,
    pub(crate) pending: Option<Pending>,
    /// The metadata in the store.
    stored: Option<Metadata>,
}

/// A batch that has an intent on a key, and can still commit.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) batch: Id,
    pub(crate) record: StoredRecord,
    /// The age of the intent, if the store knows it.
    pub(crate) age: Option<Duration>,
}

/// A key whose committed value is not known.
#[derive(Debug)]
pub(crate) struct Damage {
    base: Precondition,
    pub(crate) error: Error,
}

impl Damage {
    /// Returns the damage that a layer below has reported with `error`, or else that error.
    pub(crate) async fn below(storage: &Storage, key: &Key, error: Error) -> Result<Self> {
        if error.kind() == ErrorKind::Corrupt
            && let Some(version) = Box::pin(storage.undecodable_version(key)).await?
        {
            return Ok(Self { base: Precondition::Matches(version), error });
        }
        Err(error)
    }

    /// Returns a state for writes that do not depend on the old value.
    pub(crate) fn into_unknown_value(self) -> KeyState {
        let value = Value::new(Id::UNWRITTEN, Some(Bytes::new()));
        KeyState { value, base: self.base, has_intent: false, pending: None, stored: None }
    }
}

impl KeyState {
    /// Returns the metadata that callers see, or `None` if the key does not exist for them.
    pub(crate) fn metadata(&self) -> Option<Metadata> {
        let mut metadata = Metadata::new(self.value.id.version(), self.value.size?);
        if let Some(stored) = &self.stored {
            (metadata.modified, metadata.age) = (stored.modified, stored.age);
            // A value from before the layer can have some. A backup would otherwise lose them.
            metadata.attributes = stored.attributes.clone();
            metadata.attributes.retain(|name| !name.starts_with(Attributes::RESERVED_PREFIX));
        }
        Some(metadata)
    }

    /// Replaces the value, as a write in a batch does.
    pub(crate) fn replace(&mut self, value: Value) {
        (self.value, self.stored) = (value, None);
    }

    /// Returns `true` if the content of the value was read.
    pub(crate) fn has_content(&self) -> bool {
        self.value.size.unwrap_or(0) == self.value.bytes.len() as u64
    }

    /// Returns the result of a get. The content must have been read.
    pub(crate) fn get(&self, options: &GetOptions) -> Result<GetResult> {
        let Some(metadata) = self.metadata() else { return Ok(GetResult::NotFound) };
        if options.if_none_match.as_ref() == Some(&metadata.version) {
            return Ok(GetResult::NotModified);
        }
        if !self.has_content() {
            let message = "the value is too large for an atomic batch; nothing was changed, read it alone";
            return Err(Error::invalid_input(message));
        }
        let range = options.range.resolve(metadata.size)?;
        let body = self.value.bytes.slice(range.start as usize..range.end as usize);
        Ok(GetResult::Found(Object::new(metadata, range, body.into())))
    }
}

/// Reads a value, or a range of it.
pub(crate) async fn get(storage: &Storage, key: &Key, options: GetOptions) -> Result<GetResult> {
    for _ in 0..MAX_ATTEMPTS {
        let state = read_key(storage, key, Extent::Whole).await?;
        if state.has_content() || options.if_none_match == Some(state.value.id.version()) {
            return state.get(&options);
        }
        // Only a value without a header is so large, so the store has exactly its bytes.
        let found = storage.inner.get(key, GetOptions::default().range(options.range)).await?.found();
        if let (Some(object), Some(metadata)) = (found, state.metadata())
            && state.base == Precondition::Matches(object.metadata.version)
        {
            return Ok(GetResult::Found(Object::new(metadata, object.range, object.body)));
        }
    }
    Err(contended())
}

/// Returns the states that `keys` had at one moment.
pub(crate) async fn read_together(storage: &Storage, keys: &[Key]) -> Result<Vec<KeyState>> {
    let mut earlier = read_keys(storage, keys).await?;
    if keys.len() == 1 {
        return Ok(earlier);
    }
    for _ in 0..MAX_ATTEMPTS {
        let later = read_keys(storage, keys).await?;
        // A write id never returns, so each key had its value from one round to the next.
        if earlier.iter().zip(&later).all(|(earlier, later)| earlier.value.id == later.value.id) {
            return Ok(later);
        }
        earlier = later;
    }
    Err(contended())
}

/// Returns the states of `keys`, each from another moment.
async fn read_keys(storage: &Storage, keys: &[Key]) -> Result<Vec<KeyState>> {
    try_join_all(keys.iter().map(|key| read_key(storage, key, Extent::Whole))).await
}

pub(crate) async fn read_key(storage: &Storage, key: &Key, extent: Extent) -> Result<KeyState> {
    inspect_key(storage, key, extent, || ()).await?.map_err(|damage| damage.error)
}

/// Returns the state of a key, or its damage. Calls `on_intent` before the reads that an intent
/// adds.
pub(crate) async fn inspect_key(
    storage: &Storage,
    key: &Key,
    extent: Extent,
    on_intent: impl Fn(),
) -> Result<Result<KeyState, Damage>> {
    // The nonce of an intent whose record was already used again.
    let mut ended = None;
    for _ in 0..MAX_ATTEMPTS {
        let stored = storage.get_key(key, extent).await?;
        let base = stored.base();
        let damage = |problem: &str| {
            let message = format!("{problem}; a put without a precondition replaces the value");
            let error = Error::new(ErrorKind::Corrupt, message).with_context("get", key);
            Ok(Err(Damage { base: base.clone(), error }))
        };
        let Some(Content { nonce, value, intent }) = stored.content else {
            return damage("the header of the layer Atomic is damaged");
        };
        let has_intent = intent.is_some();
        let mut state =
            KeyState { value, base: base.clone(), has_intent, pending: None, stored: stored.metadata };
        // The intents of a committed batch are gone before its record is used again (T5). So an
        // intent that is still there was aborted.
        let Some(intent) = intent.filter(|_| ended != Some(nonce)) else { return Ok(Ok(state)) };
        on_intent();
        let record = storage.get_record(intent.record).await?;
        if record.record.sequence > intent.sequence {
            ended = Some(nonce);
            continue;
        }
        match record.record.decision(intent.batch, intent.sequence) {
            Decision::Pending => {
                let age = state.stored.as_ref().and_then(|metadata| metadata.age);
                state.pending = Some(Pending { batch: intent.batch, record, age });
            }
            // The store knows when the intent was written, which is earlier than the commit.
            Decision::Committed => {
                state.value = intent.value;
                state.stored = state.stored.map(|metadata| metadata.age(None));
            }
            Decision::Aborted => {}
            Decision::Unknown => {
                return damage(&format!(
                    "commit record {} is older than the value, as in an incomplete copy of a store",
                    intent.record
                ));
            }
        }
        return Ok(Ok(state));
    }
    Err(contended())
}

/// The error after [`MAX_ATTEMPTS`]. It is no conflict, because no precondition has failed.
pub(crate) fn contended() -> Error {
    let message = format!(
        "other writers changed the keys during {MAX_ATTEMPTS} attempts; nothing was changed, try again later"
    );
    Error::new(ErrorKind::Throttled, message)
}
