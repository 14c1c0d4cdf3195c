//! Requests to the leader. Each is one record in the store, and the leader writes its response
//! there.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{Error, ErrorKind, Key, Result, Store, Version};
use serde::{Deserialize, Serialize};

use crate::{
    Wait,
    call::{listed, remove, retry_transient},
    cas_record::{CasRecord, State, Transition},
    node::check_name,
    shards::{MAX_CONCURRENT_REQUESTS, shard::ShardId},
    watch::DeadlineWaiter,
};

/// The key prefix of all requests.
pub(super) const PREFIX: &str = "_cluster/requests";

/// Maximum number of requests that the leader reads in one round.
const MAX_REQUESTS: usize = 10_000;

/// A request to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LeaderRequest {
    /// Assigns a shard to a node.
    Acquire {
        /// The shard.
        shard: ShardId,
        /// The name of the node in the shard map.
        to: String,
    },
    /// Releases a shard that its owner has sealed or does not want.
    Release {
        /// The shard.
        shard: ShardId,
        /// The epoch in which the node owned it.
        epoch: u64,
        /// The name of the owner in the shard map.
        owner: String,
    },
}

/// The response of the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LeaderResponse {
    /// The shard map contains the requested change.
    Done,
    /// The leader rejected the request, for this reason.
    Refused(String),
}

/// A request and its response. The default value means that there is no record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct RequestRecord {
    request: Option<LeaderRequest>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    response: Option<LeaderResponse>,
}

impl State for RequestRecord {
    const KIND: &'static str = "request";

    fn check(&self) -> Result<(), &'static str> {
        if self.request.is_none() { Err("it contains no request") } else { Ok(()) }
    }
}

fn request_record(store: &Store, id: &str) -> Result<CasRecord<RequestRecord>> {
    check_name("a key of a request", id)?;
    Ok(CasRecord::new(store.clone(), Key::new(format!("{PREFIX}/{id}"))?))
}

/// Sends a request to the leader and waits for the response.
///
/// Calls with the same `id` send the same request, which the leader executes once. If the store
/// does not report changes, the response is polled every `poll_interval`. `notify` is called once,
/// when the request is stored.
///
/// # Errors
/// Returns an indeterminate `Timeout` if there was no response within `timeout`. The request
/// remains stored, and the leader may still execute it.
pub(super) async fn send_request(
    store: &Store,
    id: &str,
    request: LeaderRequest,
    timeout: Duration,
    poll_interval: Duration,
    notify: &(dyn Fn() + Sync),
) -> Result<LeaderResponse> {
    let record = request_record(store, id)?;
    let mut changes = DeadlineWaiter::of_key(store, record.key(), Wait::For(timeout));
    let mut notify = Some(notify);
    loop {
        let send = || {
            record.change(|stored| match &stored.request {
                None => {
                    *stored = RequestRecord { request: Some(request.clone()), response: None };
                    Ok(Transition::Write(None))
                }
                Some(sent) if *sent == request => Ok(Transition::Keep(stored.response.clone())),
                Some(_) => {
                    let message = format!("the key {id:?} was used for another request; use another key");
                    Err(Error::invalid_input(message))
                }
            })
        };
        if let Some(response) = changes.retry(send).await? {
            withdraw_request(store, id).await;
            return Ok(response);
        }
        notify.take().inspect(|notify| notify());
        if !changes.pause(poll_interval).await {
            let message =
                format!("the leader did not respond within {timeout:?}; retry with the same request key");
            return Err(record.with_context(Error::new(ErrorKind::Timeout, message)).indeterminate());
        }
    }
}

/// Deletes a request whose response is not needed. If that fails, the leader deletes it later.
pub(super) async fn withdraw_request(store: &Store, id: &str) {
    if let Ok(record) = request_record(store, id) {
        let _ = remove(store, record.key()).await;
    }
}

/// The stored requests, as the leader reads them.
pub(super) struct RequestQueue {
    store: Store,
    /// The requests with a response: their versions, and when this leader first read the response.
    completed: BTreeMap<String, (Version, Duration)>,
}

