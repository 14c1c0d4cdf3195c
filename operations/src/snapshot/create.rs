//! Saves the values of a store that have changed since its last snapshot.

use std::future::ready;

use futures_util::StreamExt;
use leasehold_composites::MirrorStore;
use leasehold_core::{
    Capability, Error, OmittedNames, Result, Store, async_trait, is_loopback,
    safety::{Membership, check_outlasts},
    store_url::StoreUrl,
};
use leasehold_snapshots::{CreateSnapshot, Snapshot, SnapshotProgress, SnapshotRepository};
use leasehold_stack::{Level, OpenStack, Stack, exposes, refuse_plain_text};

use super::{
    place::check_not_inside,
    repository::{check_may_write, may_lack_cold_data, require_complete, run_with_progress, snapshot_json},
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Summary,
    error::is_refusal,
    logs::addresses::opener,
    node_name,
    stores::{
        destination::try_merge_regions,
        open::{open_existing, shared_stack},
        roles::{check_hidden_keys, check_still_in_use, refuse_uncombined},
        shape::has_server,
        traces::{has_unfinished_restore, is_used, uses_atomic},
    },
    text::{count, size, values},
};

/// The operation of `leasehold snapshot create`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct Save {
    pub url: String,
    pub repository: String,
    pub name: Option<String>,
    pub resume: bool,
    pub full: bool,
    pub skip_foreign: bool,
}

/// The plan of [`Save`]. It has no dry run.
pub struct SavePlan {
    request: Save,
    stack: Stack,
    source: OpenStack,
    repository: SnapshotRepository,
}

#[async_trait(?Send)]
impl Operation for Save {
    type Plan = SavePlan;

    async fn plan(self, cx: &Context) -> Result<SavePlan> {
        // Old values from a replica or a cache would replace the last good snapshot.
        let stack = Stack::from_url(&self.url)?.without_replica_reads();
        // The timer may be a leftover of a cancelled migration, or of a detached store.
        refuse_uncombined(&stack).await?;
        let source = cx.register(stack.open_existing().await?);
        let repository_stack = shared_stack(&self.repository)?;
        check_not_inside(&stack, &repository_stack)?;
        let repository = open_existing(cx, &self.repository).await?;
        check_may_write(&self.repository).await?;
        check_outlasts(&repository, &source.store)?;
        if source.levels.len() > 1 {
            // The marker shows the role below the layers. An interrupted command or a preview can
            // leave one of a role that has ended, which the next check would refuse.
            _ = Membership::update_marker(&source.store).await;
            check_below_layers(&stack).await?;
        }
        if has_server(&stack) && !source.store.capabilities().supports(Capability::Linearizable) {
            cx.warn(
                "the server reads a cache or a replica, so the snapshot can have old values; save the store \
                 through the stack file of the server",
            );
        }
        // The check below names the step for a stack file.
        let repository = SnapshotRepository::new(repository.allow_plain_text())?;
        let name = self.name.clone().unwrap_or_else(|| name_of(&stack, &source.store));
        // A refusal would stop the backups that an earlier release has started.
        if exposes(&stack, &repository_stack).await
            && !repository.has_plain_text(&source.store, &name).await?
        {
            return Err(refuse_plain_text(&repository_stack));
        }
        let full = self.full || may_lack_cold_data(&repository_stack).await?;
        Ok(SavePlan { request: Self { full, ..self }, stack, source, repository })
    }
}

#[async_trait(?Send)]
impl Plan for SavePlan {
    type Report = Snapshot;

    async fn execute(self, cx: &Context, emit: Emit<'_, Snapshot>) -> Result<()> {
        let Self { request, stack, source, repository } = &self;
        let progress = SnapshotProgress::default();
        let create = self.configure().await.progress(&progress);
        try_merge_regions(cx, stack).await;
        let created = run_with_progress(cx, create.into_future(), &progress, None).await;
        let can_continue = created.as_ref().is_err_and(|error| !is_refusal(error));
        if can_continue && repository.unfinished().await.is_ok_and(|unfinished| !unfinished.is_empty()) {
            cx.note("the snapshot is not complete; continue it with --resume");
        }
        let snapshot = created?;
        self.warn_of_limits(cx, &snapshot).await?;
        emit(snapshot.clone());
        warn_of_conflicts(cx, &source.mirrors).await;
        require_complete(&snapshot)?;
        repository.check_catalog().await?;
        check_still_in_use(&request.repository).await?;
        check_hidden_keys(cx, stack, request.skip_foreign).await
    }
}

