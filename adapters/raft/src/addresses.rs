//! Members find each other after their addresses have changed.
//!
//! The log has the address of each member. To change it, the cluster needs a leader and the member
//! must know that leader. Both can be impossible until the others know the new address. So a member
//! first announces it to them directly.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::join_all;
use tonic::Status;

use crate::{
    group::Group,
    messages::{AnnounceRequest, AnnounceResponse},
};

/// The time between two announcements.
const INTERVAL: Duration = Duration::from_millis(500);
/// The time limit for an announcement.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Group {
    /// Announces `address` to the members and to `peers` while they may not know it. Runs until it
    /// is dropped.
    pub(crate) async fn announce_address(self: Arc<Self>, address: String, peers: Vec<String>) {
        let peers: Vec<_> =
            peers.iter().filter_map(|peer| self.peers.calls_to_any_member(peer).ok()).collect();
        let request = AnnounceRequest { id: self.member, address };
        while self.check_running().is_ok() {
            let (own, others): (Vec<_>, Vec<_>) =
                self.members().into_iter().partition(|(id, _)| *id == self.member);
            // The leader can have a later address than the log of this member.
            let has_contact = self.is_leader() || self.has_leader_contact.load(Ordering::Relaxed);
            if !has_contact || own.iter().any(|(_, member)| member.address != request.address) {
                let others = others.iter().filter_map(|(id, member)| self.peers.calls(*id, member).ok());
                let calls = others.chain(peers.clone()).map(|calls| calls.unary(request.clone()));
                // Failures are expected: addresses are old, or members do not know the call.
                _ = tokio::time::timeout(TIMEOUT, join_all(calls)).await;
            }
            self.environment.clock.sleep(INTERVAL).await;
        }
    }

    /// Answers the announcement of another member.
    pub(crate) async fn receive_address(
        self: Arc<Self>,
        AnnounceRequest { id, address }: AnnounceRequest,
    ) -> Result<AnnounceResponse, Status> {
        if let Some((_, member)) = self.members().iter().find(|(known, _)| *known == id && id != self.member)
        {
            self.peers.set_announced(id, address);
            // Replaces the connection if the address has changed.
            _ = self.peers.calls(id, member);
        }
        Ok(AnnounceResponse {})
    }
}
