//! [`Journal`]: what happened during one case, apart from its result.

mod audit;
mod log;
mod recording;

use std::{collections::BTreeSet, error::Error as _, sync::Arc};

use leasehold_core::{Capability, Clock, Error, ErrorKind, Key, Result, StorageAdapter, Store, SystemClock};
use parking_lot::Mutex;

use self::log::{CallLog, Effect, Request};
use crate::{
    Call, CaseError, CaseReport, CaseResult, Measure, Outcome, RequestIdSource, Violation,
    amount::Tally,
    call::{describe, with_causes},
};

tokio::task_local! {
    /// The journal of the case to which a task belongs. Assertions that only get a store use it.
    static CURRENT: Journal;
}

/// The calls of a case, the keys that it wrote, and the reasons to trust or doubt its failure.
///
/// A case fails at the first result that it does not expect. That proves nothing if a call timed
/// out or was refused for a lack of permissions. The journal sees all calls, so the cases need not
/// make this distinction. Clones share the journal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    handles: u64,
    /// The prefix of the keys of the case in the store.
    prefix: String,
    request_ids: Option<RequestIdSource>,
    is_linearizable: bool,
    log: CallLog,
    tally: Tally,
    unsettled_writes: u64,
    written_keys: BTreeSet<Key>,
    /// The first event that can explain a failure without a broken promise.
    doubt: Option<String>,
    /// A broken promise that no such event can explain.
    proof: Option<(String, Option<Violation>)>,
    /// Whether the case has found a wrong result of increments or updates.
    has_lost_update: bool,
    /// The first failure of a list after which the case has continued, and the ID of that list.
    wrong_list: Option<(String, Option<u64>)>,
    /// The first key about which a list was wrong.
    suspect: Option<String>,
    history: Vec<Call>,
    refused_keys: BTreeSet<String>,
    is_closed: bool,
}

