//! The guarantees of an object store, stated by the program that uses it.

use leasehold_core::{Attributes, Capabilities, Capability, Limits, MAX_KEY_BYTES};

use crate::key_names::KeyNames;

/// A description of what an [`ObjectStore`](object_store::ObjectStore) guarantees.
///
/// The trait `ObjectStore` has no method that reports guarantees, so the program that creates an
/// [`ObjectStoreAdapter`](crate::ObjectStoreAdapter) states them here.
///
/// # Which preset to choose
///
/// | object store | preset |
/// |---|---|
/// | `InMemory` | [`in_memory`](Self::in_memory) |
/// | `AmazonS3` | [`s3`](Self::s3) |
/// | `GoogleCloudStorage` | [`google`](Self::google) |
/// | `MicrosoftAzure` | [`azure`](Self::azure) |
/// | `LocalFileSystem` | [`local_file_system`](Self::local_file_system) |
/// | any other | [`unknown`](Self::unknown), and the claims that are known to be true |
///
/// For S3, R2 and directories, Leasehold has adapters of its own, which do not need `object_store`:
/// `leasehold-s3`, `leasehold-r2` and `leasehold-fs`.
///
/// # What a claim means
///
/// The adapter trusts each claim and reports it as a [`Capability`]. A missing claim only makes the
/// adapter refuse some operations, or need more requests. A wrong claim can lose data: for example,
/// two processes can hold the same lock. If you write your own profile, test it with the suite of
/// `leasehold-conformance`.
///
/// - Locks, leases and elections need [`linearizable`](Self::linearizable) and
///   [`conditional_puts`](Self::conditional_puts).
/// - [`attributes`](Self::attributes) let the adapter find out whether a write was applied if its
///   response was lost.
/// - A store that sends each request only once should also claim
///   [`without_internal_retries`](Self::without_internal_retries). Otherwise conflicts are reported
///   as unknown outcomes.
///
/// Conditional deletes and atomic batches are never available, because `object_store` has no
/// methods for them.
///
/// # Examples
///
/// ```
/// use leasehold_object_store::StoreProfile;
///
/// // A service with conditional writes, whose client was built with `max_retries: 0`.
/// let profile =
///     StoreProfile::unknown().linearizable().conditional_puts().without_internal_retries();
/// ```
#[derive(Clone, Debug)]
pub struct StoreProfile {
    capabilities: Capabilities,
    pub(crate) version_source: VersionSource,
    pub(crate) list_order: ListOrder,
    pub(crate) key_names: KeyNames,
    pub(crate) escapes_metadata_names: bool,
    /// Whether requests are signed with an account key of Azure.
    pub(crate) signs_metadata: bool,
    pub(crate) max_metadata_bytes: usize,
    pub(crate) has_internal_retries: bool,
}

/// The part of an object's metadata that identifies its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionSource {
    /// The ETag.
    ETag,
    /// The ETag, on a service whose lists omit its quotes, such as Azure.
    UnquotedETag,
    /// The object version, which on Google Cloud Storage is the generation.
    ///
    /// If lists do not contain it, the adapter sends one more request for each listed key.
    ObjectVersion,
}

/// The order in which a store lists its objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListOrder {
    /// Ascending. The adapter checks the order, and may stop at the first key after the prefix.
    Ascending,
    /// Probably ascending. The adapter checks the order up to the end of the list.
    AssumedAscending,
    /// The same, but a key can arrive after the keys that continue it, as on R2.
    LateKeys,
    /// Any order. The adapter collects and sorts the entries.
    Unordered { max_entries: usize },
}

/// The default limit of lists that are sorted in memory.
const MAX_SORTED_ENTRIES: usize = 100_000;

impl StoreProfile {
    /// Returns a profile without any claims.
    ///
    /// The store can read, write, delete and list, and it identifies versions by their ETag. The
    /// adapter expects ascending lists and fails if a list has another order. It assumes that the
    /// store [retries requests](Self::with_internal_retries).
    pub const fn unknown() -> Self {
        Self {
            capabilities: Capabilities::none(Limits {
                max_value_bytes: u64::MAX,
                max_key_bytes: MAX_KEY_BYTES,
                max_batch_operations: 100_000,
                max_attributes_bytes: Attributes::MAX_BYTES,
            })
            .with(Capability::ExactListSizes),
            version_source: VersionSource::ETag,
            list_order: ListOrder::AssumedAscending,
            key_names: KeyNames::Any,
            escapes_metadata_names: false,
            signs_metadata: false,
            max_metadata_bytes: Attributes::MAX_BYTES,
            has_internal_retries: true,
        }
    }

