//! The command `adopt`: makes a clone of a store the original.

mod detach;
mod members;
mod older;
mod previous;
mod records;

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
    previous::check_is_lost,
};
use self::{
    members::{accept_mixed_clones, refuse_empty, refuse_read_only, shared_stores},
    older::{check_ages, sync_older},
    records::Records,
};
use crate::{
    data::destination::refuse_uncombined,
    exit::CliError,
    ids::SkipIds,
    log::check_all_logs,
    opened_stores, output,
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
After a store was copied, either of the two can be the one that programs use. So no job removes \
anything from the stores that they share, such as a cold store. Run this command in the one that \
stays, and stop all processes of the other one first. To use both, see `leasehold detach`.

The original may have allocated ids after the clone was made, so all sequences and counters of a \
clone skip some. After a move, --skip-ids 0 prevents that.

Example:
  leasehold adopt stack.toml --skip-ids 0")]
pub(crate) struct AdoptArgs {
    #[command(flatten)]
    copy: CopyArgs,
    /// Adopt a store that was set back, such as a backup or a disk image, and raise its ids
    ///
    /// The values of later syncs or tier runs are deleted after the grace period. To receive them
    /// instead, run `leasehold tier recover` or `leasehold mirror restore`.
    ///
    /// Check all URLs first, because the jobs of any other clone are refused afterwards.
    #[arg(long)]
    accept_older: bool,
    // This has no effect. Released scripts can pass it.
    #[arg(long, hide = true)]
    trust_clock: bool,
    /// Accept a stack file that lacks a replica, or that names stores of different clones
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
    if !force {
        Box::pin(stack.check_has_all_replicas()).await?;
    }
    if accept_older && Box::pin(accept_mixed_clones(&stack, force, dry_run)).await? && dry_run {
        // The stack does not open yet, so the rest of the plan is unknown.
        match json {
            true => {
                output::print_json(&json!({"copies": [], "shared": [], "is_older": true, "dry_run": true}))?
            }
            false => output::print_line("plan: combine stores of different clones\nnothing was changed")?,
        };
        return Ok(0);
    }
    let adoption = Box::pin(Adoption::plan(&stack, accept_older, skip_ids)).await?;
    if !json {
        adoption.print()?;
    }
    if !dry_run {
        Box::pin(adoption.apply(&stack)).await?;
    }
    let Adoption { opened, copies, shared, .. } = adoption;
    let result = format!("done: {} is the original", opened.store);
    match json {
        true => output::print_json(
            &json!({"copies": copies, "shared": shared, "is_older": accept_older, "dry_run": dry_run}),
        )?,
        false => output::print_line(if dry_run { "nothing was changed" } else { &result })?,
    };
    Ok(0)
}

/// An adoption that was checked, and has written nothing yet.
struct Adoption {
    opened: OpenStack,
    records: Records,
    /// The names of the stores that are clones.
    copies: Vec<String>,
    /// The names of the other stores, which refuse the jobs of the previous original afterwards.
    shared: Vec<String>,
    accepts_older: bool,
    /// A shared store has seen a later state.
    is_older: bool,
    /// `None` for an original that was not set back.
    skip_ids: Option<SkipIds>,
}

impl Adoption {
    async fn plan(stack: &Stack, accepts_older: bool, skip_ids: SkipIds) -> Result<Self, CliError> {
        let opened = opened_stores::add_complete(stack.open_as_member().await?)?;
        refuse_member(stack, &opened.store).await?;
        // Without the layer of the id, no option helps.
        Identity::read(&opened.store).await?;
        let records = Records::find(&opened.store).await?;
        let is_older = Box::pin(check_ages(&opened, &records.logs, accepts_older)).await?;
        let mut copies = Vec::new();
        for store in own_stores(stack).await? {
            copies.extend(Identity::read(&store).await?.is_copy().then(|| store.to_string()));
        }
        if copies.is_empty() && (!records.copied_origins.is_empty() || is_clone(stack, &opened.store).await?)
        {
            copies.push(opened.store.to_string());
        }
        let shared = if copies.is_empty() { Vec::new() } else { Box::pin(shared_stores(stack)).await? };
        let skip_ids = skip_ids.if_needed(!copies.is_empty() || accepts_older);
        Ok(Self { opened, records, copies, shared, accepts_older, is_older, skip_ids })
    }

    fn print(&self) -> Result<(), CliError> {
        let mut steps =
            Vec::from_iter(self.copies.iter().map(|it| format!("make the clone {it} the original")));
        steps.extend(
            self.shared
                .iter()
                .map(|it| format!("take over {it}, which then refuses the jobs of the previous original")),
        );
        let logs = self.records.logs.iter();
        steps.extend(logs.map(|log| format!("take over the block stores of the log {:?}", log.name())));
        if self.is_older {
            steps.push("delete the values of the later syncs or runs after the grace period".to_owned());
        }
        match self.skip_ids {
            Some(skip_ids) => steps.extend(skip_ids.step()),
            None => output::print_note(
                "the store is not known to be a clone, so its ids stay; if it was set back, add --accept-older",
            ),
        }
        steps.iter().try_for_each(|step| output::print_line(&format!("plan: {step}")).map(drop))
    }

    async fn apply(&self, stack: &Stack) -> Result<(), CliError> {
        let Self { opened, records, accepts_older, .. } = self;
        let skip_ids = self.skip_ids.unwrap_or(SkipIds::NONE);
        // After an interruption, the store may be no clone any more, so the ids come first. With
        // `--accept-older`, another run raises them anyway.
        if !accepts_older {
            Box::pin(skip_ids.raise(&opened.store)).await?;
        }
        for store in own_stores(stack).await? {
            if Identity::is_clone(&store).await? {
                Identity::adopt(&store).await?;
            }
        }
        for origin in &records.copied_origins {
            origin.record().await?;
        }
        Box::pin(take_over(opened, &records.logs, *accepts_older)).await?;
        Identity::adopt(&opened.store).await?;
        if *accepts_older {
            Box::pin(sync_older(stack, skip_ids)).await?;
        }
        Box::pin(check_all_logs(&opened.store)).await
    }
}

/// Makes a recovered store the original, with a new history of snapshots.
///
/// The earlier snapshots can have the only copy of the values that the recovery has lost.
pub(crate) async fn adopt_recovered(store: &Store) -> Result<(), CliError> {
    // An underlying store is adopted with its combined store.
    let is_whole = Membership::read(store).await.is_ok_and(|member| member.is_none_or(|it| !it.is_current()));
    if is_whole && has_snapshots(store).await {
        store.delete(SNAPSHOT_HISTORY).await?;
    }
    if is_whole && Identity::is_clone(store).await.unwrap_or(false) {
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
            false => partitioned.adopt().await?,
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
