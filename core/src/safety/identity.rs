//! Which store this is, and whether it is the original or a clone.

use std::fmt::Display;

use super::{
    Encoding, Refusal, SNAPSHOT_HISTORY,
    origin::{CLONED, DERIVED, Descent, Origin},
    store_id::{ENCODED, Records, StoreId},
};
use crate::{Error, Result, Store};

/// The id of a store, and whether the store is the original or a clone.
///
/// A clone has the id of its original. Either of them can be the one that programs use. So
/// [`Gate`](super::Gate) keeps the values of both until one is [adopted](Self::adopt).
///
/// A store is the original at its first use, and stays that if it is renamed. [`Origin`] explains
/// which clones are recognised. A store that is filled from a clone [is one, too](Self::derive). A
/// combined store has an identity of its own, like each underlying store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    id: Option<StoreId>,
    descent: Descent,
}

impl Identity {
    /// Returns the identity of `store`. Writes nothing.
    ///
    /// # Errors
    /// The errors of [`StoreId::read`].
    ///
    /// # Cost
    /// Three reads, and one more request if the store has no identity.
    pub async fn read(store: &Store) -> Result<Self> {
        let records = Records::find(store).await?;
        Ok(Self { descent: records.descent().await?, id: records.id })
    }

    /// Returns `true` if `store` [is a clone](Self::is_of_clone). Writes nothing.
    ///
    /// Unlike [`read`](Self::read), it also works without the layers of the programs.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn is_clone(store: &Store) -> Result<bool> {
        Ok(matches!(Records::without_id(store).await.descent().await?, Descent::Clone { .. }))
    }

    /// Returns the identity of `store`, and creates it if there is none. A clone stays a clone.
    ///
    /// Only clones that are made after the first call can be recognised.
    ///
    /// # Errors
    /// The errors of [`StoreId::ensure`].
    pub async fn ensure(store: &Store) -> Result<Self> {
        let mut records = Records::find(store).await?;
        records.ensure_id().await?;
        records.record_origin().await
    }

    /// Works like [`ensure`](Self::ensure), but creates no id.
    ///
    /// An id that is written through `Encrypt` could not be read by a combined store that is later
    /// put below that layer.
    ///
    /// # Errors
    /// The errors of [`read`](Self::read), and those of a write.
    pub async fn record(store: &Store) -> Result<Self> {
        Records::find(store).await?.record_origin().await
    }

    /// Makes `store` the original, as after a move to another disk. It keeps its id.
    ///
    /// Deletion guards still refuse it if it is an old copy. Otherwise they refuse the previous
    /// original after their next checkpoint. Call it only if an operator has asked for a takeover.
    ///
    /// # Errors
    /// The errors of [`StoreId::ensure`].
    pub async fn adopt(store: &Store) -> Result<Self> {
        let records = Records::find(store).await?;
        // If the plain record remained, readers without the layers would still see a clone.
        if records.is_encoded() {
            records.origin_at("").forget().await?;
        }
        records.origin().renew().await?;
        Self::read(store).await
    }

    /// Makes `store` an original with a new id, so that the stores that knew it refuse it.
    ///
    /// The caller must ensure that `store` needs no value of these stores.
    ///
    /// # Errors
    /// The errors of [`StoreId::ensure`].
    pub async fn detach(store: &Store) -> Result<Self> {
        let records = Records::find(store).await?;
        // A snapshot through further layers cannot read the new id, and would continue the history
        // of the original.
        store.delete(SNAPSHOT_HISTORY).await?;
        // In the other order, an interruption would leave a second original with the old id.
        if records.id.is_some() {
            store.put(&records.id_key, store.environment().random_id()).await?;
        }
        store.flush().await?;
        Self::adopt(store).await
    }

    /// Makes `store` count as a clone, until it is adopted.
    ///
    /// Call it for a store that receives the values of a clone or of a backup. These values name
    /// the same blocks as those of the original.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn derive(store: &Store) -> Result<()> {
        // A combined store above this one has an origin of its own, and would continue the history.
        store.delete(SNAPSHOT_HISTORY).await?;
        Records::without_id(store).await.origin().derive().await
    }

    /// Returns a text that differs between `store` and its clones, and stays after an adoption.
    ///
    /// It names the file or directory of the store, or else has its URL. So another text does not
    /// prove that this is another store.
    pub fn place(store: &Store) -> String {
        let capabilities = store.capabilities();
        match capabilities.inode() {
            Some(inode) => format!("{inode} {}", capabilities.birth_time().unwrap_or_default()),
            None => store.to_string(),
        }
    }

    /// Returns the id, or `None` if the store has none yet.
    pub fn id(&self) -> Option<&StoreId> {
        self.id.as_ref()
    }

    /// Returns `true` if the store is a clone that was neither adopted nor detached.
    pub fn is_of_clone(&self) -> bool {
        matches!(self.descent, Descent::Clone { .. })
    }

    /// Returns `true` if the records of the store show that it is the original.
    ///
    /// A store without such records is neither an original nor a clone.
    pub fn is_original(&self) -> bool {
        matches!(self.descent, Descent::Original { .. })
    }

    /// Returns a random text that changes when the store is adopted or detached.
    ///
    /// Returns `None` before the first time, and for a clone.
    pub fn adoption(&self) -> Option<&str> {
        match &self.descent {
            Descent::Original { token } if !token.is_empty() => Some(token),
            _ => None,
        }
    }

    /// Returns the error with which work that must remove values refuses `clone`.
    pub fn refuse_clone(clone: impl Display) -> Error {
        let message = format!(
            "{clone} is a clone of another store, so nothing was changed; after a move, run `leasehold adopt \
             --skip-ids 0`, or `leasehold detach` to use both"
        );
        Error::invalid_input(message).with_refusal(Refusal::Clone)
    }
}

impl Records {
    pub(super) fn origin(&self) -> Origin {
        // Readers with and without `Encrypt` or `Verify` cannot decode each other's records, so
        // each level has its own folder.
        self.origin_at(if self.is_encoded() { ENCODED } else { "" })
    }

    /// Returns the own descent. Without one, a store is a clone if it is one through other layers.
    pub(super) async fn descent(&self) -> Result<Descent> {
        Ok(match self.origin().read().await? {
            Descent::Unrecorded if self.is_encoded() && self.origin_at("").is_derived().await? => DERIVED,
            // Check the plain records, or adding `Verify` would turn a clone into an original.
            Descent::Unrecorded
                if self.is_encoded() && matches!(self.origin_at("").read().await, Ok(CLONED)) =>
            {
                CLONED
            }
            Descent::Unrecorded if !self.is_encoded() && self.origin_at(ENCODED).is_clone().await? => CLONED,
            own => own,
        })
    }

    fn is_encoded(&self) -> bool {
        Encoding::of(&self.store).changes_records()
    }

    fn origin_at(&self, level: &str) -> Origin {
        Origin::new(&self.store, format!("{}{level}", self.folder.trim_end_matches(ENCODED)))
    }

    async fn record_origin(self) -> Result<Identity> {
        let mut descent = self.descent().await?;
        match descent {
            Descent::Unrecorded => {
                self.origin().record_if_absent().await?;
                descent = Descent::Original { token: String::new() };
            }
            Descent::Original { .. } => self.origin().add_database_ids().await?,
            Descent::Clone { .. } => {}
        }
        Ok(Identity { id: self.id, descent })
    }
}
