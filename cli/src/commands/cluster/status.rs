//! The command `cluster status`.

use clap::Args;
use futures_util::TryStreamExt;
use leasehold::coordination::membership::Members;
use serde_json::json;

use super::{
    members::{SettleArgs, stable_json},
    overview::{self, count_or_none, indent},
};
use crate::{
    exit::CliError,
    leader_format,
    lock_reader::{self, LockInfo, LockReader},
    output,
    signals::Signals,
    store,
    unreadable::UnreadableRecords,
};

#[derive(Args, Debug)]
#[cfg_attr(feature = "gossip", command(mut_arg("settle", |settle| settle.conflicts_with("seed"))))]
pub(super) struct StatusArgs {
    #[command(flatten)]
    settle: SettleArgs,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
    #[cfg(feature = "gossip")]
    #[command(flatten)]
    seeds: super::gossip::SeedArgs,
}

pub(super) async fn run(arguments: StatusArgs, url: Option<String>) -> Result<u8, CliError> {
    #[cfg(feature = "gossip")]
    if arguments.seeds.is_given() {
        return arguments.seeds.print_status(arguments.json).await;
    }
    let url = store::require_url(url)?;
    let mut signals = Signals::receive()?;
    let unreadable = UnreadableRecords::default();
    let read = async {
        let store = store::open_to_observe(&url).await?;
        let members = Members::observe(store.clone()).await?;
        let members = arguments.settle.observe(&members).await?.members;
        let leaders =
            overview::read_leaders(&overview::connect_elections(&store).await?, &unreadable).await?;
        let locks: Vec<_> = LockReader::connect(&store).await?.list(false, &unreadable).try_collect().await?;
        Ok((store, members, leaders, locks))
    };
    let (store, members, leaders, locks) = signals.run_until_terminated(read).await?;
    if arguments.json {
        output::print_json(&json!({
            "store": store.to_string(),
            "members": members.iter().map(stable_json).collect::<Vec<_>>(),
            "elections": leaders.iter().map(leader_format::leader_json).collect::<Vec<_>>(),
            "locks": locks.iter().map(LockInfo::json).collect::<Vec<_>>(),
        }))?;
        return Ok(unreadable.exit_code());
    }
    let mut table = lock_reader::table();
    for lock in &locks {
        table.add_row(lock.row());
    }
    let has_colors = output::stdout_has_colors();
    let mut lines = overview::lines(&store, &members, &leaders, has_colors);
    lines.push(String::new());
    lines.push(format!("Locks held: {}", count_or_none(locks.len())));
    lines.extend(indent(&table, has_colors));
    output::print_line(&lines.join("\n"))?;
    Ok(unreadable.exit_code())
}
