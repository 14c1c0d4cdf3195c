//! [`maintain()`] and [`check()`] for a service that has its own timer.

use std::time::Duration;

use leasehold_core::{BoxFuture, Result};
use leasehold_stack::Stack;

use crate::{
    Context, Mode, Observer, Report, Severity,
    check::{Audit, CheckReport},
    maintain::{MaintainedPart, Maintenance},
};

/// Does all work that `stack` needs from a timer, as `leasehold maintain` does.
///
/// It compacts logs, moves unused values to cold stores, and brings replicas up to date. Call it
/// once an hour, on one host or on all: a lease lets one process at a time do the work. It opens
/// the stack for itself, and needs a Tokio runtime. Notes and warnings are events of `tracing`.
///
/// A part that fails does not stop the others, so look at [`MaintenanceReport::is_complete`].
/// `examples/maintenance.rs` is a whole program.
///
/// # Errors
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `stack` is only a part of a
///   combined store, or a combined store with the layer `read-only`.
/// - [`Fenced`](leasehold_core::ErrorKind::Fenced) if the lease has ended. The next call continues.
/// - The errors of [`Stack::open_existing`].
///
/// # Cancel safety
/// The next call continues the work.
///
/// # Cost
/// At least one list of all keys in each store.
pub fn maintain(stack: &Stack) -> Maintain {
    Maintain { stack: stack.clone(), mode: Mode::Write, grace: None }
}

/// Checks that `stack` lacks nothing, as `leasehold check` does. Writes nothing.
///
/// It compares cold values, replicas, partitions, logs and their blocks. It opens the stack for
/// itself, and needs a Tokio runtime. The verdict is [`CheckReport::health`].
///
/// # Errors
/// Fails if `stack` is a single store that does not open, or is only a part of a combined store.
/// All other errors are findings of the report.
///
/// # Cost
/// At least one list of all keys in each store.
pub fn check(stack: &Stack) -> Check {
    Check(Audit {
        stack: stack.clone(),
        stack_file: "STACK".to_owned(),
        repository: None,
        name: None,
        read: false,
        max_age: Duration::from_hours(48),
    })
}

/// A call of [`maintain`], which starts when it is awaited.
#[derive(Debug)]
#[must_use = "it does nothing until it is awaited"]
pub struct Maintain {
    stack: Stack,
    mode: Mode,
    grace: Option<Duration>,
}

impl Maintain {
    /// Reports what would change, and writes nothing.
    pub fn dry_run(self) -> Self {
        Self { mode: Mode::DryRun, ..self }
    }

    /// Sets the time for which a replica keeps values in its trash. The default is 7 days.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace: Some(grace), ..self }
    }

    async fn run(self) -> Result<MaintenanceReport> {
        let (cx, mut parts) = (Context::new(self.mode, Tracing).of_service(&self.stack), Vec::new());
        let mut add = |part: MaintainedPart| {
            part.summary(self.mode)
                .messages
                .iter()
                .for_each(|(severity, text)| Tracing.message(*severity, text));
            parts.push(part);
        };
        let result = Maintenance::plan(&cx, self.stack, self.grace).await?.execute(&cx, &mut add).await;
        let flushed = cx.flush().await;
        let other_process = result?;
        flushed.map(|()| MaintenanceReport { parts, other_process })
    }
}

impl IntoFuture for Maintain {
    type Output = Result<MaintenanceReport>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        match self.mode {
            Mode::Write => Box::pin(self.run()),
            Mode::DryRun => Box::pin(leasehold_stack::dry_run(self.run())),
        }
    }
}

/// The result of [`maintain`].
#[derive(Debug)]
#[non_exhaustive]
pub struct MaintenanceReport {
    /// The result of each part, in the order in which they ran.
    pub parts: Vec<MaintainedPart>,
    /// The name of another process that maintains the store at this time. Then no part has run.
    pub other_process: Option<String>,
}

impl MaintenanceReport {
    /// Returns `true` if this call has done all work.
    pub fn is_complete(&self) -> bool {
        self.other_process.is_none() && self.parts.iter().all(|part| part.problems().is_empty())
    }
}

/// A call of [`check`], which starts when it is awaited.
#[derive(Debug)]
#[must_use = "it does nothing until it is awaited"]
pub struct Check(Audit);

impl Check {
    /// Also checks that `repository` has a complete snapshot of the store.
    pub fn repository(self, repository: &Stack) -> Self {
        Self(Audit { repository: Some(repository.clone()), ..self.0 })
    }

    /// Sets the name of the store in snapshots that lack its identity, because it was read-only.
    pub fn source_name(self, name: impl Into<String>) -> Self {
        Self(Audit { name: Some(name.into()), ..self.0 })
    }

    /// Also reads all values, replicas, messages and blocks, and the data of the snapshot.
    pub fn read(self) -> Self {
        Self(Audit { read: true, ..self.0 })
    }

    /// Sets the age from which a snapshot, sync or tier run gives a warning. The default is 2 days.
    pub fn max_age(self, max_age: Duration) -> Self {
        Self(Audit { max_age, ..self.0 })
    }
}

impl IntoFuture for Check {
    type Output = Result<CheckReport>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let cx = Context::new(Mode::Write, Tracing).of_service(&self.0.stack);
        Box::pin(async move { self.0.run(&cx).await })
    }
}

/// An observer that turns messages into events.
struct Tracing;

impl Observer for Tracing {
    fn message(&self, severity: Severity, text: &str) {
        match severity {
            Severity::Hint | Severity::Note => tracing::info!("{text}"),
            Severity::Notice | Severity::Warning => tracing::warn!("{text}"),
        }
    }
}
