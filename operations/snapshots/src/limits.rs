//! Finds the saved values that a store does not accept.
//!
//! Even the source can have some, from before a layer with lower limits was added.

use futures_util::stream::TryStreamExt;
use leasehold_core::{Capability, Error, Result, Store, safety::Origin};

use crate::{
    AffectedKeys, Snapshot,
    index::{SavedValue, read_index},
    key_kind::KeyKind,
};

/// Checks that `store` accepts the size and the attributes of `value`.
pub(crate) fn check_fits(value: &SavedValue, store: &Store) -> Result<()> {
    // An origin record works without attributes, so a store that lacks them must not fail the
    // restore.
    if Origin::is_record(&value.key) {
        return Ok(());
    }
    if !value.attributes.is_empty() {
        store.require(Capability::Attributes)?;
    }
    let limits = store.capabilities().limits();
    let sizes = [
        ("a value", value.size, limits.max_value_bytes),
        ("a set of attributes", value.attributes.bytes() as u64, limits.max_attributes_bytes as u64),
    ];
    let Some((part, size, limit)) = sizes.into_iter().find(|(_, size, limit)| size > limit) else {
        return Ok(());
    };
    Err(Error::invalid_input(format!("{part} of {size} bytes is over the limit of {limit} bytes")))
}

/// Returns the keys of the values for which [`check_fits`] fails.
pub(crate) async fn find_unfit(
    repository: &Store,
    snapshot: &Snapshot,
    store: &Store,
) -> Result<AffectedKeys> {
    let (mut values, mut unfit) = (read_index(repository, snapshot), AffectedKeys::default());
    while let Some(value) = values.try_next().await? {
        if KeyKind::of(&value.key).is_value() && check_fits(&value, store).is_err() {
            unfit.add(value.key);
        }
    }
    Ok(unfit)
}

/// The values that a restore has left out, because they do not fit.
#[derive(Debug, Default)]
pub(crate) struct Unfit {
    count: u64,
    first: Option<Error>,
}

impl Unfit {
    pub(crate) fn add(&mut self, value: &SavedValue, reason: Error) {
        self.count += 1;
        self.first.get_or_insert(reason.with_context("put", &value.key));
    }

    /// Fails if a value was left out.
    pub(crate) fn check(&self, store: &Store) -> Result<()> {
        let Some(first) = &self.first else { return Ok(()) };
        let message = format!(
            "the store does not accept some values: {}, and the restore has continued with all others; restore into \
             a new store with higher limits, or without layers such as atomic, which you can add afterwards",
            self.count
        );
        Err(Error::new(first.kind(), message).with_source(first.clone()).with_store(store))
    }
}
