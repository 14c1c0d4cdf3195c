//! The command `adopt`: makes a clone of a store the original.

mod detach;
mod members;
mod moved;
mod older;
mod previous;
mod records;
mod shared;
mod unfinished;

use clap::Args;
use leasehold::{
    OpenStack, Stack, Store,
    layers::MoveOptions,
    log::Log,
    safety::{Frame, Identity, Membership, Role, SNAPSHOT_HISTORY},
};
use serde_json::json;

pub(crate) use self::{
    detach::{DetachArgs, run_detach},
    members::inner_first,
    moved::follow_move,
    previous::{check_is_lost, is_other_user},
    records::warn_of_cloned_namespaces,
    shared::{check_cold_is_lost, check_follower, is_partial_clone, refuse_cloned_follower},
    unfinished::Adoption,
};
use self::{
    members::{accept_mixed_clones, refuse_empty, refuse_omitted_replica, refuse_read_only, renew_clone_ids},
    older::{check_ages, check_cold_values, refuse_outdated_clone, sync_older},
    records::Records,
    shared::{check_shared, find_later_write, print_takeovers, record_cold_names},
};
use crate::{
    data::destination::refuse_uncombined,
    exit::CliError,
    ids::SkipIds,
    log::check_all_logs,
    opened_stores, output,
    snapshot::has_original,
    store::{is_clone, is_trial, require_url},
};

