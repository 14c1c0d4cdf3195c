//! The command `serve`: serves a store to other programs and machines.

mod credentials;
mod s3;
mod store;

use clap::{Args, Subcommand};

use crate::{admin::log::LogSettings, exit::CliError};

/// The largest number of connections of a server.
const MAX_CONNECTIONS: u64 = 1_024;

#[derive(Args, Debug)]
pub(crate) struct ServeArgs {
    #[command(subcommand)]
    protocol: Protocol,
}

#[derive(Subcommand, Debug)]
enum Protocol {
    /// Serve the store as an S3 endpoint until interrupted
    S3(s3::S3Args),
    /// Serve the store to other machines until interrupted, as leasehold://HOST
    Store(store::StoreArgs),
}

impl ServeArgs {
    pub(crate) fn log_settings(&self) -> LogSettings {
        let (monitoring, has_requests) = match &self.protocol {
            Protocol::S3(arguments) => (&arguments.monitoring, arguments.log),
            Protocol::Store(arguments) => (&arguments.monitoring, false),
        };
        LogSettings { format: monitoring.log_format, has_requests }
    }
}

pub(crate) async fn run(arguments: ServeArgs, url: String) -> Result<u8, CliError> {
    match arguments.protocol {
        Protocol::S3(arguments) => s3::run(arguments, &url).await,
        Protocol::Store(arguments) => store::run(arguments, &url).await,
    }
}
