//! The record `_leasehold/composite`, which has the role of a store in a combined store.

use std::fmt;

use futures_util::stream::TryStreamExt;
use serde::{Deserialize, Serialize};

use super::{Encoding, FOLDER, Frame, InternalFolder, Kind, MAX_DEPTH, Role, find_record, role::routes};
use crate::{Error, ErrorKind, Json, Key, KeyPattern, Prefix, Result, Store};

/// The name of the record in the [folder](find_record) of an underlying store.
pub const MEMBER_RECORD: &str = "composite";
/// The name of the empty value beside an encoded record, which shows that the store lacks values.
const PART_MARKER: &str = "partial";
/// The size of stubs and tombstones in bytes.
pub const PLACEHOLDER_BYTES: u64 = 42;

/// The state of a combined store. It never goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// The other underlying stores may have no record yet. Only the first underlying store has this
    /// phase.
    New,
    /// All underlying stores have their records.
    Active,
    /// All values of a migration were copied.
    Copied,
    /// The combined store is not used any more. Another one can replace its records.
    Ended,
}

/// The fields of an underlying store's record that all its formats have.
#[derive(Clone, Debug, Deserialize)]
pub struct Membership {
    #[serde(default)]
    id: String,
    role: Role,
    settings: String,
    phase: Phase,
    #[serde(default)]
    changing: Option<String>,
}

impl Membership {
    /// Returns the membership of `store`, or `None` if it has never been an underlying store.
    ///
    /// The record remains after a combined store has ended. See [`is_current`](Self::is_current).
    ///
    /// # Errors
    /// The error of the store, or [`Corrupt`](ErrorKind::Corrupt) for a damaged record.
    pub async fn read(store: &Store) -> Result<Option<Self>> {
        Self::read_named(store, MEMBER_RECORD).await
    }

    /// Works like [`read`](Self::read), but a primary has the role of its mirror, if that mirror
    /// lacks values. The new store of a finished migration has the role of that migration.
    ///
    /// Use it to decide whether `store` can be used alone.
    ///
    /// # Errors
    /// The errors of [`read`](Self::read).
    ///
    /// # Cost
    /// One read, and up to seven more for a primary. One list more after a migration.
    pub async fn read_outermost(store: &Store) -> Result<Option<Self>> {
        let mut own = Self::read(store).await;
        let may_be_nested = match &own {
            Ok(Some(member)) if member.has_replaced_another() => has_outer_records(store).await?,
            Ok(member) => {
                member.as_ref().is_some_and(|member| member.is_current() && member.has_all_values())
            }
            // Through the layers above a mirror, its own record looks damaged. The outer records
            // are still readable.
            Err(error) => error.kind() == ErrorKind::Corrupt,
        };
        for outer in if may_be_nested { Self::read_outer_records(store).await? } else { Vec::new() } {
            if !outer.has_all_values() {
                return Ok(Some(outer));
            }
            if outer.is_current() && own.iter().flatten().any(Self::has_replaced_another) {
                own = Ok(Some(outer));
            }
        }
        own
    }

    /// Returns the role of the combined store that `store` is part of, if it lacks values itself.
    ///
    /// A hot store has this record. Of several stores that divide the keys, only one has it.
    ///
    /// # Errors
    /// Returns an error of the store that is retryable.
    ///
    /// # Cost
    /// One list, and seven reads if the combined store has records of its own.
    pub async fn read_enclosing(store: &Store) -> Result<Option<Self>> {
        if !has_outer_records(store).await? {
            return Ok(None);
        }
        let outer = Self::read_outer_records(store).await?.into_iter().filter(|it| !it.has_all_values());
        Ok(outer.min_by_key(|it| !it.is_replaced()))
    }

    /// Returns the readable records of the combined stores around `store`, from the inside out.
    async fn read_outer_records(store: &Store) -> Result<Vec<Self>> {
        let mut records = Vec::new();
        for depth in 1..MAX_DEPTH {
            match Self::read_named(store, &(FOLDER.repeat(depth) + MEMBER_RECORD)).await {
                Ok(record) => records.extend(record),
                Err(error) if error.is_retryable() => return Err(error),
                Err(_) => {}
            }
        }
        Ok(records)
    }

    async fn read_named(store: &Store, name: &str) -> Result<Option<Self>> {
        let Some(object) = find_record(store, name).await.1? else { return Ok(None) };
        let record = object.bytes().await?;
        if let Some(layer) = Frame::of(&record).filter(|layer| layer.changes_records()) {
            let message = format!(
                "the store has had a role in a migration or a combined store through the layer {layer}; name it \
                 and each store that it is combined with through its own stack file with that layer, or copy its \
                 keys into new stores with `leasehold migrate`"
            );
            return Err(Error::new(ErrorKind::Corrupt, message).with_store(store));
        }
        Json::from_bytes(&record).map(Some).map_err(|error| error.with_store(store))
    }

