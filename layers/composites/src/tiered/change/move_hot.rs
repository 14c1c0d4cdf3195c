//! Copies the hot store into another one, which takes its place.

use futures_util::{
    future::ready,
    stream::{StreamExt, TryStreamExt},
};
use leasehold_core::{
    BoxStream, DeleteOptions, Entry, Error, ErrorKind, Key, ListOptions, Precondition, Prefix, PutOptions,
    Result, Store, Version,
    job::Reservation,
    safety::{Phase, Role},
};

use super::{
    Run,
    pairing::{MOVE, Pairing, finish},
};
use crate::{
    agreement::{Member, find},
    phase_record::PhaseRecord,
    reserved_keys::{FOLDER, is_origin},
    scan::{copy_all, visit_all},
    tiered::{Tiered, stub::Stub, tally::hash, tiers::Tiers},
};

impl Run<'_> {
    pub(super) async fn move_hot(&self, tiered: &Tiered, old: &Store, pairing: Pairing) -> Result<()> {
        if self.is_dry_run {
            self.entries(old)?
                .try_for_each(|entry| {
                    self.count_copy(entry.metadata.size);
                    ready(Ok(()))
                })
                .await?;
            let tiers = Tiers::new(old.clone(), tiered.cold.clone(), pairing.reserved, tiered.policy);
            return Run { tiers: &tiers, ..*self }.check_stubs().await;
        }
        let mut members = Vec::from(tiered.members());
        // As an underlying store, it is checked for an overlap with the new store.
        if find(old).await?.1.is_some_and(|record| record.phase != Phase::Ended) {
            members.push(Member {
                role: Role::Other("the old hot store".to_owned()),
                store: old,
                can_join: false,
            });
        }
        let change = pairing.begin(self.tiers, &members, MOVE).await?;
        let before = self.fingerprint(old).await?;
        let forget = async |entry: Entry| self.forget_if_deleted(old, &entry.key).await;
        visit_all(self.entries(&tiered.hot)?, forget).await?;
        copy_all(self.memory, self.entries(old)?, async |key, reservation| {
            self.copy(old, &key, reservation).await
        })
        .await?;
        self.check_stubs().await?;
        if self.fingerprint(old).await? != before {
            let message =
                format!("a process still writes to the old hot store; stop it, and run `{MOVE}` again");
            return Err(Error::new(ErrorKind::Unavailable, message).with_store(old));
        }
        finish(change, tiered, &[old]).await?;
        // A timer may still name the old store. In this role, it allocates no ids.
        match PhaseRecord::open(old).await? {
            Some(record) => record.set_role(Role::Old).await,
            None => Ok(()),
        }
    }

    /// Lists the keys of callers in a hot store, and the records of combined stores around this
    /// one.
    fn entries(&self, hot: &Store) -> Result<BoxStream<'static, Result<Entry>>> {
        let outer = Prefix::new(format!("{}{FOLDER}", self.tiers.reserved.folder()))?;
        let of_callers = hot
            .adapter()
            .list(ListOptions::default())
            .try_filter(|entry| ready(!entry.key.starts_with(FOLDER)));
        let entries = of_callers.chain(hot.adapter().list(ListOptions::prefix(outer)));
        Ok(entries.try_filter(|entry| ready(!is_origin(&entry.key))).boxed())
    }

    /// Returns a number that changes with each write to `hot`.
    async fn fingerprint(&self, hot: &Store) -> Result<u64> {
        let add = |sum, entry: Entry| ready(Ok(hash((sum, entry.key.as_str(), entry.metadata.version))));
        self.entries(hot)?.try_fold(0, add).await
    }

    /// Deletes a key that an interrupted move has copied, if a caller has deleted it since.
    async fn forget_if_deleted(&self, old: &Store, key: &Key) -> Result<()> {
        match old.adapter().head(key).await? {
            Some(_) => Ok(()),
            None => self.tiers.hot.delete(key, DeleteOptions::default()).await,
        }
    }

    async fn copy(&self, old: &Store, key: &Key, mut reservation: Reservation<'_>) -> Result<()> {
        let Some(object) = reservation.get(&**old.adapter(), key).await? else { return Ok(()) };
        let mut attributes = object.metadata.attributes.clone();
        if let Some(stub) = self.tiers.read_stub(&object.metadata)? {
            // The new store could give the old version to a later value of the key.
            let stub = Stub { version: Version::new(self.tiers.environment.random_id()), ..stub };
            attributes = stub.add_to(attributes, &self.tiers.attributes)?;
        }
        self.tiers.hot.put(key, object.body, PutOptions::of_job(Precondition::None, attributes)).await?;
        self.count_copy(object.metadata.size);
        Ok(())
    }
}
