//! The command `update`: a compare-and-swap loop around a command.

use std::{ffi::OsString, process::Stdio};

use clap::Args;
use futures_util::FutureExt;
use leasehold::{Attributes, Backoff, Body, Bytes, Key, Precondition, Stack, Store, Version};
use serde_json::json;
use tokio::io::AsyncReadExt;

use super::internal_keys::ForceArg;
use crate::{
    child,
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    output::{self, require_printed},
    store,
};

const HELP: &str = "\
CMD reads the value from stdin and prints the new value. If another writer changes the value \
meanwhile, CMD runs again with the changed value. So no change is lost, but CMD can run several \
times. For a missing key, its input is empty.

Nothing is written if CMD fails, prints nothing, or prints what it has read. It can print up to 256 MiB.";

const EXIT_HELP: &str = "\
Exits with the exit code of CMD if it fails, and with 1 if other writers were faster 100 times, or if \
CMD prints nothing for a key that is missing or has content.

Examples:
  leasehold update config -- sed s/debug/info/
  leasehold update settings -- jq .workers=8";

#[derive(Args, Debug)]
#[command(
    override_usage = "leasehold update [OPTIONS] <KEY> -- <CMD>...",
    after_help = format!("{HELP}\n\n{}\n\n{EXIT_HELP}", child::VARIABLES_HELP)
)]
pub(crate) struct UpdateArgs {
    /// The key, such as users/42
    key: String,
    #[command(flatten)]
    force: ForceArg,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
    /// The command to run, with its arguments
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

/// The value that the command reads. A missing key has an empty value without a version.
#[derive(Default)]
struct Current {
    value: Bytes,
    version: Option<Version>,
    attributes: Attributes,
}

impl UpdateArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let key = self.force.parse(&self.key)?;
        let store = store::open_existing(url).await?;
        let version = self.update(&Stack::from_url(url)?, &store, &key).await?;
        store.flush().await?;
        if self.json {
            let updated = version.is_some();
            let version = version.as_ref().map(Version::as_str);
            require_printed(output::print_json(
                &json!({"key": self.key, "updated": updated, "version": version}),
            ))?;
        }
        Ok(())
    }

    /// Runs the command until its output is stored. Returns the new version, or `None` if the
    /// command did not change the value.
    async fn update(&self, stack: &Stack, store: &Store, key: &Key) -> Result<Option<Version>, CliError> {
        let backoff = Backoff::default();
        for attempt in 0..backoff.max_attempts {
            let Current { value, version, attributes } = read(store, key).await?;
            stack.check_value(key, &value)?;
            let new = self.filter(key, version.as_ref(), value.clone()).await?;
            if version.is_none() && new.is_empty() {
                let message = format!("there is no key {key:?}, and the command has printed no value for it");
                return Err(CliError::new(EXIT_NEGATIVE, message));
            }
            if new == value {
                return Ok(None);
            }
            if new.is_empty() {
                let message = format!(
                    "the command has printed nothing, so {key:?} was not changed; let it print the new value, or \
                     empty the value with `put --if-match` and the version that `stat` prints"
                );
                return Err(CliError::new(EXIT_NEGATIVE, message));
            }
            let precondition = version.map_or(Precondition::Absent, Precondition::Matches);
            match store.put(key, new).precondition(precondition).attributes(attributes).await {
                Ok(version) => return Ok(Some(version)),
                Err(error) if error.is_lost_race() => {}
                Err(error) => return Err(error.into()),
            }
            backoff.wait(attempt, store.environment()).await;
        }
        let message = format!(
            "other writers changed {key:?} during each of {} attempts, so nothing was written; try again, or \
             let all writers use: leasehold lock",
            backoff.max_attempts
        );
        Err(CliError::new(EXIT_NEGATIVE, message))
    }

    /// Runs the command once and returns what it prints.
    async fn filter(&self, key: &Key, version: Option<&Version>, value: Bytes) -> Result<Bytes, CliError> {
        let mut child = child::start(&self.command, key, version, Stdio::piped())?;
        // Both at once: the command can print before it has read everything.
        let written = child::write_stdin(child.stdin.take(), value);
        let stdout = child.stdout.take().expect("stdout is a pipe");
        let unobserved = |error| CliError::system("the command cannot be observed", error);
        let read = async {
            let mut output = Vec::new();
            stdout.take(Body::MAX_COLLECT_BYTES + 1).read_to_end(&mut output).await.map_err(unobserved)?;
            if output.len() as u64 <= Body::MAX_COLLECT_BYTES {
                return Ok(output);
            }
            let _ = child.start_kill();
            let message =
                format!("the command has printed over 256 MiB, so {key:?} was not changed; use put");
            Err(CliError::new(EXIT_FAILED, message))
        };
        let ((), output) = tokio::try_join!(written.map(Ok), read)?;
        child::check(
            &self.command,
            child.wait().await.map_err(unobserved)?,
            &format!("{key:?} was not changed"),
        )?;
        Ok(output.into())
    }
}

async fn read(store: &Store, key: &Key) -> Result<Current, CliError> {
    let Some(object) = store.get(key).latest().await? else { return Ok(Current::default()) };
    let metadata = object.metadata.clone();
    let value = leasehold::trim_counter(object.bytes().await?);
    Ok(Current { value, version: Some(metadata.version), attributes: metadata.attributes.for_new_content() })
}
