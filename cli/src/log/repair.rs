//! The command `log repair`, and the same repair for the logs of a restored mirror.

use std::collections::BTreeSet;

use clap::{ArgAction, Args};
use futures_util::TryStreamExt;
use leasehold::{
    Error, ErrorKind, Result, Stack, Store,
    log::{
        Cut, Log,
        backup::{self, LogKey},
    },
    safety::{Identity, Membership, Refusal},
};

use super::{FoundLogs, addresses, blocks, open, opener};
use crate::{
    exit::{CliError, EXIT_FAILED},
    ids::SkipIds,
    output, store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Without options, it removes no message, and is safe while the log is in use. It reads all copies \
in block stores, and writes the missing and damaged ones again. Exits with 4 if some remain missing.

Stop all writers and workers before --cut. It ends each partition at its first missing or damaged \
message. The values after that are moved, and not deleted. Exits with 4 if it has found a gap.

Examples:
  leasehold log repair jobs --cut --dry-run
  leasehold log repair audit --replace /mnt/lost /mnt/new")]
pub(super) struct RepairArgs {
    /// The name of the log
    name: String,
    /// Read the whole log, and cut each partition at its first gap
    #[arg(long)]
    cut: bool,
    /// Print the gaps, and change nothing
    // clap does not require an option that conflicts with a given one.
    #[arg(short = 'n', long, requires = "cut", conflicts_with_all = ["replace", "adopt"])]
    dry_run: bool,
    /// Put the existing store NEW in the place of the block store OLD, which is lost or has moved
    #[arg(long, num_args = 2, value_names = ["OLD", "NEW"], action = ArgAction::Set, conflicts_with = "cut")]
    replace: Vec<String>,
    /// Replace the block store although it had the only copy of a block
    #[arg(long, requires = "replace", conflicts_with = "cut")]
    accept_loss: bool,
    /// Let this clone of the store delete blocks. The original must never be used again
    ///
    /// It makes the whole store the original, and raises its sequences and counters.
    #[arg(long, conflicts_with = "cut")]
    adopt: bool,
    #[command(flatten)]
    skip_ids: SkipIds,
}

impl RepairArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        if !self.cut {
            return self.repair(&open(url, &self.name).await?, url).await;
        }
        let (stack, store) = (Stack::from_url(url)?, store::open_existing(url).await?);
        // The keys in the other underlying stores would look like gaps.
        Box::pin(stack.check_is_whole()).await?;
        if Log::replace_lost_settings(&store, &self.name, true).await? {
            let fact = format!("log {:?} has lost its settings", self.name);
            let result = "a shared log without a retention and without block stores";
            if self.dry_run {
                return Err(CliError::new(EXIT_FAILED, format!("{fact}; --cut would make it {result}")));
            }
            Log::replace_lost_settings(&store, &self.name, false).await?;
            output::print_error(&format!("warning: {fact}, and becomes {result}"));
        }
        let log = open(url, &self.name).await?;
        let cuts = if self.dry_run { log.find_gaps().await? } else { log.cut_at_gaps().await? };
        if cuts.is_empty() {
            return output::print_line("the log has no gap").map(drop);
        }
        cuts.iter().for_each(|cut| report(&self.name, cut, self.dry_run));
        if cuts.iter().all(|cut| cut.is_lossless) { Ok(()) } else { Err(CliError::silent(EXIT_FAILED)) }
    }

    async fn repair(&self, log: &Log, url: &str) -> Result<(), CliError> {
        if self.adopt && log.has_block_stores() {
            Box::pin(Stack::from_url(url)?.check_is_whole()).await?;
        }
        if let [old, new] = &self.replace[..] {
            // A program may have given the log a relative path.
            let is_known =
                log.block_status().await?.is_some_and(|it| it.stores.iter().any(|it| it.address == *old));
            let old = if is_known { old.clone() } else { addresses::absolute(old) };
            log.replace_block_store(&old, &addresses::for_new_store(new, url).await?, self.accept_loss)
                .await?;
        }
        if self.adopt {
            Box::pin(self.adopt(log, url)).await?;
        }
        if let Some(status) = log.repair_blocks().await? {
            output::print_line(&format!("restored {}", output::count(status.restored, "copy", "copies")))?;
            if let Some(address) = blocks::unencrypted_store(&store::open_existing(url).await?, &status) {
                output::print_error(&format!(
                    "warning: the store encrypts, but the block store {address:?} does not; {}",
                    blocks::ENCRYPT_ADVICE
                ));
            }
            if blocks::report_problems(&self.name, &status) {
                return Err(CliError::silent(EXIT_FAILED));
            }
        }
        let slots = output::count(log.repair().await?, "slot", "slots");
        output::print_line(&format!("deleted {slots} that paused writers had left behind")).map(drop)
    }

    async fn adopt(&self, log: &Log, url: &str) -> Result<(), CliError> {
        let store = store::open_existing(url).await?;
        let is_old =
            log.check_age_of_blocks().await.is_err_and(|it| Refusal::of(&it) == Some(Refusal::OldCopy));
        // Afterwards, nothing shows that the original may have allocated more ids.
        if is_old || log.has_block_stores() && Identity::is_clone(&store).await? {
            self.skip_ids.raise(&store).await?;
        }
        if is_old {
            output::print_error(
                "warning: another clone has later messages in these block stores, which this one can delete now; \
                 if that clone still exists, save them with `leasehold snapshot create` before a timer runs",
            );
        }
        Ok(log.adopt_blocks().await?)
    }
}

