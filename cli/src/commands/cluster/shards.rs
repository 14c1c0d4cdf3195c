//! The command `cluster shards`.

use clap::Args;
use leasehold::{
    coordination::shards::{ShardOwner, owners},
    shard_data::{ShardLocation, locations},
};
use serde_json::{Value, json};

use crate::{exit::CliError, output, signals::Signals, store, table::Table};

#[derive(Args, Debug)]
#[command(after_help = "\
The column DATA is for shards whose data is on the hosts themselves. Shards without an owner are not \
listed.")]
pub(super) struct ShardsArgs {
    /// Print one line of JSON for each shard
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(arguments: ShardsArgs, url: String) -> Result<u8, CliError> {
    let mut signals = Signals::receive()?;
    let read = async {
        let store = store::open_shared(&url).await?;
        Ok((owners(&store).await?, locations(&store).await?))
    };
    let (owners, data) = signals.run_until_terminated(read).await?;
    let data = |owner: &ShardOwner| {
        let index = data.binary_search_by_key(&owner.shard, |data| data.shard).ok()?;
        data.get(index)
    };
    if arguments.json {
        for owner in &owners.shards {
            if !output::print_json(&shard_json(owner, data(owner)))? {
                break;
            }
        }
        return Ok(0);
    }
    let mut table = Table::new(["SHARD", "NODE", "TOKEN", "MOVING TO", "DATA"]);
    for owner in &owners.shards {
        table.add_row([
            owner.shard.to_string(),
            owner.node.clone(),
            owner.token.to_string(),
            owner.moving_to.clone().unwrap_or_default(),
            data(owner).map(describe).unwrap_or_default(),
        ]);
    }
    output::print_bytes(table.text(output::stdout_has_colors()).as_bytes())?;
    Ok(0)
}

/// Describes where the data of a shard is.
fn describe(data: &ShardLocation) -> String {
    let mut text = format!("on {}", data.host);
    if let Some(host) = &data.second_copy {
        text += &format!(" and {host}");
    }
    if let Some(copying) = &data.copying {
        // Values that changed meanwhile are copied again, so it can be more than the total.
        let percent = copying.copied_bytes.min(copying.total_bytes) * 100 / copying.total_bytes.max(1);
        text += &format!(", {percent} % copied to {}", copying.to);
    }
    if let Some(reason) = &data.unavailable {
        text += &format!(", unavailable: {reason}");
    }
    text
}

fn shard_json(owner: &ShardOwner, data: Option<&ShardLocation>) -> Value {
    json!({
        "shard": owner.shard.get(),
        "node": owner.node,
        "token": owner.token.get(),
        "moving_to": owner.moving_to,
        "data": data.map(|data| json!({
            "host": data.host,
            "second_copy": data.second_copy,
            "copying": data.copying,
            "unavailable": data.unavailable,
        })),
    })
}
