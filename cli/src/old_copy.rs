//! Finds a store that has gone back in time, for commands that open no deletion guard.

use futures_util::future::join_all;
use leasehold::{Error, OpenStack, Result, Stack, safety::Refusal};

use crate::exit::CliError;

/// Refuses a stack in which a store is older than another one has seen it. Writes nothing.
///
/// A command that rewrites, moves or saves the old values would make them look current.
pub(crate) async fn refuse(stack: &Stack) -> Result<(), CliError> {
    let Some(opened) = open(stack).await else { return Ok(()) };
    let mut ages = ages_of_leaders(&opened).await;
    ages.extend(join_all(opened.partitioned.iter().map(|partitioned| partitioned.check_age())).await);
    Ok(ages.into_iter().find(is_old).unwrap_or(Ok(()))?)
}

/// Works like [`refuse`], and also refuses a primary whose replica follows another one.
///
/// The mirror still works then, but a restore may have replaced this primary.
pub(crate) async fn refuse_old_or_replaced(stack: &Stack) -> Result<(), CliError> {
    Box::pin(refuse(stack)).await?;
    let Some(opened) = open(stack).await else { return Ok(()) };
    let ages = join_all(opened.mirrors.iter().map(|mirror| mirror.check_age())).await;
    let is_foreign = |error: &Error| Refusal::of(error) == Some(Refusal::Foreign);
    ages.into_iter().filter_map(Result::err).find(is_foreign).map_or(Ok(()), |error| Err(error.into()))
}

/// Returns `true` if the check of an age has found an old copy, and has not only failed.
pub(crate) fn is_old(age: &Result<()>) -> bool {
    age.as_ref().is_err_and(|error| Refusal::of(error) == Some(Refusal::OldCopy))
}

/// Compares each hot store and each primary with the state that its other stores have seen.
pub(crate) async fn ages_of_leaders(opened: &OpenStack) -> Vec<Result<()>> {
    let mut ages = join_all(opened.tiered.iter().map(|tiered| tiered.check_age())).await;
    ages.extend(join_all(opened.mirrors.iter().map(|mirror| mirror.check_age())).await);
    ages
}

/// Opens a combined store without writes. Returns `None` for a single store, and for any error.
///
/// The command itself reports a store that fails, or belongs to another clone.
async fn open(stack: &Stack) -> Option<OpenStack> {
    stack.members().first()?;
    Box::pin(stack.clone().without_writes().open_as_member()).await.ok()
}
