//! The optional features and guarantees that a store can claim.

use std::{array, fmt, num::NonZeroU64, time::SystemTime};

use crate::{Error, ErrorKind, Limits, Precondition, PutOptions, Result, safety::Encoding};

/// An optional feature or guarantee of a store.
///
/// The numbers C1 to C15 refer to the promises of [`StorageAdapter`](crate::StorageAdapter).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
#[repr(u8)]
pub enum Capability {
    /// Every read returns the latest acknowledged write or a newer one, in all processes and on all
    /// hosts (C1).
    Linearizable,
    /// Writes can have a precondition, [`Absent`](crate::Precondition::Absent) or
    /// [`Matches`](crate::Precondition::Matches), and it is exact (C3).
    ConditionalPut,
    /// Deletes can have the precondition `if_match`, and it is exact (C3).
    ConditionalDelete,
    /// An acknowledged write survives a power failure (C6).
    Durable,
    /// Each write of a key has a version that no other write of the key ever has (C7).
    UniqueVersions,
    /// A batch can be atomic: either all of its operations are applied, or none.
    AtomicBatch,
    /// Values can have [`Attributes`](crate::Attributes), which are read, written and replaced
    /// together with the value.
    Attributes,
    /// Lists contain the exact size of each value. Otherwise they contain the size of what is
    /// stored for it, for example after compression.
    ExactListSizes,
    /// The store can notify clients of changes (C14). Without it, they must poll.
    Watch,
    /// The segments of a key can be empty, `.` or `..`, as in `a/`, `a//b` and `../a` (C8). Without
    /// it, such keys are refused.
    AllKeys,
    /// Calls with [`is_latest`](crate::GetOptions::is_latest) are linearizable, so the store has a
    /// [`latest`](crate::Store::latest) handle (C1).
    ///
    /// [`Linearizable`](Self::Linearizable) implies it. Removing either one removes both.
    LatestReads,
}

impl Capability {
    /// Every capability, in the order of the enum.
    pub const ALL: [Self; 11] = [
        Self::Linearizable,
        Self::ConditionalPut,
        Self::ConditionalDelete,
        Self::Durable,
        Self::UniqueVersions,
        Self::AtomicBatch,
        Self::Attributes,
        Self::ExactListSizes,
        Self::Watch,
        Self::AllKeys,
        Self::LatestReads,
    ];

