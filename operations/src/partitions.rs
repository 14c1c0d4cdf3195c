//! Moves the partitions of a store.

use std::ops::Range;

use leasehold_composites::{MoveOptions, MoveStats, PartitionedStore};
use leasehold_core::{Error, Result, Store, async_trait};
use leasehold_stack::{Stack, check_has_all_keys};
use serde_json::json;

use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Severity, Summary,
    ids::SkipIds,
    recovery::adopt_recovered,
    stores::roles::refuse_read_only,
    text::{count, keys, values},
};

/// The note after the values were moved.
pub const UNFINISHED_MOVE: &str = "\
run `leasehold partitions move` again after 24 hours; until then, each deleted key leaves a small \
tombstone";

/// The operation of `leasehold partitions move`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct MovePartitions {
    pub url: String,
    /// The partitions, and the index of their new store. `None` gives each store an equal share.
    pub target: Option<(Range<u16>, usize)>,
    pub accept_table: bool,
    pub skip_ids: SkipIds,
}

/// The plan of [`MovePartitions`].
pub struct PartitionsPlan {
    stack: Stack,
    store: Store,
    partitioned: PartitionedStore,
    options: MoveOptions,
    /// The rule for the ids, if a restored store is accepted.
    recovery: Option<SkipIds>,
}

#[async_trait(?Send)]
impl Operation for MovePartitions {
    type Plan = PartitionsPlan;

    async fn plan(self, cx: &Context) -> Result<PartitionsPlan> {
        let (stack, store, partitioned) = open_partitions(cx, &self.url).await?;
        refuse_read_only(cx, &stack)?;
        // Until the first move, programs can still use the first store alone.
        if !stack.key_prefix().is_empty()
            && partitioned.partitions().await?.iter().all(|range| range.store == 0)
        {
            check_has_all_keys(&stack).await?;
        }
        let stores = partitioned.stores().len();
        let options = match self.target {
            Some((partitions, to)) if to < stores => MoveOptions::to_store(partitions, to),
            Some(_) => {
                return Err(Error::invalid_input(format!(
                    "there are {stores} stores; --to is the number of one"
                )));
            }
            None => MoveOptions::balance(),
        };
        let (options, recovery) =
            (options.accept_table(self.accept_table), self.accept_table.then_some(self.skip_ids));
        Ok(PartitionsPlan { stack, store, partitioned, options, recovery })
    }
}

#[async_trait(?Send)]
impl Plan for PartitionsPlan {
    type Report = MoveStats;

    fn steps(&self, mode: Mode) -> Vec<String> {
        Vec::from_iter(self.recovery.filter(|_| mode.is_dry_run()).and_then(SkipIds::step))
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, MoveStats>) -> Result<()> {
        if !cx.is_dry_run() {
            cx.note("this takes about a minute, and longer for many values");
        }
        emit(run_moves(cx, &self.partitioned, self.options).await?);
        if self.recovery.is_some() {
            cx.warn(
                "the keys of a restored store lack all writes since its backup; if the replaced store still \
                 exists, keep it and read them by its own URL",
            );
        }
        if self.partitioned.partitions().await?.iter().any(|range| range.leaves_marks) {
            cx.note(UNFINISHED_MOVE);
        }
        let Some(skip_ids) = self.recovery.filter(|_| !cx.is_dry_run()) else { return Ok(()) };
        adopt_recovered(&self.store).await?;
        skip_ids.raise_in(cx, &self.stack).await
    }
}

/// Opens the stack at `url`. Returns it with its store, and with the one partitioned store in it.
pub async fn open_partitions(cx: &Context, url: &str) -> Result<(Stack, Store, PartitionedStore)> {
    let stack = Stack::from_url(url)?;
    let opened = cx.register_complete(stack.open_existing().await?)?;
    let Ok([partitioned]) = <[_; 1]>::try_from(opened.partitioned) else {
        let message = format!("{url} does not have one partitioned store; see leasehold partitions --help");
        return Err(Error::invalid_input(message));
    };
    Ok((stack, opened.store, partitioned))
}

/// Continues the interrupted moves, and performs those of `options`.
pub(crate) async fn run_moves(
    cx: &Context,
    partitioned: &PartitionedStore,
    options: MoveOptions,
) -> Result<MoveStats> {
    let progress = || {
        let MoveStats { copied, deleted, deleted_marks, .. } = partitioned.progress();
        Progress::Keys(copied + deleted + deleted_marks, "values copied or deleted")
    };
    cx.track(partitioned.run_moves(options.dry_run(cx.is_dry_run())), progress).await
}

impl Report for MoveStats {
    fn summary(&self, mode: Mode) -> Summary {
        let Self { copied, deleted, kept: trashed, expired, deleted_marks, postponed, .. } = *self;
        let json = json!({
            "copied": copied,
            "deleted": deleted,
            "kept": trashed,
            "expired": expired,
            "deleted_marks": deleted_marks,
            "postponed": postponed,
            "dry_run": mode.is_dry_run(),
        });
        let verb = mode.pick("deleted", "would delete");
        let partitions = count(postponed as u64, "partition is", "partitions are");
        let note = format!("{partitions} not moved, because the last move was less than 24 hours ago");
        let trash = format!("kept {trashed} of them in the trash for a week; see leasehold partitions kept");
        Summary::new(json)
            .line(format!("{} {}", mode.pick("moved", "would move"), values(copied)))
            .line_if(deleted > 0, format!("{verb} {} from former stores", values(deleted)))
            .line_if(trashed > 0, trash)
            .line_if(expired > 0, format!("{verb} {} that were in the trash for a week", values(expired)))
            .line_if(deleted_marks > 0, format!("{verb} the tombstones of {}", keys(deleted_marks)))
            .message_if(postponed > 0, Severity::Note, note)
    }
}
