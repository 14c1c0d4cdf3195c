//! The command `ui`: serves a status page that only reads the store.

mod access;
mod liveness;
mod namespaces;
mod page;
mod parts;
mod reader;
mod records;
mod server;

use std::time::Duration;

use clap::Args;
use leasehold::Stack;
use leasehold_operations::stores::open::shared_stack;
use serde_json::json;
use tokio::net::TcpListener;

use self::{
    access::Access,
    reader::{Sources, StatusReader},
    server::Server,
};
use crate::{
    admin::{Admin, AdminArgs},
    duration,
    exit::CliError,
    output,
    signals::Signals,
};

const HELP: &str = "\
The page shows problems first, and then locks, leaders, nodes, shards, mirrors, tiers, partitions and \
migrations. It shows no values, and writes nothing. The store is read only while the page is visible.

With --admin-listen, /metrics has the lag of the consumer groups of all logs.

Examples:
  leasehold ui --store ./data
  leasehold ui --config stack.toml --snapshots s3://backup/data

An address that other machines can reach needs an access token of at least 16 characters in the \
environment variable LEASEHOLD_UI_TOKEN. The browser asks for it as the password, with any user \
name. The connection is not encrypted, so use a proxy with TLS or an SSH tunnel on a network that \
you do not trust.";

#[derive(Args, Debug)]
#[command(after_help = HELP)]
pub(crate) struct UiArgs {
    /// The address to listen on; port 0 selects a free port
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:7480")]
    listen: String,
    /// Also accept this host name in the browser, besides localhost and IP addresses
    #[arg(long, value_name = "NAME")]
    allow_host: Vec<String>,
    /// Also show the newest snapshot of the store in this repository
    #[arg(long, value_name = "REPOSITORY")]
    snapshots: Option<String>,
    /// Use only the series whose newest snapshot has this name, as that of a read-only store
    #[arg(long, requires = "snapshots")]
    name: Option<String>,
    /// Also show the Raft cluster of the member that has these settings
    #[cfg(feature = "raft")]
    #[arg(long, value_name = "FILE")]
    node: Option<std::path::PathBuf>,
    /// The time between two updates, from 1s to 1h
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_interval)]
    interval: Duration,
    /// Warn if the last snapshot, `mirror run` or `tier run` is older than this
    #[arg(long, value_name = "DURATION", default_value = "2d", value_parser = duration::parse)]
    max_age: Duration,
    #[command(flatten)]
    admin: AdminArgs,
    /// Print the address of the page as one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: UiArgs, url: String) -> Result<u8, CliError> {
    let mut signals = Signals::receive()?;
    let sources = Sources {
        stack: shared_stack(&url)?.without_writes(),
        file: Stack::is_stack_file(&url).then_some(url),
        snapshots: arguments.snapshots.as_deref().map(shared_stack).transpose()?.map(Stack::without_writes),
        series: arguments.name,
        #[cfg(feature = "raft")]
        group: arguments.node.as_deref().map(read_node_file).transpose()?,
        max_age: arguments.max_age,
        interval: arguments.interval,
    };
    let cannot_listen = |error: std::io::Error| {
        CliError::usage(format!("cannot listen on {}: {error}; use another --listen", arguments.listen))
    };
    let listener = TcpListener::bind(&arguments.listen).await.map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;
    let token = std::env::var("LEASEHOLD_UI_TOKEN").ok().filter(|token| !token.is_empty());
    let access = std::sync::Arc::new(Access::new(address.ip(), token, arguments.allow_host)?);
    let of_metrics = access.clone();
    let is_authorized = Box::new(move |headers: &_| of_metrics.is_authorized(headers));
    let admin = Admin::of_logs(&arguments.admin, reader::open_store(&sources.stack), is_authorized);
    let _admin = signals.run_until_terminated(Box::pin(admin)).await?;
    let reader = signals.run_until_terminated(Box::pin(StatusReader::start(sources))).await?;
    let url = format!("http://{address}/");
    // A closed stdout does not stop the server.
    match arguments.json {
        true => output::print_json(&json!({"url": url, "address": address.to_string()}))?,
        false => output::print_line(&format!("the status page is at {url}"))?,
    };
    let server = Server::new(access, reader, arguments.interval);
    tokio::select! {
        code = signals.stopped() => Ok(code),
        never = server.serve(listener) => match never {},
    }
}

/// Reads the settings of `--node`, and checks its address and its credentials.
#[cfg(feature = "raft")]
fn read_node_file(path: &std::path::Path) -> Result<crate::raft_member::NodeFile, CliError> {
    let file = crate::raft_member::NodeFile::read(path)?;
    file.current_builder()?.client()?;
    Ok(file)
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = duration::parse(text)?;
    match (Duration::from_secs(1)..=Duration::from_secs(3600)).contains(&interval) {
        true => Ok(interval),
        false => Err("use a time from 1s to 1h".to_owned()),
    }
}
