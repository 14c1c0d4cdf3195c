//! Campaigns for the leadership. The elected leader assigns the shards and answers requests.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use leasehold_core::{Change, Error, ErrorKind, Result};

use super::{
    node::{ELECTION, ShardNode, owner_of_member},
    records::{MAP, TOPOLOGY, Topology, split_owner_name},
    requests::{self, LeaderRequest, LeaderResponse, RequestQueue},
};
use crate::{
    FencedStore, Leadership, NodeName, Wait,
    call::may_recover,
    locks::session,
    membership::{MemberState, MembershipView, Role},
    shards::{candidate::Candidate, failures::Failures, map::ShardMap, planner::plan, shard::ShardId},
    watch::DeadlineWaiter,
};

/// The unreliability above which a node gets no new shards.
const MAX_UNRELIABILITY: f64 = 0.5;

/// Duration of one campaign. After it, the node checks whether the coordinator still exists.
const CAMPAIGN_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of times to live after which a response is deleted that no caller has fetched.
const RESPONSE_TTLS: u32 = 10;

/// Campaigns and leads until the coordinator is dropped or leaves.
pub(super) async fn run(node: Weak<ShardNode>) {
    let mut failures = Failures::default();
    let mut report = |error: Error| {
        // The follower logs an outage.
        if let Some(node) = node.upgrade().filter(|_| !error.is_outage()) {
            failures.report(Err(error), &node.events);
        }
    };
    loop {
        let Some(strong) = node.upgrade().filter(|node| !node.has_left()) else { return };
        let environment = strong.store().environment().clone();
        let campaign = strong.elections.campaign(ELECTION).ttl(strong.ttl).within(CAMPAIGN_TIMEOUT);
        let poll_interval = strong.ttl.poll();
        // The task holds no strong reference while it waits, so that dropping the coordinator ends
        // it.
        drop(strong);
        match campaign.await {
            Ok(Some(leadership)) => {
                // After an error, the next leader continues from the stored map.
                let result = lead(&node, &leadership).await;
                let _ = leadership.resign().await;
                if let Err(error) = result
                    && error.kind() != ErrorKind::Fenced
                {
                    tracing::warn!(%error, "the leader cannot assign the shards; another election follows");
                    report(error);
                    environment.clock.sleep(environment.jitter(poll_interval)).await;
                }
                if let Some(node) = node.upgrade() {
                    node.publish_role(Role::Follower).await;
                }
            }
            Ok(None) => {}
            Err(error) => {
                report(error);
                environment.clock.sleep(environment.jitter(poll_interval)).await;
            }
        }
    }
}

/// Leads until the term ends, the node leaves, or a permanent error occurs.
async fn lead(node: &Weak<ShardNode>, leadership: &Leadership) -> Result<()> {
    let Some(strong) = node.upgrade() else { return Ok(()) };
    let (store, ttl, members) = (strong.store().clone(), strong.ttl, strong.members.clone());
    let mut controller = Controller {
        store: leadership.fenced(store.clone()),
        leadership,
        requests: RequestQueue::new(store.clone()),
        topology: None,
        expired: BTreeSet::new(),
        watches_all_until: store.environment().clock.monotonic() + ttl.takeover_delay() * 2,
    };
    let mut left = strong.left.subscribe();
    let mut map = controller.take_over_map(strong.count).await?;
    strong.publish_role(Role::Leader).await;
    drop(strong);
    let mut new_requests =
        DeadlineWaiter::of_prefix(&store, &format!("{}/", requests::PREFIX), Wait::Forever)?;
    loop {
        let Some(strong) = node.upgrade().filter(|node| !node.has_left()) else { return Ok(()) };
        let view = members.list().await?;
        let awaits_expiry = controller.update_map(&strong, &view, &mut map).await?;
        drop(strong);
        let interval = if awaits_expiry { ttl.poll() } else { ttl.renewal() };
        tokio::select! {
            biased;
            _ = leadership.ended() => return Ok(()),
            // An error means that the coordinator was dropped, which the next round detects.
            _ = left.wait_for(|left| *left) => {}
            _ = new_requests.pause(interval) => {}
            _ = members.changed(view.generation, Wait::For(interval)) => {}
        }
    }
}

