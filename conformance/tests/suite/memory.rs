//! The suite on the in-memory store through layers that do not change values.

use std::time::Duration;

use leasehold_conformance::{Subject, conformance_tests};
use leasehold_core::Middleware;
use leasehold_layers::{FaultInjection, Metrics, Retry, Timeout};

fn namespace() -> Subject {
    Subject::memory().namespaced("tenant/7").expect("the namespace is a valid key")
}

fn metrics() -> Subject {
    Subject::memory().layered("metrics", |store| Ok(store.layer(Metrics::new())))
}

fn inactive_faults() -> Subject {
    Subject::memory().layered("inactive faults", |store| Ok(store.layer(FaultInjection::new())))
}

fn timeout() -> Subject {
    let timeout = Timeout::after(Duration::from_secs(60));
    Subject::memory().layered("timeout", move |store| Ok(store.layer(timeout.clone())))
}

fn retry() -> Subject {
    Subject::memory().layered("retry", |store| Ok(store.layer(Retry::new())))
}

fn middleware() -> Subject {
    struct Forward;
    impl Middleware for Forward {}
    Subject::memory().layered("middleware", |store| Ok(store.layer(Forward.into_layer())))
}

conformance_tests!(namespace_over_memory, namespace());
conformance_tests!(metrics_over_memory, metrics());
conformance_tests!(inactive_faults_over_memory, inactive_faults());
conformance_tests!(timeout_over_memory, timeout());
conformance_tests!(retry_over_memory, retry());
conformance_tests!(middleware_over_memory, middleware());
