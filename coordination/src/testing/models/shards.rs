//! Model of the shard map with several leaders and nodes.
//!
//! It tests [`ShardMap`] and [`plan`]. A deposed leader does not know of its successor. Nodes read
//! the map late, release moving shards, and die. The model contains the loops of the leader and the
//! follower in `shards/leader/`. A session has always ended by its own clock before another node
//! fences it; the model of leases checks that. M2 is L5 with epochs as tokens, which `fenced.rs`
//! checks.

use std::collections::{BTreeMap, BTreeSet};

use stateright::{Model, Property};

use super::{
    explore,
    lossy_record::{LossyRecord, PendingWrite, RecordContent, SentWrite, WriteOutcome},
};
use crate::{
    NodeName, Token,
    shards::{Candidate, PlanOptions, ShardId, ShardMap, ShardState, plan},
};

/// The limits of the model.
#[derive(Clone, Debug)]
struct ShardModel {
    nodes: usize,
    shards: u32,
    terms: u64,
    /// The number of requests for a specific shard.
    requests: u8,
    faults: u8,
    expirations: u8,
}

/// The stored map. `None` before the first leader.
type OptionalMap = Option<ShardMap>;

#[derive(Clone, Debug, PartialEq, Hash)]
struct ShardModelState {
    record: LossyRecord<OptionalMap>,
    /// The leader of each term. It only learns from the record that it was deposed.
    leaders: Vec<ModelLeader>,
    nodes: Vec<ModelNode>,
    /// The released shards that the nodes have reported: shard, epoch and node.
    releases: BTreeSet<(ShardId, u64, usize)>,
    /// The owner of each shard in each epoch.
    owners: BTreeMap<(ShardId, u64), NodeName>,
    requests: u8,
    faults: u8,
    expirations: u8,
    violation: Option<&'static str>,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct ModelLeader {
    is_fenced: bool,
    /// The record that it wrote last.
    last_written: Option<RecordContent<OptionalMap>>,
    write: Option<PendingWrite<OptionalMap>>,
}

#[derive(Clone, Debug, PartialEq, Hash)]
struct ModelNode {
    is_alive: bool,
    /// The map that it has read, but not applied.
    read: OptionalMap,
    /// The shards that it owns in the map that it applied last.
    owned: BTreeMap<ShardId, ModelShard>,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
struct ModelShard {
    epoch: u64,
    is_served: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum ShardAction {
    Elect,
    TakeOver(usize),
    /// A leader applies all releases, one request for a shard, and the next plan.
    UpdateMap(usize, Option<(ShardId, usize)>),
    /// Sends the next request of the pending write.
    Send(usize),
    LoseResponse(usize),
    /// Applies a delayed write.
    Deliver(usize),
    ReadMap(usize),
    ApplyMap(usize),
    /// A node stops serving a revoked shard.
    StopServing(usize, ShardId),
    ReportRelease(usize, ShardId),
    ExpireSession(usize),
}

fn name(node: usize) -> NodeName {
    NodeName::new(format!("node-{node}")).expect("the name is valid")
}

fn term(leader: usize) -> Token {
    Token::new(leader as u64 + 1)
}

impl ShardModelState {
    fn apply(&mut self, write: &SentWrite<OptionalMap>) {
        let Some(after) = &write.new.state else { return };
        if let Some(before) = self.record.state()
            && (after.token() < before.token() || after.version() <= before.version())
        {
            self.violation = Some("M1: an older map replaced a newer one");
        }
        for shard in after.shards() {
            let Some(owner) = shard.owner() else { continue };
            if self.owners.entry((shard.id(), shard.epoch())).or_insert_with(|| owner.clone()) != owner {
                self.violation = Some("M1: an epoch has two owners");
            }
        }
        self.record.apply(write);
    }

    /// A new leader writes the map under its term.
    fn take_over(&mut self, model: &ShardModel, index: usize) -> Option<()> {
        let leader = &mut self.leaders[index];
        if leader.is_fenced || leader.last_written.is_some() || leader.write.is_some() {
            return None;
        }
        let map = match self.record.state() {
            Some(map) => match map.with_token(term(index)) {
                Ok(map) => map,
                Err(_) => {
                    leader.is_fenced = true;
                    return Some(());
                }
            },
            None => ShardMap::new(term(index), (0..model.shards).map(ShardId::new)).ok()?,
        };
        leader.write = Some(PendingWrite::new(self.record.write(Some(map), index.to_string())));
        Some(())
    }

