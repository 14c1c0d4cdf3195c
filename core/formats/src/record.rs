//! [`Record`]: the table of all keys that Leasehold writes, and of the rules for each.

use crate::{InternalFolder, jobs};

/// The kind of a key in an [`InternalFolder`]. `docs/internals/formats.md` describes the values.
///
/// Folders can contain each other, as the locks of a consumer group in a log. Such a key is
/// [several](Self::all) records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`parse` shows the keys of each variant")]
pub enum Record {
    Lock,
    LockTable,
    Session,
    StoreTest,
    LastRun,
    Leader,
    Proclamation,
    Barrier,
    Counter,
    CounterFloor,
    IdPool,
    IdRange,
    IdFloor,
    Member,
    ShardMap,
    ShardCounts,
    AlarmHint,
    AlarmSweep,
    ClusterId,
    ShardLocation,
    ShardLoss,
    Log,
    Atomic,
    Role,
    Identity,
    JobState,
    Trash,
    ColdCache,
    /// A record of 0.1.1 that no program reads. Its encryption key need not be kept.
    RetiredKey,
    Catalog,
    SnapshotData,
    History,
    UnfinishedRestore,
    ShardHost,
    ShardValue,
    Endpoint,
    Upload,
    Conformance,
    /// A key in this folder that Leasehold does not write. It belongs to a program.
    Unknown(InternalFolder),
}

/// What a snapshot does with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backup {
    /// Saves and restores it like a value.
    Copied,
    /// The same in a namespace, which is a store of its own. Leaves it out at the root.
    OfNamespace,
    /// Saves it. A restore combines it with the stored one, so that no number repeats.
    Merged,
    /// Leaves it out, because an old copy must never return. Logs have an archive instead.
    LeftOut,
}

/// The source of the name that follows the folder in a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// Leasehold, which never uses one name as both a key and a folder.
    Fixed,
    /// A user, below a fixed start.
    Chosen,
    /// A user or a test. So the key of any program can be mistaken for this record.
    Any,
}

/// How a record changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writes {
    /// It is replaced and deleted.
    Free,
    /// It is never written after a deletion. Locks stay, because they keep their fencing token.
    Permanent,
    /// It never changes, or only informs a later job. So a second or late write loses no data.
    Repeatable,
}

/// The layers through which a record passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layers {
    /// Those of the programs.
    All,
    /// The same without compression, so that processes with and without that layer share it.
    Uncompressed,
    /// Any, because jobs, servers and tests write it without the layers of the programs.
    Optional,
}

/// The answers to all questions that jobs, layers and adapters have about one kind of record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the types explain the fields")]
pub struct Rules {
    pub backup: Backup,
    pub name: Name,
    pub writes: Writes,
    pub layers: Layers,
}

impl Record {
    /// Returns the rules of the record.
    pub const fn rules(self) -> Rules {
        use Backup::{Copied, LeftOut, Merged, OfNamespace};
        use Layers::{All, Optional, Uncompressed};
        use Name::{Any, Chosen, Fixed};
        use Writes::{Free, Permanent, Repeatable};
        let (backup, name, writes, layers) = match self {
            Self::Lock => (LeftOut, Any, Permanent, Uncompressed),
            Self::Session | Self::IdRange => (LeftOut, Fixed, Free, Uncompressed),
            Self::LockTable | Self::StoreTest | Self::LastRun => (LeftOut, Fixed, Permanent, Uncompressed),
            Self::Leader => (LeftOut, Fixed, Permanent, All),
            Self::Barrier => (LeftOut, Chosen, Free, All),
            Self::Counter => (Merged, Chosen, Free, All),
            Self::IdPool => (Merged, Fixed, Free, Uncompressed),
            Self::CounterFloor
            | Self::IdFloor
            | Self::ShardCounts
            | Self::ClusterId
            | Self::ShardLocation => (Merged, Fixed, Free, All),
            Self::Proclamation
            | Self::Member
            | Self::ShardMap
            | Self::AlarmSweep
            | Self::ShardLoss
            | Self::Log
            | Self::Atomic => (LeftOut, Fixed, Free, All),
            Self::Role
            | Self::Identity
            | Self::ColdCache
            | Self::RetiredKey
            | Self::Catalog
            | Self::Upload => (OfNamespace, Fixed, Free, Optional),
            Self::JobState | Self::Trash | Self::SnapshotData | Self::History | Self::UnfinishedRestore => {
                (OfNamespace, Fixed, Repeatable, Optional)
            }
            Self::Conformance => (OfNamespace, Any, Free, Optional),
            Self::AlarmHint => (Copied, Fixed, Free, All),
            Self::ShardHost => (Copied, Chosen, Free, All),
            Self::Endpoint => (Copied, Fixed, Free, Optional),
            // At the root, it can be a record of a later release.
            Self::Unknown(InternalFolder::Cluster) => (OfNamespace, Any, Free, All),
            Self::ShardValue | Self::Unknown(_) => (Copied, Any, Free, All),
        };
        Rules { backup, name, writes, layers }
    }

    /// Returns the namespace of `key` and its outermost record, or `None` for a key of a program.
    ///
    /// The namespace is empty, or ends with a slash.
    pub fn of(key: &str) -> Option<(&str, Self)> {
        Self::all(key).next()
    }

    /// Returns each record that `key` is, with its namespace, from the outside in.
    pub fn all(key: &str) -> impl Iterator<Item = (&str, Self)> {
        InternalFolder::split(key).map(|(namespace, folder, name)| (namespace, Self::parse(folder, name)))
    }

