//! Removes the records of dead nodes.

use std::{collections::HashMap, time::Duration};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::Result;

use super::{
    client::Members,
    record::{heartbeat_key, may_be_silent_for, member_record, record_key},
    view::{MemberState, MemberView, MembershipView},
};
use crate::{
    Node, Ttl,
    call::{self, MAX_CONCURRENT_READS},
    lease::observation::MAX_CLEANUP_WAIT,
};

/// The silence after which a record is removed, in times to live. The node may only be paused.
const LONG_DEAD: u32 = 10;
/// The number of dead nodes above which all are removed, however short their silence is.
const MAX_DEAD_NODES: usize = 100;
/// The limit of the removals between two lists.
const MAX_REMOVALS: usize = 1024;

impl Members {
    /// Deletes the records of all nodes that this observer finds dead.
    ///
    /// Unlike [`list`](Self::list), it works with more than 10,000 nodes. A node that was only
    /// paused stops taking part, as after [`remove`](Self::remove).
    ///
    /// # Errors
    /// Those of `list` and `remove`.
    ///
    /// # Cost
    /// One read and two deletes for each dead node, and one `list` for 1,024 of them.
    pub async fn remove_dead(&self) -> Result<()> {
        let members = self.clone().removing_dead();
        while members.remove_all(dead(&members.list().await?).collect()).await? {}
        Ok(())
    }

    /// Returns the nodes that have sent no heartbeat for ten times their time to live.
    ///
    /// Unlike the first [`list`](Self::list), it also finds them on a store without ages. There it
    /// observes the nodes with such an old heartbeat for their time to live, up to five minutes.
    ///
    /// # Errors
    /// Those of `list`.
    ///
    /// # Cost
    /// One or two calls of `list`, and one read for each node.
    pub async fn long_dead(&self) -> Result<Vec<MemberView>> {
        let mut view = self.list().await?;
        let is_doubtful = |it: &&MemberView| !is_long_dead(it) && it.ttl.takeover_delay() <= MAX_CLEANUP_WAIT;
        let doubtful: Vec<_> =
            view.members.iter().filter(is_doubtful).map(|it| (it.node.clone(), it.ttl)).collect();
        let reads = stream::iter(doubtful).map(|(node, ttl)| async move {
            let is_overdue = may_be_silent_for(self.store(), node.name(), ttl.get() * LONG_DEAD).await;
            is_overdue.is_ok_and(|it| it).then_some((node, ttl))
        });
        let overdue: HashMap<_, _> =
            reads.buffered(MAX_CONCURRENT_READS).filter_map(std::future::ready).collect().await;
        if let Some(ttl) = overdue.values().max() {
            self.store().environment().clock.sleep(ttl.takeover_delay()).await;
            view = self.list().await?;
        }
        Ok(dead(&view).filter(|it| is_long_dead(it) || overdue.contains_key(&it.node)).cloned().collect())
    }

    /// Returns whether a record was deleted.
    async fn remove_all(&self, members: Vec<&MemberView>) -> Result<bool> {
        let nodes: Vec<_> = members.into_iter().take(MAX_REMOVALS).map(|it| it.node.clone()).collect();
        let removals = stream::iter(nodes).map(|node| self.remove_unless_restarted(node));
        let removed: Vec<bool> = removals.buffer_unordered(MAX_CONCURRENT_READS).try_collect().await?;
        Ok(removed.contains(&true))
    }

    async fn remove_unless_restarted(&self, node: Node) -> Result<bool> {
        let store = self.store();
        if member_record(store, node.name())?.read().await?.incarnation != node.incarnation() {
            return Ok(false);
        }
        // The record goes last, so that the next list shows an interrupted removal.
        call::remove(store, &heartbeat_key(node.name())?).await?;
        call::remove(store, &record_key(node.name())?).await.map(|()| true)
    }
}

/// When a member of a cluster removes the records of dead nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    Never,
    /// After they have stayed dead for their time to live, while the store worked for this member.
    /// Right after an outage, healthy nodes look dead too.
    Confirmed,
    AtOnce,
}

/// Removes the dead nodes that a member finds in its regular lists.
pub(crate) struct Remover {
    own: Node,
    ttl: Ttl,
    removal: Removal,
    /// The monotonic time of the last list.
    listed_at: Duration,
    /// The monotonic time since which each node was dead in all lists.
    dead_since: HashMap<Node, Duration>,
}

impl Remover {
    /// Creates the remover of the member `own`, which lists at least twice in its `ttl`.
    pub(crate) fn new(own: Node, ttl: Ttl, removal: Removal) -> Self {
        Self { own, ttl, removal, listed_at: Duration::ZERO, dead_since: HashMap::new() }
    }

    /// Deletes the records that are due after the list `view`, which has ended at the monotonic
    /// time `listed_at`. A later call repeats a deletion that has failed.
    pub(crate) async fn remove(&mut self, members: &Members, view: &MembershipView, listed_at: Duration) {
        if let Err(error) = members.remove_all(self.due(view, listed_at)).await {
            tracing::debug!(%error, "the records of dead nodes stay for now");
        }
    }

    fn due<'a>(&mut self, view: &'a MembershipView, now: Duration) -> Vec<&'a MemberView> {
        let gap = now.saturating_sub(std::mem::replace(&mut self.listed_at, now));
        // The lists have failed, or they succeed while the store refuses heartbeats.
        if gap > self.ttl.get() * 3 / 4 || dead(view).any(|it| it.node == self.own) {
            self.dead_since.clear();
        }
        let since = |it: &MemberView| self.dead_since.get(&it.node).copied().unwrap_or(now);
        self.dead_since = dead(view).map(|it| (it.node.clone(), since(it))).collect();
        // A process that runs for less than a time to live confirms nothing, and the records must
        // still not pile up. The store has accepted later heartbeats of too many other nodes.
        let mut silences: Vec<_> = dead(view).map(|it| it.silent).collect();
        silences.sort_unstable();
        let is_outlived = |it: &MemberView| {
            silences.get(MAX_DEAD_NODES).is_some_and(|silent| it.silent > *silent + it.ttl.get() * 2)
        };
        let may_remove = |it: &&MemberView| match self.removal {
            Removal::Never => false,
            Removal::Confirmed => now >= self.dead_since[&it.node] + it.ttl.get() || is_outlived(it),
            Removal::AtOnce => true,
        };
        let are_many = self.dead_since.len() > MAX_DEAD_NODES;
        dead(view).filter(|it| are_many || is_long_dead(it)).filter(may_remove).collect()
    }
}

fn dead(view: &MembershipView) -> impl Iterator<Item = &MemberView> {
    view.members.iter().filter(|member| member.state == MemberState::Dead)
}

fn is_long_dead(member: &MemberView) -> bool {
    member.silent >= member.ttl.get() * LONG_DEAD
}
