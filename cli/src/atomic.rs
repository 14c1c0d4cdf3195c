//! What commands say about the layer `Atomic`.

use std::future::ready;

use futures_util::stream::TryStreamExt;
use leasehold::{
    Entry, Stack, Store,
    safety::{Frame, InternalFolder},
    snapshots::Snapshot,
    store_url::StoreUrl,
};

use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
};

const MARKER: &str = "_cluster/atomic/format";
/// The records that show that the layer has written to a store, or to one of its namespaces.
const RECORDS: [&str; 2] = [MARKER, "_cluster/atomic/namespaces"];

/// Returns `true` if `store` is known to be used through the layer. It only decides about messages.
pub(crate) async fn is_used(store: &Store) -> bool {
    for record in RECORDS {
        if matches!(store.head(record).await, Ok(Some(_))) {
            return true;
        }
    }
    false
}

/// Returns `true` if `stack` has the layer, and no program has written through it.
pub(crate) async fn awaits_first_write(stack: &Stack) -> bool {
    let Some(below) = stack.below_atomic() else { return false };
    let marker = async { below.open_as_member().await?.store.head(MARKER).await };
    matches!(Box::pin(marker).await, Ok(None))
}

/// Returns `true` if a write through `stack` would lock out programs without the layer.
///
/// They can be in another namespace above it.
pub(crate) async fn would_lock_out(stack: &Stack) -> bool {
    let Some(below) = stack.below_atomic() else { return false };
    // Backup jobs need the keys of snapshots, in a repository and in the store that they save.
    let is_value = |entry: Entry| {
        ready(matches!(InternalFolder::of(&entry.key), None | Some(InternalFolder::Snapshots)))
    };
    let has_values = async { below.open_as_member().await?.store.list("").stream().try_any(is_value).await };
    awaits_first_write(stack).await && Box::pin(has_values).await.unwrap_or(false)
}

/// Returns `true` if the values of `stack` and of the `snapshot` were both written with the layer.
///
/// The record of the layer is too small for a cold store, so it is lost with the hot one.
pub(crate) async fn has_lost_marker(stack: &Stack, snapshot: &Snapshot) -> bool {
    let Some(below) = stack.below_atomic() else { return false };
    let find =
        async { Frame::find(&below.open_as_member().await?.store, |frame| frame == Frame::Atomic).await };
    snapshot.source_encoding().is_some_and(|saved| saved.has(Frame::Atomic))
        && snapshot.key_prefix() == Some(&stack.key_prefix())
        && matches!(Box::pin(find).await, Ok(Some(_)))
}

/// Warns before the write that locks out all programs without the layer.
pub(crate) async fn warn_of_first_write(stack: &Stack) {
    if would_lock_out(stack).await {
        output::print_error(
            "warning: after this write, the store refuses programs without the layer atomic; if it is a mistake, see \
             \"A command had the layer atomic\" in the runbook",
        );
    }
}

/// Returns the error for a transaction on the store at `url`, which needs the layer for it.
pub(crate) async fn missing_layer(store: &Store, url: &str) -> CliError {
    let step = if is_used(store).await {
        // A new file could lack other layers of that one, such as `encrypt`.
        "other programs have the layer already, so use their stack file".to_owned()
    } else if Stack::is_stack_file(url) {
        format!(
            "add the lines `[[layer]]` and `atomic = {{}}` at the end of {url:?}, and restart all programs"
        )
    } else {
        // The URL of a server can contain a secret.
        let can_be_shown =
            !url.contains("://") || StoreUrl(url).credentials().is_none() && !url.contains('?');
        let url = if can_be_shown { url } else { "URL" };
        format!(
            "write the lines `store = {url:?}` and `layer = [{{ atomic = {{}} }}]` into ./stack.toml, and give all \
             programs --config stack.toml"
        )
    };
    let message = format!(
        "{store} needs the layer Atomic for transactions, and then refuses access without it; {step}"
    );
    CliError::new(EXIT_FAILED, message)
}
