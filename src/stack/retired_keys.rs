//! The records of the encryption keys that `rekey` has replaced, and the layer that obeys them.
//!
//! A forgotten timer would otherwise write values that are lost when the old key is destroyed. Only
//! the name of a record matters, so a process can find it without the new key.

use std::sync::OnceLock;

use futures_util::future::try_join_all;
use leasehold_core::{
    Bytes, Error, ErrorKind, Key, Result, Store, async_trait,
    safety::{FOLDER, MAX_DEPTH, MissingKey, PutHook, Refusal, SNAPSHOT_CATALOG, find_record},
};
use leasehold_layers::KeyRing;

use super::Stack;

/// The folder of these records, in the one with all records of a store.
const RECORDS: &str = "retired-keys/";

impl Stack {
    /// Returns the names of the records of retired keys. A store that fails has none.
    #[doc(hidden)]
    pub async fn retired_keys(&self) -> Vec<String> {
        let list = async {
            let store = self.clone().without_writes().open_as_member().await?.store;
            let folder = find_record(&store, "id").await.0;
            let entries = store.list(format!("{folder}{RECORDS}")).await?;
            Ok::<_, Error>(entries.iter().map(|entry| entry.key[folder.len()..].to_owned()).collect())
        };
        if self.has_own_encryption() { list.await.unwrap_or_default() } else { Vec::new() }
    }

    /// Retires the [keys](Self::retired_keys) of the store that this one has replaced.
    ///
    /// # Errors
    /// The errors of [`open_existing`](Self::open_existing), and those of the store.
    #[doc(hidden)]
    pub async fn retire_keys(&self, names: &[String]) -> Result<()> {
        for name in names.iter().filter(|_| self.has_own_encryption()) {
            let retirement = Retirement { id: String::new(), name: name.clone() };
            retirement.write(&self.open_as_member().await?.store).await?;
        }
        Ok(())
    }
}

/// The record for one key. It exists in a store that has retired the key.
#[derive(Clone, Debug)]
pub(super) struct Retirement {
    id: String,
    /// The name in the folder of records. A later key can have the same id, but not the same name.
    name: String,
}

impl Retirement {
    /// Returns the record for the key `id`, or `None` if `keys` lacks it.
    pub(super) fn of(keys: &KeyRing, id: &str) -> Option<Self> {
        Some(Self { id: id.to_owned(), name: format!("{RECORDS}{id}-{:016x}", keys.fingerprint(id)?) })
    }

    /// Returns the record for the key that encrypts.
    pub(super) fn of_first(keys: &KeyRing) -> Self {
        keys.ids().next().and_then(|id| Self::of(keys, id)).expect("a ring has a key")
    }

    /// Returns `true` if `key` is such a record. Its content is never needed.
    pub(super) fn is_record(key: &str) -> bool {
        key.split_once(RECORDS).is_some_and(|(folder, _)| folder.ends_with(FOLDER))
    }

    pub(super) async fn exists_in(&self, store: &Store) -> Result<bool> {
        match find_record(store, &self.name).await.1 {
            Err(error) if MissingKey::of(&error).is_some() && self.is_subject_of(&error) => Ok(true),
            record => Ok(record?.is_some()),
        }
    }

    /// Returns `true` if `replica` has the record of its mirror. A tombstone is unreadable.
    pub(super) async fn exists_in_mirror_of(&self, replica: &Store) -> bool {
        let folder = find_record(replica, &self.name).await.0;
        // The folder of the mirror is deeper if its primary combines other stores.
        for depth in 1..MAX_DEPTH {
            match replica.head(format!("{folder}{}{}", FOLDER.repeat(depth), self.name)).await {
                Ok(Some(_)) => return true,
                Err(error) if MissingKey::of(&error).is_some() && self.is_subject_of(&error) => return true,
                _ => {}
            }
        }
        false
    }

