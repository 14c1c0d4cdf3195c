//! Campaigns for the leadership. The elected leader assigns the shards and answers requests.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{StreamExt, stream};
use leasehold_core::{Change, Environment, Error, ErrorKind, Key, Prefix, Result, WatchScope};
use tokio::sync::watch;

use super::{
    node::{ELECTION, ShardNode, owner_of_member},
    records::{MAP, TOPOLOGY, Topology, split_owner_name},
    requests::{self, LeaderRequest, LeaderResponse, RequestQueue},
};
use crate::{
    FencedStore, Leadership, NodeName,
    call::may_recover,
    locks::session::{self, ExpiredSession},
    membership::{MemberState, MembershipView, Remover, Role},
    records::leader_key,
    shards::{
        MAX_CONCURRENT_REQUESTS, candidate::Candidate, failures::Failures, map::ShardMap, planner::plan,
        shard::ShardId,
    },
    watch::ChangeWaiter,
};

/// The unreliability above which a node gets no new shards.
const MAX_UNRELIABILITY: f64 = 0.5;

/// Number of times to live after which a response is deleted that no caller has fetched.
const RESPONSE_TTLS: u32 = 10;

/// Campaigns and leads until the coordinator is dropped or leaves.
pub(super) async fn run(node: Weak<ShardNode>, _running: watch::Receiver<()>) {
    let Some((store, elections, ttl, mut left)) =
        node.upgrade().map(|it| (it.store().clone(), it.elections.clone(), it.ttl, it.left.subscribe()))
    else {
        return;
    };
    let Ok(key) = Key::new(leader_key(ELECTION)) else { return };
    let environment = store.environment().clone();
    let mut changes = ChangeWaiter::new(store, WatchScope::Key(key));
    let mut failures = Failures::default();
    let mut report = |error: Error| {
        // The follower logs an outage.
        if let Some(node) = node.upgrade().filter(|_| !error.is_outage()) {
            failures.report(Err(error), &node.events);
        }
    };
    // The task holds no strong reference while it waits, so that dropping the coordinator ends it.
    while node.upgrade().is_some_and(|node| !node.has_left()) {
        let start = environment.clock.monotonic();
        // A campaign that waits would have to be cancelled when the node leaves. Its write could
        // then be applied after the exit, and the next leader would wait for the time to live.
        match elections.campaign(ELECTION).ttl(ttl).without_observation().try_now().await {
            Ok(Some(leadership)) => {
                // After an error, the next leader continues from the stored map.
                let result = lead(&node, &leadership).await;
                let _ = leadership.resign().await;
                if let Err(error) = result
                    && error.kind() != ErrorKind::Fenced
                {
                    tracing::warn!(%error, "the leader cannot assign the shards; another election follows");
                    report(error);
                    environment.clock.sleep(environment.jitter(ttl.poll())).await;
                }
                if let Some(node) = node.upgrade() {
                    node.publish_role(Role::Follower).await;
                }
            }
            Ok(None) => {}
            Err(error) => report(error),
        }
        let interval = until_next_round(elections.expires_at(ELECTION), start, ttl.poll(), &environment);
        tokio::select! {
            biased;
            _ = left.wait_for(|left| *left) => {}
            () = changes.pause(interval) => {}
        }
    }
}

