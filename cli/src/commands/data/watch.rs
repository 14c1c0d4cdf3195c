//! The command `watch`.

use std::{ffi::OsString, pin::pin, process::Stdio, time::Duration};

use clap::Args;
use leasehold::{
    Body, Key, Object, Store,
    coordination::{KeyWatch, Watch},
};
use leasehold_operations::stores::open::shared_stack;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::process::Child;

use super::object_json;
use crate::{
    child,
    exit::CliError,
    outage::Deadline,
    output::{self, print_bytes, print_error, print_json, print_note},
    signals::Signals,
    store,
};

const HELP: &str = "\
The current value comes first, and then the value after each change, until interrupted. If a value \
changes several times quickly, only the last change is reported. It watches one key, not a prefix.

Each value is printed with a newline at its end. With CMD, nothing is printed, and CMD runs with \
the value on its stdin. After the key was deleted, CMD runs with an empty stdin. Changes during a \
run cause one more run afterwards. If CMD fails, the watch continues.";

const EXAMPLES: &str = "\
Examples:
  leasehold watch config
  leasehold watch config -- sh -c 'leasehold get config -o app.conf && systemctl reload app'";

#[derive(Args, Debug)]
#[command(
    override_usage = "leasehold watch [OPTIONS] <KEY> [-- <CMD>...]",
    after_help = format!("{HELP}\n\n{}\n\n{EXAMPLES}", child::VARIABLES_HELP)
)]
pub(crate) struct WatchArgs {
    /// The key, such as users/42
    key: String,
    /// Print one line of JSON for each value, as `get --json` does; the version is null if the key
    /// does not exist
    #[arg(long, conflicts_with = "command")]
    json: bool,
    /// Use the stored bytes, also with the header of a fenced store or the frame of a layer
    #[arg(long)]
    raw: bool,
    /// The command to run after each change, with its arguments
    #[arg(last = true, value_name = "CMD")]
    command: Vec<OsString>,
}

impl WatchArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let key = Key::new(&self.key)?;
        let mut signals = Signals::receive()?;
        let open = Deadline::NEVER.retry(async || {
            shared_stack(url)?;
            Box::pin(store::open_existing(url)).await
        });
        let store = signals.run_until_terminated(open).await?;
        let (stack, mut watch) = (leasehold::Stack::from_url(url)?, start(&store, &key)?);
        let mut existed = false;
        let mut stdout_closed = pin!(output::stdout_closed());
        loop {
            let object = tokio::select! {
                object = next_value(&mut watch, &store, &key) => object?,
                () = &mut stdout_closed, if self.command.is_empty() => return Ok(()),
                signal = signals.terminated() => return Err(CliError::terminated_by(signal)),
            };
            if let Some(value) =
                object.as_ref().and_then(|object| object.body.as_bytes()).filter(|_| !self.raw)
            {
                stack.check_value(&key, value)?;
            }
            if object.is_none() && !self.json {
                print_note(&format!(
                    "{key:?} {}",
                    if existed { "was deleted" } else { "does not exist yet" }
                ));
            }
            let was_deleted = std::mem::replace(&mut existed, object.is_some()) && object.is_none();
            let continues = if self.command.is_empty() {
                self.print(object).await?
            } else if object.is_some() || was_deleted {
                self.run_command(&key, object, &mut signals).await?;
                true
            } else {
                true
            };
            if !continues {
                return Ok(());
            }
        }
    }

    /// Prints the state of the key. Returns `false` if the reader of stdout has exited.
    async fn print(&self, object: Option<Object>) -> Result<bool, CliError> {
        match object {
            Some(object) if self.json => print_json(&object_json(&self.key, object).await?),
            None if self.json => print_json(&json!({"key": self.key, "version": null})),
            None => Ok(true),
            Some(object) => {
                let mut value: Vec<u8> = object.bytes().await?.into();
                if value.last() != Some(&b'\n') {
                    value.push(b'\n');
                }
                print_bytes(&value)
            }
        }
    }

    /// Runs the command with the value. A signal ends the watch when the command has ended.
    async fn run_command(
        &self,
        key: &Key,
        object: Option<Object>,
        signals: &mut Signals,
    ) -> Result<(), CliError> {
        let version = object.as_ref().map(|object| object.version().clone());
        let value = match object {
            Some(object) => object.bytes().await?,
            None => Default::default(),
        };
        let mut child = child::start(&self.command, key, version.as_ref(), Stdio::inherit())?;
        let written = child::write_stdin(child.stdin.take(), value);
        let signal = tokio::select! {
            ((), status) = async { tokio::join!(written, child.wait()) } => {
                let status = status
                    .map_err(|error| CliError::system("the command cannot be observed", error))?;
                if let Err(error) = child::check(&self.command, status, "the watch continues") {
                    print_error(&error.message);
                }
                return Ok(());
            }
            signal = signals.terminated() => signal,
        };
        forward(signal, &child);
        // Another signal ends the watch without waiting for the command.
        signals.run_until_terminated(async { Ok(child.wait().await) }).await?.ok();
        Err(CliError::terminated_by(signal))
    }
}

/// Starts a watch that continues after any outage.
fn start(store: &Store, key: &Key) -> leasehold::Result<KeyWatch> {
    Ok(Watch::key(store, key)?.retry_for(Duration::MAX))
}

/// Waits for the next state of the key, and reads the whole value.
async fn next_value(watch: &mut KeyWatch, store: &Store, key: &Key) -> Result<Option<Object>, CliError> {
    let read = async || {
        let Some(object) = watch.next().await? else { return Ok(None) };
        let (metadata, range) = (object.metadata.clone(), object.range.clone());
        match object.bytes().await {
            Ok(bytes) => {
                Ok(Some(Object::new(metadata, range, Body::from_bytes(leasehold::trim_counter(bytes)))))
            }
            Err(error) => {
                // The old watch would not return this version again.
                *watch = start(store, key)?;
                Err(error.into())
            }
        }
    };
    Deadline::NEVER.retry(read).await
}

/// Sends a signal to the command, except for those that a terminal has sent to it already.
fn forward(signal: Signal, child: &Child) {
    let id = child.id().and_then(|id| Pid::from_raw(id as i32));
    if let Some(id) = id
        && ![Signal::INT, Signal::QUIT].contains(&signal)
    {
        let _ = kill_process(id, signal);
    }
}
