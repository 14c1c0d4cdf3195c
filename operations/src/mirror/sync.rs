//! Brings the replicas up to date.

use std::time::Duration;

use leasehold_composites::{MirrorOptions, MirrorStats, MirrorStore};
use leasehold_core::{BoxFuture, Error, Result, async_trait};
use leasehold_stack::{OpenStack, Stack};
use serde_json::json;

use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Severity, Summary,
    contested::Contested,
    error::failed,
    explain,
    ids::SkipIds,
    recovery::adopt_recovered,
    stores::{
        roles::{check_still_in_use, refuse_read_only},
        shape::inner_first,
    },
    text::{count, keys},
};

/// The operation of `leasehold mirror run`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct SyncMirrors {
    pub url: String,
    pub accept_older_home: bool,
    pub skip_ids: SkipIds,
    pub replace_foreign: bool,
    pub grace: Option<Duration>,
}

/// The plan of [`SyncMirrors`].
pub struct SyncPlan {
    stack: Stack,
    pub(super) opened: OpenStack,
    pub(super) options: MirrorOptions,
    /// The rule for the ids, if an older primary is accepted.
    recovery: Option<SkipIds>,
    has_own_grace: bool,
}

#[async_trait(?Send)]
impl Operation for SyncMirrors {
    type Plan = SyncPlan;

    async fn plan(self, cx: &Context) -> Result<SyncPlan> {
        refuse_read_only(cx, &Stack::from_url(&self.url)?)?;
        self.open(cx).await
    }
}

impl SyncMirrors {
    /// Returns the plan, also for a stack that only a comparison may use.
    pub(super) async fn open(self, cx: &Context) -> Result<SyncPlan> {
        let (stack, opened) = open_mirrors(cx, &self.url).await?;
        let mut options = MirrorOptions::default();
        if self.accept_older_home {
            options = options.accept_older_home().keep_trash();
        }
        if self.replace_foreign {
            options = options.replace_foreign();
        }
        let options = self.grace.map_or(options, |grace| options.grace(grace));
        let recovery = self.accept_older_home.then_some(self.skip_ids);
        Ok(SyncPlan { stack, opened, options, recovery, has_own_grace: self.grace.is_some() })
    }
}

#[async_trait(?Send)]
impl Plan for SyncPlan {
    type Report = MirrorStats;

    fn steps(&self, mode: Mode) -> Vec<String> {
        Vec::from_iter(self.recovery.filter(|_| mode.is_dry_run()).and_then(SkipIds::step))
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, MirrorStats>) -> Result<()> {
        for mirror in &self.opened.mirrors {
            emit(sync(cx, mirror, self.options).await?);
        }
        // No grace period ends in a contested store, not even one of 0.
        if self.has_own_grace {
            Contested::default().note_with(cx, &self.opened).await;
        }
        self.finish(cx).await
    }
}

impl SyncPlan {
    /// Skips the ids that were allocated after the state of an accepted primary.
    pub(super) async fn finish(&self, cx: &Context) -> Result<()> {
        let Some(skip_ids) = self.recovery.filter(|_| !cx.is_dry_run()) else { return Ok(()) };
        adopt_recovered(&self.opened.store).await?;
        skip_ids.raise_above_trash(cx, &self.stack, &self.opened).await
    }
}

/// Opens the stack at `url`. Fails if it has no replicas.
pub async fn open_mirrors(cx: &Context, url: &str) -> Result<(Stack, OpenStack)> {
    let stack = Stack::from_url(url)?;
    let opened = cx.register_complete(stack.open_existing().await?)?;
    if opened.mirrors.is_empty() {
        return Err(Error::invalid_input("the store has no replicas; see leasehold mirror --help"));
    }
    Ok((stack, opened))
}

