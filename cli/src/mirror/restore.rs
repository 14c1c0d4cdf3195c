//! The command `mirror restore`: restores the replicas into a new store, and can take them over.

use clap::Args;
use futures_util::{future::join_all, stream::TryStreamExt};
use indicatif::HumanBytes;
use leasehold::{
    CopiedStores, Stack, Store,
    layers::{Mirror, MirrorOptions, RestorePlan},
    safety::Membership,
};

use super::{
    members::{is_stand_in, open_member, open_members, open_new_member},
    pass::run_pass,
};
use crate::{
    adopt::{adopt_recovered, check_is_lost, note_outer_store},
    atomic,
    contested::warn_of_writes_of_clone,
    data::destination::{refuse_repeated_layer, warn_of_plain_text},
    exit::{CliError, EXIT_FAILED},
    ids::SkipIds,
    log::{adopt_all_blocks, cut_restored_logs},
    opened_stores, output,
    progress::with_progress,
    store::require_url,
};

const TRANSACTIONS_WARNING: &str = "\
warning: the store is used through the layer Atomic, and its keys were copied one by one, so a restore \
cannot promise whole transactions; check the values that were written last";

#[derive(Args, Debug)]
#[command(
    override_usage = "leasehold mirror restore [OPTIONS] [STACK]\n       leasehold mirror restore [OPTIONS] <HOME> <COPY>...",
    after_help = "\
With URLs or --read-only, the command only reads the replicas, so you can try it at any time.

With a stack file, the new store also takes the replicas over, and they refuse the old primary \
from then on. Stop all programs that use the mirror. In the stack file, replace the URL of the \
lost store with that of a new, empty one. Then run this command. If it is interrupted, run it \
again.

Each key receives the newest value that a replica has. Writes that were not copied before the loss \
are lost. If a log has a gap, it is cut there, and the command exits with 4.

Examples:
  leasehold mirror restore stack.toml --dry-run
  leasehold mirror restore stack.toml --region us
  leasehold mirror restore fs:/srv/trial s3://backup"
)]
pub(super) struct RestoreArgs {
    /// The stack file, instead of --config; or the URL of the new primary, if replicas follow
    #[arg(value_name = "STACK|HOME")]
    first: Option<String>,
    /// The URLs of all replicas
    #[arg(value_name = "COPY")]
    copies: Vec<String>,
    /// The name of the lost region; can be repeated
    #[arg(long = "region", value_name = "NAME", conflicts_with = "copies")]
    regions: Vec<String>,
    /// Only read the replicas, so that they continue to follow their primary
    #[arg(long)]
    read_only: bool,
    /// Take the replicas over although their primary still exists
    #[arg(long, conflicts_with_all = ["copies", "read_only"])]
    force: bool,
    /// Restore what the replicas have, although values may be missing
    #[arg(long)]
    allow_incomplete: bool,
    /// Take the replicas over with a trial restore that was changed, and copy its changes to them
    #[arg(long, conflicts_with_all = ["copies", "read_only"])]
    accept_changes: bool,
    #[command(flatten)]
    skip_ids: SkipIds,
    /// Print the plan, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl RestoreArgs {
    pub(super) async fn run(mut self, url: Option<String>) -> Result<u8, CliError> {
        self.read_only |= !self.copies.is_empty();
        let first = Stack::from_url(&require_url(self.first.clone().or(url))?)?;
        // A refused command must not leave an empty store behind, so memory takes its place first.
        let (mut stores, mut members, mut plan) = Box::pin(self.check(&first, true)).await?;
        if !self.dry_run && members.iter().any(is_stand_in) {
            (stores, members, plan) = Box::pin(self.check(&first, false)).await?;
        }
        self.print_plan(&plan)?;
        for replica in &members[1..] {
            Box::pin(warn_of_writes_of_clone(replica)).await;
        }
        if !first.encrypts()
            && self.copies.iter().any(|url| Stack::from_url(url).is_ok_and(|it| it.encrypts()))
        {
            warn_of_plain_text("the new store");
        }
        if first.has_atomic() {
            output::print_error(TRANSACTIONS_WARNING);
        }
        if self.dry_run {
            return Ok(0);
        }
        // After the takeover, an interrupted command cannot continue.
        let mut raised = Ok(());
        restore_values(&plan, async { raised = Box::pin(self.raise_ids(&first, &members[0])).await }).await?;
        let (code, has_whole_logs) = if self.read_only {
            // The store of a region has only a part of each log.
            let has_whole_logs =
                !self.regions.is_empty() || Box::pin(self.repair(&first, members[0].clone())).await?;
            raised?;
            let takeover = match self.copies.is_empty() {
                true => "run this command again without --read-only",
                false => {
                    "name the new one and the replicas in a stack file, and run leasehold mirror restore STACK"
                }
            };
            output::print_note(&format!("the new store has no replicas; if the old one is lost, {takeover}"));
            (0, has_whole_logs)
        } else {
            let mirror = stores.open().await?;
            let has_whole_logs = Box::pin(self.repair(&first, mirror.store().clone())).await?;
            raised?;
            if mirror.kept().try_next().await?.is_some() {
                output::print_note(
                    "the replicas also keep values that were deleted or overwritten; see leasehold mirror kept",
                );
            }
            note_outer_store(mirror.store()).await;
            // The clock of the new store can be behind that of the lost one.
            let options = MirrorOptions::default().keep_trash().accept_older_home();
            (run_pass(&mirror, options, false, false).await?, has_whole_logs)
        };
        if let Ok(Some(outer)) = Membership::read_outermost(&members[0]).await
            && outer.is_replaced()
            && !outer.is_current()
        {
            let message = "the mirror was migrated, so the restored store lacks the later writes, and refuses new \
                           ones; use the new store of that migration, or see --release in `leasehold migrate --help`";
            return Err(CliError::new(EXIT_FAILED, message));
        }
        if self.regions.is_empty() && !self.read_only {
            output::print_note(
                "if the old primary still exists, keep it; it can have writes that no replica received",
            );
            output::print_note(
                "ids in a further namespace may repeat; to raise them, run leasehold adopt --accept-older with that layer",
            );
        }
        Ok(if has_whole_logs && plan.progress().unreadable == 0 { code } else { EXIT_FAILED })
    }

