//! Log events, as a `tracing` subscriber receives them.

use std::{collections::BTreeMap, fmt::Debug, sync::Once, time::Duration};

use leasehold_coordination::{Locks, Node, TokioClock};
use leasehold_core::Store;
use leasehold_memory::Memory;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    span,
};

use crate::support::*;

#[derive(Clone, Debug, Default)]
struct Fields(BTreeMap<&'static str, String>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}

/// Sends the fields of each warning to the tests. There is one subscriber for the whole process,
/// because leases are renewed on a separate thread.
struct Warnings;

static RECEIVERS: Mutex<Vec<mpsc::UnboundedSender<Fields>>> = Mutex::new(Vec::new());

/// Returns all further warnings, including those of other tests.
fn warnings() -> mpsc::UnboundedReceiver<Fields> {
    static SUBSCRIBE: Once = Once::new();
    SUBSCRIBE.call_once(|| {
        tracing::subscriber::set_global_default(Warnings).unwrap();
        // An event that another test has reached during that call would stay disabled.
        tracing::callsite::rebuild_interest_cache();
    });
    let (sender, receiver) = mpsc::unbounded_channel();
    RECEIVERS.lock().push(sender);
    receiver
}

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        RECEIVERS.lock().retain(|test| test.send(fields.clone()).is_ok());
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[tokio::test]
async fn renewal_failure_is_reported_before_the_lease_is_lost() {
    let mut warnings = warnings();
    let (probe, clock, _store, leases) = world("a").await;
    let lease = take(&leases, "watched").await;
    let mut next = async || loop {
        let Fields(fields) = warnings.recv().await.unwrap();
        if fields.get("lease").is_some_and(|lease| lease == "\"watched\"") {
            return fields;
        }
    };
    probe.all_puts(Some(Fault::Refused));
    clock.advance(TTL / 2);
    let failing = next().await;
    assert!(lease.is_valid(), "there is time to act");
    assert!(failing["message"].contains("renewal failed"), "{failing:?}");
    assert_eq!((&*failing["token"], &*failing["remaining"]), ("1", "4.9s"), "{failing:?}");
    assert!(failing["error"].contains("the store is unavailable"), "{failing:?}");
    clock.advance(TTL);
    let lost = next().await;
    assert!(lost["message"].contains("lease lost") && !lease.is_valid(), "{lost:?}");
}

#[tokio::test(start_paused = true)]
async fn wait_for_a_lock_of_the_own_process_is_reported_once() {
    let mut warnings = warnings();
    let store = Store::new(Memory::new()).with_clock(TokioClock::new());
    let connect = |name| Locks::connect(store.clone(), Node::new(name).unwrap());
    let (holder, other) = (connect("a").await.unwrap(), connect("b").await.unwrap());
    let _held = holder.exclusive("twice").await.unwrap();
    for (locks, seconds, expected) in [(&other, 60, 0), (&holder, 5, 0), (&holder, 60, 1)] {
        assert!(locks.exclusive("twice").within(Duration::from_secs(seconds)).await.unwrap().is_none());
        let logged = std::iter::from_fn(|| warnings.try_recv().ok());
        let of_lock =
            logged.filter(|Fields(fields)| fields.get("lock").is_some_and(|lock| lock == "\"twice\""));
        assert_eq!(of_lock.count(), expected, "{locks:?} after {seconds} s");
    }
}
