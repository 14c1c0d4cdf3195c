//! Deletes old snapshots, and the data that only they use.

use leasehold_core::{Error, Result, Store, async_trait};
use leasehold_snapshots::{
    KeepReason, KeepRule, Prune, PruneReport, Snapshot, SnapshotProgress, SnapshotRepository,
    UnfinishedSnapshot,
};
use leasehold_stack::Stack;
use serde::Serialize;
use serde_json::json;

use super::{
    create::name_of,
    repository::{check_may_write, open_repository, run_with_progress},
    select::{MAX_NAMED_SERIES, find_id},
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Severity, Summary,
    stores::open::open_existing,
    text::{count, escape_control, rfc3339, shell_word, size, values},
};

/// The operation of `leasehold snapshot prune`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct PruneSnapshots {
    pub url: Option<String>,
    pub repository: String,
    /// The snapshots to keep. Without a rule, `snapshots` names those to delete.
    pub rules: Vec<(KeepRule, usize)>,
    pub snapshots: Vec<String>,
    pub with_older: bool,
    pub name: Option<String>,
    pub by_name: bool,
}

/// The plan of [`PruneSnapshots`].
pub struct PrunePlan {
    request: PruneSnapshots,
    repository: SnapshotRepository,
    choice: Choice,
}

enum Choice {
    Keep { only_of: Option<(Store, String)> },
    Delete(Vec<String>),
}

/// The result of [`PruneSnapshots`].
#[derive(Debug)]
pub struct Pruned {
    /// The snapshots that were deleted and kept.
    pub report: PruneReport,
    /// The unfinished snapshots, which rules never delete.
    pub unfinished: Vec<UnfinishedSnapshot>,
    repository: String,
}

#[async_trait(?Send)]
impl Operation for PruneSnapshots {
    type Plan = PrunePlan;

    async fn plan(self, cx: &Context) -> Result<PrunePlan> {
        check_may_write(&self.repository).await?;
        let repository = open_repository(cx, &self.repository).await?;
        let choice = match &self.url {
            _ if self.rules.is_empty() => Choice::Delete(self.find_named(&repository).await?),
            None => Choice::Keep { only_of: None },
            Some(url) => {
                let store = open_existing(cx, url).await.inspect_err(|_| {
                    cx.note("no snapshot was deleted; to prune all series, name no store");
                })?;
                let name = name_of(&Stack::from_url(url)?, &store);
                Choice::Keep { only_of: Some((store, name)) }
            }
        };
        Ok(PrunePlan { request: self, repository, choice })
    }
}

impl PruneSnapshots {
    /// Returns the ids of the snapshots that the request names.
    async fn find_named(&self, repository: &SnapshotRepository) -> Result<Vec<String>> {
        let mut ids = Vec::from_iter(repository.finished().await?.into_iter().map(|snapshot| snapshot.id));
        ids.extend(repository.unfinished().await?.into_iter().map(|snapshot| snapshot.id));
        let mut named = Vec::new();
        for start in &self.snapshots {
            if start.len() <= 2 && start.parse::<u8>().is_ok() {
                return Err(Error::invalid_input(format!(
                    "{start} can be a count or a name, so nothing was deleted; use --keep {start}, or more digits \
                     of the name"
                )));
            }
            named.push(ids[find_id(ids.iter().map(String::as_str), start)?].clone());
        }
        if !self.with_older {
            return Ok(named);
        }
        for series in repository.series().await?.each() {
            let newest = series.iter().rposition(|snapshot| named.contains(&snapshot.id));
            let older = series[..newest.unwrap_or(0)].iter().map(|snapshot| snapshot.id.clone());
            named.extend(older.filter(|id| !named.contains(id)).collect::<Vec<_>>());
        }
        Ok(named)
    }
}

#[async_trait(?Send)]
impl Plan for PrunePlan {
    type Report = Pruned;