    pub(super) async fn write(&self, store: &Store) -> Result<()> {
        store.put(find_record(store, &self.name).await.0 + &self.name, Bytes::new()).await?;
        store.flush().await
    }

    pub(super) async fn delete(&self, store: &Store) -> Result<()> {
        let folder = find_record(store, &self.name).await.0;
        // A combined store that the store has left, and can form again, has used the deeper folder.
        for folder in [folder.clone(), folder + FOLDER] {
            store.delete(folder + &self.name).await?;
        }
        store.flush().await
    }

    /// Makes `store` refuse new values if it has this record. Its first put reads the record.
    ///
    /// The record also counts in the `outer` stores, of which `store` is a namespace.
    pub(super) fn enforce(self, store: &Store, outer: Vec<Store>, is_combined: bool) -> Store {
        let is_retired = Default::default();
        KeyCheck { retirement: self, store: store.clone(), outer, is_combined, is_retired }.add_to(store)
    }

    /// Returns the error for a process that would encrypt with the key.
    pub(super) fn refusal(&self, store: &Store) -> Error {
        let message = format!(
            "`leasehold rekey` has replaced the key {:?}, so nothing was written; use the current stack file, which \
             has the new key at the start of `keys` (to return to this key, see `leasehold rekey --help`)",
            self.id
        );
        Error::invalid_input(message).with_refusal(Refusal::RetiredKey).with_store(store)
    }

    /// Returns `false` if a layer has failed to read a record of its own.
    fn is_subject_of(&self, error: &Error) -> bool {
        error.key().is_none_or(|key| key.ends_with(&self.name))
    }
}

/// A check that refuses new values if their key is retired.
struct KeyCheck {
    retirement: Retirement,
    store: Store,
    /// The stores of which `store` is a namespace.
    outer: Vec<Store>,
    /// The store combines others. If one of them fails, the keys of the others must stay writable.
    is_combined: bool,
    /// The result for all other keys, and that for the catalog of a repository.
    is_retired: [OnceLock<bool>; 2],
}

#[async_trait]
impl PutHook for KeyCheck {
    async fn before_put(&self, key: &Key) -> Result<()> {
        // `rekey` sees a backup job only from its first write of the catalog on.
        let known = &self.is_retired[usize::from(key.as_str() == SNAPSHOT_CATALOG)];
        let is_retired = match known.get() {
            Some(is_retired) => *is_retired,
            None => {
                let stores = self.outer.iter().chain([&self.store]);
                try_join_all(stores.map(|store| self.is_retired_in(store))).await?.contains(&true)
            }
        };
        match known.get_or_init(|| is_retired) {
            true => Err(self.retirement.refusal(&self.store)),
            false => Ok(()),
        }
    }
}

impl KeyCheck {
    async fn is_retired_in(&self, store: &Store) -> Result<bool> {
        use ErrorKind::{Corrupt, InvalidInput, PermissionDenied};
        match self.retirement.exists_in(store).await {
            // The caller may only write, or only use certain keys.
            Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput) => Ok(false),
            // The record was written through other layers.
            Err(error) if error.kind() == Corrupt => Ok(self.retirement.is_subject_of(&error)),
            Err(_) if self.is_combined => Ok(false),
            exists => exists,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_the_record_matches_the_sample() {
        let name = |key| Retirement::of_first(&KeyRing::new("2025", [key; 32]).unwrap()).name;
        assert_eq!(name(1), include_str!("../../tests/samples/0.1.1/retired-key.txt").trim_end());
        assert_ne!(name(1), name(2));
    }

    #[tokio::test]
    async fn job_that_has_written_starts_no_snapshot() {
        let retirement = Retirement::of_first(&KeyRing::new("2025", [1; 32]).unwrap());
        let store = Store::new(leasehold_memory::Memory::new());
        let job = retirement.clone().enforce(&store, Vec::new(), false);
        job.put("probe", "").await.unwrap();
        retirement.write(&store).await.unwrap();
        assert_eq!(job.put(SNAPSHOT_CATALOG, "").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}
