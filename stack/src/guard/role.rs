//! The role of a store in a combined store, and its effect on programs that open it alone.

use leasehold_core::{
    Attributes, ErrorKind, Metadata, Result, Store,
    safety::{Kind, Membership, PLACEHOLDER_BYTES, Phase, Role, UNFINISHED_RESTORE, is_placeholder_content},
};

use super::Roles;

/// The effect of a role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Effect {
    /// The store has only values of callers, and accepts writes.
    #[default]
    Plain,
    /// The store has stubs in place of the values that are in a cold store.
    Hot,
    /// The store can have tombstones in place of deleted keys.
    WithTombstones,
    /// The same, and the store still lacks values of the old store of its migration.
    Unfilled,
    /// A recovery is filling the store, which can have stubs, or a change of routes moves its keys.
    Recovering,
    /// A migration or a change of routes has replaced the store.
    Old,
}

impl Effect {
    fn of(membership: &Membership) -> Self {
        match membership.role() {
            _ if membership.is_replaced() => Self::Old,
            Role::Hot => Self::Hot,
            Role::New if membership.phase() == Phase::Active => Self::Unfilled,
            _ if membership.has_placeholders() => Self::WithTombstones,
            _ => Self::Plain,
        }
    }
}

/// The roles of a store, and of the combined store of which it is a part.
#[derive(Debug, Default)]
pub(super) struct Standing {
    pub(super) effect: Effect,
    /// The role in a migration around the store. It decides about writes, and not about reads.
    pub(super) enclosing: Option<Effect>,
    /// The record, if this is a replica, or a store of a route or of partitions.
    pub(super) part: Option<Membership>,
}

impl Standing {
    pub(super) async fn read(store: &Store, roles: Roles, is_combined: bool) -> Result<Self> {
        use ErrorKind::{Corrupt, InvalidInput, PermissionDenied};
        let own = match Membership::read_outermost(store).await {
            Ok(Some(own)) => own,
            // The caller may only write, or the record was written through other layers.
            Err(error) if !matches!(error.kind(), PermissionDenied | Corrupt | InvalidInput) => {
                return Err(error);
            }
            _ => return Ok(Self::default()),
        };
        if roles == Roles::All && is_recovering(store, &own).await? {
            let part = (own.kind() == Some(Kind::Route)).then_some(own);
            return Ok(Self { effect: Effect::Recovering, enclosing: None, part });
        }
        let outer = match own.is_current() {
            true => Membership::read_enclosing(store)
                .await
                .or_else(|error| if is_combined { Ok(None) } else { Err(error) })?,
            false => None,
        };
        Ok(Self::of(own, outer, roles))
    }

    pub(super) fn of(own: Membership, outer: Option<Membership>, roles: Roles) -> Self {
        let in_migration =
            |it: &Membership| Some(Effect::of(it)).filter(|it| matches!(it, Effect::Old | Effect::Unfilled));
        let enclosing = outer.as_ref().and_then(in_migration);
        if roles != Roles::All {
            return Self { enclosing: in_migration(&own).or(enclosing), ..Self::default() };
        }
        let is_part =
            |it: &Membership| it.is_current() && matches!(it.role(), Role::Store(_) | Role::Replica(_));
        Self { effect: Effect::of(&own), enclosing, part: [own].into_iter().chain(outer).find(is_part) }
    }
}

/// Returns `true` if a new hot store or primary still lacks values of the lost one, and during a
/// change of routes.
async fn is_recovering(store: &Store, membership: &Membership) -> Result<bool> {
    Ok(match membership.role() {
        _ if membership.unfinished_command().is_none() => false,
        Role::Hot => true,
        Role::Primary => !store.list(UNFINISHED_RESTORE).await?.is_empty(),
        _ => membership.kind() == Some(Kind::Route),
    })
}

/// The meaning of a value in an underlying store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Value,
    /// The value is in a cold store.
    Stub,
    /// The key was deleted.
    Tombstone,
}

/// Returns `true` for a value that can be a tombstone, a stub, or a stub that has lost its content.
pub(super) fn may_be_placeholder(metadata: &Metadata, content: Option<&[u8]>) -> bool {
    metadata.size == PLACEHOLDER_BYTES && content.is_none_or(is_placeholder_content)
        || metadata.size == 0 && reserved_names(metadata).next().is_some()
}

/// Returns the meaning of such a value, or `None` if only its `content` shows that.
pub(super) fn interpret(effect: Effect, metadata: &Metadata, content: Option<&[u8]>) -> Option<Meaning> {
    let has = |searched| reserved_names(metadata).any(|name| name == searched);
    Some(if effect == Effect::Plain || metadata.size == 0 && !has("cold") {
        Meaning::Value
    } else if has("tombstone") {
        Meaning::Tombstone
    } else if has("cold") {
        Meaning::Stub
    } else if reserved_names(metadata).next().is_some() || !is_placeholder_content(content?) {
        Meaning::Value
    } else if matches!(effect, Effect::Hot | Effect::Recovering) {
        // A clone of the files has lost the attributes.
        Meaning::Stub
    } else {
        Meaning::Tombstone
    })
}

fn reserved_names(metadata: &Metadata) -> impl Iterator<Item = &str> {
    let names =
        metadata.attributes.iter().filter_map(|(name, _)| name.strip_prefix(Attributes::RESERVED_PREFIX));
    names.map(|name| name.trim_start_matches(Attributes::RESERVED_PREFIX))
}
