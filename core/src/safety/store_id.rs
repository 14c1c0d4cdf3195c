//! The random identity of a store.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Encoding, find_record};
use crate::{Capability, Error, ErrorKind, Object, Result, Store};

/// The length of an id in hexadecimal digits.
const DIGITS: usize = 32;
/// The subfolder for records above `Encrypt` or `Verify`, which the store below cannot read.
pub(super) const ENCODED: &str = "encoded/";

/// The random identity of a store, which is stored in the store itself.
///
/// A clone of a whole store has the same identity. [`Gate`](super::Gate) detects old copies.
///
/// The record is `_leasehold/id`, and contains the 32 digits. Its name is its version.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoreId(String);

impl StoreId {
    /// Returns the identity of `store`, or `None` if it has none yet. Writes nothing.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the record is not an id.
    pub async fn read(store: &Store) -> Result<Option<Self>> {
        Ok(Records::find(store).await?.id)
    }

    /// Returns the identity of `store`, and creates it if there is none.
    ///
    /// # Errors
    /// Returns [`Unsupported`](ErrorKind::Unsupported) if the store has neither an identity nor
    /// conditional writes, and the errors of [`read`](Self::read).
    pub async fn ensure(store: &Store) -> Result<Self> {
        Records::find(store).await?.ensure_id().await
    }

    /// Returns the 32 hexadecimal digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A store, and the place of Leasehold's records in it.
#[derive(Clone, Debug)]
pub(super) struct Records {
    pub(super) store: Store,
    /// `_leasehold/`, and once more for each combined store that the store consists of.
    pub(super) folder: String,
    pub(super) id: Option<StoreId>,
}

impl Records {
    /// Reads the identity of `store`.
    pub(super) async fn find(store: &Store) -> Result<Self> {
        let (folder, record) = find_record(store, "id").await;
        // A migration or a route below the layers leaves an id that they cannot read.
        if record.as_ref().is_err_and(|error| error.kind() == ErrorKind::Corrupt)
            && has_id_below_layers(store, &folder).await?
        {
            let folder = folder + ENCODED;
            return Ok(Self { store: store.clone(), id: read_id(store, &folder).await?, folder });
        }
        let id = parse_id(store, &folder, record?).await?;
        Ok(Self { store: store.clone(), folder, id })
    }

    /// Finds only the place of the records. The next request reports a store that fails.
    pub(super) async fn without_id(store: &Store) -> Self {
        Self { store: store.clone(), folder: find_record(store, "id").await.0, id: None }
    }

    /// Returns the identity. Reads it again if there was none, because another process may have
    /// created it since.
    pub(super) async fn current_id(&self) -> Result<Option<StoreId>> {
        match &self.id {
            Some(id) => Ok(Some(id.clone())),
            None => read_id(&self.store, &self.folder).await,
        }
    }

    /// Returns the identity, and creates it if there is none.
    pub(super) async fn ensure_id(&mut self) -> Result<StoreId> {
        if self.id.is_none() {
            self.store.require(Capability::ConditionalPut)?;
            let id = self.store.environment().random_id();
            self.id = match self.store.put(format!("{}id", self.folder), id.clone()).if_absent().await {
                Ok(_) => Some(StoreId(id)),
                Err(error) if error.is_conflict() => read_id(&self.store, &self.folder).await?,
                Err(error) => return Err(error),
            };
            self.store.flush().await?;
        }
        let deleted = || Error::conflict("the id of the store was deleted while it was created; retry");
        self.id.clone().ok_or_else(|| deleted().with_store(&self.store))
    }
}

/// Distinguishes a plain id from one with a wrong key by its stored size, which lists return.
async fn has_id_below_layers(store: &Store, folder: &str) -> Result<bool> {
    let listed = store.list(format!("{folder}id")).await?;
    Ok(Encoding::of(store).changes_records() && listed.iter().any(|id| id.metadata.size == DIGITS as u64))
}

async fn read_id(store: &Store, folder: &str) -> Result<Option<StoreId>> {
    parse_id(store, folder, store.get(format!("{folder}id")).await?).await
}

async fn parse_id(store: &Store, folder: &str, record: Option<Object>) -> Result<Option<StoreId>> {
    let Some(object) = record else { return Ok(None) };
    if object.metadata.size == DIGITS as u64 {
        let bytes = object.bytes().await?;
        if bytes.iter().all(u8::is_ascii_hexdigit) {
            return Ok(Some(StoreId(String::from_utf8_lossy(&bytes).into_owned())));
        }
    }
    let message = format!(
        "\"{folder}id\" is not the id of a store; check that all programs use the same layers, such as Encrypt"
    );
    Err(Error::new(ErrorKind::Corrupt, message).with_store(store))
}
