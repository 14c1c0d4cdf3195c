//! Makes a sound S3 server look like one with a rare bug.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use http::header::{DATE, ETAG, IF_MATCH, IF_NONE_MATCH, LAST_MODIFIED, RANGE};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::upstream::{NoResponse, ReusedConnection};

/// The number of keys that a bug remembers. Beyond it, all are forgotten.
const MAX_KEYS: usize = 1024;

/// The number of different times of a key before a late freeze.
const TIMES_BEFORE_FREEZE: usize = 3;

/// The time without a put after which a key is idle.
const IDLE_TIME: Duration = Duration::from_secs(1);

/// A bug of a server, for [`FaultProxy::plant`](crate::FaultProxy::plant).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Bug {
    /// Applies a put although its `If-Match` has failed. The server must not verify signatures.
    IgnoresIfMatch,
    /// Works like [`IgnoresIfMatch`](Self::IgnoresIfMatch), but only for values of 128 bytes or
    /// more.
    IgnoresIfMatchUnlessSmall,
    /// Applies a put although its `If-None-Match` has failed. The server must not verify
    /// signatures.
    IgnoresIfNoneMatch,
    /// Acknowledges a put without a condition, but does not apply it.
    LosesWrite,
    /// Responds to a get with the value that the key had before.
    ReadsStaleValue,
    /// Changes one bit of the value in the response to a get.
    FlipsBit,
    /// Responds to a read with the first `Last-Modified` of the key.
    KeepsLastModified,
    /// Responds to a read with a `Last-Modified` of 1970.
    BackdatesValue,
    /// Responds to a read with a `Date` in the year 2100.
    PostdatesResponse,
    /// Advances the `Last-Modified` of a key twice, and then keeps it.
    FreezesLastModifiedLate,
    /// Applies all puts with the first `If-Match` that a key receives after a second without a put.
    /// The server must not verify signatures.
    RacesOnIdleKey,
    /// Responds with status 404 to a read of a key in which a segment starts with a dot.
    HidesDotKey,
    /// Responds with status 304 to a get with `If-None-Match`, although the value has changed.
    HidesChange,
}

/// A bug with the number of its chances so far.
#[derive(Debug)]
pub(crate) struct PlantedBug {
    bug: Bug,
    one_in: u64,
    chances: Mutex<u64>,
    /// Earlier responses for each path, oldest first.
    seen: Mutex<HashMap<String, Vec<Response<Bytes>>>>,
    /// The time of the last put of each path, and the `If-Match` that has ended its idle time.
    puts: Mutex<HashMap<String, (Instant, Option<HeaderValue>)>>,
}

impl PlantedBug {
    pub(crate) fn new(bug: Bug, one_in: u64) -> Self {
        Self { bug, one_in, chances: Mutex::default(), seen: Mutex::default(), puts: Mutex::default() }
    }

    /// Returns whether the bug can affect a request.
    pub(crate) fn applies_to(&self, head: &Parts) -> bool {
        let has = |name| head.headers.contains_key(name);
        // Lists and multipart uploads have a query.
        head.uri.query().is_none_or(str::is_empty)
            && match self.bug {
                Bug::IgnoresIfMatch | Bug::IgnoresIfMatchUnlessSmall => {
                    head.method == Method::PUT && has(IF_MATCH)
                }
                Bug::IgnoresIfNoneMatch => head.method == Method::PUT && has(IF_NONE_MATCH),
                Bug::LosesWrite => head.method == Method::PUT && !has(IF_MATCH) && !has(IF_NONE_MATCH),
                Bug::ReadsStaleValue | Bug::FlipsBit => head.method == Method::GET && !has(RANGE),
                Bug::RacesOnIdleKey => head.method == Method::PUT,
                Bug::HidesDotKey => {
                    matches!(head.method, Method::GET | Method::HEAD) && head.uri.path().contains("/.")
                }
                Bug::HidesChange => head.method == Method::GET && has(IF_NONE_MATCH),
                Bug::KeepsLastModified
                | Bug::BackdatesValue
                | Bug::PostdatesResponse
                | Bug::FreezesLastModifiedLate => head.method == Method::GET || head.method == Method::HEAD,
            }
    }

