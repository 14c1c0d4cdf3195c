//! The command `cluster members`, and how nodes are formatted.

use std::time::Duration;

use clap::Args;
use leasehold::{
    Clock, Store, SystemClock,
    coordination::{
        Wait,
        membership::{MemberState, MemberView, Members, MembershipView},
    },
};
use serde_json::{Value, json};

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    output,
    signals::Signals,
    store,
    table::Table,
};

/// Detects dead nodes before the nodes are printed.
///
/// A node is dead if it has sent no heartbeat for its TTL. A command that has just started knows
/// this only from a store that reports the age of its values. With other stores, it must observe
/// the node.
#[derive(Args, Debug)]
pub(super) struct SettleArgs {
    /// Observe the nodes for this long before printing; needed to find dead nodes with etcd, gs://,
    /// az:// and leasehold://
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse, default_value = "0s")]
    settle: Duration,
}

impl SettleArgs {
    /// Observes the nodes for the given time and returns their last state.
    pub(super) async fn observe(&self, members: &Members) -> Result<MembershipView, CliError> {
        let mut view = members.list().await?;
        let end = SystemClock.monotonic().saturating_add(self.settle);
        loop {
            let left = end.saturating_sub(SystemClock.monotonic());
            if left.is_zero() {
                return Ok(view);
            }
            match members.changed(view.generation, Wait::For(left)).await? {
                Some(changed) => view = changed,
                None => return Ok(members.list().await?),
            }
        }
    }
}

#[derive(Args, Debug)]
pub(super) struct MembersArgs {
    #[command(flatten)]
    settle: SettleArgs,
    /// Print one line of JSON for each node
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(arguments: MembersArgs, url: String) -> Result<u8, CliError> {
    let mut signals = Signals::receive()?;
    let observe = async {
        let members = Members::observe(store::open_to_observe(&url).await?).await?;
        arguments.settle.observe(&members).await
    };
    let view = signals.run_until_terminated(observe).await?;
    if arguments.json {
        for member in &view.members {
            if !output::print_json(&measured_json(member))? {
                break;
            }
        }
        return Ok(0);
    }
    output::print_bytes(table(&view.members).text(output::stdout_has_colors()).as_bytes())?;
    Ok(0)
}

pub(super) fn table(members: &[MemberView]) -> Table {
    let mut table = Table::new(["NODE", "STATE", "ROLE", "ADDRESS", "ZONE", "WEIGHT"]);
    for member in members {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        table.add_row([
            member.node.name().to_owned(),
            member.state.name().to_owned(),
            member.role.name().to_owned(),
            text(&member.metadata.address),
            text(&member.metadata.zone),
            member.metadata.weight.map_or_else(String::new, |weight| weight.to_string()),
        ]);
    }
    table
}

/// Returns a node without the values that differ each time it is read.
pub(super) fn stable_json(member: &MemberView) -> Value {
    json!({
        "node": member.node.name(),
        "incarnation": member.node.incarnation(),
        "state": member.state.name(),
        "role": member.role.name(),
        "ttl_ms": member.ttl.get().as_millis() as u64,
        "metadata": member.metadata,
    })
}

/// Returns a node with the measurements of its observer.
pub(super) fn measured_json(member: &MemberView) -> Value {
    let mut json = stable_json(member);
    json["silent_ms"] = (member.silent.as_millis() as u64).into();
    json["unreliability"] = member.unreliability.into();
    if let Some(round_trip) = member.round_trip {
        json["round_trip_us"] = (round_trip.as_micros() as u64).into();
    }
    json
}

/// Returns the number of nodes in each state, such as `3 alive, 1 dead`.
pub(super) fn state_counts(members: &[MemberView]) -> String {
    let counts: Vec<String> = [MemberState::Alive, MemberState::Draining, MemberState::Dead]
        .into_iter()
        .map(|state| (members.iter().filter(|member| member.state == state).count(), state.name()))
        .filter(|(count, _)| *count > 0)
        .map(|(count, name)| format!("{count} {name}"))
        .collect();
    if counts.is_empty() { "none".to_owned() } else { counts.join(", ") }
}

pub(super) fn unknown_node(node: &str, store: &Store) -> CliError {
    let message =
        format!("there is no node {node:?} in {store}; list the nodes with: leasehold cluster members");
    CliError::new(EXIT_NEGATIVE, message)
}
