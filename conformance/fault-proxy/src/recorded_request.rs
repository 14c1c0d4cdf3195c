//! Records the requests of clients.

use std::collections::VecDeque;
use std::time::Duration;

use http::request::Parts;
use http::{HeaderMap, Method};

use crate::fault::Fault;
use crate::request_matcher::RequestMatcher;

/// The number of recorded requests. The proxy only counts older ones.
pub const REQUESTS_KEPT: usize = 16_384;

/// A request that has arrived at the proxy.
#[derive(Debug, Clone)]
pub struct RecordedRequest {
    /// The method.
    pub method: Method,
    /// The percent-encoded path.
    pub path: String,
    /// The percent-encoded query.
    pub query: Option<String>,
    /// The headers.
    pub headers: HeaderMap,
    /// The time from the start of the proxy until the headers arrived, on the clock of tokio.
    pub at: Duration,
    /// The fault that the proxy selected.
    pub fault: Fault,
}

impl RecordedRequest {
    pub(crate) fn new(head: &Parts, at: Duration, fault: Fault) -> Self {
        Self {
            method: head.method.clone(),
            path: head.uri.path().to_owned(),
            query: head.uri.query().map(str::to_owned),
            headers: head.headers.clone(),
            at,
            fault,
        }
    }
}

/// The last [`REQUESTS_KEPT`] requests, and the number of all requests.
#[derive(Debug, Default)]
pub(crate) struct RequestLog {
    recent: VecDeque<RecordedRequest>,
    count: usize,
}

impl RequestLog {
    pub(crate) fn push(&mut self, request: RecordedRequest) {
        if self.recent.len() == REQUESTS_KEPT {
            self.recent.pop_front();
        }
        self.recent.push_back(request);
        self.count += 1;
    }

    pub(crate) fn recent(&self) -> Vec<RecordedRequest> {
        self.recent.iter().cloned().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn count_matching(&self, matcher: &RequestMatcher) -> usize {
        assert!(
            self.count == self.recent.len(),
            "only the last {REQUESTS_KEPT} requests are recorded; call forget() before those to count"
        );
        let matches = |request: &&RecordedRequest| {
            matcher.matches_parts(&request.method, &request.path, request.query.as_deref(), &request.headers)
        };
        self.recent.iter().filter(matches).count()
    }
}
