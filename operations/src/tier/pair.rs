//! Opens a hot and a cold store separately.

use leasehold_composites::{Tiered, is_member};
use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_memory::Memory;
use leasehold_stack::{OpenStack, Stack};

use crate::stores::paths::check_new_paths;

/// The hot and the cold store of a change. A store is `None` if the change creates it.
pub(super) struct Pair {
    pub(super) hot: (Stack, Option<OpenStack>),
    pub(super) cold: (Stack, Option<OpenStack>),
}

impl Pair {
    /// Opens the hot and the cold store. `may_create` is for the same two.
    pub(super) async fn open([hot, cold]: [&Stack; 2], may_create: [bool; 2]) -> Result<Self> {
        Ok(Self {
            hot: (hot.clone(), open_tier(hot, may_create[0]).await?),
            cold: (cold.clone(), open_tier(cold, may_create[1]).await?),
        })
    }

    /// Creates the stores that are missing.
    pub(super) async fn create(&mut self) -> Result<()> {
        for (stack, opened) in [&mut self.hot, &mut self.cold] {
            if opened.is_none() {
                *opened = Some(stack.create_as_member().await?);
            }
        }
        Ok(())
    }

    /// Returns the tiered store, with empty stores in place of the missing ones.
    pub(super) fn tiered(&self) -> Tiered {
        let [hot, cold] = [&self.hot.1, &self.cold.1].map(|opened| {
            opened.as_ref().map_or_else(|| Store::new(Memory::stand_in()), |opened| opened.store.clone())
        });
        Tiered::new(hot, cold).hot_parts(self.hot.1.iter().flat_map(|hot| hot.parts.clone()))
    }
}

/// Opens an underlying store. Returns `None` if it is missing and may be created.
pub(super) async fn open_tier(stack: &Stack, may_create: bool) -> Result<Option<OpenStack>> {
    // Opening a bucket sends no request.
    let opened = async {
        let opened = stack.open_as_member().await?;
        is_member(&opened.store).await.map(|_| opened)
    };
    match opened.await {
        Ok(opened) => Ok(Some(opened)),
        Err(error) if error.kind() != ErrorKind::StoreNotFound => Err(error),
        Err(_) if may_create => check_new_paths(stack).map(|()| None),
        Err(_) => Err(Error::invalid_input(format!(
            "there is no store in {}; check the URL, and that its file system is mounted (if it is lost, see \
             leasehold tier recover --help)",
            stack.stores().join(", ")
        ))),
    }
}
