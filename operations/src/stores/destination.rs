//! Opens and checks the store to which an operation copies values.

use futures_util::TryStreamExt;
use leasehold_core::{
    Error, ErrorKind, Result, Store,
    safety::{Encoding, Frame},
};
use leasehold_memory::Memory;
use leasehold_stack::{Stack, merge_regions, open_stand_in};

use super::{
    open::{open_or_create, protected},
    paths::check_new_paths,
    roles::refuse_uncombined,
};
use crate::Context;

/// Opens a store, and creates it if it is missing. A dry run receives an empty store instead.
pub async fn open_destination(cx: &Context, url: &str) -> Result<Store> {
    // An outdated replica would make a changed value look equal.
    let stack = Stack::from_url(url)?.without_replica_reads();
    if !cx.is_dry_run() {
        let store = open_or_create(cx, &stack).await?;
        try_merge_regions(cx, &stack).await;
        return Ok(store);
    }
    refuse_uncombined(&stack).await?;
    match stack.open_existing().await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => {
            check_new_paths(&stack)?;
            cx.note("the store does not exist, and would be created");
            Ok(open_stand_in(&stack).await?)
        }
        opened => Ok(opened?.store),
    }
}

/// Works like [`open_destination`], but never creates a store.
pub async fn open_existing_destination(cx: &Context, stack: &Stack) -> Result<Store> {
    let stack = protected(stack.clone().without_replica_reads());
    if cx.is_dry_run() {
        refuse_uncombined(&stack).await?;
        return Ok(stack.open().await?.store);
    }
    let store = cx.register(stack.open().await?).store;
    try_merge_regions(cx, &stack).await;
    Ok(store)
}

/// Merges the multi-primary keys. Only warns of a failure, because a job may be unable to write.
pub(crate) async fn try_merge_regions(cx: &Context, stack: &Stack) {
    if let Err(error) = merge_regions(stack).await {
        cx.warn(&format!("the last writes of other regions may be left out: {error}"));
    }
}

/// Refuses to restore `source` into a `new` stack with a layer that its values have passed already.
///
/// A replica and a cold store have the stored form of the layers above their combined store.
pub(crate) async fn refuse_repeated_layer(source: &Store, new: &Stack) -> Result<()> {
    let (prefix, layers) =
        (new.key_prefix(), Encoding::of(&new.open_over(Store::new(Memory::new())).await?.store));
    let mut repeated = None;
    if layers != Encoding::PLAIN {
        let found = Frame::find_in_first(usize::MAX, source, |frame| layers.has(frame)).await?;
        repeated = found.map(|(_, layer)| layer.to_string());
    }
    if !prefix.is_empty() && source.list(&prefix).all().stream().try_next().await?.is_some() {
        repeated = Some("namespace".to_owned());
    }
    let Some(layer) = repeated else { return Ok(()) };
    Err(Error::invalid_input(format!(
        "the values in {source} were written through the layer {layer}, which the new store would apply again, so \
         nothing was written; give the URL of the new store, and then use it with that layer"
    )))
}

/// Warns that encrypted values are written to `destination` without encryption.
pub fn warn_of_plain_text(cx: &Context, destination: &str) {
    cx.warn(&format!("the values are encrypted, but are written to {destination} as plain text"));
}
