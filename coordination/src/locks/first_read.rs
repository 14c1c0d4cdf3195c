//! Reads a lock together with the saved result of the store's check, before the session is opened.

use futures_util::future::join;
use leasehold_core::Result;

use super::{
    inner::LocksInner,
    mode::LockMode,
    session::{self, ExpiredSessions},
    state::LockState,
};
use crate::{Wait, cas_record::CasRecord};

/// Reads the lock if the store is not checked yet. Returns the expired sessions that it has found.
///
/// Returns `None` if the lock is held and the request does not wait. Nothing was written then.
pub(super) async fn first_read(
    inner: &LocksInner,
    record: &CasRecord<LockState>,
    mode: LockMode,
    wait: Wait,
) -> Result<Option<ExpiredSessions>> {
    let (check, mut expired) = (inner.leases.check(), ExpiredSessions::new());
    if check.has_passed() {
        return Ok(Some(expired));
    }
    let (result, state) = Box::pin(join(check.read_result(inner.store()), record.prefetch())).await;
    let state = result.and(state)?;
    if wait != Wait::Try || !state.blocks(mode.permits(), mode == LockMode::Shared) {
        return Ok(Some(expired));
    }
    for holder in &state.holders {
        session::collect_expired(&inner.leases, &holder.claim.session, inner.ttl, &mut expired).await?;
    }
    Ok((!expired.is_empty()).then_some(expired))
}
