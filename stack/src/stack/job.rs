//! Checks that a job may change the stores of a stack. `docs/safety.md` has the rules.

use futures_util::future::join_all;
use leasehold_core::{
    Error, ErrorKind, Result,
    safety::{Encoding, Identity, Refusal},
};

use super::{OpenStack, Stack, check_is_whole, rekey::if_readable, source::Source};

/// A kind of work on values that other processes have written, without a deletion guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// Copies all values into another store, as a migration does.
    Copy,
    /// Moves values between underlying stores, and has its own checks of their roles.
    Move,
    /// Adds or deletes snapshots in a repository.
    Snapshots,
    /// Rewrites values in each underlying store.
    Rewrite,
}

/// Checks that `job` has the whole store, in its current state. Writes nothing.
///
/// # Errors
/// Returns [`InvalidInput`](ErrorKind::InvalidInput) for a part of a combined store, and for an
/// outdated clone. A job that removes values from a shared store also refuses other clones.
pub async fn check_job(stack: &Stack, job: Job) -> Result<()> {
    match job {
        Job::Snapshots | Job::Rewrite => check_is_whole(stack).await?,
        // A migration checks the role of its old store, but not below a namespace.
        Job::Copy if !stack.key_prefix().is_empty() => check_is_whole(&stack.below_all_layers()).await?,
        Job::Copy | Job::Move => {}
    }
    check_age(stack).await?;
    let removes = job == Job::Move || job == Job::Rewrite && !stack.source.members().is_empty();
    // The job itself reports a store that fails.
    if removes && has_clone(stack).await.unwrap_or(false) {
        return Err(Identity::refuse_clone("the store"));
    }
    Ok(())
}

/// Refuses a stack in which a store is older than another one has seen it. Writes nothing.
///
/// # Errors
/// Only that refusal. A store that fails, or belongs to other stores, is skipped.
pub async fn check_age(stack: &Stack) -> Result<()> {
    if stack.source.members().is_empty() {
        return Ok(());
    }
    let Ok(opened) = stack.clone().without_writes().open_as_member().await else { return Ok(()) };
    let is_old = |error: &Error| Refusal::of(error) == Some(Refusal::OldCopy);
    check_ages(&opened).await.into_iter().filter_map(Result::err).find(is_old).map_or(Ok(()), Err)
}

/// Returns `true` if a store of `stack` is a clone that was neither adopted nor detached.
///
/// # Errors
/// The errors of [`open_existing`](Stack::open_existing), and the first one of a store.
pub async fn has_clone(stack: &Stack) -> Result<bool> {
    let all = stack.with_descendants();
    let is_old = |member: &Stack| {
        all.iter().any(|it| {
            matches!(it.source, Source::Migration(_)) && std::ptr::eq(it.source.members()[0], member)
        })
    };
    for &member in all.iter().rev() {
        for (stack, is_below) in [(&member.below_all_layers(), true), (member, false)] {
            let store = match stack.open_as_member().await {
                // It is deleted at some time after its migration.
                Err(error) if error.kind() == ErrorKind::StoreNotFound && is_old(member) => continue,
                opened => opened?.store,
            };
            // Such a store would read the records of the layers above it, and not decode them.
            if is_below && Encoding::of(&store).changes_records() {
                continue;
            }
            if if_readable(Identity::is_clone(&store).await)? == Some(true) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Compares each combined store with the state that its underlying stores have seen.
pub async fn check_ages(opened: &OpenStack) -> Vec<Result<()>> {
    let mut ages = join_all(opened.tiered.iter().map(|tiered| tiered.check_age())).await;
    ages.extend(join_all(opened.mirrors.iter().map(|mirror| mirror.check_age())).await);
    ages.extend(join_all(opened.partitioned.iter().map(|partitioned| partitioned.check_age())).await);
    ages
}
