//! The commands `log create`, `log resize`, `log scaling`, `log retention` and `log compact`.

use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use leasehold::log::{Log, Retention, Scaling};
use leasehold_operations::{
    Report, Summary,
    logs::scaling::describe_scaling,
    maintain::Work,
    text::{describe_retention, size},
};
use serde_json::json;

use super::{
    blocks::{self, BlockArgs},
    messages, open_existing, opener,
};
use crate::{
    exit::CliError,
    operation::{context, print_result},
    store,
};

#[derive(Args, Debug)]
struct Limits {
    /// Remove messages this time after their append, such as 7d, also if a group needs them
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse_retention)]
    max_age: Option<Duration>,
    /// Remove the oldest messages of a partition that has more than this size, such as 10GiB. A log
    /// that resizes itself keeps about --max-partitions times this size in all
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_size: Option<u64>,
    /// Remove messages that all groups have committed. A log without a group keeps its messages
    #[arg(long)]
    remove_consumed: bool,
}

impl Limits {
    /// Returns `retention` with the limits that are given.
    fn apply_to(&self, retention: Retention) -> Retention {
        let retention = self.max_age.map_or(retention, |age| retention.with_max_age(age));
        let retention = self.max_size.map_or(retention, |bytes| retention.with_max_bytes(bytes));
        if self.remove_consumed { retention.with_remove_consumed() } else { retention }
    }
}

/// Parses a size with a unit. A bare number could be meant as megabytes, or as messages.
fn parse_size(text: &str) -> Result<u64, &'static str> {
    let size = text.parse::<ByteSize>().ok().filter(|_| text.ends_with(char::is_alphabetic));
    size.map(|size| size.as_u64()).ok_or("write a size with its unit, such as 500MiB")
}

#[derive(Args, Debug)]
#[command(after_help = "\
Exits with 0 if the log exists with these options, and with 1 if it has others.

Examples:
  leasehold log create jobs --partitions 8 --max-age 7d
  leasehold log create audit --block-store s3://archive")]
pub(super) struct CreateArgs {
    /// The name of the log: letters, digits, dots, hyphens and underscores
    name: String,
    /// The number of partitions, from 1 to 256. It limits the busy workers of a group [default: 1]
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
    /// Let only the owner of a partition append. That needs the library
    #[arg(long)]
    exclusive: bool,
    #[command(flatten)]
    limits: Limits,
    #[command(flatten)]
    blocks: BlockArgs,
}

impl CreateArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let block_stores = self.blocks.to_stores(url).await?;
        let mut create = Log::create(&store::open_existing(url).await?, &self.name).opener(&opener());
        if let Some(stores) = block_stores {
            create = create.block_stores(stores);
        }
        if let Some(count) = self.partitions {
            create = create.partitions(count);
        }
        let retention = self.limits.apply_to(Retention::default());
        if retention != Retention::default() {
            create = create.retention(retention);
        }
        Ok(if self.exclusive { create.exclusive() } else { create }.await.map(drop)?)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
The partitions are closed, and a new generation starts at offset 0. No message is moved or removed. \
Writers, readers and workers continue, and messages with the same key keep their order. So a \
backlog is not spread: a group finishes it in the old partitions first.")]
pub(super) struct ResizeArgs {
    /// The name of the log
    name: String,
    /// The new number of partitions, from 1 to 256
    partitions: u32,
}

impl ResizeArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        Ok(open_existing(url, &self.name).await?.resize(self.partitions).await?)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
The options replace all previous ones. `leasehold maintain` adds partitions if one exceeds a limit, \
and removes some at a quarter of the limits. `leasehold log show` prints the reason.

Example:
  leasehold log scaling jobs --max-partitions 16 --max-rate 500")]
