//! The records of one key in several regions, and the writes that make them equal.

use std::{mem, sync::Arc};

use futures_util::future::join_all;
use leasehold_core::{Capability, DeleteOptions, Error, ErrorKind, Key, Precondition, PutOptions, Result};

use super::{
    record::Record,
    region::{Region, Stored},
};

/// The records of a key as they were read. A region that fails is left out from then on.
pub(crate) struct Replicas {
    pub(crate) key: Key,
    stored: Vec<(Arc<Region>, Stored)>,
    failed: Vec<(Arc<Region>, Error)>,
}

impl Replicas {
    pub(super) async fn read(key: Key, regions: Vec<Arc<Region>>) -> Self {
        let results = join_all(regions.iter().map(|region| region.read(&key))).await;
        let mut replicas = Self { key, stored: Vec::new(), failed: Vec::new() };
        regions.into_iter().zip(results).for_each(|(region, result)| replicas.add(region, result));
        replicas
    }

    /// Returns the error of a region that has failed.
    pub(crate) fn check(&self) -> Result<()> {
        self.failed.first().map_or(Ok(()), |(_, error)| Err(error.clone()))
    }

    /// Returns the number of regions whose record lacks a write.
    pub(super) fn outdated(&self) -> u64 {
        let joined = self.joined();
        self.stored.iter().filter(|(_, stored)| !stored.has(&joined)).count() as u64
    }

    /// Returns `true` if the key has a conflict once its records are merged.
    pub(crate) fn has_conflict(&self) -> bool {
        self.joined().siblings().next().is_some()
    }

    /// Gives each region the writes of all others.
    pub(crate) async fn merge(&mut self) {
        // In the first round, a region that is an old clone can add a sibling.
        for _ in 0..2 {
            let (joined, key) = (self.joined(), self.key.clone());
            let (regions, stored): (Vec<_>, Vec<_>) = mem::take(&mut self.stored).into_iter().unzip();
            let writes =
                regions.iter().zip(stored).map(|(region, stored)| region.receive(&key, stored, &joined));
            let results = join_all(writes).await;
            regions.into_iter().zip(results).for_each(|(region, result)| self.add(region, result));
        }
    }

    /// Makes [`merge`](Self::merge) replace the damaged records, if another region has a record.
    pub(super) async fn include_damaged(&mut self) -> Result<()> {
        if self.joined().is_empty() {
            return Ok(());
        }
        let is_damage = |error: &Error| error.kind() == ErrorKind::Corrupt;
        for (region, error) in mem::take(&mut self.failed) {
            if !is_damage(&error) {
                return Err(error);
            }
            // The version is read first. A later one could be that of a repaired record.
            let version = region.store.head(&self.key).await?.map(|metadata| metadata.version);
            let result = match region.read(&self.key).await {
                Err(error) if is_damage(&error) => Ok(Stored { version, ..Stored::default() }),
                result => result,
            };
            self.add(region, result);
        }
        Ok(())
    }

    /// Replaces the merged records with an ordinary value in the region `primary`.
    ///
    /// A record is deleted only after the same one was read in the primary, and that one changes
    /// last. So an interrupted call can be retried.
    ///
    /// # Errors
    /// Returns [`Conflict`](ErrorKind::Conflict) if the records differ or have a sibling.
    pub(crate) async fn move_primary(mut self, primary: &str) -> Result<()> {
        self.check()?;
        if self.outdated() > 0 || self.has_conflict() {
            let message =
                "a program has written the key during the change; stop it, and run the command again";
            return Err(Error::conflict(message).with_context("put", &self.key));
        }
        self.stored.sort_by_key(|(region, _)| region.name == primary);
        for (region, Stored { record, version, .. }) in &self.stored {
            let (store, Some(version)) = (&region.store, version.clone()) else { continue };
            match record.current() {
                Some((_, Some(content))) if region.name == primary => {
                    let options =
                        PutOptions::from(Precondition::Matches(version)).attributes(content.attributes()?);
                    store.put(&self.key, content.bytes.clone().into(), options).await?;
                }
                Some(_) if store.capabilities().supports(Capability::ConditionalDelete) => {
                    store.delete(&self.key, DeleteOptions::matching(version)).await?;
                }
                Some(_) => store.delete(&self.key, DeleteOptions::default()).await?,
                None => {}
            }
        }
        Ok(())
    }

    fn joined(&self) -> Record {
        self.stored.iter().fold(Record::default(), |joined, (_, stored)| joined.join(&stored.record))
    }

    fn add(&mut self, region: Arc<Region>, result: Result<Stored>) {
        match result {
            Ok(stored) => self.stored.push((region, stored)),
            Err(error) => self.failed.push((region, error)),
        }
    }
}
