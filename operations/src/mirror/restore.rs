//! Restores the replicas into a new store, which can take them over.

use futures_util::{TryStreamExt, future::join_all};
use leasehold_composites::{Mirror, MirrorOptions, MirrorStats, RestorePlan, RestoreStats};
use leasehold_core::{Error, Result, Store, async_trait, safety::Kind, safety::LayerRecord};
use leasehold_stack::{CopiedStores, Stack, decrypts};
use serde_json::json;

use super::{
    lacking::{describe_lacking, find_lacking},
    members::{open_member, open_members, open_new_member, with_stand_ins},
    sync::sync,
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Severity, Status, Summary,
    contested::warn_of_writes_of_clone,
    error::failed,
    ids::SkipIds,
    logs::recovered::{adopt_all_blocks, cut_restored_logs},
    recovery::{adopt_recovered, note_outer_store, previous::check_is_lost},
    stores::{
        destination::{refuse_repeated_layer, warn_of_plain_text},
        roles::refuse_read_only,
        standing::StoredRole,
        traces::uses_atomic,
    },
    text::{count, rfc3339, size, values},
};

const TRANSACTIONS_WARNING: &str = "\
the store is used through the layer Atomic, and its keys were copied one by one, so a restore cannot \
promise whole transactions; check the values that were written last";

/// The operation of `leasehold mirror restore`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct RestoreMirror {
    /// The stack file, or the new primary if there are `replicas`.
    pub url: String,
    /// The URLs of all replicas, which are then only read.
    pub replicas: Vec<String>,
    pub regions: Vec<String>,
    pub read_only: bool,
    pub force: bool,
    pub allow_incomplete: bool,
    pub accept_changes: bool,
    pub skip_ids: SkipIds,
}

/// The plan of [`RestoreMirror`].
pub struct MirrorRestorePlan {
    request: RestoreMirror,
    stack: Stack,
    mirror: CopiedStores,
    /// The underlying stores, starting with the primary.
    members: Vec<Store>,
    has_stand_in: bool,
    restore: RestorePlan,
}

/// The result of [`RestoreMirror`].
#[derive(Debug, Default)]
pub struct RestoredMirror {
    /// The number of values in the replicas.
    pub values: u64,
    /// The values that were written.
    pub stats: RestoreStats,
    /// Whether a log was cut, or could not be checked.
    pub has_cut_logs: bool,
    /// The sync after a takeover.
    pub sync: Option<MirrorStats>,
    was_filled: bool,
}

#[async_trait(?Send)]
impl Operation for RestoreMirror {
    type Plan = MirrorRestorePlan;

    async fn plan(self, cx: &Context) -> Result<MirrorRestorePlan> {
        let request = Self { read_only: self.read_only || !self.replicas.is_empty(), ..self };
        // A refused restore must not leave an empty store behind, so memory takes its place first.
        let mut plan = request.check(cx, Mode::DryRun).await?;
        if !cx.is_dry_run() && plan.has_stand_in {
            plan = plan.request.check(cx, Mode::Write).await?;
        }
        plan.restore.gaps.iter().for_each(|gap| cx.warn(gap));
        for replica in &plan.members[1..] {
            warn_of_writes_of_clone(cx, replica).await;
        }
        let encrypts = |url: &String| Stack::from_url(url).is_ok_and(|it| it.encrypts());
        if !decrypts(&plan.stack).await
            && (plan.stack.encrypts() || plan.request.replicas.iter().any(encrypts))
        {
            warn_of_plain_text(cx, "the new store");
        }
        if plan.stack.has_atomic() {
            cx.warn(TRANSACTIONS_WARNING);
        }
        Ok(plan)
    }
}

impl RestoreMirror {
    /// Opens the stores, and checks that the restore can start.
    async fn check(self, cx: &Context, mode: Mode) -> Result<MirrorRestorePlan> {
        let stack = Stack::from_url(&self.url)?;
        if !self.read_only {
            refuse_read_only(cx, &stack)?;
        }
        let opened = self.open(cx, &stack, mode).await?;
        let (members, has_stand_in) = (with_stand_ins(&opened), opened.iter().any(Option::is_none));
        let mirror = match self.replicas.is_empty() {
            true => stack.copied_stores(&members)?,
            false => CopiedStores::Mirror(
                members[1..].iter().cloned().fold(Mirror::new(members[0].clone()), Mirror::copy),
            ),
        };
        let mut restore =
            cx.track(self.count(&mirror), || Progress::Text("counting the values".into())).await?;
        if self.regions.is_empty() && self.are_replicas_outdated(&stack).await? {
            restore.gaps.push("an underlying store of the replica has gone back in time".to_owned());
        }
        let restore = if self.allow_incomplete { restore.allow_incomplete() } else { restore };
        let restore = if self.accept_changes { restore.accept_changes() } else { restore };
        let restore = if self.read_only { restore.read_only() } else { restore };
        for old_primary in restore.old_homes.iter().filter(|_| !self.read_only && !self.force) {
            check_is_lost(old_primary, &members).await?;
        }
        restore.check()?;
        Ok(MirrorRestorePlan { request: self, stack, mirror, members, has_stand_in, restore })
    }

