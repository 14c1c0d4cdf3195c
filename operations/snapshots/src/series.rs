//! Sorts snapshots into series by what they record, and chooses the one for a restore.

use std::{collections::HashMap, hash::Hash};

use leasehold_core::{
    Result, Store,
    safety::{Encoding, Identity, MissingKey},
};

use crate::{
    Snapshot,
    index::{part_key, read_damaged},
    origin::{Lineage, Origin, SourceRecord, named_place, read_record, read_recovery},
    source::if_readable,
};

/// Finished snapshots, in whole [series](Snapshot::series).
///
/// [`SnapshotRepository::series`](crate::SnapshotRepository::series) returns all of a repository.
#[derive(Clone, Debug, Default)]
pub struct SeriesList(pub(crate) Vec<Snapshot>);

/// The result of [`SeriesList::for_restore`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RestoreChoice {
    /// The snapshot to restore. `None` if the caller must choose, or if none is complete.
    pub snapshot: Option<Snapshot>,
    /// The series that can have the values of the store.
    pub candidates: SeriesList,
}

impl SeriesList {
    /// Returns the snapshots of all series, from the oldest to the newest.
    pub fn snapshots(&self) -> &[Snapshot] {
        &self.0
    }

    /// Returns each series, from its oldest snapshot on. The newest snapshot is in the last one.
    pub fn each(&self) -> Vec<Vec<&Snapshot>> {
        self.group_by(Snapshot::series)
    }

    /// Returns the series whose newest snapshot has `name`, or all if that is `None`.
    #[must_use]
    pub fn named(self, name: Option<&str>) -> Self {
        let Some(name) = name else { return self };
        let names = self.names();
        self.filter(|snapshot| names[&snapshot.series()] == name)
    }

    /// Returns the series that `store` has saved.
    ///
    /// A store that could not record its series has saved under `name`, or from the same place.
    /// Such a series does not count if the store was cloned, restored, adopted or detached since.
    ///
    /// # Errors
    /// The errors of [`Store::get`].
    pub async fn of_store(&self, store: &Store, name: Option<&str>) -> Result<Self> {
        let owner = Owner::read(store).await?;
        let recovery = if name.is_some() { Some(read_recovery(store).await?) } else { None };
        let is_own_by_name = |snapshot: &Snapshot| {
            let place = snapshot.origin.as_ref().and_then(|origin| origin.place);
            snapshot.lineage().is_none()
                && name.is_some_and(|name| name == snapshot.source || place == Some(named_place(store, name)))
                && (snapshot.is_of_a_copy() || !owner.is_clone)
                && snapshot.recovery().is_none_or(|saved| Some(saved) == recovery)
        };
        Ok(self.filter(|snapshot| owner.has_saved(snapshot) || is_own_by_name(snapshot)))
    }

    /// Chooses the snapshot for a restore into `store`, which is `None` if it does not exist yet.
    ///
    /// The candidates are the series with the identity of the store, and those without one. For a
    /// store without an identity, all series are. Their newest complete snapshot is chosen if:
    ///
    /// - `store` has saved it, or
    /// - there is only one series, or
    /// - `store` has no series, all have one identity, the snapshot is of the store that was
    ///   adopted last, and no clone of that store has saved.
    ///
    /// # Errors
    /// The errors of [`Store::get`].
    pub async fn for_restore(&self, store: Option<&Store>) -> Result<RestoreChoice> {
        let owner = match store {
            Some(store) => Owner::read(store).await?,
            None => Owner::default(),
        };
        let candidates = self.filter(|it| owner.id().zip(it.source_id()).is_none_or(|(a, b)| a == b));
        // A snapshot that has failed to identify its store does not show that another one exists.
        let known = candidates.filter(|snapshot| snapshot.missing.identity.is_none());
        let known = known.filter(|snapshot| !known.was_adopted_after(snapshot));
        let has_series = known.0.iter().any(|snapshot| owner.has_saved(snapshot));
        let snapshot = known.0.iter().rfind(|snapshot| snapshot.is_complete()).filter(|newest| {
            match owner.has_saved(newest) {
                // An identical clone is not recognised, so it writes to the same series.
                true => !owner.has_diverged_from(newest),
                false => known.each().len() == 1 || !has_series && known.is_successor(newest),
            }
        });
        Ok(RestoreChoice { snapshot: snapshot.cloned(), candidates })
    }

