//! The command `mirror`: brings the copies of a store up to date, and compares them.

use clap::{Args, Subcommand};
use leasehold::{
    Stack,
    layers::{CopyStatus, Mirror, MirrorCheck, MirrorStore},
};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    store::{self, require_url},
};

#[derive(Args, Debug)]
#[command(after_help = "\
The stack file combines a store with its copies:

  store = { home = \"fs:/srv/data\", copies = [\"s3://backup\"] }

Programs copy their own writes. Run `leasehold mirror run` once a day, so that writes of programs \
that were killed are copied, too.")]
pub(crate) struct MirrorArgs {
    #[command(subcommand)]
    command: MirrorCommand,
}

#[derive(Subcommand, Debug)]
enum MirrorCommand {
    /// Compare all keys, and copy those that differ
    Run(MirrorOptions),
    /// Print when all keys were last compared
    Status(MirrorOptions),
    /// Print the keys that differ
    Verify {
        #[command(flatten)]
        options: MirrorOptions,
        /// Read and compare all values, not only their versions
        #[arg(long)]
        contents: bool,
        /// Also replace damaged and old values
        #[arg(long)]
        heal: bool,
    },
    /// Copy all values from a copy to a new store, after the old one was lost
    #[command(after_help = "Stop all programs that use the mirror before. Then put the new store into \
        their stack files. Writes that were not copied before the loss are lost.")]
    Restore {
        /// The URL of the new home store, which must be empty
        #[arg(value_name = "HOME")]
        home: String,
        /// The URLs of all copies. The values come from the first one
        #[arg(value_name = "COPY", required = true)]
        copies: Vec<String>,
    },
}

#[derive(Args, Debug)]
struct MirrorOptions {
    /// The stack file, instead of --config
    #[arg(value_name = "STACK")]
    file: Option<String>,
    /// Print JSON, one line for each mirror or copy
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: MirrorArgs, url: Option<String>) -> Result<u8, CliError> {
    let mut code = 0;
    match arguments.command {
        MirrorCommand::Run(options) => {
            for mirror in open(&options, url).await? {
                code = code.max(run_pass(&mirror, options.json).await?);
            }
        }
        MirrorCommand::Status(options) => {
            for mirror in open(&options, url).await? {
                for copy in mirror.status().await {
                    code = code.max(print_status(&copy, options.json)?);
                }
            }
        }
        MirrorCommand::Verify { options, contents, heal } => {
            for mirror in open(&options, url).await? {
                let check = match (contents, heal) {
                    (_, true) => mirror.heal().await?,
                    (true, false) => mirror.verify_contents().await?,
                    (false, false) => mirror.verify().await?,
                };
                code = code.max(print_check(&check, options.json)?);
            }
        }
        MirrorCommand::Restore { home, copies } => code = restore(&home, &copies).await?,
    }
    Ok(code)
}

/// Opens the mirrors that a stack file describes.
async fn open(options: &MirrorOptions, url: Option<String>) -> Result<Vec<MirrorStore>, CliError> {
    let url = require_url(options.file.clone().or(url))?;
    let opened = Stack::from_url(&url)?.open_existing().await?;
    if opened.mirrors.is_empty() {
        return Err(CliError::usage(format!("{url} has no copies; see leasehold mirror --help")));
    }
    Ok(opened.mirrors)
}

async fn restore(home: &str, copies: &[String]) -> Result<u8, CliError> {
    let mut opened = Vec::new();
    for copy in copies {
        opened.push(store::open_existing(copy).await?);
    }
    let home = store::open_or_create(home).await?;
    let mirror = opened.into_iter().fold(Mirror::new(home), Mirror::copy).restore().await?;
    let code = run_pass(&mirror, false).await?;
    output::print_note(
        "before you start programs that use unique ids, skip the ids that may have been used: leasehold ids \
         allocate --help",
    );
    Ok(code)
}

/// Copies the keys of one mirror. Returns the exit code.
async fn run_pass(mirror: &MirrorStore, json: bool) -> Result<u8, CliError> {
    let stats = mirror.run().await?;
    if json {
        let (compared, copied, failed) = (stats.compared, stats.copied, stats.failed);
        output::print_json(&json!({"compared": compared, "copied": copied, "failed": failed}))?;
    } else {
        let compared = output::count(stats.compared, "key", "keys");
        output::print_line(&format!("compared {compared}, copied {}", stats.copied))?;
    }
    if stats.failed == 0 {
        return Ok(0);
    }
    let failed = output::count(stats.failed, "key was", "keys were");
    output::print_error(&format!("{failed} not copied; see leasehold mirror verify"));
    Ok(EXIT_FAILED)
}

fn print_status(status: &CopyStatus, json: bool) -> Result<u8, CliError> {
    let last_pass = status.last_pass.map(output::rfc3339);
    if json {
        output::print_json(&json!({
            "home": status.home,
            "copy": status.copy,
            "last_pass": last_pass,
            "error": status.error.as_ref().map(ToString::to_string),
        }))?;
    } else {
        let last_pass =
            last_pass.map_or_else(|| "never complete".to_owned(), |time| format!("complete {time}"));
        output::print_line(&format!("{} -> {}  {last_pass}", status.home, status.copy))?;
    }
    match &status.error {
        Some(error) if !json => output::print_error(&error.to_string()),
        _ => {}
    }
    Ok(if status.error.is_some() { EXIT_FAILED } else { 0 })
}

fn print_check(check: &MirrorCheck, json: bool) -> Result<u8, CliError> {
    let remaining = check.different - check.healed;
    if json {
        output::print_json(&json!({
            "compared": check.compared,
            "different": check.different,
            "healed": check.healed,
            "keys": check.keys.iter().map(|key| key.as_str()).collect::<Vec<_>>(),
        }))?;
    } else {
        for key in &check.keys {
            output::print_line(key.as_str())?;
        }
        let (compared, healed) = (output::count(check.compared, "key", "keys"), check.healed);
        output::print_note(&format!("compared {compared}: {remaining} different, {healed} repaired"));
    }
    Ok(if remaining == 0 { 0 } else { EXIT_FAILED })
}
