//! The calls of a case, with what each of them requested and returned.

use std::collections::{BTreeMap, HashMap, VecDeque};

use leasehold_core::{Bytes, Key, Precondition, Version};

use crate::Call;

/// The number of reads and rejected writes that the log keeps. It keeps all other writes.
const MAX_READS: usize = 4096;

/// The number of calls that a report shows if none of them is known to be at fault.
const MAX_LAST_CALLS: usize = 64;

/// The request of a call.
#[derive(Clone, Debug)]
pub(super) enum Request {
    Read,
    /// A put, with its value unless that is a stream.
    Put(Precondition, Option<Bytes>),
    Increment,
    Delete,
    List,
}

/// The result of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// The call is in flight, was dropped, or has an unknown outcome.
    Unknown,
    /// The call has changed nothing, and shows nothing about the key.
    Nothing,
    /// A write was acknowledged. Only a put reports its version.
    Applied(Option<Version>),
    /// A read returned this version, or found no value.
    Found(Option<Version>),
    /// A read returned damaged bytes, or others than the put with this ID has written.
    Damaged(Option<u64>),
}

#[derive(Clone, Debug)]
pub(super) struct LoggedCall {
    /// `None` for a list.
    pub(super) key: Option<Key>,
    pub(super) request: Request,
    pub(super) effect: Effect,
    pub(super) call: Call,
}

/// The calls by their ID, which is their [`Call::start`].
#[derive(Debug, Default)]
pub(super) struct CallLog {
    /// The number of requests and responses so far.
    events: u64,
    calls: BTreeMap<u64, LoggedCall>,
    /// The calls that may be forgotten, oldest first.
    reads: VecDeque<u64>,
    /// The put that has written each version.
    puts: HashMap<(Key, Version), u64>,
}

impl CallLog {
    /// Adds a call that is in flight, and returns its ID.
    pub(super) fn begin(&mut self, key: Option<Key>, request: Request, mut call: Call) -> u64 {
        self.events += 1;
        call.start = self.events;
        self.calls.insert(call.start, LoggedCall { key, request, effect: Effect::Unknown, call });
        self.events
    }

    pub(super) fn end(&mut self, id: u64, effect: Effect, response: String, request_ids: Vec<String>) {
        let Some(logged) = self.calls.get_mut(&id) else { return };
        self.events += 1;
        (logged.call.end, logged.call.response) = (Some(self.events), response);
        logged.call.request_ids = request_ids;
        match (&logged.key, &effect) {
            (Some(key), Effect::Applied(Some(version))) => {
                _ = self.puts.insert((key.clone(), version.clone()), id)
            }
            (_, Effect::Nothing | Effect::Found(_)) => self.reads.push_back(id),
            _ => {}
        }
        logged.effect = effect;
        if self.reads.len() > MAX_READS
            && let Some(oldest) = self.reads.pop_front()
        {
            self.calls.remove(&oldest);
        }
    }

    /// Notes that the body of the read `id` differs from that of `put`, or is damaged.
    pub(super) fn set_damaged(&mut self, id: u64, put: Option<u64>) {
        if let Some(logged) = self.calls.get_mut(&id) {
            logged.effect = Effect::Damaged(put);
        }
    }

    /// Returns the ID and the value of the put that has written `version`, if they are known.
    pub(super) fn written(&self, key: &Key, version: &Version) -> Option<(u64, Bytes)> {
        let id = *self.puts.get(&(key.clone(), version.clone()))?;
        match &self.calls.get(&id)?.request {
            Request::Put(_, Some(value)) => Some((id, value.clone())),
            _ => None,
        }
    }

    /// Returns all calls in the order of their requests.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &LoggedCall> {
        self.calls.values()
    }

    /// Returns the call with the latest response among those that `is_included` selects.
    pub(super) fn last(&self, is_included: impl Fn(&LoggedCall) -> bool) -> Option<&LoggedCall> {
        let ended = self.iter().filter(|logged| logged.call.end.is_some() && is_included(logged));
        ended.max_by_key(|logged| logged.call.end)
    }

    /// Adds the puts of keys such as `a/b` to `calls` if the last of them is for `a`.
    ///
    /// A server that stores keys as files can confuse such keys.
    pub(super) fn with_puts_below(&self, mut calls: Vec<Call>) -> Vec<Call> {
        let Some(Call { key: Some(key), end, .. }) = calls.last().cloned() else { return calls };
        let is_below = |other: &String| other.strip_prefix(&key).is_some_and(|rest| rest.starts_with('/'));
        let puts = self.last_calls(|logged| {
            matches!(logged.request, Request::Put(..))
                && logged.call.end < end
                && logged.call.key.as_ref().is_some_and(is_below)
                && calls.iter().all(|call| call.start != logged.call.start)
        });
        if !puts.is_empty() {
            calls.extend(puts);
            calls.sort_by_key(|call| call.end);
        }
        calls
    }

    /// Returns the last calls that `is_included` selects, in the order of their responses.
    pub(super) fn last_calls(&self, is_included: impl Fn(&LoggedCall) -> bool) -> Vec<Call> {
        let ended = self.iter().filter(|logged| logged.call.end.is_some() && is_included(logged));
        let mut calls: Vec<&Call> = ended.map(|logged| &logged.call).collect();
        calls.sort_by_key(|call| call.end);
        calls[calls.len().saturating_sub(MAX_LAST_CALLS)..].iter().map(|call| (*call).clone()).collect()
    }
}
