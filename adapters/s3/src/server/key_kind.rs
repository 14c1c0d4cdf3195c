//! The keys of Leasehold's own records, for which a check of the server is not needed.

use leasehold_core::safety::{InternalFolder, is_job_key};

/// Splits `key` into its namespace, its internal folder, and the rest.
fn split(key: &str) -> Option<(&str, InternalFolder, &str)> {
    let folder = InternalFolder::of(key)?;
    let start = key.split_inclusive('/').take_while(|it| it.strip_suffix('/') != Some(folder.name()));
    let (namespace, rest) = key.split_at(start.map(str::len).sum());
    Some((namespace, folder, &rest[folder.name().len() + 1..]))
}

/// Returns the start of `key` that a user has named: all of it, or the namespace of a record.
///
/// The names that Leasehold chooses are never a key and a folder at once.
pub(super) fn named_part(key: &str) -> &str {
    let starts = |name: &str, starts: &[&str]| starts.iter().any(|it| name.starts_with(it));
    match split(key) {
        None if is_job_key(key) => "",
        None | Some((_, InternalFolder::Shards | InternalFolder::Conformance, _)) => key,
        Some((_, InternalFolder::Locks, name)) if !starts(name, &[".sessions/", ".preflight/", ".runs/"]) => {
            key
        }
        Some((_, InternalFolder::Cluster, name)) if starts(name, &["counters/", "latches/", "barriers/"]) => {
            key
        }
        Some((namespace, ..)) => namespace,
    }
}

/// Returns `true` for the records of locks and leaders, which keep their fencing token.
pub(super) fn is_never_deleted(key: &str) -> bool {
    match split(key) {
        Some((_, InternalFolder::Locks, name)) => !name.starts_with(".sessions/"),
        Some((_, InternalFolder::Cluster, name)) => {
            name.starts_with("elections/") && name.ends_with("/leader")
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_part_ends_where_leasehold_chooses_the_name() {
        for key in
            ["a/b", "a/_locks", "_locks/backup/db", "n/_locks/a", "_cluster/counters/a", "_shards/1/x/a"]
        {
            assert_eq!(named_part(key), key);
        }
        for key in [
            "_locks/.sessions/1",
            "_locks/.runs/backup/db",
            "_cluster/logs/a/0/groups/g/_locks/1",
            "_snapshots/data/1/2",
            "_leasehold/id",
        ] {
            assert_eq!(named_part(key), "");
            assert_eq!(named_part(&format!("my_locks/b/{key}")), "my_locks/b/");
        }
    }

    #[test]
    fn only_locks_and_leaders_are_never_deleted() {
        assert!(is_never_deleted("a/_locks/b") && is_never_deleted("_cluster/elections/a/leader"));
        for key in ["a", "_locks/.sessions/1", "_cluster/members/a", "_cluster/logs/a/0/groups/g/_locks/1"] {
            assert!(!is_never_deleted(key), "{key}");
        }
    }
}
