//! Keeps a client with the Raft cluster that it has opened.
//!
//! Another cluster can take over an address at any time. So the client names its cluster in the
//! metadata of its calls, and the server compares it.

use http::{HeaderMap, HeaderValue};
use leasehold_core::{Error, Result};

/// The metadata with the id of the cluster, as 16 hexadecimal digits.
const METADATA: &str = "leasehold-group";

/// Adds the id of a cluster to the metadata of a call.
pub(crate) fn add(headers: &mut HeaderMap, group: u64) {
    let value = HeaderValue::try_from(format!("{group:016x}")).expect("digits are a valid header");
    headers.insert(METADATA, value);
}

/// Checks that a call names this cluster, or none.
///
/// # Errors
/// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if it names another one.
pub(crate) fn check(headers: &HeaderMap, group: u64) -> Result<()> {
    let Some(named) = headers.get(METADATA) else { return Ok(()) };
    if named.to_str().is_ok_and(|named| u64::from_str_radix(named, 16) == Ok(group)) {
        return Ok(());
    }
    Err(Error::invalid_input(
        "the server replicates another store than the client has opened; check the addresses, and open \
         the store again",
    ))
}
