//! Shows a complete adapter for a new kind of store, and tests it with the conformance suite.
//!
//! It keeps its rows in memory, where yours calls a database. `docs/adapter-guide.md` explains the
//! rules that it follows.
//!
//! ```sh
//! cargo run -p leasehold --example adapter
//! ```

use std::{
    collections::BTreeMap,
    fmt,
    future::ready,
    process::ExitCode,
    sync::{Arc, Mutex, MutexGuard},
};

use leasehold::{
    Body, BoxStream, Bytes, Capabilities, Capability, DeleteOptions, Entry, Environment, Error, GetOptions,
    GetResult, Key, Limits, ListOptions, Metadata, Object, PutOptions, Result, StorageAdapter, Store,
    Version, async_trait,
};
use leasehold_conformance::{Effort, Fixture, Options, Subject, Use};

/// Values are held in memory while they are written.
const MAX_VALUE_BYTES: u64 = 64 << 20;

type Rows = BTreeMap<Key, (Version, Bytes)>;

/// A table of an imaginary database. Clones share it.
#[derive(Clone, Debug, Default)]
struct Table(Arc<Mutex<Rows>>);

impl Table {
    fn rows(&self) -> MutexGuard<'_, Rows> {
        self.0.lock().expect("no thread panics while it holds the lock")
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("table:") // the store's URL, without secrets
    }
}

#[async_trait]
impl StorageAdapter for Table {
    fn capabilities(&self) -> Capabilities {
        Capabilities::none(Limits { max_value_bytes: MAX_VALUE_BYTES, ..Limits::default() })
            .with(Capability::Linearizable)
            .with(Capability::ConditionalPut)
            .with(Capability::ConditionalDelete)
            .with(Capability::UniqueVersions)
            .with(Capability::ExactListSizes)
            .with(Capability::AllKeys)
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let context = |error: Error| error.with_context("get", key).with_store(self);
        let Some((version, bytes)) = self.rows().get(key).cloned() else { return Ok(GetResult::NotFound) };
        if options.if_none_match.as_ref() == Some(&version) {
            return Ok(GetResult::NotModified);
        }
        let size = bytes.len() as u64;
        let range = options.range.resolve(size).map_err(context)?;
        let part = bytes.slice(range.start as usize..range.end as usize);
        Ok(GetResult::Found(Object::new(Metadata::new(version, size), range, part.into())))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let context = |error: Error| error.with_context("put", key).with_store(self);
        self.capabilities().check_put(&options).map_err(context)?; // before the body is read
        let bytes = body.collect(MAX_VALUE_BYTES).await.map_err(context)?;
        // One lock covers the check and the write, so that only one of several writers succeeds.
        let mut rows = self.rows();
        options.precondition.check(rows.get(key).map(|(version, _)| version)).map_err(context)?;
        let version = Version::new(Environment::default().random_id());
        rows.insert(key.clone(), (version.clone(), bytes));
        Ok(version)
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let context = |error: Error| error.with_context("delete", key).with_store(self);
        let mut rows = self.rows();
        options.precondition().check(rows.get(key).map(|(version, _)| version)).map_err(context)?;
        rows.remove(key);
        Ok(())
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let mut entries = Vec::new();
        for (key, (version, bytes)) in self.rows().iter() {
            let is_after_start = options.start_after.as_ref().is_none_or(|start| key > start);
            if key.starts_with(options.prefix.as_str()) && is_after_start {
                entries.push(Ok(Entry::new(key.clone(), Metadata::new(version.clone(), bytes.len() as u64))));
            }
        }
        Box::pin(futures_util::stream::iter(entries))
    }

    async fn flush(&self) -> Result<()> {
        Ok(()) // every write is stored before it is acknowledged
    }
}

// In a project of your own, `conformance_tests!` makes one `#[test]` of each case.
#[tokio::main]
async fn main() -> ExitCode {
    let subject = Subject::new("table", || async {
        let store = Store::new(Table::default());
        // With a server, test lost responses: `Fixture::over_tcp(server, Table::connect)`
        Ok(Fixture::new(move || ready(Ok(store.clone()))).without_network())
    });
    let options = Options::default().effort(Effort::Light).until_decided();
    let report = leasehold_conformance::run(&subject, &options).await;
    println!("{report}");
    let verdict = report.verdict(Use::Locks);
    println!("for locks: {}", verdict.why().unwrap_or_else(|| verdict.name().to_owned()));
    if report.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
