//! Reads the role and the identity of a store, which may fail or be unreadable through its layers.

use leasehold_core::{
    Result, Store,
    safety::{Identity, Membership, Role, find_record},
};
use leasehold_formats::mirror::Started;
use leasehold_stack::Stack;

/// The result of a question about a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Yes,
    No,
    /// The store has failed, or its record cannot be read.
    Unknown,
}

impl Answer {
    fn of<E>(result: Result<bool, E>) -> Self {
        result.map_or(Self::Unknown, |is_yes| if is_yes { Self::Yes } else { Self::No })
    }

    /// Returns the answer, or `assumed` if it is unknown.
    pub(crate) fn if_unknown(self, assumed: bool) -> bool {
        self == Self::Yes || self == Self::Unknown && assumed
    }
}

/// The result of one read of the role of a store in a combined store.
pub(crate) struct StoredRole {
    pub(crate) store: Store,
    pub(crate) membership: Result<Option<Membership>>,
}

impl StoredRole {
    pub(crate) async fn read(store: &Store) -> Self {
        Self { store: store.clone(), membership: Membership::read(store).await }
    }

    /// Reads the role that decides whether `store` can be used alone.
    pub(crate) async fn read_outermost(store: &Store) -> Self {
        Self { store: store.clone(), membership: Membership::read_outermost(store).await }
    }

    /// Reads the role of the combined store around `store`.
    pub(crate) async fn read_enclosing(store: &Store) -> Self {
        Self { store: store.clone(), membership: Membership::read_enclosing(store).await }
    }

    /// Reads the outermost role of `stack`, or else that of its store below the layers.
    pub(crate) async fn find(stack: &Stack) -> Result<Self> {
        let own = Self::read_outermost(&open_to_read(stack.clone()).await?).await;
        // A namespace hides the record of the store below it, and `encrypt` cannot read it.
        if own.membership.is_err() || own.known().is_none() && !stack.key_prefix().is_empty() {
            let below = Self::read_outermost(&open_to_read(stack.below_all_layers()).await?).await;
            if below.known().is_some() {
                return Ok(below);
            }
        }
        Ok(own)
    }

    /// Returns `None` if the store has no role, and also if that is unknown.
    pub(crate) fn known(&self) -> Option<&Membership> {
        self.membership.as_ref().ok()?.as_ref()
    }

    /// Returns whether the store has a role that passes `test`.
    pub(crate) fn is(&self, test: impl FnOnce(&Membership) -> bool) -> Answer {
        Answer::of(self.membership.as_ref().map(|membership| membership.as_ref().is_some_and(test)))
    }

    /// Returns whether the store is the finished result of a read-only `mirror restore`.
    pub(crate) async fn is_trial(&self) -> Answer {
        let read = async {
            let Some(record) = find_record(&self.store, Started::NAME).await.1? else { return Ok(false) };
            record.json::<Started>().await.map(|record| record.is_filled)
        };
        match self.is(|it| *it.role() == Role::Primary) {
            Answer::Yes => Answer::of(read.await),
            other => other,
        }
    }
}

/// Returns whether `store` is part of a combined store.
pub(crate) async fn is_member(store: &Store) -> Answer {
    StoredRole::read(store).await.is(Membership::is_current)
}

/// Returns whether `stack` is the old store of a migration or of a change of routes.
pub(crate) async fn is_replaced(stack: &Stack) -> Answer {
    StoredRole::find(stack).await.map_or(Answer::Unknown, |role| role.is(Membership::is_replaced))
}

/// Returns whether `store` is a clone that was neither adopted nor detached.
pub(crate) async fn is_clone(store: &Store) -> Answer {
    Answer::of(Identity::is_clone(store).await)
}

/// Returns whether a store of `stack` [is a clone](is_clone).
pub(crate) async fn any_clone(stack: &Stack) -> Answer {
    Answer::of(leasehold_stack::has_clone(stack).await)
}

pub(super) async fn open_to_read(stack: Stack) -> Result<Store> {
    Ok(stack.without_writes().open_as_member().await?.store)
}