/// Checks that a copy has reached the stores that programs use, also with its `unchanged` values.
pub async fn confirm_writes(cx: &Context, url: &str, unchanged: u64) -> Result<()> {
    check_still_in_use(url).await?;
    let stack = Stack::from_url(url)?;
    // A failed run can have stored a value only in the primary, where this run has compared it.
    if unchanged == 0 || !inner_first(&stack).into_iter().any(Stack::waits_for_replicas) {
        return Ok(());
    }
    sync_mirrors(cx, &stack)
        .await
        .map_err(|error| failed(format!("a replica can lack the equal values: {}", explain(&error))))
}

/// Syncs all mirrors of `stack`. Fails if a replica lacks a key afterwards.
pub(crate) async fn sync_mirrors(cx: &Context, stack: &Stack) -> Result<()> {
    refuse_read_only(cx, stack)?;
    for mirror in &stack.open_existing().await?.mirrors {
        let stats = sync(cx, mirror, MirrorOptions::default().keep_trash()).await?;
        if let Some(problem) = sync_problems(&stats).pop() {
            return Err(failed(problem));
        }
    }
    Ok(())
}

/// Syncs one mirror.
pub(crate) fn sync<'a>(
    cx: &'a Context,
    mirror: &'a MirrorStore,
    options: MirrorOptions,
) -> BoxFuture<'a, Result<MirrorStats>> {
    Box::pin(async move {
        let run = mirror.run_with(cx.mode().pick(options, options.dry_run()));
        let result = cx.track(run, || Progress::Text(describe(mirror.progress(), cx.mode()))).await;
        result.inspect_err(|_| note_trash(cx, mirror.progress().kept))
    })
}

impl Report for MirrorStats {
    fn summary(&self, mode: Mode) -> Summary {
        let json = json!({
            "compared": self.compared,
            "copied": self.copied,
            "failed": self.failed,
            "deleted": self.deleted,
            "kept": self.kept,
            "expired": self.expired,
            "restored": self.restored,
            "omitted": self.omitted,
            "complete": self.is_complete(),
            "dry_run": mode.is_dry_run(),
        });
        Summary::new(json)
            .line(describe(*self, mode))
            // If the primary has lost files, the trash has their last copies.
            .messages(Severity::Notice, describe_trash(self.kept, mode))
            .problems(sync_problems(self))
    }
}

/// Returns the messages about the keys that a sync has missed.
pub(crate) fn sync_problems(stats: &MirrorStats) -> Vec<String> {
    let failed =
        format!("{} not copied; see leasehold mirror verify", count(stats.failed, "key was", "keys were"));
    describe_omitted(stats.omitted).into_iter().chain((stats.failed > 0).then_some(failed)).collect()
}

/// Says where the `trashed` values are that an operation has deleted or overwritten.
pub(crate) fn note_trash(cx: &Context, trashed: u64) {
    describe_trash(trashed, cx.mode()).inspect(|note| cx.note(note));
}

fn describe_trash(trashed: u64, mode: Mode) -> Option<String> {
    let values = count(trashed, "deleted or overwritten value is", "deleted or overwritten values are");
    (trashed > 0 && !mode.is_dry_run())
        .then(|| format!("{values} in the trash for the grace period; see leasehold mirror kept"))
}

pub(super) fn describe_omitted(omitted: u64) -> Option<String> {
    let names =
        count(omitted, "name in the primary is not a valid key", "names in the primary are not valid keys");
    (omitted > 0).then(|| {
        format!(
            "{names}, so the replica is not complete; move these files or objects out of the store, and add them \
             with leasehold import"
        )
    })
}

fn describe(stats: MirrorStats, mode: Mode) -> String {
    let (copied, deleted) = mode.pick(("copied", "deleted"), ("would copy", "would delete"));
    let mut text = format!("compared {}, {copied} {}", keys(stats.compared), stats.copied);
    if stats.deleted > 0 {
        text += &format!(", {deleted} {}", stats.deleted);
    }
    if stats.restored > 0 {
        let restored = mode.pick("restored", "would restore");
        text += &format!(", {restored} {} in the primary", stats.restored);
    }
    if stats.expired > 0 {
        let expired = count(stats.expired, "value in the trash", "values in the trash");
        text += &format!(", {deleted} {expired} after the grace period");
    }
    text
}
