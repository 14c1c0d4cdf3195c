//! Moves unused values to the cold store, and reports the state of both stores.

pub mod change;
mod pair;

use leasehold_composites::{TierPass, TierPassOptions, TierUsage, TieredStore, TieringStats};
use leasehold_core::{Error, Result, async_trait};
use leasehold_stack::Stack;
use serde_json::{Value, json};

use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Severity, Summary,
    stores::roles::refuse_read_only,
    text::{count, rfc3339, size, values},
};

/// The operation of `leasehold tier run`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct RunTiers {
    pub url: String,
    pub sweep_unowned: bool,
}

/// The plan of [`RunTiers`].
pub struct TierRunPlan {
    tiers: Vec<TieredStore>,
    sweep_unowned: bool,
}

#[async_trait(?Send)]
impl Operation for RunTiers {
    type Plan = TierRunPlan;

    async fn plan(self, cx: &Context) -> Result<TierRunPlan> {
        refuse_read_only(cx, &Stack::from_url(&self.url)?)?;
        Ok(TierRunPlan { tiers: open_tiers(cx, &self.url).await?, sweep_unowned: self.sweep_unowned })
    }
}

#[async_trait(?Send)]
impl Plan for TierRunPlan {
    type Report = TierPass;

    async fn execute(self, cx: &Context, emit: Emit<'_, TierPass>) -> Result<()> {
        for tiered in &self.tiers {
            emit(run_tier(cx, tiered, self.sweep_unowned).await?);
        }
        Ok(())
    }
}

/// Opens the tiered stores in the stack at `url`. Fails if it has none.
pub async fn open_tiers(cx: &Context, url: &str) -> Result<Vec<TieredStore>> {
    let opened = cx.register_complete(Stack::from_url(url)?.open_existing().await?)?;
    if opened.tiered.is_empty() {
        return Err(Error::invalid_input(format!(
            "{url} has no hot and cold store; see leasehold tier --help"
        )));
    }
    Ok(opened.tiered)
}

/// Moves the values of one pair of stores.
pub(crate) async fn run_tier(cx: &Context, tiered: &TieredStore, sweep_unowned: bool) -> Result<TierPass> {
    let options = TierPassOptions::default().dry_run(cx.is_dry_run()).sweep_unowned(sweep_unowned);
    cx.track(tiered.run_with(options), || Progress::Text(describe(tiered.progress(), cx.mode()))).await
}

impl Report for TierPass {
    fn summary(&self, mode: Mode) -> Summary {
        let (stats, mut json) = (self.stats, run_json(self));
        json["dry_run"] = mode.is_dry_run().into();
        let trashed = count(stats.kept, "old value stays", "old values stay")
            + " in the cold store until the grace period ends";
        let unowned = count(stats.unowned, "unused value has", "unused values have")
            + " no owner; see leasehold tier run --help";
        Summary::new(json)
            .line(describe(stats, mode))
            .message_if(stats.kept > 0, Severity::Hint, trashed)
            .message_if(stats.unowned > 0, Severity::Hint, unowned)
            .problems(problems(self))
    }
}

/// The result of `leasehold tier status`.
#[derive(Debug)]
pub struct TierStatus {
    /// The values in each store.
    pub usage: TierUsage,
    /// The last run, if there was one.
    pub last_run: Option<TierPass>,
}

impl Report for TierStatus {
    fn summary(&self, _: Mode) -> Summary {
        let Self { usage, last_run } = self;
        let TierUsage { promoted_bytes: promoted, promoted_hits: hits, promoted_misses: misses, .. } = *usage;
        let json = json!({
            "hot": {"values": usage.hot_values, "bytes": usage.hot_bytes},
            "cold": {"values": usage.cold_values, "bytes": usage.cold_bytes},
            "promoted": {"bytes": promoted, "hits": hits, "misses": misses},
            "damaged": usage.damaged,
            "last_pass": last_run.as_ref().map(run_json),
        });
        let reads = format!("{}, {}", count(hits, "hit", "hits"), count(misses, "miss", "misses"));
        let ended = last_run.as_ref().map(|run| {
            let state = if run.is_complete() { "complete" } else { "not complete" };
            format!("the last run ended at {}, and was {state}", rfc3339(run.ended))
        });
        let stubs = count(usage.damaged, "stub has lost its", "stubs have lost their");
        Summary::new(json)
            .line(format!("hot   {}, {}", values(usage.hot_values), size(usage.hot_bytes)))
            .line(format!("cold  {}, {}", values(usage.cold_values), size(usage.cold_bytes)))
            .line_if(promoted + hits + misses > 0, format!("promoted  {}, {reads}", size(promoted)))
            .messages(Severity::Hint, ended)
            .problems(match usage.damaged {
                0 => last_run.as_ref().map(problems).unwrap_or_default(),
                _ => vec![format!("{stubs} attributes or content; run leasehold tier repair")],
            })
    }
}

fn describe(stats: TieringStats, mode: Mode) -> String {
    let moved = format!("{} ({})", values(stats.moved), size(stats.moved_bytes));
    let deleted = count(stats.swept, "old one", "old ones");
    mode.pick(
        format!("moved {moved}, deleted {deleted}"),
        format!("would move {moved}, and delete {deleted}"),
    )
}

fn run_json(run: &TierPass) -> Value {
    let stats = run.stats;
    json!({
        "moved": stats.moved,
        "moved_bytes": stats.moved_bytes,
        "deleted": stats.swept,
        "kept": stats.kept,
        "unowned": stats.unowned,
        "failed": stats.failed,
        "damaged": stats.damaged,
        "missing": stats.missing,
        "complete": run.is_complete(),
        "problems": run.problems,
        "ended": rfc3339(run.ended),
    })
}

/// Returns the messages about what a run has missed.
fn problems(run: &TierPass) -> Vec<String> {
    let mut problems = run.problems.clone();
    let unreadable = run.stats.damaged + run.stats.missing;
    if unreadable > 0 {
        problems.push(format!("{} cannot be read", values(unreadable)));
    }
    if run.stats.failed > unreadable {
        let failed = count(run.stats.failed - unreadable, "value was", "values were");
        problems.push(format!("{failed} not moved or deleted; run leasehold tier run again"));
    }
    problems
}
