//! Tests of the library as a whole: adapters, layers and coordinators together.

mod atomic_guard;
mod busy_service;
mod cache_consistency;
mod coordination;
mod examples;
mod frame_guard;
mod histories;
mod hot_key;
mod job_limits;
mod latest;
mod layers;
mod list_levels;
mod members;
#[cfg(unix)]
mod mission;
mod open;
mod plain_text;
mod random_stacks;
#[cfg(all(unix, feature = "maintenance"))]
mod registry;
#[cfg(unix)]
mod released;
#[cfg(unix)]
mod routed_service;
#[cfg(all(unix, feature = "remote"))]
mod sharded_service;
#[cfg(all(unix, feature = "log"))]
mod shop;
mod stack_config;
mod transactions;
// These tests unpack their sample with GNU tar.
#[cfg(target_os = "linux")]
mod upgrade;
