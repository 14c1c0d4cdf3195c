//! The servers that a URL names: `HOST:PORT,HOST:PORT`.

use leasehold_core::{Error, Result, store_url::StoreUrl};

/// Returns the addresses of the servers. `example` is a complete URL, and `advice` says where
/// credentials belong.
pub(super) fn servers<'a>(url: StoreUrl<'a>, example: &str, advice: &str) -> Result<Vec<&'a str>> {
    // A slash or a question mark in a password ends the hosts, and the text before it is no port.
    let has_bad_port = |host: &str| {
        host.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']') && port.parse::<u16>().is_err())
    };
    if url.credentials().is_some() || url.0.contains('@') && url.hosts().split(',').any(has_bad_port) {
        // The message does not repeat the URL, because it contains a secret.
        return Err(Error::invalid_input(format!("a URL must not contain credentials; {advice}")));
    }
    if url.hosts().is_empty() {
        return Err(Error::invalid_input(format!("the URL needs the address of a server: {example:?}")));
    }
    Ok(url.hosts().split(',').collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_with_a_separator_is_refused_and_not_repeated() {
        for url in ["etcd://app:hunter/2@db:1/x", "etcd://app:hunter?2@db", "etcd://app:/hunter@db"] {
            assert!(!servers(StoreUrl(url), "", "").unwrap_err().to_string().contains("hunter"));
        }
        assert_eq!(servers(StoreUrl("etcd://db:1,[::1],db/a@b"), "", "").unwrap(), ["db:1", "[::1]", "db"]);
    }
}