    /// Returns the name used in messages and machine-readable output, such as `conditional-put`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::ConditionalPut => "conditional-put",
            Self::ConditionalDelete => "conditional-delete",
            Self::Durable => "durable",
            Self::UniqueVersions => "unique-versions",
            Self::AtomicBatch => "atomic-batch",
            Self::Attributes => "attributes",
            Self::ExactListSizes => "exact-list-sizes",
            Self::Watch => "watch",
            Self::AllKeys => "all-keys",
            Self::LatestReads => "latest-reads",
        }
    }

    const fn bit(self) -> u32 {
        1 << self as u8
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The set of [capabilities](Capability) that a store claims, and its [`Limits`].
///
/// ```
/// use leasehold_core::{Capabilities, Capability, Limits};
///
/// let capabilities = Capabilities::none(Limits::default())
///     .with(Capability::Linearizable)
///     .with(Capability::ConditionalPut);
/// assert!(capabilities.supports(Capability::ConditionalPut));
/// assert!(!capabilities.supports(Capability::Durable));
/// ```
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Capabilities {
    bits: u32,
    /// The capabilities that only the latest handle has, other than `Linearizable`.
    latest_bits: u32,
    limits: Limits,
    is_volatile: bool,
    has_single_puts: bool,
    adds_by_swap: bool,
    adds_serially: bool,
    has_limited_calls: bool,
    encoding: Encoding,
    inode: Inode,
    /// The layer that removed each capability, by the number of the capability.
    removed_by: [Option<&'static str>; Capability::ALL.len()],
}

/// The kind of store that has a key. A route has several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Backend {
    /// A store that [sends each put alone](Capabilities::with_single_puts).
    Bucket,
    /// A store with [atomic batches](Capability::AtomicBatch).
    Database,
    /// Any other store, such as a directory.
    Other,
}

/// The inode of a store. All are equal, because two stores of one kind have equal capabilities.
#[derive(Clone, Copy, Eq)]
struct Inode {
    number: Option<u64>,
    /// The birth time in nanoseconds since 1970.
    born: Option<NonZeroU64>,
    /// The ids of the cluster and of the table, which a database has in place of an inode.
    database: [Option<NonZeroU64>; 2],
}

const NO_INODE: Inode = Inode { number: None, born: None, database: [None; 2] };

impl PartialEq for Inode {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Capabilities {
    /// Returns an empty set with the given limits.
    pub const fn none(limits: Limits) -> Self {
        Self {
            bits: 0,
            latest_bits: 0,
            limits,
            is_volatile: false,
            has_single_puts: false,
            adds_by_swap: false,
            adds_serially: false,
            has_limited_calls: false,
            encoding: Encoding::PLAIN,
            inode: NO_INODE,
            removed_by: [None; Capability::ALL.len()],
        }
    }

    /// Adds `capability`.
    #[must_use]
    pub const fn with(mut self, capability: Capability) -> Self {
        if matches!(capability, Capability::Linearizable) {
            self = self.with(Capability::LatestReads);
        }
        self.removed_by[capability as usize] = None;
        self.is_volatile &= !matches!(capability, Capability::Durable);
        Self { bits: self.bits | capability.bit(), ..self }
    }

    /// Declares that the store loses its values when its process ends.
    ///
    /// Leasehold then refuses to move values there from a lasting store, for example in tiering.
    /// Adding [`Durable`](Capability::Durable) withdraws the declaration.
    #[must_use]
    pub const fn volatile(self) -> Self {
        Self { is_volatile: true, ..self.without(Capability::Durable) }
    }

    /// Returns `true` if the store loses values when its process ends.
    pub const fn is_volatile(&self) -> bool {
        self.is_volatile
    }

    /// Declares that each put and each conditional delete of a batch is a request of its own.
    ///
    /// A group commit then sends these writes immediately, because collecting them saves nothing.
    #[must_use]
    pub const fn with_single_puts(self) -> Self {
        Self { has_single_puts: true, ..self }
    }

    /// Returns `true` if the store [sends each put alone](Self::with_single_puts), as buckets do.
    pub const fn has_single_puts(&self) -> bool {
        self.has_single_puts
    }

    /// Declares that an increment is a read and a conditional write, as in each bucket.
    ///
    /// Concurrent increments of one key then share these requests, instead of racing.
    #[must_use]
    pub const fn with_adding_by_swap(self) -> Self {
        Self { adds_by_swap: true, ..self }
    }

    /// Returns `true` if the store has [declared that](Self::with_adding_by_swap).
    pub const fn adds_by_swap(&self) -> bool {
        self.adds_by_swap
    }

    /// Declares that the store adds by itself, but flushes each increment of a key before the next.
    ///
    /// Concurrent increments of one key then share a write, instead of waiting for each other.
    #[must_use]
    pub const fn with_serial_adding(self) -> Self {
        Self { adds_serially: true, ..self }
    }

    /// Returns `true` if the store has [declared that](Self::with_serial_adding).
    pub const fn adds_serially(&self) -> bool {
        self.adds_serially
    }

    /// Declares that calls wait for a limit, so that [jobs](crate::job) send fewer at a time.
    #[must_use]
    pub const fn with_limited_calls(self) -> Self {
        Self { has_limited_calls: true, ..self }
    }

    /// Returns `true` if the store has [declared that](Self::with_limited_calls).
    pub const fn has_limited_calls(&self) -> bool {
        self.has_limited_calls
    }

    /// Returns the kind of a store that has these capabilities for all its keys.
    pub const fn backend(&self) -> Backend {
        match (self.has_single_puts, self.supports(Capability::AtomicBatch)) {
            (true, _) => Backend::Bucket,
            (false, true) => Backend::Database,
            (false, false) => Backend::Other,
        }
    }

    /// Removes `capability`.
    #[must_use]
    pub const fn without(self, capability: Capability) -> Self {
        let removed = match capability {
            Capability::Linearizable | Capability::LatestReads => {
                Capability::Linearizable.bit() | Capability::LatestReads.bit()
            }
            _ => capability.bit(),
        };
        Self { bits: self.bits & !removed, latest_bits: self.latest_bits & !removed, ..self }
    }

    /// Removes `capabilities` and records that a layer is the reason.
    ///
    /// `layer` describes the layer for error messages, for example "the write-behind batch". It
    /// is only recorded for the capabilities that were claimed. See
    /// [`weakened_by`](Self::weakened_by).
    #[must_use]
    pub const fn weakened<const N: usize>(self, layer: &'static str, capabilities: [Capability; N]) -> Self {
        let (mut weakened, mut index) = (self, 0);
        while index < N {
            weakened = weakened.without(capabilities[index]);
            index += 1;
        }
        weakened.attributed_to(layer, &self)
    }

    /// Works like [`weakened`](Self::weakened), but the [`latest`](crate::Store::latest) handle
    /// keeps the capabilities.
    ///
    /// The layer must keep their promises for each call with
    /// [`is_latest`](crate::GetOptions::is_latest).
    #[must_use]
    pub fn relaxed<const N: usize>(self, layer: &'static str, capabilities: [Capability; N]) -> Self {
        let removed = self.bits & capabilities.into_iter().fold(0, |bits, it| bits | it.bit());
        let latest_bits = self.latest_bits | removed & !Capability::Linearizable.bit();
        Self { bits: self.bits & !removed, latest_bits, ..self }.attributed_to(layer, &self)
    }

    /// Returns the capabilities of the [`latest`](crate::Store::latest) handle.
    pub(crate) fn of_latest(self) -> Self {
        if !self.supports(Capability::LatestReads) {
            return self;
        }
        let restored = Capability::ALL.into_iter().filter(|it| self.latest_bits & it.bit() != 0);
        restored.fold(Self { latest_bits: 0, ..self }, Self::with).with(Capability::Linearizable)
    }

    /// Returns what both stores claim, with the lower limit of each kind.
    ///
    /// A store that consists of several others claims this.
    #[must_use]
    pub fn intersection(self, other: Self) -> Self {
        Self {
            bits: self.bits & other.bits,
            latest_bits: self.latest_bits & (other.bits | other.latest_bits) | other.latest_bits & self.bits,
            limits: self.limits.min(other.limits),
            is_volatile: self.is_volatile || other.is_volatile,
            has_single_puts: self.has_single_puts && other.has_single_puts,
            adds_by_swap: self.adds_by_swap || other.adds_by_swap,
            adds_serially: self.adds_serially || other.adds_serially,
            has_limited_calls: self.has_limited_calls || other.has_limited_calls,
            encoding: self.encoding.beside(other.encoding),
            inode: NO_INODE,
            removed_by: array::from_fn(|number| self.removed_by[number].or(other.removed_by[number])),
        }
    }

    /// Returns the description of the layer that removed `capability`, if it was recorded.
    ///
    /// Errors use it to say which layer to leave out.
    pub fn weakened_by(&self, capability: Capability) -> Option<&'static str> {
        match capability {
            // To leave out a fast cache would not help while another layer has no latest reads.
            Capability::Linearizable => self.removed_by[Capability::LatestReads as usize],
            _ => None,
        }
        .or(self.removed_by[capability as usize])
    }

    /// Records that `layer` has removed the capabilities of `inner` that lack another reason.
    pub(crate) const fn attributed_to(mut self, layer: &'static str, inner: &Self) -> Self {
        let mut removed = inner.bits & !self.bits;
        while removed != 0 {
            let reason = &mut self.removed_by[removed.trailing_zeros() as usize];
            if reason.is_none() {
                *reason = Some(layer);
            }
            removed &= removed - 1;
        }
        self
    }

    /// Returns the error for a call that needs the missing `capability`.
    pub(crate) fn unsupported(&self, capability: Capability) -> Error {
        let Some(layer) = self.weakened_by(capability) else { return Error::unsupported(capability) };
        let message =
            format!("{layer} removes {capability}, which this call needs; use a store without that");
        Error::new(ErrorKind::Unsupported(capability), message)
    }

    /// Returns the layers that change the values of the store.
    #[doc(hidden)]
    pub const fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Replaces the layers that change the values of the store.
    #[doc(hidden)]
    #[must_use]
    pub const fn with_encoding(self, encoding: Encoding) -> Self {
        Self { encoding, ..self }
    }

    /// Sets the inode of the file or directory with all values, by which clones are recognised.
    ///
    /// A restored backup often receives the number of the deleted original, but is `born` later.
    #[doc(hidden)]
    #[must_use]
    pub fn with_inode(self, number: Option<u64>, born: Option<SystemTime>) -> Self {
        let born = born.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        let born = born.and_then(|age| NonZeroU64::new(age.as_nanos().try_into().ok()?));
        Self { inode: Inode { number, born, ..NO_INODE }, ..self }
    }

    /// Sets the ids by which a store that was loaded from a dump is recognised as a clone.
    ///
    /// The server must choose them when the cluster or the table is created, and keep them in a
    /// failover. An id that is `None` or 0 is unknown, and is not compared.
    #[must_use]
    pub fn with_database_ids(self, cluster: Option<u64>, table: Option<u64>) -> Self {
        let database = [cluster, table].map(|id| NonZeroU64::new(id?));
        Self { inode: Inode { database, ..NO_INODE }, ..self }
    }

    pub(crate) fn database_ids(&self) -> [Option<u64>; 2] {
        self.inode.database.map(|id| id.map(NonZeroU64::get))
    }

    pub(crate) const fn inode(&self) -> Option<u64> {
        self.inode.number
    }

    pub(crate) fn birth_time(&self) -> Option<u64> {
        self.inode.born.map(NonZeroU64::get)
    }

    /// Replaces the limits.
    #[must_use]
    pub const fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Returns `true` if the store claims `capability`.
    pub const fn supports(&self, capability: Capability) -> bool {
        self.bits & capability.bit() != 0
    }

    /// Returns the largest sizes that the store accepts.
    pub const fn limits(&self) -> Limits {
        self.limits
    }

    /// Checks that the store accepts the options of a put. For implementations of
    /// [`put`](crate::StorageAdapter::put), before they read the body.
    ///
    /// # Errors
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) if a capability is missing.
    /// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if the attributes are too large.
    pub fn check_put(&self, options: &PutOptions) -> Result<()> {
        let required = [
            (Capability::ConditionalPut, options.precondition != Precondition::None),
            (Capability::Attributes, !options.attributes.is_empty()),
        ];
        let is_missing = |(capability, is_required): &_| *is_required && !self.supports(*capability);
        if let Some((missing, _)) = required.into_iter().find(is_missing) {
            return Err(self.unsupported(missing));
        }
        let (size, limit) = (options.attributes.bytes(), self.limits.max_attributes_bytes);
        if size > limit {
            return Err(Error::invalid_input(format!(
                "attributes of {size} bytes are over the limit of {limit} bytes; use fewer or shorter ones"
            )));
        }
        Ok(())
    }

    /// Returns the claimed capabilities in the order of [`Capability::ALL`].
    pub fn iter(&self) -> impl Iterator<Item = Capability> {
        let bits = self.bits;
        Capability::ALL.into_iter().filter(move |capability| bits & capability.bit() != 0)
    }
}

