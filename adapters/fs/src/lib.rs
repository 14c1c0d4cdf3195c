//! A directory as a store, for one or many processes at once.
//!
//! Every value is a plain file that a person can find and read: the value of `photos/cat.jpg` is
//! the file `photos%/cat.jpg`. Compare-and-swap is exact across threads and processes. The kernel
//! releases the locks of a process that dies. A write is durable when it returns, unless the store
//! was opened with [`durable(false)`](FsBuilder::durable).
//!
//! ```
//! # use leasehold_core::Store;
//! # use leasehold_fs::Fs;
//! # #[tokio::main] async fn main() -> leasehold_core::Result<()> {
//! # let directory = tempfile::tempdir().unwrap();
//! # let path = directory.path();
//! let store = Store::new(Fs::open(path).create(true).await?);
//! let version = store.put("photos/cat.jpg", "meow").if_absent().await?;
//! store.put("photos/cat.jpg", "purr").if_match(version).await?;
//! assert_eq!(std::fs::read(path.join("photos%/cat.jpg")).unwrap(), b"purr");
//! # Ok(()) }
//! ```
//!
//! # Cost
//!
//! These are the system calls for a key without a slash. For the key `a/b` a write also opens and
//! closes the directory `a%`, and saves one `fstat`.
//!
//! | call | system calls |
//! |---|---|
//! | get | `openat2`, `fstat`, `preadv2`, `close` |
//! | head | `openat2`, `fstat`, `close` |
//! | put | `flock`, 2 `fstat`, `stat`, `open`, `write`, `utimensat`, `fstat`, `rename`, unlock, `close` |
//! | put if absent | 2 `openat2`, 5 `fstat`, `open`, `write`, `utimensat`, `renameat2`, `close` |
//! | delete | `flock`, 2 `fstat`, `stat`, `utimensat`, `unlink`, unlock |
//! | increment | those of a put, and `flock`, 2 `fstat`, `openat2`, 2 `pread`, `close`, unlock |
//! | list | `getdents` for each directory, `stat` for each entry |
//!
//! This is the order on an in-memory filesystem. On a disk, a key is locked only for the last steps
//! of a write, because a process that is stopped meanwhile blocks other writers:
//!
//! - A put creates and writes its file before it takes the lock.
//! - A put with a precondition also checks it before that. This is an `openat2`, an `fstat` and a
//!   `close`.
//! - A write opens the file that it replaces or deletes, and closes it after it releases the lock.
//!   Only then the filesystem frees the space.
//!
//! A *durable* write needs more, which [`durable(false)`](FsBuilder::durable) saves:
//!
//! - A put syncs its file with `fsync` before it takes the lock.
//! - Every write, also a delete of a missing key, syncs the directory with `statx`, `fsync` and
//!   `fremovexattr` after it releases the lock. Writes that do this at the same time share one
//!   `fsync`.
//! - The first write to a directory also syncs the directories above it. On Linux it then sets the
//!   extended attribute `user.leasehold.synced`, so that other processes need only one `fgetxattr`.
//! - A put checks its precondition again before it syncs, so a lost race costs no sync. A put if
//!   absent always does this.
//!
//! If several *users* may write in the store, a put needs another `fstat`. A write needs a `pread`
//! if the lock file belongs to another user that has deleted a value.
//!
//! *Attributes* add one `fsetxattr` to a put. A get or a head first finds out that the value has
//! attributes. Then it runs again on a blocking thread with one `fgetxattr`, and a head also needs
//! another `openat2`, `fstat` and `close`.
//!
//! *Threads*: a get runs on the caller's thread if the page cache has the value and it has at most
//! 64 KiB. Otherwise it runs on a blocking thread, and a value above 1 MiB is streamed in chunks of
//! 512 KiB. Writes run on a blocking thread. Only on an in-memory filesystem, a write of at most
//! 64 KiB runs on the caller's thread, unless another writer holds the lock.
//!
//! *Batches*: puts of up to 1 MiB and deletes run together on one thread, up to 256 of them or 8
//! MiB. Each needs the same system calls as alone, without the syncs. Then one `syncfs` makes all
//! files durable, if the filesystem reports its errors reliably and has little else to write.
//! Otherwise each file needs an `fadvise` and an `fsync`. At the end each directory is synced once.
//! A write whose lock is held by another writer runs again alone. Gets, streams, larger values, and
//! all other operations on their keys always run alone.
//!
//! *Watches*: the first one needs `inotify_init1`, `eventfd2` and a thread, which ends with the
//! last one. Each watch on a key needs `openat2`, `inotify_add_watch`, `fstat` and `close`, and one
//! or two `openat2` more for each missing directory. A watch on a prefix needs these and `getdents`
//! for each directory below it, at most 8,192. A writer pays nothing for watches. The thread needs
//! one `poll` and two `read`s for all changes since it last ran.
//!
//! # Watches
//!
//! On Linux a store can be watched ([`Capability::Watch`](leasehold_core::Capability::Watch)). The
//! kernel notifies the watchers of changes by any process. A key is watched through the directory
//! of its file, or through the nearest parent that exists.
//!
//! If another program writes into a file in place, watchers are not notified. They are notified if
//! it renames, creates or deletes a file.
//!
//! There is no watch if a limit of the system is reached (`fs.inotify.max_user_instances`,
//! `max_user_watches`) or `/proc` is missing. Callers poll then.
//!
//! # Attributes
//!
//! Attributes are stored in the extended attribute `user.leasehold` of the value's file: the number
//! of the format, then one line for each attribute. On Linux such a file also has the sticky bit,
//! which only older releases need. `cp -a` and `rsync -X` copy attributes. A copy without extended
//! attributes is a value without attributes.
//!
//! Some filesystems have no extended attributes. On ext4 with blocks under 4 KiB they are too
//! small. There the store does not have
//! [`Capability::Attributes`](leasehold_core::Capability::Attributes) and refuses a put with
//! attributes.
//!
//! # Limitations
//!
//! - A filesystem that several machines can mount is refused, because their locks and caches do not
//!   keep these promises. See [`single_host`](FsBuilder::single_host).
//! - Files that other programs put into the directory are values if their names are valid. Their
//!   edits count as writes, without any guarantee.
//! - If another directory takes the place of an open store, calls use the old one for up to 100 ms.
//!   Then they fail. This check costs a `stat` and an `fstat`, at most ten times per second.
//! - A value is visible from its rename on, but durable only when the write returns.
//! - A process that is stopped between the check and the rename of a write blocks the writers of
//!   about one in 64 keys until it continues. It never blocks the leases and locks of other
//!   processes, unless it was writing one of them.

