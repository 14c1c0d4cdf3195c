//! The command `cluster watch`.

use std::{collections::BTreeMap, pin::pin, time::Duration};

use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use leasehold::{
    Clock, SystemClock,
    coordination::{
        Wait,
        election::LeaderView,
        membership::{MemberView, Members, MembershipView},
    },
};
use serde_json::{Value, json};

use super::{members::stable_json, overview};
use crate::{
    exit::CliError, leader_format, outage::Deadline, output, signals::Signals, store, table::escape_control,
    unreadable::UnreadableRecords,
};

#[derive(Args, Debug)]
#[command(after_help = "\
On a terminal, a table of the nodes and leaders is kept up to date. Otherwise each change is one \
line: first the nodes and elections that are \"present\", and then each one that is \"added\", \
\"changed\" or \"removed\".

Exits with 0 when interrupted.")]
pub(super) struct WatchArgs {
    /// The interval at which elections or seeds are read; changes of nodes in a store can arrive
    /// earlier
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse, default_value = "2s")]
    every: Duration,
    /// Print one line of JSON for each change
    #[arg(long)]
    json: bool,
    #[cfg(feature = "gossip")]
    #[command(flatten)]
    seeds: super::gossip::SeedArgs,
}

pub(super) async fn run(arguments: WatchArgs, url: Option<String>) -> Result<u8, CliError> {
    #[cfg(feature = "gossip")]
    if arguments.seeds.is_given() {
        return watch_seeds(arguments).await;
    }
    let url = store::require_url(url)?;
    let mut signals = Signals::receive()?;
    let connect = Deadline::NEVER.retry(async || {
        let store = store::open_to_observe(&url).await?;
        let members = Members::observe(store.clone()).await?;
        let elections = overview::connect_elections(&store).await?;
        Ok((store, members, elections))
    });
    let (store, members, elections) = signals.run_until_terminated(connect).await?;
    let unreadable = UnreadableRecords::default();
    let read = async |last_view: Option<&MembershipView>| {
        let attempt = async || {
            let view = match last_view {
                None => members.list().await?,
                Some(last) => {
                    let changed = members.changed(last.generation, Wait::For(arguments.every)).await?;
                    changed.unwrap_or_else(|| last.clone())
                }
            };
            Ok((view, overview::read_leaders(&elections, &unreadable).await?))
        };
        Deadline::NEVER.retry(attempt).await
    };
    let has_colors = output::stdout_has_colors();
    show(signals, arguments.json, read, |members, leaders| {
        overview::lines(&store, members, leaders, has_colors)
    })
    .await
}

#[cfg(feature = "gossip")]
async fn watch_seeds(WatchArgs { every, json, seeds }: WatchArgs) -> Result<u8, CliError> {
    let mut signals = Signals::receive()?;
    let cluster = signals.run_until_terminated(seeds.cluster()).await?;
    let read = async |last_view: Option<&MembershipView>| {
        if last_view.is_some() {
            tokio::time::sleep(every).await;
        }
        Ok((super::gossip::until_a_seed_responds(async || cluster.list().await).await?, Vec::new()))
    };
    show(signals, json, read, |members, _| seeds.lines(members)).await
}

/// Shows the results of `read` until the command is interrupted. `lines` formats them for a
/// terminal.
async fn show(
    mut signals: Signals,
    as_json: bool,
    read: impl AsyncFn(Option<&MembershipView>) -> Result<(MembershipView, Vec<LeaderView>), CliError>,
    lines: impl Fn(&[MemberView], &[LeaderView]) -> Vec<String>,
) -> Result<u8, CliError> {
    // A progress bar redraws its message in place. It is hidden if stdout is not a terminal.
    let screen = ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout())
        .with_style(ProgressStyle::with_template("{msg}").expect("the template is valid"))
        .with_finish(ProgressFinish::Abandon);
    let mut stdout_closed = pin!(output::stdout_closed());
    let mut last_snapshot = None;
    let mut last_view: Option<MembershipView> = None;
    loop {
        let (view, leaders) = tokio::select! {
            result = read(last_view.as_ref()) => result?,
            () = &mut stdout_closed => return Ok(0),
            _ = signals.terminated() => {
                // The terminal has printed `^C`, so a last redraw would be one line too low.
                screen.set_draw_target(ProgressDrawTarget::hidden());
                return Ok(0);
            }
        };
        let snapshot = Snapshot::new(&view, &leaders);
        if as_json || screen.is_hidden() {
            if !print_changes(&snapshot.changes_since(last_snapshot.as_ref()), as_json)? {
                return Ok(0);
            }
        } else {
            screen.set_message(lines(&view.members, &leaders).join("\n"));
            screen.force_draw();
        }
        (last_snapshot, last_view) = (Some(snapshot), Some(view));
    }
}