/// The leader during one term.
struct Controller<'a> {
    store: FencedStore,
    leadership: &'a Leadership,
    requests: RequestQueue,
    /// The topology that was published last.
    topology: Option<Topology>,
    /// The owners whose sessions have expired, while they are still listed as members. The name of
    /// a session is never used again.
    expired: BTreeSet<NodeName>,
    /// Until this time, the sessions of all owners are watched, because this leader has not seen
    /// enough heartbeats yet.
    watches_all_until: Duration,
}

impl Controller<'_> {
    /// Writes the map under the fencing token of this term, which fences the former leader.
    async fn take_over_map(&self, count: u32) -> Result<ShardMap> {
        let term = self.leadership.term();
        let map = match self.store.get(MAP).await? {
            Some(stored) => ShardMap::decode(&stored)?.with_token(term)?.with_count(count)?,
            None => ShardMap::new(term, (0..count).map(ShardId::new))?,
        };
        self.store.put(MAP, map.encode()).await?;
        Ok(map)
    }

    /// Executes the pending requests and the next plan. Returns whether a silent owner is expected
    /// to expire soon.
    async fn update_map(
        &mut self,
        node: &Arc<ShardNode>,
        view: &MembershipView,
        map: &mut ShardMap,
    ) -> Result<bool> {
        let (mut candidates, silent) = self.listed_candidates(view);
        let mut newly_expired = Vec::new();
        // An owner that is silent or not listed keeps its shards until its session has expired. Its
        // session is watched from the first missed heartbeat, so that a dead node is replaced
        // without extra delay.
        let mut awaits_expiry = false;
        let watches_all = node.store().environment().clock.monotonic() < self.watches_all_until;
        let this_node = node.identity.lock().owner.clone();
        for name in nodes_in_map(map) {
            if name == this_node {
                // The leader may miss its own heartbeats. It still serves its shards, so it must
                // stay a candidate.
                let weight = node.metadata.weight.unwrap_or(1);
                let candidate = || Candidate::new(name.clone()).weight(weight).avoid(true);
                candidates.entry(name.clone()).or_insert_with(candidate);
                continue;
            }
            if self.expired.contains(&name)
                || candidates.contains_key(&name) && !silent.contains(&name) && !watches_all
            {
                continue;
            }
            match session::fence(&node.leases, split_owner_name(name.as_str()).1, node.ttl).await {
                Ok(Some(session)) => {
                    candidates.remove(&name);
                    self.expired.insert(name);
                    newly_expired.push(session);
                    continue;
                }
                Ok(None) => {}
                Err(error) if may_recover(&error) => {}
                Err(error) => return Err(error),
            }
            awaits_expiry |= silent.contains(&name) || !candidates.contains_key(&name);
            candidates.entry(name.clone()).or_insert_with(|| Candidate::new(name).draining(true));
        }
        let mut next = map.clone();
        let mut responses = Vec::new();
        for (id, request) in self.requests.pending(node.ttl.get() * RESPONSE_TTLS).await? {
            responses.push((id, execute(&mut next, &candidates, request)));
        }
        let candidates: Vec<_> = candidates.into_values().collect();
        next = next.apply(&plan(&next, &candidates, &node.options))?;
        if next.version() != map.version() {
            let stored = replace_map(&self.store, map, &next).await?;
            let is_replaced = stored == next;
            *map = stored;
            if !is_replaced {
                return Ok(true);
            }
        }
        for (id, response) in responses {
            self.requests.respond(&id, response).await?;
        }
        for session in newly_expired {
            session.delete(&node.leases, ());
        }
        self.publish_topology(node, &candidates).await?;
        Ok(awaits_expiry)
    }

    /// Returns the members that can own shards, and the names of those that have missed heartbeats.
    fn listed_candidates(
        &mut self,
        view: &MembershipView,
    ) -> (BTreeMap<NodeName, Candidate>, BTreeSet<NodeName>) {
        let mut candidates = BTreeMap::new();
        let mut silent = BTreeSet::new();
        let listed: BTreeSet<_> = view.members.iter().filter_map(owner_of_member).collect();
        self.expired.retain(|name| listed.contains(name));
        for member in &view.members {
            let Some(name) = owner_of_member(member).filter(|name| !self.expired.contains(name)) else {
                continue;
            };
            if member.silent > member.ttl.renewal() * 2 {
                silent.insert(name.clone());
            }
            if member.state != MemberState::Dead {
                let candidate = Candidate::new(name.clone())
                    .weight(member.metadata.weight.unwrap_or(1))
                    .draining(member.state == MemberState::Draining)
                    .avoid(member.unreliability > MAX_UNRELIABILITY);
                candidates.insert(name, candidate);
            }
        }
        (candidates, silent)
    }

    /// Writes the topology if it has changed.
    async fn publish_topology(&mut self, node: &Arc<ShardNode>, candidates: &[Candidate]) -> Result<()> {
        let weight = |candidate: &Candidate| {
            (split_owner_name(candidate.name().as_str()).0.to_owned(), candidate.effective_weight())
        };
        let topology = Topology {
            term: self.leadership.term(),
            leader: node.leases.node().name().to_owned(),
            nodes: candidates.iter().map(weight).collect(),
        };
        if self.topology.as_ref() != Some(&topology) {
            self.store.put(TOPOLOGY, topology.encode()?).await?;
            self.topology = Some(topology);
        }
        Ok(())
    }
}