    /// Opens the stores as [`open`](Self::open) does, and checks that the restore can start.
    async fn check(
        &self,
        first: &Stack,
        is_dry_run: bool,
    ) -> Result<(CopiedStores, Vec<Store>, RestorePlan), CliError> {
        let (stores, members) = self.open(first, is_dry_run).await?;
        let mut plan = with_progress(self.plan(&stores), || "counting the values".to_owned()).await?;
        if self.regions.is_empty() && Box::pin(self.are_replicas_outdated(first)).await? {
            plan.gaps.push("an underlying store of the replica has gone back in time".to_owned());
        }
        let plan = if self.allow_incomplete { plan.allow_incomplete() } else { plan };
        let plan = if self.accept_changes { plan.accept_changes() } else { plan };
        let plan = if self.read_only { plan.read_only() } else { plan };
        for old_home in plan.old_homes.iter().filter(|_| !self.read_only && !self.force) {
            check_is_lost(old_home, &members).await?;
        }
        plan.check()?;
        Ok((stores, members, plan))
    }

    /// Returns `true` if each replica has a part that is older than the record of its last sync.
    async fn are_replicas_outdated(&self, first: &Stack) -> Result<bool, CliError> {
        let mut replicas =
            self.copies.iter().map(|url| Stack::from_url(url)).collect::<Result<Vec<_>, _>>()?;
        if replicas.is_empty() {
            replicas.extend(first.members().into_iter().skip(1).map(|(_, replica)| replica.clone()));
        }
        Ok(join_all(replicas.iter().map(Stack::check_age)).await.iter().all(Result::is_err))
    }

    /// Returns `stored` with the layers of the programs, and the start of their keys.
    async fn with_layers(&self, first: &Stack, stored: &Store) -> Result<(Store, String), CliError> {
        Ok(match self.copies.is_empty() {
            true => (opened_stores::add(first.open_over(stored.clone()).await?).store, first.key_prefix()),
            false => (stored.clone(), String::new()),
        })
    }

    async fn raise_ids(&self, first: &Stack, home: &Store) -> Result<(), CliError> {
        // Regions cannot allocate ids, because their reads are not current.
        if !self.regions.is_empty() {
            return Ok(());
        }
        let (store, _) = self.with_layers(first, home).await?;
        let raised = self.skip_ids.raise(&store).await;
        store.flush().await?;
        raised
    }

