//! The settings of openraft.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

use crate::NodeBuilder;

/// Returns the time for which a candidate waits for a vote. A member must sync its vote within it.
pub(crate) fn vote_timeout(settings: &NodeBuilder) -> Duration {
    // Short heartbeats get more attempts, because a busy machine delays messages.
    let heartbeats = |count| settings.heartbeat.saturating_mul(count);
    heartbeats(2).max(heartbeats(4).min(Duration::from_millis(500)))
}

pub(super) fn config(settings: &NodeBuilder) -> Config {
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1);
    // A follower waits for the longest timeout, which is the lease of its leader, and then for a
    // random one.
    let timeout = milliseconds(vote_timeout(settings));
    Config {
        cluster_name: settings.name.clone(),
        heartbeat_interval: milliseconds(settings.heartbeat),
        election_timeout_min: timeout,
        election_timeout_max: timeout * 3 / 2,
        install_snapshot_timeout: 60_000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(settings.snapshot_interval),
        // openraft would delete the entries that the receiver of a snapshot needs next.
        // `compaction.rs` deletes entries instead.
        max_in_snapshot_log_to_keep: u64::MAX,
        // A member that was cut off does not disturb the others when it returns.
        enable_pre_vote: Some(true),
        // After a power failure, a leader can lack entries that the others have stored already.
        // Without a new election, it would give their numbers to other entries.
        enable_leader_restore: Some(false),
        // A member can return with a part of its log, for example after its disk was restored.
        // It could then help to elect a leader without the other entries, so it must receive
        // them again at once. Without this setting, it never does.
        allow_log_reversion: Some(true),
        // A member first checks that its directory is not a clone.
        enable_elect: false,
        ..Config::default()
    }
}
