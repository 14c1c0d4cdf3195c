//! The command `leasehold-demo`: runs the demo in a temporary directory.

use std::process::exit;

use clap::Parser;
use leasehold_core::{ErrorKind, Result};
use leasehold_demo::DemoArgs;

/// The argument that starts a node instead of the demo.
const NODE_ARGUMENT: &str = "--node";

/// Show that processes on one store survive failures without losing data
#[derive(Parser)]
#[command(name = "leasehold-demo", version)]
struct Cli {
    #[command(flatten)]
    args: DemoArgs,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let code = run().await.unwrap_or_else(|error| {
        eprintln!("leasehold-demo: {error}");
        if error.kind() == ErrorKind::InvalidInput { 2 } else { 4 }
    });
    // Returning from `main` would wait for a thread that still reads stdin.
    exit(code.into());
}

async fn run() -> Result<u8> {
    if std::env::args_os().nth(1).is_some_and(|argument| argument == NODE_ARGUMENT) {
        return leasehold_demo::run_node(None).await.map(|()| 0);
    }
    leasehold_demo::run(Cli::parse().args, None, vec![NODE_ARGUMENT.to_owned()]).await
}
