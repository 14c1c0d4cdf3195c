//! The command `node recover`: turns the directory of a remaining member into a new Raft cluster.

use std::path::PathBuf;

use clap::Args;
use leasehold::raft::RecoverySummary;
use leasehold_operations::{Summary, text::shell_word};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    operation::print_result,
    output,
    raft_member::read_settings,
};

const HELP: &str = "\
Stop all remaining members, and make sure that the lost ones cannot return. Without --accept-loss, \
the command only prints what may be lost. If several members remain, recover the one with the latest \
term, and among those the one with the greatest log entry.

Exits with 1 if the cluster was recovered, but some ids could not be raised.";

#[derive(Args, Debug)]
#[command(after_help = HELP)]
pub(super) struct RecoverArgs {
    /// The settings of the stopped member
    file: PathBuf,
    /// Change the directory, although writes that only other members have are lost
    #[arg(long)]
    accept_loss: bool,
    /// The number of ids that each sequence and counter skips [default: a billion, and a million
    /// for each second since the last write]
    #[arg(long, value_name = "N", value_parser = crate::skip_ids::parse_margin)]
    skip_ids: Option<u64>,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(arguments: RecoverArgs) -> Result<u8, CliError> {
    let RecoverArgs { file, accept_loss, skip_ids, json } = arguments;
    let recovery = read_settings(&file)?.prepare_recovery(skip_ids).await?;
    let summary = recovery.summary().clone();
    output::require_printed(print_result(&describe(&summary), json))?;
    if !accept_loss {
        let advice = "keep a copy of the directory, and run the command again with --accept-loss";
        return Err(CliError::usage(format!("nothing was changed; {advice}")));
    }
    recovery.finish().await?;
    output::print_note(&format!(
        "recovered the cluster; when the ttl of all locks has passed, run: leasehold node run {}",
        shell_word(&file.to_string_lossy())
    ));
    output::print_note("then start the other members with new directories, and restart all clients");
    Ok(if summary.unreadable_namespaces.is_empty() { 0 } else { EXIT_NEGATIVE })
}

fn describe(summary: &RecoverySummary) -> Summary {
    let RecoverySummary { name, term, entry, skipped_versions, skipped_ids, .. } = summary;
    let lost = match summary.last_write {
        Some(time) => format!("Writes after {}", output::rfc3339(time)),
        None => "All writes".to_owned(),
    };
    let mut lines = vec![
        format!("{name} has {}, up to log entry {entry} of term {term}.", output::values(summary.values)),
        format!("{lost} may be lost, also if they were acknowledged."),
        "A lock that was acquired by a lost write can be granted again before its ttl has passed.".to_owned(),
        format!("The new cluster skips {skipped_versions} versions."),
        format!(
            "It raises each sequence of ids, and `Counter::next` of the library, by {skipped_ids} (--skip-ids)."
        ),
        "The numbers of `leasehold incr` and the positions in logs are not raised, so they can repeat."
            .to_owned(),
    ];
    if !summary.other_members.is_empty() {
        lines.push(format!("It refuses the directories of {}.", summary.other_members.join(", ")));
        lines.push(
            "It also ends their processes when it reaches them. For staging, restore a snapshot instead."
                .to_owned(),
        );
    }
    for namespace in &summary.unreadable_namespaces {
        lines.push(format!(
            "The records in {namespace}_cluster/ are encrypted or unreadable, so their ids can repeat; skip \
             them with `leasehold ids allocate NAME COUNT` before the clients start."
        ));
    }
    let json = json!({
        "name": name,
        "term": term,
        "entry": entry,
        "values": summary.values,
        "last_write": summary.last_write.map(output::rfc3339),
        "skipped_versions": skipped_versions,
        "skipped_ids": skipped_ids,
        "other_members": summary.other_members,
        "unreadable_namespaces": summary.unreadable_namespaces,
    });
    Summary::new(json).lines(lines)
}
