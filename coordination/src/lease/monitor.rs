//! Finds out when a lease can be acquired, without an attempt to acquire it.

use std::time::Duration;

use leasehold_core::{ProcessStatus, Result, Version};

use super::{
    driver::Driver,
    inner::LeasesInner,
    machine::{Command, Event, ObservedRecord},
};
use crate::{LeaseState, Node, call::CALL_WITHIN};

/// A lease at the time of one read.
#[derive(Clone, Debug)]
pub(crate) struct Availability {
    /// The last holder, or `None` if the lease was never acquired.
    pub(crate) holder: Option<Node>,
    pub(crate) is_released: bool,
    pub(super) version: Option<Version>,
    /// The monotonic time at which the lease expires without a renewal. `None` if it can be
    /// acquired now.
    pub(crate) expires_at: Option<Duration>,
}

/// Reads the lease `name`, and starts or continues the wait for its expiry.
///
/// The result is only a hint. A request for the lease decides again, by the same observation.
pub(super) async fn monitor(inner: &LeasesInner, name: &str, driver: &Driver) -> Result<Availability> {
    let last = inner.cache.get(name);
    let if_none_match = last.as_ref().map(|last| last.version.clone());
    let observed = match driver.perform(Command::<()>::Read { if_none_match, within: CALL_WITHIN }).await {
        Ok(Event::Found(record, version, age)) => {
            Some(ObservedRecord::after(last, &driver.now(), *record, version, age))
        }
        Ok(Event::Unchanged) => last,
        Ok(Event::Failed(error)) => return Err(error),
        _ => None,
    };
    inner.cache.put(name, observed.clone());
    let Some(observed) = observed else {
        return Ok(Availability { holder: None, is_released: false, version: None, expires_at: None });
    };
    let mut status = ProcessStatus::Unknown;
    if let (LeaseState::Held, Some(id)) = (&observed.record.state, &observed.record.process)
        && let Ok(Event::Process(found)) = driver.perform(Command::<()>::CheckProcess(id.clone())).await
    {
        status = found;
    }
    let now = driver.now();
    let remaining = observed.remaining(&now, status);
    let is_free = observed.record.is_free_for(&inner.node) || status == ProcessStatus::Ended;
    Ok(Availability {
        holder: Some(observed.record.holder),
        is_released: observed.record.state == LeaseState::Released,
        version: Some(observed.version),
        expires_at: (!is_free && !remaining.is_zero()).then(|| now.monotonic + remaining),
    })
}