    async fn execute(self, cx: &Context, emit: Emit<'_, Pruned>) -> Result<()> {
        let progress = SnapshotProgress::default();
        let prune = self.repository.pruning().progress(&progress);
        let prune = if cx.is_dry_run() { prune.dry_run() } else { prune };
        let PruneSnapshots { repository, rules, name, by_name, .. } = self.request;
        let (report, unfinished) = match self.choice {
            Choice::Keep { only_of } => {
                let prune = only_of
                    .iter()
                    .fold(prune, |prune, (store, name)| prune.only_of(store).default_name(name));
                let prune = name.into_iter().fold(prune, Prune::named);
                let prune = if by_name { prune.by_name() } else { prune };
                let report = run_with_progress(cx, prune.keep_by(&rules), &progress, None).await?;
                let is_other = |(_, reasons): &(_, Vec<_>)| *reasons == [KeepReason::OtherSeries];
                if only_of.is_some() && report.kept.iter().all(is_other) {
                    cx.warn(
                        "the store has no series here, so no snapshot was deleted; to prune all series, omit \
                         --store and unset LEASEHOLD_STORE",
                    );
                }
                (report, self.repository.unfinished().await?)
            }
            Choice::Delete(ids) => {
                (run_with_progress(cx, prune.delete(&ids), &progress, None).await?, Vec::new())
            }
        };
        emit(Pruned { report, unfinished, repository });
        Ok(())
    }
}

impl Pruned {
    /// Names the series that no rule ever ends, and the commands that delete them.
    fn describe_other_series(&self) -> Vec<String> {
        let PruneReport { other_series, kept, .. } = &self.report;
        let describe = |Snapshot { id, source, started, .. }: &Snapshot| {
            format!(
                "the series of {} with its last snapshot from {} stays; if that store is gone, delete it with \
                 `leasehold snapshot prune {} {id} --with-older`",
                escape_control(source),
                rfc3339(*started),
                shell_word(&self.repository)
            )
        };
        let mut notes = Vec::from_iter(other_series.iter().rev().take(MAX_NAMED_SERIES).map(describe));
        let more = (other_series.len() - notes.len()) as u64;
        notes.extend((more > 0).then(|| {
            format!(
                "{} too; see leasehold snapshot list",
                count(more, "older series stays", "older series stay")
            )
        }));
        let is_copied = |last: &&Snapshot| {
            kept.iter()
                .any(|(it, _)| it.is_of_a_copy() && it.source == last.source && it.series() != last.series())
        };
        notes.extend(other_series.iter().rfind(is_copied).map(|Snapshot { source, .. }| {
            format!(
                "if the store is copied for each run, add `--by-name --name {}` to count all copies together",
                shell_word(source)
            )
        }));
        notes
    }
}

impl Report for Pruned {
    fn summary(&self, mode: Mode) -> Summary {
        let PruneReport { deleted, remaining, stats, damaged, kept, .. } = &self.report;
        let kept = Vec::from_iter(
            kept.iter().map(Kept::finished).chain(self.unfinished.iter().map(Kept::unfinished)),
        );
        let json = json!({
            "remaining": remaining,
            "objects": stats.objects,
            "bytes": stats.bytes,
            "deleted": deleted,
            "kept": kept,
            "damaged": Vec::from_iter(damaged.iter().map(|(id, _)| id)),
            "dry_run": mode.is_dry_run(),
        });
        let kept = kept.iter().filter(|_| mode.is_dry_run()).map(|Kept { id, store, started, reasons }| {
            format!("would keep snapshot {id} of {store} from {started}: {}", reasons.join(", "))
        });
        let damaged = damaged.iter().map(|(id, lost)| {
            let lost = values(*lost);
            format!("snapshot {id} lacks the data of {lost}, so it was not counted; create another snapshot")
        });
        let verb = mode.pick("deleted", "would delete");
        let remaining = count(*remaining, "complete snapshot remains", "complete snapshots remain");
        Summary::new(json)
            .lines(kept)
            .lines(deleted.iter().map(|id| format!("{verb} snapshot {id}")))
            .line(format!("{verb} {}; {remaining}", size(stats.bytes)))
            .messages(Severity::Note, self.describe_other_series())
            .problems(damaged)
    }
}

/// A snapshot that the rules do not delete.
#[derive(Serialize)]
struct Kept<'a> {
    id: &'a str,
    store: &'a str,
    started: String,
    reasons: Vec<String>,
}

impl<'a> Kept<'a> {
    fn finished((snapshot, reasons): &'a (Snapshot, Vec<KeepReason>)) -> Self {
        let reasons = reasons.iter().map(KeepReason::to_string).collect();
        Self { id: &snapshot.id, store: &snapshot.source, started: rfc3339(snapshot.started), reasons }
    }

    fn unfinished(snapshot: &'a UnfinishedSnapshot) -> Self {
        let reasons = vec!["unfinished".to_owned()];
        Self { id: &snapshot.id, store: &snapshot.source, started: rfc3339(snapshot.started), reasons }
    }
}
