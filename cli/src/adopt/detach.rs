//! The command `detach`: makes a clone or a former underlying store independent.

use clap::Args;
use indicatif::HumanBytes;
use leasehold::{
    Stack, Store,
    layers::{TierChange, Tiered, check_detach, detach, is_member},
    safety::Identity,
};
use serde_json::json;

use super::{
    CopyArgs,
    members::{refuse_empty, refuse_read_only},
    open,
    records::refuse_shared_blocks,
};
use crate::{
    data::destination::refuse_uncombined,
    exit::CliError,
    ids::{SkipIds, mark_as_restored},
    log::{adopt_all_blocks, check_all_logs},
    output,
    progress::with_progress,
    store::{find_membership, hidden_member, require_url},
};

#[derive(Args, Debug)]
#[command(after_help = "\
The store is a clone, the primary of a mirror, or a hot store. It keeps its values, and the stores \
that it has shared are only read. With the stack file of a tiered store, the hot store receives \
all cold values. Routes and partitions are detached if all their underlying stores are clones. The \
command refuses a store that needs values of other stores. To keep a clone tiered or mirrored, \
clone all its stores, and run `leasehold adopt`.

Stop the processes that use the store first. Afterwards, name it alone as `store` in the stack file, \
and keep the layers. The sequences and counters of a clone skip some ids, as after `leasehold adopt`.

Example:
  leasehold detach staging.toml")]
pub(crate) struct DetachArgs {
    #[command(flatten)]
    copy: CopyArgs,
    /// Detach a store that is not known to be a clone; the other stores never accept it again
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    skip_ids: SkipIds,
}

pub(crate) async fn run_detach(arguments: DetachArgs, url: Option<String>) -> Result<u8, CliError> {
    let CopyArgs { url: own_url, dry_run, json } = arguments.copy;
    let stack = Stack::from_url(&require_url(own_url.or(url))?)?;
    refuse_read_only(&stack)?;
    Box::pin(refuse_empty(&stack)).await?;
    Box::pin(refuse_uncombined(&stack)).await?;
    let members = stack.members();
    let roles: Vec<_> = members.iter().map(|(role, _)| role.as_str()).collect();
    let mut copied_members = Vec::new();
    let hidden = Box::pin(hidden_member(&stack)).await;
    let (detached, cold) = match roles[..] {
        _ if let Some(member) = &hidden => (member, None),
        // The outermost membership ends first, because it is recorded in the combined store.
        _ if members.is_empty() || is_outer_member(&stack).await => (&stack, None),
        ["hot", "cold"] => (members[0].1, Some(open(members[1].1).await?)),
        ["home", ..] => (members[0].1, None),
        _ => {
            copied_members = Box::pin(members_of_full_copy(&stack)).await?;
            (&stack, None)
        }
    };
    Box::pin(refuse_empty(detached)).await?;
    Box::pin(refuse_shared_blocks(&stack)).await?;
    let store = open(detached).await?;
    let fetch = cold.map(|cold| TierChange::detach(Tiered::new(store.clone(), cold)));
    // A migration or a route below the layer `encrypt` has left a record that it cannot read.
    let has_left = is_member(&store).await.is_err()
        && Box::pin(find_membership(detached))
            .await?
            .1
            .is_some_and(|it| !it.is_current() && !it.is_replaced());
    let plan = match &fetch {
        Some(fetch) => with_progress(fetch.plan(), || "counting the cold values".to_owned()).await?,
        None if has_left => Default::default(),
        None => check_detach(&store).await.map(|()| Default::default())?,
    };
    // A route of SQLite files cannot recognise a clone as a whole, but each file can.
    let is_clone = Box::pin(stack.has_copy()).await.unwrap_or(true);
    if !(arguments.force || detached.divides_keys() && Box::pin(detached.has_copy()).await?) {
        refuse_original(&store).await?;
    }
    let skip_ids = arguments.skip_ids.if_needed(is_clone);
    if !json {
        if plan.copied > 0 {
            let (values, size) = (output::values(plan.copied), HumanBytes(plan.copied_bytes));
            output::print_line(&format!("plan: copy {values} ({size}) from the cold store"))?;
        }
        output::print_line(&format!("plan: make {store} independent"))?;
        skip_ids.map_or(Ok(()), SkipIds::print_step)?;
    }
    let rest = if std::ptr::eq(detached, &stack) { stack.clone() } else { stack.with_member_alone(detached) };
    if let Some(skip_ids) = skip_ids.filter(|_| !dry_run) {
        // After an interruption, the store may be no clone any more, so the ids come first.
        let has_all_ids = if fetch.is_some() { &stack } else { &rest };
        Box::pin(skip_ids.raise_in(has_all_ids)).await?;
    }
    match &fetch {
        _ if dry_run => {}
        Some(fetch) => {
            let progress =
                || format!("copied {} of {}", fetch.progress().copied, output::values(plan.copied));
            with_progress(fetch.apply(), progress).await?;
        }
        None if has_left => _ = Identity::detach(&store).await?,
        None => detach(&store).await?,
    }
    for member in copied_members.iter().filter(|_| !dry_run) {
        Identity::adopt(member).await?;
    }
    if json {
        output::print_json(&json!({
            "store": store.to_string(),
            "copied": plan.copied,
            "copied_bytes": plan.copied_bytes,
            "dry_run": dry_run,
        }))?;
    } else {
        let result = format!("done: use {store} alone from now on, with the same layers");
        output::print_line(if dry_run { "nothing was changed" } else { &result })?;
    }
    if !detached.members().is_empty() && copied_members.is_empty() {
        output::print_note(
            "that store combines others; if it shares one of them, also detach its own stack file",
        );
    }
    if !dry_run {
        // A namespace has an identity of its own.
        let whole = open(&rest).await?;
        if Identity::is_clone(&whole).await.unwrap_or(false) {
            Identity::detach(&whole).await?;
        }
        match is_clone {
            true => Box::pin(mark_as_restored(&whole)).await?,
            false => Box::pin(adopt_all_blocks(&whole)).await?,
        }
        Box::pin(check_all_logs(&whole)).await?;
    }
    Ok(0)
}

/// Refuses an original that other stores or snapshots know.
///
/// A stack file for staging may name it by mistake.
async fn refuse_original(store: &Store) -> Result<(), CliError> {
    let identity = Identity::read(store).await?;
    if identity.is_copy() || identity.id().is_none() && !identity.is_original() && !is_member(store).await? {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "{store} is not known to be a clone, so programs may use it, and nothing was changed; write the URL of \
         the clone in its place, or use --force if this very store must leave its replicas or its cold store for good"
    )))
}

/// Returns the underlying stores of a route or of partitions. Fails unless each one is a clone.
async fn members_of_full_copy(stack: &Stack) -> Result<Vec<Store>, CliError> {
    let mut copies = Vec::new();
    for (_, member) in stack.members() {
        let store = open(member).await?;
        if stack.has_regions() || !member.members().is_empty() || !Identity::is_clone(&store).await? {
            return Err(CliError::usage(format!(
                "{store} is combined or is no clone, so the original may use it, and nothing was changed; for \
                 staging, name clones of all stores and run `leasehold adopt`, or restore a snapshot"
            )));
        }
        copies.push(store);
    }
    Ok(copies)
}

/// Returns `true` if the combined store opens, and is itself part of another one.
async fn is_outer_member(stack: &Stack) -> bool {
    let Ok(opened) = stack.open_as_member().await else { return false };
    is_member(&opened.store).await.unwrap_or(false)
}
