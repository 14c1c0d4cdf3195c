//! [`Prune`]: chooses the snapshots to delete, and stops when in doubt.

use std::{collections::HashSet, time::SystemTime};

use futures_util::stream::TryStreamExt;
use leasehold_core::{Error, ErrorKind, Result, Store};

use crate::{
    AffectedKeys, KeepReason, KeepRule, PruneStats, Snapshot, SnapshotProgress,
    catalog::Catalog,
    data::StoredData,
    histories::Histories,
    index::{SavedValue, read_index},
    keep_rules::Quotas,
    repair::read_current,
    sharing::check_is_readable,
    spared::find_spared,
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
    /// The finished snapshots that remain, each with the reasons. Those of one store follow each
    /// other, from the oldest to the newest. It is empty after [`Prune::delete`].
    pub kept: Vec<(Snapshot, Vec<KeepReason>)>,
    /// The number of complete snapshots that remain.
    pub remaining: u64,
    /// The deleted data.
    pub stats: PruneStats,
    /// The ids of snapshots with missing or damaged data, each with the number of affected values.
    /// They were kept, and not counted.
    pub damaged: Vec<(String, u64)>,
    /// The names that several stores have, or may have. Each store has kept its own snapshots.
    pub shared_names: Vec<String>,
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
    progress: SnapshotProgress,
}

impl Prune {
    pub(crate) fn new(repository: Store) -> Self {
        let progress = SnapshotProgress::default();
        Self { repository, is_dry_run: false, source: None, default_name: None, progress }
    }

    /// Checks everything and reports the result, but writes and deletes nothing.
    pub fn dry_run(mut self) -> Self {
        self.is_dry_run = true;
        self
    }

    /// Lets [`keep_by`](Self::keep_by) delete only snapshots [of `source`](Snapshot::is_of).
    ///
    /// Use it in a clone or a restored store that shares the repository with its original. A clone
    /// also keeps the snapshots of each other store that has saved within 35 days. If that store
    /// has another name, it also keeps those of the stores from which that one was copied.
    /// Otherwise its rules also cover the earlier clones of its parent.
    pub fn only_of(mut self, source: &Store) -> Self {
        self.source = Some(source.clone());
        self
    }

    /// Sets the name that the source of [`only_of`](Self::only_of) has until its first snapshot.
    /// The default is its URL.
    pub fn default_name(mut self, name: impl Into<String>) -> Self {
        self.default_name = Some(name.into());
        self
    }

    /// Counts the deleted data objects and their bytes in `progress`.
    pub fn progress(mut self, progress: &SnapshotProgress) -> Self {
        self.progress = progress.clone();
        self
    }

    /// Keeps the snapshots that one of `rules` chooses for
    /// [each source](crate::SnapshotRepository::histories), and deletes the others. Then deletes
    /// all data that is not used any more.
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
    /// Reads the indexes of all remaining snapshots and the new data of one for each source, and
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
        let histories = Histories::read(&self.repository, catalog.snapshots.clone()).await?;
        let foreign = self.find_foreign(&histories).await?;
        let mut report =
            PruneReport { shared_names: shared_names(&histories.parts), ..PruneReport::default() };
        let (mut good, mut old) = (Vec::new(), Vec::new());
        for part in histories.parts {
            let (others, history): (Vec<_>, Vec<_>) =
                part.into_iter().partition(|it| foreign.contains(&it.id));
            report.kept.extend(others.into_iter().map(|snapshot| (snapshot, vec![KeepReason::OfOriginal])));
            let reasons = loop {
                let reasons = self.choose(&history, rules, &stored, &mut report.damaged).await?;
                match self.verify_successor(&history, &reasons).await? {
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
            for (snapshot, mut reasons) in history.into_iter().zip(reasons).rev() {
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

    /// Returns the ids of the snapshots that the rules must not delete through [`Self::source`].
    async fn find_foreign(&self, histories: &Histories) -> Result<HashSet<String>> {
        let Some(source) = &self.source else { return Ok(HashSet::new()) };
        let name = self.default_name.clone().unwrap_or_else(|| source.to_string());
        find_spared(histories, source, &name, self.now()).await
    }

    fn now(&self) -> SystemTime {
        self.repository.environment().clock.wall()
    }

    /// Returns the reasons to keep each snapshot of one store. Only good ones count for a rule.
    async fn choose(
        &self,
        history: &[Snapshot],
        rules: &[(KeepRule, usize)],
        stored: &StoredData,
        damaged: &mut Vec<(String, u64)>,
    ) -> Result<Vec<Vec<KeepReason>>> {
        let mut chosen = vec![Vec::new(); history.len()];
        let mut quotas = Quotas::new(rules);
        let mut has_values = false;
        for (snapshot, reasons) in history.iter().zip(&mut chosen).rev() {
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
        for (snapshot, reasons) in history.iter().zip(&mut chosen) {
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
        for (start, reason) in self.recent_changes(history) {
            for index in (0..start).rev() {
                let is_good = self.is_good(&history[index], stored, damaged).await?;
                if chosen[index].is_empty() {
                    chosen[index].push(if is_good { reason } else { KeepReason::Incomplete });
                }
                if is_good {
                    break;
                }
            }
        }
        Ok(chosen)
    }

    /// Returns the index of the first snapshot with the current name, and of the first of a clone.
    ///
    /// From there on, the snapshots may be of another store. Old changes are left out.
    fn recent_changes(&self, history: &[Snapshot]) -> Vec<(usize, KeepReason)> {
        let complete: Vec<_> = history.iter().enumerate().filter(|(_, it)| it.is_complete()).collect();
        let last = |is_change: fn([&Snapshot; 2]) -> bool, reason| {
            let before = complete.windows(2).rfind(|pair| is_change([pair[0].1, pair[1].1]))?[0].0;
            // Count from the snapshot before the change. Those after it are pruned, so counting
            // from the first of them would restart the period each time.
            history[before].is_recent(self.now()).then_some((before + 1, reason))
        };
        let clone = last(|it| !it[0].is_of_a_copy() && it[1].is_of_a_copy(), KeepReason::LastBeforeClone);
        clone
            .into_iter()
            .chain(last(|it| it[0].source != it[1].source, KeepReason::LastWithFormerName))
            .collect()
    }

    /// Reads the first kept snapshot after a complete one that has no `reasons` to stay.
    ///
    /// Returns it with the keys of its damaged values, or `None` if it has none.
    ///
    /// Data that both share is not read, because the older snapshot has the same damage. So daily
    /// prunes read about as much as the snapshots write.
    async fn verify_successor<'a>(
        &self,
        history: &'a [Snapshot],
        reasons: &[Vec<KeepReason>],
    ) -> Result<Option<(&'a Snapshot, AffectedKeys)>> {
        let mut later = history.iter().zip(reasons);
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

/// Returns the names that the newest snapshots of several stores have.
fn shared_names(histories: &[Vec<Snapshot>]) -> Vec<String> {
    let mut names: Vec<&String> =
        histories.iter().filter_map(|history| history.last()).map(|newest| &newest.source).collect();
    names.sort_unstable();
    names.chunk_by(PartialEq::eq).filter(|same| same.len() > 1).map(|same| same[0].clone()).collect()
}
