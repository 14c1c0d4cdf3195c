//! The options of reads, writes, deletes and lists, and the precondition of a write.

use std::{fmt, panic::AssertUnwindSafe, sync::Arc};

use crate::{Attributes, ByteRange, Error, Key, OmittedNames, Prefix, Result, Version, safety::Encoded};

/// A condition that must hold for a write to be applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub enum Precondition {
    /// No condition. The write replaces any existing value.
    #[default]
    None,
    /// The key must not exist.
    Absent,
    /// The value must still have this version.
    Matches(Version),
}

impl Precondition {
    /// Checks the precondition against the version of the stored value, `None` if there is no
    /// value.
    ///
    /// # Errors
    /// Returns [`Conflict`](crate::ErrorKind::Conflict) if the precondition does not hold.
    pub fn check(&self, current: Option<&Version>) -> Result<()> {
        match (self, current) {
            (Self::None, _) | (Self::Absent, None) => Ok(()),
            (Self::Matches(expected), Some(current)) if expected == current => Ok(()),
            (Self::Absent, Some(_)) => Err(Error::conflict("the key exists already; nothing was written")),
            (Self::Matches(_), Some(_)) => {
                Err(Error::conflict("the value has another version now; read it again and decide again"))
            }
            (Self::Matches(_), None) => {
                Err(Error::conflict("the value does not exist any more; read the key again and decide again"))
            }
        }
    }
}

/// Options of [`StorageAdapter::get`](crate::StorageAdapter::get).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct GetOptions {
    /// The bytes to read. The default is the whole value.
    pub range: ByteRange,
    /// Reads the value only if its version differs from this one.
    pub if_none_match: Option<Version>,
    /// Asks the store that decides the writes of the key, and no cache, replica or lagging member.
    ///
    /// It changes nothing in a [`Linearizable`](crate::Capability::Linearizable) store. A store
    /// without [`LatestReads`](crate::Capability::LatestReads) can still return an old value.
    pub is_latest: bool,
    /// Whether the key must have the version `if_none_match`, or be missing if that is `None`.
    pub(crate) is_condition: bool,
}

impl GetOptions {
    /// Reads only the bytes in `range`.
    #[must_use]
    pub fn range(mut self, range: impl Into<ByteRange>) -> Self {
        self.range = range.into();
        self
    }

    /// Reads the value only if its version differs from `version`.
    ///
    /// Otherwise the result is [`GetResult::NotModified`](crate::GetResult::NotModified).
    #[must_use]
    pub fn if_none_match(mut self, version: Version) -> Self {
        self.if_none_match = Some(version);
        self
    }

    /// Reads the [latest](Self::is_latest) value.
    #[must_use]
    pub fn latest(mut self) -> Self {
        self.is_latest = true;
        self
    }

    /// Returns the precondition of a get that is a condition of an atomic batch.
    ///
    /// Such a get reads no value and changes nothing. Its result is
    /// [`NotModified`](crate::GetResult::NotModified) if the precondition holds at the moment at
    /// which the batch is applied. Otherwise the batch fails with
    /// [`Conflict`](crate::ErrorKind::Conflict). Only an adapter that
    /// [accepts conditions](crate::StorageAdapter::accepts_conditions) receives one.
    pub fn condition(&self) -> Option<Precondition> {
        self.is_condition
            .then(|| self.if_none_match.clone().map_or(Precondition::Absent, Precondition::Matches))
    }

    /// Returns the condition that a key has `version`, or is missing if that is `None`.
    ///
    /// Internal, because an adapter that does not accept conditions would ignore it.
    #[doc(hidden)]
    pub fn expecting(version: Option<Version>) -> Self {
        Self { if_none_match: version, is_condition: true, ..Self::default() }
    }
}

