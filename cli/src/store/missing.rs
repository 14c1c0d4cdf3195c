//! Finds stores that open, but do not exist.

use std::time::Duration;

use futures_util::StreamExt;
use leasehold::{Error, ErrorKind, OpenStack, Stack, Store};
use tokio::time;

use crate::{adopt::inner_first, exit::CliError};

/// The time for which an underlying store may delay the command.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads the first page of a list, because opening a bucket sends no request.
pub(crate) async fn probe(opened: leasehold::Result<OpenStack>) -> leasehold::Result<Store> {
    let store = opened?.store;
    store.list("").stream().next().await.transpose()?;
    Ok(store)
}

/// Returns the roles of the missing stores of a combined store, which also opens without some.
pub(crate) async fn find_missing_stores(stack: &Stack) -> Vec<String> {
    let mut missing = Vec::new();
    for (role, member) in inner_first(stack).into_iter().flat_map(Stack::members) {
        // The old store of a migration is removed at some time.
        let is_needed = member.members().is_empty() && role != "old";
        let result = async { probe(member.open_as_member().await).await };
        if is_needed
            && let Ok(Err(error)) = time::timeout(RESPONSE_TIMEOUT, result).await
            && error.kind() == ErrorKind::StoreNotFound
        {
            missing.push(role);
        }
    }
    missing
}

/// Removes the advice to create a missing underlying store, which would not have the values.
pub(crate) fn error_of_member(error: Error) -> CliError {
    if error.kind() != ErrorKind::StoreNotFound {
        return error.into();
    }
    let message = error.to_string();
    let fact = message.split_once("; ").map_or(&*message, |(fact, _)| fact);
    CliError::usage(format!("{fact}; check the URL, and that its file system is mounted"))
}