/// Returns the time to wait for the next round, which must not be later than one of the `expiries`.
///
/// A lease can expire during a round. An expiry before its `start` was seen and did not apply,
/// because the process of the holder is running.
fn until_next_round(
    expiries: impl IntoIterator<Item = Duration>,
    start: Duration,
    interval: Duration,
    environment: &Environment,
) -> Duration {
    let now = environment.clock.monotonic();
    let remaining = expiries.into_iter().filter(|time| *time > start).map(|time| time.saturating_sub(now));
    remaining.fold(environment.jitter(interval), Ord::min)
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
        expiries: Vec::new(),
        watches_all_until: store.environment().clock.monotonic() + ttl.takeover_delay() * 2,
    };
    let (mut left, mut signals) = (strong.left.subscribe(), strong.signal.subscribe());
    let mut map = controller.take_over_map(strong.count).await?;
    strong.publish_role(Role::Leader).await;
    let mut remover = Remover::new(strong.leases.node().clone(), ttl, strong.removal);
    drop(strong);
    let requests = Prefix::new(format!("{}/", requests::PREFIX))?;
    let mut new_requests = ChangeWaiter::new(store.clone(), WatchScope::Prefix(requests)).eager();
    let (environment, mut member_changes) = (store.environment(), members.change_waiter());
    loop {
        let Some(strong) = node.upgrade().filter(|node| !node.has_left()) else { return Ok(()) };
        let start = environment.clock.monotonic();
        let view = members.list().await?;
        let listed_at = environment.clock.monotonic();
        let awaits_expiry = controller.update_map(&strong, &view, &mut map).await?;
        drop(strong);
        remover.remove(&members, &view, listed_at).await;
        let interval = if awaits_expiry { ttl.poll() } else { ttl.renewal() };
        let interval = until_next_round(controller.expiries.drain(..), start, interval, environment);
        tokio::select! {
            biased;
            _ = leadership.ended() => return Ok(()),
            // An error means that the coordinator was dropped, which the next round detects.
            _ = left.wait_for(|left| *left) => {}
            _ = signals.changed() => {}
            () = new_requests.pause(interval) => {}
            () = member_changes.pause(interval) => {}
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
    /// The monotonic times at which the sessions that this round has read expire without a renewal.
    expiries: Vec<Duration>,
    /// Until this time, the sessions of all nodes are watched, because this leader has not seen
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
        let (mut awaits_expiry, mut newly_expired) = (false, Vec::new());
        // An owner that is silent or not listed keeps its shards until its session has expired. Its
        // session is watched from the first missed heartbeat, so that a dead node is replaced
        // without extra delay.
        let watches_all = node.store().environment().clock.monotonic() < self.watches_all_until;
        let (mut watched, name) = (nodes_in_map(map), node.identity.lock().owner.clone());
        if watched.remove(&name) {
            // The leader may miss its own heartbeats. It still serves its shards, so it must
            // stay a candidate.
            let weight = node.metadata.weight.unwrap_or(1);
            let candidate = || Candidate::new(name.clone()).weight(weight).avoid(true);
            candidates.entry(name.clone()).or_insert_with(candidate);
        }
        // The record of a node that died under another leader looks new, and must get no shards.
        watched.extend(candidates.keys().filter(|other| watches_all && **other != name).cloned());
        watched.retain(|name| !self.expired.contains(name));
        watched.retain(|name| watches_all || silent.contains(name) || !candidates.contains_key(name));
        for (name, fenced) in fence_sessions(node, watched).await {
            match fenced {
                Ok(Some(session)) => {
                    candidates.remove(&name);
                    self.expired.insert(name);
                    newly_expired.push(session);
                    continue;
                }
                Ok(None) => self.expiries.extend(session::expires_at(&node.leases, session_of(&name))),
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
        self.requests.respond_all(responses).await?;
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
            if member.is_overdue() {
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

/// Ends the sessions of those `owners` that have expired; see [`session::fence`].
async fn fence_sessions(
    node: &ShardNode,
    owners: BTreeSet<NodeName>,
) -> Vec<(NodeName, Result<Option<ExpiredSession>>)> {
    let fence = |owner: NodeName| async move {
        let fenced = session::fence(&node.leases, session_of(&owner), node.ttl).await;
        (owner, fenced)
    };
    stream::iter(owners).map(fence).buffered(MAX_CONCURRENT_REQUESTS).collect().await
}

fn session_of(owner: &NodeName) -> &str {
    split_owner_name(owner.as_str()).1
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