/// Cuts the logs in all namespaces of a restored primary at their gaps. A mirror copies single
/// keys, so a replica can have a later part of a log without an earlier one.
///
/// `stored` has the keys. `store` is the same store with its layers, which put `prefix` before each
/// key. Returns `false` if a log was cut, or could not be checked.
pub(crate) async fn cut_restored_logs(stored: &Store, store: &Store, prefix: &str) -> Result<bool> {
    let (mut entries, mut logs) = (stored.list("").stream(), BTreeSet::new());
    while let Some(entry) = entries.try_next().await? {
        // An interrupted creation leaves only roots.
        let key = LogKey::parse(&entry.key).filter(|_| !entry.key.ends_with("/root"));
        logs.extend(key.map(|(folder, _)| folder.to_owned()));
    }
    // The stubs of cold segments, and the keys of other stores, would look like gaps.
    let outer = Membership::read_outermost(stored).await.ok().flatten().filter(|it| !it.has_all_values());
    let mut are_whole = true;
    for folder in &logs {
        let result = match folder.strip_prefix(prefix) {
            _ if let Some(outer) = &outer => {
                Err(Error::invalid_input(format!("the mirror is {outer}, so use the outermost stack file")))
            }
            Some(folder) => backup::cut_copy(store, folder, &opener()).await,
            None => Err(Error::invalid_input("it is outside of the namespace of this stack file")),
        };
        are_whole &= result.as_ref().is_ok_and(|cuts| cuts.iter().all(|cut| cut.is_lossless));
        match result {
            Ok(cuts) => cuts.iter().for_each(|cut| report(folder, cut, false)),
            Err(error) => output::print_error(&format!(
                "log {folder:?} may have gaps; before you use it, run leasehold log repair --cut with the stack \
                 file: {error}"
            )),
        }
    }
    Ok(are_whole)
}

/// Gives the block stores of all logs to `store`, which has replaced their previous store.
pub(crate) async fn adopt_all_blocks(store: &Store) -> Result<()> {
    if Membership::read_outermost(store).await.ok().flatten().is_some_and(|it| !it.has_all_values()) {
        return Ok(());
    }
    for (name, log) in FoundLogs::list(store, "").await?.open(store, &opener()).await {
        let Some(log) = log.ok().filter(|log| log.has_block_stores()) else { continue };
        if let Err(error) = Box::pin(log.adopt_blocks()).await {
            output::print_error(&format!(
                "warning: log {name:?} still needs `leasehold log repair --adopt`: {error}"
            ));
        }
    }
    Ok(())
}

/// Returns those of the `logs` that have no gaps, each with its name.
pub(crate) async fn find_whole_logs(store: &Store, logs: &FoundLogs) -> Vec<(String, Log)> {
    let mut whole = Vec::new();
    for (name, log) in logs.open(store, &opener()).await {
        if let Ok(log) = log
            && log.find_gaps().await.is_ok_and(|gaps| gaps.is_empty())
        {
            whole.push((name, log));
        }
    }
    whole
}

/// Repairs `logs` that were whole before they received old keys. Returns `false` if any was cut.
///
/// Writers would otherwise append behind the gap, where no reader arrives.
pub(crate) async fn cut_new_gaps(logs: &[(String, Log)]) -> Result<bool> {
    let mut is_lossless = true;
    for (name, log) in logs {
        let has_gaps = match log.find_gaps().await {
            // The keys of a lost resize have returned.
            Err(error) if error.kind() == ErrorKind::Corrupt => true,
            gaps => !gaps?.is_empty(),
        };
        if has_gaps {
            for cut in log.cut_at_gaps().await? {
                report(name, &cut, false);
                is_lossless &= cut.is_lossless;
            }
        }
    }
    Ok(is_lossless)
}

/// Fails if a log of `store` needs a repair, as in a clone that was made while it was in use.
///
/// A group that is ahead of its log would skip new messages.
pub(crate) async fn check_all_logs(store: &Store) -> Result<(), CliError> {
    check_recovered_logs(store, &FoundLogs::list(store, "").await?).await
}

/// Fails if a recovery has mixed old and new keys of one of the `logs`, so that it needs a repair.
pub(crate) async fn check_recovered_logs(store: &Store, logs: &FoundLogs) -> Result<(), CliError> {
    let mut names = Vec::new();
    for (name, log) in logs.open(store, &opener()).await {
        match log {
            Ok(log) if log.find_gaps().await.is_ok_and(|gaps| gaps.is_empty()) => {}
            Ok(_) => names.push(name),
            // Its settings were lost with a hot store, and can only return from a backup.
            Err(error) => output::print_error(&format!("warning: log {name:?} cannot be used: {error}")),
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the command has finished, but these logs are not whole: {}; see `leasehold log repair NAME --cut --dry-run`",
        names.join(", ")
    );
    Err(CliError::new(EXIT_FAILED, message))
}

fn report(log: &str, cut: &Cut, is_dry_run: bool) {
    let (has, were) = if is_dry_run { ("would have", "would be") } else { ("has", "were") };
    let Cut { first, end, kept, groups, .. } = cut;
    if cut.is_lossless {
        let (generation, partition) = (end.generation, end.partition);
        let step = if is_dry_run { "--cut would correct it" } else { "it was corrected" };
        return output::print_error(&format!(
            "the root of partition {generation}/{partition} of log {log:?} is older than its segments; \
             {step}, and no message is lost"
        ));
    }
    let mut text = format!("log {log:?} lacks messages, and {has} those from {first} up to {end}");
    if let Some(kept) = kept {
        text += &format!("; the values that were cut off {were} moved to {kept}");
    }
    if !groups.is_empty() {
        text += &format!("; groups that {were} moved back: {}", groups.join(", "));
    }
    output::print_error(&text);
}
