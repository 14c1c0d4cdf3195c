//! Leasehold turns a directory, a bucket or a database into a key-value store with
//! compare-and-swap, for programs that share data and coordinate with each other.
//!
//! Leases, locks and leader election are built on top of it. They need nothing except the store.
//!
//! ```
//! use std::time::Duration;
//!
//! use leasehold::{
//!     Result,
//!     coordination::{Leases, Node},
//! };
//!
//! # #[tokio::main] async fn main() -> Result<()> {
//! let store = leasehold::open("mem:").await?; // or "/srv/shared", or "s3://bucket"
//!
//! // Compare-and-swap: each write succeeds only if no other writer was faster.
//! let version = store.put("config", "workers = 4").if_absent().await?;
//! store.put("config", "workers = 8").if_match(version).await?;
//!
//! // A lease: one process at a time writes the reports.
//! let leases = Leases::connect(store.clone(), Node::new("node-1")?).await?;
//! if let Some(lease) = leases.acquire("reports").within(Duration::from_secs(10)).await? {
//!     let reports = lease.fenced(store.namespace("reports")?);
//!     reports.put("today", "42 orders").await?; // fails if another process has taken over
//!     lease.release().await?;
//! }
//! # Ok(()) }
//! ```
//!
//! # Where to find what
//!
//! | to | use |
//! |---|---|
//! | open a store | [`open`] with a URL or a path, or an adapter such as [`fs::Fs`] |
//! | create a store | [`create`] |
//! | read, write, list, count | [`Store`] |
//! | change several keys together | [`Store::transaction`] |
//! | run something on one machine at a time | [`coordination::Leases`], [`coordination::Locks`] |
//! | elect a leader | [`coordination::Elections`] |
//! | divide work between machines | [`coordination::shards`] |
//! | queue jobs, or keep an audit trail | the module `log` |
//! | allocate unique ids | [`coordination::IdAllocator`] |
//! | add caching, retries, compression, encryption or metrics | the module `layers` |
//! | store some keys in another store | the type `layers::Route` |
//! | back up and restore a store | the module `snapshots` |
//! | keep replicas of a store | the type `layers::Mirror` |
//! | describe a store and its layers in a file | the type `Stack` |
//! | maintain and check a store from a timer | the module `maintenance` |
//! | handle an error | [`ErrorKind`], [`Error::is_indeterminate`] |
//! | know what a store guarantees | [`Capability`], [`StorageAdapter`] |
//! | write an adapter or a layer | [`StorageAdapter`], [`Layer`], [`Middleware`], the module [`adapter`] |
//! | name your adapter in URLs and stack files | [`Registry`] |
//!
//! # Cargo features
//!
//! The default build contains stores in memory and in directories, and `coordination`. No feature
//! is enabled by default.
//!
//! | feature | adds |
//! |---|---|
//! | `s3` | Amazon S3 and compatible servers: `s3://` URLs and the module `s3` |
//! | `aws` | `s3`, configured by the `SdkConfig` of the AWS SDK |
//! | `r2` | Cloudflare R2: `r2://` URLs and the module `r2` |
//! | `s3-base`, `r2-base`, `aws-base` | the same without `ring`; the program installs a TLS provider |
//! | `sqlite` | SQLite databases: `sqlite:` URLs and the module `sqlite` (not on Windows) |
//! | `etcd` | etcd clusters: `etcd://` URLs and the module `etcd` |
//! | `raft` | Raft clusters: the module `raft` |
//! | `remote` | stores on other hosts: `leasehold://` URLs and the module `remote` |
//! | `postgres` | PostgreSQL databases: `postgres://` URLs and the module `postgres` |
//! | `gcs` | Google Cloud Storage: `gs://` URLs |
//! | `azure` | Azure Blob Storage: `az://` URLs |
//! | `object-store` | the module `object_store`, which connects Leasehold with the crate `object_store` in both directions |
//! | `layers` | the module `layers`: batching, caching, retries, timeouts, limits, metrics and tracing |
//! | `compress` | `layers`, and the layer `Compress` |
//! | `encrypt` | `layers`, and the layer `Encrypt` |
//! | `verify` | `layers`, the layer `Verify`, which stores checksums, and `Cache::on_disk` |
//! | `atomic` | `layers`, and the layer `Atomic`, which adds transactions to directories and buckets |
//! | `composites` | `layers`, and the layers that combine several stores, such as `Route` |
//! | `log` | the module `log`: an ordered log of messages, with partitions and consumer groups |
//! | `gossip` | the module `gossip`: membership without a store; its dependency `foca` has the MPL 2.0 |
//! | `shard-data` | the module `shard_data`: shards whose data is on the hosts themselves |
//! | `snapshots` | the module `snapshots`: backup and restore |
//! | `stack` | all layers, the function `upgrade`, and the type `Stack`, which reads a store and its layers from a TOML file |
//! | `maintenance` | `stack`, `log`, `snapshots`, and the module `maintenance` (not on Windows) |
//! | `full` | everything except `aws`, `gcs`, `azure`, `etcd`, `gossip`, `postgres`, `raft`, `remote` and `sqlite` |
//!
//! # Further reading
//!
//! The repository has more:
//!
//! - `examples` has small complete programs: a stack of layers, an adapter, a cron job, a leader.
//! - `README.md` introduces the command-line tool.
//! - `docs/README.md` lists the pages of the manual, such as those on layers and on writing an
//!   adapter.

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod adapter;
#[cfg(feature = "layers")]
pub mod layers;

