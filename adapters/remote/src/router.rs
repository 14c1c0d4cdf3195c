//! Chooses the server for each call.

use std::time::Duration;

use leasehold_core::Backoff;

/// The number of failures in a row after which a server is avoided.
const MAX_FAILURES: u32 = 5;
/// How long it is avoided. The time doubles after each further failure.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// A call that ends without a response after this time counts as many failures, because each
/// further attempt would delay a call as long.
pub(crate) const SLOW_FAILURE: Duration = Duration::from_secs(1);
const SLOW_FAILURE_COUNT: u32 = MAX_FAILURES + 4;
/// After this time, a measured latency counts half.
const HALF_LIFE: Duration = Duration::from_secs(10);
/// The number of first calls that prefer a server that has responded. Another one can hang, and a
/// short-lived client gains nothing from measuring it.
const FIRST_CALLS: u32 = 8;

/// How a client with several servers chooses one for each call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Routing {
    /// Of two random servers, the one that should respond first: the average latency is multiplied
    /// by the number of calls in flight.
    #[default]
    LowestLatency,
    /// Of two random servers, the one with fewer calls in flight.
    LeastLoaded,
    /// One after the other.
    RoundRobin,
}

/// The state of all servers. It has no clock and no connections: callers report the results of
/// their calls.
///
/// It prefers servers in the zone of the client. A server that has failed five times in a row is
/// avoided for a second, and then tried by one call. After one slow failure, it is avoided for 16
/// seconds. If all servers are avoided, the one that is tried next is chosen, so there is always a
/// choice.
#[derive(Debug)]
pub(crate) struct Router {
    servers: Vec<ServerState>,
    routing: Routing,
    zone: Option<String>,
    turn: usize,
    /// The number of calls that have started.
    started: u32,
    /// The server that performs the writes of all, if there is one.
    leader: Option<usize>,
}

#[derive(Debug, Default)]
struct ServerState {
    /// Known after the first connection.
    zone: Option<String>,
    calls: u32,
    /// The average latency in seconds. 0 before the first call, so that each server is tried.
    latency: f64,
    measured_at: Duration,
    /// The number of failures in a row.
    failures: u32,
    /// No call uses the server before this time, if it has failed too often.
    avoided_until: Duration,
}

/// How a call has ended for the router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallResult {
    /// The server has responded, if only with an error.
    Responded,
    Failed,
    /// The caller did not wait for the response.
    Dropped,
}

impl Router {
    pub(crate) fn new(servers: usize, routing: Routing, zone: Option<String>) -> Self {
        Self {
            servers: (0..servers).map(|_| ServerState::default()).collect(),
            routing,
            zone,
            turn: 0,
            started: 0,
            leader: None,
        }
    }

    /// Returns the index of the server for the next call.
    ///
    /// `failed` is the server that has just failed for this call. Another one is preferred.
    pub(crate) fn choose(&mut self, now: Duration, random: u64, failed: Option<usize>) -> usize {
        if let [_] = self.servers.as_slice() {
            return 0;
        }
        let is_usable = |index: &usize| self.is_usable(*index, now, failed);
        let mut candidates: Vec<usize> = (0..self.servers.len()).filter(is_usable).collect();
        let is_near = |index: &usize| self.zone.is_some() && self.servers[*index].zone == self.zone;
        if candidates.iter().any(is_near) {
            candidates.retain(is_near);
        }
        let has_responded = |index: &usize| self.servers[*index].latency > 0.0;
        let is_new =
            self.started < FIRST_CALLS && self.routing == Routing::LowestLatency && self.zone.is_none();
        if is_new && candidates.iter().any(has_responded) {
            candidates.retain(has_responded);
        }
        let count = candidates.len();
        match count {
            0 => {
                let others = (0..self.servers.len()).filter(|index| failed != Some(*index));
                others.min_by_key(|index| self.servers[*index].avoided_until).expect("there are two servers")
            }
            1 => candidates[0],
            _ if self.routing == Routing::RoundRobin => {
                self.turn = self.turn.wrapping_add(1);
                candidates[self.turn % count]
            }
            _ => {
                // Two random choices avoid that all clients use the same server.
                let one = random as usize % count;
                let other = (one + 1 + (random >> 32) as usize % (count - 1)) % count;
                let (one, other) = (candidates[one], candidates[other]);
                if self.cost(other) < self.cost(one) { other } else { one }
            }
        }
    }

