//! The random identity of a store.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Encoding, Frame, Membership, find_record};
use crate::{Capability, Error, ErrorKind, Object, Result, Store};

/// The length of an id in hexadecimal digits.
const DIGITS: usize = 32;
/// The subfolder for records above `Encrypt` or `Verify`, which the store below cannot read.
pub(super) const ENCODED: &str = "encoded/";
/// The name of the record.
const ID: &str = "id";
/// Its name in an underlying store whose record [`ID`] was written through `Encrypt` or `Verify`.
const UNDERLYING_ID: &str = "underlying-id";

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
    /// The key of the record with the id.
    pub(super) id_key: String,
}

impl Records {
    /// Reads the identity of `store`.
    pub(super) async fn find(store: &Store) -> Result<Self> {
        let (folder, record) = find_record(store, ID).await;
        let mut records = Self::at(store, folder, ID);
        let unreadable = match async { records.parse_id(record?).await }.await {
            Err(error) if error.kind() == ErrorKind::Corrupt => error,
            id => return Ok(Self { id: id?, ..records }),
        };
        records = if records.has_id_below_layers().await? {
            // A migration or a route below the layers leaves an id that they cannot read.
            Self::at(store, records.folder + ENCODED, ID)
        } else if records.has_id_above_layers().await? {
            Self::at(store, records.folder, UNDERLYING_ID)
        } else {
            return Err(unreadable);
        };
        Ok(Self { id: records.read_id().await?, ..records })
    }

    /// Finds only the place of the records. The next request reports a store that fails.
    pub(super) async fn without_id(store: &Store) -> Self {
        Self::at(store, find_record(store, ID).await.0, ID)
    }

    /// Returns the identity. Reads it again if there was none, because another process may have
    /// created it since.
    pub(super) async fn current_id(&self) -> Result<Option<StoreId>> {
        match &self.id {
            Some(id) => Ok(Some(id.clone())),
            None => self.read_id().await,
        }
    }

    /// Returns the identity, and creates it if there is none.
    pub(super) async fn ensure_id(&mut self) -> Result<StoreId> {
        if self.id.is_none() {
            self.store.require(Capability::ConditionalPut)?;
            let id = self.store.environment().random_id();
            self.id = match self.store.put(&self.id_key, id.clone()).if_absent().await {
                Ok(_) => Some(StoreId(id)),
                Err(error) if error.is_conflict() => self.read_id().await?,
                Err(error) => return Err(error),
            };
            self.store.flush().await?;
        }
        let deleted = || Error::conflict("the id of the store was deleted while it was created; retry");
        self.id.clone().ok_or_else(|| deleted().with_store(&self.store))
    }

    fn at(store: &Store, folder: String, name: &str) -> Self {
        Self { store: store.clone(), id_key: format!("{folder}{name}"), folder, id: None }
    }

    /// Distinguishes a plain id from one with a wrong key by its stored size, which lists return.
    async fn has_id_below_layers(&self) -> Result<bool> {
        Ok(Encoding::of(&self.store).changes_records()
            && self.store.list(&self.id_key).await?.iter().any(|id| id.metadata.size == DIGITS as u64))
    }

    /// Returns `true` if the store has joined a combined store below the layers that wrote its id.
    async fn has_id_above_layers(&self) -> Result<bool> {
        if Encoding::of(&self.store).changes_records() {
            return Ok(false);
        }
        match Membership::read(&self.store).await {
            Ok(Some(_)) => Frame::is_foreign(&self.store, &self.id_key).await,
            Err(error) if error.kind() != ErrorKind::Corrupt => Err(error),
            _ => Ok(false),
        }
    }

    async fn read_id(&self) -> Result<Option<StoreId>> {
        self.parse_id(self.store.get(&self.id_key).await?).await
    }

    async fn parse_id(&self, record: Option<Object>) -> Result<Option<StoreId>> {
        let Some(object) = record else { return Ok(None) };
        if object.metadata.size == DIGITS as u64 {
            let bytes = object.bytes().await?;
            if bytes.iter().all(u8::is_ascii_hexdigit) {
                return Ok(Some(StoreId(String::from_utf8_lossy(&bytes).into_owned())));
            }
        }
        let message = format!(
            "{:?} is not the id of a store; check that all programs use the same layers, such as Encrypt",
            self.id_key
        );
        Err(Error::new(ErrorKind::Corrupt, message).with_store(&self.store))
    }
}
