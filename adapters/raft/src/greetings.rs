//! Members greet each other, so that a process with the wrong directory stops.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::stream::{FuturesUnordered, StreamExt};
use leasehold_core::{Error, ErrorKind, Result};
use leasehold_grpc::Calls;
use tonic::Status;

use crate::{
    group::Group, incarnations::Refusal, log_end::LogEnd, messages::Greeting, recovery::RecoveryRecord,
};

/// The time between two greetings.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for a greeting.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

impl Group {
    /// Asks `peers`, and the processes at the addresses of all members, whether this one can start.
    ///
    /// # Errors
    /// Returns [`Unavailable`](ErrorKind::Unavailable) if a response shows that it must not.
    pub(crate) async fn check_start(&self, peers: &[String]) -> Result<()> {
        // The member's own address is included, because another process can run there.
        let members = self.members().into_iter().map(|(_, member)| member.address);
        let mut addresses: Vec<_> = members.chain(peers.iter().cloned()).collect();
        addresses.sort_unstable();
        addresses.dedup();
        let calls = addresses.iter().filter_map(|address| self.peers.calls_to_any_member(address).ok());
        // If the others recorded a clone that is refused, they would refuse the original, too.
        self.greet(calls.collect(), Greeting { sender: None, ..self.incarnations.greeting() }).await
    }

    /// Greets the other members regularly, and stores what they report. Stops this member if it
    /// must not run.
    pub(crate) async fn greet_regularly(self: Arc<Self>, log_end: Arc<LogEnd>) {
        let mut stored = self.incarnations.greeting().seen;
        while self.check_running().is_ok() {
            self.incarnations.set_position(log_end.position().await);
            let others: Vec<_> = self.members().into_iter().filter(|(id, _)| *id != self.member).collect();
            let calls = others.iter().filter_map(|(id, member)| self.peers.last_calls(*id, member).ok());
            if let Err(error) = self.greet(calls.collect(), self.incarnations.greeting()).await {
                return self.stop_with(error).await;
            }
            let ids: Vec<_> = others.iter().map(|(id, _)| *id).collect();
            self.incarnations.save(&self.state, &ids, &mut stored).await;
            self.environment.clock.sleep(INTERVAL).await;
        }
    }

    /// Answers the greeting of another process.
    pub(crate) async fn answer_greeting(self: Arc<Self>, greeting: Greeting) -> Result<Greeting, Status> {
        if greeting.group != self.id {
            leasehold_core::metric!(Counter, "leasehold_refusals_total", "reason" => "group").increment(1);
            tracing::warn!(
                "a member of another cluster calls this address, so clients can reach two different stores; \
                 compare `leasehold node status` on all members"
            );
        }
        if let Err(refusal) = self.receive_greeting(&greeting, false) {
            self.stop_with(self.refuse(refusal).await).await;
        }
        self.check_running().map_err(|error| Status::unavailable(error.message()))?;
        Ok(self.incarnations.greeting())
    }

    async fn greet(&self, receivers: Vec<Calls>, greeting: Greeting) -> Result<()> {
        let responses: FuturesUnordered<_> =
            receivers.into_iter().map(|calls| calls.unary(greeting.clone())).collect();
        let mut responses = pin!(responses.take_until(tokio::time::sleep(TIMEOUT)));
        let mut refusal = None;
        while let Some(response) = responses.next().await {
            // Failures are expected: members are down, or do not know the call.
            let Ok(response) = response else { continue };
            match self.receive_greeting(&response, true) {
                // A duplicate can also be old. The advice for that would remove the running member.
                Err(Refusal::OldDirectory) => refusal = Some(Refusal::OldDirectory),
                Err(refusal) => return Err(self.refuse(refusal).await),
                Ok(()) => {}
            }
        }
        refusal.map_or(Ok(()), |refusal| Err(refusal.explain(&self.name)))
    }

    fn receive_greeting(&self, greeting: &Greeting, is_response: bool) -> Result<(), Refusal> {
        if let Some(sender) = greeting.sender.filter(|_| greeting.group == self.id) {
            self.peers.formats().set(sender.member, greeting.format);
        }
        self.incarnations.receive(greeting, is_response)
    }

    /// Returns the error with which this member stops. First stores that its cluster was replaced.
    async fn refuse(&self, refusal: Refusal) -> Error {
        // Otherwise the old members could form their cluster again while the new one is down.
        if refusal == Refusal::FormerGroup
            && let Err(error) = RecoveryRecord::set_replaced(&self.state).await
        {
            tracing::error!(%error, "state/recovery cannot be written; never start this directory again");
        }
        refusal.explain(&self.name)
    }
}

impl Refusal {
    /// Returns the error with which the member `name` stops.
    pub(crate) fn explain(self, name: &str) -> Error {
        let message = match self {
            Self::Duplicate => {
                "another process runs as this member, with a clone of its directory; to add a \
                                   member, use another `name` and a new `directory`"
                    .to_owned()
            }
            Self::OldDirectory => format!(
                "the directory of {name} is older than the cluster has seen it, so it can lack votes and \
                 writes; use the current directory, or if that is lost, run `leasehold node remove FILE \
                 {name}` with the file of another member and start this one with a new `directory`"
            ),
            Self::FormerGroup => format!(
                "the cluster of {name} was replaced with `leasehold node recover`; keep this directory, and \
                 start the member with a new `directory` and the recovered member in `peers`"
            ),
        };
        // With this kind of error, clients change to another member.
        Error::new(ErrorKind::Unavailable, message)
    }
}
