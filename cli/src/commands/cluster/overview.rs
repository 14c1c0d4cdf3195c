//! The nodes and the leaders of a cluster as text, for `cluster status` and `cluster watch`.

use futures_util::{StreamExt, TryStreamExt};
use leasehold::{
    Store,
    coordination::{Elections, Node, election::LeaderView, membership::MemberView},
};
use leasehold_operations::node_name;

use super::members;
use crate::{exit::CliError, leader_format, table::Table, unreadable::UnreadableRecords};

const MAX_CONCURRENT_READS: usize = 16;

pub(super) async fn connect_elections(store: &Store) -> Result<Elections, CliError> {
    Ok(Elections::connect(store.clone(), Node::new(node_name::process())?).await?)
}

/// Reads all elections that ever had a leader, in the order of their names.
pub(super) async fn read_leaders(
    elections: &Elections,
    unreadable: &UnreadableRecords,
) -> Result<Vec<LeaderView>, CliError> {
    let reads = elections.names().map(|name| async move { unreadable.skip(elections.observe(&name?).await) });
    let views = reads.buffered(MAX_CONCURRENT_READS).try_filter_map(|view| async { Ok(view) });
    Ok(views.try_collect().await?)
}

/// Returns the lines that describe the nodes and the leaders.
pub(super) fn lines(
    store: &Store,
    members: &[MemberView],
    leaders: &[LeaderView],
    has_colors: bool,
) -> Vec<String> {
    let mut lines = vec![format!("{store}"), String::new()];
    lines.push(format!("Nodes: {}", members::state_counts(members)));
    lines.extend(indent(&members::table(members), has_colors));
    lines.push(String::new());
    lines.push(format!("Elections: {}", count_or_none(leaders.len())));
    let mut table = Table::new(["ELECTION", "LEADER", "TERM", "PROCLAIMED"]);
    for view in leaders {
        let (leader, proclaimed) = match view.is_led() {
            true => (view.node.name().to_owned(), leader_format::proclaimed_text(view).unwrap_or_default()),
            false => ("-".to_owned(), String::new()),
        };
        table.add_row([view.name.clone(), leader, view.term.to_string(), proclaimed]);
    }
    lines.extend(indent(&table, has_colors));
    lines
}

/// Returns the indented lines of a table, or none if it has no rows.
pub(super) fn indent(table: &Table, has_colors: bool) -> Vec<String> {
    if table.is_empty() {
        return Vec::new();
    }
    table.lines(has_colors).into_iter().map(|line| format!("  {line}")).collect()
}

pub(super) fn count_or_none(count: usize) -> String {
    if count == 0 { "none".to_owned() } else { count.to_string() }
}
