//! Breaks a lock: ends the sessions of its holders.

use std::sync::Arc;

use leasehold_core::Result;

use super::{
    inner::LocksInner,
    session::{self, SeizedSession},
    state::LockState,
};
use crate::{Wait, cas_record::Transition, watch::DeadlineWaiter};

/// Ends the sessions of the holders, waits until their processes know it, and removes their claims.
/// Returns the state of the lock before.
pub(super) async fn break_lock(inner: &Arc<LocksInner>, name: &str, wait: Wait) -> Result<LockState> {
    let record = inner.record(name)?;
    let state = record.read().await?;
    let mut seized: Vec<SeizedSession> = Vec::new();
    for holder in &state.holders {
        let id = &holder.claim.session;
        if !seized.iter().any(|session| session.id == *id) {
            seized.push(session::seize(&inner.leases, id, inner.ttl).await?);
        }
    }
    if seized.is_empty() {
        return Ok(state);
    }
    inner.leases.check().for_writes(inner.store()).await?;
    let mut waiter = DeadlineWaiter::of_key(inner.store(), record.key(), wait);
    for session in &seized {
        while !session.has_ended().await && !waiter.is_over() {
            waiter.pause(inner.ttl.poll()).await;
        }
    }
    let ended = seized.iter().map(|session| session.id.clone()).collect();
    record.claim(ended, None, true, |_| Ok(Transition::Write(()))).await?;
    for session in seized {
        session.delete(inner.pending_release());
    }
    Ok(state)
}
