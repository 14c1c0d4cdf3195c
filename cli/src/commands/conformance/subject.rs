//! Opens the store of a URL as the subject of the suite.

use leasehold::{Capability, Stack, safety::InternalFolder};
use leasehold_conformance::Subject;
use leasehold_fault_proxy::{FaultProxy, Rates, RequestMatcher};
use tokio::net;

use crate::{exit::CliError, store::open_or_create};

/// The fraction of puts whose response the proxy drops.
const LOST_RESPONSES: f64 = 0.5;

/// Returns the store as the subject of the suite.
///
/// Each case opens the store several times, as separate processes do. That is impossible for
/// `mem:`, where each opening creates another store, and wrong for a stack that is only consistent
/// for the users of one handle. Their cases share one handle.
///
/// The command has only the adapters of Leasehold, whose own tests lose responses.
pub(super) async fn open(url: &str) -> Result<Subject, CliError> {
    let url = &without_nested_check(url);
    let stack = Stack::from_url(url)?;
    let store = open_or_create(url).await?;
    if stack.stores().contains(&"mem:") || !store.capabilities().supports(Capability::Linearizable) {
        return Ok(Subject::shared(store).trusting_outcomes());
    }
    let url = url.to_owned();
    // The first handle is linearizable, so `latest` changes the others only with `--latest`.
    let open = move || {
        let url = url.clone();
        async move { Ok(leasehold::open(&url).await?.latest()) }
    };
    Ok(Subject::shared_by(store.to_string(), open).trusting_outcomes())
}

/// Adds handles that reach the server through a proxy, which drops responses.
///
/// The proxy must read the requests. So this changes nothing unless `url` is a bucket whose
/// endpoint has no TLS.
pub(super) async fn with_lost_responses(subject: Subject, url: &str) -> Subject {
    let url = without_nested_check(url);
    let Some((before, address, after)) = split_at_endpoint(&url) else { return subject };
    let Ok(addresses) = net::lookup_host(address).await else { return subject };
    for address in addresses {
        // A name such as `localhost` can have addresses on which the server does not listen.
        if net::TcpStream::connect(address).await.is_err() {
            continue;
        }
        let proxy = FaultProxy::start(address);
        // The test of the server is not the subject, so its responses arrive.
        let when = RequestMatcher::method("PUT").path_contains(InternalFolder::Conformance.name());
        proxy.random(0, Rates { when, lose_reply: LOST_RESPONSES, ..Rates::default() });
        let (before, after) = (before.to_owned(), after.to_owned());
        return subject.lossy(move || {
            let url = format!("{before}{}{after}", proxy.address());
            async move { Ok(leasehold::open(&url).await?.latest()) }
        });
    }
    subject
}

/// Lets the suite see what an S3 server does with nested keys, which the client would refuse.
fn without_nested_check(url: &str) -> String {
    if !url.starts_with("s3://") || url.contains("check_nested_keys=") {
        return url.to_owned();
    }
    format!("{url}{}check_nested_keys=false", if url.contains('?') { '&' } else { '?' })
}

/// Returns `HOST:PORT` of an endpoint without TLS, with the parts of the URL around it.
fn split_at_endpoint(url: &str) -> Option<(&str, &str, &str)> {
    const PARAMETER: &str = "endpoint=http://";
    // The name of a bucket cannot be part of the address of the proxy.
    if !url.starts_with("s3://") && !url.starts_with("r2://") || url.contains("path_style=false") {
        return None;
    }
    let (before, rest) = url.split_at(url.find(PARAMETER)? + PARAMETER.len());
    let (address, after) = rest.split_at(rest.find(['/', '&']).unwrap_or(rest.len()));
    Some((before, address, after))
}

#[cfg(test)]
mod tests {
    use super::split_at_endpoint;

    #[test]
    fn only_endpoints_without_tls_are_split() {
        let parts = split_at_endpoint("s3://b?endpoint=http://host:9000&region=r");
        assert_eq!(parts, Some(("s3://b?endpoint=http://", "host:9000", "&region=r")));
        for url in ["s3://b", "s3://b?endpoint=https://host:9000", "fs:endpoint=http://host:9000"] {
            assert_eq!(split_at_endpoint(url), None);
        }
    }
}