    /// Responds to a request to which the bug applies.
    pub(crate) async fn respond(
        &self,
        server: &ReusedConnection,
        mut head: Parts,
        body: Bytes,
    ) -> Result<Response<Bytes>, NoResponse> {
        if self.bug == Bug::LosesWrite && self.strikes() {
            let mut response = Response::new(Bytes::new());
            response.headers_mut().insert(ETAG, HeaderValue::from_static("\"lost\""));
            return Ok(response);
        }
        let may_ignore_condition = match self.bug {
            Bug::RacesOnIdleKey => self.follows_idle_time(&head),
            Bug::IgnoresIfMatchUnlessSmall => body.len() >= 128,
            _ => true,
        };
        let mut response = server.exchange(head.clone(), body.clone()).await?;
        match (self.bug, response.status()) {
            (
                Bug::IgnoresIfMatch
                | Bug::IgnoresIfMatchUnlessSmall
                | Bug::IgnoresIfNoneMatch
                | Bug::RacesOnIdleKey,
                StatusCode::PRECONDITION_FAILED,
            ) if may_ignore_condition && self.strikes() => {
                head.headers.remove(IF_MATCH);
                head.headers.remove(IF_NONE_MATCH);
                return server.exchange(head, body).await;
            }
            (Bug::ReadsStaleValue, StatusCode::OK) => {
                if let Some(older) = self.earlier(head.uri.path(), &response).filter(|_| self.strikes()) {
                    return Ok(older);
                }
            }
            (Bug::FlipsBit, StatusCode::OK) if !response.body().is_empty() && self.strikes() => {
                let mut value = response.body().to_vec();
                value[0] ^= 1;
                *response.body_mut() = value.into();
            }
            (Bug::KeepsLastModified, StatusCode::OK) => {
                let first = self.earlier(head.uri.path(), &response).filter(|_| self.strikes());
                if let Some(time) = first.as_ref().and_then(|first| first.headers().get(LAST_MODIFIED)) {
                    response.headers_mut().insert(LAST_MODIFIED, time.clone());
                }
            }
            (Bug::BackdatesValue, StatusCode::OK) if self.strikes() => {
                let time = HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT");
                response.headers_mut().insert(LAST_MODIFIED, time);
            }
            (Bug::PostdatesResponse, StatusCode::OK) if self.strikes() => {
                response
                    .headers_mut()
                    .insert(DATE, HeaderValue::from_static("Fri, 01 Jan 2100 00:00:00 GMT"));
            }
            (Bug::FreezesLastModifiedLate, StatusCode::OK) => {
                if let Some(time) = self.frozen_time(head.uri.path(), &response).filter(|_| self.strikes()) {
                    response.headers_mut().insert(LAST_MODIFIED, time);
                }
            }
            (Bug::HidesDotKey, StatusCode::OK) if self.strikes() => {
                response = Response::new(Bytes::from_static(b"<Error><Code>NoSuchKey</Code></Error>"));
                *response.status_mut() = StatusCode::NOT_FOUND;
            }
            (Bug::HidesChange, StatusCode::OK) if self.strikes() => {
                response = Response::default();
                *response.status_mut() = StatusCode::NOT_MODIFIED;
            }
            _ => {}
        }
        Ok(response)
    }

    /// Counts a chance of the bug, and returns whether it uses this one.
    fn strikes(&self) -> bool {
        let mut chances = self.chances.lock();
        *chances += 1;
        chances.is_multiple_of(self.one_in)
    }

    /// Notes a put, and returns whether it has the `If-Match` that has ended an idle time.
    fn follows_idle_time(&self, head: &Parts) -> bool {
        let (mut puts, now, condition) = (self.puts.lock(), Instant::now(), head.headers.get(IF_MATCH));
        if puts.len() >= MAX_KEYS && !puts.contains_key(head.uri.path()) {
            return false;
        }
        let (last, first_condition) = puts.entry(head.uri.path().to_owned()).or_insert((now, None));
        if now.duration_since(std::mem::replace(last, now)) > IDLE_TIME {
            *first_condition = condition.cloned();
        }
        condition.is_some() && condition == first_condition.as_ref()
    }

    /// Remembers the first different times of a key, and returns the last one that it keeps.
    fn frozen_time(&self, path: &str, response: &Response<Bytes>) -> Option<HeaderValue> {
        let time = |response: &Response<Bytes>| response.headers().get(LAST_MODIFIED).cloned();
        let mut seen = self.seen.lock();
        if seen.len() >= MAX_KEYS && !seen.contains_key(path) {
            return None;
        }
        let times = seen.entry(path.to_owned()).or_default();
        if times.len() < TIMES_BEFORE_FREEZE && times.last().and_then(time) != time(response) {
            times.push(response.clone());
        }
        times.last().and_then(time)
    }

    /// Remembers `response`, and returns the one for another version that the bug needs.
    fn earlier(&self, path: &str, response: &Response<Bytes>) -> Option<Response<Bytes>> {
        let mut seen = self.seen.lock();
        if seen.len() >= MAX_KEYS && !seen.contains_key(path) {
            seen.clear();
        }
        let versions = seen.entry(path.to_owned()).or_default();
        if versions.last().is_none_or(|last| last.headers().get(ETAG) != response.headers().get(ETAG)) {
            versions.push(response.clone());
        }
        if versions.len() > 2 {
            versions.remove(usize::from(self.bug == Bug::KeepsLastModified));
        }
        (versions.len() == 2).then(|| versions[0].clone())
    }
}
