//! The record of an `adopt` or a `detach` that has begun to change the underlying stores.
//!
//! After an interruption, only some of them are originals, as if the stack file named production.

use leasehold::{Stack, Store, safety::find_record};

use super::{members::inner_first, open};
use crate::exit::CliError;

/// The name of the record. It has the names of all stores, so it does not apply to their clones.
const RECORD: &str = "adopting";

/// The adoption of a combined store.
pub(crate) struct Adoption {
    /// The first single store, without layers.
    store: Store,
    key: String,
    names: String,
    /// An earlier command has accepted these very stores, and has not ended.
    pub(crate) is_unfinished: bool,
}

impl Adoption {
    /// Reads the record. Returns `None` for a single store, and if the first store fails.
    pub(crate) async fn read(stack: &Stack) -> Option<Self> {
        let mut stores = Vec::new();
        for single in inner_first(stack).into_iter().filter(|stack| stack.members().is_empty()) {
            // The old store of a migration is deleted at some time.
            stores.extend(open(&single.below_all_layers()).await);
        }
        let names = Vec::from_iter(stores.iter().map(Store::to_string)).join("\n");
        let store = stores.into_iter().next().filter(|_| !stack.members().is_empty())?;
        let (folder, record) = find_record(&store, RECORD).await;
        let is_unfinished = match record.ok()? {
            Some(record) => record.bytes().await.ok()? == names,
            None => false,
        };
        Some(Self { store, key: folder + RECORD, names, is_unfinished })
    }

    pub(super) async fn begin(&self) -> Result<(), CliError> {
        self.store.put(&self.key, self.names.clone()).await?;
        Ok(self.store.flush().await?)
    }

    pub(super) async fn end(&self) -> Result<(), CliError> {
        self.store.delete(&self.key).await?;
        Ok(self.store.flush().await?)
    }
}