impl Journal {
    /// Returns the journal of the running case, or `None` outside of [`scope`](Self::scope).
    pub(crate) fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    /// Makes this the current journal while `task` runs.
    pub(crate) fn scope<F: Future>(self, task: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, task)
    }

    /// Sets what is needed to find the calls in the log of a server.
    pub(crate) fn locate(&self, namespace: Option<&str>, request_ids: Option<RequestIdSource>) {
        let mut state = self.0.lock();
        state.prefix = namespace.map(|name| format!("{name}/")).unwrap_or_default();
        state.request_ids = request_ids;
    }

    /// Returns the number of the client that the next [`record`](Self::record) creates.
    pub(crate) fn next_client(&self) -> u64 {
        self.0.lock().handles
    }

    /// Returns a handle whose calls are recorded.
    pub(crate) fn record(&self, store: Store) -> Store {
        let mut state = self.0.lock();
        let (journal, client) = (self.clone(), state.handles);
        state.handles += 1;
        state.is_linearizable = store.capabilities().supports(Capability::Linearizable);
        store.layer(move |inner| -> Arc<dyn StorageAdapter> {
            Arc::new(recording::Recording { inner, journal, client })
        })
    }

    /// Makes all further calls fail, so that the case ends after its calls in flight.
    pub(crate) fn close(&self) {
        self.0.lock().is_closed = true;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.lock().is_closed
    }

    /// Notes an error of the store, and returns it.
    pub(crate) fn note(&self, error: Error) -> Error {
        let is_decision = matches!(
            error.kind(),
            ErrorKind::Conflict | ErrorKind::Corrupt | ErrorKind::InvalidInput | ErrorKind::Unsupported(_)
        );
        if !is_decision || error.is_indeterminate() {
            self.doubt(describe(&error));
        }
        error
    }

    /// Notes an event after which a failure of the case is not decided. Returns it as an error.
    pub(crate) fn doubt(&self, event: String) -> CaseError {
        self.0.lock().doubt.get_or_insert_with(|| event.clone());
        CaseError::Failed(event)
    }

    /// Forgets the errors so far, because the case has caused them itself.
    pub(crate) fn dismiss_doubt(&self) {
        let mut state = self.0.lock();
        (state.doubt, state.unsettled_writes) = (None, 0);
    }

    /// Notes a broken promise that no error of another call can explain. Returns it as an error.
    pub(crate) fn prove(
        &self,
        finding: String,
        violation: Option<Violation>,
        history: Vec<Call>,
    ) -> CaseError {
        let mut state = self.0.lock();
        (state.proof, state.history) = (Some((finding.clone(), violation)), history);
        CaseError::Failed(finding)
    }

    /// Notes that the running case has found a wrong result of increments or updates.
    pub(crate) fn note_lost_update() {
        if let Some(journal) = Self::current() {
            journal.0.lock().has_lost_update = true;
        }
    }

    pub(crate) fn note_refused_key(&self, key: &str) {
        self.0.lock().refused_keys.insert(key.to_owned());
    }

    /// Notes the failure of a check of a list. Returns `false` if an error may have caused it.
    pub(crate) fn note_wrong_list(&self, why: &str) -> bool {
        let mut state = self.0.lock();
        if state.doubt.is_none() && state.wrong_list.is_none() {
            let list = state.log.last(|logged| logged.key.is_none()).map(|list| list.call.start);
            state.wrong_list = Some((why.to_owned(), list));
        }
        state.doubt.is_none()
    }

    /// Notes that a list is wrong about `key`.
    pub(crate) fn suspect(&self, key: &str) {
        let mut state = self.0.lock();
        if state.wrong_list.is_none() {
            state.suspect.get_or_insert_with(|| key.to_owned());
        }
    }

    pub(crate) fn suspected_key(&self) -> Option<String> {
        self.0.lock().suspect.clone()
    }

    /// Counts calls whose results the case has checked.
    pub(crate) fn count(&self, measure: Measure, calls: usize) {
        self.0.lock().tally.add(measure, calls as u64);
    }

    /// Returns the calls of `client` in the order of their requests.
    pub(crate) fn calls_of(&self, client: u64) -> Vec<Call> {
        let state = self.0.lock();
        state.log.iter().map(|logged| &logged.call).filter(|call| call.client == client).cloned().collect()
    }

    /// Completes the `report` of a case that has ended with `result`.
    pub(crate) fn judge(&self, result: CaseResult, report: &mut CaseReport) {
        let state = self.0.lock();
        report.refused_keys = state.refused_keys.iter().cloned().collect();
        (report.tally, report.unsettled_writes) = (state.tally, state.unsettled_writes);
        report.has_wrong_list = state.wrong_list.is_some();
        let is_only_list = result.is_ok();
        (report.outcome, report.violation) = match (result, &state.proof, &state.wrong_list) {
            (Ok(()), _, None) => return,
            (Err(CaseError::Skipped(why)), ..) => return report.outcome = Outcome::Skipped(why),
            (Ok(()), _, Some((why, _))) => (Outcome::Failed(why.clone()), Some(Violation::WrongList)),
            (Err(_), Some((proof, violation)), _) => (Outcome::Failed(proof.clone()), *violation),
            (Err(CaseError::Failed(why)), None, _) => {
                let is_lost = state.has_lost_update && state.doubt.is_none();
                (state.unproven(why), is_lost.then_some(Violation::LostUpdate))
            }
        };
        report.history.clone_from(&state.history);
        let Some(finding) = state.is_linearizable.then(|| audit::audit(&state.log)).flatten() else {
            report.calls = state.log.with_puts_below(state.last_calls(is_only_list));
            return;
        };
        if is_only_list || state.suspect.is_some() || !matches!(report.outcome, Outcome::Failed(_)) {
            report.outcome = Outcome::Failed(finding.text);
        }
        (report.violation, report.calls) =
            (Some(finding.violation), state.log.with_puts_below(finding.calls));
    }

    /// Returns the keys of all puts and increments, with any outcome.
    pub(crate) fn written_keys(&self) -> BTreeSet<Key> {
        self.0.lock().written_keys.clone()
    }

    /// Notes the start of a call, and returns its ID. `target` is its key or the prefix of a list.
    fn begin(&self, target: &str, key: Option<&Key>, request: Request, mut call: Call) -> Result<u64> {
        let mut state = self.0.lock();
        if state.is_closed {
            return Err(Error::new(ErrorKind::Unexpected, "the run was interrupted"));
        }
        if matches!(request, Request::Put(..) | Request::Increment) {
            state.written_keys.extend(key.cloned());
        }
        (call.time, call.key) = (Some(SystemClock.wall()), Some(format!("{}{target}", state.prefix)));
        Ok(state.log.begin(key.cloned(), request, call))
    }

    /// Notes the response to the call `id`.
    fn end(&self, id: u64, effect: Effect, response: String, request_ids: Vec<String>) {
        let mut state = self.0.lock();
        state.unsettled_writes += u64::from(effect == Effect::Unknown);
        state.log.end(id, effect, response, request_ids);
    }

    /// Notes `error`, and returns it as the response of a call.
    fn error_response(&self, error: &Error) -> String {
        self.note(error.clone());
        response(error)
    }

    /// Does the same for an error of a list.
    fn list_error_response(&self, error: &Error) -> String {
        // An adapter that receives wrong entries reports them in this way. Failures have a cause.
        let is_finding = error.kind() == ErrorKind::Unexpected && error.source().is_none();
        if is_finding { response(error) } else { self.error_response(error) }
    }
}

impl State {
    /// Returns the outcome of a case that has failed with the text `why`, without a proof.
    fn unproven(&self, why: String) -> Outcome {
        match &self.doubt {
            None => Outcome::Failed(why),
            Some(doubt) if why.contains(doubt) => Outcome::Undecided(why),
            Some(doubt) => Outcome::Undecided(format!("{why}; a possible cause is {doubt}")),
        }
    }

    /// Returns a wrong list with the calls on its suspected key. Without one, returns the last
    /// calls on the key of the last call.
    fn last_calls(&self, is_only_list: bool) -> Vec<Call> {
        let Some(last) = self.log.last(|_| true) else { return Vec::new() };
        let list = match &self.wrong_list {
            Some((_, list)) if is_only_list => *list,
            None if self.suspect.is_some() => self.log.last(|it| it.key.is_none()).map(|it| it.call.start),
            _ if last.key.is_none() => return self.log.last_calls(|_| true),
            _ => return self.log.last_calls(|logged| logged.key == last.key),
        };
        self.log.last_calls(|logged| match &logged.key {
            Some(key) => {
                Some(key.as_str()) == self.suspect.as_deref()
                    && (Some(logged.call.start) < list || logged.call.start == last.call.start)
            }
            None => Some(logged.call.start) == list,
        })
    }
}

fn response(error: &Error) -> String {
    let outcome = if error.is_indeterminate() { ", outcome unknown" } else { "" };
    match error.source() {
        Some(_) => with_causes(format!("{}{outcome}", error.kind()), error),
        None => format!("{}{outcome} ({})", error.kind(), error.message()),
    }
}
