//! [`KnownKey`]: what a key is in a log or in a repository.

use crate::{log, namespace_of, snapshots};

/// A key of a log or of a repository, with its name in the folder of its kind.
///
/// Slots and segments are the content of a root. Indexes and data are the content of a catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the constants of the keys explain the variants")]
pub enum KnownKey<'a> {
    Settings,
    Root,
    Slot(&'a str),
    Segment(&'a str),
    Catalog,
    Index(&'a str),
    Data(&'a str),
}

impl<'a> KnownKey<'a> {
    /// Returns the folder of a log, a partition or a repository, and what `key` is in it.
    ///
    /// The folder of a repository is its namespace. Returns `None` for any other key.
    pub fn of(key: &'a str) -> Option<(&'a str, Self)> {
        // Splits the key before its last `depth` segments.
        let split = |depth: usize| Some(key.split_at(key.rmatch_indices('/').nth(depth - 1)?.0 + 1));
        let below =
            |folder, depth| split(depth).and_then(|(start, name)| Some((namespace_of(start, folder)?, name)));
        let is_in_log = |depth| below(log::LOGS, depth).is_some();
        let in_partition = |folder| below(folder, 1).filter(|_| is_in_log(5));
        match split(1)? {
            (folder, log::SETTINGS) if is_in_log(2) => Some((folder, Self::Settings)),
            (folder, log::ROOT) if is_in_log(4) => Some((folder, Self::Root)),
            _ => in_partition(log::SLOTS)
                .map(|(folder, name)| (folder, Self::Slot(name)))
                .or_else(|| in_partition(log::SEGMENTS).map(|(folder, name)| (folder, Self::Segment(name))))
                .or_else(|| namespace_of(key, snapshots::CATALOG).map(|namespace| (namespace, Self::Catalog)))
                .or_else(|| below(snapshots::INDEXES, 2).map(|(start, name)| (start, Self::Index(name))))
                .or_else(|| below(snapshots::DATA, 2).map(|(start, name)| (start, Self::Data(name)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_known_in_any_namespace() {
        let partition = "_cluster/logs/a/0/1/";
        for namespace in ["", "a/b/"] {
            for (start, rest, kind) in [
                ("_cluster/logs/a/", "settings", KnownKey::Settings),
                (partition, "root", KnownKey::Root),
                (partition, "slots/7", KnownKey::Slot("7")),
                (partition, "segments/9-0", KnownKey::Segment("9-0")),
                ("", "_snapshots/catalog", KnownKey::Catalog),
                ("", "_snapshots/index/a/0", KnownKey::Index("a/0")),
                ("", "_snapshots/data/a/0", KnownKey::Data("a/0")),
            ] {
                let start = format!("{namespace}{start}");
                assert_eq!(KnownKey::of(&format!("{start}{rest}")), Some((&*start, kind)));
            }
        }
    }

    #[test]
    fn similar_key_is_not_known() {
        for key in [
            "root",
            "a/0/1/slots/7",
            "_snapshots/source",
            "my_snapshots/catalog",
            "my_cluster/logs/a/settings",
            "_cluster/logs/a/0/groups/slots/offsets/0",
            "_cluster/logs/a/0/1/cut/7f/slots/7",
        ] {
            assert_eq!(KnownKey::of(key), None, "{key}");
        }
    }
}