impl fmt::Debug for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Capabilities")
            .field("supports", &self.iter().map(Capability::name).collect::<Vec<_>>())
            .field("limits", &self.limits)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intersection_keeps_common_features_and_names_the_layer() {
        let limits = Limits { max_value_bytes: 7, ..Limits::default() };
        let both =
            Capabilities::none(Limits::default()).with(Capability::Linearizable).with(Capability::Watch);
        let cached = both.with_limits(limits).weakened("the cache", [Capability::Watch]);
        for common in [both.intersection(cached), cached.intersection(both)] {
            assert_eq!(
                common.iter().collect::<Vec<_>>(),
                [Capability::Linearizable, Capability::LatestReads]
            );
            assert_eq!(common.limits(), limits);
            assert_eq!(common.weakened_by(Capability::Watch), Some("the cache"));
        }
    }

    #[test]
    fn latest_handle_regains_only_relaxed_capabilities() {
        use Capability::{Durable, LatestReads, Linearizable};
        let store = Capabilities::none(Limits::default()).with(Linearizable).with(Durable);
        let batched = store.relaxed("the batch", [Linearizable, Durable]);
        assert!(batched.iter().eq([LatestReads]));
        for (capabilities, expected) in [
            (batched, &[Linearizable, Durable, LatestReads][..]),
            (batched.intersection(store), &[Linearizable, Durable, LatestReads]),
            (store.without(Durable).intersection(batched), &[Linearizable, LatestReads]),
            (batched.without(Durable), &[Linearizable, LatestReads]),
            (batched.without(Linearizable), &[]),
            (store.without(Linearizable), &[Durable]),
            (store.without(Linearizable).with(LatestReads), &[Linearizable, Durable, LatestReads]),
        ] {
            assert_eq!(Vec::from_iter(capabilities.of_latest().iter()), expected);
        }
        assert_eq!(batched.weakened("top", [Linearizable]).weakened_by(Linearizable), Some("top"));
    }

    #[test]
    fn intersection_has_single_puts_only_if_both_have() {
        let database = Capabilities::none(Limits::default());
        let bucket = database.with_single_puts();
        assert!(bucket.intersection(bucket).has_single_puts());
        assert!(!bucket.intersection(database).has_single_puts());
    }

    #[test]
    fn weakened_by_names_the_last_layer_for_each_capability() {
        use Capability::{AtomicBatch, Attributes, Durable};
        let store = Capabilities::none(Limits::default()).with(AtomicBatch).with(Attributes);
        let atomic =
            store.weakened("route", [AtomicBatch]).with(AtomicBatch).weakened("atomic", [Attributes]);
        assert_eq!(atomic.weakened_by(AtomicBatch), None);
        let top = atomic.weakened("top", [AtomicBatch, Attributes, Durable]);
        let layers = [AtomicBatch, Attributes, Durable].map(|capability| top.weakened_by(capability));
        assert_eq!(layers, [Some("top"), Some("atomic"), None]);
    }
}
