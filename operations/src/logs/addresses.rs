//! The addresses of block stores, which the settings of a log contain.

use std::path::Path;

use leasehold_core::{
    Error, Result,
    store_url::{self, StoreUrl},
};
use leasehold_log::{Log, Opener};
use leasehold_stack::{Registry, Stack, check_is_whole};

use crate::{
    Context, Mode,
    stores::{open::open_existing, paths::refuse_database_inside},
};

/// Returns the opener for the block stores of logs. It never creates a store.
pub fn opener() -> Opener {
    opener_with(&Registry::new(), Mode::Write)
}

/// Works like [`opener`] with the names of `registry`. In a dry run, the stores refuse writes.
pub(crate) fn opener_with(registry: &Registry, mode: Mode) -> Opener {
    let (registry, for_roles) = (registry.clone(), registry.clone());
    Opener::new(move |address| {
        let stack = check_address(&address).and_then(|()| registry.stack(&address));
        async move {
            let stack = if mode.is_dry_run() { stack?.without_writes() } else { stack? };
            Ok(stack.open_existing().await?.store)
        }
    })
    .checking_roles(move |address| {
        let stack = for_roles.stack(&address);
        Box::pin(async move { check_is_whole(&stack?.without_writes()).await })
    })
}

/// Opens the log `name` in the store at `url`, with its block stores.
pub async fn open_log(cx: &Context, url: &str, name: &str) -> Result<Log> {
    Ok(Log::open(&open_existing(cx, url).await?, name).await?.with_opener(&opener()))
}

/// Opens a log for a change of its records or segments, which needs the whole store.
pub async fn open_log_to_change(cx: &Context, url: &str, name: &str) -> Result<Log> {
    let log = open_log(cx, url, name).await?;
    check_is_whole(&Stack::from_url(url)?).await.map(|()| log)
}

/// Returns the address under which a log in the store `home` finds the new block store `url`.
pub async fn address_of_new_store(url: &str, home: &str) -> Result<String> {
    check_address(url)?;
    let (stack, home) = (Stack::from_url(url)?, Stack::from_url(home)?);
    refuse_database_inside(&home, &stack)?;
    if home.encrypts() && !stack.encrypts() {
        return Err(Error::invalid_input(format!(
            "the store of the log encrypts, but {url:?} does not; name a stack file with `encrypt`"
        )));
    }
    // A namespace hides from the log that its store is part of a combined one, which can move
    // blocks.
    if !stack.key_prefix().is_empty() {
        check_is_whole(&stack).await?;
    }
    Ok(absolute(url))
}

/// Makes the path in `url` absolute, because other processes have other working directories.
pub(crate) fn absolute(url: &str) -> String {
    let parts = StoreUrl(url);
    let scheme = match parts.scheme() {
        None => String::new(),
        Some(scheme @ ("fs" | "sqlite")) => format!("{scheme}:"),
        Some(_) => return url.to_owned(),
    };
    let path = store_url::absolute(Path::new(parts.file_path()));
    format!("{scheme}{}{}", path.display(), &url[parts.split_query().0.len()..])
}

/// Refuses a URL that can contain a secret, or that makes this process send one to a host.
///
/// Each process that can write to the store of a log can change its addresses. S3 only signs
/// requests, but the other protocols send a password or an access token.
pub(crate) fn check_address(address: &str) -> Result<()> {
    let url = StoreUrl(address);
    let has_no_user = !address.contains('@') && !address.contains("%40");
    match url.scheme() {
        None | Some("fs" | "sqlite") => Ok(()),
        Some("s3") if has_no_user => Ok(()),
        Some("r2" | "gs" | "az") if has_no_user && url.parameters().next().is_none() => Ok(()),
        Some("mem") => Err(Error::invalid_input("mem: would lose its blocks; use a directory or a bucket")),
        Some(scheme) => Err(Error::invalid_input(format!(
            "a log does not store this URL of {scheme}:, to protect credentials; put it into a stack \
             file, and name that file"
        ))),
    }
}
