//! Finds the data of a shard whose record comes from a snapshot, and can be outdated.
//!
//! Each host remembers to which hosts the data went from there. So the search starts at the hosts
//! in the record, and follows these notes to the last active location.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use leasehold_coordination::shards::ShardId;
use leasehold_core::{Error, ErrorKind, Result, Store};

use crate::{
    hosts::Hosts,
    inventory::{Found, find_locations, receivers_after},
    record::{DataRecord, Location},
    status::locations,
};

/// The responses of the hosts about one shard.
#[derive(Debug, Default)]
pub(crate) struct Search {
    asked: BTreeSet<String>,
    found: Vec<Found>,
    /// The first host that can have the newest data and has not responded.
    pub(crate) failure: Option<Error>,
}

impl Search {
    /// Asks all hosts that can have newer data than `record` knows.
    pub(crate) async fn run(
        cluster: &Store,
        hosts: &Hosts,
        shard: ShardId,
        record: Option<&DataRecord>,
    ) -> Result<Self> {
        let (mut search, number) = (Self::default(), record.map_or(0, |record| record.last_number));
        let named = record.into_iter().flat_map(|record| record.copy.iter().chain([&record.location]));
        let named = named.map(|location| location.host.clone()).chain([hosts.name.clone()]);
        search.ask(hosts, shard, number, named.collect()).await;
        if record.is_some() && search.failure.is_none() && search.last_home(record).is_some() {
            return Ok(search);
        }
        // The notes have no start or end early, so any host can have the data.
        let known = locations(cluster).await?.into_iter();
        let mut known: Vec<_> =
            known.flat_map(|data| data.second_copy.into_iter().chain([data.host])).collect();
        known.extend(hosts.copy_hosts.borrow().iter().flatten().cloned());
        search.ask(hosts, shard, number, known).await;
        Ok(search)
    }

    async fn ask(&mut self, hosts: &Hosts, shard: ShardId, number: u64, mut next: Vec<String>) {
        loop {
            next.retain(|host| self.asked.insert(host.clone()));
            if next.is_empty() {
                return;
            }
            let responses = join_all(next.iter().map(|host| ask_host(hosts, host, shard, number))).await;
            for (host, response) in std::mem::take(&mut next).into_iter().zip(responses) {
                match response {
                    Ok((found, receivers)) => {
                        self.found.extend(found.into_iter().filter(|found| found.is_whole));
                        next.extend(receivers);
                    }
                    Err(error) => {
                        let message =
                            format!("its location was restored, and {host} cannot confirm it: {error}");
                        self.failure.get_or_insert(Error::new(ErrorKind::Unavailable, message));
                    }
                }
            }
        }
    }

    /// Returns the location that was active last, and its number as the active one.
    pub(crate) fn last_home(&self, record: Option<&DataRecord>) -> Option<(Location, u64)> {
        let homes = self.found.iter().filter_map(|found| Some((found.location.clone(), found.home_number?)));
        let last = homes.max_by_key(|(_, number)| *number);
        let Some(record) = record else { return last.or_else(|| self.only_location()) };
        let named = || self.contains(&record.location).then(|| (record.location.clone(), record.last_number));
        last.filter(|(_, number)| *number > record.last_number).or_else(named)
    }

    /// Returns the location that a record has named, if there is exactly one.
    fn only_location(&self) -> Option<(Location, u64)> {
        let mut named = self.found.iter().filter(|found| found.number.is_some());
        named.next().filter(|_| named.next().is_none()).map(|found| (found.location.clone(), 0))
    }

    /// Returns `true` if a host has `location`.
    pub(crate) fn contains(&self, location: &Location) -> bool {
        self.found.iter().any(|found| found.location == *location)
    }

    /// Returns the highest number of all locations, or `None` if no record has named one of them.
    pub(crate) fn last_number(&self) -> Option<u64> {
        self.found.iter().filter_map(|found| found.number).max()
    }
}

/// Returns the locations on `host`, and the hosts that received the data from there.
async fn ask_host(
    hosts: &Hosts,
    host: &str,
    shard: ShardId,
    number: u64,
) -> Result<(Vec<Found>, Vec<String>)> {
    let ask = async {
        let store = hosts.store(host).await?;
        Ok((find_locations(&store, host, Some(shard)).await?, receivers_after(&store, shard, number).await?))
    };
    hosts.within_timeout(ask).await
}
