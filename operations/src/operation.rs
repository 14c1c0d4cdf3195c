//! The three stages of an operation: the request, its plan, and the reports of its execution.
//!
//! The futures are boxed, so their code is compiled in this crate, and not again in each caller.

use leasehold_core::{Result, async_trait};

use crate::{Context, Mode, Summary};

/// A request, as a command line describes it.
#[async_trait(?Send)]
pub trait Operation {
    /// The request after its checks.
    type Plan: Plan;

    /// Opens and checks the stores. Unless this is a dry run, it can create a missing destination.
    async fn plan(self, cx: &Context) -> Result<Self::Plan>;
}

/// An operation that was accepted, and has not started.
#[async_trait(?Send)]
pub trait Plan {
    /// The result for one store, snapshot or value.
    type Report: Report;

    /// Returns the lines that describe the work before it starts.
    fn steps(&self, _mode: Mode) -> Vec<String> {
        Vec::new()
    }

    /// Does the work. A dry run writes nothing, and reports what would happen.
    ///
    /// An error can follow a report, which then says what was done before the failure.
    async fn execute(self, cx: &Context, emit: Emit<'_, Self::Report>) -> Result<()>;
}

/// A function that receives each report as soon as it is known.
pub type Emit<'a, R> = &'a mut (dyn FnMut(R) + Send);

/// A result of an operation.
pub trait Report {
    /// Returns the result as text and as JSON.
    fn summary(&self, mode: Mode) -> Summary;
}
