//! The task of a cell: loads the value, and stores each group of updates with one put.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use futures_util::FutureExt;
use leasehold_core::{Bytes, Error, ErrorKind, Result};
use tokio::{sync::oneshot, task::yield_now};

use super::{
    address::Address,
    draft::Draft,
    table::{MAX_WAITING_CALLS, Record},
};
use crate::{
    fenced::{alarm::Hint, store::MAX_ATTEMPTS},
    request_limit::Access,
    task::{Task, panicked},
};

/// The bytes of JSON after which a group lets other tasks run.
const YIELD_AFTER_BYTES: usize = 256 << 10;

/// The number of times that a group lets other tasks run before it starts, while calls arrive.
const MAX_YIELDS: usize = 16;

/// The result of a call, of the type that its caller expects.
type Output = Box<dyn Any + Send>;

type Function = Box<dyn FnMut(&mut Draft) -> Result<Output> + Send>;

/// The work of a call.
pub(super) enum Work {
    /// Its output is the record.
    Read,
    /// An update or a delete. It returns `Corrupt` only if the draft cannot be parsed.
    Update(Function),
    /// A call of [`Address::review`].
    Review { hint: Hint, is_last: bool },
}

/// A call that waits for the task of its cell.
pub(super) struct Call {
    address: Arc<Address>,
    work: Work,
    reply: oneshot::Sender<Result<Output>>,
}

impl Call {
    pub(super) fn is_cancelled(&self) -> bool {
        self.reply.is_closed()
    }

    pub(super) fn can_share_put_with(&self, other: &Self) -> bool {
        let is_review = |call: &Self| matches!(call.work, Work::Review { .. });
        let handle = |call: &Self| (call.address.checks_expiry(), call.address.alarm.is_some());
        !is_review(self)
            && !is_review(other)
            && self.address.adapter().ptr_eq(&other.address.adapter())
            && handle(self) == handle(other)
    }

    fn is_read(&self) -> bool {
        matches!(self.work, Work::Read)
    }
}

impl Address {
    /// Passes a call to the task of the cell, and waits for its output.
    pub(super) async fn call<R: 'static>(self: &Arc<Self>, work: Work) -> Result<R> {
        let (reply, output) = oneshot::channel();
        let call = Call { address: self.clone(), work, reply };
        let output = match self.cache().push(&self.id, call, || Task::new(self.clone().run().boxed())) {
            Some(task) => task.wait_for(&mut { output }).await,
            None => Err(Error::new(
                ErrorKind::Throttled,
                format!("{MAX_WAITING_CALLS} calls wait for the cell, and this one did nothing; retry later"),
            )),
        };
        let output = output.map_err(|error| self.store.with_context(error, &self.key))?;
        Ok(*output.downcast().expect("a call receives its own output"))
    }

    /// Serves the queue until it is empty.
    async fn run(self: Arc<Self>) {
        // Without a runtime, no caller polls this task after the last reply. So it ends with that.
        while self.cache().continues(&self.id) {
            self.let_callers_arrive().await;
            let mut calls = self.cache().next_group(&self.id);
            let address = calls[0].address.clone();
            let group = address.store.in_turn(&address.key, Box::pin(address.serve(&mut calls)));
            let served = AssertUnwindSafe(group).catch_unwind().await;
            let outputs =
                served.unwrap_or_else(|_| Err(panicked().indeterminate())).unwrap_or_else(|error| {
                    self.cache().remove(&self.id);
                    calls.iter().map(|_| Err(error.clone())).collect()
                });
            for (call, output) in calls.into_iter().zip(outputs) {
                drop(call.reply.send(output));
            }
        }
    }

    /// Lets the tasks that are ready run, so that the callers of the last put can join the next
    /// one.
    async fn let_callers_arrive(&self) {
        let mut waiting = self.cache().waiting(&self.id);
        for _ in 0..MAX_YIELDS {
            yield_now().await;
            if std::mem::replace(&mut waiting, self.cache().waiting(&self.id)) == waiting {
                return;
            }
        }
    }

    /// Performs the calls, and returns the outputs of those that remain in `calls`.
    async fn serve(&self, calls: &mut Vec<Call>) -> Result<Vec<Result<Output>>> {
        for _ in 0..MAX_ATTEMPTS {
            let only_updates = calls.iter().all(|call| matches!(call.work, Work::Update(_)));
            let record = match self.cached() {
                Some((record, _)) if only_updates || self.is_fresh(&record) => record,
                _ => {
                    let permit = self.store.permit(Access::Read).await;
                    // In a long queue, requests for callers that have timed out would keep it long.
                    if calls.iter().all(Call::is_cancelled) {
                        return Ok(Vec::new());
                    }
                    self.load(permit).await?
                }
            };
            let outputs = match calls.first().map(|call| &call.work) {
                Some(&Work::Review { hint, is_last }) => {
                    let due = self.review(&record, hint, is_last).await;
                    due.map(|due| vec![Ok(Box::new(due) as Output)])
                }
                _ => self.attempt(calls, &record).await,
            };
            match outputs {
                Err(error) if error.is_lost_race() => {}
                outputs => return outputs,
            }
        }
        Err(self.store.too_many_conflicts(&self.key))
    }

    /// Performs the calls on `record`. Loses the race if the store has another version.
    async fn attempt(&self, calls: &mut Vec<Call>, record: &Arc<Record>) -> Result<Vec<Result<Output>>> {
        for read in calls.extract_if(.., |call| call.is_read() && self.checks_expiry()) {
            drop(read.reply.send(Ok(Box::new(record.clone()))));
        }
        calls.retain(|call| !call.is_cancelled());
        let mut draft = self.draft(record);
        let outputs = apply(calls, record, &mut draft).await;
        let must_seal = match calls.iter().all(Call::is_read) {
            true => !calls.is_empty() && !self.store.is_sealed(record.base.as_ref()),
            false => draft.needs_seal && !record.is_sealed,
        };
        if !draft.is_erased && (must_seal || draft.json != record.json) {
            return self.put(record, draft).await.map(|()| outputs);
        }
        if !calls.is_empty()
            && !self.is_fresh(record)
            && self.load(self.store.permit(Access::Read).await).await?.version() != record.version()
        {
            return Err(Error::conflict("the record has changed"));
        }
        if outputs.iter().any(|output| output.as_ref().is_err_and(|it| it.kind() == ErrorKind::Corrupt)) {
            // The next call then notices a repair.
            self.cache().remove(&self.id);
        }
        if draft.is_erased {
            self.erase(record).await?
        } else {
            self.check_ownership()?
        }
        Ok(outputs)
    }
}

/// Runs the functions of the calls, and returns their outputs.
async fn apply(calls: &mut [Call], record: &Arc<Record>, draft: &mut Draft) -> Vec<Result<Output>> {
    let (mut outputs, mut bytes) = (Vec::<Result<Output>>::new(), 0);
    for call in calls {
        if bytes > YIELD_AFTER_BYTES {
            bytes = 0;
            yield_now().await;
        }
        outputs.push(match &mut call.work {
            Work::Update(function) => {
                catch_unwind(AssertUnwindSafe(|| function(draft))).unwrap_or_else(|_| Err(panicked()))
            }
            Work::Read | Work::Review { .. } => Ok(Box::new(record.clone())),
        });
        bytes += draft.json.as_ref().map_or(0, Bytes::len);
    }
    outputs
}
