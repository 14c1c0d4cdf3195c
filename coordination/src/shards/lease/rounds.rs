//! The background task of a node: lists the members, balances its shards, and waits for a change.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use leasehold_core::{Error, Result, Routine};
use tokio::sync::{Notify, watch};

use super::{
    balancer::Balancer,
    schedule::{Round, Schedule},
    search::Search,
};
use crate::{
    Node,
    membership::{Members, MembershipView, Removal, Remover},
    shards::failures::Failures,
    watch::ChangeWaiter,
};

/// Number of rounds in a row in which an idle node only reads the heartbeats of the known members.
/// A new member does not wait for the next list, because it can acquire parked shards.
const MAX_ROUNDS_WITHOUT_LIST: u32 = 59;

/// Balances the shards of this node until the coordinator is dropped or the node leaves.
pub(super) async fn run(balancer: Weak<Balancer>, removal: Removal) {
    let Some(mut rounds) = balancer.upgrade().map(|balancer| Rounds::new(&balancer, removal)) else { return };
    rounds.changes.subscribe().await;
    while rounds.next().await.is_some() {}
}

/// The state between two rounds.
struct Rounds {
    /// The task holds no strong reference while it waits, so that dropping the coordinator ends it.
    balancer: Weak<Balancer>,
    node: Node,
    members: Members,
    changes: ChangeWaiter,
    signals: watch::Receiver<()>,
    released: Arc<Notify>,
    failures: Failures,
    schedule: Schedule,
    remover: Remover,
    may_skip_list: bool,
    rounds_without_list: u32,
}

impl Rounds {
    fn new(balancer: &Arc<Balancer>, removal: Removal) -> Self {
        Self {
            balancer: Arc::downgrade(balancer),
            node: balancer.leases.node().clone(),
            members: balancer.members.clone(),
            changes: balancer.members.change_waiter(),
            signals: balancer.signal.subscribe(),
            released: balancer.changed.clone(),
            failures: Failures::default(),
            schedule: Schedule::new(balancer.ttl, balancer.parks),
            remover: Remover::new(balancer.leases.node().clone(), balancer.ttl, removal),
            may_skip_list: false,
            rounds_without_list: 0,
        }
    }

    /// Performs one round, and waits for the next. Returns `None` if the task must end.
    async fn next(&mut self) -> Option<()> {
        let environment = self.members.store().environment().clone();
        let view = Routine::mark(Some(Routine::Poll), self.read_members()).await;
        let listed_at = environment.clock.monotonic();
        let balancer = self.balancer.upgrade().filter(|balancer| balancer.is_balancing())?;
        let shortest_interval = environment.jitter(balancer.ttl.poll());
        let view = match view {
            Ok(view) => view,
            Err(error) => {
                self.failures.report(Err(error), &balancer.events);
                // The node keeps its shards. The next attempt may succeed.
                drop(balancer);
                environment.clock.sleep(shortest_interval).await;
                return Some(());
            }
        };
        let mut search = Search::start(&balancer, &view.members).await;
        let (missing, result) = (search.missing(&balancer), search.result());
        let round = Round {
            view: &view,
            listed_at,
            ended_at: environment.clock.monotonic(),
            missing,
            has_outage: result.as_ref().is_err_and(Error::is_outage),
            until_next_death: self.members.until_next_expiry(Duration::MAX),
            shortest_interval,
        };
        let next_round;
        (self.schedule, next_round) = self.schedule.after(&round);
        // A store that reports changes is no bucket, and its notifications need a list.
        self.may_skip_list = balancer.update_idle(missing == 0) && !self.changes.is_subscribed();
        self.failures.report(result, &balancer.events);
        drop(balancer);
        self.remover.remove(&self.members, &view, listed_at).await;
        self.wait(next_round, search).await
    }

    async fn read_members(&mut self) -> Result<MembershipView> {
        let skips_list =
            std::mem::take(&mut self.may_skip_list) && self.rounds_without_list < MAX_ROUNDS_WITHOUT_LIST;
        let confirmed = if skips_list { Box::pin(self.members.confirm(&self.node)).await } else { None };
        self.rounds_without_list = if confirmed.is_some() { self.rounds_without_list + 1 } else { 0 };
        match confirmed {
            Some(view) => Ok(view),
            None => self.members.list().await,
        }
    }

    /// Waits for a change or for the time `next_round`. Meanwhile, acquires leases as they expire.
    async fn wait(&mut self, next_round: Duration, mut search: Search) -> Option<()> {
        let clock = self.members.store().environment().clock.clone();
        loop {
            let (now, expiry) = (clock.monotonic(), search.next_expiry().filter(|time| *time < next_round));
            let expired = async { clock.sleep(expiry.unwrap_or(now).saturating_sub(now)).await };
            tokio::select! {
                biased;
                () = self.released.notified() => break,
                signal = self.signals.changed() => return signal.ok(),
                () = expired, if expiry.is_some() => {}
                () = self.changes.pause(next_round.saturating_sub(now)) => return Some(()),
            }
            search.resume(&self.balancer.upgrade()?).await;
            // The next round tries the lease again, and reports the error.
            if search.result().is_err() {
                return Some(());
            }
        }
        // A node that this one does not know yet may have acquired a parked shard.
        self.may_skip_list = false;
        Some(())
    }
}
