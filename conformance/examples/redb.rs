//! A complete adapter over [redb](https://www.redb.org), an embedded database, and its tests.
//!
//! `cargo run -p leasehold-conformance --example redb` prints its report, and `cargo test` runs
//! each case as a test. `docs/adapter-guide.md` explains the rules that it follows.

use std::{fmt, ops::Bound, path::Path, process::ExitCode, sync::Arc, time::Duration};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_conformance::{Effort, Fixture, Options, Subject, Use, run};
use leasehold_core::{
    Backoff, Body, BoxStream, Bytes, Capabilities, Capability, DeleteOptions, Entry, Environment, Error,
    ErrorKind, GetOptions, GetResult, Key, Limits, ListOptions, Metadata, Object, Precondition, PutOptions,
    Result, StorageAdapter, Store, Version, async_trait, increment_with_cas,
};
use redb::{Database, ReadOnlyTable, ReadableDatabase, ReadableTable, TableDefinition};

/// The version and the content of a value.
type Row = (&'static str, &'static [u8]);

/// All values by their key. redb sorts texts by their bytes, which is the order of lists.
const VALUES: TableDefinition<&str, Row> = TableDefinition::new("values");

/// Values are held in memory while they are written or read.
const MAX_VALUE_BYTES: u64 = 1 << 20;

/// The number of entries that a list reads in one transaction.
const PAGE_ENTRIES: usize = 256;

/// A store in one file. Clones share the database, because a process can open it only once.
#[derive(Clone, Debug)]
struct Redb {
    database: Arc<Database>,
    name: Arc<str>,
}

impl Redb {
    fn create(path: &Path) -> Result<Self> {
        let database = Database::create(path).map_err(failure)?;
        // Reads cannot create the table.
        let transaction = database.begin_write().map_err(failure)?;
        transaction.open_table(VALUES).map_err(failure)?;
        transaction.commit().map_err(failure)?;
        Ok(Self { database: Arc::new(database), name: format!("redb:{}", path.display()).into() })
    }

    /// Runs `read` on a snapshot of the table. redb blocks, so it runs outside of the async tasks.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(ReadOnlyTable<&str, Row>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let database = self.database.clone();
        let task = move || read(database.begin_read().map_err(failure)?.open_table(VALUES).map_err(failure)?);
        tokio::task::spawn_blocking(task).await.map_err(failure)?
    }

    /// Stores `new`, or deletes the key if it is `None`.
    ///
    /// redb runs one write transaction at a time, so no other write comes between the check of the
    /// precondition and the change. The transaction ends even if the caller drops this future.
    async fn write(
        &self,
        key: &Key,
        precondition: Precondition,
        new: Option<(Version, Bytes)>,
    ) -> Result<()> {
        let (database, key) = (self.database.clone(), key.clone());
        let task = move || {
            let transaction = database.begin_write().map_err(failure)?;
            let mut table = transaction.open_table(VALUES).map_err(failure)?;
            let current = table.get(key.as_str()).map_err(failure)?.map(|row| Version::new(row.value().0));
            precondition.check(current.as_ref())?;
            match &new {
                Some((version, bytes)) => table.insert(key.as_str(), (version.as_str(), &bytes[..])),
                None => table.remove(key.as_str()),
            }
            .map_err(failure)?;
            drop(table);
            // A commit that fails may have reached the disk. All errors before it changed nothing.
            transaction.commit().map_err(|error| failure(error).indeterminate())
        };
        tokio::task::spawn_blocking(task).await.map_err(|error| failure(error).indeterminate())?
    }

    /// Returns the first entries of a list.
    async fn page(&self, options: ListOptions) -> Result<Vec<Entry>> {
        self.read(move |table| {
            let prefix = options.prefix.as_str();
            let start = match options.start_after.as_ref().map(Key::as_str) {
                Some(after) if after >= prefix => Bound::Excluded(after),
                _ => Bound::Included(prefix),
            };
            let mut entries = Vec::new();
            for row in table.range::<&str>((start, Bound::Unbounded)).map_err(failure)?.take(PAGE_ENTRIES) {
                let (key, row) = row.map_err(failure)?;
                if !key.value().starts_with(prefix) {
                    break;
                }
                entries.push(Entry::new(Key::from_stored(key.value())?, metadata(row.value())));
            }
            Ok(entries)
        })
        .await
    }
}

