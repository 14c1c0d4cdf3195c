//! Tests of the `leasehold` command. Each one runs the real binary.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

#[cfg(feature = "raft")]
mod access;
mod added_stores;
mod adopt;
mod cert;
#[cfg(all(feature = "raft", target_os = "linux"))]
mod changed_shapes;
mod check;
mod clones;
#[cfg(all(feature = "azure", feature = "gcs"))]
mod cloud_credentials;
mod cluster;
mod conformance;
mod damaged_replicas;
mod data;
mod demo;
mod derived_clones;
mod divided_mirrors;
mod documents;
mod drafts;
#[cfg(feature = "raft")]
mod drills;
mod elect;
#[cfg(target_os = "linux")]
mod faketime;
mod format_2;
#[cfg(target_os = "linux")]
mod former_stores;
mod full_disk;
mod geo;
#[cfg(feature = "gossip")]
mod gossip;
mod groups_ahead;
mod ids;
mod inner_mirrors;
mod last_intact_copy;
mod layer_matrix;
mod lock;
mod locks;
mod log;
mod log_backups;
mod log_blocks;
mod log_faults;
#[cfg(target_os = "linux")]
mod log_worker_faults;
mod log_workers;
mod lost_log_settings;
mod maintain;
#[cfg(all(feature = "raft", target_os = "linux"))]
mod memory_cap;
mod migrate;
mod mirror;
mod mirror_damage;
mod misplaced_layers;
#[cfg(target_os = "linux")]
mod mistakes;
#[cfg(feature = "raft")]
mod monitoring;
mod moved_originals;
mod nested_migration;
mod nested_stores;
#[cfg(all(feature = "raft", target_os = "linux"))]
mod network;
#[cfg(all(feature = "raft", target_os = "linux"))]
mod network_faults;
#[cfg(feature = "raft")]
mod node;
mod old_keys;
mod older_primaries;
mod omitted_replicas;
mod other_layers;
#[cfg(feature = "raft")]
mod outage_table;
#[cfg(all(feature = "etcd", feature = "postgres", target_os = "linux"))]
mod outages;
mod outdated_stores;
mod outer_stores;
mod overlapping_backups;
mod partitions;
mod prefixes;
mod rekey;
mod released;
mod released_output;
mod replication_order;
mod rolled_back;
mod round_trips;
mod routes;
mod routine;
#[cfg(feature = "raft")]
mod s3_tls;
mod second_generation;
mod serve;
mod served_stacks;
mod services;
mod shared_repositories;
mod shared_stores;
#[cfg(feature = "raft")]
mod site;
mod snapshot;
mod snapshot_mistakes;
mod snapshot_rules;
#[cfg(feature = "sqlite")]
mod sqlite;
mod stored_forms;
mod stores;
mod support;
mod takeover;
#[cfg(target_os = "linux")]
mod terminal;
mod tier;
mod transact;
mod transfer;
mod transfers;
mod ui;
mod unreadable_values;
mod update;
mod upgrade;
mod value_times;
mod workspace;
