//! Opens a hot and a cold store separately.

use leasehold::{
    ErrorKind, OpenStack, Stack, Store,
    layers::{Tiered, is_member},
    memory::Memory,
};

use crate::{exit::CliError, store::check_new_paths};

/// The hot and the cold store of a change. A store is `None` if the change creates it.
pub(super) struct Pair<'a> {
    pub(super) hot: (&'a Stack, Option<OpenStack>),
    pub(super) cold: (&'a Stack, Option<OpenStack>),
}

impl<'a> Pair<'a> {
    /// Opens the hot and the cold store. `may_create` is for the same two.
    pub(super) async fn open([hot, cold]: [&'a Stack; 2], may_create: [bool; 2]) -> Result<Self, CliError> {
        Ok(Self {
            hot: (hot, open(hot, may_create[0]).await?),
            cold: (cold, open(cold, may_create[1]).await?),
        })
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
pub(super) async fn open(stack: &Stack, may_create: bool) -> Result<Option<OpenStack>, CliError> {
    // Opening a bucket sends no request.
    let opened = async {
        let opened = stack.open_as_member().await?;
        is_member(&opened.store).await.map(|_| opened)
    };
    match opened.await {
        Ok(opened) => Ok(Some(opened)),
        Err(error) if error.kind() != ErrorKind::StoreNotFound => Err(error.into()),
        Err(_) if may_create => check_new_paths(stack).map(|()| None),
        Err(_) => Err(CliError::usage(format!(
            "there is no store in {}; check the URL, and that its file system is mounted (if it is lost, see \
             leasehold tier recover --help)",
            stack.stores().join(", ")
        ))),
    }
}