impl fmt::Display for Redb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

#[async_trait]
impl StorageAdapter for Redb {
    fn capabilities(&self) -> Capabilities {
        Capabilities::none(Limits { max_value_bytes: MAX_VALUE_BYTES, ..Limits::default() })
            .with(Capability::Linearizable)
            .with(Capability::ConditionalPut)
            .with(Capability::ConditionalDelete)
            .with(Capability::Durable)
            .with(Capability::UniqueVersions)
            .with(Capability::ExactListSizes)
            .with(Capability::AllKeys)
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let name = key.clone();
        let head = self.read(move |table| {
            Ok(table.get(name.as_str()).map_err(failure)?.map(|row| metadata(row.value())))
        });
        head.await.map_err(|error| error.with_context("head", key).with_store(self))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let name = key.clone();
        let get = self.read(move |table| {
            let Some(row) = table.get(name.as_str()).map_err(failure)? else {
                return Ok(GetResult::NotFound);
            };
            let (metadata, (_, bytes)) = (metadata(row.value()), row.value());
            if options.if_none_match.as_ref() == Some(&metadata.version) {
                return Ok(GetResult::NotModified);
            }
            let range = options.range.resolve(metadata.size)?;
            let part = Bytes::copy_from_slice(&bytes[range.start as usize..range.end as usize]);
            Ok(GetResult::Found(Object::new(metadata, range, part.into())))
        });
        get.await.map_err(|error| error.with_context("get", key).with_store(self))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let context = |error: Error| error.with_context("put", key).with_store(self);
        // Unsupported options are refused before the body is read.
        self.capabilities().check_put(&options).map_err(context)?;
        // The body is complete before the transaction starts, so a slow caller blocks no other one.
        let bytes = body.collect(MAX_VALUE_BYTES).await.map_err(context)?;
        let version = Version::new(Environment::default().random_id());
        self.write(key, options.precondition, Some((version.clone(), bytes))).await.map_err(context)?;
        Ok(version)
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let deleted = self.write(key, options.precondition(), None).await;
        deleted.map_err(|error| error.with_context("delete", key).with_store(self))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let pages = stream::try_unfold((self.clone(), options), |(store, options)| async move {
            let page = store.page(options.clone()).await;
            let page = page.map_err(|error| error.with_operation("list").with_store(&store))?;
            let next = page.last().map(|last| (store, options.start_after(last.key.clone())));
            Ok::<_, Error>(next.map(|next| (stream::iter(page).map(Ok), next)))
        });
        pages.try_flatten().boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        // Many clients of one counter need more attempts than usual, because each write syncs.
        let backoff = Backoff { max_attempts: 1000, ..Backoff::default() };
        increment_with_cas(self, key, delta, &backoff, &Environment::default()).await
    }

    async fn flush(&self) -> Result<()> {
        Ok(()) // a commit is on the disk when it returns
    }
}

fn metadata((version, bytes): (&str, &[u8])) -> Metadata {
    Metadata::new(Version::new(version), bytes.len() as u64)
}

fn failure(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::new(ErrorKind::Unexpected, "the database failed; see the cause").with_source(error)
}

/// Returns a subject that gives each case a new database.
fn subject() -> Subject {
    Subject::new("redb", || async {
        let folder = tempfile::tempdir().map_err(failure)?;
        let store = Store::new(Redb::create(&folder.path().join("store.redb"))?);
        Ok(Fixture::new(move || std::future::ready(Ok(store.clone()))).without_network().guarded_by(folder))
    })
}

/// Returns options for a store that syncs each write.
fn options() -> Options {
    Options::default().effort(Effort::Light).timeout(Duration::from_secs(300))
}

#[tokio::main]
async fn main() -> ExitCode {
    let report = run(&subject(), &options()).await;
    println!("{report}");
    for purpose in Use::ALL {
        println!("{purpose}: {}", report.verdict(*purpose).name());
    }
    if report.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[cfg(test)]
leasehold_conformance::conformance_tests!(conformance, subject(), options());