impl SavePlan {
    async fn configure(&self) -> CreateSnapshot {
        let Self { request, stack, source, repository } = self;
        let name = name_of(stack, &source.store);
        let mut create =
            repository.create(&source.store).default_name(name).allow_incomplete().log_opener(&opener());
        // The open store would not show that it was migrated or divided during the snapshot.
        if source.levels.len() > 1 || !stack.members().is_empty() {
            let is_unfilled = !stack.key_prefix().is_empty() && has_unfinished_restore(stack).await;
            let stack = stack.clone().without_writes();
            create = create.reopen(move || {
                let stack = stack.clone();
                Box::pin(async move {
                    match is_unfilled {
                        true => Err(Error::invalid_input("a restore into the store has not ended")),
                        false => check_below_layers(&stack).await,
                    }
                })
            });
        }
        if let Some(name) = &request.name {
            create = create.source_name(name);
        }
        if request.skip_foreign {
            create = create.count_omitted(&OmittedNames::default());
        }
        let create = if request.resume { create.resume() } else { create };
        if request.full { create.full() } else { create }
    }

    async fn warn_of_limits(&self, cx: &Context, snapshot: &Snapshot) -> Result<()> {
        if snapshot.omitted > 0 {
            let names = count(snapshot.omitted, "file or object", "files or objects");
            cx.note(&format!("skipped {names} without a valid key"));
        }
        if snapshot.values == 0 && snapshot.is_complete() && !is_used(&self.source.store).await? {
            cx.warn("the store has no values; check its URL");
        }
        for layer in snapshot.undecoded_layers() {
            cx.warn(&format!(
                "values were saved as the layer {layer} has stored them, so they must be restored without it; to \
                 save them decoded, use the stack file that has this layer"
            ));
        }
        // The layer `read-only` hides the transactions that other programs use.
        let has_transactions = |level: &Level| level.capabilities.supports(Capability::AtomicBatch);
        if !snapshot.is_point_in_time
            && (self.source.levels.iter().any(has_transactions)
                || self.stack.has_atomic()
                || uses_atomic(&self.source.store).await)
        {
            cx.warn(
                "keys were read one by one, so the snapshot cannot promise whole transactions; for that, stop all \
                 writers while you create it",
            );
        }
        Ok(())
    }
}

impl Report for Snapshot {
    fn summary(&self, _: Mode) -> Summary {
        let (saved, all, new) = (values(self.values), size(self.bytes), size(self.new_bytes));
        Summary::new(snapshot_json(self)).line(format!("{}  {saved}, {all}, of which {new} are new", self.id))
    }
}

/// Warns if `stores` have values that a backup lacks, because no read returns them.
async fn warn_of_conflicts(cx: &Context, stores: &[MirrorStore]) {
    for store in stores {
        // The backup itself reports records that cannot be read.
        let conflicts = store.conflicts("").filter(|result| ready(result.is_ok()));
        let keys = conflicts.count().await as u64;
        if keys > 0 {
            let keys = count(keys, "key has", "keys have");
            cx.warn(&format!(
                "{keys} a conflict, and only the current values are saved; see leasehold geo conflicts"
            ));
        }
    }
}

/// Opens the store below the layers, which can hide its role, and checks that it has all values.
async fn check_below_layers(stack: &Stack) -> Result<()> {
    SnapshotRepository::check_source(&stack.below_all_layers().open_as_member().await?.store).await
}

/// Returns the default name of `source` in its snapshots.
pub(super) fn name_of(stack: &Stack, source: &Store) -> String {
    // Several machines can have a store at the same path.
    match stack.stores().into_iter().any(is_on_this_machine) {
        true => format!("{source} on {}", node_name::host()),
        false => source.to_string(),
    }
}

/// Returns `true` if the URL has another meaning on another machine.
fn is_on_this_machine(url: &str) -> bool {
    !url.contains("://") || StoreUrl(url).hosts().split(',').next().is_some_and(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_of_this_machine_are_recognized() {
        for url in [
            "fs:/data",
            "./data",
            "sqlite:/var/app.db",
            "etcd://localhost",
            "postgres://a@127.0.0.1:5/b",
            "etcd://[::1]",
        ] {
            assert!(is_on_this_machine(url), "{url}");
        }
        for url in
            ["s3://bucket/a?endpoint=http://localhost", "etcd://a.example:1,localhost", "leasehold://a"]
        {
            assert!(!is_on_this_machine(url), "{url}");
        }
    }
}
