//! The findings about a store that the command `check` and the status page share.

pub(crate) mod composites;
pub(crate) mod logs;
mod section;
pub(crate) mod snapshots;
mod survey;

use std::time::Duration;

use futures_util::FutureExt;
use tokio::time;

pub(crate) use self::{
    section::{
        Finding, Health, MAX_CLOCK_DIFFERENCE, Row, Section, ago, is_in_future, rounded, since, verdict,
    },
    survey::Survey,
};
use crate::exit::{CliError, EXIT_FAILED};

/// Runs `read` with a time limit.
pub(crate) fn within<T>(
    limit: Duration,
    read: impl Future<Output = Result<T, CliError>>,
) -> impl Future<Output = Result<T, CliError>> {
    time::timeout(limit, Box::pin(read)).map(move |result| {
        let message = || format!("no complete response within {} s", limit.as_secs());
        result.unwrap_or_else(|_| Err(CliError::new(EXIT_FAILED, message())))
    })
}
