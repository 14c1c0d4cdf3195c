//! A participant: the name of a node, and an incarnation that is new after each restart.

use std::fmt;

use leasehold_core::{Error, Key, Random, Result, SystemRandom};

/// The maximum length in bytes of the name of a node, a lease or a lock.
pub(crate) const MAX_NAME_BYTES: usize = 128;

/// A node that takes part in coordination.
///
/// A node has a name, and an incarnation: 128 random bits that are new for each value created by
/// [`new`](Node::new). Two processes with the same name are therefore two holders. Clones have the
/// same incarnation, so create one `Node` for each process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    name: String,
    incarnation: String,
}

impl Node {
    /// Creates a node with a new incarnation.
    ///
    /// `name` has 1 to 128 bytes and is one segment of a key: it contains no `/` and no control
    /// characters, and is not `.` or `..`.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) with the violated rule.
    pub fn new(name: impl AsRef<str>) -> Result<Self> {
        Self::with_random(name, &SystemRandom)
    }

    /// Creates a node whose incarnation comes from `random`, for tests and simulations.
    ///
    /// # Errors
    /// As for [`new`](Node::new).
    pub fn with_random(name: impl AsRef<str>, random: &dyn Random) -> Result<Self> {
        let name = name.as_ref();
        check_node(name)?;
        let incarnation = format!("{:016x}{:016x}", random.next_u64(), random.next_u64());
        Ok(Self { name: name.to_owned(), incarnation })
    }

    /// Creates a node from the fields of a stored record or of a message.
    #[doc(hidden)]
    pub fn recorded(name: String, incarnation: String) -> Self {
        Self { name, incarnation }
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the incarnation: a random id of this run of the node, with 32 hexadecimal digits.
    pub fn incarnation(&self) -> &str {
        &self.incarnation
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.incarnation.get(..8).unwrap_or(&self.incarnation))
    }
}

/// Checks that `name` is a valid name for a node.
pub(crate) fn check_node(name: &str) -> Result<()> {
    check_name("a node", name)?;
    if name.contains('/') {
        return Err(Error::invalid_input(format!("{name:?} is not a node: a name must not contain \"/\"")));
    }
    Ok(())
}

/// Checks that `name` is a [valid name](Key::from_name) of at most 128 bytes.
///
/// `what` names the thing in the error, such as `a lock`.
pub(crate) fn check_name(what: &str, name: &str) -> Result<Key> {
    if name.len() > MAX_NAME_BYTES {
        return Err(Error::invalid_input(format!(
            "the name of {what} has at most {MAX_NAME_BYTES} bytes, this one has {}",
            name.len()
        )));
    }
    Key::from_name_of(what, name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_the_same_name_are_distinct() {
        let (first, second) = (Node::new("node-1").unwrap(), Node::new("node-1").unwrap());
        assert_eq!(first.name(), second.name());
        assert_ne!(first, second);
        assert_eq!(first.incarnation().len(), 32);
    }

    #[test]
    fn node_invalid_name_is_rejected() {
        for name in ["", "a/b", "..", "a\n", "/", &"n".repeat(129)] {
            let error = Node::new(name).unwrap_err();
            assert_eq!(error.kind(), leasehold_core::ErrorKind::InvalidInput, "{name:?}");
            assert!(error.message().contains("a node"), "{error}");
        }
        assert!(Node::new("n".repeat(128)).is_ok());
    }
}