    /// Works like [`each`](Self::each), but joins the series whose newest snapshots have one name.
    pub(crate) fn each_name(&self) -> Vec<Vec<&Snapshot>> {
        let names = self.names();
        self.group_by(|snapshot| names[&snapshot.series()])
    }

    /// Returns `true` if the store of `snapshot` has replaced those of all other series.
    fn is_successor(&self, snapshot: &Snapshot) -> bool {
        let Some(own @ Lineage { adopted: Some(_), .. }) = snapshot.lineage() else { return false };
        let is_replaced = |other: Lineage| {
            other.id == own.id || other.adopted < own.adopted && other.parent != Some(own.id)
        };
        self.0
            .iter()
            .all(|it| it.source_id() == snapshot.source_id() && it.lineage().is_some_and(is_replaced))
    }

    /// Returns `true` for the snapshot of a clone that has later saved as the original.
    ///
    /// Release 0.1.4 records no adoption, so such a snapshot seems to be of another store.
    fn was_adopted_after(&self, snapshot: &Snapshot) -> bool {
        let Some(Origin { id, instance: instance @ Some(_), series: None, is_clone: true, .. }) =
            &snapshot.origin
        else {
            return false;
        };
        let later = self.0.iter().filter(|it| it.is_complete() && it.generation() > snapshot.generation());
        later.flat_map(|it| &it.origin).any(|it| !it.is_clone && (&it.id, &it.instance) == (id, instance))
    }

    /// Returns the name of the newest snapshot of each series.
    fn names(&self) -> HashMap<String, &str> {
        self.0.iter().map(|snapshot| (snapshot.series(), &*snapshot.source)).collect()
    }

    fn filter(&self, keep: impl Fn(&Snapshot) -> bool) -> Self {
        Self(self.0.iter().filter(|snapshot| keep(snapshot)).cloned().collect())
    }

    fn group_by<K: Eq + Hash>(&self, key: impl Fn(&Snapshot) -> K) -> Vec<Vec<&Snapshot>> {
        let mut groups = HashMap::<K, (usize, Vec<&Snapshot>)>::new();
        for (position, snapshot) in self.0.iter().enumerate() {
            let (newest, group) = groups.entry(key(snapshot)).or_default();
            *newest = position;
            group.push(snapshot);
        }
        let mut groups = Vec::from_iter(groups.into_values());
        groups.sort_by_key(|(newest, _)| *newest);
        groups.into_iter().map(|(_, group)| group).collect()
    }
}

/// The records by which a store recognises its snapshots.
#[derive(Default)]
struct Owner {
    record: Option<SourceRecord>,
    /// `None` for a clone that has neither saved nor been adopted.
    series: Option<u32>,
    is_clone: bool,
}

impl Owner {
    async fn read(store: &Store) -> Result<Self> {
        let is_clone = if_readable(Identity::is_clone(store).await)? == Some(true);
        let record = read_record(store).await?;
        let series = record.as_ref().and_then(|record| Some(record.lineage_of(store, is_clone)?.id));
        Ok(Self { record, series, is_clone })
    }

    fn id(&self) -> Option<&str> {
        Some(&self.record.as_ref()?.id)
    }

    fn has_diverged_from(&self, snapshot: &Snapshot) -> bool {
        self.record.as_ref().zip(snapshot.origin.as_ref()).is_some_and(|(own, it)| own.has_diverged_from(it))
    }

    fn has_saved(&self, snapshot: &Snapshot) -> bool {
        snapshot.source_id() == self.id()
            && snapshot.lineage().is_some_and(|lineage| Some(lineage.id) == self.series)
    }
}

/// Adds the failures that the catalog does not have: a missing key, and those of format 1.
pub(crate) async fn with_failures(store: &Store, mut snapshots: Vec<Snapshot>) -> Result<Vec<Snapshot>> {
    let encoding = Encoding::of(store);
    for snapshot in &mut snapshots {
        if encoding.encrypts()
            && snapshot.encodings().is_none_or(|saved| saved.repository != encoding)
            && let Err(error) = store.head(part_key(&snapshot.id, 0)).await
            && let Some(key) = MissingKey::of(&error)
        {
            snapshot.missing.encryption_key = Some(key.into());
        } else if snapshot.origin.is_none()
            && let Some(damaged) = read_damaged(store, snapshot).await?
        {
            damaged.add_to(&mut snapshot.missing);
        }
    }
    Ok(snapshots)
}
