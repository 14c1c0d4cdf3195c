//! The servers that a URL names: `HOST:PORT,HOST:PORT`.

use leasehold_core::{Error, Result, store_url::StoreUrl};

/// Returns the addresses of the servers. `example` is a complete URL, and `advice` says where
/// credentials belong.
pub(super) fn servers<'a>(url: StoreUrl<'a>, example: &str, advice: &str) -> Result<Vec<&'a str>> {
    if url.credentials().is_some() {
        // The message does not repeat the URL, because it contains a secret.
        return Err(Error::invalid_input(format!("a URL must not contain credentials; {advice}")));
    }
    if url.hosts().is_empty() {
        return Err(Error::invalid_input(format!("the URL needs the address of a server: {example:?}")));
    }
    Ok(url.hosts().split(',').collect())
}
