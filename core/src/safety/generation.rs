//! The two records that show whether a deciding store was replaced, or has gone back in time.
//!
//! Both stores have a number, the generation. It is raised in the deciding store first, so the
//! number there is never the lower one, unless that store is an old copy.
//!
//! Some clones cannot be distinguished from their original. Of two such stores, the one that makes
//! a checkpoint first makes the other one old. That one then leaves a key in the target, which
//! keeps the first from removing anything.

use std::{sync::Arc, time::SystemTime};

use serde::{Deserialize, Serialize};

use super::{
    Identity, Refusal,
    origin::Descent,
    store_id::{Records, StoreId},
};
use crate::{Bytes, Change, Error, ErrorKind, Json, Result, versioned};

/// The version of the stored formats of the deletion guard.
pub(super) const FORMAT: u32 = 1;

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
    /// The target has refused an identical clone of the deciding store.
    pub(super) is_contested: bool,
    /// The deciding store has no record yet that distinguishes it from its clones.
    is_unrecorded: bool,
}

impl Pair {
    /// Fails if the deciding store is another one, a clone, or old.
    ///
    /// Unless `is_dry_run` is set, an old store that is not known as a clone contests the target.
    pub(super) async fn check(&self, is_dry_run: bool) -> Result<Standing> {
        let (age, descent) = (self.check_age().await, self.descent().await?);
        let is_old = age.as_ref().is_err_and(|error| Refusal::of(error) == Some(Refusal::OldCopy));
        let (decider, target) = (&self.decider.store, &self.target.store);
        match &descent {
            Descent::Copy { .. } if is_old => {
                let message = format!(
                    "{decider} is an old copy of another store, so nothing was deleted or overwritten in \
                     {target}; use the current store, or see `leasehold adopt --help`"
                );
                return Err(Error::invalid_input(message).with_refusal(Refusal::Copy));
            }
            Descent::Copy { .. } => return age.and(Err(Identity::refuse_copy(decider, target))),
            // The other store may be the one that is used by mistake, so it must keep all values.
            descent if is_old && !is_dry_run => self.contest(descent).await?,
            _ => {}
        }
        let (seen, contest) = (age?, self.contest_key(&descent));
        let is_contested = seen.is_some() && !self.is_one_store() && target.head(contest).await?.is_some();
        Ok(Standing { seen, is_contested, is_unrecorded: descent == Descent::Unrecorded })
    }

    /// Records in the target that two stores with this `descent` use it.
    pub(super) async fn contest(&self, descent: &Descent) -> Result<()> {
        self.target.store.put(self.contest_key(descent), Bytes::new()).await?;
        self.target.store.flush().await
    }

    /// Returns the generation that the target has seen, or `None` if the stores meet for the first
    /// time. Fails if the deciding store is another one, or old.
    pub(super) async fn check_age(&self) -> Result<Option<u64>> {
        // In the other order, a concurrent scan would look like an old copy.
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
                 deleted or overwritten; use the current store, or see `leasehold adopt --help`",
                seen.generation
            );
            return Err(Error::invalid_input(message).with_refusal(Refusal::OldCopy));
        }
        Ok(Some(seen.generation))
    }

    /// Makes the target accept the deciding store even if it knew another one. Fails for a clone.
    pub(super) async fn replace(&mut self, is_dry_run: bool) -> Result<()> {
        let descent = self.descent().await?;
        if matches!(descent, Descent::Copy { .. }) {
            return Err(Identity::refuse_copy(&self.decider.store, &self.target.store));
        }
        if is_dry_run {
            return Ok(());
        }
        let seen = read(&self.target, &self.target_key()).await?.map(|seen| seen.generation);
        let is_unrecorded = descent == Descent::Unrecorded;
        self.raise(Standing { seen, is_contested: false, is_unrecorded }, true).await?;
        self.target.store.delete(self.contest_key(&descent)).await?;
        self.target.store.flush().await
    }

    /// Raises the generation in both stores. Clones of the deciding store from before are old then.
    pub(super) async fn advance(&mut self, standing: Standing) -> Result<()> {
        self.raise(standing, false).await
    }

    async fn raise(&mut self, Standing { seen, is_unrecorded, .. }: Standing, replace: bool) -> Result<()> {
        let (decider, target) = (self.decider.ensure_id().await?, self.target.ensure_id().await?);
        if is_unrecorded {
            self.decider.origin().record_if_absent().await?;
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
        // Another deciding store may have met the target at the same time, and been first.
        match seen {
            None => self.check_age().await.map(drop),
            Some(_) => Ok(()),
        }
    }

    pub(super) async fn descent(&self) -> Result<Descent> {
        match self.is_one_store() {
            // A clone that decides about its own values takes nothing from the original.
            true => Ok(Descent::Original { token: String::new() }),
            false => self.decider.descent().await,
        }
    }

    fn is_one_store(&self) -> bool {
        Arc::ptr_eq(self.decider.store.adapter(), self.target.store.adapter())
    }

    /// Returns the key that exists in the target after it has refused an identical clone of this
    /// store.
    ///
    /// An adoption changes the token, so it ends the contest for the adopted store only.
    fn contest_key(&self, descent: &Descent) -> String {
        let token = if let Descent::Original { token } = descent { token.as_str() } else { "" };
        format!("{}contested/{}/origin-{token}", self.target.folder, self.name)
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

/// Returns the time of the last write of the records whose names have `prefix`.
pub(super) async fn last_write(target: &Records, prefix: &str) -> Result<Option<SystemTime>> {
    let records = target.store.list(format!("{}{prefix}", target.folder)).await?;
    Ok(records.into_iter().filter_map(|record| record.metadata.modified).max())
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
