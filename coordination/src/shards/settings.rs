//! The settings that all running nodes of a cluster must share, and their check when a node joins.

use std::collections::BTreeMap;

use futures_util::future::OptionFuture;
use leasehold_core::{Error, Result};

use super::counts::{CheckedCount, Count};
use crate::membership::{Join, Member, MemberState, MemberView, Members, NodeMetadata};

/// The member label that contains the settings.
const LABEL: &str = "shard-settings";

/// The kind of coordinator and the number of shards, as published: `lease/8` or `leader/8`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Settings(String);

impl Settings {
    pub(super) fn lease(count: u32) -> Self {
        Self(format!("lease/{count}"))
    }

    pub(super) fn leader(count: u32) -> Self {
        Self(format!("leader/{count}"))
    }

    /// Adds the settings to the metadata of this node.
    pub(super) fn add_to(&self, metadata: NodeMetadata) -> NodeMetadata {
        metadata.label(LABEL, &*self.0)
    }

    /// Joins the cluster, and returns the former numbers of shards, too. The metadata of `join`
    /// must contain the settings. Without `count`, the number is neither checked nor recorded.
    ///
    /// # Errors
    /// `InvalidInput` if a running node has other settings, or the store has another number.
    pub(super) async fn join(
        &self,
        members: Members,
        join: Join,
        count: Option<Count>,
    ) -> Result<(Member, Vec<u32>)> {
        // A node that is refused here has not caused any shard to move.
        self.check(&members).await?;
        let count = OptionFuture::from(count.map(|count| count.check(members.store()))).await.transpose()?;
        let member = join.members(members.clone()).await?;
        let confirm = async {
            // Of two nodes that join at the same time, at least one sees the other now.
            self.check(&members).await?;
            OptionFuture::from(count.map(CheckedCount::record)).await.transpose()
        };
        match confirm.await {
            Ok(former_counts) => Ok((member, former_counts.unwrap_or_default())),
            Err(error) => {
                // If this fails, the others find the node dead after its time to live.
                let _ = member.leave().await;
                Err(error)
            }
        }
    }

    /// Waits until all members with other settings are dead. Fails if one sends a heartbeat.
    async fn check(&self, members: &Members) -> Result<()> {
        let store = members.store();
        let mut silences = BTreeMap::new();
        loop {
            let mut pause = None;
            for member in members.list().await?.members {
                let Some(other) = Self::of(&member).filter(|other| other != self) else {
                    continue;
                };
                if member.state == MemberState::Dead {
                    members.retire(&member.node).await?;
                    continue;
                }
                let before = silences.insert(member.node.incarnation().to_owned(), member.silent);
                if before.is_some_and(|before| member.silent <= before) {
                    return Err(self.refusal(&member, &other).with_operation("join").with_store(store));
                }
                pause = Some(member.ttl.poll());
            }
            let Some(pause) = pause else { return Ok(()) };
            store.environment().clock.sleep(pause).await;
        }
    }

    /// Returns the settings of `member`, or `None` if it is not a node of a coordinator.
    fn of(member: &MemberView) -> Option<Self> {
        member.metadata.labels.get(LABEL).cloned().map(Self)
    }

    fn refusal(&self, member: &MemberView, other: &Self) -> Error {
        Error::invalid_input(format!(
            "the running node {:?} uses {}, and this node {}; use the same settings, or stop all nodes \
             before you change them",
            member.node.name(),
            other.describe(),
            self.describe(),
        ))
    }

    fn describe(&self) -> String {
        let (coordinator, count) = self.0.split_once('/').unwrap_or((&self.0, "unknown"));
        format!("the {coordinator} coordinator with {count} shards")
    }
}