    /// Returns the index of the server for the next write. This is the leader, if it is known.
    pub(crate) fn choose_for_write(&mut self, now: Duration, random: u64, failed: Option<usize>) -> usize {
        match self.leader.filter(|leader| self.is_usable(*leader, now, failed)) {
            Some(leader) => leader,
            None => self.choose(now, random, failed),
        }
    }

    /// Reports whether a server has performed a write itself.
    pub(crate) fn set_leader(&mut self, index: usize, is_leader: bool) {
        if is_leader {
            self.leader = Some(index);
        } else {
            self.leader.take_if(|leader| *leader == index);
        }
    }

    fn is_usable(&self, index: usize, now: Duration, failed: Option<usize>) -> bool {
        let server = &self.servers[index];
        failed != Some(index) && (server.failures < MAX_FAILURES || now >= server.avoided_until)
    }

    fn cost(&self, index: usize) -> f64 {
        let server = &self.servers[index];
        match self.routing {
            Routing::LowestLatency => server.latency * f64::from(server.calls + 1),
            Routing::LeastLoaded | Routing::RoundRobin => f64::from(server.calls),
        }
    }

    /// Reports the start of a call. The caller then calls [`finish`](Self::finish).
    pub(crate) fn start(&mut self, index: usize, now: Duration) {
        self.started = self.started.saturating_add(1);
        let server = &mut self.servers[index];
        server.calls += 1;
        if server.failures >= MAX_FAILURES {
            // Only this call tries the server.
            server.avoided_until = now + pause(server.failures);
        }
    }

    /// Reports the end of a call that took `latency`.
    pub(crate) fn finish(&mut self, index: usize, result: CallResult, now: Duration, latency: Duration) {
        let server = &mut self.servers[index];
        server.calls -= 1;
        match result {
            CallResult::Responded => {
                let age = now.saturating_sub(server.measured_at).as_secs_f64() / HALF_LIFE.as_secs_f64();
                // Calls in quick succession count little, so that one slow call changes little.
                let weight = if server.latency == 0.0 { 1.0 } else { (1.0 - (-age).exp2()).max(0.01) };
                server.latency += weight * (latency.as_secs_f64() - server.latency);
                server.measured_at = now;
                server.failures = 0;
            }
            CallResult::Dropped if latency < SLOW_FAILURE => {}
            // A caller with a short time limit drops its call before the connection fails.
            CallResult::Failed | CallResult::Dropped => {
                // Otherwise each write would wait for it until it is avoided.
                self.leader.take_if(|leader| *leader == index);
                server.failures = server.failures.saturating_add(1);
                if latency >= SLOW_FAILURE {
                    server.failures = server.failures.max(SLOW_FAILURE_COUNT);
                }
                server.avoided_until = now + pause(server.failures);
            }
        }
    }

    /// Sets the zone of a server, as the server has reported it.
    pub(crate) fn set_zone(&mut self, index: usize, zone: &str) {
        self.servers[index].zone = Some(zone.to_owned()).filter(|zone| !zone.is_empty());
    }
}

