//! The command `mirror set-copies`, and the opening of underlying stores that may be new.

use clap::Args;
use leasehold::{CopiedStores, ErrorKind, Stack, Store, layers::MirrorOptions, safety::Identity};

use super::pass::run_pass;
use crate::{
    data::destination::warn_of_plain_followers,
    exit::CliError,
    opened_stores, output,
    store::{self, StackArg, is_trial},
};

#[derive(Args, Debug)]
#[command(after_help = "\
Change `copies` in the stack file first. A new replica must be empty, and the command fills it. A \
replica that is left out keeps its values. Restart all programs with the new file afterwards.

Example:
  leasehold mirror set-copies stack.toml --dry-run")]
pub(super) struct SetCopiesArgs {
    #[command(flatten)]
    file: StackArg,
    /// Print the plan, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl SetCopiesArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let stack = Stack::from_url(&self.file.or(url)?)?;
        let mut trial = None;
        if let Some((_, home)) = stack.members().first()
            && Box::pin(home.has_copy()).await.unwrap_or(false)
            && !is_trial(trial.insert(open_member(home).await?)).await
        {
            return Err(Identity::refuse_copy("the primary").into());
        }
        let stores = open_members(&stack, |role| role.starts_with("copy "), self.dry_run).await?;
        let CopiedStores::Mirror(mirror) = stack.copied_stores(&stores)? else {
            return Err(CliError::usage(
                "each region is a replica of all others; to replace one, run leasehold mirror restore",
            ));
        };
        let home = opened_stores::add(stack.members()[0].1.open_as_member().await?);
        let plan = mirror.home_parts(home.parts).plan_copies().await?;
        for (((role, _), store), is_new) in stack.members().iter().zip(&stores).skip(1).zip(&plan.is_new) {
            let name = if is_stand_in(store) { "a new store".to_owned() } else { store.to_string() };
            output::print_line(&format!("{} {name} as {role}", if *is_new { "add" } else { "keep" }))?;
        }
        warn_of_plain_followers(&stack);
        output::print_line("stop copying to all other stores, and leave their values in place")?;
        output::print_note(&format!(
            "this changes the replicas of {}; restart all its programs and jobs with this stack file afterwards, \
             because they copy nothing to a replica that their file lacks",
            home.store
        ));
        if self.dry_run {
            return Ok(0);
        }
        if let Some(trial) = trial {
            Identity::adopt(&trial).await?;
        }
        let mirror = plan.run().await?;
        run_pass(&mirror, MirrorOptions::default().keep_trash(), false, false).await
    }
}

/// The URL of the empty store that a dry run uses in place of one that it would create.
const STAND_IN: &str = "mem:";

pub(super) fn is_stand_in(store: &Store) -> bool {
    store.to_string() == STAND_IN
}

/// Opens the underlying stores of `stack`. Those whose role `can_be_new` are created if they are
/// missing.
pub(crate) async fn open_members(
    stack: &Stack,
    can_be_new: impl Fn(&str) -> bool,
    is_dry_run: bool,
) -> Result<Vec<Store>, CliError> {
    let (members, mut stores) = (stack.members(), Vec::new());
    // A mistyped URL of another underlying store must not leave a new store behind.
    for (_, member) in members.iter().filter(|(role, _)| !can_be_new(role)) {
        stores.push(open_member(member).await?);
    }
    for (index, (_, member)) in members.iter().enumerate().filter(|(_, (role, _))| can_be_new(role)) {
        stores.insert(index, open_new_member(member, is_dry_run).await?);
    }
    Ok(stores)
}

/// Opens an existing store, and shows its tombstones.
pub(super) async fn open_member(stack: &Stack) -> Result<Store, CliError> {
    Ok(opened_stores::add(stack.open_as_member().await.map_err(store::error_of_member)?).store)
}

/// Opens a store, and creates it if it is missing.
pub(super) async fn open_new_member(stack: &Stack, is_dry_run: bool) -> Result<Store, CliError> {
    let opened = match stack.open_as_member().await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound && is_dry_run => {
            Stack::from_url(STAND_IN)?.open_as_member().await
        }
        Err(error) if error.kind() == ErrorKind::StoreNotFound => {
            store::create_in_empty_directories(stack).await?;
            stack.open_as_member().await
        }
        opened => opened,
    };
    Ok(opened_stores::add(opened?).store)
}
