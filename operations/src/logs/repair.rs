//! Cuts a log at its gaps, and repairs its blocks and slots.

use leasehold_core::{
    Result, Store, async_trait,
    safety::{Identity, Refusal},
};
use leasehold_log::{Cut, Log};
use leasehold_stack::{Stack, check_is_whole};
use serde_json::{Value, json};

use super::{
    addresses::{absolute, address_of_new_store, opener},
    blocks::{ENCRYPT_ADVICE, named_block_problems, unencrypted_store},
    recovered::describe_cut,
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Severity, Status, Summary, error::failed, ids::SkipIds,
    stores::open::open_existing, text::count,
};

/// The operation of `leasehold log repair --cut`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct CutLog {
    pub url: String,
    pub name: String,
}

/// The plan of [`CutLog`].
pub struct CutPlan {
    store: Store,
    name: String,
    has_lost_settings: bool,
}

/// The result of [`CutLog`].
#[derive(Debug)]
pub struct Cuts {
    name: String,
    /// The change of each partition that had a gap.
    pub cuts: Vec<Cut>,
}

#[async_trait(?Send)]
impl Operation for CutLog {
    type Plan = CutPlan;

    async fn plan(self, cx: &Context) -> Result<CutPlan> {
        let store = open_existing(cx, &self.url).await?;
        // The keys in the other underlying stores would look like gaps.
        check_is_whole(&Stack::from_url(&self.url)?).await?;
        let has_lost_settings = Log::replace_lost_settings(&store, &self.name, true).await?;
        Ok(CutPlan { store, name: self.name, has_lost_settings })
    }
}

#[async_trait(?Send)]
impl Plan for CutPlan {
    type Report = Cuts;

    async fn execute(self, cx: &Context, emit: Emit<'_, Cuts>) -> Result<()> {
        let Self { store, name, has_lost_settings } = self;
        if has_lost_settings {
            let fact = format!("log {name:?} has lost its settings");
            let result = "a shared log without a retention and without block stores";
            if cx.is_dry_run() {
                return Err(failed(format!("{fact}; --cut would make it {result}")));
            }
            Log::replace_lost_settings(&store, &name, false).await?;
            cx.warn(&format!("{fact}, and becomes {result}"));
        }
        let log = Log::open(&store, &name).await?.with_opener(&opener());
        let cuts = if cx.is_dry_run() { log.find_gaps().await? } else { log.cut_at_gaps().await? };
        emit(Cuts { name, cuts });
        Ok(())
    }
}

impl Report for Cuts {
    fn summary(&self, mode: Mode) -> Summary {
        let cuts = self.cuts.iter().map(|Cut { first, end, kept, groups, is_lossless, .. }| {
            let (first, end, kept) =
                (first.to_string(), end.to_string(), kept.as_ref().map(ToString::to_string));
            json!({"first": first, "end": end, "kept": kept, "groups": groups, "lossless": is_lossless})
        });
        Summary::new(json!({"cuts": cuts.collect::<Value>(), "dry_run": mode.is_dry_run()}))
            .line_if(self.cuts.is_empty(), "the log has no gap")
            .messages(Severity::Notice, self.cuts.iter().map(|cut| describe_cut(&self.name, cut, mode)))
            .status_if(self.cuts.iter().any(|cut| !cut.is_lossless), Status::Failed)
    }
}

/// The operation of `leasehold log repair`. It removes no message, and has no dry run.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct RepairLog {
    pub url: String,
    pub name: String,
    pub replace: Option<[String; 2]>,
    pub accept_loss: bool,
    pub adopt: bool,
    pub skip_ids: SkipIds,
}

/// The plan of [`RepairLog`].
pub struct LogRepairPlan {
    /// The request, with the addresses of block stores as the log stores them.
    request: RepairLog,
    store: Store,
    log: Log,
}

/// The result of [`RepairLog`].
#[derive(Debug)]
pub struct RepairedLog {
    /// The number of copies of blocks that were written, if the log has block stores.
    pub restored: Option<u64>,
    /// The number of slots that were deleted, if that step has run.
    pub deleted_slots: Option<u64>,
    problems: Vec<String>,
}

#[async_trait(?Send)]
impl Operation for RepairLog {
    type Plan = LogRepairPlan;

    async fn plan(self, cx: &Context) -> Result<LogRepairPlan> {
        let store = open_existing(cx, &self.url).await?;
        let log = Log::open(&store, &self.name).await?.with_opener(&opener());
        if self.adopt && log.has_block_stores() {
            check_is_whole(&Stack::from_url(&self.url)?).await?;
        }
        let mut request = self;
        if let Some([old, new]) = &mut request.replace {
            // A program may have given the log a relative path.
            if !log.block_status().await?.is_some_and(|it| it.stores.iter().any(|it| it.address == *old)) {
                *old = absolute(old);
            }
            *new = address_of_new_store(new, &request.url).await?;
        }
        Ok(LogRepairPlan { request, store, log })
    }
}

#[async_trait(?Send)]
impl Plan for LogRepairPlan {
    type Report = RepairedLog;

    async fn execute(self, cx: &Context, emit: Emit<'_, RepairedLog>) -> Result<()> {
        let Self { request, store, log } = &self;
        if let Some([old, new]) = &request.replace {
            log.replace_block_store(old, new, request.accept_loss).await?;
        }
        if request.adopt {
            self.adopt(cx).await?;
        }
        let blocks = log.repair_blocks().await?;
        if let Some(address) = blocks.as_ref().and_then(|blocks| unencrypted_store(store, blocks)) {
            cx.warn(&format!(
                "the store encrypts, but the block store {address:?} does not; {ENCRYPT_ADVICE}"
            ));
        }
        let problems = named_block_problems(log.name(), blocks.as_ref());
        let slots = if problems.is_empty() { log.repair().await.map(Some) } else { Ok(None) };
        let (restored, deleted_slots) = (blocks.map(|it| it.restored), slots.clone().unwrap_or_default());
        emit(RepairedLog { restored, deleted_slots, problems });
        slots.map(drop)
    }
}

impl LogRepairPlan {
    async fn adopt(&self, cx: &Context) -> Result<()> {
        let Self { request, store, log } = self;
        let is_old =
            log.check_age_of_blocks().await.is_err_and(|it| Refusal::of(&it) == Some(Refusal::OldCopy));
        // Afterwards, nothing shows that the original may have allocated more ids.
        if is_old || log.has_block_stores() && Identity::is_clone(store).await? {
            request.skip_ids.raise(cx, store).await?;
        }
        if is_old {
            cx.warn(
                "another clone has later messages in these block stores, which this one can delete now; \
                 if that clone still exists, save them with `leasehold snapshot create` before a timer runs",
            );
        }
        log.adopt_blocks().await
    }
}

impl Report for RepairedLog {
    fn summary(&self, _: Mode) -> Summary {
        let Self { restored, deleted_slots, problems } = self;
        let slots = deleted_slots.map(|slots| count(slots, "slot", "slots"));
        Summary::new(json!({"restored": restored, "deleted_slots": deleted_slots, "problems": problems}))
            .lines(restored.map(|copies| format!("restored {}", count(copies, "copy", "copies"))))
            .lines(slots.map(|slots| format!("deleted {slots} that paused writers had left behind")))
            .problems(problems.clone())
    }
}