    fn update_map(&mut self, index: usize, request: Option<(ShardId, usize)>) -> Option<()> {
        let leader = &self.leaders[index];
        let written = leader.last_written.clone().filter(|_| leader.write.is_none() && !leader.is_fenced)?;
        let map = written.state.clone()?;
        let mut next = map.clone();
        for (shard, epoch, node) in &self.releases {
            // Releases of earlier epochs fail and have no effect.
            next = next.release(*shard, *epoch, name(*node).as_str()).unwrap_or(next);
        }
        if let Some((shard, to)) = request {
            self.requests = self.requests.checked_sub(1)?;
            next = next.reassign(shard, &name(to)).ok()?;
        }
        let live = (0..self.nodes.len()).filter(|node| self.nodes[*node].is_alive);
        let candidates: Vec<_> = live.map(|node| Candidate::new(name(node))).collect();
        next = next.apply(&plan(&next, &candidates, &PlanOptions::default())).ok()?;
        if next.version() == map.version() {
            return None;
        }
        let write = SentWrite::replacing(&written, Some(next), index.to_string());
        self.leaders[index].write = Some(PendingWrite::new(write));
        Some(())
    }

    fn send(&mut self, index: usize) -> Option<()> {
        let mut write = self.leaders[index].write.take()?;
        match write.send(&self.record) {
            WriteOutcome::Apply => {
                self.apply(&write.sent);
                self.leaders[index].last_written = Some(write.sent.new);
            }
            WriteOutcome::Applied => self.leaders[index].last_written = Some(write.sent.new),
            // The leader reads the map: it either has a newer term, or is unchanged.
            WriteOutcome::Rejected => {
                let has_newer_term = self.record.state().is_some_and(|map| map.token() > term(index));
                self.leaders[index].is_fenced |= has_newer_term;
            }
            WriteOutcome::Pending => self.leaders[index].write = Some(write),
            WriteOutcome::Unknown => self.violation = Some("the history is too short for this model"),
        }
        Some(())
    }
}

impl ModelNode {
    /// Applies the map that the node has read, as `follower.rs` does.
    fn apply_map(&mut self, index: usize) -> Option<()> {
        let map = self.read.take()?;
        if !self.is_alive {
            return Some(());
        }
        let owner = name(index);
        self.owned.retain(|shard, owned| {
            let current = map.shard(*shard).filter(|shard| shard.owner() == Some(&owner));
            current.is_some_and(|it| it.epoch() == owned.epoch || it.epoch() > owned.epoch && owned.is_served)
        });
        for shard in map.owned_by(owner.as_str()) {
            let is_served = matches!(shard.state(), ShardState::Owned { .. });
            self.owned.entry(shard.id()).or_insert(ModelShard { epoch: shard.epoch(), is_served });
        }
        Some(())
    }
}

impl Model for ShardModel {
    type State = ShardModelState;
    type Action = ShardAction;

    fn init_states(&self) -> Vec<ShardModelState> {
        let node = ModelNode { is_alive: true, read: None, owned: BTreeMap::new() };
        vec![ShardModelState {
            record: LossyRecord::default(),
            leaders: Vec::new(),
            nodes: vec![node; self.nodes],
            releases: BTreeSet::new(),
            owners: BTreeMap::new(),
            requests: self.requests,
            faults: self.faults,
            expirations: self.expirations,
            violation: None,
        }]
    }

    fn actions(&self, state: &ShardModelState, actions: &mut Vec<ShardAction>) {
        actions.push(ShardAction::Elect);
        for leader in 0..state.leaders.len() {
            actions.extend([
                ShardAction::TakeOver(leader),
                ShardAction::Send(leader),
                ShardAction::LoseResponse(leader),
                ShardAction::UpdateMap(leader, None),
            ]);
            for shard in (0..self.shards).map(ShardId::new) {
                let requests = (0..self.nodes).map(|node| Some((shard, node)));
                actions.extend(requests.map(|request| ShardAction::UpdateMap(leader, request)));
            }
        }
        actions.extend((0..state.record.delayed_count()).map(ShardAction::Deliver));
        for (index, node) in state.nodes.iter().enumerate() {
            actions.extend([
                ShardAction::ReadMap(index),
                ShardAction::ApplyMap(index),
                ShardAction::ExpireSession(index),
            ]);
            actions.extend(node.owned.iter().map(|(shard, owned)| match owned.is_served {
                true => ShardAction::StopServing(index, *shard),
                false => ShardAction::ReportRelease(index, *shard),
            }));
        }
    }

