//! An etcd cluster as a store, for processes on many machines.
//!
//! Compare-and-swap is exact, changes are notified, and a batch can be atomic. A write is
//! acknowledged after most members have stored it. If its response is lost, the adapter finds out
//! whether the write was applied.
//!
//! ```no_run
//! # use leasehold_core::Store;
//! # use leasehold_etcd::Etcd;
//! # async fn example() -> leasehold_core::Result<()> {
//! let members = ["etcd-1:2379", "etcd-2:2379", "etcd-3:2379"];
//! let store = Store::new(Etcd::connect(members).prefix("app").await?);
//! let version = store.put("photos/cat", "meow").if_absent().await?;
//! store.put("photos/cat", "purr").if_match(version).await?;
//! # Ok(()) }
//! ```
//!
//! ```console
//! $ etcdctl get --prefix app/photos
//! app/photos/cat
//! purr
//! ```
//!
//! # What is stored
//!
//! | name in etcd | content |
//! |---|---|
//! | `PREFIX/KEY` | the value, unchanged |
//! | `PREFIX/`, a NUL byte, `slots/` and two digits | the id of the last write of a client |
//! | `PREFIX/`, a NUL byte, `attributes/` and the key | the attributes as JSON, if there are any |
//! | `PREFIX/`, a NUL byte and `store` | the format, if the store was created without keys |
//!
//! The version of a value is its `mod_revision`. Other programs can also write the values, which
//! then have no attributes. There are at most 256 slots. They are small, and created again if they
//! are deleted.
//!
//! # Time limits
//!
//! A request waits 3 seconds for a member. The client then tests all members, and continues with
//! the first one that responds. It also does so if a caller cancels a request after a second
//! without any response. Reads, and writes that were not applied, are retried for 15 seconds. See
//! [`timeout`](EtcdBuilder::timeout) and [`retry_time`](EtcdBuilder::retry_time).
//!
//! # Cost
//!
//! - Opening is two to five requests.
//! - A read or a write is one request. The first write needs one or two more.
//! - `head` and `list` transfer the values, because etcd has no request for their sizes. A list
//!   sends one request for up to 256 keys.
//! - An atomic batch with reads or preconditions sends two requests. It retries them if another
//!   writer changes one of these values in between.
//! - A watch is a stream on the connection that all requests share. etcd sends the new values, too.
//! - A value is in memory while it is read or written.
//!
//! # Limitations
//!
//! - A value has at most 1 MiB, because etcd accepts requests of up to 1.5 MiB by default. See
//!   [`max_value_bytes`](EtcdBuilder::max_value_bytes).
//! - An atomic batch has at most 125 keys, and all its writes must fit into one request.
//! - A user who may read only a part of the prefix sees values without their attributes.
//! - If etcd deletes its history between a write and the search for its outcome, the outcome is
//!   unknown. This takes a compaction within the seconds after a lost response.
//! - While the database of etcd is full, a delete whose response is lost has an unknown outcome.
//!
//! # For operators
//!
//! - **Restore a backup** with `etcdutl snapshot restore --bump-revision 1000000000
//!   --mark-compacted`. Otherwise versions and fencing tokens repeat, and a client could overwrite
//!   a value that it has never read. With another cluster id, the store is a clone until you run
//!   `leasehold adopt`.
//! - **`etcdctl make-mirror`** copies the values without their attributes. Use a snapshot of etcd,
//!   or `leasehold migrate`.
//! - **Upgrade etcd** 3.4.20 to 3.4.41, 3.5.0 to 3.5.27 and 3.6.0 to 3.6.8. After its process was
//!   paused, such a member [can return old values][stale]. The adapter logs a warning when it
//!   connects to one.
//! - **Compact the history**, for example with `--auto-compaction-retention=1h`. Otherwise etcd
//!   accepts only reads and deletes when its database has 2 GiB.
//! - **A user** needs a role with the permission `readwrite` for the prefix `PREFIX/`.
//!
//! [stale]: https://github.com/etcd-io/etcd/issues/20418

// The adapter: how a store is opened, and one file for each group of operations.
mod adapter;
mod batch;
mod list;
mod marker;
mod open;
mod store;
mod value;
mod watch;

// Writes whose outcome is always known.
mod slot;
mod write;

// The connection to the cluster.
mod client;
mod error;
mod keyspace;
mod login;
mod members;
mod messages;
mod server_version;

pub use open::EtcdBuilder;
pub use store::Etcd;