impl RequestQueue {
    pub(super) fn new(store: Store) -> Self {
        Self { store, completed: BTreeMap::new() }
    }

    /// Returns the requests without a response. Deletes responses that were not fetched within
    /// `response_ttl`.
    pub(super) async fn pending(&mut self, response_ttl: Duration) -> Result<Vec<(String, LeaderRequest)>> {
        let environment = self.store.environment().clone();
        let prefix = format!("{PREFIX}/");
        let entries = retry_transient(&environment, || {
            listed(&self.store, &prefix).take(MAX_REQUESTS).try_collect::<Vec<_>>()
        })
        .await?;
        let now = environment.clock.monotonic();
        let (mut completed, mut unread, mut abandoned) = (BTreeMap::new(), Vec::new(), Vec::new());
        for entry in entries {
            let Some(id) = entry.key.as_str().strip_prefix(&prefix).map(str::to_owned) else { continue };
            let version = entry.metadata.version;
            match self.completed.remove(&id).filter(|(known, _)| *known == version) {
                Some((_, since)) if now.saturating_sub(since) >= response_ttl => abandoned.push(id),
                Some(known) => drop(completed.insert(id, known)),
                None => unread.push((id, version)),
            }
        }
        let store = &self.store;
        let withdraw = |id: String| async move { withdraw_request(store, &id).await };
        stream::iter(abandoned).for_each_concurrent(MAX_CONCURRENT_REQUESTS, withdraw).await;
        // Records that are not valid requests are skipped.
        let read = |(id, version): (String, Version)| async move {
            Some((request_record(store, &id).ok()?.read().await.ok()?, id, version))
        };
        let records: Vec<_> =
            stream::iter(unread).map(read).buffered(MAX_CONCURRENT_REQUESTS).collect().await;
        let mut pending = Vec::new();
        for (record, id, version) in records.into_iter().flatten() {
            match (record.request, record.response) {
                (Some(request), None) => pending.push((id, request)),
                (Some(_), Some(_)) => drop(completed.insert(id, (version, now))),
                (None, _) => {}
            }
        }
        self.completed = completed;
        Ok(pending)
    }

    /// Writes the responses to the requests with these ids.
    pub(super) async fn respond_all(&self, responses: Vec<(String, LeaderResponse)>) -> Result<()> {
        let respond = |(id, response): (String, _)| async move { self.respond(&id, response).await };
        stream::iter(responses).map(Ok).try_for_each_concurrent(MAX_CONCURRENT_REQUESTS, respond).await
    }

    /// Writes the response to a request, unless it has one or was deleted.
    async fn respond(&self, id: &str, response: LeaderResponse) -> Result<()> {
        request_record(&self.store, id)?
            .change(|stored| {
                if stored.request.is_none() || stored.response.is_some() {
                    return Ok(Transition::Keep(()));
                }
                stored.response = Some(response.clone());
                Ok(Transition::Write(()))
            })
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cas_record::assert_stored_as;

    #[test]
    fn request_format_matches_the_sample() {
        let shard = ShardId::new(7);
        let acquire = LeaderRequest::Acquire { shard, to: "a~s".into() };
        assert_stored_as(
            &RequestRecord { request: Some(acquire), response: None },
            r#"{"request":{"acquire":{"shard":7,"to":"a~s"}}}"#,
        );
        let release = LeaderRequest::Release { shard, epoch: 2, owner: "a~s".into() };
        for (response, sample) in [
            (LeaderResponse::Done, r#""done""#),
            (LeaderResponse::Refused("why".into()), r#"{"refused":"why"}"#),
        ] {
            assert_stored_as(
                &RequestRecord { request: Some(release.clone()), response: Some(response) },
                &format!(
                    r#"{{"request":{{"release":{{"shard":7,"epoch":2,"owner":"a~s"}}}},"response":{sample}}}"#
                ),
            );
        }
    }
}
