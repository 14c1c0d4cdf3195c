//! The command `upgrade`: converts a store that preview 1 wrote.

use std::sync::atomic::{AtomicU64, Ordering};

use clap::Args;
use leasehold::{Upgrade, UpgradeEvent, UpgradeReport};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    output,
    table::escape_control,
};

/// The number of skipped values whose reasons are printed.
const MAX_REASONS: u64 = 20;

#[derive(Args, Debug)]
#[command(after_help = "\
Stop all programs of Leasehold preview 1 first. They refuse a directory afterwards. If values are \
encrypted, give the stack file with their keys. Stores of later versions need no upgrade.

The command can be interrupted and repeated. It converts all namespaces of the store.

Exits with 1 if values were skipped that may have an old format.

Examples:
  leasehold upgrade --dry-run ./data
  leasehold upgrade encrypted.toml")]
pub(crate) struct UpgradeArgs {
    /// The store or the stack file, instead of --store
    #[arg(value_name = "URL")]
    pub(crate) url: Option<String>,
    /// Print the keys that would be converted, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Also convert the fenced values of this lease or lock, which is in another store; can be
    /// repeated
    #[arg(long = "lease", value_name = "NAME")]
    leases: Vec<String>,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: UpgradeArgs, url: String) -> Result<u8, CliError> {
    let UpgradeArgs { dry_run, leases, json, .. } = arguments;
    let reasons = AtomicU64::new(0);
    let upgrade = leases.into_iter().fold(leasehold::upgrade(&url).dry_run(dry_run), Upgrade::lease);
    let upgrade = upgrade.on_event(move |event| match event {
        UpgradeEvent::Converted(key) if dry_run && !json => {
            // If stdout fails, the summary reports it.
            let _ = output::print_line(&escape_control(key.as_str()));
        }
        UpgradeEvent::Skipped(key, error) if reasons.fetch_add(1, Ordering::Relaxed) < MAX_REASONS => {
            output::print_error(&format!("skipped {:?}: {}", key.as_str(), error.message()));
        }
        _ => {}
    });
    let report = upgrade.await?;
    let UpgradeReport { old_directory, converted, skipped, .. } = report;
    if json {
        output::print_json(&json!({
            "dry_run": dry_run,
            "old_directory": old_directory,
            "converted": converted,
            "skipped": skipped,
        }))?;
    } else {
        output::print_line(&summary(&report, dry_run))?;
    }
    Ok(if skipped == 0 { 0 } else { EXIT_NEGATIVE })
}

fn summary(report: &UpgradeReport, dry_run: bool) -> String {
    let (convert, skip) = if dry_run { ("would convert", "skip") } else { ("converted", "skipped") };
    let directory = if report.old_directory { "the directory and " } else { "" };
    let converted = format!("{convert} {directory}{}", output::values(report.converted));
    match report.skipped {
        0 if report.converted == 0 && !report.old_directory => "the store is up to date".to_owned(),
        0 => converted,
        skipped => format!("{converted}, and {skip} {} that may be old", output::values(skipped)),
    }
}
