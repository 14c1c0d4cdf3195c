//! The command `mirror status`: prints whether each replica is complete.

use leasehold::layers::CopyStatus;
use serde_json::json;

use super::StackArgs;
use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
};

pub(super) async fn run(arguments: StackArgs, url: Option<String>) -> Result<u8, CliError> {
    let mut code = 0;
    for mirror in arguments.open(url).await? {
        for status in mirror.status().await {
            print(&status, arguments.json)?;
            if status.error.is_some() || status.missed.is_some() {
                code = EXIT_FAILED;
            }
        }
    }
    Ok(code)
}

fn print(status: &CopyStatus, json: bool) -> Result<(), CliError> {
    let last_pass = status.last_pass.map(output::rfc3339);
    if json {
        output::print_json(&json!({
            "home": status.home,
            "copy": status.copy,
            "last_pass": last_pass,
            "error": status.error.as_ref().map(ToString::to_string),
            "complete": status.is_complete(),
            "missed": status.missed,
            "failed": status.failed,
            "omitted": status.omitted,
        }))?;
        return Ok(());
    }
    let state = match (&status.error, &status.missed, last_pass) {
        (Some(_), ..) => "not following the primary".to_owned(),
        (_, Some(missed), _) => format!("incomplete: {missed}"),
        (.., Some(time)) => format!("complete {time}"),
        (.., None) => "never complete".to_owned(),
    };
    output::print_line(&format!("{} -> {}  {state}", status.home, status.copy))?;
    if let Some(error) = &status.error {
        output::print_error(&error.to_string());
    }
    Ok(())
}
