//! The command `snapshot create`.

use clap::Args;
use indicatif::HumanBytes;
use leasehold::{
    Capability, OmittedNames, OpenStack, Stack, Store,
    adapter::is_loopback,
    safety::{Membership, check_outlasts},
    snapshots::{SnapshotProgress, SnapshotRepository},
    store_url::StoreUrl,
};

use super::{
    check_may_write, has_unfinished_restore, list::snapshot_json, may_lack_cold_data,
    place::check_not_inside, require_complete, run_with_progress,
};
use crate::{
    atomic,
    data::destination,
    exit::{CliError, EXIT_USAGE},
    geo::{merge_regions, warn_of_conflicts},
    log, node_name, opened_stores, output, routes, store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Writers do not have to stop. Each value in the snapshot is one that its key had while the command \
ran. So the snapshot can contain a part of a transaction that ran at the same time.

Ids, counters and the locations of shard data are saved. Locks and the other records of clusters are \
not, because an old state of them must never return.

Exits with 2 for a part of a combined store that lacks values, the old store of a migration, or a \
repository.

Exits with 4 if a value cannot be read or needs a layer that is missing, or the store has files or \
objects that are not keys. The snapshot is then stored as incomplete: restore does not choose it, \
and prune does not count it. Also exits with 4 if a route hides keys.")]
pub(super) struct CreateArgs {
    /// The store for the snapshots; create it first, with `leasehold init REPOSITORY`
    repository: String,
    /// The name of the store in the list of snapshots [default: its URL, and the name of this
    /// machine if the store is on it]. Stores that are read-only need different names
    #[arg(long)]
    name: Option<String>,
    /// Continue the last snapshot that was interrupted, or create a new one if there is none
    #[arg(long)]
    resume: bool,
    /// Also copy the values that have not changed since the last snapshot
    #[arg(long, conflicts_with = "resume")]
    full: bool,
    /// Leave out files and objects whose names are not keys, and keys that a route hides, and still
    /// succeed with a complete snapshot
    #[arg(long)]
    skip_foreign: bool,
    // This has no effect. Released scripts can pass it.
    #[arg(long, hide = true)]
    change_encoding: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl CreateArgs {
    pub(super) async fn run(self, url: &str) -> Result<u8, CliError> {
        // Old values from a replica or a cache would replace the last good snapshot.
        let stack = Stack::from_url(url)?.without_replica_reads();
        // The timer may be a leftover of a cancelled migration, or of a detached store.
        Box::pin(destination::refuse_uncombined(&stack)).await?;
        let opened = opened_stores::add(stack.open_existing().await?);
        let OpenStack { store: source, mirrors, levels, .. } = opened;
        let repository_stack = store::shared(&self.repository)?;
        check_not_inside(&stack, &repository_stack)?;
        let repository = store::open_existing(&self.repository).await?;
        check_may_write(&self.repository).await?;
        check_outlasts(&repository, &source)?;
        if levels.len() > 1 {
            // An interrupted command or a preview can leave an outdated marker.
            _ = Box::pin(Membership::update_marker(&source)).await;
            Box::pin(check_below_layers(&stack)).await?;
        }
        if store::has_server(&stack) && !source.capabilities().supports(Capability::Linearizable) {
            output::print_error(
                "warning: the server reads a cache or a replica, so the snapshot can have old values; save the store \
                 through the stack file of the server",
            );
        }
        if stack.encrypts() && !repository_stack.encrypts() {
            destination::warn_of_plain_text(&repository.to_string());
        }
        let (repository, progress) = (SnapshotRepository::new(repository)?, SnapshotProgress::default());
        let name = name_of(&stack, &source);
        let mut create = repository
            .create(&source)
            .default_name(name)
            .allow_incomplete()
            .progress(&progress)
            .log_opener(&log::opener());
        // The library sees neither below the layers, nor a change of the underlying stores.
        if levels.len() > 1 || !stack.members().is_empty() {
            let is_unfilled =
                !stack.key_prefix().is_empty() && Box::pin(has_unfinished_restore(&stack)).await;
            let stack = stack.clone().without_writes();
            create = create.reopen(move || {
                let stack = stack.clone();
                Box::pin(async move {
                    match is_unfilled {
                        true => {
                            Err(leasehold::Error::invalid_input("a restore into the store has not ended"))
                        }
                        false => check_below_layers(&stack).await,
                    }
                })
            });
        }
        if let Some(name) = self.name {
            create = create.source_name(name);
        }
        if self.skip_foreign {
            create = create.count_omitted(&OmittedNames::default());
        }
        if self.resume {
            create = create.resume();
        }
        if self.full || Box::pin(may_lack_cold_data(&repository_stack)).await? {
            create = create.full();
        }
        merge_regions(&stack).await;
        let created = run_with_progress(create.into_future(), &progress, None).await;
        let can_continue = created.as_ref().is_err_and(|error| error.code != EXIT_USAGE);
        if can_continue && repository.unfinished().await.is_ok_and(|unfinished| !unfinished.is_empty()) {
            output::print_note("the snapshot is not complete; continue it with --resume");
        }
        let snapshot = created?;
        if snapshot.omitted > 0 {
            output::print_note(&format!(
                "skipped {} without a valid key",
                output::count(snapshot.omitted, "file or object", "files or objects")
            ));
        }
        if snapshot.values == 0 && snapshot.is_complete() && !store::is_used(&source).await? {
            output::print_error("warning: the store has no values; check its URL");
        }
        for layer in snapshot.undecoded_layers() {
            output::print_error(&format!(
                "warning: values were saved as the layer {layer} has stored them, so they must be restored without \
                 it; to save them decoded, use the stack file that has this layer"
            ));
        }
        if stack.has_atomic() || atomic::is_used(&source).await {
            output::print_error(
                "warning: keys were read one by one, so the snapshot cannot promise whole transactions; for that, \
                 stop all writers while you create it",
            );
        }
        if self.json {
            output::print_json(&snapshot_json(&snapshot))?;
        } else {
            let (size, new) = (HumanBytes(snapshot.bytes), HumanBytes(snapshot.new_bytes));
            let (id, values) = (&snapshot.id, output::values(snapshot.values));
            output::print_line(&format!("{id}  {values}, {size}, of which {new} are new"))?;
        }
        warn_of_conflicts(&mirrors).await;
        require_complete(&snapshot)?;
        repository.check_catalog().await?;
        store::check_still_in_use(&self.repository).await?;
        routes::check_hidden_keys(&stack, self.skip_foreign).await?;
        Ok(0)
    }
}

/// Opens the store below the layers, which can hide its role, and checks that it has all values.
async fn check_below_layers(stack: &Stack) -> leasehold::Result<()> {
    SnapshotRepository::check_source(&stack.below_all_layers().open_as_member().await?.store).await
}

/// Returns the default name of `source` in its snapshots.
pub(crate) fn name_of(stack: &Stack, source: &Store) -> String {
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
