//! The record that an earlier migration has left below the layer `encrypt`, which cannot read it.

use leasehold_core::{
    ErrorKind, GetOptions, GetResult, Key, Middleware, Result, StorageAdapter, Store, async_trait,
    safety::{MEMBER_RECORD, Membership, find_record},
};
use leasehold_stack::Stack;

use crate::stores::standing::StoredRole;

/// The record of a role that has ended, in the place where a new migration writes its own.
pub(super) struct FormerRole {
    /// The store with its layers, as it is after [`delete`](Self::delete).
    pub(super) store_without: Store,
    below_layers: Store,
    key: String,
}

impl FormerRole {
    /// Returns the record, if `stack` has one that it cannot read as `store`.
    pub(super) async fn find(stack: &Stack, store: &Store) -> Result<Option<Self>> {
        if !Membership::read(store).await.is_err_and(|error| error.kind() == ErrorKind::Corrupt) {
            return Ok(None);
        }
        let below_layers = stack.below_all_layers().open_as_member().await?.store;
        let has_ended = StoredRole::read(&below_layers).await.is(|it| !it.is_current() && !it.is_replaced());
        if !stack.key_prefix().is_empty() || !has_ended.if_unknown(false) {
            return Ok(None);
        }
        let key = find_record(&below_layers, MEMBER_RECORD).await.0 + MEMBER_RECORD;
        let store_without =
            stack.open_over(below_layers.clone().layer(Hide(key.clone()).into_layer())).await?.store;
        Ok(Some(Self { store_without, below_layers, key }))
    }

    pub(super) async fn delete(self) -> Result<()> {
        self.below_layers.delete(self.key).await
    }
}

/// A layer through which reads do not find one key.
struct Hide(String);

#[async_trait]
impl Middleware for Hide {
    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        if key.as_str() == self.0 { Ok(GetResult::NotFound) } else { inner.get(key, options).await }
    }
}
