//! Checks that snapshots have all their data, and records the damage.

use leasehold_core::{Result, async_trait};
use leasehold_snapshots::{AffectedKeys, Snapshot, SnapshotProgress, SnapshotRepository};
use leasehold_stack::{Job, Stack, check_job};
use serde_json::json;

use super::{
    repository::{may_lack_cold_data, name_keys, open_repository, require_complete, run_with_progress},
    select,
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Summary,
    error::{failed, is_failure},
    explain,
    stores::{shape::has_server, standing::StoredRole},
    text::count,
};

/// The operation of `leasehold snapshot verify`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct VerifySnapshots {
    pub url: Option<String>,
    pub repository: String,
    pub snapshot: Option<String>,
    pub name: Option<String>,
    pub no_read: bool,
}

/// The plan of [`VerifySnapshots`]. It has no dry run.
pub struct VerifyPlan {
    stack: Stack,
    repository: SnapshotRepository,
    snapshots: Vec<Snapshot>,
    read: bool,
}

/// The result of [`VerifySnapshots`] for one snapshot.
#[derive(Debug)]
pub struct VerifiedSnapshot {
    /// The snapshot, with the damage that was found.
    pub snapshot: Snapshot,
    /// The keys whose data is lost or damaged.
    pub damaged: AffectedKeys,
    was_read: bool,
}

#[async_trait(?Send)]
impl Operation for VerifySnapshots {
    type Plan = VerifyPlan;

    async fn plan(self, cx: &Context) -> Result<VerifyPlan> {
        let repository = open_repository(cx, &self.repository).await?;
        let store = self.url.and_then(|url| Stack::from_url(&url).ok()).map(Stack::without_writes);
        let snapshots = match &self.snapshot {
            Some(id) => vec![select::by_id(&repository, id).await?],
            None => {
                let name = self.name.as_deref();
                select::for_verify(cx, select::read_series(&repository, name).await?, store.as_ref(), name)
                    .await?
            }
        };
        let stack = Stack::from_url(&self.repository)?;
        let read = !self.no_read || may_lack_cold_data(&stack).await?;
        Ok(VerifyPlan { stack, repository, snapshots, read })
    }
}

#[async_trait(?Send)]
impl Plan for VerifyPlan {
    type Report = VerifiedSnapshot;

    async fn execute(self, cx: &Context, emit: Emit<'_, VerifiedSnapshot>) -> Result<()> {
        let mut failure = None;
        for snapshot in &self.snapshots {
            match self.verify(cx, snapshot.clone(), emit).await {
                // Damage in one snapshot must not hide that in the next.
                Err(error) if is_failure(&error) => {
                    _ = failure.replace(error).inspect(|it| cx.notice(&explain(it)))
                }
                result => result?,
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

impl VerifyPlan {
    async fn verify(
        &self,
        cx: &Context,
        mut snapshot: Snapshot,
        emit: Emit<'_, VerifiedSnapshot>,
    ) -> Result<()> {
        let progress = SnapshotProgress::default();
        let damaged = match self.read {
            true => {
                let verify = self.repository.verify_checksums(&snapshot, &progress);
                run_with_progress(cx, verify, &progress, Some(snapshot.bytes)).await?
            }
            false => self.repository.verify(&snapshot).await?,
        };
        // Only a read can show that data is intact again which an earlier read has found damaged.
        if damaged.count() > snapshot.missing.damaged
            || self.read && damaged.count() < snapshot.missing.damaged
        {
            snapshot.missing.damaged = damaged.count();
            let record = async {
                check_job(&self.stack, Job::Snapshots).await?;
                self.repository.record_damage(&snapshot, &damaged).await
            };
            if let Err(error) = record.await {
                cx.warn(&format!("the result was not stored: {}", explain(&error)));
            }
        }
        let result = match damaged.count() {
            0 => require_complete(&snapshot),
            number => {
                let (values, keys) = (count(number, "value is", "values are"), name_keys(&damaged));
                let (id, next_step) = (&snapshot.id, self.next_step().await);
                Err(failed(format!("in snapshot {id}, {values} damaged: {keys}; {next_step}")))
            }
        };
        if result.is_ok() && !self.read && has_server(&self.stack) {
            cx.note("not checked: the cold values behind a server, if it has any; leave out --no-read");
        }
        emit(VerifiedSnapshot { snapshot, damaged, was_read: self.read });
        result
    }

    /// Returns the advice for a damaged snapshot.
    async fn next_step(&self) -> String {
        if let Ok(StoredRole { store, membership: Ok(Some(member)) }) = StoredRole::find(&self.stack).await
            && !member.has_all_values()
        {
            return format!("{store} is only {member}, so first verify the stack file of the repository");
        }
        let opened = self.stack.clone().without_writes().open_as_member().await;
        String::from(match opened.is_ok_and(|opened| !opened.mirrors.is_empty()) {
            true => {
                "if a replica has the data, `leasehold mirror verify --heal` returns it; then verify each \
                 incomplete snapshot, or create another snapshot"
            }
            false => "create another snapshot",
        })
    }
}

impl Report for VerifiedSnapshot {
    fn summary(&self, _: Mode) -> Summary {
        let (Snapshot { id, values, .. }, complete) = (&self.snapshot, self.snapshot.is_complete());
        let state = if self.was_read { "intact" } else { "present, but not read" };
        Summary::new(
            json!({"id": id, "values": values, "damaged": self.damaged.count(), "complete": complete}),
        )
        .line_if(complete, format!("{id}  {} {state}", count(*values, "value is", "values are")))
    }
}
