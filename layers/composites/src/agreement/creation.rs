//! Writes the records of new underlying stores, and takes them back if the stores overlap.

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Capability, Error, ErrorKind, Json, Result, Store,
    safety::{Identity, Kind, Membership, Origin, Phase, Role, SNAPSHOT_HISTORY},
};

use super::{
    caller_keys,
    overlap::{find_overlap, same_store},
    record::{Member, Record, find, replaced, update},
};
use crate::reserved_keys::is_origin;

/// The records that one call has written.
#[derive(Default)]
pub(super) struct Creation<'a> {
    /// Each underlying store, with the record of an ended combined store that it had before.
    written: Vec<(&'a Member<'a>, Option<Record>)>,
}

impl<'a> Creation<'a> {
    /// Writes the records that `found` lacks, and activates the combined store. Returns the first
    /// record.
    pub(super) async fn complete(
        mut self,
        members: &'a [Member<'a>],
        settings: &str,
        found: &[Option<Record>],
    ) -> Result<Record> {
        let first = match &found[0] {
            Some(record) => record.clone(),
            None => {
                refuse_replaced(members).await?;
                let id = members[0].store.environment().random_id();
                self.add(&members[0], Record::new(id, &members[0].role, settings, Phase::New)).await?
            }
        };
        first.check(&members[0], settings, &first)?;
        let joining = Vec::from_iter((1..members.len()).filter(|index| found[*index].is_none()));
        for &index in &joining {
            let member = &members[index];
            let mut wanted = Record::new(first.id.clone(), &member.role, settings, Phase::Active);
            wanted.clone_id.clone_from(&first.clone_id);
            self.add(member, wanted).await?.check(member, settings, &first)?;
        }
        self.refuse_overlap(members, &first.id).await?;
        if first.phase == Phase::New {
            record_origins(members, settings).await?;
            if Kind::of_settings(settings) == Some(Kind::Partitions) {
                forget_origins_of_namespaces(members).await?;
            }
            let mut exists = false;
            let activate = |stored: Option<Record>| {
                let mut record = stored.filter(|record| record.id == first.id);
                exists = record.is_some();
                record.take_if(|record| record.phase == Phase::New).map(|mut record| {
                    record.phase = Phase::Active;
                    record
                })
            };
            update(members[0].store, activate).await?;
            if !exists {
                return Err(replaced(&members[0], settings));
            }
        } else {
            for index in joining {
                record_origins(&members[index..=index], settings).await?;
            }
        }
        Ok(first)
    }

    /// Gives `member` a record, unless it has one that has not ended. Returns the stored record.
    pub(super) async fn add(&mut self, member: &'a Member<'a>, wanted: Record) -> Result<Record> {
        member.store.require(Capability::ConditionalPut)?;
        let mut before = None;
        let is_free =
            |stored: &Option<Record>| stored.as_ref().is_none_or(|record| record.phase == Phase::Ended);
        update(member.store, |stored| {
            before = stored;
            is_free(&before).then(|| wanted.clone())
        })
        .await?;
        match before {
            Some(stored) if stored.phase != Phase::Ended => {
                let is_own = |other: &&Member<'_>| stored.id == wanted.id && stored.role == other.role;
                match self.written.iter().map(|(other, _)| *other).find(is_own) {
                    Some(other) => Err(self.take_back(same_store(other, member)).await),
                    None => Ok(stored),
                }
            }
            ended => {
                if ended.as_ref().is_some_and(|ended| ended.role == Role::New) && member.role == Role::Primary
                {
                    tracing::warn!(
                        "{} becomes a primary, so the stack file of its migration does not open any more; give its \
                         programs the stack file of the mirror",
                        member.store
                    );
                }
                self.written.push((member, ended));
                Ok(wanted)
            }
        }
    }

    /// Checks that no underlying store contains another one. New ones must have their record with
    /// `id`.
    pub(super) async fn refuse_overlap(&mut self, members: &[Member<'_>], id: &str) -> Result<()> {
        match find_overlap(members, id).await? {
            Some(refusal) => Err(self.take_back(refusal).await),
            None => Ok(()),
        }
    }

    /// Removes the written records, so that they do not block the corrected settings.
    async fn take_back(&mut self, refusal: Error) -> Error {
        while let Some((member, before)) = self.written.pop() {
            // The refusal is the error that matters. The same roles can continue with these
            // records.
            _ = restore(member.store, before).await;
        }
        refusal
    }
}

/// Refuses to let the old store of a migration decide keys. Its new record would release it.
async fn refuse_replaced(members: &[Member<'_>]) -> Result<()> {
    for Member { role, store, .. } in members {
        if matches!(role, Role::Hot | Role::Primary | Role::Store(_) | Role::Region(_))
            && Membership::read(store).await?.is_some_and(|member| member.is_replaced())
        {
            return Err(Error::invalid_input(format!(
                "{store} is the old store of a migration or of a change of routes, so it was not combined; name the \
                 new store in its place, or see `leasehold migrate --help` for --release"
            )));
        }
    }
    Ok(())
}

/// Deletes the records that show a namespace as an original, until it is used again.
///
/// Partitions add the number of the store to each version, so it would count as a clone.
async fn forget_origins_of_namespaces(members: &[Member<'_>]) -> Result<()> {
    for Member { store, .. } in members {
        let mut keys = caller_keys(store);
        while let Some(key) = keys.try_next().await? {
            if let Some(folder) =
                Origin::folder_of(&key).filter(|_| is_origin(&key) && Origin::is_record(&key))
                && !Origin::new(store, folder).is_clone().await?
            {
                store.delete(&key).await?;
            }
        }
    }
    Ok(())
}

async fn restore(store: &Store, record: Option<Record>) -> Result<()> {
    let (key, _) = find(store).await?;
    match record {
        Some(record) => _ = store.put(key, Json(record)).await?,
        None => store.delete(key).await?,
    }
    Membership::update_marker(store).await
}

/// Makes later clones of the underlying stores recognisable. A sync or a run may never follow.
///
/// An underlying store that is a clone already leaves the history of snapshots to its original.
pub(super) async fn record_origins(members: &[Member<'_>], settings: &str) -> Result<()> {
    for Member { role, store, .. } in members {
        // The combined store has an origin of its own, so it would pass for the original.
        if !matches!(role, Role::Cold | Role::Replica(_) | Role::New) && Identity::is_clone(store).await? {
            store.delete(SNAPSHOT_HISTORY).await?;
            if let Some(new) = members.iter().find(|member| member.role == Role::New) {
                Identity::derive(new.store).await?;
            }
        }
        match role {
            Role::Hot | Role::Primary => _ = Identity::ensure(store).await?,
            Role::Store(_) | Role::Region(_) | Role::Old | Role::New
                if !store.capabilities().is_volatile() =>
            {
                // A backup of a partition without its id would look like a new one.
                let recorded = match Kind::of_settings(settings) == Some(Kind::Partitions) {
                    true => Identity::ensure(store).await,
                    false => Identity::record(store).await,
                };
                match recorded {
                    // The layers above the combined store have written the id of this store.
                    Err(error) if error.kind() == ErrorKind::Corrupt => {}
                    recorded => _ = recorded?,
                }
            }
            _ => {}
        }
    }
    Ok(())
}
