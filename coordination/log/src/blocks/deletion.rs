//! Deletes blocks through deletion guards. A clone of the store of a log names the same blocks, and
//! must not delete them.

use std::future::ready;

use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use leasehold_core::{
    DeleteOptions, Entry, Error, ErrorKind, Result, Store,
    safety::{Evidence, Gate, GateOptions, Identity, Origin, Refusal},
};

use super::{Blocks, Member};
use crate::{partition::MAX_CONCURRENT_REQUESTS, retry::retry};

impl Blocks {
    /// Checks that all block stores are there, and that the log's store may delete in them.
    ///
    /// Call it before messages are removed, so that a mistake with a store removes nothing.
    pub(crate) async fn check_deletion(&self) -> Result<()> {
        let layout = self.layout().await?;
        try_join_all(layout.stores.iter().map(|member| self.open_gate(member, true))).await.map(drop)
    }

    /// Works like [`Self::check_deletion`], and also refuses block stores that keep all blocks.
    pub(crate) async fn check_uncontested(&self) -> Result<()> {
        for member in &self.layout().await?.stores {
            self.open_gate(member, true).await?.check_uncontested()?;
        }
        Ok(())
    }

    /// Deletes the first blocks whose keys start with `prefix`, while `is_removed` accepts the rest
    /// of the key. This includes those whose compaction ended before it wrote their marker.
    ///
    /// A contested store keeps them. The first deletion after an adoption finds them again.
    pub(crate) async fn delete(&self, prefix: &str, is_removed: impl Fn(&str) -> bool + Sync) -> Result<()> {
        let is_removed = |entry: &Entry| ready(Ok(is_removed(&entry.key[prefix.len()..])));
        for member in &self.layout().await?.stores {
            let store = retry(&self.home, || self.opener.connect(member)).await?;
            let list = || store.list(prefix).stream().try_take_while(is_removed).try_collect::<Vec<_>>();
            let entries = retry(&self.home, list).await.map_err(|error| member.unusable(error))?;
            if entries.is_empty() {
                continue;
            }
            let gate = &self.open_gate(member, false).await?;
            if gate.is_contested() {
                continue;
            }
            let delete = |Entry { key, .. }| async move {
                retry(&self.home, || gate.delete(&key, DeleteOptions::default(), Evidence::Superseded)).await
            };
            stream::iter(entries).map(Ok).try_for_each_concurrent(MAX_CONCURRENT_REQUESTS, delete).await?;
        }
        Ok(())
    }

    /// Fails if a block store has seen a later state of the log's store.
    pub(crate) async fn check_age(&self) -> Result<()> {
        for member in &self.layout().await?.stores {
            let check = || async {
                Gate::check_age(&self.home, &self.opener.connect(member).await?, &self.gate_name()).await
            };
            match retry(&self.home, check).await {
                // A migration gives the log's store another identity.
                Err(error) if Refusal::of(&error) != Some(Refusal::Foreign) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Makes the log's store the only store that may delete these blocks.
    pub(crate) async fn adopt(&self) -> Result<()> {
        retry(&self.home, || Identity::adopt(&self.home)).await?;
        self.claim().await
    }

    /// Works like [`Self::adopt`] for a new log, but a clone of a store stays a clone.
    pub(crate) async fn start(&self) -> Result<()> {
        match retry(&self.home, || Identity::is_clone(&self.home)).await? {
            true => Ok(()),
            false => self.claim().await,
        }
    }

    async fn claim(&self) -> Result<()> {
        for member in &self.layout().await?.stores {
            let adopt = || async {
                let store = self.opener.connect(member).await?;
                Gate::replace_decider(&self.home, &store, &self.gate_name(), GateOptions::default()).await?;
                store.delete(self.fork_key()).await.and(store.flush().await)
            };
            retry(&self.home, adopt).await?;
        }
        let origin = self.origin();
        retry(&self.home, || origin.record()).await
    }

    /// Returns the log's own records of its origin. Programs of preview 3 know no others.
    fn origin(&self) -> Origin {
        Origin::new(&self.home, self.folder())
    }

    async fn open_gate(&self, member: &Member, dry_run: bool) -> Result<Gate> {
        let open = || async { self.gate(&self.opener.connect(member).await?, dry_run).await };
        retry(&self.home, open).await
    }

    pub(crate) async fn gate(&self, store: &Store, dry_run: bool) -> Result<Gate> {
        // After a fork, the deletion guard may accept the clone, so its error could recommend the
        // wrong one.
        if store.head(self.fork_key()).await?.is_some() {
            return Err(Error::invalid_input(
                "another clone of this log has written blocks, too; run `leasehold log repair NAME --adopt` in \
                 the clone that stays, if the other one is never used again",
            ));
        }
        let gate = self.open_guard(store, GateOptions { dry_run, ..GateOptions::default() }).await;
        gate.map_err(|error| match error.kind() {
            ErrorKind::InvalidInput => Error::invalid_input(
                "the blocks belong to another clone of this log, or to this store before it was combined; for staging, \
                 restore a snapshot instead; if no other store uses them any more, run `leasehold log repair NAME --adopt`",
            )
            .with_source(error),
            _ => error,
        })
    }

    /// Opens a deletion guard. Fails with `InvalidInput` if another clone is newer.
    pub(super) async fn open_guard(&self, store: &Store, options: GateOptions) -> Result<Gate> {
        // A guard would take this store for the original, and make a checkpoint.
        if self.origin().is_clone().await? && !Identity::is_clone(&self.home).await? {
            return Err(Identity::refuse_clone(&self.home));
        }
        Gate::open(&self.home, store, &self.gate_name(), options).await
    }
}