    fn next_state(&self, last: &ShardModelState, action: ShardAction) -> Option<ShardModelState> {
        let mut next = last.clone();
        match action {
            ShardAction::Elect => {
                if next.leaders.len() as u64 == self.terms {
                    return None;
                }
                next.leaders.push(ModelLeader { is_fenced: false, last_written: None, write: None });
            }
            ShardAction::TakeOver(leader) => next.take_over(self, leader)?,
            ShardAction::UpdateMap(leader, request) => next.update_map(leader, request)?,
            ShardAction::Send(leader) => next.send(leader)?,
            ShardAction::LoseResponse(leader) => {
                next.faults = next.faults.checked_sub(1)?;
                let write = next.leaders[leader].write.as_mut()?;
                write.is_unknown = true;
                next.record.delay(write.sent.clone());
            }
            ShardAction::Deliver(index) => {
                let write = next.record.delayed(index)?;
                next.apply(&write);
            }
            ShardAction::ReadMap(node) => {
                let node = &mut next.nodes[node];
                if !node.is_alive || node.read.is_some() {
                    return None;
                }
                node.read = last.record.state();
            }
            ShardAction::ApplyMap(node) => next.nodes[node].apply_map(node)?,
            ShardAction::StopServing(node, shard) => {
                // Only consider revoked shards. Releasing other shards adds states, but no new
                // behaviour.
                let (map, owned) = (last.record.state()?, next.nodes[node].owned.get_mut(&shard)?);
                map.shard(shard).filter(|it| it.moving_to().is_some() || it.epoch() != owned.epoch)?;
                owned.is_served = false;
            }
            ShardAction::ReportRelease(node, shard) => {
                let ModelShard { epoch, .. } = next.nodes[node].owned[&shard];
                if !next.releases.insert((shard, epoch, node)) {
                    return None;
                }
            }
            ShardAction::ExpireSession(node) => {
                next.expirations = next.expirations.checked_sub(1)?;
                next.nodes[node].is_alive.then_some(())?;
                next.nodes[node].is_alive = false;
            }
        }
        let leaders = next.leaders.iter_mut();
        let (written, writes): (Vec<_>, Vec<_>) =
            leaders.map(|leader| (&mut leader.last_written, &mut leader.write)).unzip();
        let remembered = written.into_iter().flatten().map(|content| &mut content.history);
        next.record.normalize_with(writes.into_iter(), remembered);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("M1: each epoch has one owner", |_, state: &ShardModelState| {
                state.violation.is_none()
            }),
            Property::always("each shard is served by one node", |model: &Self, state: &ShardModelState| {
                (0..model.shards).map(ShardId::new).all(|shard| {
                    let serves = |node: &&ModelNode| {
                        node.is_alive && node.owned.get(&shard).is_some_and(|owned| owned.is_served)
                    };
                    state.nodes.iter().filter(serves).count() < 2
                })
            }),
            Property::sometimes("a shard changes its owner", |_, state: &ShardModelState| {
                let mut owners = state.owners.iter().map(|((shard, _), owner)| (shard, owner));
                let first = owners.next();
                owners.any(|(shard, owner)| first.is_some_and(|first| first.0 == shard && first.1 != owner))
            }),
        ]
    }
}

#[test]
fn shard_has_one_owner_with_deposed_leaders_and_moves() {
    explore(ShardModel { nodes: 2, shards: 1, terms: 2, requests: 2, faults: 1, expirations: 0 });
}

#[test]
fn shard_has_one_owner_with_dead_nodes() {
    explore(ShardModel { nodes: 2, shards: 1, terms: 2, requests: 1, faults: 1, expirations: 2 });
}

#[test]
fn two_shards_have_one_owner_each_with_a_dead_node() {
    explore(ShardModel { nodes: 2, shards: 2, terms: 1, requests: 1, faults: 1, expirations: 1 });
}
