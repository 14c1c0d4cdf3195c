//! The two records that show whether a deciding store was replaced, or has gone back in time.
//!
//! Both stores have a number, the generation. It is raised in the deciding store first, so the
//! number there is never the lower one, unless that store is an old copy.
//!
//! A key in the target marks it as contested. A clone makes no checkpoint, and leaves that key at
//! its first write. Identical and adopted clones do make checkpoints. So the first of two such
//! stores makes the other one old, and that one leaves the key when it is refused.

use std::{sync::Arc, time::SystemTime};

use futures_util::future::join3;
use serde::{Deserialize, Serialize};

use super::{
    Identity, Refusal,
    origin::Descent,
    store_id::{Records, StoreId},
};
use crate::{Bytes, Change, Error, ErrorKind, Json, Result, versioned};

/// The version of the stored formats of the deletion guard.
pub(super) const FORMAT: u32 = 1;
/// The name of the mark of a contest. Release 0.1.1 has added a token to it.
const MARK: &str = "origin-";

/// The record `_leasehold/gates/NAME` of the target, and `_leasehold/decides/TARGET/NAME` of the
/// deciding store.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Record {
    format: u32,
    decider: StoreId,
    generation: u64,
    /// The name of the deciding store at that generation. Only the target has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    address: Option<String>,
}

/// A store that decides, and the store whose values it decides about.
#[derive(Clone, Debug)]
pub(super) struct Pair {
    pub(super) decider: Records,
    pub(super) target: Records,
    pub(super) name: String,
}

/// What a check of a [`Pair`] has found.
#[derive(Clone, Copy, Debug)]
pub(super) struct Standing {
    /// The generation that the target has seen, or `None` if the stores meet for the first time.
    pub(super) seen: Option<u64>,
    /// The time at which the target was marked as contested, if it is.
    pub(super) contest: Option<SystemTime>,
    pub(super) is_clone: bool,
    /// The deciding store has no record yet that distinguishes it from its clones.
    is_unrecorded: bool,
}

impl Pair {
    /// Fails if the deciding store is another one, or old.
    ///
    /// Unless `is_dry_run` is set, a clone or an old original marks the target as contested.
    pub(super) async fn check(&self, is_dry_run: bool) -> Result<Standing> {
        // The three checks are independent. Within each one, the order of the reads matters.
        let (age, descent, mark) = Box::pin(join3(self.check_age(), self.descent(), self.find_mark())).await;
        let descent = descent?;
        let is_clone = matches!(descent, Descent::Clone { .. });
        let is_old = age.as_ref().is_err_and(|error| Refusal::of(error) == Some(Refusal::OldCopy));
        // The newer store may be a clone for staging. Without the mark, its jobs would delete
        // values that this store still needs.
        if is_old && !is_clone && !is_dry_run && mark.clone()?.is_none() {
            self.mark().await?;
        }
        let (seen, mut contest) = (age?, mark?);
        if is_clone && contest.is_none() {
            if !is_dry_run {
                self.mark().await?;
                contest = self.find_mark().await?;
            }
            contest = contest.or(Some(SystemTime::UNIX_EPOCH));
        }
        Ok(Standing { seen, contest, is_clone, is_unrecorded: descent == Descent::Unrecorded })
    }

    async fn mark(&self) -> Result<()> {
        self.target.store.put(self.marks() + MARK, Bytes::new()).await?;
        self.target.store.flush().await
    }

    /// Returns the time at which the target was marked as contested, if it is.
    async fn find_mark(&self) -> Result<Option<SystemTime>> {
        let marks =
            if self.is_one_store() { Vec::new() } else { self.target.store.list(self.marks()).await? };
        Ok(marks.first().map(|mark| mark.metadata.modified.unwrap_or(SystemTime::UNIX_EPOCH)))
    }

    /// Returns the generation that the target has seen, or `None` if the stores meet for the first
    /// time. Fails if the deciding store is another one, or old.
    pub(super) async fn check_age(&self) -> Result<Option<u64>> {
        // Read the target first. Otherwise a checkpoint between the two reads would make the
        // deciding store look like an old copy.
        let Some(seen) = read(&self.target, &self.target_key()).await? else { return Ok(None) };
        let (decider, target) = (&self.decider.store, &self.target.store);
        if self.decider.current_id().await?.as_ref() != Some(&seen.decider) {
            let message = format!(
                "{decider} is not the store that the values in {target} belong to, so nothing was deleted or \
                 overwritten; check all URLs, and that all file systems are mounted"
            );
            return Err(Error::invalid_input(message).with_refusal(Refusal::Foreign));
        }
        let current = match &self.target.current_id().await? {
            Some(id) => read(&self.decider, &self.decider_key(id)).await?,
            None => {
                return Err(Error::invalid_input(format!(
                    "{target} has lost its id, so nothing was deleted or overwritten; check that it is a \
                     complete copy of the store"
                )));
            }
        };
        let current = current.map_or(0, |record| record.generation);
        if current < seen.generation {
            let message = format!(
                "{decider} is an old copy (generation {current}, but {target} has seen {}), so nothing was \
                 deleted or overwritten; use the current store, or see `leasehold detach --help` for staging \
                 (if this store replaces the other one, after a move or as its backup, stop the jobs of that one, \
                 and run `leasehold adopt --accept-older`)",
                seen.generation
            );
            return Err(Error::invalid_input(message).with_refusal(Refusal::OldCopy));
        }
        Ok(Some(seen.generation))
    }