pub(super) struct ScalingArgs {
    /// The name of the log
    name: String,
    /// The lowest number of partitions
    #[arg(long, value_name = "N", default_value_t = 1)]
    min_partitions: u32,
    /// The highest number of partitions, up to 256
    #[arg(long, value_name = "N", required_unless_present = "off")]
    max_partitions: Option<u32>,
    /// Grow if a partition receives more messages in a second
    #[arg(long, value_name = "N")]
    max_rate: Option<u64>,
    /// Grow if an open partition is larger, such as 10GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_partition_size: Option<u64>,
    /// The shortest measurement of the load, and time between two resizes [default: 30m]
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    min_interval: Option<Duration>,
    /// Keep the current number of partitions
    #[arg(long, conflicts_with_all = ["min_partitions", "max_partitions", "max_rate"])]
    #[arg(conflicts_with_all = ["max_partition_size", "min_interval"])]
    off: bool,
    /// Lower --max-partitions although --max-size then removes unread messages
    #[arg(long)]
    force: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl ScalingArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let scaling = self.max_partitions.filter(|_| !self.off).map(|max| {
            let mut scaling = Scaling::new(self.min_partitions, max);
            (scaling.max_rate, scaling.max_bytes) = (self.max_rate, self.max_partition_size);
            scaling.with_min_interval(self.min_interval.unwrap_or(scaling.min_interval))
        });
        let log = open_existing(url, &self.name).await?;
        if let Some(new) = scaling
            && let Some(bytes) = log.retention().await?.max_bytes()
        {
            let total = format!("about {} in all", size(bytes.saturating_mul(new.max_partitions.into())));
            // Damaged rules must stay replaceable.
            let old = log.scaling().await.ok().flatten();
            let is_lower = old.is_none_or(|old| new.max_partitions < old.max_partitions);
            if is_lower
                && !self.force
                && let unread @ 1.. = log.count_unread_beyond(new).await?
            {
                return Err(CliError::usage(format!(
                    "the log would keep {total}, and lose {} that a group has not read; if they may be lost, add --force",
                    messages(unread)
                )));
            }
            crate::output::print_note(&format!("with its --max-size, the log keeps {total}"));
        }
        log.set_scaling(scaling).await?;
        print_result(&describe_scaling(scaling), self.json).map(drop)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
A limit that is not given stays as it is. The next compaction applies the limits.

Example:
  leasehold log retention jobs --max-age 30d")]
pub(super) struct RetentionArgs {
    /// The name of the log
    name: String,
    #[command(flatten)]
    limits: Limits,
    /// Remove the limits that are not given
    #[arg(long)]
    reset: bool,
    /// Lower a limit although the log has messages
    #[arg(long)]
    force: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl RetentionArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let log = open_existing(url, &self.name).await?;
        let status = log.status().await?;
        let old = status.retention;
        let new = self.limits.apply_to(if self.reset { Retention::default() } else { old });
        let is_lower = new.max_age().unwrap_or(Duration::MAX) < old.max_age().unwrap_or(Duration::MAX)
            || new.max_bytes().unwrap_or(u64::MAX) < old.max_bytes().unwrap_or(u64::MAX)
            || new.removes_consumed() && !old.removes_consumed();
        if is_lower && status.messages() > 0 && !self.force {
            return Err(CliError::usage(format!(
                "the log has {}, and would keep {}; if older ones may be lost, add --force",
                messages(status.messages()),
                describe_retention(new)
            )));
        }
        if new != old {
            log.set_retention(new).await?;
        }
        let json = json!({
            "max_age_seconds": new.max_age().map(|age| age.as_secs()),
            "max_bytes": new.max_bytes(),
            "remove_consumed": new.removes_consumed(),
        });
        let summary = Summary::new(json).line(format!("keeps {}", describe_retention(new)));
        print_result(&summary, self.json).map(drop)
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Writers compact their partition by themselves. Run this from a timer if the log has a retention, \
and is idle or was resized. Exits with 4 if copies in block stores are missing.")]
pub(super) struct CompactArgs {
    /// The name of the log
    name: String,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl CompactArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let log = open_existing(url, &self.name).await?;
        print_result(&Work::Compacted(log.maintain().await?).summary(context().mode()), self.json)?;
        blocks::require_healthy(&log).await
    }
}
