//! Detects deadlocks between processes.
//!
//! An owner that waits stores the name of the lock in the records of the locks that it holds. These
//! entries form the wait-for graph. Each waiting owner reads the part of the graph that it can
//! reach and searches it for a cycle.

use std::time::Duration;

use leasehold_core::Result;

use super::{
    inner::LocksInner,
    owner::Owner,
    state::{Claim, LockState},
    wait_for_graph::{Cycle, LockStates, MAX_LOCKS, find_cycle},
};
use crate::{Token, call::may_recover, cas_record::Transition};

/// The time for which a request waits for one holder in its own process before it logs a warning.
const OWN_LOCK_WARNING_DELAY: Duration = Duration::from_secs(10);

/// Warns once if a request may be waiting for its own task.
///
/// Without an owner this cannot be an error, because another task may release the lock.
#[derive(Default)]
pub(super) struct OwnLockWarning {
    /// The last fencing token of the lock, and the time since which it is unchanged.
    unchanged: Option<(Token, Duration)>,
    is_logged: bool,
}

impl OwnLockWarning {
    pub(super) fn check(&mut self, lock: &str, state: &LockState, own_session: &str, now: Duration) {
        self.unchanged.take_if(|(token, _)| *token != state.token);
        let (_, since) = *self.unchanged.get_or_insert((state.token, now));
        let is_own = state.is_held_by(own_session);
        if is_own && !self.is_logged && now.saturating_sub(since) >= OWN_LOCK_WARNING_DELAY {
            self.is_logged = true;
            tracing::warn!(
                lock,
                "this process waits for a lock that it holds; if one task does both, it waits \
                 permanently, which `Locks::owner` turns into an error"
            );
        }
    }
}

/// A change of what an owner waits for, with the name of the lock.
#[derive(Clone, Copy)]
pub(super) enum WaitUpdate<'a> {
    Started(&'a str),
    /// Only updates the locks of the ancestors, which other processes may change.
    Continues(&'a str),
    Ended(&'a str),
}

/// Stores `update` in the records of all locks that `owner` and its ancestors hold.
pub(super) async fn store_wait(inner: &LocksInner, owner: &Owner, update: WaitUpdate<'_>) -> Result<()> {
    if !matches!(update, WaitUpdate::Continues(_)) {
        let held = owner.held.lock().clone();
        for (claim, name) in &held {
            change_wait(inner, name, claim, update, LockState::set_waiting).await?;
        }
    }
    for (claim, name) in &owner.inherited {
        match change_wait(inner, name, claim, update, LockState::add_child_wait).await {
            // In another store the name may belong to something else. There is nothing to update.
            Err(error) if !may_recover(&error) => {}
            result => result?,
        }
    }
    Ok(())
}

/// Stores `update` for the holder `claim` of the lock `name`. `add` stores a wait.
async fn change_wait(
    inner: &LocksInner,
    name: &str,
    claim: &str,
    update: WaitUpdate<'_>,
    add: fn(&mut LockState, &str, &str),
) -> Result<()> {
    let (change, lock) = match update {
        WaitUpdate::Started(lock) | WaitUpdate::Continues(lock) => (add, lock),
        // The owner can wait for another lock by now.
        WaitUpdate::Ended(lock) => (LockState::remove_wait as _, lock),
    };
    let (claim, lock) = (claim.to_owned(), lock.to_owned());
    let transition = move |state: &mut LockState| {
        let before = state.clone();
        change(state, &claim, &lock);
        Ok(if *state == before { Transition::Keep(()) } else { Transition::Write(()) })
    };
    inner.record(name)?.change(transition).await
}

/// Fails with a [`Deadlock`](super::Deadlock) if `owner` waits for `lock` in a deadlock and is its
/// victim.
pub(super) async fn check_for_deadlock(inner: &LocksInner, owner: &Owner, lock: &str) -> Result<()> {
    let Some(cycle) = read_cycle(inner, owner, lock).await? else { return Ok(()) };
    // The locks are read one after another, so one search could combine states of different times.
    // Claims never return. If two searches find the same claims, the cycle existed between them.
    if read_cycle(inner, owner, lock).await?.as_ref() != Some(&cycle) {
        return Ok(());
    }
    let deadlock = cycle.deadlock;
    tracing::warn!(lock, owner = &*owner.id, %deadlock, "deadlock found; this request fails to end it");
    Err(inner.record(lock)?.with_context(deadlock.into_error()))
}

/// Reads all locks that `lock` leads to. Returns a cycle whose victim is `owner` or an ancestor.
async fn read_cycle(inner: &LocksInner, owner: &Owner, lock: &str) -> Result<Option<Cycle>> {
    let mut locks = LockStates::new();
    let mut unread = vec![lock.to_owned()];
    while let Some(name) = unread.pop() {
        if locks.contains_key(&name) {
            continue;
        }
        if locks.len() == MAX_LOCKS {
            return Ok(None);
        }
        let mut state = inner.record(&name)?.read().await?;
        // Claims of this owner without a lock are being released, so they block nothing for long.
        let held = owner.held.lock().clone();
        let is_held = |claim: &Claim| claim.owner != owner.id || held.contains_key(&claim.id);
        state.holders.retain(|holder| is_held(&holder.claim));
        unread.extend(state.holders.iter().filter_map(|holder| holder.waiting.clone()));
        locks.insert(name, state);
    }
    let mut cycles = owner.with_ancestors().filter_map(|waiting| find_cycle(waiting, lock, &locks));
    Ok(cycles.find(|cycle| owner.with_ancestors().any(|owner| cycle.victim == owner)))
}
