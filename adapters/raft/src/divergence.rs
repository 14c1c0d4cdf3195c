//! Stops a member whose values differ from those of the majority.
//!
//! Consensus ensures equal logs. A bug or faulty hardware can still produce different values from
//! them. So members compare the checksums that their values had after the same log entry.

use std::sync::Arc;

use futures_util::future::join_all;
use leasehold_core::{Error, ErrorKind};
use tonic::Status;

use crate::{
    group::Group,
    messages::{ChecksumRequest, ChecksumResponse},
};

impl Group {
    /// Compares new checksums with those of the voters. Stops this member if a majority agrees on
    /// another one.
    pub(crate) async fn stop_after_divergence(self: Arc<Self>) {
        let mut compared = None;
        let index = loop {
            self.environment.clock.sleep(self.max_silence()).await;
            let latest = self.replica.checksums.lock().latest();
            let Some((index, own)) = latest.filter(|_| latest != compared) else { continue };
            match self.checksum_of_majority(index).await {
                Some(checksum) if checksum != own => break index,
                Some(_) => compared = latest,
                None => {}
            }
        };
        let message = format!(
            "the values of this member differ from those of the majority at log entry {index}; remove it \
             from the cluster, and let it join with a new directory"
        );
        // With this kind of error, clients change to another member.
        self.stop_with(Error::new(ErrorKind::Unavailable, message)).await;
    }

    /// Answers the question of another member.
    pub(crate) async fn report_checksum(
        self: Arc<Self>,
        ChecksumRequest { index }: ChecksumRequest,
    ) -> Result<ChecksumResponse, Status> {
        Ok(ChecksumResponse { checksum: self.replica.checksums.lock().get(index) })
    }

    /// Returns `None` unless a majority of the voters reports the same checksum for a log entry.
    async fn checksum_of_majority(&self, index: u64) -> Option<u32> {
        let voters = self.voters();
        let members = self.members().into_iter().filter(|(id, _)| voters.contains(id));
        let responses = members.map(|(id, member)| async move {
            if id == self.member {
                return self.replica.checksums.lock().get(index);
            }
            let calls = self.peers.last_calls(id, &member).ok()?;
            calls.unary(ChecksumRequest { index }).await.ok()?.checksum
        });
        majority(&join_all(responses).await)
    }
}

/// Returns the checksum in more than half of the responses.
fn majority(responses: &[Option<u32>]) -> Option<u32> {
    let checksums = || responses.iter().flatten().copied();
    checksums().find(|checksum| 2 * checksums().filter(|other| other == checksum).count() > responses.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_counts_voters_without_a_response() {
        assert_eq!(majority(&[Some(1), Some(2), Some(2)]), Some(2));
        assert_eq!(majority(&[Some(1), Some(2)]), None);
        assert_eq!(majority(&[None, None, Some(2)]), None);
    }
}
