//! The keys of locks that adapters and layers treat specially.

/// The folder of the sessions of processes that use locks.
pub const SESSIONS: &str = "_locks/.sessions/";
/// The start of the keys with which a process tests the store. A random id follows.
pub const PROBES: &str = "_locks/.preflight/probe-";

/// Returns `true` if `key` is a session, in any namespace.
pub fn is_session(key: &str) -> bool {
    has_name_after(key, SESSIONS)
}

/// Returns `true` if `key` is a value with which a process tests the store, in any namespace.
pub fn is_probe(key: &str) -> bool {
    has_name_after(key, PROBES)
}

fn has_name_after(key: &str, start: &str) -> bool {
    key.rsplit_once(start).is_some_and(|(namespace, name)| {
        (namespace.is_empty() || namespace.ends_with('/')) && !name.contains('/')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_is_found_only_in_its_folder() {
        assert!(is_session("_locks/.sessions/1") && is_session("a/_locks/.sessions/1"));
        assert!(!is_session("my_locks/.sessions/1") && !is_session("_locks/.sessions/1/2"));
        assert!(is_probe("a/_locks/.preflight/probe-1") && !is_probe("_locks/.preflight/marker"));
    }
}
