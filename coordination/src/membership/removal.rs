//! Removes the records of dead nodes.

use std::collections::HashMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::Result;

use super::{
    client::Members,
    record::{heartbeat_key, may_be_silent_for, member_record, record_key},
    view::{MemberState, MemberView, MembershipView},
};
use crate::{
    Node,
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

    /// Deletes the records of long dead nodes, if this client does that. A later call repeats a
    /// deletion that has failed.
    pub(crate) async fn remove_long_dead(&self, view: &MembershipView) {
        if !self.removes_dead {
            return;
        }
        let are_many = dead(view).count() > MAX_DEAD_NODES;
        let long_dead = dead(view).filter(|it| are_many || is_long_dead(it)).collect();
        if let Err(error) = self.remove_all(long_dead).await {
            tracing::debug!(%error, "the records of dead nodes stay for now");
        }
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

fn dead(view: &MembershipView) -> impl Iterator<Item = &MemberView> {
    view.members.iter().filter(|member| member.state == MemberState::Dead)
}

fn is_long_dead(member: &MemberView) -> bool {
    member.silent >= member.ttl.get() * LONG_DEAD
}