    /// Opens each underlying store. A dry run has `None` for one that would be created.
    async fn open(&self, cx: &Context, stack: &Stack, mode: Mode) -> Result<Vec<Option<Store>>> {
        if self.replicas.is_empty() {
            if stack.kind() == Some(Kind::Regions) && self.regions.is_empty() {
                return Err(Error::invalid_input(
                    "the store has no single primary; name the lost region with --region",
                ));
            }
            let is_lost = |index: usize| match stack.kind() {
                Some(Kind::Regions) => self.regions.contains(&stack.members()[index].0),
                kind => kind == Some(Kind::Mirror) && index == 0,
            };
            return open_members(cx, stack, is_lost, mode).await;
        }
        let mut stores = Vec::new();
        for url in &self.replicas {
            let replica = open_member(cx, &Stack::from_url(url)?).await?;
            refuse_repeated_layer(&replica, stack).await?;
            stores.push(Some(replica));
        }
        stores.insert(0, open_new_member(cx, stack, mode).await?);
        Ok(stores)
    }

    async fn count(&self, stores: &CopiedStores) -> Result<RestorePlan> {
        let regions: Vec<_> = self.regions.iter().map(String::as_str).collect();
        match stores {
            CopiedStores::Mirror(mirror) if regions.is_empty() => Ok(mirror.plan_restore().await?),
            CopiedStores::Geo(geo) => Ok(geo.plan_restore(&regions).await?),
            _ => Err(Error::invalid_input("the stack file has no regions; leave out --region")),
        }
    }

    /// Returns `true` if each replica has a part that is older than the record of its last sync.
    async fn are_replicas_outdated(&self, stack: &Stack) -> Result<bool> {
        let mut replicas =
            self.replicas.iter().map(|url| Stack::from_url(url)).collect::<Result<Vec<_>, _>>()?;
        if replicas.is_empty() {
            replicas.extend(stack.members().into_iter().skip(1).map(|(_, replica)| replica.clone()));
        }
        Ok(join_all(replicas.iter().map(leasehold_stack::check_age)).await.iter().all(Result::is_err))
    }
}

#[async_trait(?Send)]
impl Plan for MirrorRestorePlan {
    type Report = RestoredMirror;

    fn steps(&self, _: Mode) -> Vec<String> {
        let Self { request, restore, .. } = self;
        let last_sync =
            restore.last_pass.map(|time| format!("; the last complete sync was at {}", rfc3339(time)));
        let (values, size) = (values(restore.values), size(restore.bytes));
        let old = if restore.old_homes.is_empty() {
            "their primary".to_owned()
        } else {
            restore.old_homes.join(" and ")
        };
        let mut steps = vec![format!("the replicas have {values} ({size}){}", last_sync.unwrap_or_default())];
        steps.push(match request.read_only {
            true => format!("plan: only read the replicas, which were last synced with {old}"),
            false => format!("plan: take the replicas over from {old}; for a trial, use --read-only"),
        });
        if let Some(key) = &restore.first_change {
            steps.push(format!("plan: copy the changes of the new store, such as {key:?}, to the replicas"));
        }
        steps.push(
            "plan: cut each log at its first gap, if the replicas lack some of its messages".to_owned(),
        );
        steps.extend(request.skip_ids.step().filter(|_| request.regions.is_empty()));
        steps
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, RestoredMirror>) -> Result<()> {
        let Self { request, restore, .. } = &self;
        let mut report =
            RestoredMirror { values: restore.values, was_filled: restore.is_filled, ..Default::default() };
        if cx.is_dry_run() {
            emit(report);
            return Ok(());
        }
        // The ids are raised before the takeover, after which an interrupted restore cannot
        // continue.
        let mut raised = Ok(());
        let run = restore.run_with(Box::pin(async { raised = self.raise_ids(cx).await }));
        let progress = || {
            Progress::Text(format!("restored {} of {}", restore.progress().restored, values(restore.values)))
        };
        report.stats = cx.track(run, progress).await?;
        for replica in &self.members[1..] {
            LayerRecord::copy(replica, &self.members[0]).await?;
        }
        let result = match request.read_only {
            true => self.finish_trial(cx, raised, &mut report).await,
            false => self.finish_takeover(cx, raised, &mut report).await,
        };
        emit(report);
        result?;
        let role = StoredRole::read_outermost(&self.members[0]).await;
        if role.is(|outer| outer.is_replaced() && !outer.is_current()).if_unknown(false) {
            return Err(failed(
                "the mirror was migrated, so the restored store lacks the later writes, and refuses new ones; use \
                 the new store of that migration, or see --release in `leasehold migrate --help`",
            ));
        }
        if request.regions.is_empty() && !request.read_only {
            cx.note("if the old primary still exists, keep it; it can have writes that no replica received");
        }
        Ok(())
    }
}

