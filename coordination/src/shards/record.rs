//! The stored format of a shard map: one JSON object, with the shards grouped by owner.

use std::collections::BTreeMap;

use leasehold_core::{Bytes, Error, ErrorKind, Result, versioned};
use serde::{Deserialize, Serialize};

use super::{
    map::ShardMap,
    shard::{Shard, ShardId, ShardState},
};
use crate::{NodeName, Token};

/// The format that this version reads and writes. It includes the hash function
/// in `rendezvous.rs`.
const FORMAT: u64 = 1;

#[derive(Serialize, Deserialize)]
struct StoredMap {
    format: u64,
    version: u64,
    token: Token,
    /// Applications can have stored a map of preview 1 under a key of their own.
    #[serde(alias = "places")]
    groups: Vec<ShardGroup>,
}

/// The shards with the same owner and the same move target. Without an owner, they are unassigned.
#[derive(Serialize, Deserialize)]
struct ShardGroup {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    to: Option<String>,
    /// The number and the epoch of each shard.
    shards: Vec<(ShardId, u64)>,
}

impl ShardMap {
    /// The maximum size of a stored map, in bytes. A larger value is not a shard map.
    ///
    /// 10,000 shards take about 220 kB.
    pub const MAX_BYTES: u64 = 40 << 20;

    /// Encodes the map as JSON, in format 1. Equal maps result in equal bytes.
    ///
    /// ```text
    /// {"format":1,"version":12,"token":3,"groups":[
    ///   {"shards":[[7,0]]},
    ///   {"owner":"node-1","shards":[[0,1],[1,4]]},
    ///   {"owner":"node-1","to":"node-2","shards":[[2,1]]}]}
    /// ```
    ///
    /// Each pair is the number and the epoch of a shard.
    pub fn encode(&self) -> Bytes {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for shard in self.shards() {
            let owners = (shard.owner().map(NodeName::as_str), shard.moving_to().map(NodeName::as_str));
            groups.entry(owners).or_default().push((shard.id(), shard.epoch()));
        }
        let groups = groups.into_iter().map(|((owner, to), shards)| ShardGroup {
            owner: owner.map(str::to_owned),
            to: to.map(str::to_owned),
            shards,
        });
        let stored = StoredMap {
            format: FORMAT,
            version: self.version(),
            token: self.token(),
            groups: groups.collect(),
        };
        serde_json::to_vec(&stored).expect("names and numbers can be encoded as JSON").into()
    }

    /// Decodes a stored map.
    ///
    /// # Errors
    /// - [`Corrupt`](ErrorKind::Corrupt) if the bytes are not a valid map. Examples are a shard
    ///   that is listed twice, an invalid node name, or more than [`MAX_SHARDS`](Self::MAX_SHARDS)
    ///   shards.
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the map has another format.
    ///
    /// Do not overwrite the stored value in either case.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        if bytes.len() as u64 > Self::MAX_BYTES {
            return Err(corrupt());
        }
        let stored: StoredMap = versioned::decode_or("the shard map", bytes, FORMAT, corrupt)?;
        let mut shards = Vec::new();
        for group in stored.groups {
            group.append_to(&mut shards).map_err(|source| corrupt().with_source(source))?;
        }
        Self::recorded(stored.version, stored.token, shards).map_err(|source| corrupt().with_source(source))
    }
}

impl ShardGroup {
    fn append_to(self, shards: &mut Vec<Shard>) -> Result<()> {
        let state =
            match (self.owner.map(NodeName::new).transpose()?, self.to.map(NodeName::new).transpose()?) {
                (None, None) => ShardState::Free,
                (Some(owner), None) => ShardState::Owned { owner },
                (Some(owner), Some(to)) if owner != to => ShardState::Moving { owner, to },
                _ => return Err(Error::invalid_input("a shard must move from one node to another")),
            };
        for (id, epoch) in self.shards {
            if epoch == u64::MAX || (epoch == 0 && state != ShardState::Free) {
                return Err(Error::invalid_input(format!("shard {id} cannot have epoch {epoch}")));
            }
            shards.push(Shard::recorded(id, epoch, state.clone()));
        }
        Ok(())
    }
}

