//! [`Prune`]: chooses the snapshots to delete, and stops when in doubt.

use std::collections::HashSet;

use futures_util::stream::TryStreamExt;
use leasehold_core::{Error, ErrorKind, Result, Store};

use crate::{
    AffectedKeys, KeepReason, KeepRule, PruneStats, Snapshot, SnapshotProgress,
    catalog::Catalog,
    data::StoredData,
    index::{SavedValue, read_index},
    keep_rules::Quotas,
    repair::read_current,
    series::{SeriesList, with_failures},
    sharing::check_is_readable,
    sweep::sweep,
    verify::{find_damaged, find_missing, with_same_damage},
};

/// The number of attempts if other processes delete snapshots at the same time.
const MAX_ATTEMPTS: u32 = 5;

/// The result of a [`Prune`]. After a dry run, it has what would happen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PruneReport {
    /// The ids of the deleted snapshots.
    pub deleted: Vec<String>,
    /// The finished snapshots that remain, each with the reasons. Those of one series follow
    /// each other, from the oldest to the newest. It is empty after [`Prune::delete`].
    pub kept: Vec<(Snapshot, Vec<KeepReason>)>,
    /// The number of complete snapshots that remain.
    pub remaining: u64,
    /// The deleted data.
    pub stats: PruneStats,
    /// The ids of snapshots with missing or damaged data, each with the number of affected values.
    /// They were kept, and not counted.
    pub damaged: Vec<(String, u64)>,
    /// The newest snapshot of each series whose store may be gone, and which no rule ever ends.
    ///
    /// These are the series that [`Prune::only_of`] leaves out, and those for which a newer series
    /// has the same identity or name.
    pub other_series: Vec<Snapshot>,
}

/// A request to delete snapshots, created by
/// [`SnapshotRepository::pruning`](crate::SnapshotRepository::pruning).
#[must_use = "nothing is deleted until `keep_by` or `delete` is called"]
#[derive(Debug)]
pub struct Prune {
    repository: Store,
    is_dry_run: bool,
    /// The store whose snapshots the rules may delete, or `None` for all.
    source: Option<Store>,
    default_name: Option<String>,
    name: Option<String>,
    is_by_name: bool,
    progress: SnapshotProgress,
}

impl Prune {
    pub(crate) fn new(repository: Store) -> Self {
        let (source, default_name, name, progress) = Default::default();
        Self { repository, is_dry_run: false, source, default_name, name, is_by_name: false, progress }
    }

    /// Checks everything and reports the result, but writes and deletes nothing.
    pub fn dry_run(mut self) -> Self {
        self.is_dry_run = true;
        self
    }

    /// Limits [`keep_by`](Self::keep_by) to [the series of `source`](SeriesList::of_store).
    ///
    /// Without it, the rules also apply to the other stores that share the repository.
    pub fn only_of(mut self, source: &Store) -> Self {
        self.source = Some(source.clone());
        self
    }

    /// Sets the name under which the source of [`only_of`](Self::only_of) saves, unless
    /// [`named`](Self::named) does. The default is its URL.
    pub fn default_name(mut self, name: impl Into<String>) -> Self {
        self.default_name = Some(name.into());
        self
    }