    /// Returns `true` if `key` is this record, at any depth.
    pub fn matches(self, key: &str) -> bool {
        Self::all(key).any(|(_, record)| record == self)
    }

    /// Returns `true` if the rules of one of the records that `key` is meet `condition`.
    pub fn any(key: &str, condition: impl Fn(Rules) -> bool) -> bool {
        Self::all(key).any(|(_, record)| condition(record.rules()))
    }

    /// Interprets the `name` that follows `folder` in a key.
    fn parse(folder: InternalFolder, name: &str) -> Self {
        use InternalFolder::{Cluster, Conformance, Leasehold, Locks, ObjectStore, S3, Shards, Snapshots};
        let name = if folder == Leasehold { name.strip_prefix("encoded/").unwrap_or(name) } else { name };
        let (first, rest) = name.split_once('/').map_or((name, None), |(first, rest)| (first, Some(rest)));
        match (folder, first, rest) {
            (Locks, ".sessions", Some(_)) => Self::Session,
            (Locks, ".preflight" | ".certification", Some(_)) => Self::StoreTest,
            (Locks, ".tables", Some(_)) => Self::LockTable,
            (Locks, ".runs", Some(_)) => Self::LastRun,
            (Locks, ..) => Self::Lock,
            (Cluster, "elections", Some(name)) if name.ends_with("/leader") => Self::Leader,
            (Cluster, "elections", Some(_)) => Self::Proclamation,
            (Cluster, "barriers" | "latches", Some(_)) => Self::Barrier,
            (Cluster, "counters", Some(_)) => Self::Counter,
            (Cluster, "counter-floors", Some(_)) => Self::CounterFloor,
            (Cluster, "ids", Some(name)) if matches!(name.split_once('/'), Some((_, "pool"))) => Self::IdPool,
            (Cluster, "ids", Some(_)) => Self::IdRange,
            (Cluster, "id-floor", None) => Self::IdFloor,
            (Cluster, "members" | "requests", Some(_)) => Self::Member,
            (Cluster, "shard-map" | "topology", None) => Self::ShardMap,
            (Cluster, "shard-counts", None) => Self::ShardCounts,
            (Cluster, "alarms", Some(name)) if name.contains("/hints/") => Self::AlarmHint,
            (Cluster, "alarms", Some(_)) => Self::AlarmSweep,
            (Cluster, "shard-data-id", None) => Self::ClusterId,
            (Cluster, "shard-data", Some(_)) => Self::ShardLocation,
            (Cluster, "lost-shard-data" | "shard-data-gates", Some(_)) => Self::ShardLoss,
            (Cluster, "logs" | "blocks", Some(_)) => Self::Log,
            (Cluster, "atomic" | "commits", Some(_)) => Self::Atomic,
            (Leasehold, "composite", None) => Self::Role,
            (Leasehold, "promoted", Some(_)) => Self::ColdCache,
            (Leasehold, "retired-keys", Some(_)) => Self::RetiredKey,
            (Leasehold, ..) if name.starts_with(jobs::TRASH) => Self::Trash,
            (Leasehold, ..) if jobs::ALL.iter().any(|start| name.starts_with(start)) => Self::JobState,
            (Leasehold, ..) => Self::Identity,
            (Snapshots, "catalog", None) => Self::Catalog,
            (Snapshots, "data" | "index", Some(_)) => Self::SnapshotData,
            (Snapshots, "source", None) => Self::History,
            (Snapshots, "restoring", None) => Self::UnfinishedRestore,
            (S3, "buckets" | "uploads" | "parts" | "objects", Some(_)) => Self::Endpoint,
            (ObjectStore, "uploads", Some(_)) => Self::Upload,
            (Shards, "cluster", None) | (Shards, "copied", Some(_)) => Self::ShardHost,
            (Shards, ..) => Self::ShardValue,
            (Conformance, ..) => Self::Conformance,
            (Cluster | Snapshots | S3 | ObjectStore, ..) => Self::Unknown(folder),
        }
    }
}

/// Returns `true` if an adapter may repeat a write of `key` whose outcome is unknown.
///
/// But a late put of [`Record::UnfinishedRestore`] makes a finished restore look unfinished.
pub fn is_job_key(key: &str) -> bool {
    Record::any(key, |rules| rules.writes == Writes::Repeatable) || is_cold_value(key)
}

/// Returns `true` if `key` needs none of the layers that its store has recorded.
pub fn has_optional_layers(key: &str) -> bool {
    Record::any(key, |rules| rules.layers == Layers::Optional)
}

/// Returns `true` if `key` is [never written after a deletion](Writes::Permanent).
pub fn is_permanent(key: &str) -> bool {
    Record::of(key).is_some_and(|(_, record)| record.rules().writes == Writes::Permanent)
}

/// Returns the start of `key` that a user has named: all of it, or the namespace of a record.
pub fn named_part(key: &str) -> &str {
    match Record::of(key) {
        Some((namespace, record)) if record.rules().name == Name::Fixed => namespace,
        None if is_cold_value(key) => "",
        _ => key,
    }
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
    fn only_locks_and_leaders_are_permanent() {
        assert!(is_permanent("a/_locks/b") && is_permanent("_cluster/elections/a/leader"));
        for key in ["a", "_locks/.sessions/1", "_cluster/members/a", "_cluster/logs/a/0/groups/g/_locks/1"] {
            assert!(!is_permanent(key), "{key}");
        }
    }
}