/// Replaces the map `current` by `next`. Returns the map that is stored afterwards.
///
/// Never replaces another map than `current`: a late copy of an earlier write can be stored by now,
/// and its owners serve their shards.
async fn replace_map(store: &FencedStore, current: &ShardMap, next: &ShardMap) -> Result<ShardMap> {
    let replaced = store.try_update(MAP, |stored| {
        let is_current =
            stored.map_or(Ok(true), |stored| ShardMap::decode(&stored).map(|map| map == *current));
        is_current.map(|is_current| if is_current { Change::Put(next.encode()) } else { Change::Keep })
    });
    let stored = match replaced.await {
        // The write may have been applied. Only this leader writes the map, so read it back.
        Err(error) if error.kind() != ErrorKind::Fenced && may_recover(&error) => store.get(MAP).await?,
        result => result?,
    };
    stored.map_or_else(|| Ok(current.clone()), |stored| ShardMap::decode(&stored))
}

/// Applies a request to the map and returns the response.
fn execute(
    map: &mut ShardMap,
    candidates: &BTreeMap<NodeName, Candidate>,
    request: LeaderRequest,
) -> LeaderResponse {
    let next = match request {
        LeaderRequest::Release { shard, epoch, owner } => map.release(shard, epoch, &owner),
        LeaderRequest::Acquire { shard, to } => match candidates.get(to.as_str()) {
            Some(candidate) => map.reassign(shard, candidate.name()),
            None => return LeaderResponse::Refused("the node is not a member of the cluster".into()),
        },
    };
    match next {
        Ok(next) => {
            *map = next;
            LeaderResponse::Done
        }
        Err(error) => LeaderResponse::Refused(error.message().to_owned()),
    }
}

/// Returns all owners and move targets in the map.
fn nodes_in_map(map: &ShardMap) -> BTreeSet<NodeName> {
    let shards = map.shards().iter();
    shards.flat_map(|shard| shard.owner().into_iter().chain(shard.moving_to())).cloned().collect()
}

#[cfg(test)]
mod tests {
    use leasehold_core::Store;
    use leasehold_memory::Memory;

    use super::*;
    use crate::{Leases, Node, Token};

    #[tokio::test]
    async fn late_copy_of_the_map_is_not_replaced() {
        let store = Store::new(Memory::new());
        let leases = Leases::connect(store.clone(), Node::new("a").unwrap()).await.unwrap();
        let lease = leases.acquire("leader").await.unwrap();
        let fenced = lease.fenced(store);
        let shards = [ShardId::new(0)];
        let first = ShardMap::new(Token::new(1), shards).unwrap();
        let assigned_to = |name| first.reassign(shards[0], &NodeName::new(name).unwrap()).unwrap();
        let (late, next) = (assigned_to("b"), assigned_to("c"));
        fenced.put(MAP, first.encode()).await.unwrap();
        assert_eq!(replace_map(&fenced, &first, &late).await.unwrap(), late);
        // The leader has seen the first map, and the next one arrived later.
        assert_eq!(replace_map(&fenced, &first, &next).await.unwrap(), late);
        assert_eq!(ShardMap::decode(&fenced.get(MAP).await.unwrap().unwrap()).unwrap(), late);
    }
}