    /// Makes the target accept the deciding store even if it knew another one. Fails for a clone.
    pub(super) async fn replace(&mut self, is_dry_run: bool) -> Result<()> {
        let descent = self.descent().await?;
        if matches!(descent, Descent::Clone { .. }) {
            return Err(Identity::refuse_clone(&self.decider.store));
        }
        if is_dry_run {
            return Ok(());
        }
        let seen = read(&self.target, &self.target_key()).await?.map(|seen| seen.generation);
        let is_unrecorded = descent == Descent::Unrecorded;
        self.raise(Standing { seen, contest: None, is_clone: false, is_unrecorded }, true).await?;
        for mark in self.target.store.list(self.marks()).await? {
            self.target.store.delete(mark.key).await?;
        }
        self.target.store.flush().await
    }

    /// Raises the generation in both stores. Clones of the deciding store from before are old then.
    ///
    /// A clone raises nothing, because that would make its original old.
    pub(super) async fn advance(&mut self, standing: Standing) -> Result<()> {
        if standing.is_clone { Ok(()) } else { self.raise(standing, false).await }
    }

    /// Gives the deciding store the id and the generation that the target has seen last.
    pub(super) async fn inherit(&self) -> Result<()> {
        let seen = read(&self.target, &self.target_key()).await?;
        let Some((seen, target)) = seen.zip(self.target.id.as_ref()) else { return Ok(()) };
        self.decider.store.put(&self.decider.id_key, seen.decider.to_string()).await?;
        update(&self.decider, &self.decider_key(target), |_| Some(Record { address: None, ..seen.clone() }))
            .await
    }

    async fn raise(&mut self, standing: Standing, replace: bool) -> Result<()> {
        let Standing { seen, is_unrecorded, is_clone, .. } = standing;
        let (decider, target) = (self.decider.ensure_id().await?, self.target.ensure_id().await?);
        if is_unrecorded {
            self.decider.origin().record_if_absent().await?;
        } else if !is_clone {
            self.decider.origin().add_database_ids().await?;
        }
        let mut generation = 0;
        let raise = |stored: Option<Record>| {
            let stored = stored.map_or(0, |stored| stored.generation);
            generation = stored.max(seen.unwrap_or(0)).saturating_add(1);
            Some(Record { format: FORMAT, decider: decider.clone(), generation, address: None })
        };
        update(&self.decider, &self.decider_key(&target), raise).await?;
        let record =
            Record { format: FORMAT, decider, generation, address: Some(self.decider.store.to_string()) };
        let follow = |stored: Option<Record>| {
            let is_behind =
                |stored: Record| stored.decider == record.decider && stored.generation < generation;
            (replace || stored.is_none_or(is_behind)).then(|| record.clone())
        };
        update(&self.target, &self.target_key(), follow).await?;
        // Another deciding store may have created the record first. Without this check, both would
        // delete in the target.
        match seen {
            None => self.check_age().await.map(drop),
            Some(_) => Ok(()),
        }
    }

    async fn descent(&self) -> Result<Descent> {
        match self.is_one_store() {
            // A clone that decides about its own values takes nothing from the original.
            true => Ok(Descent::Original { token: String::new() }),
            false => self.decider.descent().await,
        }
    }

    fn is_one_store(&self) -> bool {
        Arc::ptr_eq(self.decider.store.adapter(), self.target.store.adapter())
    }

    fn marks(&self) -> String {
        format!("{}contested/{}/", self.target.folder, self.name)
    }

    fn target_key(&self) -> String {
        format!("{}gates/{}", self.target.folder, self.name)
    }

    fn decider_key(&self, target: &StoreId) -> String {
        format!("{}decides/{target}/{}", self.decider.folder, self.name)
    }
}

/// Returns the recorded names of the deciding stores, for the guards whose names have `prefix`.
pub(super) async fn addresses(target: &Records, prefix: &str) -> Result<Vec<String>> {
    let mut addresses = Vec::new();
    for entry in target.store.list(format!("{}gates/{prefix}", target.folder)).await? {
        addresses.extend(read(target, &entry.key).await?.and_then(|record| record.address));
    }
    Ok(addresses)
}

async fn read(records: &Records, key: &str) -> Result<Option<Record>> {
    let Some(object) = records.store.get(key).await? else { return Ok(None) };
    let bytes = object.bytes().await?;
    parse(&bytes, key).map(Some).map_err(|error| error.with_store(&records.store))
}

/// Writes the record that `change` returns, and waits until it is stored.
async fn update(
    records: &Records,
    key: &str,
    mut change: impl FnMut(Option<Record>) -> Option<Record> + Send,
) -> Result<()> {
    let written = records.store.try_update(key, |stored| -> Result<_> {
        let stored = stored.map(|bytes| parse(&bytes, key)).transpose()?;
        Ok(match change(stored) {
            Some(record) => Change::Put(Json(record).to_bytes()?),
            None => Change::Keep,
        })
    });
    written.await?;
    records.store.flush().await
}

/// Parses a record of the deletion guard, and refuses those of other versions.
pub(super) fn parse<T: for<'a> Deserialize<'a>>(bytes: &[u8], key: &str) -> Result<T> {
    let damaged =
        || Error::new(ErrorKind::Corrupt, format!("{key:?} is damaged; restore it from a copy of the store"));
    versioned::decode_or(format_args!("{key:?}"), bytes, FORMAT, damaged)
}
