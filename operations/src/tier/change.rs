//! Repairs, recovers and moves a hot store.

use leasehold_composites::{TierChange, TierChangeReport};
use leasehold_core::{Error, Key, Result, Store, async_trait, safety::Kind, safety::LayerRecord};
use leasehold_stack::{OpenStack, Stack, exposes, exposing_members, refuse_plain_text};
use serde_json::json;

use super::pair::{Pair, open_tier};
use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Summary,
    check::values::require_readable,
    contested::warn_of_writes_of_clone,
    error::failed,
    ids::SkipIds,
    logs::recovered::{adopt_all_blocks, check_all_logs},
    recovery::{adopt_recovered, note_outer_store, previous::check_is_lost},
    stores::{
        destination::{refuse_repeated_layer, warn_of_plain_text},
        roles::refuse_read_only,
        standing::is_member,
    },
    text::{count, keys, size, values},
};

/// The operation of `leasehold tier repair`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct RepairTier {
    pub url: String,
}

/// The operation of `leasehold tier recover`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct RecoverTier {
    /// The stack file, or an empty store if there is a `cold` one.
    pub url: String,
    /// The URL of the cold store, which is then only read.
    pub cold: Option<String>,
    pub read_only: bool,
    pub force: bool,
    pub skip_ids: SkipIds,
    pub prefer_cold: bool,
    pub cold_is_lost: bool,
}

/// The operation of `leasehold tier move`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct MoveTier {
    pub url: String,
    pub from: String,
}

/// The plan of [`RepairTier`], [`RecoverTier`] or [`MoveTier`].
pub struct TierChangePlan {
    stack: Stack,
    pair: Pair,
    goal: Goal,
    planned: TierChangeReport,
}

enum Goal {
    Repair,
    Recover(RecoverTier),
    MoveFrom(Store),
}

#[async_trait(?Send)]
impl Operation for RepairTier {
    type Plan = TierChangePlan;

    async fn plan(self, cx: &Context) -> Result<TierChangePlan> {
        let stack = Stack::from_url(&self.url)?;
        refuse_read_only(cx, &stack)?;
        let pair = Pair::open(members(&stack)?, [false, false]).await?;
        Goal::Repair.plan(cx, stack, pair).await
    }
}

#[async_trait(?Send)]
impl Operation for MoveTier {
    type Plan = TierChangePlan;

    async fn plan(self, cx: &Context) -> Result<TierChangePlan> {
        let (from, stack) = (Stack::from_url(&self.from)?, Stack::from_url(&self.url)?);
        let old = open_tier(&from, false).await?.expect("a missing store is an error");
        refuse_read_only(cx, &stack)?;
        let pair = Pair::open(members(&stack)?, [true, false]).await?;
        if exposes(&from, &pair.hot.0).await && !stack.has_own_encryption() {
            return Err(refuse_plain_text(&pair.hot.0));
        }
        Goal::MoveFrom(old.store).plan(cx, stack, pair).await
    }
}

#[async_trait(?Send)]
impl Operation for RecoverTier {
    type Plan = TierChangePlan;

    async fn plan(self, cx: &Context) -> Result<TierChangePlan> {
        let (stack, cold) =
            (Stack::from_url(&self.url)?, self.cold.as_deref().map(Stack::from_url).transpose()?);
        let members = cold.as_ref().map_or_else(|| members(&stack), |cold| Ok([&stack, cold]))?;
        let pair = Pair::open(members, [true, self.cold_is_lost]).await?;
        if self.cold_is_lost && !exposing_members(&stack).await.is_empty() {
            return Err(refuse_plain_text(&pair.cold.0));
        }
        let (read_only, force) = (self.read_only || cold.is_some(), self.force);
        if !read_only {
            refuse_read_only(cx, &stack)?;
        }
        let goal = Goal::Recover(Self { read_only, ..self });
        if !read_only
            && !force
            && let Some(name) = goal.change(&pair).previous_hot().await?
        {
            check_is_lost(&name, pair.hot.1.as_ref().map(|hot| hot.store.clone()).as_slice()).await?;
        }
        if let Some(opened) = &pair.cold.1 {
            warn_of_writes_of_clone(cx, &opened.store).await;
            if cold.is_some() {
                refuse_repeated_layer(&opened.store, &stack).await?;
            }
        }
        if cold.as_ref().is_some_and(Stack::encrypts) && !stack.encrypts() {
            warn_of_plain_text(cx, "the new store");
        }
        goal.plan(cx, stack, pair).await
    }
}

impl Goal {
    async fn plan(self, cx: &Context, stack: Stack, pair: Pair) -> Result<TierChangePlan> {
        let change = self.change(&pair);
        let progress = || Progress::Text(format!("planning: {}", describe(&change.progress()).join(", ")));
        let planned = cx.track(change.plan(), progress).await?;
        Ok(TierChangePlan { stack, pair, goal: self, planned })
    }

    fn change(&self, pair: &Pair) -> TierChange {
        match self {
            Self::Repair => TierChange::repair(pair.tiered()),
            Self::Recover(request) => TierChange::recover(pair.tiered())
                .prefer_cold(request.prefer_cold)
                .accept_empty_cold(request.cold_is_lost)
                .read_only(request.read_only),
            Self::MoveFrom(old) => TierChange::move_hot(pair.tiered(), old.clone()),
        }
    }
}

