//! Addresses of servers: a host with or without a port.

/// Returns the URL of a server.
pub(crate) fn url(server: &str, default_port: u16, uses_tls: bool) -> String {
    let scheme = if uses_tls { "https" } else { "http" };
    // The colons in brackets belong to an IPv6 address.
    match server.rsplit_once(':') {
        Some((_, port)) if !port.contains(']') => format!("{scheme}://{server}"),
        _ => format!("{scheme}://{server}:{default_port}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_added_if_it_is_missing() {
        for (server, expected) in [
            ("etcd-1:2380", "http://etcd-1:2380"),
            ("etcd-1", "http://etcd-1:7"),
            ("[::1]:2380", "http://[::1]:2380"),
            ("[::1]", "http://[::1]:7"),
        ] {
            assert_eq!(url(server, 7, false), expected);
        }
        assert_eq!(url("a", 7, true), "https://a:7");
    }
}