fn pause(failures: u32) -> Duration {
    PAUSES.delay(failures.saturating_sub(MAX_FAILURES))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const MILLISECOND: Duration = Duration::from_millis(1);

    fn fail(router: &mut Router, index: usize, times: u32, now: Duration) {
        for _ in 0..times {
            router.start(index, now);
            router.finish(index, CallResult::Failed, now, MILLISECOND);
        }
    }

    /// Starts a call on the chosen server.
    fn start(router: &mut Router, now: Duration) -> usize {
        let index = router.choose(now, fastrand::u64(..), None);
        router.start(index, now);
        index
    }

    /// Returns how many of 1,000 calls each server receives. `latency` is that of each server.
    fn distribute<const N: usize>(router: &mut Router, now: Duration, latency: [Duration; N]) -> [u32; N] {
        let mut received = [0; N];
        for _ in 0..1_000 {
            let index = start(router, now);
            received[index] += 1;
            router.finish(index, CallResult::Responded, now, latency[index]);
        }
        received
    }

    #[test]
    fn round_robin_uses_servers_evenly() {
        let mut router = Router::new(4, Routing::RoundRobin, None);
        assert_eq!(distribute(&mut router, SECOND, [SECOND; 4]), [250; 4]);
    }

    #[test]
    fn lowest_latency_prefers_the_fast_server_until_it_is_busy() {
        let mut router = Router::new(2, Routing::LowestLatency, None);
        let received = distribute(&mut router, SECOND, [100 * MILLISECOND, MILLISECOND]);
        assert!(received[0] < 10, "{received:?}");
        (0..300).for_each(|_| _ = start(&mut router, SECOND));
        assert_eq!(router.servers[0].calls, 2);
    }

    #[test]
    fn first_calls_use_the_server_that_has_responded() {
        let mut router = Router::new(3, Routing::LowestLatency, None);
        router.start(1, SECOND);
        router.finish(1, CallResult::Responded, SECOND, MILLISECOND);
        assert_ne!(router.choose(SECOND, 0, Some(1)), 1);
        assert!((1..FIRST_CALLS).all(|_| start(&mut router, SECOND) == 1));
        assert_ne!(start(&mut router, SECOND), 1);
    }

    #[test]
    fn least_loaded_prefers_the_idle_server() {
        let mut router = Router::new(2, Routing::LeastLoaded, None);
        (0..100).for_each(|_| _ = start(&mut router, SECOND));
        assert_eq!(router.servers[0].calls, 50);
    }

    #[test]
    fn own_zone_is_preferred_while_it_works() {
        let mut router = Router::new(3, Routing::LeastLoaded, Some("a".into()));
        (0..3).for_each(|index| router.set_zone(index, ["b", "a", ""][index]));
        assert_eq!(distribute(&mut router, SECOND, [SECOND; 3]), [0, 1_000, 0]);
        fail(&mut router, 1, 5, SECOND);
        assert_eq!(distribute(&mut router, SECOND, [SECOND; 3])[1], 0);
    }

    #[test]
    fn failing_server_is_avoided_and_tried_by_one_call() {
        let mut router = Router::new(2, Routing::RoundRobin, None);
        fail(&mut router, 0, 5, SECOND);
        assert_eq!(distribute(&mut router, SECOND, [SECOND; 2]), [0, 1_000]);
        let later = 2 * SECOND;
        let chosen: Vec<_> = (0..4).map(|_| start(&mut router, later)).collect();
        assert_eq!(chosen.iter().filter(|index| **index == 0).count(), 1);
        router.finish(0, CallResult::Responded, later, SECOND);
        assert_eq!(distribute(&mut router, later, [SECOND; 2]), [500; 2]);
    }

    #[test]
    fn frozen_server_is_avoided_after_one_call() {
        for result in [CallResult::Failed, CallResult::Dropped] {
            let mut router = Router::new(2, Routing::RoundRobin, None);
            for (latency, calls) in [(MILLISECOND, 500), (3 * SECOND, 0)] {
                router.start(0, SECOND);
                router.finish(0, result, 4 * SECOND, latency);
                assert_eq!(distribute(&mut router, 19 * SECOND, [SECOND; 2])[0], calls);
            }
            assert_eq!(distribute(&mut router, 20 * SECOND, [SECOND; 2]), [500; 2]);
        }
    }

    #[test]
    fn leader_receives_the_writes_until_it_fails_or_is_replaced() {
        let mut router = Router::new(3, Routing::RoundRobin, None);
        router.set_leader(1, true);
        router.set_leader(2, false);
        let choose = |router: &mut Router, failed| router.choose_for_write(SECOND, 0, failed);
        assert_eq!([(); 3].map(|()| choose(&mut router, None)), [1; 3]);
        assert_ne!(choose(&mut router, Some(1)), 1);
        fail(&mut router, 1, 1, SECOND);
        assert_ne!([(); 2].map(|()| choose(&mut router, None)), [1; 2]);
        router.set_leader(0, true);
        assert_eq!([(); 2].map(|()| choose(&mut router, None)), [0; 2]);
        router.set_leader(0, false);
        assert_ne!([(); 2].map(|()| choose(&mut router, None)), [0; 2]);
    }

    #[test]
    fn there_is_always_a_choice() {
        let mut router = Router::new(2, Routing::LowestLatency, None);
        fail(&mut router, 0, 9, SECOND);
        fail(&mut router, 1, 5, SECOND);
        assert_eq!(router.choose(SECOND, 0, None), 1);
        assert_eq!(router.choose(SECOND, 0, Some(1)), 0);
        assert_eq!(Router::new(1, Routing::LowestLatency, None).choose(SECOND, 0, Some(0)), 0);
    }
}