    /// Limits [`keep_by`](Self::keep_by) to the series whose newest snapshot has this name.
    pub fn named(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Counts all series of one name together, for copies of a store that are made for each run.
    ///
    /// With [`only_of`](Self::only_of), the rules cover all series with the name of that source.
    pub fn by_name(mut self) -> Self {
        self.is_by_name = true;
        self
    }

    /// Counts the deleted data objects and their bytes in `progress`.
    pub fn progress(mut self, progress: &SnapshotProgress) -> Self {
        self.progress = progress.clone();
        self
    }

    /// Keeps the snapshots that one of `rules` chooses in each [series](Snapshot::series), and
    /// deletes the others. Then deletes all data that is not used any more.
    ///
    /// A rule with the number N chooses the newest good snapshot of each of the last N periods that
    /// have one. If there are fewer periods, it also chooses the oldest good snapshot. So
    /// `[(KeepRule::Daily, 7), (KeepRule::Yearly, usize::MAX)]` keeps seven days and all years.
    ///
    /// A snapshot is good if it is complete and its data exists. If all that are kept are empty,
    /// the newest one with values is kept, too. A snapshot that replaces deleted ones is good only
    /// if the data that it does not share with them has the right checksums.
    ///
    /// Other processes can create snapshots at the same time. If this call is interrupted, the next
    /// one continues. A snapshot is kept while another one is being created that builds on it.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if no rule has a number above 0.
    /// - [`Corrupt`](ErrorKind::Corrupt) if the index of a remaining snapshot is damaged. Then
    ///   create a new snapshot, or [delete](Self::delete) that one.
    /// - The errors of [`check_catalog`](crate::SnapshotRepository::check_catalog). Nothing is
    ///   deleted then.
    ///
    /// # Cost
    /// Reads the indexes of all remaining snapshots and the new data of one for each series, and
    /// lists the repository. Takes about 50 bytes of memory for each of its objects.
    pub async fn keep_by(self, rules: &[(KeepRule, usize)]) -> Result<PruneReport> {
        if rules.iter().all(|(_, count)| *count == 0) {
            return Err(Error::invalid_input(
                "the rules would keep no snapshot; give one of them a number above 0",
            ));
        }
        self.with_retries(|catalog| self.keep_in(catalog, rules)).await
    }

    /// Deletes the snapshots with these ids, complete or not, and then all data that is not used
    /// any more. An id that does not exist is ignored.
    ///
    /// A process that still creates one of them receives an error.
    ///
    /// # Errors
    /// - [`Conflict`](ErrorKind::Conflict) if an unfinished snapshot builds on one of them. Nothing
    ///   is deleted then.
    /// - Those of [`keep_by`](Self::keep_by) for a damaged index or catalog.
    pub async fn delete(self, ids: &[String]) -> Result<PruneReport> {
        self.with_retries(|catalog| self.delete_in(catalog, ids)).await
    }

    async fn delete_in(&self, catalog: Catalog, ids: &[String]) -> Result<PruneReport> {
        let delete = |catalog: &mut Catalog| {
            let is_changed = catalog.delete(ids);
            match ids.iter().find(|id| catalog.find(id).is_some()) {
                None => Ok(is_changed),
                Some(id) => Err(Error::conflict(format!(
                    "an unfinished snapshot builds on {id}; finish or delete that one first"
                ))),
            }
        };
        self.apply(&catalog, ids, delete, PruneReport::default()).await
    }

    async fn with_retries<F>(&self, prune: impl Fn(Catalog) -> F) -> Result<PruneReport>
    where
        F: Future<Output = Result<PruneReport>>,
    {
        let mut attempt = 1;
        loop {
            let catalog = read_current(&self.repository).await?;
            match prune(catalog.clone()).await {
                // Another process may have deleted a snapshot that this one was reading.
                Err(error)
                    if matches!(error.kind(), ErrorKind::Conflict | ErrorKind::Corrupt)
                        && attempt < MAX_ATTEMPTS
                        && Catalog::read(&self.repository).await? != catalog =>
                {
                    attempt += 1;
                }
                result => return result,
            }
        }
    }

    async fn keep_in(&self, catalog: Catalog, rules: &[(KeepRule, usize)]) -> Result<PruneReport> {
        let stored = StoredData::list(&self.repository).await?;
        let all = SeriesList(with_failures(&self.repository, catalog.snapshots.clone()).await?);
        let mut report = PruneReport::default();
        let (mut good, mut old) = (Vec::new(), Vec::new());
        for series in self.find_covered(&all, &mut report).await? {
            let reasons = loop {
                let reasons = self.choose(&series, rules, &stored, &mut report.damaged).await?;
                match self.verify_successor(&series, &reasons).await? {
                    Some((successor, keys)) => {
                        let mut found =
                            with_same_damage(&self.repository, &catalog, successor, &keys).await?;
                        found.retain(|(id, _)| report.damaged.iter().all(|(known, _)| known != id));
                        report.damaged.extend(found);
                    }
                    None => break reasons,
                }
            };
            let mut kept = Vec::new();
            for (snapshot, mut reasons) in series.into_iter().zip(reasons).rev() {
                match reasons[..] {
                    [] => old.push(snapshot.id.clone()),
                    [KeepReason::Incomplete] => {}
                    _ => good.push(snapshot.id.clone()),
                }
                if catalog.unfinished.iter().any(|new| new.base.as_ref() == Some(&snapshot.id)) {
                    reasons.push(KeepReason::Base);
                }
                kept.push((snapshot, reasons));
            }
            report.kept.extend(kept.into_iter().rev());
        }
        // The sweep reads all remaining indexes, and must not fail after the catalog has changed.
        for kept in catalog.snapshots.iter().filter(|snapshot| !old.contains(&snapshot.id)) {
            check_is_readable(&self.repository, kept).await?;
        }
        let damaged = report.damaged.clone();
        let delete = |catalog: &mut Catalog| {
            if !good.iter().all(|id| catalog.find(id).is_some_and(Snapshot::is_complete)) {
                return Err(Error::conflict("another process has deleted snapshots meanwhile; try again"));
            }
            Ok(catalog.set_all_damaged(&damaged) | catalog.delete(&old))
        };
        let mut report = self.apply(&catalog, &old, delete, report).await?;
        report
            .kept
            .retain(|(snapshot, reasons)| !reasons.is_empty() && !report.deleted.contains(&snapshot.id));
        Ok(report)
    }

    /// Returns the groups of snapshots to which the rules apply. Adds all others to `report`.
    async fn find_covered(&self, all: &SeriesList, report: &mut PruneReport) -> Result<Vec<Vec<Snapshot>>> {
        let own = match &self.source {
            Some(source) => {
                let name =
                    self.name.clone().or(self.default_name.clone()).unwrap_or_else(|| source.to_string());
                Some((all.of_store(source, Some(&name)).await?, name))
            }
            None => None,
        };
        let groups = if self.is_by_name { all.each_name() } else { all.each() };
        let newest = Vec::from_iter(groups.iter().map(|group| *group.last().expect("no group is empty")));
        let mut covered = Vec::new();
        for (index, group) in groups.into_iter().enumerate() {
            let (last, newer) = (newest[index], &newest[index + 1..]);
            let is_named = self.name.as_ref().is_none_or(|name| *name == last.source);
            let is_own = own.as_ref().is_none_or(|(own, name)| {
                self.is_by_name && *name == last.source
                    || own.snapshots().iter().any(|it| group.contains(&it))
            });
            let is_followed = |newer: &&Snapshot| {
                newer.source == last.source
                    || last.source_id().is_some_and(|id| newer.source_id() == Some(id))
            };
            if is_named && (!is_own || newer.iter().any(is_followed)) {
                report.other_series.push(last.clone());
            }
            let group = group.into_iter().cloned();
            match is_named && is_own {
                true => covered.push(group.collect()),
                false => report.kept.extend(group.map(|snapshot| (snapshot, vec![KeepReason::OtherSeries]))),
            }
        }
        Ok(covered)
    }

    /// Returns the reasons to keep each snapshot of one series. Only good ones count for a rule.
    async fn choose(
        &self,
        series: &[Snapshot],
        rules: &[(KeepRule, usize)],
        stored: &StoredData,
        damaged: &mut Vec<(String, u64)>,
    ) -> Result<Vec<Vec<KeepReason>>> {
        let mut chosen = vec![Vec::new(); series.len()];
        let mut quotas = Quotas::new(rules);
        let mut has_values = false;
        for (snapshot, reasons) in series.iter().zip(&mut chosen).rev() {
            // Snapshots of a store that was emptied must not replace the last one with values.
            if !quotas.wants(snapshot.started) && (has_values || snapshot.values == 0) {
                continue;
            }
            if !self.is_good(snapshot, stored, damaged).await? {
                reasons.push(KeepReason::Incomplete);
                continue;
            }
            *reasons = quotas.count(snapshot.started);
            if reasons.is_empty() {
                reasons.push(KeepReason::LastWithValues);
            }
            has_values |= snapshot.values > 0;
        }
        let mut unused = quotas.unused();
        for (snapshot, reasons) in series.iter().zip(&mut chosen) {
            // The missing key or data may be found again. Deleting this snapshot could then lose
            // the oldest good one.
            if !unused.is_empty()
                && (snapshot.missing.encryption_key.is_some() || snapshot.missing.damaged > 0)
            {
                *reasons = vec![KeepReason::Incomplete];
            }
            if unused.is_empty() || !snapshot.is_complete() || *reasons == [KeepReason::Incomplete] {
                continue;
            }
            if reasons.is_empty() && !self.is_good(snapshot, stored, damaged).await? {
                reasons.push(KeepReason::Incomplete);
                continue;
            }
            unused.retain(|rule| !reasons.contains(&KeepReason::Rule(*rule)));
            reasons.extend(unused.into_iter().map(KeepReason::Oldest));
            break;
        }
        Ok(chosen)
    }

    /// Reads the first kept snapshot after a complete one that has no `reasons` to stay.
    ///
    /// Returns it with the keys of its damaged values, or `None` if it has none.
    ///
    /// Data that both share is not read, because the older snapshot has the same damage. So daily
    /// prunes read about as much as the snapshots write.
    async fn verify_successor<'a>(
        &self,
        series: &'a [Snapshot],
        reasons: &[Vec<KeepReason>],
    ) -> Result<Option<(&'a Snapshot, AffectedKeys)>> {
        let mut later = series.iter().zip(reasons);
        let deleted = later.find(|(snapshot, reasons)| reasons.is_empty() && snapshot.is_complete());
        let kept = later.find(|(_, reasons)| !matches!(reasons[..], [] | [KeepReason::Incomplete]));
        let Some(((deleted, _), (successor, _))) = deleted.zip(kept) else { return Ok(None) };
        let writer = |value: &SavedValue| value.data.split_once('/').map(|(id, _)| id.to_owned());
        let (mut index, mut shared) = (read_index(&self.repository, deleted), HashSet::new());
        // A damaged index must not stop the prune. It only causes more data to be read.
        while let Ok(Some(value)) = index.try_next().await {
            shared.extend(writer(&value));
        }
        let is_new = move |value: &SavedValue| writer(value).is_some_and(|id| !shared.contains(&id));
        let damaged = find_damaged(&self.repository, successor, is_new, &SnapshotProgress::default()).await?;
        Ok((damaged.count() > 0).then_some((successor, damaged)))
    }

