//! The folders in which Leasehold stores its own state.

/// A folder in which Leasehold stores its own state. It can be in any namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalFolder {
    /// `_cluster/`: elections, members, shards and ids.
    Cluster,
    /// `_conformance/`: the values of a running conformance test.
    Conformance,
    /// `_leasehold/`: the identity of a store, and how it is combined with others.
    Leasehold,
    /// `_locks/`: leases and locks.
    Locks,
    /// `_object_store/`: unfinished uploads through the crate `object_store`.
    ObjectStore,
    /// `_s3/`: the buckets and unfinished uploads of the S3 endpoint.
    S3,
    /// `_shards/`: the data of the shards that a host has.
    Shards,
    /// `_snapshots/`: snapshots of other stores.
    Snapshots,
}

impl InternalFolder {
    /// All folders, in the order of their names.
    pub const ALL: [Self; 8] = [
        Self::Cluster,
        Self::Conformance,
        Self::Leasehold,
        Self::Locks,
        Self::ObjectStore,
        Self::S3,
        Self::Shards,
        Self::Snapshots,
    ];

    /// Returns the segment that names the folder, such as `_locks`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cluster => "_cluster",
            Self::Conformance => "_conformance",
            Self::Leasehold => "_leasehold",
            Self::Locks => "_locks",
            Self::ObjectStore => "_object_store",
            Self::S3 => "_s3",
            Self::Shards => "_shards",
            Self::Snapshots => "_snapshots",
        }
    }

    /// Returns the outermost internal folder that contains a key or a prefix of keys.
    ///
    /// Returns `None` for the keys of applications. The last segment of a key is not a folder.
    pub fn of(key: &str) -> Option<Self> {
        Self::split(key).next().map(|(_, folder, _)| folder)
    }

    /// Returns the internal folder that contains `key` and is in no namespace.
    pub fn at_root(key: &str) -> Option<Self> {
        Self::named(key.split_once('/')?.0)
    }

    /// Returns the folder with this name, or `None` if `segment` names none.
    pub fn named(segment: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|folder| folder.name() == segment)
    }

    /// Returns `true` if this folder contains `key`, at any depth.
    pub fn contains(self, key: &str) -> bool {
        Self::split(key).any(|(_, folder, _)| folder == self)
    }

    /// Returns `true` if `key` is a record with fencing tokens or ids, of which an old state must
    /// not return.
    pub fn is_coordination(key: &str) -> bool {
        Self::split(key).any(|(_, folder, _)| matches!(folder, Self::Locks | Self::Cluster))
    }

    /// Returns each internal folder of `key`, between its namespace and the rest of the key.
    pub(crate) fn split(key: &str) -> impl Iterator<Item = (&str, Self, &str)> {
        key.match_indices('_').filter_map(|(start, _)| {
            let (namespace, rest) = key.split_at(start);
            let rest = Some(rest).filter(|_| namespace.is_empty() || namespace.ends_with('/'))?;
            let (segment, name) = rest.split_once('/')?;
            Some((namespace, Self::named(segment)?, name))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_is_found_in_any_namespace() {
        for folder in InternalFolder::ALL {
            let name = folder.name();
            assert_eq!(InternalFolder::at_root(&format!("{name}/x")), Some(folder));
            assert_eq!(InternalFolder::at_root(&format!("a/{name}/x")), None);
            assert_eq!(InternalFolder::of(&format!("a/b/{name}/")), Some(folder));
            for key in [name.to_owned(), format!("a/{name}"), format!("{name}x/a"), format!("x{name}/a")] {
                assert_eq!(InternalFolder::of(&key), None, "{key}");
            }
        }
    }

    #[test]
    fn coordination_inside_another_folder_is_found() {
        assert_eq!(InternalFolder::of("_shards/1/_locks/a"), Some(InternalFolder::Shards));
        assert!(InternalFolder::is_coordination("_shards/1/_locks/a"));
        assert!(!InternalFolder::is_coordination("_shards/1/_locks"));
    }
}