#[cfg(not(unix))]
compile_error!("leasehold-fs needs Unix, for example Linux or macOS");

// The adapter: how a store is opened, and how its calls start. `records` keeps leases and locks
// writable when other writes wait or fail.
mod adapter;
mod dispatch;
mod io_limits;
mod open;
mod records;
mod store;

// One file for each operation.
mod batch;
mod delete;
mod increment;
mod list;
mod put;
mod read;
#[cfg(all(target_os = "linux", not(leasehold_portable)))]
mod watch;

// The steps of a write. `staging` creates a temporary file, and `prepare` gives it its content and
// version. `locks` excludes other writers, `publish` renames the file, and `dir_sync` makes the new
// name durable. The `bulk_` files do this for many values at once.
mod bulk_sync;
mod bulk_write;
mod chunk_reader;
mod descriptors;
mod dir_names;
mod dir_sync;
mod lock_file;
mod locks;
mod obsolete_files;
mod prepare;
mod process_registry;
mod publish;
mod staging;
mod sync_mark;

// Files and directories.
mod attributes;
mod blocking;
mod error;
mod internal_files;
mod layout;
mod location;
mod name_cache;
mod open_flags;
mod parent_dir;
mod path;
mod permissions;
mod root;
mod upgrade;
mod version;
mod walk;
mod xattr;

// Functions that use special system calls on Linux. To test the portable ones there, too, build
// with `--cfg leasehold_portable`.
#[cfg_attr(all(target_os = "linux", not(leasehold_portable)), path = "system/linux.rs")]
#[cfg_attr(not(all(target_os = "linux", not(leasehold_portable))), path = "system/portable.rs")]
mod system;

#[doc(hidden)]
pub mod fuzzing;

pub use open::FsBuilder;
pub use store::Fs;
