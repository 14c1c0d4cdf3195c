//! Visits all values of a store, and converts those that have an old format.
//!
//! Each value shows by itself whether it is old, and changes in one write. So no progress is
//! stored, and a second run continues where the first one ended.

use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use leasehold_core::{Error, ErrorKind, Key, Result, Store};
use leasehold_layers::Encrypt;

use super::{
    OnEvent, UpgradeEvent, UpgradeReport,
    holders::Holders,
    records::{Change, FencedHeader, Kind, MAX_RECORD_BYTES},
    value::Value,
};

const MAX_CONCURRENT_VALUES: usize = 16;

/// One run over a store.
pub(super) struct Conversion {
    store: Store,
    encrypt: Option<Encrypt>,
    dry_run: bool,
    on_event: OnEvent,
}

impl Conversion {
    pub(super) fn new(store: Store, encrypt: Option<Encrypt>, dry_run: bool, on_event: OnEvent) -> Self {
        Self { store, encrypt: encrypt.map(Encrypt::accept_plain_attributes), dry_run, on_event }
    }

    /// Converts the values whose keys start with `prefix`.
    pub(super) async fn run(self, prefix: &str, mut holders: Holders) -> Result<UpgradeReport> {
        let keys = || self.store.list(prefix).all().stream().map_ok(|entry| entry.key);
        let has_tokens = |key: &Key| Kind::of(key).has_tokens();
        let leases: Vec<Key> =
            keys().try_filter(|key| std::future::ready(has_tokens(key))).try_collect().await?;
        self.find_holders(leases.clone(), &mut holders).await?;

        // An old lease is the evidence for its fenced values, so it is converted after them.
        let mut report = UpgradeReport::default();
        let others = keys().try_filter(|key| std::future::ready(!has_tokens(key))).boxed();
        self.convert_all(others, &holders, &mut report).await?;
        self.convert_all(stream::iter(leases).map(Ok).boxed(), &holders, &mut report).await?;
        if !self.dry_run {
            self.store.flush().await?;
        }
        Ok(report)
    }

    async fn find_holders(&self, keys: Vec<Key>, holders: &mut Holders) -> Result<()> {
        let read = |key: Key| async move {
            let record = match self.open(&key).await {
                Ok(Some(value)) => value.read(MAX_RECORD_BYTES).await.map(Some),
                other => other.map(|_| None),
            };
            (key, record)
        };
        let mut records = stream::iter(keys).map(read).buffer_unordered(MAX_CONCURRENT_VALUES).boxed();
        while let Some((key, record)) = records.next().await {
            match record {
                Ok(record) => holders.add(Kind::of(&key), &record.unwrap_or_default()),
                // The conversion of this key reports it.
                Err(error) if concerns_one_value(&error) => holders.add(Kind::of(&key), &[]),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn convert_all(
        &self,
        keys: impl Stream<Item = Result<Key>> + Send,
        holders: &Holders,
        report: &mut UpgradeReport,
    ) -> Result<()> {
        let convert = |key: Key| async move { Ok((self.convert(&key, holders).await, key)) };
        let mut results = keys.map_ok(convert).try_buffer_unordered(MAX_CONCURRENT_VALUES).boxed();
        while let Some((result, key)) = results.try_next().await? {
            match result {
                Ok(false) => {}
                Ok(true) => {
                    report.converted += 1;
                    (self.on_event)(UpgradeEvent::Converted(&key));
                }
                Err(error) if concerns_one_value(&error) => {
                    report.skipped += 1;
                    (self.on_event)(UpgradeEvent::Skipped(&key, &error));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Converts one value. Returns `false` if it does not have an old format.
    async fn convert(&self, key: &Key, holders: &Holders) -> Result<bool> {
        let kind = Kind::of(key);
        if matches!(kind, Kind::Unchanged | Kind::Preflight { .. }) {
            return Ok(false);
        }
        let Some(value) = self.open(key).await? else { return Ok(false) };
        let change = match kind {
            Kind::Application => match FencedHeader::parse(&value.start) {
                Some(header) => {
                    holders.check(&header)?;
                    kind.convert(&value.read(u64::MAX).await?)
                }
                None => None,
            },
            Kind::Part { .. } => kind.convert(&[]),
            _ if value.size() > MAX_RECORD_BYTES => None,
            _ => kind.convert(&value.read(MAX_RECORD_BYTES).await?),
        };
        match change {
            None if !value.has_plain_attributes => return Ok(false),
            _ if self.dry_run => {}
            None => value.rewrite().await?,
            Some(Change::Content(content)) => value.replace(content).await?,
            Some(Change::Key(key)) => value.rename(&key).await?,
        }
        Ok(true)
    }

    async fn open(&self, key: &Key) -> Result<Option<Value>> {
        Value::open(&self.store, key, self.encrypt.as_ref()).await
    }
}

/// Returns whether the other values can be converted in spite of this error.
fn concerns_one_value(error: &Error) -> bool {
    use ErrorKind::{Corrupt, InvalidInput, PermissionDenied};
    !error.is_indeterminate() && matches!(error.kind(), Corrupt | InvalidInput | PermissionDenied)
}
