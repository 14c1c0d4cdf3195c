//! Decides with which locations the new owner of a shard continues.

use std::sync::Arc;

use futures_util::future::{OptionFuture, join};
use leasehold_coordination::{Token, shards::ShardId};
use leasehold_core::{Error, ErrorKind, Result, Store};

use crate::{
    adapter::Placement,
    cluster_id::last_restore,
    confirm::Search,
    data::OwnedData,
    hosts::Hosts,
    record::{DataRecord, Gap, Outage, OwnRecord, is_loss_accepted},
    unused::has_values,
};

/// The new owner of a shard, before it has the data.
pub(crate) struct NewOwner<'a> {
    pub(crate) cluster: &'a Store,
    pub(crate) hosts: &'a Hosts,
    pub(crate) record: &'a OwnRecord,
    pub(crate) token: Token,
}

impl NewOwner<'_> {
    /// Takes over or creates the data, and names its locations in the record.
    pub(crate) async fn place(&self) -> Result<Placement> {
        // This seals the record: from now on, no former owner can change it.
        let stored = self.record.read().await?;
        let restore = last_restore(self.cluster).await?;
        let is_restored = restore.is_some() && stored.as_ref().is_none_or(|stored| stored.restore != restore);
        let (placement, mut next) = match &stored {
            stored if is_restored => self.confirm(stored.as_ref()).await?,
            Some(stored) => self.continue_with(stored).await?,
            None => self.create(None, None).await?,
        };
        (next.location, next.restore) = (placement.home.location.clone(), restore);
        next.copy = placement.copy.as_ref().map(|copy| copy.location.clone());
        (next.copying, next.outage) = (None, None);
        let number = next.last_number;
        // This is written even if nothing has changed. A late write of an earlier call then fails.
        self.record.write(next).await?;
        self.hosts.within_timeout(placement.home.mark_as_home(number)).await.map_err(|error| {
            let (shard, host) = (self.shard(), &placement.home.location.host);
            let message = format!("the data of shard {shard} is on {host}, which accepts no writes; retry");
            Error::new(ErrorKind::Unavailable, message).with_source(error)
        })?;
        Ok(placement)
    }

    /// Continues with the locations in a record that is up to date.
    async fn continue_with(&self, stored: &DataRecord) -> Result<(Placement, DataRecord)> {
        match self.take_over(stored).await {
            Ok(placement) => {
                // Each new active location has a higher number than all before it.
                let last_number = stored.last_number + u64::from(placement.home.location != stored.location);
                Ok((placement, stored.with_last_number(last_number)))
            }
            Err(error) if error.kind() == ErrorKind::Fenced => Err(error),
            Err(error) => {
                self.require_accepted_loss(stored, error).await?;
                self.create(Some(stored), Some(Gap::after(stored.last_number, 0, stored.gap))).await
            }
        }
    }

    /// Continues with the last active location that the hosts know, because the record was
    /// restored.
    async fn confirm(&self, stored: Option<&DataRecord>) -> Result<(Placement, DataRecord)> {
        let mut search = Search::run(self.cluster, self.hosts, self.shard(), stored).await?;
        let mut home = search.last_home(stored);
        let missing =
            || Error::new(ErrorKind::Corrupt, "its location was restored, and no known host has it");
        let doubt = match (search.failure.take(), &home) {
            (None, None) if stored.is_some() || search.last_number().is_some() => Some(missing()),
            (failure, _) => failure,
        };
        // A location that the hosts have confirmed replaces all that came before it.
        let known = home.as_ref().filter(|_| doubt.is_none()).map_or(0, |(_, number)| *number);
        match (doubt, stored) {
            (None, _) => {}
            (Some(error), Some(stored)) => {
                self.require_accepted_loss(stored, error).await?;
                let copy = stored.copy.clone().filter(|copy| search.contains(copy));
                home = home.or(copy.map(|copy| (copy, 0)));
            }
            (Some(error), None) => {
                let message =
                    format!("shard {} can have data: {}; start all hosts", self.shard(), error.message());
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
        }
        let last_number = search.last_number().max(stored.map(|stored| stored.last_number)).unwrap_or(0);
        let gap = Gap::after(last_number, known, stored.and_then(|stored| stored.gap));
        let Some((location, _)) = home else { return self.create(stored, Some(gap)).await };
        tracing::info!(shard = %self.shard(), host = location.host, "continuing after a restore");
        let home = self.hosts.take_over(self.shard(), &location, self.token).await?;
        let lost = stored.map(|stored| stored.lost.clone()).unwrap_or_default();
        // The second copy may have missed writes since the snapshot. The owner makes a new one.
        Ok((Placement { home: Arc::new(home), copy: None }, DataRecord::new(location, lost, Some(gap))))
    }

    /// Creates an empty shard on this host, in place of the locations of `lost`.
    async fn create(&self, lost: Option<&DataRecord>, gap: Option<Gap>) -> Result<(Placement, DataRecord)> {
        if lost.is_none() {
            self.check_no_values().await?;
        }
        let home = self.hosts.create(&self.hosts.name, self.shard(), self.token).await?;
        let lost =
            lost.into_iter().flat_map(|lost| lost.copy.iter().chain([&lost.location]).chain(&lost.lost));
        let record = DataRecord::new(home.location.clone(), lost.cloned().collect(), gap);
        home.set_number(record.last_number).await?;
        Ok((Placement { home: Arc::new(home), copy: None }, record))
    }

    /// Checks that the record of the shard is missing because the shard is new.
    async fn check_no_values(&self) -> Result<()> {
        if !has_values(&self.hosts.local, self.shard()).await? {
            return Ok(());
        }
        let message = format!(
            "{} has data of shard {}, but the store of the cluster has no record of it; run `leasehold \
             cluster mark-restored`, so that the hosts are asked for the data",
            self.hosts.name,
            self.shard()
        );
        Err(Error::invalid_input(message))
    }

    /// Publishes that the data cannot be read because of `error`, and fails, unless an operator has
    /// accepted its loss.
    async fn require_accepted_loss(&self, stored: &DataRecord, error: Error) -> Result<()> {
        let (shard, host, outage) = (self.shard(), &stored.location.host, stored.outage.as_ref());
        if is_loss_accepted(self.cluster, shard, outage).await? {
            tracing::warn!(%shard, host, "continuing without the lost data");
            return Ok(());
        }
        let reason = error.message().to_owned();
        let id = outage.map_or_else(|| self.cluster.environment().random_id(), |outage| outage.id.clone());
        let outage = Outage { id, reason: reason.clone() };
        // The caller receives the same reason, so an error can be ignored.
        let _ = self.record.update(|record| record.outage = Some(outage.clone())).await;
        let message = format!(
            "the data of shard {shard} is on {host}, which cannot be used: {reason}; start that host, or accept the loss"
        );
        Err(Error::new(ErrorKind::Unavailable, message).with_source(error))
    }

    /// Takes over the data of a shard, and its second copy if there is one.
    async fn take_over(&self, stored: &DataRecord) -> Result<Placement> {
        let shard = self.shard();
        let take_over = |location| self.hosts.take_over(shard, location, self.token);
        let (home, copy) =
            join(take_over(&stored.location), OptionFuture::from(stored.copy.as_ref().map(take_over))).await;
        let is_here = |data: &OwnedData| data.location.host == self.hosts.name;
        match (home, copy) {
            (Err(error), _) | (_, Some(Err(error))) if error.kind() == ErrorKind::Fenced => Err(error),
            // The copy has all acknowledged writes, so nothing needs to be moved.
            (Ok(home), Some(Ok(copy))) if is_here(&copy) => {
                Ok(Placement { home: Arc::new(copy), copy: Some(Arc::new(home)) })
            }
            (Ok(home), copy) => {
                Ok(Placement { home: Arc::new(home), copy: copy.and_then(Result::ok).map(Arc::new) })
            }
            (Err(error), Some(Ok(copy))) => {
                let (host, copy_host) = (&stored.location.host, &copy.location.host);
                tracing::warn!(%shard, host, copy_host, %error, "continuing with the second copy of the shard");
                Ok(Placement { home: Arc::new(copy), copy: None })
            }
            (Err(error), _) => Err(error),
        }
    }

    fn shard(&self) -> ShardId {
        self.record.shard
    }
}
