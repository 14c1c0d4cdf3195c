//! A store that three processes replicate, for one run of the demo.

use std::{env, fs, os::unix::process::CommandExt, path::Path, process::Stdio};

use leasehold::Environment;
use serde::Deserialize;
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
};

use crate::{access::tokens, exit::CliError};

/// A Raft cluster of three members. Dropping it kills them, and deletes their directories.
pub(super) struct Group {
    pub(super) url: String,
    _members: Vec<Child>,
    _directory: TempDir,
}

#[derive(Deserialize)]
struct Started {
    address: String,
}

impl Group {
    pub(super) async fn start() -> Result<Self, CliError> {
        let failed = |error: std::io::Error| CliError::system("cannot start a member", error);
        if tokens::from_environment().is_none() {
            // This process and its children read the token there, and only a new program can get
            // it.
            let mut again = std::process::Command::new(env::current_exe().map_err(failed)?);
            again.args(env::args_os().skip(1)).env(tokens::VARIABLE, Environment::default().random_id());
            return Err(failed(again.exec()));
        }
        let directory = tempfile::Builder::new().prefix("leasehold-demo-").tempdir().map_err(failed)?;
        let (mut members, mut addresses) = (Vec::new(), Vec::<String>::new());
        for name in ["a", "b", "c"] {
            let peers = addresses.first().map_or_else(String::new, |first| format!("{first:?}"));
            let settings =
                format!("name = {name:?}\ndirectory = {name:?}\nlisten = '127.0.0.1:0'\npeers = [{peers}]\n");
            let file = directory.path().join(format!("{name}.toml"));
            fs::write(&file, settings).map_err(failed)?;
            if addresses.is_empty() {
                crate::raft_member::read_settings(&file)?.create_group().await?;
            }
            let mut member = start_member(&file).map_err(failed)?;
            let mut stdout = BufReader::new(member.stdout.take().expect("stdout is piped"));
            let mut line = String::new();
            stdout.read_line(&mut line).await.map_err(failed)?;
            let started: Started = serde_json::from_str(&line)
                .map_err(|error| CliError::system("cannot start a member", error))?;
            addresses.push(started.address);
            members.push(member);
        }
        Ok(Self {
            url: format!("leasehold://{}", addresses.join(",")),
            _members: members,
            _directory: directory,
        })
    }
}

fn start_member(settings: &Path) -> std::io::Result<Child> {
    let mut command = Command::new(env::current_exe()?);
    // In a process group of its own, a member does not receive the Ctrl-C of the terminal.
    command
        .args(["node", "run", "--json", "--quiet"])
        .arg(settings)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
    command.spawn()
}
