//! Default names for this process in locks, elections and the cluster.

const MAX_HOST_CHARS: usize = 48;

/// Returns the host name without the characters that a node name cannot have.
pub fn host() -> String {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let is_allowed = |c: &char| c.is_ascii_alphanumeric() || ".-_".contains(*c);
    let host: String = host.chars().filter(is_allowed).take(MAX_HOST_CHARS).collect();
    if host.trim_matches('.').is_empty() { "host".to_owned() } else { host }
}

/// Returns the host name and the id of this process.
pub fn process() -> String {
    of_process(std::process::id())
}

/// Returns the host name and the id of a process.
pub fn of_process(id: u32) -> String {
    format!("{}-{id}", host())
}
