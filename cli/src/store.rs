//! Opens the store that the command line names.

use clap::Args;
use leasehold::{Stack, Store};
use leasehold_operations::stores::open;
use leasehold_stack::{Frames, checking_frames};

use crate::{exit::CliError, operation::context};

#[derive(Args, Debug)]
pub(crate) struct StackArg {
    /// The stack file or the store, instead of --config or --store
    #[arg(value_name = "STACK")]
    file: Option<String>,
}

impl StackArg {
    /// Returns the argument, or else the `url` of the global options. Fails if both are missing.
    pub(crate) fn or(&self, url: Option<String>) -> Result<String, CliError> {
        require_url(self.file.clone().or(url))
    }
}

/// Returns the URL, or an error that says how to give one.
pub(crate) fn require_url(url: Option<String>) -> Result<String, CliError> {
    url.ok_or_else(|| {
        CliError::usage("no store is given; use --store URL or set LEASEHOLD_STORE, for example to fs:./data")
    })
}

/// Opens an existing store. The first request reports a missing bucket.
pub(crate) async fn open_existing(url: &str) -> Result<Store, CliError> {
    Ok(open::open_existing(context(), url).await?)
}

/// Opens the store that a test or the demo fills. Creates a missing one, and says so.
pub(crate) async fn open_or_create(url: &str) -> Result<Store, CliError> {
    Ok(open::open_or_create(context(), &Stack::from_url(url)?).await?)
}

/// Opens an existing store for a server. Its clients receive stubs and tombstones as they are
/// stored, because they can be the processes that combine it with other stores.
pub(crate) async fn open_to_serve(url: &str, frames: Frames) -> Result<Store, CliError> {
    Ok(context()
        .register(leasehold_stack::open_to_serve(&checking_frames(Stack::from_url(url)?, frames)).await?)
        .store)
}

/// Opens an existing store that other processes can open too.
///
/// # Errors
/// Exit code 2 for `mem:`, which only one process can see, and for the reasons of
/// [`open_existing`].
pub(crate) async fn open_shared(url: &str) -> Result<Store, CliError> {
    Ok(context().register(open::shared_stack(url)?.open_existing().await?).store)
}

/// Works like [`open_shared`], for a command that only shows locks, leaders or members.
///
/// Their clients would test the store with writes, which a replica or a partition must not receive.
pub(crate) async fn open_to_observe(url: &str) -> Result<Store, CliError> {
    Ok(leasehold_stack::for_observers(open_shared(url).await?))
}
