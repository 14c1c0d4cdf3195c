//! The keys of an election: the lease of its leader, and the value that the leader proclaims.

use leasehold_core::{Error, Key, Result};

use crate::node::check_name;

/// The key prefix of all elections.
pub(crate) const PREFIX: &str = "_cluster/elections";

/// The last segment of the lease's name.
pub(crate) const LEADER: &str = "leader";

/// Returns the name of the lease of the election `name`.
///
/// # Errors
/// `InvalidInput` if the name is not valid.
pub(super) fn lease_name(name: &str) -> Result<String> {
    check_name("an election", name)?;
    if name.contains('/') || name.starts_with('.') || name.len() > 100 {
        return Err(Error::invalid_input(format!(
            "{name:?} is not an election: a name has at most 100 bytes, contains no \"/\" and does \
             not begin with a dot"
        )));
    }
    Ok(format!("{name}/{LEADER}"))
}

pub(super) fn proclamation_key(name: &str) -> Result<Key> {
    Key::new(format!("{PREFIX}/{name}/proclamation"))
}