    /// Returns the profile of [`InMemory`](object_store::memory::InMemory).
    ///
    /// It has every claim except [`durable`](Self::durable).
    pub const fn in_memory() -> Self {
        Self::unknown()
            .linearizable()
            .conditional_puts()
            .unique_versions()
            .attributes()
            .lists_ascending()
            .max_metadata_bytes(usize::MAX)
            .without_internal_retries()
    }

    /// Returns the profile of `AmazonS3`, for Amazon S3 and servers with its conditional writes.
    ///
    /// It suits a client with default settings. Leases, locks and elections work through that
    /// client, but are more reliable with [one of their own](crate#a-client-for-leases).
    ///
    /// Versions are ETags, which repeat if a value does. The profile does not claim
    /// [`lists_ascending`](Self::lists_ascending), because directory buckets have another order.
    /// R2 can list `a` after `a.gz`. To repair that, a list reads up to 1,000 keys ahead, and then
    /// looks `a` up.
    ///
    /// This profile has been tested against MinIO, but not against Amazon S3.
    pub const fn s3() -> Self {
        Self { list_order: ListOrder::LateKeys, ..Self::unknown() }
            .linearizable()
            .durable()
            .conditional_puts()
            .attributes()
    }

    /// Returns the profile of Google Cloud Storage.
    ///
    /// Versions are generations, which never repeat. `object_store` omits them from lists, so a
    /// list costs one more request for each key, except with `Google::bucket`. The adapter does not
    /// write keys that start with `.well-known/acme-challenge/`, or that contain U+FFFE or U+FFFF.
    ///
    /// If the store is built with `RetryConfig { max_retries: 0, .. }`, add
    /// [`without_internal_retries`](Self::without_internal_retries). `Google::bucket` does both.
    ///
    /// This profile has not been tested against the real service.
    pub const fn google() -> Self {
        Self { key_names: KeyNames::Google, ..Self::unknown() }
            .linearizable()
            .durable()
            .conditional_puts()
            .unique_versions()
            .attributes()
            .version_source(VersionSource::ObjectVersion)
            .max_metadata_bytes(8 << 10)
            .lists_ascending()
    }

    /// Returns the profile of Azure Blob Storage.
    ///
    /// Versions are ETags, which are new for each write. Azure accepts only identifiers as names of
    /// metadata, so names of attributes are stored in an escaped form.
    ///
    /// The adapter refuses keys that Azure would change: those with a backslash, and those with a
    /// segment that ends in a dot. It does not write keys that contain U+FFFE or U+FFFF.
    ///
    /// If the store is built with `RetryConfig { max_retries: 0, .. }`, add
    /// [`without_internal_retries`](Self::without_internal_retries). `Azure::container` does both.
    ///
    /// This profile has not been tested against the real service.
    pub const fn azure() -> Self {
        Self { key_names: KeyNames::Azure, ..Self::unknown() }
            .linearizable()
            .durable()
            .conditional_puts()
            .unique_versions()
            .attributes()
            .version_source(VersionSource::UnquotedETag)
            .identifier_metadata_names()
            .max_metadata_bytes(8 << 10)
    }

    /// Returns the profile of `LocalFileSystem`.
    ///
    /// The adapter `leasehold-fs` has none of these limits:
    ///
    /// - There are no conditional puts. `LocalFileSystem` can create a missing file, but cannot
    ///   compare and replace one, so the adapter refuses both preconditions.
    /// - There are no attributes, and a version can repeat.
    /// - A list is sorted in memory and has at most 100,000 entries.
    /// - The keys `a` and `a/b` cannot both exist.
    /// - The adapter refuses keys with more than 255 bytes between two slashes, and keys that end
    ///   in `#` and digits.
    /// - Deleting the last key of a directory leaves an empty directory, unless the store was built
    ///   `with_automatic_cleanup(true)`.
    pub const fn local_file_system() -> Self {
        let profile =
            Self::unknown().linearizable().lists_unordered(MAX_SORTED_ENTRIES).without_internal_retries();
        Self { key_names: KeyNames::LocalFileSystem, ..profile }
    }