    /// Shows to processes without the layers of `store` whether it lacks values.
    ///
    /// Call it after each change of the record. Without `Encrypt` or `Verify`, it sends no request.
    ///
    /// # Errors
    /// The errors of [`read`](Self::read), and those of a write.
    pub async fn update_marker(store: &Store) -> Result<()> {
        if !Encoding::of(store).changes_records() {
            return Ok(());
        }
        // An earlier release can end a migration, and would leave the marker in the new store.
        let is_part = Self::read(store).await?.is_some_and(|it| !it.has_all_values() && it.role != Role::New);
        let (folder, marker) = find_record(store, PART_MARKER).await;
        match (is_part, marker?.is_some()) {
            (true, false) => store.put(folder + PART_MARKER, "").await.map(drop),
            (false, true) => store.delete(folder + PART_MARKER).await,
            _ => Ok(()),
        }
    }

    /// Returns `true` if `store` [is marked](Self::update_marker) as a store that lacks values.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn has_marker(store: &Store) -> Result<bool> {
        Ok(find_record(store, PART_MARKER).await.1?.is_some())
    }

    /// Returns `true` if `key` is the record of an underlying store, at any depth.
    pub fn is_record(key: &Key) -> bool {
        key.starts_with(FOLDER) && key.trim_start_matches(FOLDER) == MEMBER_RECORD
    }

    /// Returns the namespace of a program in which `key` is the record of an underlying store.
    pub fn namespace_of(key: &str) -> Option<&str> {
        let prefix = key.strip_suffix(MEMBER_RECORD)?.strip_suffix(FOLDER)?;
        prefix.strip_suffix('/').filter(|_| InternalFolder::of(prefix).is_none())
    }

    /// Refuses a `key` of `store` which shows that a namespace has stubs, tombstones or replicas.
    ///
    /// A combined store over `store` would remove their attributes, or take them for its own.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) for such a key, and the error of the store.
    ///
    /// # Cost
    /// One read if `key` is the record of an underlying store, and none otherwise.
    pub async fn check_is_not_inside(store: &Store, key: &str) -> Result<()> {
        let Some(namespace) = Self::namespace_of(key) else { return Ok(()) };
        let Some(record) = store.get(key).await? else { return Ok(()) };
        let record = record.bytes().await?;
        let part = match Json::<Self>::from_bytes(&record) {
            Ok(member) if !member.is_current() || !member.has_placeholders() => return Ok(()),
            Ok(member) => member.to_string(),
            // Behind `Verify`, the role is unreadable, but an outer combined store would still
            // misread the attributes of the values.
            Err(_) if Frame::of(&record) != Some(Frame::Verify) => return Ok(()),
            Err(_) => "part of a combined store".to_owned(),
        };
        let message = format!(
            "the prefix {namespace:?} is {part}, and a combined store around it would damage its values; name the \
             stack file of that prefix instead, or move it to a separate store first"
        );
        Err(Error::invalid_input(message).with_store(store))
    }

    /// Returns `true` if `namespace` is in an underlying store that allocates no ids, as a replica.
    ///
    /// A record that is written there would stop the jobs of its combined store.
    ///
    /// # Errors
    /// The error of the store.
    ///
    /// # Cost
    /// One read for each segment of `namespace`, which is empty or ends with a slash.
    pub async fn is_in_follower(store: &Store, namespace: &str) -> Result<bool> {
        let follows = |member: Self| match member.role {
            _ if !member.is_current() => false,
            Role::Store(number) => number > 1 && member.kind() != Some(Kind::Route),
            role => matches!(role, Role::Replica(_) | Role::Cold | Role::Region(_)),
        };
        for (slash, _) in namespace.match_indices('/') {
            let Ok(inner) = store.namespace(&namespace[..slash]) else { break };
            match Self::read(&inner).await.map(|member| member.is_some_and(follows)) {
                Ok(true) => return Ok(true),
                Err(error) if error.is_retryable() => return Err(error),
                // The layers of `store` can hide the role. They also reject the other records then.
                _ => {}
            }
        }
        Ok(false)
    }

    /// Returns the part of the store in the combined store.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Returns the kind of the combined store, or `None` for one of a newer release.
    pub fn kind(&self) -> Option<Kind> {
        Kind::of_settings(&self.settings)
    }

    /// Returns the id of the combined store. It changes with each change of the underlying stores.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the number of stores of a route, or `None` for any other combined store.
    pub fn stores_of_route(&self) -> Option<usize> {
        let last = routes(&self.settings).map(|(_, number)| number).max();
        last.filter(|_| self.kind() == Some(Kind::Route))
    }

    /// Returns `true` if this is a store of a route, and the route has `key` in another store.
    pub fn routes_elsewhere(&self, key: &Key) -> bool {
        let is_match = |(pattern, _): &(&str, _)| KeyPattern::new(pattern).is_ok_and(|it| it.matches(key));
        self.kind() == Some(Kind::Route)
            && self.role != Role::Store(routes(&self.settings).find(is_match).map_or(1, |(_, number)| number))
    }

    /// Returns `true` if this is the store of a route that has all keys with `prefix`.
    pub fn has_all_of(&self, prefix: &Prefix) -> bool {
        if self.kind() != Some(Kind::Route) {
            return false;
        }
        for (pattern, number) in routes(&self.settings) {
            let is_own = self.role == Role::Store(number);
            match KeyPattern::new(pattern) {
                Ok(pattern) if is_own && pattern.matches_all(prefix) => return true,
                Ok(pattern) if is_own || !pattern.matches_some(prefix) => {}
                _ => return false,
            }
        }
        self.role == Role::Store(1)
    }

    /// Returns the state of the combined store.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the command that has begun to change the underlying stores, and has not ended.
    pub fn unfinished_command(&self) -> Option<&str> {
        self.changing.as_deref()
    }

    /// Returns `true` if the combined store was created completely, and has not ended.
    pub fn is_current(&self) -> bool {
        !matches!(self.phase, Phase::New | Phase::Ended)
    }

    /// Returns `true` if the store alone has the current values of all keys.
    pub fn has_all_values(&self) -> bool {
        !self.is_replaced() && (!self.is_current() || self.role == Role::Primary)
    }

    /// Returns `true` if the store can have stubs or tombstones among its values.
    pub fn has_placeholders(&self) -> bool {
        !matches!(self.role, Role::Primary | Role::Cold) && self.kind() != Some(Kind::Route)
    }

    /// Returns `true` for the new store of a migration that has ended.
    pub fn has_replaced_another(&self) -> bool {
        self.role == Role::New && self.phase == Phase::Ended
    }

    /// Returns `true` if a migration has replaced the store, or is replacing it.
    pub fn is_replaced(&self) -> bool {
        matches!(self.role, Role::Old | Role::OldOffline) && self.phase != Phase::New
    }
}

