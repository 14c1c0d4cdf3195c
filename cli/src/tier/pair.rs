//! Opens a hot and a cold store separately, and checks that they belong together.

use std::future::ready;

use futures_util::TryStreamExt;
use leasehold::{
    ErrorKind, OpenStack, Stack, Store,
    layers::{Tiered, check_clone_ids, is_member},
    memory::Memory,
    safety::{FOLDER, Identity, Refusal},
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

    /// Refuses to take over a cold store before the first run, which records its hot store.
    pub(super) async fn refuse_unused_cold(&self) -> Result<(), CliError> {
        let Some(OpenStack { store: cold, .. }) = &self.cold.1 else { return Ok(()) };
        let has_keys = async |store: &Store| {
            store.list("").stream().try_any(|entry| ready(!entry.key.starts_with(FOLDER))).await
        };
        if let Some(hot) = &self.hot.1
            && (is_member(&hot.store).await? || has_keys(&hot.store).await?)
        {
            return Ok(());
        }
        if !is_member(cold).await? || has_keys(cold).await? {
            return Ok(());
        }
        Err(CliError::usage(format!(
            "{cold} has no values to recover, and its hot store may still be in use, so nothing was changed; use \
             --force only if that store is lost"
        )))
    }

    /// Refuses an empty store in place of the cold one, which the hot store may still be using.
    pub(super) async fn refuse_new_cold(&self) -> Result<(), CliError> {
        let (Some(hot), Some(OpenStack { store: cold, .. })) = (&self.hot.1, &self.cold.1) else {
            return Ok(());
        };
        if !is_member(&hot.store).await? || cold.list("").stream().try_next().await?.is_some() {
            return Ok(());
        }
        Err(CliError::usage(format!(
            "{cold} is empty, and {} has another cold store, so nothing was changed; check both URLs, and add \
             --cold-is-lost only if that store is lost",
            hot.store
        )))
    }

    /// Refuses a hot store that is no backup, and belongs with another clone of the cold store.
    pub(super) async fn refuse_hot_of_another_clone(&self) -> Result<(), CliError> {
        let (Some(OpenStack { store: hot, .. }), Some(OpenStack { store: cold, .. })) =
            (&self.hot.1, &self.cold.1)
        else {
            return Ok(());
        };
        let compared = check_clone_ids(&[hot.clone(), cold.clone()]).await;
        let is_mixed = compared.is_err_and(|error| Refusal::of(&error) == Some(Refusal::Foreign));
        if !is_mixed || Identity::is_clone(hot).await? {
            return Ok(());
        }
        Err(CliError::usage(format!(
            "{hot} is not known to be a backup, and belongs to another clone than {cold}, so nothing was changed; name \
             an empty hot store, or use --force if no program uses this one"
        )))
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
