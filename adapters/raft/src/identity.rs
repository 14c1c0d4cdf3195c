//! [`Identity`]: the file that says to which member and cluster a directory belongs.

use leasehold_core::{Error, ErrorKind, Result, Store};
use serde::{Deserialize, Serialize};

use crate::format;

const KEY: &str = "identity";

/// The numbers of a member. They are random, and belong to its directory.
///
/// A member that has lost its log must not return under the same number: it could vote again in a
/// term in which it has voted already.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) member: u64,
    /// `None` until the cluster has accepted the member.
    pub(crate) group: Option<u64>,
    /// Whether the directory has a log.
    pub(crate) has_log: bool,
}

/// The other fields of the same JSON object. The first release neither writes nor reads them.
#[derive(Deserialize)]
struct Header {
    #[serde(default)]
    format: u32,
    checksum: Option<u32>,
}

impl Identity {
    /// Returns `None` if the directory has no identity.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the file is damaged, and another kind if the
    /// directory has a newer format.
    pub(crate) async fn read(state: &Store) -> Result<Option<Self>> {
        let Some(file) = state.get(KEY).await? else { return Ok(None) };
        let json = file.bytes().await?;
        let damaged = || Error::new(ErrorKind::Corrupt, "state/identity has invalid content");
        let header: Header = serde_json::from_slice(&json).map_err(|_| damaged())?;
        // The checksum does not cover the format. But an identity of a later format lacks
        // `has_log`, so a later number in a complete identity is damage.
        let Ok(identity) = serde_json::from_slice::<Self>(&json) else {
            format::check("the directory of the member", header.format)?;
            return Err(damaged());
        };
        let is_possible = header.format <= format::FIRST && (identity.group.is_some() || !identity.has_log);
        match is_possible && header.checksum.is_none_or(|checksum| checksum == identity.checksum()) {
            true => Ok(Some(identity)),
            false => Err(damaged()),
        }
    }

    pub(crate) async fn write(self, state: &Store) -> Result<()> {
        let mut json = serde_json::to_value(self).expect("numbers are valid JSON");
        json["format"] = format::FIRST.into();
        json["checksum"] = self.checksum().into();
        state.put(KEY, json.to_string()).await.map(drop)
    }

    fn checksum(self) -> u32 {
        let numbers = [self.member, self.group.unwrap_or(0), self.has_log.into()];
        crc32fast::hash(numbers.map(u64::to_le_bytes).as_flattened())
    }
}