/// The nodes and elections at one time, by kind (`member` or `election`) and name.
#[derive(Debug, Default)]
struct Snapshot(BTreeMap<(&'static str, String), Value>);

/// The type of a change, the kind of the item and its value.
type Change = (&'static str, &'static str, Value);

impl Snapshot {
    fn new(view: &MembershipView, leaders: &[LeaderView]) -> Self {
        let member = |member: &MemberView| (("member", member.node.name().to_owned()), stable_json(member));
        let election =
            |view: &LeaderView| (("election", view.name.clone()), leader_format::leader_json(view));
        Self(view.members.iter().map(member).chain(leaders.iter().map(election)).collect())
    }

    fn changes_since(&self, last: Option<&Self>) -> Vec<Change> {
        let Some(last) = last else {
            return self.0.iter().map(|((kind, _), value)| ("present", *kind, value.clone())).collect();
        };
        let removed = last.0.iter().filter(|(key, _)| !self.0.contains_key(key));
        let mut changes: Vec<Change> =
            removed.map(|((kind, _), value)| ("removed", *kind, value.clone())).collect();
        for (key, value) in &self.0 {
            match last.0.get(key) {
                None => changes.push(("added", key.0, value.clone())),
                Some(last) if last != value => changes.push(("changed", key.0, value.clone())),
                Some(_) => {}
            }
        }
        changes
    }
}

/// Prints a line for each change. Returns `false` if the reader of stdout has exited.
fn print_changes(changes: &[Change], as_json: bool) -> Result<bool, CliError> {
    let time = output::rfc3339(SystemClock.wall());
    for (change, kind, value) in changes {
        let has_reader = match as_json {
            true => output::print_json(&json!({"time": time, "change": change, *kind: value}))?,
            false => output::print_line(&format!("{time} {change:<8} {}", sentence(kind, value)))?,
        };
        if !has_reader {
            return Ok(false);
        }
    }
    Ok(true)
}

fn sentence(kind: &str, value: &Value) -> String {
    let text = |name: &str| escape_control(value[name].as_str().unwrap_or_default());
    if kind == "member" {
        let address = value["metadata"]["address"].as_str().map(escape_control);
        let address = address.map_or_else(String::new, |address| format!(" at {address}"));
        return format!("node {} is {} as {}{address}", text("node"), text("state"), text("role"));
    }
    match value["led"].as_bool() {
        Some(true) => {
            format!("election {} is led by {} in term {}", text("election"), text("leader"), value["term"])
        }
        _ => format!("election {} has no leader after term {}", text("election"), value["term"]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(items: &[(&'static str, &str, &str)]) -> Snapshot {
        let item =
            |(kind, name, value): &(&'static str, &str, &str)| ((*kind, (*name).to_owned()), json!(value));
        Snapshot(items.iter().map(item).collect())
    }

    #[test]
    fn snapshot_reports_changes_once() {
        let first = snapshot(&[("member", "a", "1"), ("member", "b", "1")]);
        assert_eq!(
            first.changes_since(None).iter().map(|change| change.0).collect::<Vec<_>>(),
            ["present"; 2]
        );
        let second = snapshot(&[("member", "a", "2"), ("election", "b", "1")]);
        let changes = second.changes_since(Some(&first));
        let changes: Vec<_> = changes.iter().map(|(change, kind, _)| (*change, *kind)).collect();
        assert_eq!(changes, [("removed", "member"), ("added", "election"), ("changed", "member")]);
        assert!(second.changes_since(Some(&second)).is_empty());
    }
}
