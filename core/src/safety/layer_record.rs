//! The record `_leasehold/frames`, which has the layers through which a store is written.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Encoding, Frame, KeyId};
use crate::{Change, Error, ErrorKind, Result, Store, versioned};

const FORMAT: u32 = 1;

/// The layers `compress`, `encrypt` and `verify` of each namespace of a store.
///
/// It is stored as plain text below these layers, so that a handle without them can read it. Jobs
/// skip its folder, so one that copies values unchanged passes the record on explicitly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LayerRecord {
    /// The number of changes. It shows which of two copies is newer.
    revision: u64,
    /// The layers by the start of their keys, which is empty or ends with a slash.
    pub namespaces: BTreeMap<String, RecordedFrames>,
}

/// The layers of one namespace, by their [names](Frame::name).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordedFrames {
    /// The layers through which any value may have been written.
    pub layers: BTreeSet<String>,
    /// The layers whose frame each value has, so that a value without it is refused.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub required: BTreeSet<String>,
    /// The check value of each key that has encrypted a value.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub keys: BTreeMap<KeyId, String>,
}

impl LayerRecord {
    /// The key of the record.
    pub const KEY: &str = "_leasehold/frames";

    /// Returns the record, or an empty one if it is missing, damaged or out of the caller's reach.
    ///
    /// # Errors
    /// The error of the store, and [`InvalidInput`](ErrorKind::InvalidInput) for a newer format.
    pub async fn read(store: &Store) -> Result<Self> {
        let read = async {
            let Some(object) = store.get(Self::KEY).await? else { return Ok(None) };
            object.bytes().await.map(Some)
        };
        Self::parse(if_in_reach(read.await)?.as_deref())
    }

    /// Returns the record that describes the values as `store` returns them.
    ///
    /// It is empty if `store` decodes its values.
    ///
    /// # Errors
    /// The errors of [`read`](Self::read).
    pub async fn of_values(store: &Store) -> Result<Self> {
        if is_framed(store) { Ok(Self::default()) } else { Self::read(store).await }
    }

    /// Gives the record of `from` to a store that follows it, unless that has a newer one.
    ///
    /// # Errors
    /// The errors of [`update`](Self::update).
    ///
    /// # Cost
    /// One read if `from` has no record, and two if `to` has it already.
    pub async fn copy(from: &Store, to: &Store) -> Result<()> {
        let record = Self::of_values(from).await?;
        if record.namespaces.is_empty() || is_framed(to) {
            return Ok(());
        }
        Self::replace(to, |stored| (record.revision > stored.revision).then(|| record.clone()))
            .await
            .map(drop)
    }

    /// Gives this record to a new `store` that a job fills with the values that it describes.
    ///
    /// It requires no layer until the store `is_filled`, because an earlier release can have
    /// written a value without one. A store that requires further layers keeps its record, and
    /// refuses the values.
    ///
    /// # Errors
    /// The errors of [`update`](Self::update).
    pub async fn give_to(&self, store: &Store, is_filled: bool) -> Result<()> {
        if self.namespaces.is_empty() || is_framed(store) {
            return Ok(());
        }
        let is_covered = |(prefix, stored): (&String, &RecordedFrames)| {
            stored
                .required
                .iter()
                .all(|it| self.namespaces.get(prefix).is_some_and(|own| own.layers.contains(it)))
        };
        let change = |stored: &mut Self| {
            if stored.namespaces.iter().all(is_covered) {
                stored.namespaces.extend(self.namespaces.clone());
                stored.namespaces.values_mut().filter(|_| !is_filled).for_each(|it| it.required.clear());
            }
        };
        Self::update(store, change).await.map(drop)
    }

    /// Applies `change` to the record, and returns the stored one.
    ///
    /// Returns an empty record if the caller may not write it.
    ///
    /// # Errors
    /// The errors of [`read`](Self::read), and those of a write.
    pub async fn update(store: &Store, change: impl Fn(&mut Self) + Sync) -> Result<Self> {
        Self::replace(store, |stored| {
            let mut new = stored.clone();
            change(&mut new);
            (new != stored).then(|| Self { revision: stored.revision.saturating_add(1), ..new })
        })
        .await
    }

    /// Returns the namespaces that contain `key`, the outermost first.
    pub fn containing<'a>(&'a self, key: &'a str) -> impl Iterator<Item = (&'a str, &'a RecordedFrames)> {
        let key = if self.namespaces.is_empty() { "" } else { key };
        let prefixes = [""].into_iter().chain(key.match_indices('/').map(|(slash, _)| &key[..=slash]));
        prefixes.filter_map(|prefix| Some((prefix, self.namespaces.get(prefix)?)))
    }

    /// Returns the layers of all namespaces that contain `key`.
    pub fn layers<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a String> {
        self.containing(key).flat_map(|(_, frames)| &frames.layers)
    }

    /// Returns the innermost namespace that contains `key`, and the layers that it requires.
    pub fn required<'a>(&'a self, key: &'a str) -> (&'a str, impl Iterator<Item = &'a String>) {
        let (prefix, frames) = self.containing(key).last().unzip();
        (prefix.unwrap_or_default(), frames.into_iter().flat_map(|frames| &frames.required))
    }

    async fn replace(store: &Store, new: impl Fn(Self) -> Option<Self> + Sync) -> Result<Self> {
        // The error for a newer format must not pass as one of a record that is out of reach.
        let (mut unknown, mut last) = (None, None);
        let stored = store.try_update(Self::KEY, |stored| -> Result<Change> {
            let stored = Self::parse(stored.as_deref()).inspect_err(|error| unknown = Some(error.clone()))?;
            last = new(stored).map(|new| versioned::encode(FORMAT, &new)).transpose()?;
            Ok(last.clone().map_or(Change::Keep, Change::Put))
        });
        let stored = match (stored.await, last) {
            // If the server ignores conditions, a record that can lose a race is better than none.
            (Err(error), Some(new)) if matches!(error.kind(), ErrorKind::Unsupported(_)) => {
                store.put(Self::KEY, new.clone()).await.map(|_| Some(new))
            }
            (stored, _) => stored,
        };
        unknown.map_or_else(|| Self::parse(if_in_reach(stored)?.as_deref()), Err)
    }

    fn parse(stored: Option<&[u8]>) -> Result<Self> {
        match stored.map(|stored| versioned::decode(format_args!("{:?}", Self::KEY), stored, FORMAT)) {
            Some(Err(error)) if error.kind() == ErrorKind::Corrupt => Ok(Self::default()),
            record => record.unwrap_or_else(|| Ok(Self::default())),
        }
    }
}

/// Returns `true` if the caller may not use a record, or it belongs to another level of the stack.
pub fn is_out_of_reach(error: &Error) -> bool {
    use ErrorKind::{Corrupt, InvalidInput, PermissionDenied, Unsupported};
    matches!(error.kind(), PermissionDenied | Corrupt | InvalidInput | Unsupported(_))
}

fn if_in_reach<T>(result: Result<Option<T>>) -> Result<Option<T>> {
    result.or_else(|error| if is_out_of_reach(&error) { Ok(None) } else { Err(error) })
}

fn is_framed(store: &Store) -> bool {
    let encoding = Encoding::of(store);
    encoding.changes_records() || encoding.has(Frame::Compress)
}
