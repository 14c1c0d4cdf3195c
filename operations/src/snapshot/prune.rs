//! Deletes old snapshots, and the data that only they use.

use leasehold_core::{Error, Result, Store, async_trait, safety::Identity};
use leasehold_snapshots::{
    KeepReason, KeepRule, PruneReport, Snapshot, SnapshotProgress, SnapshotRepository, UnfinishedSnapshot,
};
use leasehold_stack::Stack;
use serde::Serialize;
use serde_json::json;

use super::{
    create::name_of,
    repository::{check_may_write, open_repository, run_with_progress},
    select::find_id,
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Severity, Summary,
    stores::{open::open_existing, traces::has_predecessor},
    text::{count, rfc3339, size, values},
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
}

/// The plan of [`PruneSnapshots`].
pub struct PrunePlan {
    repository: SnapshotRepository,
    choice: Choice,
}

enum Choice {
    Keep { rules: Vec<(KeepRule, usize)>, only_of: Option<(Store, String)> },
    Delete(Vec<String>),
}

/// The result of [`PruneSnapshots`].
#[derive(Debug)]
pub struct Pruned {
    /// The snapshots that were deleted and kept.
    pub report: PruneReport,
    /// The unfinished snapshots, which rules never delete.
    pub unfinished: Vec<UnfinishedSnapshot>,
}

#[async_trait(?Send)]
impl Operation for PruneSnapshots {
    type Plan = PrunePlan;

    async fn plan(self, cx: &Context) -> Result<PrunePlan> {
        check_may_write(&self.repository).await?;
        let repository = open_repository(cx, &self.repository).await?;
        let choice = match self.rules.is_empty() {
            true => Choice::Delete(self.find_named(&repository).await?),
            false => self.choose_by_rules(cx, &repository).await?,
        };
        Ok(PrunePlan { repository, choice })
    }
}

impl PruneSnapshots {
    async fn choose_by_rules(self, cx: &Context, repository: &SnapshotRepository) -> Result<Choice> {
        let Some(url) = &self.url else { return Ok(Choice::Keep { rules: self.rules, only_of: None }) };
        Ok(match find_descendant(cx, url).await {
            Err(error) if is_shared(repository).await? => {
                cx.warn(&format!(
                    "all snapshots are kept, because the store cannot be read, and may be for staging ({error})"
                ));
                Choice::Keep { rules: vec![(KeepRule::Last, usize::MAX)], only_of: None }
            }
            only_of => Choice::Keep { rules: self.rules, only_of: only_of.unwrap_or(None) },
        })
    }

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
        for history in repository.histories().await?.parts() {
            let newest = history.iter().rposition(|snapshot| named.contains(&snapshot.id));
            let older = history[..newest.unwrap_or(0)].iter().map(|snapshot| snapshot.id.clone());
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
        emit(match self.choice {
            Choice::Keep { rules, only_of } => {
                let prune = only_of
                    .iter()
                    .fold(prune, |prune, (store, name)| prune.only_of(store).default_name(name));
                let report = run_with_progress(cx, prune.keep_by(&rules), &progress, None).await?;
                Pruned { report, unfinished: self.repository.unfinished().await? }
            }
            Choice::Delete(ids) => {
                let report = run_with_progress(cx, prune.delete(&ids), &progress, None).await?;
                Pruned { report, unfinished: Vec::new() }
            }
        });
        Ok(())
    }
}

impl Report for Pruned {
    fn summary(&self, mode: Mode) -> Summary {
        let PruneReport { deleted, remaining, stats, damaged, kept, shared_names, .. } = &self.report;
        let is_for_clone =
            |it: &KeepReason| matches!(it, KeepReason::OfOriginal | KeepReason::LastBeforeClone);
        let keeps_others = kept.iter().any(|(_, reasons)| reasons.first().is_some_and(is_for_clone));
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
        let shared_names = shared_names.iter().map(|name| {
            format!(
                "the snapshots of {name} may be of different stores, so each has kept its own; see leasehold \
                 snapshot list"
            )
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
            .message_if(
                keeps_others,
                Severity::Note,
                "a store is a clone or was restored, so the snapshots of other stores are kept; after a move, run \
                 `leasehold adopt --skip-ids 0`, and give staging a repository of its own",
            )
            .messages(Severity::Note, shared_names)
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

/// Returns the store at `url` and its name if it is a clone or was restored, and so may be for
/// staging.
async fn find_descendant(cx: &Context, url: &str) -> Result<Option<(Store, String)>> {
    let store = open_existing(cx, url).await?;
    let is_descendant = Identity::is_clone(&store).await? || has_predecessor(&store).await?;
    let name = name_of(&Stack::from_url(url)?, &store);
    Ok(is_descendant.then_some((store, name)))
}

/// Returns `true` if `repository` has snapshots of a clone, or of several stores.
async fn is_shared(repository: &SnapshotRepository) -> Result<bool> {
    let histories = repository.histories().await?;
    let parts = histories.parts();
    // A read-only copy gives its snapshots no identity. It is often removed before the prune.
    let is_of_clone = |it: &Snapshot| it.is_of_a_copy() && it.source_id().is_some();
    Ok(parts.len() > 1 || parts.iter().flatten().any(is_of_clone))
}
