//! The keys that combined stores keep for their own records.

pub(crate) use leasehold_core::safety::FOLDER;
use leasehold_core::{
    Error, Key, Prefix, Result,
    safety::{Origin, Refusal},
};

/// The keys of a combined store that callers cannot use: those below `_leasehold/`.
///
/// A combined store can be part of another one. The outer one then keeps its records one folder
/// deeper, below `_leasehold/_leasehold/`, and the inner one allows that.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReservedKeys {
    /// The deepest folder with a record of this combined store.
    folder: String,
    /// The random ID of the combined store, if it has been read.
    pub(crate) composite: String,
    /// This process has created the combined store, or has completed its creation.
    pub(crate) is_new: bool,
}

impl ReservedKeys {
    /// Reserves the folder of `record`, a record of this combined store in one of its underlying
    /// stores.
    pub(crate) fn include(&mut self, record: &Key) {
        let folder = record.rfind('/').map_or("", |slash| &record[..=slash]);
        if folder.len() > self.folder.len() {
            self.folder = folder.to_owned();
        }
    }

    /// Reserves the folders of `depth` combined stores that contain each other.
    pub(crate) fn deepen(&mut self, depth: usize) {
        if depth > self.depth() {
            self.folder = FOLDER.repeat(depth);
        }
    }

    /// Checks that callers can use `key`.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if it is reserved.
    pub(crate) fn check(&self, key: &Key) -> Result<()> {
        match self.contains(key) {
            false => Ok(()),
            true => Err(Error::invalid_input("keys below \"_leasehold/\" are reserved; use another key")
                .with_refusal(Refusal::ReservedKey)),
        }
    }

    /// Returns `true` if `key` is reserved.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        key.as_bytes().starts_with(FOLDER.as_bytes()) && !self.is_outer(key)
    }

    /// Returns `true` if a list of `prefix` does not contain `key`.
    pub(crate) fn hides(&self, key: &Key, prefix: &Prefix) -> bool {
        key.as_bytes().starts_with(FOLDER.as_bytes()) && !self.is_outer(prefix.as_str())
    }

    /// Returns the start of the keys for records of this combined store, such as `_leasehold/`.
    pub(crate) fn folder(&self) -> &str {
        &self.folder
    }

    /// Returns the number of combined stores at which this one is, counted from the stores.
    pub(crate) fn depth(&self) -> usize {
        self.folder.len() / FOLDER.len()
    }

    /// Returns `true` if `key` belongs to a combined store around this one.
    fn is_outer(&self, key: &str) -> bool {
        key.strip_prefix(&*self.folder).is_some_and(|rest| rest.starts_with(FOLDER))
    }
}

/// Returns `true` if `key` shows whether a combined store or a namespace is a clone.
///
/// A move would give it another version. Without it, the store is the original at its next use.
pub(crate) fn is_origin(key: &Key) -> bool {
    Origin::folder_of(key).is_some_and(|folder| folder.contains(FOLDER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_refuses_own_folder_and_allows_deeper_ones() {
        let key = |text: &str| Key::new(text).unwrap();
        let mut reserved = ReservedKeys::default();
        reserved.include(&key("_leasehold/_leasehold/composite"));
        reserved.include(&key("_leasehold/composite"));
        for text in ["a", "_leasehold", "a/_leasehold/b", "_leasehold/_leasehold/_leasehold/composite"] {
            assert!(reserved.check(&key(text)).is_ok(), "{text}");
        }
        let outer = key("_leasehold/_leasehold/_leasehold/composite");
        assert!(reserved.hides(&outer, &Prefix::default()));
        assert!(!reserved.hides(&outer, &Prefix::new("_leasehold/_leasehold/_leasehold/").unwrap()));
        for text in ["_leasehold/a", "_leasehold/composite", "_leasehold/_leasehold/composite"] {
            assert!(reserved.check(&key(text)).is_err(), "{text}");
        }
    }
}