/// Maintains and checks a store from a service, as `leasehold maintain` and `leasehold check` do.
#[cfg(all(feature = "maintenance", unix))]
pub mod maintenance {
    pub use leasehold_operations::{
        check::{CheckReport, CheckedPart},
        health::{Finding, Health},
        maintain::{MaintainedPart, Task, Work},
        service::{Check, Maintain, MaintenanceReport, check, maintain},
    };
}

pub use leasehold_core::{
    Attributes, Backoff, BatchOptions, Body, BoxFuture, BoxStream, ByteRange, Bytes, Capabilities,
    Capability, Change, ChangeStream, Clock, ConditionalGet, Delete, DeleteOptions, DelimitedList, Entry,
    Environment, Error, ErrorKind, Get, GetOptions, GetResult, IntoBody, IntoKey, Json, Key, KeyPattern,
    Layer, Level, Limits, List, ListItem, ListOptions, MAX_KEY_BYTES, MemberStore, Metadata, Middleware,
    Namespace, Object, OmittedNames, Operation, Outcome, Precondition, Prefix, ProcessStatus, Put,
    PutOptions, Random, Result, StorageAdapter, Store, SystemClock, SystemRandom, Transaction, Value,
    Version, WatchScope, async_trait, trim_counter,
};
#[cfg(feature = "stack")]
pub use leasehold_stack::{
    CopiedStores, OldKeyUse, OpenStack, RekeyReport, Stack, Upgrade, UpgradeEvent, UpgradeReport, upgrade,
};
pub use leasehold_stack::{OpenRequest, Registry, Scheme, create, open, open_existing};

// The crates of Leasehold share these.
#[doc(hidden)]
pub use leasehold_core::{forward_calls, safety, store_url, transfer, versioned};

/// Leases, locks, elections, membership and shards, on any store.
pub use leasehold_coordination as coordination;
/// Stores in an etcd cluster.
#[cfg(feature = "etcd")]
pub use leasehold_etcd as etcd;
/// Stores in a directory, for one or many processes.
#[cfg(unix)]
pub use leasehold_fs as fs;
/// Cluster membership by gossip, without a store.
#[cfg(feature = "gossip")]
pub use leasehold_gossip as gossip;
/// An ordered log of messages, with partitions and consumer groups.
#[cfg(feature = "log")]
pub use leasehold_log as log;
/// Stores in the memory of this process.
pub use leasehold_memory as memory;
/// Connects Leasehold with the crate `object_store`, in both directions.
#[cfg(feature = "object-store")]
pub use leasehold_object_store as object_store;
/// Stores in a table of a PostgreSQL database.
#[cfg(feature = "postgres")]
pub use leasehold_postgres as postgres;
/// Stores in a bucket on Cloudflare R2.
#[cfg(feature = "r2-base")]
pub use leasehold_r2 as r2;
/// Stores that a Raft cluster replicates.
#[cfg(all(feature = "raft", unix))]
pub use leasehold_raft as raft;
/// Serves a store to other hosts, and uses a store that another host serves.
#[cfg(feature = "remote")]
pub use leasehold_remote as remote;
/// Stores in a bucket on Amazon S3 or a compatible server.
#[cfg(feature = "s3-base")]
pub use leasehold_s3 as s3;
/// Shards whose data is on the hosts themselves.
#[cfg(feature = "shard-data")]
pub use leasehold_shard_data as shard_data;
/// Snapshots of a store, saved in another one.
#[cfg(feature = "snapshots")]
pub use leasehold_snapshots as snapshots;
/// Stores in an SQLite database, for one or many processes.
#[cfg(all(unix, feature = "sqlite"))]
pub use leasehold_sqlite as sqlite;

/// Compiles and runs the Rust examples of the documents.
#[cfg(doctest)]
mod documents {
    #[cfg(all(feature = "composites", feature = "compress"))]
    #[doc = include_str!("../README.md")]
    struct Readme;

    #[doc = include_str!("../docs/getting-started.md")]
    struct GettingStarted;

    #[cfg(feature = "stack")]
    #[doc = include_str!("../docs/adapter-guide.md")]
    struct AdapterGuide;

    #[doc = include_str!("../docs/conformance.md")]
    struct Conformance;

    #[doc = include_str!("../docs/coordination.md")]
    struct Coordination;

    #[doc = include_str!("../docs/deadlines.md")]
    struct Deadlines;

    #[cfg(feature = "gossip")]
    #[doc = include_str!("../docs/gossip.md")]
    struct Gossip;

    #[cfg(feature = "object-store")]
    #[doc = include_str!("../docs/leader.md")]
    struct Leader;

    #[cfg(feature = "log")]
    #[doc = include_str!("../docs/log.md")]
    struct Log;

    #[cfg(all(feature = "log", unix))]
    #[doc = include_str!("../docs/block-stores.md")]
    struct BlockStores;

    #[cfg(feature = "stack")]
    #[doc = include_str!("../docs/layers.md")]
    struct Layers;

    #[cfg(all(feature = "maintenance", unix))]
    #[doc = include_str!("../docs/maintenance.md")]
    struct Maintenance;

    #[doc = include_str!("../docs/namespaces.md")]
    struct Namespaces;

    #[cfg(feature = "object-store")]
    #[doc = include_str!("../docs/object-store.md")]
    struct ObjectStore;

    #[cfg(feature = "log")]
    #[doc = include_str!("../docs/cells.md")]
    struct Cells;

    #[doc = include_str!("../docs/shards.md")]
    struct Shards;

    #[cfg(feature = "layers")]
    #[doc = include_str!("../docs/testing.md")]
    struct Testing;

    #[doc = include_str!("../docs/transactions.md")]
    struct Transactions;
}
