//! The command `node`: a member of a Raft cluster, which replicates a store.

mod recover;

use std::{
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};

use bytesize::ByteSize;
use clap::{Args, Subcommand};
use leasehold::raft::{Node, NodeClient, NodeStatus};
use leasehold_operations::{
    health::{Finding, Health},
    text::shell_word,
};
use serde_json::json;
use tokio::time;

use crate::{
    access::{files::AccessTexts, reload::Reloader},
    admin::{Admin, MonitoringArgs, log::LogSettings},
    descriptors,
    exit::{CliError, EXIT_NEGATIVE},
    output,
    raft_member::{Inspection, NodeFile, read_settings},
    signals::Signals,
    table::Table,
};

/// The time after which a new member says that it waits for others.
const MAX_SILENCE: Duration = Duration::from_secs(3);
/// The largest number of connections. Clients must leave some for the other members.
const MAX_CONNECTIONS: u64 = 10_000;

const HELP: &str = "\
Each host has a file such as node.toml:
  name = \"a\"
  directory = \"/var/lib/leasehold\"
  listen = \"10.0.0.1:7400\"
  peers = [\"10.0.0.2:7400\", \"10.0.0.3:7400\"]
  [tls]                       # needed unless `listen` is on this machine
  certificate = \"a.crt\"
  key = \"a.key\"
  ca = \"ca.crt\"               # has signed the certificates of all members and clients

On one host only, create the Raft cluster. Then start all of them:
  leasehold node init node.toml
  leasehold node run node.toml

Programs use the store at any member:
  leasehold ls --store 'leasehold://10.0.0.1,10.0.0.2,10.0.0.3?ca=ca.crt&cert=me.crt&key=me.key'

`leasehold cert` creates certificates for members, administrators and clients. With \
tokens = \"FILE\", callers need one of its access tokens, as for `serve store`. Their access can \
also be admin or member. Otherwise, all members and clients need the same one in \
LEASEHOLD_ACCESS_TOKEN. With certificates, tokens are optional.

A member reads its access tokens and certificates again when their files change, and on HUP.

A cluster of three works while one of them is down. New members vote as soon as their number is \
odd, up to seven.";

#[derive(Args, Debug)]
#[command(after_help = HELP)]
pub(crate) struct NodeArgs {
    #[command(subcommand)]
    command: NodeCommand,
}

#[derive(Subcommand, Debug)]
enum NodeCommand {
    /// Create a Raft cluster whose only member is this one
    Init {
        /// The settings of the member
        file: PathBuf,
    },
    /// Run the member until interrupted; a new one joins the cluster of its peers
    Run {
        /// The settings of the member
        file: PathBuf,
        /// Print the address of the member as one line of JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        monitoring: MonitoringArgs,
    },
    /// Show the leader and the members of the Raft cluster
    Status {
        /// The settings of a running member, or of an administrator
        file: PathBuf,
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Exit with 1 if the cluster needs attention, and not only if there is no leader
        ///
        /// It does if a voter cannot be reached, if fewer than three members vote, if it is almost
        /// full, or if a member or a peer belongs to another cluster.
        #[arg(long)]
        check: bool,
    },
    /// Remove a member that does not return
    Remove {
        /// The settings of a running member, or of an administrator
        file: PathBuf,
        /// The name of the member to remove
        name: String,
    },
    /// Let a member that has joined vote instead of another one, and remove that
    Replace {
        /// The settings of a running member, or of an administrator
        file: PathBuf,
        /// The name of the member to remove
        old: String,
        /// The name of the member that votes from now on
        new: String,
    },
    /// Turn a stopped member into a new cluster, after the majority was lost permanently
    Recover(recover::RecoverArgs),
}

impl NodeArgs {
    /// Returns the settings of the log if the command runs a member.
    pub(crate) fn log_settings(&self) -> Option<LogSettings> {
        let NodeCommand::Run { monitoring, .. } = &self.command else { return None };
        Some(LogSettings { format: monitoring.log_format, has_requests: false })
    }
}

pub(crate) async fn run(arguments: NodeArgs) -> Result<u8, CliError> {
    match arguments.command {
        NodeCommand::Init { file } => {
            read_settings(&file)?.create_group().await?;
            output::print_note(&format!(
                "created a Raft cluster; now run: leasehold node run {}",
                shell_word(&file.to_string_lossy())
            ));
        }
        NodeCommand::Run { file, json, monitoring } => {
            return run_member(&NodeFile::of_member(&file)?, json, &monitoring).await;
        }
        NodeCommand::Status { file, json, check } => {
            let file = NodeFile::read(&file)?;
            let status = file.builder(&file.texts)?.client()?.status().await?;
            match json {
                true => output::print_json(&status)?,
                false => output::print_line(&describe(&status))?,
            };
            let has_leader = status.leader.is_some();
            if check {
                check_group(&Inspection::with_status(&file, status).await)?;
            }
            return Ok(if has_leader { 0 } else { EXIT_NEGATIVE });
        }
        NodeCommand::Remove { file, name } => {
            connect(&file)?.remove(&name).await?;
            output::print_note(&format!("removed {name}; if it is running, it ends by itself"));
        }
        NodeCommand::Replace { file, old, new } => {
            connect(&file)?.replace(&old, &new).await?;
            output::print_note(&format!("{new} has replaced {old}; stop {old} if it is running"));
        }
        NodeCommand::Recover(arguments) => return recover::run(arguments).await,
    }
    Ok(0)
}

fn connect(file: &Path) -> Result<NodeClient, CliError> {
    let file = NodeFile::read(file)?;
    Ok(file.builder(&file.texts)?.client()?)
}

async fn run_member(file: &NodeFile, json: bool, monitoring: &MonitoringArgs) -> Result<u8, CliError> {
    let mut signals = Signals::receive()?;
    let admin = Admin::of_server(monitoring)?;
    let settings = file.builder(&file.texts)?.max_connections(descriptors::max_connections(MAX_CONNECTIONS));
    // A member whose certificate the others refuse cannot join, so it must warn before it tries.
    let mut reloader = Reloader::new(&file.access, file.texts.clone());
    let start = async {
        let mut start = pin!(settings.start());
        match time::timeout(MAX_SILENCE, &mut start).await {
            Ok(node) => Ok(node?),
            Err(_) => {
                tracing::info!(
                    "waiting for another member of the cluster; on one host, create the cluster with: leasehold node init FILE"
                );
                Ok(start.await?)
            }
        }
    };
    let node: Node = signals.run_until_terminated(start).await?;
    let (name, address) = (node.status().name, node.address().to_string());
    let url = node.url();
    let monitor = node.monitor();
    admin.set_gauges({
        let monitor = monitor.clone();
        move || monitor.record_gauges()
    });
    admin.set_condition({
        let monitor = monitor.clone();
        move || monitor.is_reached_by_leader().then_some(()).ok_or("no leader reaches this member")
    });
    admin.set_serving(node.store(), url, reloader.is_accepted());
    // A closed stdout does not stop the member.
    if json {
        output::print_json(&json!({"url": url, "address": address}))?;
    } else {
        output::print_line(&format!("{name} serves the store of its cluster at {url}"))?;
    }
    let apply = |texts: &AccessTexts| Ok(node.set_credentials(&file.builder(texts)?)?);
    tokio::select! {
        () = reloader.run_until_stopped(&mut signals, apply) => {}
        error = node.failure() => return Err(error.into()),
        never = monitor.run() => match never {},
    }
    admin.set_stopping();
    let stop = async {
        node.stop().await;
        Ok(0)
    };
    signals.run_until_terminated(stop).await
}

/// Prints the findings about a cluster. Fails unless it works, and would after a failure.
fn check_group(inspection: &Inspection) -> Result<(), CliError> {
    let mut findings = inspection.section().findings;
    let is_good =
        inspection.tolerates_a_failure() && findings.iter().all(|finding| finding.health != Health::Problem);
    findings.sort_by_key(|finding| finding.health);
    // The worst finding is the error, which `--quiet` does not hide.
    let worst = findings.pop_if(|_| !is_good);
    findings.iter().for_each(|finding| output::print_note(&message(finding)));
    worst.map_or(Ok(()), |finding| Err(CliError::new(EXIT_NEGATIVE, message(&finding))))
}

fn describe(status: &NodeStatus) -> String {
    let leader = match &status.leader {
        Some(leader) => format!("The leader is {leader}, elected in term {}.", status.term),
        None => "There is no leader. A majority of the voters must run.".to_owned(),
    };
    let mut members = Table::new(["MEMBER", "ROLE", "ADDRESS", "LAG", "LAST RESPONSE", "FORMAT"]);
    for member in &status.members {
        let unknown = || "-".to_owned();
        members.add_row([
            member.name.clone(),
            if member.is_voter { "voter" } else { "learner" }.to_owned(),
            member.address.clone(),
            member.lag.zip(member.lag_ms).map_or_else(unknown, |(entries, ms)| {
                format!("{}, {ms} ms", output::count(entries, "entry", "entries"))
            }),
            member.last_response_ms.map_or_else(unknown, |millis| format!("{millis} ms ago")),
            member.format.map_or_else(unknown, |format| format.to_string()),
        ]);
    }
    format!(
        "{leader}\n{} has {} with {}, a log of {}, and a snapshot of {}.\n\n{}",
        status.name,
        output::values(status.values),
        ByteSize(status.value_bytes),
        ByteSize(status.log_bytes),
        ByteSize(status.snapshot_bytes.unwrap_or(0)),
        members.text(output::stdout_has_colors()),
    )
}

/// Returns a finding in the form of an error, which starts with a small letter.
fn message(finding: &Finding) -> String {
    let mut text = finding.to_string();
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    text
}