    /// Cuts logs in the restored store. Returns `false` if a log may not be whole.
    async fn repair(&self, first: &Stack, stored: Store) -> Result<bool, CliError> {
        if !first.has_atomic() && atomic::is_used(&stored).await {
            output::print_error(TRANSACTIONS_WARNING);
        }
        let (store, prefix) = self.with_layers(first, &stored).await?;
        if !self.read_only {
            adopt_recovered(&stored).await?;
            adopt_recovered(&store).await?;
        }
        let has_whole_logs = cut_restored_logs(&stored, &store, &prefix).await?;
        if !self.read_only && self.regions.is_empty() {
            Box::pin(adopt_all_blocks(&store)).await?;
        }
        store.flush().await?;
        Ok(has_whole_logs)
    }

    /// Opens the stores, and also returns each underlying store. `first` is the new primary if the
    /// arguments have replicas.
    async fn open(&self, first: &Stack, is_dry_run: bool) -> Result<(CopiedStores, Vec<Store>), CliError> {
        if self.copies.is_empty() {
            let has_regions = first.has_regions();
            if has_regions && self.regions.is_empty() {
                return Err(CliError::usage(
                    "the store has no single primary; name the lost region with --region",
                ));
            }
            let is_lost = |role: &str| match has_regions {
                true => self.regions.iter().any(|region| region == role),
                false => role == "home",
            };
            let members = open_members(first, is_lost, is_dry_run).await?;
            return Ok((first.copied_stores(&members)?, members));
        }
        let mut copies = Vec::new();
        for url in &self.copies {
            let copy = open_member(&Stack::from_url(url)?).await?;
            Box::pin(refuse_repeated_layer(&copy, first)).await?;
            copies.push(copy);
        }
        let home = open_new_member(first, is_dry_run).await?;
        let mirror = copies.iter().cloned().fold(Mirror::new(home.clone()), Mirror::copy);
        Ok((CopiedStores::Mirror(mirror), [vec![home], copies].concat()))
    }

    async fn plan(&self, stores: &CopiedStores) -> Result<RestorePlan, CliError> {
        let regions: Vec<_> = self.regions.iter().map(String::as_str).collect();
        match stores {
            CopiedStores::Mirror(mirror) if regions.is_empty() => Ok(mirror.plan_restore().await?),
            CopiedStores::Geo(geo) => Ok(geo.plan_restore(&regions).await?),
            _ => Err(CliError::usage("the stack file has no regions; leave out --region")),
        }
    }

    fn print_plan(&self, plan: &RestorePlan) -> Result<(), CliError> {
        let last_pass =
            plan.last_pass.map(|time| format!("; the last complete sync was at {}", output::rfc3339(time)));
        let (values, size) = (output::values(plan.values), HumanBytes(plan.bytes));
        output::print_line(&format!("the replicas have {values} ({size}){}", last_pass.unwrap_or_default()))?;
        let old =
            if plan.old_homes.is_empty() { "their primary".to_owned() } else { plan.old_homes.join(" and ") };
        output::print_line(&match self.read_only {
            true => format!("plan: only read the replicas, which were last synced with {old}"),
            false => format!("plan: take the replicas over from {old}; for a trial, use --read-only"),
        })?;
        if let Some(key) = &plan.first_change {
            output::print_line(&format!(
                "plan: copy the changes of the new store, such as {key:?}, to the replicas"
            ))?;
        }
        if self.regions.is_empty() {
            self.skip_ids.print_step()?;
        }
        for gap in &plan.gaps {
            output::print_error(&format!("warning: {gap}"));
        }
        Ok(())
    }
}

async fn restore_values(plan: &RestorePlan, prepare: impl Future<Output = ()>) -> Result<(), CliError> {
    let progress = || format!("restored {} of {}", plan.progress().restored, output::values(plan.values));
    let stats = with_progress(Box::pin(plan.run_with(prepare)), progress).await?;
    output::print_line(&match plan.is_filled {
        true => "the new store has the values of an earlier restore".to_owned(),
        false => format!("restored {}", output::values(stats.restored)),
    })?;
    if stats.damaged > 0 {
        let damaged = output::count(stats.damaged, "damaged value", "damaged values");
        output::print_error(&format!("left out {damaged}"));
    }
    if stats.unreadable > 0 {
        let values = output::count(stats.unreadable, "restored value is", "restored values are");
        output::print_error(&format!(
            "{values} damaged, or the encryption key is wrong or missing; see leasehold check --read"
        ));
    }
    Ok(())
}