fn corrupt() -> Error {
    Error::new(
        ErrorKind::Corrupt,
        "the stored value is not a shard map and was not changed; find the program that wrote it, \
         and delete it only when no node serves a shard",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    fn map() -> ShardMap {
        let states = [
            (7, 0, ShardState::Free),
            (0, 1, ShardState::Owned { owner: name("node \"1\"") }),
            (1, 4, ShardState::Owned { owner: name("node \"1\"") }),
            (u32::MAX, 1, ShardState::Moving { owner: name("node \"1\""), to: name("ñ") }),
        ];
        let shards = states
            .map(|(id, epoch, state)| Shard::recorded(ShardId::new(id), epoch, state))
            .into_iter()
            .collect();
        ShardMap::recorded(12, Token::new(3), shards).unwrap()
    }

    #[test]
    fn decoding_returns_the_encoded_map() {
        assert_eq!(ShardMap::decode(&map().encode()).unwrap(), map());
        let empty = ShardMap::new(Token::new(1), []).unwrap();
        assert_eq!(ShardMap::decode(&empty.encode()).unwrap(), empty);
    }

    #[test]
    fn shard_map_format_matches_the_sample() {
        let sample = concat!(
            r#"{"format":1,"version":12,"token":3,"groups":[{"shards":[[7,0]]},"#,
            r#"{"owner":"node \"1\"","shards":[[0,1],[1,4]]},"#,
            r#"{"owner":"node \"1\"","to":"ñ","shards":[[4294967295,1]]}]}"#
        );
        assert_eq!(map().encode(), sample.as_bytes());
        assert_eq!(ShardMap::decode(sample.as_bytes()).unwrap(), map());
    }

    #[test]
    fn encoded_size_stays_within_its_limits() {
        let owned = |count: u32, epoch: u64, owner: &dyn Fn(u32) -> ShardState| {
            let shards = (0..count).map(|id| Shard::recorded(ShardId::new(u32::MAX - id), epoch, owner(id)));
            ShardMap::recorded(u64::MAX - 1, Token::new(u64::MAX - 1), shards.collect()).unwrap()
        };
        let typical =
            owned(10_000, 1_000, &|id| ShardState::Owned { owner: name(&format!("node-{}", id % 100)) });
        assert!(typical.encode().len() < 300_000, "{}", typical.encode().len());
        // Every shard moves between two other nodes, and JSON has to escape their names.
        let long = |id: u32, end: &str| name(&format!("{id:05}{}{end}", "\"".repeat(122)));
        let largest =
            owned(65_536, u64::MAX - 1, &|id| ShardState::Moving { owner: long(id, "a"), to: long(id, "b") });
        let bytes = largest.encode();
        assert!(bytes.len() as u64 <= ShardMap::MAX_BYTES, "{}", bytes.len());
        assert_eq!(ShardMap::decode(&bytes).unwrap(), largest);
    }

    #[test]
    fn invalid_maps_are_corrupt() {
        let with = |groups: &str| format!(r#"{{"format":1,"version":1,"token":1,"groups":[{groups}]}}"#);
        let many: String = (0..65_536).map(|id| format!("[{id},1],")).collect();
        for text in [
            String::new(),
            "[]".into(),
            "null".into(),
            r#"{"format":"1","version":1,"token":1,"groups":[]}"#.into(),
            r#"{"format":1,"version":1,"token":0,"groups":[]}"#.into(),
            r#"{"format":1,"version":18446744073709551615,"token":1,"groups":[]}"#.into(),
            r#"{"format":1,"version":1,"token":1}"#.into(),
            r#"{"format":1,"format":1,"version":1,"token":1,"groups":[]}"#.into(),
            with(r#"{"shards":[[1,0],[1,1]]}"#),
            with(r#"{"shards":[[1,0]]},{"owner":"a","shards":[[1,1]]}"#),
            with(r#"{"owner":"a","shards":[[1,0]]}"#),
            with(r#"{"owner":"a","shards":[[1,18446744073709551615]]}"#),
            with(r#"{"owner":"a","shards":[[4294967296,1]]}"#),
            with(r#"{"owner":"a","shards":[[-1,1]]}"#),
            with(r#"{"owner":"a","shards":[[1,1,1]]}"#),
            with(r#"{"owner":"a/b","shards":[[1,1]]}"#),
            with(r#"{"owner":"","shards":[[1,1]]}"#),
            with(r#"{"owner":"a","to":"a","shards":[[1,1]]}"#),
            with(r#"{"to":"a","shards":[[1,1]]}"#),
            with(&format!(r#"{{"owner":"a","shards":[{many}[65536,1]]}}"#)),
            with("") + " more",
        ] {
            let error = ShardMap::decode(text.as_bytes()).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corrupt, "{}: {error}", &text[..text.len().min(80)]);
        }
        let mut truncated = map().encode().to_vec();
        while truncated.pop().is_some() {
            assert_eq!(ShardMap::decode(&truncated).unwrap_err().kind(), ErrorKind::Corrupt);
        }
    }

    #[test]
    fn newer_format_asks_for_an_upgrade() {
        let error = ShardMap::decode(br#"{"format":2,"groups":{"new":true}}"#).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains("upgrade"), "{error}");
    }
}
