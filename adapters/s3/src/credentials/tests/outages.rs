//! Tests of sources that fail for a while. A process that waits continues after a retryable error.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use aws_credential_types::provider::{
    ProvideCredentials, SharedCredentialsProvider, error::CredentialsError, future,
};
use leasehold_conformance::AdvancedClock;
use leasehold_core::{Environment, ErrorKind};
use leasehold_testkit::CapturedLog;
use tokio::time::Instant;
use tracing::Level;

use super::{CONTAINER, INSTANCE, KEY, ROLE, SSO, WEB_IDENTITY, machine::Machine, services::Fault};
use crate::credentials::{CachedCredentials, CredentialProvider};

const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// Returns the variables and the config file for each source that sends requests.
fn sources() -> [(&'static str, String); 6] {
    [
        (WEB_IDENTITY, String::new()),
        (CONTAINER, String::new()),
        (INSTANCE, String::new()),
        ("", format!("[default]\n{SSO}")),
        ("", format!("[default]\n{ROLE}\nsource_profile = default\n{KEY}")),
        (INSTANCE, format!("[default]\n{ROLE}\ncredential_source = Ec2InstanceMetadata")),
    ]
}

#[tokio::test]
async fn outage_of_any_service_is_retryable_and_logged_once() {
    let mut machine = Machine::new().await;
    for (variables, config) in sources() {
        machine.configure(variables, &config);
        let clock = AdvancedClock::default();
        let cache =
            CachedCredentials::new(CredentialProvider::Chain(machine.chain(None)), clock.environment());
        let log = CapturedLog::start(Level::WARN);
        for fault in [408, 429, 500, 503]
            .map(|status| Fault::Status(status, ""))
            .into_iter()
            .chain([Fault::Disconnect])
        {
            *machine.services.fault.lock() = Some(fault);
            let error = cache.get().await.unwrap_err();
            assert!(error.is_retryable(), "{variables} {config} {fault:?}: {error}");
            clock.advance(Duration::from_secs(4));
        }
        *machine.services.fault.lock() = None;
        let credentials = cache.get().await.unwrap();
        assert_eq!(log.text().lines().count(), 1, "{}", log.text());

        // The bucket rejects the credentials during the next outage.
        *machine.services.fault.lock() = Some(Fault::Disconnect);
        assert!(cache.replace(&credentials).await.unwrap_err().is_retryable());
        assert_eq!(log.text().lines().count(), 2, "{}", log.text());
    }
}

#[tokio::test]
async fn response_decides_whether_a_failure_is_retryable() {
    let mut machine = Machine::new().await;
    for (variables, fault, at_first, in_renewal) in [
        (WEB_IDENTITY, Fault::Status(400, "IDPCommunicationError"), true, true),
        (WEB_IDENTITY, Fault::Status(400, "Throttling"), true, true),
        (WEB_IDENTITY, Fault::Status(400, "ExpiredTokenException"), false, true),
        (WEB_IDENTITY, Fault::Status(200, ""), false, true),
        (WEB_IDENTITY, Fault::Status(400, "InvalidIdentityToken"), true, true),
        (WEB_IDENTITY, Fault::Status(403, "AccessDenied"), false, false),
        (CONTAINER, Fault::Status(404, ""), false, true),
        (CONTAINER, Fault::Status(403, ""), false, false),
        (INSTANCE, Fault::Status(404, ""), false, true),
        (INSTANCE, Fault::Status(403, ""), false, true),
    ] {
        machine.configure(variables, "");
        *machine.services.fault.lock() = Some(fault);
        for (is_renewal, is_retryable) in [(false, at_first), (true, in_renewal)] {
            let error = machine.chain(None).load(is_renewal).await.unwrap_err();
            assert_eq!(error.is_retryable(), is_retryable, "{variables} {fault:?} {is_renewal}: {error}");
            assert!(!format!("{error:?}").contains("hush"), "{error:?}");
        }
    }
}

#[tokio::test]
async fn silent_metadata_service_is_an_outage_only_on_ec2() {
    let mut machine = Machine::new().await;
    machine.configure(INSTANCE, "");
    let mut service = machine.profile(None).metadata_service().unwrap();
    assert_eq!(service.region(&machine.network, &Environment::default()).await.unwrap(), "eu-north-1");
    // As without a configured endpoint.
    service.is_expected = false;
    *machine.services.fault.lock() = Some(Fault::Disconnect);
    assert!(service.load(&machine.network, false).await.unwrap().is_none());
    assert!(service.load(&machine.network, true).await.unwrap_err().into_error(&"it", true).is_retryable());
    *machine.services.fault.lock() = Some(Fault::Status(503, ""));
    assert!(service.load(&machine.network, false).await.unwrap_err().is_overload());
}

#[tokio::test]
async fn missing_file_is_retryable_after_a_success() {
    let mut machine = Machine::new().await;
    let key = r#"{"Version": 1, "AccessKeyId": "A", "SecretAccessKey": "B", "Expiration": "2099-01-01T02:00:00+02:00"}"#;
    machine.write("output", key);
    for (variables, config, file) in
        [(WEB_IDENTITY, "", "web"), ("", "[default]\ncredential_process = cat {home}/output", "output")]
    {
        machine.configure(variables, config);
        let clock = AdvancedClock::default();
        let new_cache =
            || CachedCredentials::new(CredentialProvider::Chain(machine.chain(None)), clock.environment());
        let cache = new_cache();
        cache.get().await.unwrap();
        fs::remove_file(machine.home.path().join(file)).unwrap();
        clock.advance_wall(CENTURY);
        assert_eq!(cache.get().await.unwrap_err().kind(), ErrorKind::Unavailable);
        assert_eq!(new_cache().get().await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    }
}

/// A provider that fails, and counts its calls.
#[derive(Debug)]
struct FailingProvider(Arc<AtomicU32>);

impl ProvideCredentials for FailingProvider {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        self.0.fetch_add(1, Ordering::Relaxed);
        future::ProvideCredentials::ready(Err(CredentialsError::provider_error("it is down")))
    }
}

#[tokio::test]
async fn failing_provider_is_called_less_and_less_often() {
    let (clock, calls) = (AdvancedClock::default(), Arc::new(AtomicU32::new(0)));
    let provider = CredentialProvider::Sdk(SharedCredentialsProvider::new(FailingProvider(calls.clone())));
    let cache = CachedCredentials::new(provider, clock.environment());
    // Ten requests a second, for two periods of 15 s.
    for expected in [9, 4] {
        for _ in 0..150 {
            cache.get().await.unwrap_err();
            clock.advance(Duration::from_millis(100));
        }
        assert_eq!(calls.swap(0, Ordering::Relaxed), expected);
    }
}

#[derive(Debug)]
struct StuckProvider;

impl ProvideCredentials for StuckProvider {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(std::future::pending())
    }
}

#[tokio::test(start_paused = true)]
async fn stuck_provider_is_retryable_after_a_pause() {
    let (clock, start) = (AdvancedClock::default(), Instant::now());
    let provider = CredentialProvider::Sdk(SharedCredentialsProvider::new(StuckProvider));
    let cache = CachedCredentials::new(provider, clock.environment());
    for (pause, waited) in [(0, 30), (0, 30), (60, 60)] {
        clock.advance(Duration::from_secs(pause));
        assert!(cache.get().await.unwrap_err().is_retryable());
        assert_eq!(start.elapsed().as_secs(), waited);
    }
}
