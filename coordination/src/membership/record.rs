//! The stored record and the heartbeat key of a cluster member.

use std::time::Duration;

use leasehold_core::{Environment, Key, Metadata, Result, Store};
use serde::{Deserialize, Serialize};

use super::metadata::{NodeMetadata, Role};
use crate::{
    Ttl,
    age::{confirmed_age, unix_millis},
    call,
    cas_record::{CasRecord, State},
};

/// The prefix of all membership keys.
pub(crate) const PREFIX: &str = "_cluster/members";

/// The maximum size of a heartbeat in bytes.
const MAX_HEARTBEAT_BYTES: u64 = 1024;

/// The published data of a node. The default value means that there is no record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct MemberRecord {
    /// Identifies one start of the node.
    pub(super) incarnation: String,
    pub(super) role: Role,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) draining: bool,
    pub(super) ttl_ms: u64,
    #[serde(default)]
    pub(super) metadata: NodeMetadata,
}

impl MemberRecord {
    pub(super) fn exists(&self) -> bool {
        *self != Self::default()
    }

    /// The time to live. Its range was checked when the record was read.
    pub(super) fn ttl(&self) -> Ttl {
        Ttl::new(Duration::from_millis(self.ttl_ms)).unwrap_or_default()
    }
}

impl State for MemberRecord {
    const KIND: &'static str = "member";

    fn check(&self) -> Result<(), &'static str> {
        let ttl = Ttl::new(Duration::from_millis(self.ttl_ms));
        if self.incarnation.is_empty() || ttl.is_err() {
            return Err("it has no incarnation or an invalid time to live");
        }
        Ok(())
    }
}

pub(super) fn member_record(store: &Store, node: &str) -> Result<CasRecord<MemberRecord>> {
    Ok(CasRecord::new(store.clone(), record_key(node)?))
}

/// Returns the key of the heartbeat of `node`.
///
/// # Errors
/// `InvalidInput` if the result is not a valid key.
pub fn heartbeat_key(node: &str) -> Result<Key> {
    Key::new(format!("{PREFIX}/heartbeats/{node}"))
}

/// Returns the version and the age of the last heartbeat of a node, or `None` if it has none.
pub(crate) async fn read_heartbeat(store: &Store, node: &str) -> Result<Option<Metadata>> {
    let head = Box::pin(store.head(heartbeat_key(node)?).into_future());
    call::read_with_timeout(&*store.environment().clock, call::CALL_WITHIN, head).await
}

/// Returns the content of a heartbeat: a random text, a space, and the milliseconds since 1970.
pub(super) fn new_heartbeat(environment: &Environment) -> String {
    format!("{} {}", environment.random_id(), unix_millis(environment.clock.wall()))
}

/// Returns the age of the last heartbeat of a node, or `None` if its time does not confirm one.
///
/// The heartbeats of preview 3 and earlier have no time. The store alone decides their age, because
/// their records could otherwise never be removed.
pub(super) async fn read_confirmed_silence(store: &Store, node: &str) -> Result<Option<Duration>> {
    // A pause of this process after the response must not add to the age.
    let now = store.environment().clock.wall();
    let Some((stored, written)) = read_heartbeat_time(store, node).await? else { return Ok(None) };
    Ok(written.map_or(stored.age, |written| confirmed_age(&stored, written, now)))
}

/// Returns `true` if the clocks of the machines show a silence of at least `limit`, or if no clock
/// shows the age of the last heartbeat.
pub(super) async fn may_be_silent_for(store: &Store, node: &str, limit: Duration) -> Result<bool> {
    let now = unix_millis(store.environment().clock.wall());
    let Some((stored, written)) = read_heartbeat_time(store, node).await? else { return Ok(true) };
    let is_old = |written| Duration::from_millis(now.saturating_sub(written)) >= limit;
    Ok(written.map_or(stored.age.is_none(), is_old))
}

/// Reads the last heartbeat of a node with the time in it, in milliseconds since 1970.
async fn read_heartbeat_time(store: &Store, node: &str) -> Result<Option<(Metadata, Option<u64>)>> {
    let read = async {
        let Some(heartbeat) = store.get(heartbeat_key(node)?).await? else { return Ok(None) };
        let content = heartbeat.body.collect(MAX_HEARTBEAT_BYTES).await?;
        let written = String::from_utf8_lossy(&content).split(' ').nth(1).and_then(|time| time.parse().ok());
        Ok(Some((heartbeat.metadata, written)))
    };
    call::read_with_timeout(&*store.environment().clock, call::CALL_WITHIN, Box::pin(read)).await
}

/// Deletes the record and the heartbeat of a node.
pub(super) async fn delete_member(store: &Store, node: &str) -> Result<()> {
    call::remove(store, &record_key(node)?).await?;
    call::remove(store, &heartbeat_key(node)?).await
}

pub(super) fn record_key(node: &str) -> Result<Key> {
    Key::new(format!("{PREFIX}/nodes/{node}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cas_record::assert_stored_as;

    #[test]
    fn member_format_matches_the_sample() {
        let member = MemberRecord { incarnation: "0a".into(), ttl_ms: 10_000, ..MemberRecord::default() };
        assert_stored_as(&member, r#"{"incarnation":"0a","role":"follower","ttl_ms":10000,"metadata":{}}"#);
        let metadata = NodeMetadata::default().address("a:1").zone("z").weight(2).capacity(9, 4);
        assert_stored_as(
            &MemberRecord { draining: true, metadata: metadata.label("disk", "ssd"), ..member },
            concat!(
                r#"{"incarnation":"0a","role":"follower","draining":true,"ttl_ms":10000,"#,
                r#""metadata":{"address":"a:1","zone":"z","weight":2,"capacity_bytes":9,"#,
                r#""free_bytes":4,"labels":{"disk":"ssd"}}}"#
            ),
        );
    }
}
