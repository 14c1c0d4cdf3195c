//! The commands `log trim` and `log delete`.

use clap::Args;
use leasehold::log::{Log, LogStatus, Position};

use super::{
    blocks, messages, open_existing, opener,
    place::{self, Place},
};
use crate::{exit::CliError, output, store};

#[derive(Args, Debug)]
#[command(after_help = format!("\
Without --force, it removes only messages that all groups have committed, and only if the log has \
a group.

{}

Example:
  leasehold log trim audit --before 1000 --dry-run", place::HELP))]
pub(super) struct TrimArgs {
    /// The name of the log
    name: String,
    /// The first message that remains
    #[arg(long, value_name = "PLACE")]
    before: Place,
    /// Also remove messages that are not known to be processed
    #[arg(long)]
    force: bool,
    /// Print what would be removed, and remove nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl TrimArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let log = open_existing(url, &self.name).await?;
        // The status comes second, so that it has these positions.
        let positions = self.before.positions(&log).await?;
        let (status, mut count, mut doubt) = (log.status().await?, 0, None);
        for position in &positions {
            let (messages, reason) = inspect(&status, *position)?;
            (count, doubt) = (count + messages, doubt.or(reason));
        }
        let before = if let [only] = positions[..] { Place::Position(only) } else { self.before };
        let plan = format!("{} before {before}", messages(count));
        if self.dry_run {
            log.check_removal().await?;
            let doubt = doubt.map(|doubt| format!("; {doubt}")).unwrap_or_default();
            return output::print_line(&format!("would remove {plan}{doubt}")).map(drop);
        }
        if let Some(doubt) = doubt.filter(|_| !self.force) {
            return Err(CliError::usage(format!(
                "this would remove {plan}, but {doubt}; if they may be lost, add --force"
            )));
        }
        for position in positions {
            log.trim(position).await?;
        }
        output::print_line(&format!("removed {plan}"))?;
        blocks::require_healthy(&log).await
    }
}

/// Returns the number of messages in a partition before `before`, and why they may still be needed.
fn inspect(status: &LogStatus, before: Position) -> Result<(u64, Option<String>), CliError> {
    let index = status.partitions.iter().position(|partition| {
        (partition.end.generation, partition.end.partition) == (before.generation, before.partition)
            && before <= partition.end
    });
    let index = index.ok_or_else(|| {
        CliError::usage(format!("the log has no position {before}; see its ends with leasehold log show"))
    })?;
    let count = before.offset.saturating_sub(status.partitions[index].first.offset);
    let doubt = match status.groups.iter().find(|group| group.positions[index] < before) {
        _ if count == 0 => None,
        Some(group) => {
            Some(format!("group {:?} has committed only those before {}", group.name, group.positions[index]))
        }
        None => status.groups.is_empty().then(|| "no group has processed them".to_owned()),
    };
    Ok((count, doubt))
}

#[derive(Args, Debug)]
#[command(after_help = "\
Writers, readers and workers of the log fail. A few small keys remain, because they reject paused \
writers. If the command is interrupted, run it again with --force.")]
pub(super) struct DeleteArgs {
    /// The name of the log
    name: String,
    /// Delete the log although it has messages
    #[arg(long)]
    force: bool,
    /// Print what would be deleted, and delete nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl DeleteArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let (store, name) = (store::open_existing(url).await?, &self.name);
        let count = match async { Log::open(&store, name).await?.status().await }.await {
            Ok(status) => Some(status.messages()),
            // The deletion or the restore of the log may be unfinished.
            Err(_) if self.force && !self.dry_run => None,
            Err(error) => return Err(error.into()),
        };
        let plan = format!(
            "log {name:?}{}",
            count.map(|count| format!(" with {}", messages(count))).unwrap_or_default()
        );
        if self.dry_run {
            Log::open(&store, name).await?.with_opener(&opener()).check_removal().await?;
            return output::print_line(&format!("would delete {plan}")).map(drop);
        }
        if count != Some(0) && !self.force {
            return Err(CliError::usage(format!(
                "this would delete {plan}; if they may be lost, add --force"
            )));
        }
        Log::delete_with(&store, name, &opener()).await?;
        output::print_line(&format!("deleted {plan}")).map(drop)
    }
}
