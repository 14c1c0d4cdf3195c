//! Compares a primary with its replicas, and repairs differences.

use leasehold_composites::{CopyStatus, MirrorCheck};
use leasehold_core::{Result, async_trait};
use serde_json::json;

use super::sync::{SyncMirrors, SyncPlan, describe_omitted, note_trash};
use crate::{
    Context, Emit, Mode, Operation, Plan, Progress, Report, Severity, Status, Summary,
    text::{keys, rfc3339},
};

/// The operation of `leasehold mirror verify`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct VerifyMirrors {
    pub sync: SyncMirrors,
    pub contents: bool,
    pub heal: bool,
}

/// The plan of [`VerifyMirrors`].
pub struct ComparisonPlan {
    sync: SyncPlan,
    contents: bool,
    heal: bool,
}

#[async_trait(?Send)]
impl Operation for VerifyMirrors {
    type Plan = ComparisonPlan;

    async fn plan(self, cx: &Context) -> Result<ComparisonPlan> {
        let sync = if self.heal { self.sync.plan(cx).await? } else { self.sync.open(cx).await? };
        Ok(ComparisonPlan { sync, contents: self.contents, heal: self.heal })
    }
}

#[async_trait(?Send)]
impl Plan for ComparisonPlan {
    type Report = MirrorCheck;

    async fn execute(self, cx: &Context, emit: Emit<'_, MirrorCheck>) -> Result<()> {
        let SyncPlan { opened, options, .. } = &self.sync;
        for mirror in &opened.mirrors {
            let compare = async {
                match (self.contents, self.heal) {
                    (_, true) => mirror.heal_with(cx.mode().pick(*options, options.dry_run())).await,
                    (true, false) => mirror.verify_contents().await,
                    (false, false) => mirror.verify().await,
                }
            };
            let result =
                cx.track(compare, || Progress::Text(describe(&mirror.check_progress(), cx.mode()))).await;
            note_trash(cx, mirror.check_progress().kept);
            let has_differences = result.as_ref().is_ok_and(|check| check.different > check.healed);
            emit(result?);
            if self.heal && !cx.is_dry_run() && has_differences {
                cx.note(
                    "if a value is damaged in the primary, read it in a replica, through the same \
                     layers, and write it again",
                );
            }
        }
        self.sync.finish(cx).await
    }
}

impl Report for MirrorCheck {
    fn summary(&self, mode: Mode) -> Summary {
        let keys = Vec::from_iter(self.keys.iter().map(|key| key.as_str().to_owned()));
        let json = json!({
            "compared": self.compared,
            "different": self.different,
            "healed": self.healed,
            "keys": keys,
            "deleted": self.deleted,
            "kept": self.kept,
            "omitted": self.omitted,
            "dry_run": mode.is_dry_run(),
        });
        Summary::new(json)
            .lines(keys)
            .messages(Severity::Hint, [describe(self, mode)])
            .problems(describe_omitted(self.omitted))
            .status_if(remaining(self, mode) > 0, Status::Failed)
    }
}

impl Report for CopyStatus {
    fn summary(&self, _: Mode) -> Summary {
        let (last_pass, error) = (self.last_pass.map(rfc3339), self.error.as_ref().map(ToString::to_string));
        let json = json!({
            "home": self.home,
            "copy": self.copy,
            "last_pass": last_pass,
            "error": error,
            "complete": self.is_complete(),
            "missed": self.missed,
            "failed": self.failed,
            "omitted": self.omitted,
        });
        let state = match (&error, &self.missed, last_pass) {
            (Some(_), ..) => "not following the primary".to_owned(),
            (_, Some(missed), _) => format!("incomplete: {missed}"),
            (.., Some(time)) => format!("complete {time}"),
            (.., None) => "never complete".to_owned(),
        };
        Summary::new(json)
            .line(format!("{} -> {}  {state}", self.home, self.copy))
            .status_if(error.is_some() || self.missed.is_some(), Status::Failed)
    }
}

fn describe(check: &MirrorCheck, mode: Mode) -> String {
    let would = if mode.is_dry_run() { "would be " } else { "" };
    let (compared, repaired) = (keys(check.compared), check.healed - check.deleted);
    let mut text =
        format!("compared {compared}: {} different, {repaired} {would}repaired", remaining(check, mode));
    if check.deleted > 0 {
        text += &format!(", {} {would}deleted", check.deleted);
    }
    text
}

/// Returns the number of keys that still differ.
fn remaining(check: &MirrorCheck, mode: Mode) -> u64 {
    if mode.is_dry_run() { check.different } else { check.different - check.healed }
}
