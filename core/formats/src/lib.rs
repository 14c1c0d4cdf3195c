//! The keys, headers and checksums of the stored formats that several crates read.
//!
//! A mirror and the operations must understand the values of logs, snapshots and `Atomic`, but do
//! not own them. They use the same definitions as the owners, so a new format reaches all of them.
//! This crate is outside of the promise of compatibility. Its formats are inside.

pub mod atomic;
mod internal_folder;
pub mod jobs;
mod known_key;
pub mod locks;
pub mod log;
pub mod mirror;
pub mod record;
pub mod snapshots;

use std::fmt;

pub use internal_folder::InternalFolder;
pub use known_key::KnownKey;
pub use record::Record;

/// Returns the namespace in which `key` is `name`. It is empty, or ends with a slash.
pub fn namespace_of<'a>(key: &'a str, name: &str) -> Option<&'a str> {
    key.strip_suffix(name).filter(|start| start.is_empty() || start.ends_with('/'))
}

/// The error for a record whose format this program does not know. The record is not damaged.
#[derive(Debug)]
pub struct UnknownFormat(String);

impl UnknownFormat {
    /// Checks that the format `found` is 1 to `newest`. `what` names the record in the error.
    pub fn check(what: impl fmt::Display, found: u64, newest: u64) -> Result<(), Self> {
        let problem = match found {
            0 => "no release writes that; check which program has written it".to_owned(),
            _ if found <= newest => return Ok(()),
            _ => format!("this program knows only formats up to {newest}; upgrade this program"),
        };
        Err(Self(format!("{what} has format {found}, but {problem}")))
    }
}

impl fmt::Display for UnknownFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
