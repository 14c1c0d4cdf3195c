//! Runs the state machine that acquires a lease, and cleans up if the caller stops waiting.

use std::sync::Arc;

use leasehold_core::{Capability, Error, ErrorKind, Key, Result};

use super::{
    handle::{self, Lease},
    holder_process::RecordedProcess,
    inner::LeasesInner,
    machine::{AcquireMachine, AcquireResult, Command, End, Event, RenewMachine, WaitLimit},
};
use crate::{LeaseState, Ttl, Wait, call::remove, outage::OutageLog, ttl::LONG_WAIT};

/// Returns a guard that lasts while the record of a dropped request is deleted in the background.
pub(crate) type CountDeletion = Box<dyn Fn() -> Box<dyn Send> + Send + Sync>;

/// A request for a lease in progress.
pub(super) struct AcquireTask {
    inner: Arc<LeasesInner>,
    name: String,
    key: Key,
    /// `None` after the lease was acquired.
    machine: Option<AcquireMachine>,
    process: Option<RecordedProcess>,
    seizes: bool,
    waits: bool,
    /// Set if the name is used only once.
    creates: Option<CountDeletion>,
}

impl AcquireTask {
    pub(super) fn new(inner: &Arc<LeasesInner>, name: String, key: Key, ttl: Ttl, wait: Wait) -> Self {
        let now = inner.store.environment().clock.monotonic();
        let limit = match wait {
            Wait::Try => WaitLimit::Try,
            Wait::Forever => WaitLimit::Forever,
            Wait::For(duration) => now.checked_add(duration).map_or(WaitLimit::Forever, WaitLimit::Until),
        };
        let mut machine = AcquireMachine::new(inner.node.clone(), ttl, limit, inner.cache.get(&name));
        if !inner.store.capabilities().supports(Capability::Watch) {
            machine.slow_down_from(now.saturating_add(LONG_WAIT));
        }
        let (inner, machine, waits) = (inner.clone(), Some(machine), wait != Wait::Try);
        Self { inner, name, key, machine, process: None, seizes: false, waits, creates: None }
    }

    /// Creates the record of a name that is used only once, without a read and without the check of
    /// the store. If the request is dropped, the record is deleted.
    pub(super) fn creating(mut self, count_deletion: CountDeletion) -> Self {
        self.creates = Some(count_deletion);
        self.machine.iter_mut().for_each(AcquireMachine::create);
        self
    }

    /// Takes the lease even if its holder is valid.
    ///
    /// The record does not name this process. If it ended, others would take the lease over at
    /// once, although the former holder can still be valid.
    pub(super) fn seizing(mut self) -> Self {
        self.seizes = true;
        self.machine.iter_mut().for_each(AcquireMachine::seize);
        self
    }

    pub(super) async fn run(mut self) -> Result<Option<Lease>> {
        if self.creates.is_none() && !self.inner.check.has_passed() {
            if !self.waits && self.is_held().await? {
                return Ok(None);
            }
            self.inner.check.for_writes(&self.inner.store).await?;
        }
        let driver = self.inner.driver(&self.key);
        if !self.seizes {
            self.process = self.inner.process.id_for_record(&self.inner.store).await;
        }
        if let Some(machine) = &mut self.machine {
            machine.set_process(self.process.as_ref().map(RecordedProcess::id));
        }
        let result = self.run_machine().await;
        let process = self.process.take();
        let result = match result {
            Ok(Some(grant)) => {
                self.machine = None;
                self.inner.cache.put(&self.name, None);
                return handle::start(&self.inner, &self.name, driver, grant, process).map(Some);
            }
            Ok(None) => Ok(None),
            Err(error) => Err(driver.with_context(error)),
        };
        self.save_observed();
        let may_be_recorded = result.as_ref().is_err_and(Error::is_indeterminate);
        if let Some(process) = process.filter(|_| !may_be_recorded) {
            process.was_removed();
        }
        result
    }

    /// Returns `true` if reads alone show that the lease is not free. They need no check of the
    /// store.
    async fn is_held(&mut self) -> Result<bool> {
        let Some(mut machine) = self.machine.clone() else { return Ok(false) };
        let driver = self.inner.driver(&self.key);
        let mut event = Event::Woke;
        loop {
            let command = machine.step(&driver.now(), event);
            if !matches!(
                command,
                Command::Read { .. } | Command::CheckProcess(_) | Command::Sleep(_) | Command::Done(_)
            ) {
                return Ok(false);
            }
            match driver.perform(command).await {
                Ok(next) => event = next,
                Err(result) => {
                    self.machine = Some(machine);
                    return result.map(|_| true).map_err(|error| driver.with_context(error));
                }
            }
        }
    }

    async fn run_machine(&mut self) -> AcquireResult {
        let driver = self.inner.driver(&self.key);
        let mut waiter = driver.change_waiter();
        let mut outage = OutageLog::default();
        let mut event = Event::Woke;
        loop {
            let Some(machine) = &mut self.machine else { return Ok(None) };
            if let Event::Failed(error) = &event
                && machine.waits_for_store()
            {
                outage.failed(error);
            }
            let command = machine.step(&driver.now(), event);
            if let Command::Watch(longest) = command {
                outage.succeeded();
                waiter.pause(longest).await;
                event = Event::Woke;
                continue;
            }
            event = match driver.perform(command).await {
                Ok(event) => event,
                Err(result) => return result,
            };
        }
    }

    /// Caches the observed record, so that the next request continues the wait for its expiry
    /// instead of restarting it.
    fn save_observed(&mut self) {
        if let Some(observed) = self.machine.take().and_then(AcquireMachine::into_observed) {
            self.inner.cache.put(&self.name, Some(observed));
        }
    }
}

impl Drop for AcquireTask {
    fn drop(&mut self) {
        let process = self.process.take();
        if !self.machine.as_ref().is_some_and(AcquireMachine::has_unresolved_write) {
            if let Some(process) = process {
                process.was_removed();
            }
            return self.save_observed();
        }
        let Some(mut machine) = self.machine.take() else { return };
        if self.seizes {
            // The former holder can still be valid, so the lease must last for its time to live.
            return;
        }
        let driver = self.inner.driver(&self.key);
        let (store, key) = (self.inner.store.clone(), self.key.clone());
        let deletion = self.creates.as_ref().map(|count_deletion| count_deletion());
        let withdrawal = self.inner.withdrawals.subscribe();
        // If the thread cannot be started, the lease is free after its time to live.
        let _ = self.inner.renewal_thread.spawn(Box::pin(async move {
            let _withdrawal = withdrawal;
            let cancelled = Error::new(ErrorKind::Timeout, "the caller stopped waiting").indeterminate();
            machine.stop_waiting();
            let mut event = Event::Failed(cancelled);
            let grant = loop {
                match driver.perform(machine.step(&driver.now(), event)).await {
                    Ok(next) => event = next,
                    Err(Ok(Some(grant))) => break grant,
                    Err(_) => return,
                }
            };
            let mut machine = RenewMachine::new(grant);
            machine.leave(LeaseState::Released);
            let mut event = Event::Woke;
            let end = loop {
                match driver.perform(machine.step(&driver.now(), event)).await {
                    Ok(next) => event = next,
                    Err(end) => break end,
                }
            };
            if let (End::Released(..), Some(process)) = (end, process) {
                process.was_removed();
            }
            if deletion.is_some() {
                // A record that remains is harmless.
                let _ = remove(&store, &key).await;
            }
        }));
    }
}