impl MirrorRestorePlan {
    async fn finish_trial(
        &self,
        cx: &Context,
        raised: Result<()>,
        report: &mut RestoredMirror,
    ) -> Result<()> {
        // The store of a region has only a part of each log.
        report.has_cut_logs = self.request.regions.is_empty() && !self.repair(cx, &self.members[0]).await?;
        raised?;
        let takeover = match self.request.replicas.is_empty() {
            true => "run this command again without --read-only",
            false => {
                "name the new one and the replicas in a stack file, and run leasehold mirror restore STACK"
            }
        };
        cx.note(&format!("the new store has no replicas; if the old one is lost, {takeover}"));
        Ok(())
    }

    async fn finish_takeover(
        &self,
        cx: &Context,
        raised: Result<()>,
        report: &mut RestoredMirror,
    ) -> Result<()> {
        let mirror = self.mirror.clone().open().await?;
        report.has_cut_logs = !self.repair(cx, mirror.store()).await?;
        raised?;
        if mirror.kept().try_next().await?.is_some() {
            cx.note(
                "the replicas also keep values that were deleted or overwritten; see leasehold mirror kept",
            );
        }
        // The adoption has ended the contest, so these values expire, and `check` never lists them.
        if let Some((fact, command)) =
            describe_lacking(&find_lacking(&mirror, true).await?, &self.request.url)
        {
            cx.warn(&format!("the restored store {fact}; a clone may have deleted them, and the next sync can remove them; {command}"));
        }
        note_outer_store(cx, mirror.store()).await;
        // The clock of the new store can be behind that of the lost one.
        report.sync =
            Some(sync(cx, &mirror, MirrorOptions::default().keep_trash().accept_older_home()).await?);
        Ok(())
    }

    /// Returns `stored` with the layers of the programs, and the start of their keys.
    async fn with_layers(&self, cx: &Context, stored: &Store) -> Result<(Store, String)> {
        Ok(match self.request.replicas.is_empty() {
            true => (cx.register(self.stack.open_over(stored.clone()).await?).store, self.stack.key_prefix()),
            false => (stored.clone(), String::new()),
        })
    }

    async fn raise_ids(&self, cx: &Context) -> Result<()> {
        // Regions cannot allocate ids, because their reads are not current.
        if !self.request.regions.is_empty() {
            return Ok(());
        }
        let (store, _) = self.with_layers(cx, &self.members[0]).await?;
        let raised = self.request.skip_ids.raise(cx, &store).await;
        store.flush().await?;
        raised
    }

    /// Cuts logs in the restored store. Returns `false` if a log may not be whole.
    async fn repair(&self, cx: &Context, stored: &Store) -> Result<bool> {
        if !self.stack.has_atomic() && uses_atomic(stored).await {
            cx.warn(TRANSACTIONS_WARNING);
        }
        let (store, prefix) = self.with_layers(cx, stored).await?;
        if !self.request.read_only {
            adopt_recovered(stored).await?;
            adopt_recovered(&store).await?;
        }
        let has_whole_logs = cut_restored_logs(cx, stored, &store, &prefix).await?;
        if !self.request.read_only && self.request.regions.is_empty() {
            adopt_all_blocks(cx, &store).await?;
        }
        store.flush().await?;
        Ok(has_whole_logs)
    }
}

impl Report for RestoredMirror {
    fn summary(&self, mode: Mode) -> Summary {
        let RestoreStats { restored, damaged, unreadable, .. } = self.stats;
        let json = json!({
            "values": self.values,
            "restored": restored,
            "damaged": damaged,
            "unreadable": unreadable,
            "has_cut_logs": self.has_cut_logs,
            "dry_run": mode.is_dry_run(),
        });
        let line = match self.was_filled {
            true => "the new store has the values of an earlier restore".to_owned(),
            false => format!("restored {}", values(restored)),
        };
        let left_out = format!("left out {}", count(damaged, "damaged value", "damaged values"));
        let problem = format!(
            "{} damaged, or the encryption key is wrong or missing; see leasehold check --read",
            count(unreadable, "restored value is", "restored values are")
        );
        Summary::new(json)
            .line_if(!mode.is_dry_run(), line)
            .message_if(damaged > 0, Severity::Notice, left_out)
            .problems((unreadable > 0).then_some(problem))
            .status_if(self.has_cut_logs, Status::Failed)
            .followed_by("sync", self.sync.map(|sync| sync.summary(mode)))
    }
}