#[async_trait(?Send)]
impl Plan for TierChangePlan {
    type Report = TierChangeReport;

    fn steps(&self, _: Mode) -> Vec<String> {
        let (Pair { hot, cold }, mut steps) = (&self.pair, Vec::new());
        for (stack, _) in [hot, cold].into_iter().filter(|(_, opened)| opened.is_none()) {
            steps.push(format!("plan: create a new store in {}", stack.stores().join(", ")));
        }
        if let Goal::Recover(request) = &self.goal {
            let cold = cold.0.stores().join(", ");
            steps.push(match request.read_only {
                true => format!("plan: only read {cold}"),
                false => format!("plan: take over {cold}, which refuses all other hot stores afterwards"),
            });
            steps.extend(request.skip_ids.step());
        }
        steps.extend(describe(&self.planned).iter().map(|step| format!("plan: {step}")));
        steps
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, TierChangeReport>) -> Result<()> {
        let Self { stack, mut pair, goal, planned: mut report } = self;
        if !cx.is_dry_run() {
            pair.create().await?;
            let change = goal.change(&pair);
            report =
                cx.track(change.apply(), || Progress::Text(describe(&change.progress()).join(", "))).await?;
            if let Goal::MoveFrom(old) = &goal {
                let store = stack.open_as_member().await?.store;
                LayerRecord::copy(old, &pair.hot.0.open_as_member().await?.store).await?;
                adopt_all_blocks(cx, &store).await?;
            }
        }
        let (result, keeps_hot_values) = (require_cold_values(&report), report.unchanged > 0);
        emit(report);
        let Goal::Recover(request) = goal else { return result };
        if keeps_hot_values {
            cx.warn(
                "some hot values have later times than their cold ones, which a tier run deletes; if the hot store \
                 was copied without its file times, as by `cp -r`, or old values were imported into it, run this \
                 command with --prefer-cold",
            );
        }
        if cx.is_dry_run() { result } else { request.finish(cx, &stack, &pair.hot.0, result).await }
    }
}

impl RecoverTier {
    /// Raises the ids of the recovered store and checks it, also if `result` is an error.
    async fn finish(&self, cx: &Context, stack: &Stack, hot: &Stack, mut result: Result<()>) -> Result<()> {
        let alone = (self.read_only && self.cold.is_none()).then(|| stack.with_member_alone(hot));
        if alone.is_some() {
            cx.note("to use the new store, name it alone in a stack file, with the same layers");
        }
        let recovered = alone.as_ref().unwrap_or(stack);
        self.skip_ids.raise_in(cx, recovered).await?;
        if let Ok(OpenStack { store, .. }) = recovered.open_as_member().await {
            if !self.read_only {
                note_outer_store(cx, &store).await;
                adopt_recovered(&store).await?;
            }
            if alone.is_some() {
                result = require_readable(cx, &store).await.and(result);
            }
            if result.is_ok() && !is_member(&store).await.if_unknown(true) {
                result = check_all_logs(cx, &store).await;
            }
        }
        cx.note(
            "values that were only in a lost hot store, such as locks, are not restored; if you have a backup, \
             see --replace-older and --replace-damaged in leasehold snapshot restore --help",
        );
        result
    }
}

impl Report for TierChangeReport {
    fn summary(&self, mode: Mode) -> Summary {
        let json = json!({
            "copied": self.copied,
            "copied_bytes": self.copied_bytes,
            "repaired": self.repaired,
            "restored": self.restored,
            "replaced": self.replaced,
            "unchanged": self.unchanged,
            "missing": self.missing,
            "missing_keys": Vec::from_iter(self.missing_keys.iter().map(Key::as_str)),
            "dry_run": mode.is_dry_run(),
        });
        let changed = keys(self.copied + self.repaired + self.restored + self.replaced);
        Summary::new(json)
            .line(mode.pick(&*format!("done: wrote {changed} to the hot store"), "nothing was changed"))
    }
}

fn require_cold_values(report: &TierChangeReport) -> Result<()> {
    if report.missing == 0 {
        return Ok(());
    }
    Err(failed(format!(
        "the cold store lacks {}, such as {:?}; check that it is not an old clone, or restore the keys from a backup",
        values(report.missing),
        report.missing_keys
    )))
}

/// Returns the hot and the cold store of `stack`.
fn members(stack: &Stack) -> Result<[&Stack; 2]> {
    match &*stack.members() {
        [(_, hot), (_, cold)] if stack.kind() == Some(Kind::Tiered) => Ok([*hot, *cold]),
        _ => Err(Error::invalid_input(format!(
            "{} has no hot and cold store; name the stack file that has both, also if another one contains it",
            stack.stores().join(", ")
        ))),
    }
}

fn describe(report: &TierChangeReport) -> Vec<String> {
    let steps = [
        (report.copied, format!("copy {} ({})", keys(report.copied), size(report.copied_bytes))),
        (report.repaired, format!("repair {}", count(report.repaired, "stub", "stubs"))),
        (report.restored, format!("restore {} from the cold store", keys(report.restored))),
        (report.replaced, format!("replace {} with the last cold one", values(report.replaced))),
        (report.unchanged, format!("keep {} instead of the last cold one", values(report.unchanged))),
    ];
    steps.into_iter().filter(|(count, _)| *count > 0).map(|(_, step)| step).collect()
}
