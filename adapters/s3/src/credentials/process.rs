//! Runs the `credential_process` of a profile.

use std::process::Stdio;

use reqsign_aws_v4::{Credential, ProcessCredentialProvider};
use reqsign_core::{CommandExecute, CommandOutput, Context, ProvideCredential, Result};
use tokio::process::Command;

/// A command line that prints credentials. A shell runs it exactly as the profile has it.
#[derive(Clone, Debug)]
pub(super) struct CredentialProcess(pub(super) String);

impl ProvideCredential for CredentialProcess {
    type Credential = Credential;

    async fn provide_credential(&self, context: &Context) -> Result<Option<Credential>> {
        // reqsign only parses the output. If it had the line, it would split it and remove quotes.
        let context = context.clone().with_command_execute(self.clone());
        ProcessCredentialProvider::new().with_command("unused").provide_credential(&context).await
    }
}

impl CommandExecute for CredentialProcess {
    async fn command_execute<'a>(&'a self, _: &'a str, _: &'a [&'a str]) -> Result<CommandOutput> {
        let output = shell(&self.0).stdin(Stdio::null()).kill_on_drop(true).output().await?;
        let status = output.status.code().unwrap_or(-1);
        Ok(CommandOutput { status, stdout: output.stdout, stderr: output.stderr })
    }
}

#[cfg(not(windows))]
fn shell(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", line]);
    command
}

#[cfg(windows)]
fn shell(line: &str) -> Command {
    let mut command = Command::new("cmd");
    // `arg` would escape the quotes of the line. With `/S`, cmd removes only the outer ones.
    command.raw_arg(format!("/S /C \"{line}\""));
    command
}
