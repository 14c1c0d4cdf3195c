//! The operations that change the stores of a mirror: a new primary, and other replicas.

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Error, Result, Store,
    safety::{Identity, Phase, Role},
};

use super::{
    Mirror, MirrorStore, SETTINGS,
    replica::{Replica, link::Link, source_attribute::is_copy_or_tombstone},
    restore::{RestorePlan, active_record},
};
use crate::{
    agreement::{Member, MemberChange, Record, caller_keys, find, has_keys, release},
    reserved_attributes::ReservedAttributes,
    reserved_keys::ReservedKeys,
};

/// The command that continues an interrupted change of the replicas.
const COMMAND: &str = "leasehold mirror set-copies";

/// A change of the replicas that was checked and has written nothing yet.
///
/// [`Mirror::plan_copies`] returns it.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the replicas are changed by `run`"]
pub struct CopiesPlan {
    /// For each replica in their order, whether it is new.
    pub is_new: Vec<bool>,
    mirror: Mirror,
}

impl Mirror {
    /// Returns the number of replicas of `primary`, or `None` if it has recorded none.
    ///
    /// # Errors
    /// The error of the store.
    #[doc(hidden)]
    pub async fn recorded_replicas(primary: &Store) -> Result<Option<usize>> {
        Ok(active_record(primary).await?.and_then(|record| record.replicas))
    }

    /// Copies all values from the replicas to the primary, and opens the mirror.
    ///
    /// It is short for [`plan_restore`](Mirror::plan_restore), [`RestorePlan::run`] and
    /// [`open`](Mirror::open). If the call is interrupted, retry it.
    ///
    /// # Errors
    /// The errors of these three, also if no replica is known to be complete.
    ///
    /// # Cost
    /// Reads and writes all values.
    pub async fn restore(self) -> Result<MirrorStore> {
        Box::pin(self.plan_restore().await?.run()).await?;
        self.open().await
    }

    /// Checks that the primary can be restored from the replicas, and counts the values. Writes
    /// nothing.
    ///
    /// The primary must be a new, empty store. Each key receives the newest value that a replica
    /// has. Writes that were not copied before the loss are lost, and all values get new versions.
    ///
    /// If the old primary is lost permanently, stop all processes that use the mirror before. For a
    /// trial, use [`RestorePlan::read_only`].
    ///
    /// The replicas may lack the last unique ids. Skip those that may have been used before you
    /// start the processes again, as after the restore of a backup.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the primary has keys, or if
    ///   one of the other stores is not a replica of the same lost primary.
    /// - The error of a store that cannot be read, or that lacks a capability.
    ///
    /// # Cost
    /// A list of each replica, and one request to each for each key.
    pub async fn plan_restore(&self) -> Result<RestorePlan> {
        let members = self.readable_members()?;
        let scope = |_, reserved: &ReservedKeys| self.scope(reserved.clone());
        Box::pin(RestorePlan::new(&members, SETTINGS, &[0], scope, |_, record| is_replica(record))).await
    }

