//! Changes which keys every region writes.

use leasehold_composites::{GeoPatternChange, MirrorOptions, MirrorStats};
use leasehold_core::{Error, Result, async_trait};
use leasehold_stack::{CopiedStores, Job, Stack, check_job};
use serde_json::json;

use super::{
    members::{open_members, with_stand_ins},
    sync::sync,
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Severity, Summary, stores::roles::refuse_read_only,
    text::keys,
};

/// The operation of `leasehold geo set-patterns`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct SetPatterns {
    pub url: String,
    pub allow_removal: bool,
}

/// The plan of [`SetPatterns`].
pub struct PatternsPlan {
    change: GeoPatternChange,
    allow_removal: bool,
}

/// The result of [`SetPatterns`].
#[derive(Debug)]
pub struct ChangedPatterns {
    /// The number of keys that become writable in every region.
    pub added: u64,
    /// The number of keys that receive a primary.
    pub removed: u64,
    /// The sync after the change, unless this was a dry run.
    pub sync: Option<MirrorStats>,
}

#[async_trait(?Send)]
impl Operation for SetPatterns {
    type Plan = PatternsPlan;

    async fn plan(self, cx: &Context) -> Result<PatternsPlan> {
        let stack = Stack::from_url(&self.url)?;
        refuse_read_only(cx, &stack)?;
        let stores = with_stand_ins(&open_members(cx, &stack, |_| false, cx.mode()).await?);
        check_job(&stack, Job::Move).await?;
        let Ok(CopiedStores::Geo(geo)) = stack.copied_stores(&stores) else {
            return Err(Error::invalid_input(
                "the store has no regions; use the stack file that has `regions`",
            ));
        };
        Ok(PatternsPlan { change: geo.plan_patterns().await?, allow_removal: self.allow_removal })
    }
}

#[async_trait(?Send)]
impl Plan for PatternsPlan {
    type Report = ChangedPatterns;

    fn steps(&self, _: Mode) -> Vec<String> {
        let (added, removed) = (keys(self.change.added), keys(self.change.removed));
        vec![format!("make {added} writable in every region, and give {removed} a primary")]
    }

    async fn execute(self, cx: &Context, emit: Emit<'_, ChangedPatterns>) -> Result<()> {
        let mut report =
            ChangedPatterns { added: self.change.added, removed: self.change.removed, sync: None };
        if report.removed > 0 && !self.allow_removal {
            return Err(Error::invalid_input(
                "the stack file lacks a pattern that has keys, so nothing was changed; compare it with those of the \
                 other regions, and add --allow-removal if the pattern is meant to go",
            ));
        }
        if !cx.is_dry_run() {
            let regions = self.change.run().await?;
            report.sync = Some(sync(cx, &regions, MirrorOptions::default().keep_trash()).await?);
        }
        emit(report);
        Ok(())
    }
}

impl Report for ChangedPatterns {
    fn summary(&self, mode: Mode) -> Summary {
        Summary::new(json!({"added": self.added, "removed": self.removed, "dry_run": mode.is_dry_run()}))
            .followed_by("sync", self.sync.map(|sync| sync.summary(mode)))
            .message_if(
                !mode.is_dry_run(),
                Severity::Note,
                "start the programs of all regions with these patterns",
            )
    }
}
