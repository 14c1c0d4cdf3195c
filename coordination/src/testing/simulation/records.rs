//! Parsers of the stored records. They share no code with the coordinators, so that they also
//! detect errors in the encoding.

use std::collections::BTreeMap;

use leasehold_core::{Bytes, Key};
use serde::Deserialize;
use serde_json::Value;

/// The key prefix of heartbeats, which are written without a precondition.
pub(super) const HEARTBEATS: &str = "_cluster/members/heartbeats/";

#[derive(Deserialize)]
pub(super) struct LeaseRecord {
    pub(super) token: u64,
    pub(super) holder: Value,
    pub(super) state: Value,
    pub(super) sequence: u64,
    pub(super) op_id: String,
}

/// A record that contains a state machine.
#[derive(Deserialize)]
pub(super) struct StateRecord<S> {
    pub(super) sequence: u64,
    pub(super) state: S,
}

#[derive(Clone, Default, Deserialize)]
pub(super) struct LockRecord {
    #[serde(default)]
    pub(super) permits: usize,
    pub(super) token: u64,
    pub(super) holders: Vec<HolderRecord>,
    pub(super) queue: Vec<ClaimRecord>,
}

#[derive(Deserialize)]
pub(super) struct TableRecord {
    pub(super) locks: BTreeMap<String, LockRecord>,
}

#[derive(Clone, Deserialize)]
pub(super) struct HolderRecord {
    #[serde(flatten)]
    pub(super) claim: ClaimRecord,
    pub(super) token: u64,
}

#[derive(Clone, Deserialize)]
pub(super) struct ClaimRecord {
    pub(super) id: String,
    pub(super) owner: String,
    #[serde(default)]
    pub(super) shared: bool,
}

#[derive(Clone, Default, Deserialize)]
pub(super) struct BarrierRecord {
    pub(super) parties: usize,
    pub(super) generation: u64,
    pub(super) arrived: Vec<Value>,
}

#[derive(Deserialize)]
pub(super) struct MapRecord {
    pub(super) groups: Vec<ShardGroupRecord>,
}

#[derive(Deserialize)]
pub(super) struct ShardGroupRecord {
    pub(super) owner: Option<String>,
    pub(super) shards: Vec<(u32, u64)>,
}

#[derive(Clone, Deserialize)]
pub(super) struct LatchRecord {
    pub(super) count: u32,
    pub(super) left: u32,
}

/// Returns a record in one line.
pub(super) fn summary(key: &Key, bytes: &Bytes) -> String {
    let text = String::from_utf8_lossy(bytes);
    let summary = match serde_json::from_slice::<Value>(bytes) {
        Ok(value) if value.get("state").is_some_and(Value::is_object) && value.get("token").is_none() => {
            value["state"].to_string()
        }
        Ok(value) if value.get("token").is_some() => {
            format!(
                "token {} {} by {} ({})",
                value["token"], value["state"], value["holder"]["node"], value["sequence"]
            )
        }
        _ => text.replace('\n', " | "),
    };
    format!("{key}: {summary}")
}

/// Returns whether a write is a heartbeat or the renewal of a session. These would fill the trace.
pub(super) fn is_renewal(key: &Key, bytes: &Bytes) -> bool {
    if key.as_str().starts_with(HEARTBEATS) {
        return true;
    }
    let text = String::from_utf8_lossy(bytes);
    key.as_str().contains("/.sessions/")
        && text.contains("\"state\":\"held\"")
        && text.contains("\"token\":1,")
        && !text.contains("\"sequence\":0,")
}
