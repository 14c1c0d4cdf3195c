//! The sections with the nodes, the leaders and the shards of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold::{
    Store,
    coordination::{
        Elections, Node,
        membership::{MemberState, MemberView, Members},
        records,
        shards::{ShardOwner, owners},
    },
    shard_data::{ShardLocation, locations},
};
use leasehold_operations::{
    health::{
        Cell, Health, Section, Square,
        times::{ago, rounded},
    },
    node_name,
};

use super::{MAX_CONCURRENT_READS, read_each};
use crate::{
    commands::ui::{
        liveness::{Liveness, report_unknown},
        records::RecordCache,
    },
    exit::CliError,
    output,
};

/// The nodes of a cluster.
pub(in crate::commands::ui) struct Nodes {
    pub(in crate::commands::ui) members: Vec<MemberView>,
    /// The names of the nodes whose last heartbeat has an unknown age.
    unknown: BTreeSet<String>,
}

impl Nodes {
    pub(in crate::commands::ui) async fn read(
        observer: &Members,
        store: &Store,
        cache: &RecordCache,
    ) -> Result<Self, CliError> {
        // An observer counts from the time at which it sees a heartbeat. If the page was closed,
        // that is long after the node has sent it.
        let read = |mut member: MemberView| async move {
            let key = records::heartbeat_key(member.node.name())?;
            if let Some(age) = store.head(key.as_str()).await?.and_then(|heartbeat| heartbeat.age) {
                member.silent = member.silent.max(age);
            }
            if member.silent >= member.ttl.takeover_delay() {
                member.state = MemberState::Dead;
            }
            Ok::<_, CliError>((member, cache.has_unknown_age(&key)))
        };
        let reads = stream::iter(observer.list().await?.members).map(read);
        let all: Vec<_> = reads.buffered(MAX_CONCURRENT_READS).try_collect().await?;
        let unknown = all.iter().filter(|(_, is_unknown)| *is_unknown);
        let unknown = unknown.map(|(member, _)| member.node.name().to_owned()).collect();
        Ok(Self { members: all.into_iter().map(|(member, _)| member).collect(), unknown })
    }

    pub(in crate::commands::ui) fn section(&self) -> Section {
        let mut section = Section::new("Nodes", &["Node", "State", "Role", "Address", "Zone", "Heartbeat"]);
        for member in &self.members {
            let (name, state, mut heartbeat) = (member.node.name(), member.state.name(), ago(member.silent));
            let (health, state) = match member.state {
                MemberState::Dead => {
                    let advice = "start it, or see leasehold cluster remove";
                    let detail = format!("no heartbeat for {}; {advice}", rounded(member.silent));
                    (section.problem(format!("Node “{name}” is dead"), detail), state)
                }
                _ if self.unknown.contains(name) => report_unknown(&mut section, &format!("Node “{name}”")),
                MemberState::Draining => (section.warning(format!("Node “{name}” is draining"), ""), state),
                _ => (Health::Good, state),
            };
            if self.unknown.contains(name) {
                heartbeat = format!("at least {heartbeat}");
            }
            let [address, zone] = [&member.metadata.address, &member.metadata.zone]
                .map(|text| text.as_deref().unwrap_or_default());
            section.row(health, [name, state, member.role.name(), address, zone, &heartbeat]);
        }
        section
    }
}

/// Reads the leaders. Their proclaimed values belong to the application, so they are not shown.
pub(in crate::commands::ui) async fn leaders(
    store: &Store,
    cache: &RecordCache,
) -> Result<Section, CliError> {
    let mut section = Section::new("Leaders", &["Election", "State", "Leader", "Term"]);
    let elections = Elections::connect(store.clone(), Node::new(node_name::process())?).await?;
    let read = async |name: &str| {
        let Some(view) = elections.observe(name).await? else { return Ok(None) };
        let key = records::leader_key(name);
        let liveness = Liveness::read(store, cache, &key, view.ttl.get()).await?;
        Ok(Some((view, liveness)))
    };
    for (view, liveness) in read_each(&mut section, cache, elections.names(), read).await? {
        let (name, leader) = (view.name.as_str(), view.node.name());
        let fact = format!("Election “{name}” has no leader");
        let (health, state) = match liveness {
            _ if !view.is_led() => (Health::Good, "resigned"),
            Liveness::Expired(silence) => {
                let detail = format!("{leader} has not renewed for {}; start a candidate", rounded(silence));
                (section.problem(fact, detail), "expired")
            }
            Liveness::Unknown => report_unknown(&mut section, &format!("The leader of “{name}”")),
            Liveness::Renewed => (Health::Good, "led"),
        };
        let leader = if view.is_led() { leader } else { "" };
        section.row(health, [name, state, leader, &view.term.to_string()]);
    }
    Ok(section)
}

/// The owners of the shards and the places of their data.
pub(in crate::commands::ui) struct Shards {
    owners: Vec<ShardOwner>,
    data: Vec<ShardLocation>,
}

impl Shards {
    pub(in crate::commands::ui) async fn read(store: &Store) -> Result<Self, CliError> {
        Ok(Self { owners: owners(store).await?.shards, data: locations(store).await? })
    }

    /// Returns a row for each node, with a square for each of its shards.
    ///
    /// `members` is `None` if the nodes could not be read.
    pub(in crate::commands::ui) fn section(&self, members: Option<&[MemberView]>) -> Section {
        let mut section = Section::new("Shards", &["Owner", "State", "Shards", "Map"]);
        for data in &self.data {
            if let Some(reason) = &data.unavailable {
                section.problem(format!("The data of shard {} is unavailable", data.shard), reason);
            }
        }
        let mut by_node = BTreeMap::<&str, Vec<&ShardOwner>>::new();
        for owner in &self.owners {
            by_node.entry(&owner.node).or_default().push(owner);
        }
        for (node, shards) in by_node {
            let is_running =
                |member: &MemberView| member.node.name() == node && member.state != MemberState::Dead;
            let is_dead = members.is_some_and(|members| !members.iter().any(is_running));
            let (health, state) = if is_dead {
                let count = output::count(shards.len() as u64, "shard is", "shards are");
                (
                    section
                        .problem(format!("{count} not served"), format!("their owner {node} is not running")),
                    "not served",
                )
            } else if shards.iter().any(|owner| self.is_unavailable(owner)) {
                (Health::Problem, "data unavailable")
            } else if members.is_none() {
                (Health::Warning, "unknown")
            } else if shards.iter().any(|owner| owner.moving_to.is_some()) {
                (Health::Good, "moving")
            } else {
                (Health::Good, "owned")
            };
            let map = Cell::Map(shards.iter().map(|owner| self.square(owner, is_dead)).collect());
            section.row(health, [node.into(), state.into(), shards.len().to_string().into(), map]);
        }
        section
    }

    fn is_unavailable(&self, owner: &ShardOwner) -> bool {
        let index = self.data.binary_search_by_key(&owner.shard, |data| data.shard);
        index.is_ok_and(|index| self.data[index].unavailable.is_some())
    }

    fn square(&self, owner: &ShardOwner, is_dead: bool) -> Square {
        let (state, detail) = match &owner.moving_to {
            _ if is_dead || self.is_unavailable(owner) => ("problem", ", not served".to_owned()),
            Some(next) => ("moving", format!(", moving to {next}")),
            None => ("good", String::new()),
        };
        Square { state, title: format!("shard {}{detail}", owner.shard) }
    }
}