    /// Checks that these replicas can replace those that the mirror had so far. Writes nothing.
    ///
    /// Use this to add, remove, reorder or replace replicas. A new replica must be empty, apart
    /// from values that a mirror has copied to it. A replica that is left out keeps its values.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the given primary is not that
    ///   of a mirror or is a clone of it, or if a replica is neither empty nor a replica of this
    ///   primary.
    /// - The error of a store that cannot be read, or that lacks a capability.
    #[doc(alias = "replicas")]
    pub async fn plan_copies(&self) -> Result<CopiesPlan> {
        let members = self.members()?;
        let mut reserved = ReservedKeys::default();
        for member in &members {
            let (key, record) = find(member.store).await?;
            reserved.include(&key);
            reserved.deepen(
                record.filter(|record| record.phase == Phase::Active).map_or(1, |record| record.depth()),
            );
        }
        let record = active_record(&self.primary).await?;
        let primary =
            record.as_ref().filter(|record| record.role == Role::Primary && record.settings() == SETTINGS);
        let (mut is_new, mut is_primary) = (Vec::new(), primary.is_some());
        for store in &self.replicas {
            let Replica { link, attributes, .. } =
                Replica::new(&self.primary, store, self.scope(reserved.clone()));
            let is_tied = link.check_primary().await?;
            // The primary may have lost its record.
            is_primary |= is_tied && record.is_none();
            let is_known = match active_record(store).await? {
                Some(other)
                    if is_replica(&other)
                        && (is_tied || primary.is_some_and(|primary| primary.origin() == other.origin())) =>
                {
                    if let Some(primary) = primary {
                        check_may_return(&link, &other, primary).await?;
                    }
                    true
                }
                Some(other) => {
                    let (role, settings) = (&other.role, other.settings());
                    let message =
                        format!("the store is {role} of {settings} with other stores; check the URLs");
                    return Err(Error::invalid_input(message).with_store(store));
                }
                None => is_tied,
            };
            if is_known {
                // A clone or an old backup of the primary would take the replica away from the
                // current primary.
                if link.check_gate().await?.is_clone() {
                    return Err(Identity::refuse_clone(&self.primary));
                }
            }
            if !is_known {
                store.check_plain_text_from(&self.primary)?;
            }
            if !is_known && has_foreign_key(store, &attributes).await? {
                let message = "the store has keys, and is not a replica of this primary; use an empty store";
                return Err(Error::invalid_input(message).with_store(store));
            }
            is_new.push(!is_known || !is_tied && !has_keys(store).await?);
        }
        if !is_primary {
            let message = "the store is not the primary of a mirror; check the URL, and if the primary is lost, run \
                           `leasehold mirror restore`";
            return Err(Error::invalid_input(message).with_store(&self.primary));
        }
        Ok(CopiesPlan { is_new, mirror: self.clone() })
    }
}

impl CopiesPlan {
    /// Stores the new list of replicas, and opens the mirror. Changes no value.
    ///
    /// Processes that are running continue with their previous replicas, so restart them. Then [run
    /// a sync](MirrorStore::run), which fills the new replicas.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if two stores overlap.
    /// - The error of a store that cannot be read or written.
    ///
    /// # Cancel safety
    /// The mirror cannot be opened until the change was planned and run again.
    pub async fn run(self) -> Result<MirrorStore> {
        let members = self.mirror.members()?;
        for Member { store, .. } in &members {
            // An attempt to open the mirror can have left a record.
            if find(store).await?.1.is_some_and(|record| record.phase == Phase::New) {
                release(store).await?;
            }
        }
        // If the primary has lost its record, a replica knows the mirror.
        let mut anchor = &self.mirror.primary;
        for member in members.iter().rev() {
            if active_record(member.store).await?.is_some() {
                anchor = member.store;
            }
        }
        let change = MemberChange::begin(anchor, &members, SETTINGS, COMMAND).await?;
        change.commit(&members, SETTINGS, &[]).await?;
        self.mirror.open().await
    }
}

/// Refuses a replica that is not a current one, unless its last sync was with this very primary.
///
/// To an adopted clone, the replicas of its original look like ones that it has removed.
async fn check_may_return(link: &Link, replica: &Record, primary: &Record) -> Result<()> {
    if primary.changing.is_some() {
        return Ok(());
    }
    if replica.id == primary.id {
        return if replica.changing.is_some() { Ok(()) } else { replica.check_clone(&link.replica, primary) };
    }
    match link.sync_record().await?.and_then(|record| record.address) {
        Some(other) if other != link.primary.to_string() => {
            let message = format!(
                "the store was last synced with {other}, which may still need it; check the URLs, or use an empty store"
            );
            Err(Error::invalid_input(message).with_store(&link.replica))
        }
        _ => Ok(()),
    }
}

/// Returns `true` if `store` has a value that no mirror has written.
///
/// A running process copies its writes to an emptied replica until it checks the records again.
async fn has_foreign_key(store: &Store, attributes: &ReservedAttributes) -> Result<bool> {
    let mut keys = caller_keys(store);
    while let Some(key) = keys.try_next().await? {
        if store.adapter().head(&key).await?.is_some_and(|stored| !is_copy_or_tombstone(&stored, attributes))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_replica(record: &Record) -> bool {
    record.settings() == SETTINGS && matches!(record.role, Role::Replica(_))
}

#[cfg(test)]
mod tests {
    use leasehold_core::Json;

    use super::*;

    #[test]
    fn record_with_copies_matches_the_sample() {
        let sample = include_str!("../../../../tests/samples/0.1.1/composite-copies.json").trim_end();
        let record: Record = Json::from_bytes(sample.as_bytes()).unwrap();
        assert_eq!(record.replicas, Some(2));
        assert_eq!(Json(record).to_bytes().unwrap(), sample);
    }
}
