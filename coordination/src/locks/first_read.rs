//! Reads a lock together with the saved result of the store's check, before the session is opened.

use futures_util::future::join;
use leasehold_core::Result;

use super::{
    inner::LocksInner,
    mode::LockMode,
    record::LockRecord,
    session_checks::{SessionChecks, sessions},
};
use crate::Wait;

/// Reads the lock if the store is not checked yet, and returns whether the request continues.
///
/// Returns `false` if the lock is held and the request does not wait. Nothing was written then.
pub(super) async fn first_read(
    inner: &LocksInner,
    record: &LockRecord,
    mode: LockMode,
    wait: Wait,
    checks: &mut SessionChecks,
) -> Result<bool> {
    let check = inner.leases.check();
    if check.has_passed() {
        return Ok(true);
    }
    let (result, state) = Box::pin(join(check.read_result(inner.store()), record.prefetch())).await;
    let state = result.and(state)?;
    if wait != Wait::Try || !state.blocks(mode.permits(), mode == LockMode::Shared) {
        return Ok(true);
    }
    let holders = sessions(state.holders.iter().map(|holder| &holder.claim), None);
    Ok(checks.check(holders).await? || checks.observe(&state, None).await?)
}
