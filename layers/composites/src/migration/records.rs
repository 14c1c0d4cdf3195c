//! The records in both stores, which show whether a migration can start or continue.
//!
//! The role in the record of the old store also shows whether programs may write to it.

use std::future::ready;

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_core::{
    Error, Key, ListOptions, Result, Store,
    safety::{Encoding, Frame, LayerRecord, Membership, Phase, Role, StoreId},
};

use crate::{
    agreement::{Member, agree_with_available, check_clone_ids, has_unrelated_keys},
    phase_record::PhaseRecord,
    reserved_keys::{FOLDER, ReservedKeys},
};

/// The number of values of which one must be readable before a migration starts.
const SAMPLES: usize = 3;

/// The records of a migration that has started.
pub(super) struct Records {
    /// `None` if the old store cannot be reached, or was deleted.
    pub(super) old: Option<PhaseRecord>,
    pub(super) new: PhaseRecord,
}

impl Records {
    /// Reads the records. Returns `None` if a migration between the stores can start.
    ///
    /// It writes nothing, so that a wrong command leaves no record behind.
    pub(super) async fn read(old: &Store, new: &Store) -> Result<Option<Self>> {
        match Self::read_once(old, new).await {
            // Another process may have started or ended the migration between two reads.
            Err(error) if !error.is_retryable() => Self::read_once(old, new).await,
            result => result,
        }
    }

    /// Returns the records of a migration that has ended, if its old store has lost its record.
    ///
    /// A deleted prefix of a bucket looks empty, and a forgotten timer can create a directory
    /// again. Its keys count as a mistake, unless an outer combined store needs the migration.
    pub(super) async fn without_old(old: &Store, new: &Store) -> Option<Self> {
        let record = PhaseRecord::open(new).await.ok()??;
        let is_nested = async || Membership::read_outermost(new).await.ok()?.map(|outer| outer.is_current());
        let is_deleted = (&record.role, record.last_known()) == (&Role::New, Phase::Ended)
            && PhaseRecord::open(old).await.ok()?.is_none()
            && (is_nested().await? || !has_unrelated_keys(old).await.ok()?);
        is_deleted.then_some(Self { old: None, new: record })
    }

    async fn read_once(old: &Store, new: &Store) -> Result<Option<Self>> {
        let in_new = PhaseRecord::open(new).await?;
        let in_old = match (PhaseRecord::open(old).await, in_new) {
            (Err(error), Some(new)) if error.is_retryable() && new.role == Role::New => {
                return Ok(Some(Self { old: None, new }));
            }
            // After an earlier migration in the other direction, the records have the same ID.
            (Ok(Some(in_old)), Some(in_new)) if in_old.id == in_new.id && in_new.role == Role::New => {
                if in_old.last_known() == Phase::Ended && in_new.last_known() != Phase::Ended {
                    let message = "the migration has ended, but this new store is a clone from before the end; \
                                   use the current one";
                    return Err(Error::invalid_input(message).with_store(new));
                }
                check_clone_ids(&[old.clone(), new.clone()]).await?;
                return Ok(Some(Self { old: Some(in_old), new: in_new }));
            }
            (Ok(Some(in_old)), Some(in_new))
                if in_old.last_known() == Phase::Ended
                    && in_old.role == Role::Old
                    && (in_new.last_known() != Phase::Ended || in_new.role != Role::New) =>
            {
                let message = format!(
                    "the migration of the old store has ended, and this store is {} of another combined store; \
                     check both URLs, and use the current stack file of the programs",
                    in_new.role
                );
                return Err(Error::invalid_input(message).with_store(new));
            }
            (in_old, Some(in_new)) if in_new.last_known() != Phase::Ended => {
                in_old?;
                let message = "the new store is combined with another store than this old one; check both \
                               URLs, and that all file systems are mounted";
                return Err(Error::invalid_input(message).with_store(new));
            }
            (in_old, _) => in_old?,
        };
        if in_old.is_some_and(|record| record.role == Role::Old && record.last_known() != Phase::New) {
            let message = "the old store belongs to a migration to another store or to a change of routes, and can \
                           lack newer values; check both URLs, and that all file systems are mounted (to use it \
                           anyway, see --release in `leasehold migrate --help`)";
            return Err(Error::invalid_input(message).with_store(old));
        }
        if has_unrelated_keys(new).await? {
            let message =
                "the new store has keys already, which would hide those of the old one; use an empty store";
            return Err(Error::invalid_input(message).with_store(new));
        }
        check_readable(old).await?;
        Ok(None)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.new.last_known() == Phase::Ended
    }

    /// Returns the record of the old store if no process has used the migration.
    pub(super) fn offline(&self) -> Option<&PhaseRecord> {
        self.old.as_ref().filter(|record| record.role == Role::OldOffline)
    }

    pub(super) fn reserved_keys(&self) -> ReservedKeys {
        let mut reserved = ReservedKeys::default();
        for record in self.old.iter().chain([&self.new]) {
            reserved.include(&record.key);
        }
        reserved.composite.clone_from(&self.new.id);
        reserved
    }
}

/// Removes the obstacles to a new migration that [`Records::read`] has allowed.
pub(super) async fn prepare(old: &Store, new: &Store) -> Result<()> {
    // If the new store refuses this write, the old one remains unchanged.
    StoreId::ensure(new).await?;
    LayerRecord::of_values(old).await?.give_to(new, false).await?;
    match PhaseRecord::open(old).await? {
        Some(abandoned) if abandoned.role == Role::OldOffline => abandoned.delete().await,
        _ => Ok(()),
    }
}

/// Fails if values of `old` have the stored form of a layer that only `new` has.
///
/// # Cost
/// No request if both have the same layers, and otherwise a short read of each value.
pub(crate) async fn refuse_second_encoding(old: &Store, new: &Store) -> Result<()> {
    let (in_old, in_new) = (Encoding::of(old), Encoding::of(new));
    if in_new == Encoding::PLAIN || in_new.without_keys() == in_old.without_keys() {
        return Ok(());
    }
    let is_repeated = |frame| in_new.may_exceed(in_old, frame);
    let Some((key, frame)) = Frame::find_in_first(usize::MAX, old, is_repeated).await? else {
        return Ok(());
    };
    let message = format!(
        "{key:?} was written through the layer {frame}, which the new store would apply a second time; open the \
         old store with that layer, too"
    );
    Err(Error::invalid_input(message).with_store(old))
}

/// Creates or checks the records. Also returns the handles of the old and the new store.
///
/// The old store is checked at its first use if it cannot be reached.
pub(super) async fn join(old: &Store, new: &Store) -> Result<(ReservedKeys, [Store; 2])> {
    let members = [(Role::Old, old), (Role::New, new)];
    let members = members.map(|(role, store)| Member { role, store, can_join: false });
    let (reserved, stores) = agree_with_available(&members, "a migration").await?;
    Ok((reserved, [stores[0].clone(), stores[1].clone()]))
}

/// Checks that values can be read. With a wrong key, `Encrypt` would write a record that the right
/// key cannot read.
async fn check_readable(store: &Store) -> Result<()> {
    let entries = store.adapter().list(ListOptions::default());
    let values = entries.try_filter(|entry| ready(!entry.key.starts_with(FOLDER)));
    let keys: Vec<Key> = values.map_ok(|entry| entry.key).take(SAMPLES).try_collect().await?;
    let mut result = Ok(());
    for key in keys {
        result = match store.get(&key).await {
            Ok(Some(object)) => object.body.into_stream().try_next().await.map(drop),
            other => other.map(drop),
        };
        if result.is_ok() {
            break;
        }
    }
    result
}
