//! A store that reports an age that a test decides.

use std::time::Duration;

use leasehold_core::{GetOptions, GetResult, Key, Result, StorageAdapter, async_trait};

use crate::Hooks;

/// A store whose gets report this age for all values.
pub struct FixedAge<A>(pub A, pub Duration);

#[async_trait]
impl<A: StorageAdapter> Hooks for FixedAge<A> {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.0
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut result = self.0.get(key, options).await?;
        if let GetResult::Found(object) = &mut result {
            object.metadata.age = Some(self.1);
        }
        Ok(result)
    }
}
