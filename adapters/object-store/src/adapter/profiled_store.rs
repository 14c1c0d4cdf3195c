//! An object store with the settings of its adapter.

use std::{fmt, sync::Arc, time::Duration};

use leasehold_core::{
    Attributes, Backoff, Capabilities, Capability, Environment, Error, Key, Limits, MAX_KEY_BYTES, Result,
    Version,
    transfer::{Link, PartSizes},
};
use object_store::{ObjectMeta, ObjectStore, path::Path};

use crate::{StoreProfile, attributes::MAX_WRITE_ID_BYTES, error};

/// The size of the parts of a multipart upload.
pub(super) const PART_BYTES: usize = 8 << 20;

const DEFAULT_MAX_SINGLE_PUT_BYTES: u64 = 64 << 20;

/// An object store, its profile, and the settings of the adapter.
///
/// `read.rs` and `write.rs` implement the operations on it.
#[derive(Clone)]
pub(super) struct ProfiledStore {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) profile: StoreProfile,
    #[cfg(any(feature = "azure-base", feature = "gcp-base"))]
    pub(super) paged_lists: Option<super::PagedLists>,
    pub(super) limits: Limits,
    pub(super) link: Arc<Link>,
    pub(super) part_sizes: PartSizes,
    pub(super) max_single_put_bytes: u64,
    /// The back-off between the steps that resolve a conditional write with an uncertain response.
    pub(super) resolve_backoff: Backoff,
    pub(super) environment: Environment,
}

impl ProfiledStore {
    pub(super) fn new(store: Arc<dyn ObjectStore>, profile: StoreProfile) -> Self {
        let part_sizes = PartSizes::equal(PART_BYTES as u64, None);
        let limits = Limits {
            max_value_bytes: part_sizes.max_value_bytes(),
            max_attributes_bytes: profile
                .max_metadata_bytes
                .saturating_sub(MAX_WRITE_ID_BYTES)
                .min(Attributes::MAX_BYTES),
            ..profile.capabilities().limits()
        };
        Self {
            store,
            profile,
            #[cfg(any(feature = "azure-base", feature = "gcp-base"))]
            paged_lists: None,
            limits,
            link: Arc::new(Link::new(Link::DEFAULT_RETRY_TIME, Environment::default())),
            part_sizes,
            max_single_put_bytes: DEFAULT_MAX_SINGLE_PUT_BYTES,
            resolve_backoff: Backoff {
                max_attempts: 6,
                initial_backoff: Duration::from_millis(50),
                max_backoff: Duration::from_secs(2),
            },
            environment: Environment::default(),
        }
    }

    pub(super) fn capabilities(&self) -> Capabilities {
        self.profile.capabilities().with_limits(self.limits).with_single_puts()
    }

    /// Returns the path of the object that stores the value of `key`.
    ///
    /// # Errors
    /// [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if `object_store` would change the
    /// key. [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the key is too long, or
    /// the store does not accept it as a name.
    pub(super) fn path(&self, key: &Key) -> Result<Path> {
        if !key.has_regular_segments() {
            return Err(Error::unsupported(Capability::AllKeys));
        }
        if key.len() > MAX_KEY_BYTES {
            return Err(Error::invalid_input(
                "with its prefixes the key is over 1,024 bytes; use a shorter key",
            ));
        }
        self.profile.key_names.check(key)?;
        let path = Path::parse(key.as_str()).map_err(|source| error::read_error(source.into()))?;
        if path.as_ref() != key.as_str() {
            return Err(Error::invalid_input("object_store would change this key; use another key"));
        }
        Ok(path)
    }

    pub(super) fn version(&self, meta: &ObjectMeta) -> Result<Version> {
        self.profile.version_source.version(meta.e_tag.as_deref(), meta.version.as_deref())
    }
}

impl fmt::Display for ProfiledStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.store, f)
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::{ErrorKind, Store};
    use object_store::memory::InMemory;

    use super::*;
    use crate::ObjectStoreAdapter;

    fn in_memory(profile: StoreProfile) -> Store {
        Store::new(ObjectStoreAdapter::new(Arc::new(InMemory::new()), profile))
    }

    #[test]
    fn valid_key_is_an_unchanged_path() {
        let store = ProfiledStore::new(Arc::new(InMemory::new()), StoreProfile::in_memory());
        let long = "k".repeat(1024);
        for text in
            ["a", "a/b", "..a", "a%2Fb", "%", "a\\b", "#1", "~", " ", "ä/日本語", "a*?[]{}^|`\"<>", &long]
        {
            let key = Key::new(text).unwrap();
            assert_eq!(store.path(&key).unwrap().as_ref(), text);
        }
    }

    #[test]
    fn key_that_a_path_changes_is_unsupported() {
        let store = ProfiledStore::new(Arc::new(InMemory::new()), StoreProfile::in_memory());
        for text in ["/", "/a", "a/", "a//b", ".", "a/../b"] {
            let error = store.path(&Key::new(text).unwrap()).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::AllKeys), "{text}");
        }
    }

    #[tokio::test]
    async fn key_that_azure_changes_is_refused_by_every_call() {
        let store = in_memory(StoreProfile::azure());
        for text in ["a\\b", "\\", "a.", "a...", "a./b", "a/b."] {
            for error in [
                store.put(text, "v").await.unwrap_err(),
                store.get(text).await.unwrap_err(),
                store.head(text).await.unwrap_err(),
                store.delete(text).await.unwrap_err(),
            ] {
                assert_eq!(error.kind(), ErrorKind::InvalidInput, "{text}: {error}");
            }
        }
        assert!(store.list("").await.unwrap().is_empty());
        for text in ["a.b", ".a", "a/.b", "a. "] {
            store.put(text, "v").await.unwrap();
        }
    }

    #[tokio::test]
    async fn key_that_a_service_cannot_list_is_not_written() {
        for (profile, text) in [
            (StoreProfile::azure(), "a\u{ffff}"),
            (StoreProfile::google(), "\u{fffe}"),
            (StoreProfile::google(), ".well-known/acme-challenge/a"),
        ] {
            let store = in_memory(profile);
            assert_eq!(store.put(text, "v").await.unwrap_err().kind(), ErrorKind::InvalidInput, "{text}");
            store.delete(text).await.unwrap();
        }
    }

    #[test]
    fn invalid_file_name_is_rejected() {
        let store = ProfiledStore::new(Arc::new(InMemory::new()), StoreProfile::local_file_system());
        for text in ["#1", "a#1", "a/b#42", "x".repeat(256).as_str()] {
            let error = store.path(&Key::new(text).unwrap()).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidInput, "{text}");
        }
        for text in ["#", "a#", "#a", "a#1b", "a#1#2", "a#1/b", "x".repeat(255).as_str()] {
            store.path(&Key::new(text).unwrap()).unwrap();
        }
    }
}
