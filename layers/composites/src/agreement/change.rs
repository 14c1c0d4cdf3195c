//! Changes the underlying stores or the settings of a combined store that exists already.
//!
//! One underlying store, the anchor, knows the combined store during the change. It is marked until
//! all records are written, so no process opens a combined store that is half changed. Each change
//! gives the records another ID, so an underlying store that was lost or removed is refused if it
//! returns.

use leasehold_core::{
    Error, Result, Store,
    safety::{Phase, Role},
};

use super::{
    creation::{Creation, record_origins},
    overlap::same_store,
    record::{Member, Record, find, update},
};
use crate::reserved_keys::ReservedKeys;

/// A change that has begun. If it is interrupted, the combined store opens only after a retry.
///
/// Processes that have opened the combined store before notice the change only if they read a
/// record.
#[derive(Debug)]
#[must_use = "the combined store cannot be opened before `commit`"]
pub(crate) struct MemberChange {
    anchor: Store,
    /// The ID that the records have after the change.
    id: String,
    pub(crate) reserved: ReservedKeys,
}

impl MemberChange {
    /// Checks that `members` can be the underlying stores of the combined store of `anchor`. Writes
    /// nothing.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if an underlying store
    /// belongs to another combined store, or if `anchor` was replaced earlier.
    pub(crate) async fn check(anchor: &Store, members: &[Member<'_>]) -> Result<ReservedKeys> {
        Ok(Self::plan(anchor, members, None).await?.reserved)
    }

    /// Begins a change after which the combined store has `members`. `command` retries it.
    ///
    /// `anchor` can be a store without a record. New underlying stores receive theirs. The caller
    /// must check that their keys do no harm.
    ///
    /// # Errors
    /// The errors of [`check`](Self::check), also for underlying stores that overlap.
    pub(crate) async fn begin(
        anchor: &Store,
        members: &[Member<'_>],
        settings: &str,
        command: &str,
    ) -> Result<Self> {
        Self::begin_as(None, anchor, members, settings, command).await
    }

    /// Works like [`begin`](Self::begin). If no store has a record, the combined store receives
    /// `origin` as its ID.
    pub(crate) async fn begin_as(
        origin: Option<&str>,
        anchor: &Store,
        members: &[Member<'_>],
        settings: &str,
        command: &str,
    ) -> Result<Self> {
        let change = Self::plan(anchor, members, origin).await?;
        let mark = |record| change.marked(record, command);
        let new_record = |role: &Role| mark(Record::new(String::new(), role, settings, Phase::Active));
        let mut creation = Creation::default();
        for member in members {
            creation.add(member, new_record(&member.role)).await?;
        }
        creation.refuse_overlap(members, &change.id).await?;
        update(anchor, |stored| {
            let stored = stored.filter(|record| record.phase != Phase::Ended);
            Some(stored.map_or_else(|| new_record(&Role::Former), mark))
        })
        .await?;
        Ok(change)
    }

    /// Marks the records of all `members` like that of the anchor, for processes that watch them.
    ///
    /// # Errors
    /// The error of a store.
    pub(crate) async fn mark(&self, members: &[Member<'_>], command: &str) -> Result<()> {
        for member in members {
            update(member.store, |stored| stored.map(|record| self.marked(record, command))).await?;
        }
        Ok(())
    }

    /// Keeps the records and attributes at `depth`, although the new underlying stores need less.
    ///
    /// # Errors
    /// The error of the anchor.
    pub(crate) async fn keep_depth(&self, depth: usize) -> Result<()> {
        if depth <= self.reserved.depth() {
            return Ok(());
        }
        update(&self.anchor, |stored| stored.map(|record| record.at_depth(depth))).await
    }

    /// Ends the change: writes the records of `members`, and ends those of the `removed` stores.
    ///
    /// # Errors
    /// The error of a store.
    pub(crate) async fn commit(
        self,
        members: &[Member<'_>],
        settings: &str,
        removed: &[&Store],
    ) -> Result<()> {
        let Some(anchor) = find(&self.anchor).await?.1.filter(|record| record.id == self.id) else {
            let message =
                "another command has changed the underlying stores at the same time; run this one again";
            return Err(Error::conflict(message).with_store(&self.anchor));
        };
        record_origins(members, settings).await?;
        for member in members {
            member.store.flush().await?;
        }
        // A clone of the combined store would have the same ID after a change of its own.
        let clone_id = self.anchor.environment().random_id();
        // All underlying stores stay marked until each has its new role, whichever of them is the
        // anchor.
        for member in members {
            let record = Record::new(self.id.clone(), &member.role, settings, Phase::Active);
            let mut record = record.in_format_of(&anchor);
            record.changing.clone_from(&anchor.changing);
            record.clone_id = Some(clone_id.clone());
            record.replicas = (member.role == Role::Primary).then(|| members.len() - 1);
            update(member.store, |_| Some(record.clone())).await?;
        }
        for member in members {
            if let Some(other) = find(member.store).await?.1.filter(|record| record.role != member.role) {
                let message =
                    format!("{} and {} are the same store; use separate stores", member.role, other.role);
                return Err(Error::invalid_input(message).with_store(member.store));
            }
        }
        for store in removed {
            end(store, |record| record.origin() == anchor.origin()).await?;
        }
        for member in members.iter().rev() {
            settle(member.store).await?;
        }
        Ok(())
    }

    fn marked(&self, mut record: Record, command: &str) -> Record {
        (record.id, record.changing) = (self.id.clone(), Some(command.to_owned()));
        record
    }

    async fn plan(anchor_store: &Store, members: &[Member<'_>], origin: Option<&str>) -> Result<Self> {
        let mut reserved = ReservedKeys::default();
        let mut read = async |store: &Store| -> Result<_> {
            let (key, record) = find(store).await?;
            reserved.include(&key);
            Ok(record.filter(|record| record.phase != Phase::Ended))
        };
        let anchor = read(anchor_store).await?;
        let mut records = Vec::new();
        for member in members {
            let record = read(member.store).await?;
            records.extend(record.map(|record| (member, record)));
        }
        let is_changing = |record: &&Record| record.changing.is_some();
        let interrupted = records.iter().map(|(_, record)| record).find(is_changing);
        let id = match (&anchor, interrupted) {
            (Some(anchor), _) if anchor.changing.is_some() => anchor.id.clone(),
            (Some(anchor), _) => format!("{}.{}", anchor.origin(), anchor.generation() + 1),
            (None, Some(interrupted)) => interrupted.id.clone(),
            (None, None) => origin.map_or_else(|| anchor_store.environment().random_id(), str::to_owned),
        };
        let next = Record::new(id, &Role::Former, "", Phase::Active);
        for (member, record) in &records {
            if record.origin() != next.origin() {
                let message = format!(
                    "the store is {} of {} with other stores, so it cannot become {}; check the URL, or use an \
                     empty store",
                    record.role,
                    record.settings(),
                    member.role
                );
                return Err(Error::invalid_input(message).with_store(member.store));
            }
            // A store that was removed keeps its role, with the ID of that time.
            let is_twin = |(other, twin): &&(&Member<'_>, Record)| {
                other.role != member.role
                    && (&twin.role, &twin.id, &twin.clone_id) == (&record.role, &record.id, &record.clone_id)
            };
            if let Some((other, _)) = records.iter().find(is_twin).filter(|_| interrupted.is_none()) {
                return Err(same_store(member, other));
            }
            // A recovery starts from a tier or a replica, and must accept stores from backups.
            if let Some(anchor) = anchor.as_ref().filter(|anchor| anchor.changing.is_none())
                && !matches!(anchor.role, Role::Hot | Role::Cold | Role::Replica(_))
                && record.changing.is_none()
            {
                record.check_clone(member.store, anchor)?;
            }
            // Only an interrupted change is ahead of its anchor.
            let lead = u64::from(record.changing.is_some());
            if anchor.as_ref().is_some_and(|anchor| record.generation() > anchor.generation() + lead) {
                let message = format!(
                    "the store was replaced or removed earlier, and {} is newer; use the current stores",
                    member.store
                );
                return Err(Error::invalid_input(message).with_store(anchor_store));
            }
        }
        next.origin().clone_into(&mut reserved.composite);
        reserved.deepen(anchor.as_ref().map_or(1, Record::depth));
        Ok(Self { anchor: anchor_store.clone(), id: next.id, reserved })
    }
}

/// Makes `member` the only underlying store of a new combined store, which opens after [`settle`].
/// `command` retries the call.
///
/// # Errors
/// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if it overlaps with one of
/// `members`. These are only read.
pub(crate) async fn begin_alone(
    member: &Member<'_>,
    members: &[Member<'_>],
    settings: &str,
    command: &str,
) -> Result<()> {
    release(member.store).await?;
    let id = member.store.environment().random_id();
    let mut record = Record::new(id.clone(), &member.role, settings, Phase::Active);
    record.changing = Some(command.to_owned());
    let mut creation = Creation::default();
    creation.add(member, record).await?;
    creation.refuse_overlap(members, &id).await
}

/// Records that no command is changing the underlying store `store`.
pub(crate) async fn settle(store: &Store) -> Result<()> {
    update(store, |stored| stored.map(settled)).await
}

/// Works like [`settle`], and moves `store` into the combined store of the `other` record.
pub(crate) async fn settle_beside(store: &Store, other: &Record) -> Result<()> {
    update(store, |stored| {
        let mut record = other.clone();
        record.role = stored?.role;
        Some(record)
    })
    .await
}

/// Ends the record in `store`, so that the store can become part of another combined store.
pub(crate) async fn release(store: &Store) -> Result<()> {
    end(store, |_| true).await
}

async fn end(store: &Store, is_meant: impl Fn(&Record) -> bool + Sync) -> Result<()> {
    update(store, |stored| {
        let mut record = settled(stored.filter(&is_meant)?);
        record.phase = Phase::Ended;
        Some(record)
    })
    .await
}

fn settled(mut record: Record) -> Record {
    record.changing = None;
    record
}