    /// Returns whether a snapshot is complete and its data exists. Adds new damage to `damaged`.
    async fn is_good(
        &self,
        snapshot: &Snapshot,
        stored: &StoredData,
        damaged: &mut Vec<(String, u64)>,
    ) -> Result<bool> {
        if !snapshot.is_complete() || damaged.iter().any(|(id, _)| *id == snapshot.id) {
            return Ok(false);
        }
        let missing = find_missing(&self.repository, snapshot, stored).await?.count();
        damaged.extend((missing > 0).then(|| (snapshot.id.clone(), missing)));
        Ok(missing == 0)
    }

    /// Changes the catalog by `delete`, which deletes `ids`, and then deletes the unused data.
    async fn apply(
        &self,
        before: &Catalog,
        ids: &[String],
        mut delete: impl FnMut(&mut Catalog) -> Result<bool> + Send,
        mut report: PruneReport,
    ) -> Result<PruneReport> {
        let store = &self.repository;
        // A store without snapshots may be a mistyped one, so it receives no records.
        let dry_run = self.is_dry_run || *before == Catalog::default();
        let mut after = before.clone();
        match dry_run {
            true => _ = delete(&mut after)?,
            false => after = Catalog::change(store, delete).await.map_err(explain_full)?,
        }
        report.stats = sweep(store, &after, dry_run, &self.progress).await?;
        let is_deleted = |id: &&String| after.deleted.contains(id) && before.knows(id);
        report.deleted = ids.iter().filter(is_deleted).cloned().collect();
        report.remaining = after.snapshots.iter().filter(|snapshot| snapshot.is_complete()).count() as u64;
        Ok(report)
    }
}

/// Adds the next step to an error that would advise to delete something.
fn explain_full(error: Error) -> Error {
    if error.kind() != ErrorKind::StorageFull {
        return error;
    }
    let message = "the repository is full, and a prune must write its catalog before it deletes anything; raise \
                   the quota for one prune, or free some space outside of the repository";
    let explained = Error::new(ErrorKind::StorageFull, message);
    if error.is_indeterminate() { explained.indeterminate() } else { explained }.with_source(error)
}
