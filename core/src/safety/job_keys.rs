//! The keys that only jobs write, so that an adapter may repeat a write with an unknown outcome.

use leasehold_formats::{
    jobs,
    snapshots::{self, DATA, HISTORY, INDEXES, UNFINISHED_RESTORE},
};

use super::FOLDER;

/// The starts of the keys of snapshots: data, indexes, and the markers in a saved store.
const SNAPSHOTS: [&str; 4] = [DATA, INDEXES, UNFINISHED_RESTORE, HISTORY];

/// Returns `true` if no write of an application can have `key`, in any namespace.
///
/// The value of such a key never changes, or only informs a later job. So a second or a late
/// copy of a write loses no data. But a late put of [`UNFINISHED_RESTORE`] makes a finished restore
/// look unfinished.
pub fn is_job_key(key: &str) -> bool {
    let is_below = |folder: &str, names: &[&str]| {
        key.rsplit_once(folder).is_some_and(|(namespace, name)| {
            let name = name.strip_prefix(super::store_id::ENCODED).unwrap_or(name);
            (namespace.is_empty() || namespace.ends_with('/')) && names.iter().any(|it| name.starts_with(it))
        })
    };
    is_below(snapshots::FOLDER, &SNAPSHOTS.map(|key| &key[snapshots::FOLDER.len()..]))
        || is_below(FOLDER, &jobs::ALL)
        || is_cold_value(key)
}

/// Returns `true` if `key` names one version of a value in a cold store.
fn is_cold_value(key: &str) -> bool {
    let is_hex = |text: &str, digits| text.len() == digits && text.bytes().all(|it| it.is_ascii_hexdigit());
    let name = key.rsplit_once("/leasehold-").and_then(|(_, name)| name.split_once('-'));
    name.is_some_and(|(owner, id)| is_hex(owner, 12) && is_hex(id, 24))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_keys_are_found_in_any_namespace() {
        for key in [
            "_snapshots/data/1/2",
            "_snapshots/restoring",
            "_leasehold/last-pass",
            "_leasehold/_leasehold/index-of-a/0-0",
            "_leasehold/encoded/kept/tier/1",
            "a/leasehold-0123456789ab-0123456789abcdef01234567",
        ] {
            assert!(is_job_key(key) && is_job_key(&format!("a/b/{key}")), "{key}");
        }
    }

    #[test]
    fn keys_that_programs_write_are_no_job_keys() {
        for key in [
            "data/1",
            "my_snapshots/data/1",
            "_snapshots/latest",
            "_leasehold/composite",
            "_leasehold/id",
            "_leasehold/origin",
            "_leasehold/origin-version",
            "_leasehold/maintenance/_locks/restore",
            "_locks/last-pass",
            "dist/leasehold-0.1.2-x86_64.tar.gz",
            "a/leasehold-0123456789ab-0123456789abcdef01234567/b",
        ] {
            assert!(!is_job_key(key), "{key}");
        }
    }
}