#[derive(Args, Debug)]
struct CopyArgs {
    /// The store or its stack file, instead of --store
    #[arg(value_name = "STORE")]
    url: Option<String>,
    /// Print the plan, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
A clone of a store deletes and overwrites nothing in the stores that it shares with its original, \
such as a cold store. Adopt it if it has replaced the original, as after a move to another disk. \
Stop all processes of the original first. To use both, see `leasehold detach`.

The command refuses to take over a shared store while the previous original exists. After a move, \
rename the old directory first, or use --force. Keep it until `leasehold check` succeeds.

Afterwards, the stores in the stack file refuse all other clones of each other. So you can also \
adopt a clone of all stores of a tiered store or a mirror, and continue to use the original.

The original may have allocated ids after the clone was made, so all sequences and counters skip \
some. If it was stopped before, --skip-ids 0 prevents that. The store starts a new history of \
snapshots, and those of the original stay.

Example:
  leasehold adopt stack.toml")]
pub(crate) struct AdoptArgs {
    #[command(flatten)]
    copy: CopyArgs,
    /// Adopt a clone that lacks later syncs or tier runs, or keys of a replica
    ///
    /// The values of later syncs or runs are deleted after the grace period. To receive them
    /// instead, run `leasehold tier recover` or `leasehold mirror restore`.
    ///
    /// It also accepts a store from a backup that is older than the last `adopt`. Check all URLs
    /// first, because another stack file that names one of the stores is refused afterwards.
    #[arg(long)]
    accept_older: bool,
    // This has no effect. Released scripts can pass it.
    #[arg(long, hide = true)]
    trust_clock: bool,
    /// Take over shared stores although the original may exist; it never works with them again
    ///
    /// Routes, partitions, regions and migrations need it if only some of their stores are clones.
    /// A clone with block stores always needs it.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    skip_ids: SkipIds,
}

pub(crate) async fn run_adopt(arguments: AdoptArgs, url: Option<String>) -> Result<u8, CliError> {
    let AdoptArgs { copy, accept_older, force, skip_ids, .. } = arguments;
    let CopyArgs { url: own_url, dry_run, json } = copy;
    let stack = Stack::from_url(&require_url(own_url.or(url))?)?;
    refuse_read_only(&stack)?;
    Box::pin(refuse_empty(&stack)).await?;
    Box::pin(refuse_uncombined(&stack)).await?;
    let adoption = Box::pin(Adoption::read(&stack)).await;
    let may_take_over = force || adoption.as_ref().is_some_and(|adoption| adoption.is_unfinished);
    if !may_take_over {
        Box::pin(refuse_omitted_replica(&stack)).await?;
    }
    // Accepting stores of different clones already locks the original out.
    let shared = if accept_older { Box::pin(check_shared(&stack, may_take_over)).await? } else { Vec::new() };
    if accept_older && Box::pin(accept_mixed_clones(&stack, may_take_over, dry_run)).await? && dry_run {
        // The stack does not open yet, so the rest of the plan is unknown.
        match json {
            true => output::print_json(
                &json!({"copies": [], "shared": shared, "is_older": true, "dry_run": true}),
            )?,
            false => {
                print_takeovers(&shared)?;
                output::print_line("plan: combine stores of different clones\nnothing was changed")?
            }
        };
        return Ok(0);
    }
    let opened = opened_stores::add_complete(stack.open_as_member().await?)?;
    refuse_member(&stack, &opened.store).await?;
    // Without the layer of the id, no option helps.
    Identity::read(&opened.store).await?;
    skip_ids.check(&opened.store, None).await?;
    let Records { copied_origins, logs, .. } = Records::find(&opened.store).await?;
    let is_older = Box::pin(check_ages(&opened, &logs, accept_older)).await?;
    let shared = Box::pin(check_shared(&stack, may_take_over)).await?;
    if !logs.is_empty() && !force {
        Box::pin(check_may_take_blocks(&stack)).await?;
        // An original that is not found may have moved, or may be on another machine.
        if !copied_origins.is_empty() || Identity::is_clone(&opened.store).await? {
            return Err(CliError::usage(format!(
                "log {:?} has the same block stores as the original, whose messages a takeover can delete, so \
                 nothing was changed; for staging, restore a snapshot instead; if this store has replaced the \
                 original permanently, use --force",
                logs[0].name()
            )));
        }
    }
    let has_clone = is_clone(&stack, &opened.store).await?;
    let lacks_writes = match Box::pin(find_later_write(&opened, &shared, has_clone)).await? {
        Some(refusal) if !accept_older => return Err(refusal),
        refusal => refusal.is_some(),
    };
    if !accept_older && !shared.is_empty() {
        Box::pin(refuse_outdated_clone(&stack, &opened)).await?;
    }
    if has_clone && Box::pin(has_original(&stack)).await {
        output::print_note(
            "the original still exists; if this store replaces it, rename it, so that no old program or backup job \
             continues there",
        );
    }
    if !dry_run {
        if let Some(adoption) = &adoption {
            adoption.begin().await?;
        }
        Box::pin(renew_clone_ids(&stack)).await?;
    }
    let mut copies = Vec::new();
    for store in own_stores(&stack).await? {
        let identity = Identity::read(&store).await?;
        copies.extend(identity.is_copy().then(|| store.to_string()));
        // For an original, this ends a contest with a clone that could not be recognised.
        if (identity.is_copy() || identity.id().is_some()) && !dry_run {
            Identity::adopt(&store).await?;
        }
    }
    if copies.is_empty() && !copied_origins.is_empty() {
        copies.push(opened.store.to_string());
    }
    if !dry_run {
        for (_, origin) in copied_origins {
            origin.record().await?;
        }
        Box::pin(take_over(&opened, &logs, accept_older)).await?;
        Box::pin(record_cold_names(&stack)).await?;
        // Also a clone that looks like its original must not continue the snapshots of that one.
        Identity::adopt(&opened.store).await?;
        // Writes after the last sync or run leave no trace, so only the operator can rule them out.
        let raised = match (is_older || lacks_writes) && !opened.mirrors.is_empty() {
            true => Box::pin(sync_older(&stack, skip_ids)).await,
            false => Box::pin(skip_ids.raise_in_clone(&stack)).await,
        };
        if let Some(adoption) = &adoption {
            adoption.end().await?;
        }
        for tiered in &opened.tiered {
            Box::pin(check_cold_values(tiered)).await?;
        }
        raised?;
        skip_ids.warn_of_other_namespaces(&stack).await;
        Box::pin(check_all_logs(&opened.store)).await?;
    }
    Box::pin(warn_of_cloned_namespaces(&opened.store)).await;
    if !dry_run && !stack.key_prefix().is_empty() && Box::pin(stack.has_copy()).await.unwrap_or(false) {
        output::print_error(
            "warning: the store around the namespace stays a clone; also run `leasehold adopt` without the layer \
             namespace",
        );
    }
    if copies.is_empty() && !has_clone && !accept_older {
        output::print_note(&format!(
            "{} is not known to be a clone; if it is meant for staging, check that these URLs and their symbolic \
             links do not lead to production",
            opened.store
        ));
    }
    if json {
        output::print_json(
            &json!({"copies": copies, "shared": shared, "is_older": accept_older, "dry_run": dry_run}),
        )?;
        return Ok(0);
    }
    for copy in &copies {
        output::print_line(&format!("plan: make the clone {copy} the original"))?;
    }
    print_takeovers(&shared)?;
    for log in &logs {
        output::print_line(&format!("plan: take over the block stores of the log {:?}", log.name()))?;
    }
    if is_older || lacks_writes {
        output::print_line("plan: delete the values of the later syncs or runs after the grace period")?;
    }
    let result = format!("done: {} is the original", opened.store);
    output::print_line(if dry_run { "nothing was changed" } else { &result })?;
    Ok(0)
}

/// Refuses a takeover of block stores by a clone whose original is seen.
pub(crate) async fn check_may_take_blocks(stack: &Stack) -> Result<(), CliError> {
    const SHARED: &str = "the same block stores";
    let store = open(stack).await?;
    let Records { copied_origins, logs, .. } = Records::find(&store).await?;
    // The store may have been adopted through another namespace, without these logs.
    for (folder, _) in copied_origins {
        Box::pin(stack.check_originals_are_gone(SHARED, true)).await?;
        if let Some((namespace, _)) = folder.split_once("/_cluster/") {
            Box::pin(stack.in_namespace(namespace).check_originals_are_gone(SHARED, true)).await?;
        }
    }
    Box::pin(stack.check_originals_are_gone(SHARED, false)).await?;
    for log in &logs {
        Box::pin(previous::check_owner_of_blocks(stack, &store, log)).await?;
    }
    Ok(())
}

/// Makes a recovered store the original, with a new history of snapshots.
///
/// The earlier snapshots can have the only copy of the values that the recovery has lost.
pub(crate) async fn adopt_recovered(store: &Store) -> Result<(), CliError> {
    // An underlying store is adopted with its combined store.
    let is_whole = Membership::read(store).await.is_ok_and(|member| member.is_none_or(|it| !it.is_current()));
    if is_whole && (Identity::is_clone(store).await.unwrap_or(false) || has_snapshots(store).await) {
        Identity::adopt(store).await?;
    }
    Ok(())
}

/// Returns `true` if `store` has a history of snapshots, and the layers of its backup job.
async fn has_snapshots(store: &Store) -> bool {
    store.head(SNAPSHOT_HISTORY).await.is_ok_and(|record| record.is_some())
        && Frame::is_foreign(store, SNAPSHOT_HISTORY).await.is_ok_and(|is_foreign| !is_foreign)
}

/// Names the next step after a recovery of `store`, if it is part of another combined store.
pub(crate) async fn note_outer_store(store: &Store) {
    let Ok(Some(member)) = Membership::read(store).await else { return };
    let command = match member.role() {
        _ if !member.is_current() => return,
        Role::Home | Role::Region(_) => "mirror restore --help`, because its replicas can have more values",
        Role::Copy(_) => {
            "maintain` with the outermost stack file; but if its primary is lost or outdated, first see `leasehold \
             mirror restore --help`"
        }
        _ => {
            "adopt --accept-older` with the outermost stack file; but if a mirror contains this store, see \
             `leasehold mirror restore --help`, because its replicas can have more values"
        }
    };
    output::print_note(&format!("the store is {member}; continue with `leasehold {command}"));
}

/// Refuses an underlying store. Only its combined store can lock the previous original out of the
/// others.
async fn refuse_member(stack: &Stack, store: &Store) -> Result<(), CliError> {
    let below_layers = open(&stack.below_all_layers()).await?;
    for store in [store, &below_layers] {
        // A record that was written through other layers belongs to the other of the two.
        if let Ok(Some(member)) = Membership::read_outermost(store).await
            && (member.is_current() || member.is_replaced())
            && !is_trial(store).await
        {
            return Err(CliError::usage(format!(
                "{store} is {member}, so nothing was changed; name the stack file that the programs use"
            )));
        }
    }
    Ok(())
}

/// Makes each shared store refuse all other clones from now on.
async fn take_over(opened: &OpenStack, logs: &[Log], accepts_older: bool) -> Result<(), CliError> {
    for tiered in &opened.tiered {
        tiered.adopt(accepts_older).await?;
    }
    for mirror in &opened.mirrors {
        mirror.adopt(accepts_older).await?;
    }
    for partitioned in &opened.partitioned {
        match accepts_older {
            true => _ = Box::pin(partitioned.run_moves(MoveOptions::default().accept_table(true))).await?,
            false => partitioned.checkpoint().await?,
        }
    }
    for log in logs {
        log.adopt_blocks().await?;
    }
    Ok(())
}

async fn open(stack: &Stack) -> Result<Store, CliError> {
    Ok(opened_stores::add(stack.open_as_member().await?).store)
}

/// Opens `stack` and its underlying stores at any depth.
///
/// A single cold store or replica needs no identity, so it is left out unless it counts as a clone.
async fn own_stores(stack: &Stack) -> Result<Vec<Store>, CliError> {
    let (mut stores, mut remaining) = (Vec::new(), vec![stack]);
    while let Some(stack) = remaining.pop() {
        stores.push(open(stack).await?);
        for (index, member) in stack.members_in_use().await.into_iter().enumerate() {
            let is_follower = index > 0 && !stack.has_peers() && member.members().is_empty();
            remaining.extend((!is_follower || member.has_copy().await.unwrap_or(false)).then_some(member));
        }
    }
    stores.reverse();
    Ok(stores)
}
