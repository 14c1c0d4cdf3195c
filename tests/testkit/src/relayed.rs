//! Checks of a store whose connections break before a request or its response arrives.

use std::time::Duration;

use leasehold_conformance::{increment_counters, sum_counters};
use leasehold_core::Store;
use leasehold_fault_proxy::{Cut, Gate, TcpRelay, Until};

/// The number of increments. Set `LEASEHOLD_TEST_INCREMENTS` for more.
const INCREMENTS: usize = 3_000;

/// A store behind a relay, and the same store without one.
pub struct Relayed<S> {
    /// The relay that cuts connections.
    pub relay: TcpRelay,
    /// The handle whose calls pass through the relay.
    pub store: Store,
    /// The handle whose calls bypass the relay.
    pub direct: Store,
    /// The server, which runs until it is dropped.
    pub server: S,
}

impl<S> Relayed<S> {
    /// Checks that each increment counts once, while connections are cut with the chance `rate`.
    pub async fn check_increments_are_applied_once(&self, rate: f64) {
        let increments =
            std::env::var("LEASEHOLD_TEST_INCREMENTS").map_or(INCREMENTS, |text| text.parse().unwrap());
        let seed = crate::effort::seed();
        self.relay.random(seed, rate);
        let expected = increment_counters(&self.store, increments).await.unwrap();
        self.relay.random(seed, 0.0);
        self.relay.idle().await;
        println!("{} connections were cut", self.relay.cuts());
        assert!(self.relay.cuts() > 0);
        assert_eq!(sum_counters(&self.direct).await.unwrap(), expected);
    }

    /// Checks that a put whose response is lost returns the version that it has written.
    pub async fn check_lost_response_is_resolved(&self) {
        let gate = Gate::new();
        self.relay.script("the value", [Cut::LoseResponse(Until::Gate(gate.clone()))]);
        let applied = async {
            while self.direct.get("k").await.unwrap().is_none() {
                tokio::task::yield_now().await;
            }
            gate.open();
        };
        // A second copy of the write would conflict with the first one.
        let (version, ()) = tokio::join!(self.store.put("k", "the value").if_absent(), applied);
        assert_eq!(self.direct.head("k").await.unwrap().unwrap().version, version.unwrap());
        assert_eq!(self.relay.cuts(), 1);
    }

    /// Checks that the call after a slow cancelled one does not use the same silent connection.
    pub async fn check_silent_connection_is_replaced(&self) {
        self.store.put("k", "before").await.unwrap();
        let gate = Gate::new();
        self.relay.script("the value", [Cut::LoseResponse(Until::Gate(gate.clone()))]);
        // The renewal of a lease with a TTL of 5 s waits a little longer.
        let limit = async {
            gate.arrived(1).await;
            tokio::time::sleep(Duration::from_millis(1_200)).await;
        };
        tokio::select! {
            biased;
            () = limit => {}
            result = self.store.put("k", "the value").into_future() => panic!("not silent: {result:?}"),
        }
        // A keep-alive would need 10 s.
        let next = tokio::time::timeout(Duration::from_secs(7), self.store.put("other", "after")).await;
        next.expect("the call has another connection").unwrap();
    }

    /// Checks that a delayed copy of a put does not replace a later value.
    pub async fn check_late_put_is_refused(&self) {
        let gate = Gate::new();
        self.relay.script("the first", [Cut::DelayRequest(Until::Gate(gate.clone()))]);
        let first = self.store.put("k", "the first").await.unwrap();
        let second = self.store.put("k", "the second").await.unwrap();
        assert_ne!(first, second);
        gate.open();
        self.relay.idle().await;
        assert_eq!(self.direct.head("k").await.unwrap().unwrap().version, second);
        assert_eq!(self.relay.cuts(), 1);
    }
}