/// Options of [`StorageAdapter::put`](crate::StorageAdapter::put).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PutOptions {
    /// The condition that must hold for the write to be applied.
    pub precondition: Precondition,
    /// The attributes to store with the value. They replace the existing ones.
    ///
    /// Requires [`Capability::Attributes`](crate::Capability::Attributes), unless the set is empty.
    pub attributes: Attributes,
    /// Stores the write before the call returns, also behind a layer that delays writes.
    pub is_latest: bool,
    /// `true` if the put only tests the store. An adapter may then report a conflict without a
    /// check whether a proxy has sent the request twice.
    ///
    /// Internal, because such a conflict does not prove that nothing was written.
    #[doc(hidden)]
    pub is_probe: bool,
    /// `true` if a job writes this key among many others. An adapter may then check all of them
    /// with one list, which can be a minute old.
    #[doc(hidden)]
    pub is_of_job: bool,
    /// The layers that have encoded the value. The guard of an opened store reads it.
    pub encoded: Encoded,
    /// The receiver of the progress of a large value. An adapter may ignore it.
    pub progress: Option<UploadProgress>,
}

/// A function that an adapter calls whenever its connection has taken a part of a value.
///
/// An adapter reads a body far ahead, so the body does not show whether an upload hangs.
#[derive(Clone)]
pub struct UploadProgress(Arc<AssertUnwindSafe<Box<dyn Fn() + Send + Sync>>>);

impl UploadProgress {
    /// Wraps a function, which must not block.
    pub fn new(report: impl Fn() + Send + Sync + 'static) -> Self {
        Self(Arc::new(AssertUnwindSafe(Box::new(report))))
    }

    /// Calls the function.
    pub fn report(&self) {
        (self.0.0)();
    }
}

impl fmt::Debug for UploadProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UploadProgress")
    }
}

impl PutOptions {
    /// Returns the options with which a job copies a value.
    #[doc(hidden)]
    pub fn of_job(precondition: Precondition, attributes: Attributes) -> Self {
        Self { precondition, attributes, is_of_job: true, ..Self::default() }
    }

    /// Sets the attributes to store with the value.
    #[must_use]
    pub fn attributes(mut self, attributes: Attributes) -> Self {
        self.attributes = attributes;
        self
    }
}

impl From<Precondition> for PutOptions {
    fn from(precondition: Precondition) -> Self {
        Self { precondition, ..Self::default() }
    }
}

/// Options of [`StorageAdapter::delete`](crate::StorageAdapter::delete).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct DeleteOptions {
    /// Deletes the value only if it has this version. `None` deletes any version.
    pub if_match: Option<Version>,
    /// Works like [`PutOptions::is_latest`].
    pub is_latest: bool,
}

impl DeleteOptions {
    /// Deletes the value only if it still has `version`.
    pub fn matching(version: Version) -> Self {
        Self { if_match: Some(version), ..Self::default() }
    }

    /// Returns the equivalent [`Precondition`].
    pub fn precondition(&self) -> Precondition {
        self.if_match.clone().map_or(Precondition::None, Precondition::Matches)
    }
}

/// Options of [`StorageAdapter::list`](crate::StorageAdapter::list).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ListOptions {
    /// The prefix of the keys to list. The empty prefix lists all keys.
    pub prefix: Prefix,
    /// Lists only keys that are greater than this one. The key does not have to exist.
    pub start_after: Option<Key>,
    /// Counts the names that the list leaves out because they are not valid keys.
    pub omitted: Option<OmittedNames>,
    /// Works like [`GetOptions::is_latest`].
    pub is_latest: bool,
}

impl ListOptions {
    /// Lists all keys that start with `prefix`.
    pub fn prefix(prefix: Prefix) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Lists only keys that are greater than `key`. The key does not have to exist.
    #[must_use]
    pub fn start_after(mut self, key: Key) -> Self {
        self.start_after = Some(key);
        self
    }

    /// Adds `names` to the counter of omitted names, if the caller wants to know their number.
    pub fn report_omitted(&self, names: u64) {
        if let Some(omitted) = &self.omitted {
            omitted.add(names);
        }
    }
}
