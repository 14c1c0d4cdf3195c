//! Tests of the public API, on stores with controlled faults and clocks.
#![expect(clippy::unwrap_used, reason = "a test panics on unexpected results")]

mod ages;
mod barriers;
mod change_notifications;
mod cluster;
mod contention;
mod dead_holders;
mod deadlines;
mod deferred;
mod elections;
mod events;
mod fenced;
mod fenced_transactions;
mod fencing;
mod lifecycle;
mod locks;
mod long_waits;
mod membership;
mod outages;
mod paused_time;
mod preflight;
mod renewal;
mod service;
mod sessions;
mod shard_hooks;
mod shard_outages;
mod shard_progress;
mod shard_router;
mod shard_settings;
mod shard_state;
mod shards;
mod support;
mod threads;
mod waiting;
mod watching;
