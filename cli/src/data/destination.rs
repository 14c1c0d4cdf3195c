//! The store or directory to which a command copies values.

use futures_util::stream::TryStreamExt;
use leasehold::{
    Error, ErrorKind, OpenStack, Stack, Store,
    layers::is_member,
    memory::Memory,
    safety::{Encoding, Frame},
};

use crate::{
    adopt::inner_first,
    exit::{CliError, EXIT_FAILED},
    geo,
    mirror::sync_mirrors,
    output, store,
};

/// Opens a store, and creates it if it is missing. A dry run receives an empty store instead.
pub(crate) async fn open(url: &str, is_dry_run: bool) -> Result<Store, CliError> {
    // An outdated replica would make a changed value look equal.
    let stack = Stack::from_url(url)?.without_replica_reads();
    if !is_dry_run {
        let store = store::open_or_create_stack(&stack).await?;
        geo::merge_regions(&stack).await;
        return Ok(store);
    }
    Box::pin(refuse_uncombined(&stack)).await?;
    match stack.open_existing().await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => {
            store::check_new_paths(&stack)?;
            output::print_note("the store does not exist, and would be created");
            Ok(stack.open_stand_in().await?)
        }
        opened => Ok(opened?.store),
    }
}

/// Checks that a copy has reached the stores that programs use, also with its `unchanged` values.
pub(crate) async fn confirm(url: &str, unchanged: u64) -> Result<(), CliError> {
    store::check_still_in_use(url).await?;
    let stack = Stack::from_url(url)?;
    // A failed run can have stored a value only in the primary, where this run has compared it.
    if unchanged == 0 || !inner_first(&stack).into_iter().any(Stack::waits_for_copies) {
        return Ok(());
    }
    Box::pin(sync_mirrors(&stack)).await.map_err(|error| {
        CliError::new(EXIT_FAILED, format!("a replica can lack the equal values: {}", error.message))
    })
}

/// Refuses a stack that is not combined yet, if one of its stores has values. Writes nothing.
///
/// Such a stack looks like a new store, but its first use changes one that programs may use.
pub(crate) async fn refuse_uncombined(stack: &Stack) -> Result<(), CliError> {
    let stack = stack.clone().without_writes();
    let is_new =
        |error: Error| matches!(error.kind(), ErrorKind::StoreNotFound | ErrorKind::PermissionDenied);
    let mut remaining = stack.members();
    if remaining.is_empty() || !stack.open_existing().await.is_err_and(is_new) {
        return Ok(());
    }
    while let Some((_, member)) = remaining.pop() {
        let Ok(OpenStack { store, .. }) = member.open_as_member().await else {
            remaining.extend(member.members());
            continue;
        };
        if is_member(&store).await.is_ok_and(|is_member| !is_member) && store::is_used(&store).await? {
            return Err(CliError::usage(format!(
                "{store} has values, and is not combined with the other stores yet, so nothing was written; name a \
                 new store in its place, or, if all its programs use this stack file, run `leasehold init` first"
            )));
        }
    }
    Ok(())
}

/// Refuses to restore `source` into a `new` stack with a layer that its values have passed already.
///
/// A replica and a cold store have the stored form of the layers above their combined store.
pub(crate) async fn refuse_repeated_layer(source: &Store, new: &Stack) -> Result<(), CliError> {
    let (prefix, layers) =
        (new.key_prefix(), Encoding::of(&new.open_over(Store::new(Memory::new())).await?.store));
    let mut repeated = None;
    if layers != Encoding::PLAIN {
        let found = Frame::find_in_first(usize::MAX, source, |frame| layers.has(frame)).await?;
        repeated = found.map(|(_, layer)| layer.to_string());
    }
    if !prefix.is_empty() && source.list(&prefix).stream().try_next().await?.is_some() {
        repeated = Some("namespace".to_owned());
    }
    let Some(layer) = repeated else { return Ok(()) };
    Err(CliError::usage(format!(
        "the values in {source} were written through the layer {layer}, which the new store would apply again, so \
         nothing was written; give the URL of the new store, and then use it with that layer"
    )))
}

/// Warns that encrypted values are written to `destination` without encryption.
pub(crate) fn warn_of_plain_text(destination: &str) {
    output::print_error(&format!(
        "warning: the values are encrypted, but are written to {destination} as plain text"
    ));
}

/// Warns of each replica or cold store that lacks the layer `encrypt` of the store that it follows.
pub(crate) fn warn_of_plain_followers(stack: &Stack) {
    if let [(role, first), followers @ ..] = &stack.members()[..]
        && matches!(role.as_str(), "home" | "hot")
        && first.encrypts()
        && !stack.has_own_encryption()
    {
        for (_, plain) in followers.iter().filter(|(_, follower)| !follower.encrypts()) {
            output::print_error(&format!(
                "warning: the values are encrypted, but are written to {} as plain text; to keep them encrypted, \
                 give it a stack file with the layer encrypt",
                plain.stores().join(", ")
            ));
        }
    }
}