impl fmt::Display for Membership {
    /// Writes a phrase such as `the hot store of a tiered store`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.role {
            Role::OldOffline => self.role.fmt(f)?,
            _ => write!(f, "{} of {}", self.role, self.kind().map_or("a combined store", Kind::as_str))?,
        }
        self.changing
            .iter()
            .try_for_each(|command| write!(f, " (`{command}` has not ended; run it again first)"))
    }
}

/// Returns `true` if `store` has records of a combined store around its own one.
async fn has_outer_records(store: &Store) -> Result<bool> {
    match store.list(FOLDER.repeat(2)).stream().try_next().await {
        Err(error) if error.is_retryable() => Err(error),
        // If lists are denied, assume that there are records, or a part would count as a whole
        // store.
        listed => Ok(!matches!(listed, Ok(None))),
    }
}

/// Returns `true` for the content of a stub or a tombstone.
pub fn is_placeholder_content(content: &[u8]) -> bool {
    match content.strip_prefix(b"leasehold-mark/") {
        Some([b'1' | b'2', b' ', digits @ .., b'\n']) => {
            content.len() as u64 == PLACEHOLDER_BYTES && digits.iter().all(u8::is_ascii_hexdigit)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn role_of_released_texts_keeps_their_bytes() {
        for (text, role) in [
            ("the hot store", Role::Hot),
            ("the cold store", Role::Cold),
            ("home", Role::Primary),
            ("copy 12", Role::Replica(12)),
            ("region eu west", Role::Region("eu west".into())),
            ("store 1", Role::Store(1)),
            ("the old store", Role::Old),
            ("the old store of an offline migration", Role::OldOffline),
            ("the new store", Role::New),
            ("a released store", Role::Released),
            ("a former member", Role::Former),
            ("store 01", Role::Other("store 01".into())),
            ("store 1 of the old route", Role::Other("store 1 of the old route".into())),
        ] {
            assert_eq!((Role::from(text.to_owned()), role.to_string()), (role, text.to_owned()));
        }
    }
}