    /// Claims that every read sees all writes that were acknowledged before, by any client.
    #[must_use]
    pub const fn linearizable(self) -> Self {
        self.with(Capability::Linearizable)
    }

    /// Claims that an acknowledged write survives a loss of power.
    #[must_use]
    pub const fn durable(self) -> Self {
        self.with(Capability::Durable)
    }

    /// Claims that `PutMode::Create` and `PutMode::Update` are atomic.
    ///
    /// If several clients write with the same precondition, exactly one of them succeeds. Without
    /// this claim the adapter refuses conditional puts and increments.
    #[must_use]
    pub const fn conditional_puts(self) -> Self {
        self.with(Capability::ConditionalPut)
    }

    /// Claims that each write of a key gets a version that no other write of this key ever had.
    ///
    /// This is false if the version is a hash of the content, as the ETag is on many services.
    #[must_use]
    pub const fn unique_versions(self) -> Self {
        self.with(Capability::UniqueVersions)
    }

    /// Claims that the store keeps the attributes of an object and returns them.
    ///
    /// The adapter then also stores a random id with each write. If a response is lost, it reads
    /// the id back to find out whether the write was applied.
    #[must_use]
    pub const fn attributes(self) -> Self {
        self.with(Capability::Attributes)
    }

    /// Sets which part of the metadata identifies a version. The default is the ETag.
    #[must_use]
    pub const fn version_source(self, version_source: VersionSource) -> Self {
        Self { version_source, ..self }
    }

    /// Claims that lists ascend in byte order.
    ///
    /// The adapter still checks the order, but it stops at the first key after the prefix. Without
    /// this claim, a list of the prefix `photos/2026-` reads all keys under `photos/`.
    #[must_use]
    pub const fn lists_ascending(self) -> Self {
        Self { list_order: ListOrder::Ascending, ..self }
    }

    /// States that lists have no order.
    ///
    /// The adapter collects each list in memory and sorts it. A list of more than `max_entries`
    /// entries is an error.
    #[must_use]
    pub const fn lists_unordered(self, max_entries: usize) -> Self {
        Self { list_order: ListOrder::Unordered { max_entries }, ..self }
    }

    /// States that the store accepts only identifiers as names of metadata.
    ///
    /// The adapter then escapes the characters `-`, `.` and `_` in names of attributes.
    #[must_use]
    pub const fn identifier_metadata_names(self) -> Self {
        Self { escapes_metadata_names: true, ..self }
    }

    /// Sets how many bytes the names and values of an object's metadata may have together.
    ///
    /// The default is 2,048, the limit of S3. The id of a write takes 47 of these bytes.
    #[must_use]
    pub const fn max_metadata_bytes(self, bytes: usize) -> Self {
        Self { max_metadata_bytes: bytes, ..self }
    }

    /// Claims that the store sends each request exactly once, even if the response is lost.
    ///
    /// The stores of `object_store` do this if they are built with
    /// `RetryConfig { max_retries: 0, .. }`.
    #[must_use]
    pub const fn without_internal_retries(self) -> Self {
        Self { has_internal_retries: false, ..self }
    }

    /// States that the store may retry a request, as the stores of `object_store` do by default.
    ///
    /// A precondition can then fail because an earlier copy of the same write was applied. So the
    /// adapter reads the key after a failed write. If the key has another value, the write may have
    /// been applied and then replaced by another client. The adapter therefore returns an
    /// [indeterminate](leasehold_core::Error::is_indeterminate) error instead of a conflict.
    /// Other failed writes are indeterminate, too, unless the adapter finds the write in the store.
    ///
    /// Update loops stop at an indeterminate error, because another attempt could apply the change
    /// twice. A store with internal retries is therefore hard to use when several clients write the
    /// same keys.
    #[must_use]
    pub const fn with_internal_retries(self) -> Self {
        Self { has_internal_retries: true, ..self }
    }

    pub(crate) fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    pub(crate) fn supports(&self, capability: Capability) -> bool {
        self.capabilities.supports(capability)
    }

    const fn with(self, capability: Capability) -> Self {
        Self { capabilities: self.capabilities.with(capability), ..self }
    }
}
