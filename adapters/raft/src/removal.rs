//! Stops a member that was removed from its cluster.
//!
//! The leader sends nothing to such a member, perhaps not even the log entry that removes it. If it
//! continued to run, each call of its clients would wait for the whole retry time.

use std::sync::{Arc, atomic::Ordering};

use futures_util::stream::{FuturesUnordered, StreamExt};
use leasehold_core::{Error, ErrorKind};
use tonic::Status;

use crate::{
    group::Group,
    messages::{CheckMemberRequest, CheckMemberResponse},
};

impl Group {
    /// Asks the others whether this member was removed, whenever no leader sends it messages. If it
    /// was, stops its part in the consensus.
    pub(crate) async fn stop_after_removal(self: Arc<Self>) {
        loop {
            self.environment.clock.sleep(self.max_silence()).await;
            if !self.has_leader_contact.swap(false, Ordering::Relaxed)
                && self.status().leader.as_ref() != Some(&self.name)
                && self.ask_whether_removed().await
            {
                break;
            }
        }
        let message = "the member was removed from the cluster; use a new directory to join again";
        self.stop_with(Error::new(ErrorKind::Unavailable, message)).await;
    }

    /// Answers the question of another member.
    pub(crate) async fn check_member(
        self: Arc<Self>,
        CheckMemberRequest { id }: CheckMemberRequest,
    ) -> Result<CheckMemberResponse, Status> {
        // Otherwise a member that has just joined could be unknown here.
        self.catch_up().await.map_err(|error| Status::unavailable(error.message()))?;
        // The state has only committed changes. The log can have a removal that is undone later.
        let is_member = self.replica.current.read().membership.get_node(&id).is_some();
        Ok(CheckMemberResponse { is_removed: !is_member })
    }

    /// Returns `false` if no other member responds.
    async fn ask_whether_removed(&self) -> bool {
        let others = self.members().into_iter().filter(|(id, _)| *id != self.member);
        let calls = others.filter_map(|(id, member)| self.peers.last_calls(id, &member).ok());
        let responses: FuturesUnordered<_> =
            calls.map(|calls| calls.unary(CheckMemberRequest { id: self.member })).collect();
        responses.any(async |response| response.is_ok_and(|response| response.is_removed)).await
    }
}
