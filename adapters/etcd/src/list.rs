//! Lists: one request for each page, all at the revision of the first one.

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{Entry, ListOptions, Result};

use crate::{
    error::Failure,
    keyspace::{NameRange, next_name},
    messages::RangeRequest,
    store::{Etcd, Inner},
    value::Value,
};

/// The number of entries on the first page.
const FIRST_PAGE_ENTRIES: i64 = 16;
/// The largest number of entries on a page.
///
/// The next page can contain much larger values than those so far, and all are in memory.
const MAX_PAGE_ENTRIES: i64 = 256;
/// The number of bytes that a page should have. Each page contains the values, because etcd has no
/// request for their sizes.
const PAGE_BYTES: i64 = 2 << 20;
/// The factor by which a page shrinks after a request without a response. Three steps lead from the
/// largest page to one entry, within the default retry time.
const SHRINK_FACTOR: i64 = 8;

/// The next page of a list.
struct Page {
    request: RangeRequest,
    /// Whether a page of this list had no response. Each later one then at most doubles.
    has_failed: bool,
}

/// Lists the keys of a store.
pub(crate) fn list(store: Etcd, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
    let NameRange { mut start, end } = store.0.keyspace.range(&options.prefix);
    if let Some(after) = &options.start_after {
        start = start.max(next_name(&store.0.keyspace.name(after)));
    }
    let first_page =
        RangeRequest { key: start, range_end: end, limit: FIRST_PAGE_ENTRIES, revision: 0, keys_only: false };
    let pages = stream::try_unfold(Some(Page { request: first_page, has_failed: false }), move |page| {
        let (store, options) = (store.clone(), options.clone());
        async move {
            let Some(page) = page else { return Result::<_>::Ok(None) };
            let result = store.page(page, &options).await;
            let (entries, next_page) =
                result.map_err(|error| error.with_operation("list").with_store(&store))?;
            Ok(Some((stream::iter(entries.into_iter().map(Ok)), next_page)))
        }
    });
    pages.try_flatten().boxed()
}

impl Etcd {
    /// Returns the entries of a page and the request for the next one.
    async fn page(
        &self,
        Page { request: mut page, mut has_failed }: Page,
        options: &ListOptions,
    ) -> Result<(Vec<Entry>, Option<Page>)> {
        let Inner { client, keyspace, .. } = &*self.0;
        if page.revision == 0 {
            page.revision = self.revision(&page.key).await?;
        }
        let mut retry = client.retry();
        let response = loop {
            match client.call(page.clone()).await {
                // The rest of the list is then newer than its beginning, which the contract allows.
                Err(Failure::Compacted) if page.revision != 0 && self.1.is_none() => page.revision = 0,
                // The values can be too large to arrive in time.
                Err(Failure::NoResponse(_)) if retry.wait().await => {
                    (page.limit, has_failed) = ((page.limit / SHRINK_FACTOR).max(1), true);
                }
                Err(Failure::NotApplied(_)) if retry.wait().await => {}
                result => break result.map_err(Failure::into_error)?,
            }
        };
        let revision = match page.revision {
            0 => response.header.unwrap_or_default().revision,
            revision => revision,
        };
        let next_page = response.kvs.last().filter(|_| response.more).map(|last| {
            let bytes: usize = response.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
            let average = bytes as i64 / page.limit + 1;
            let most = if has_failed { MAX_PAGE_ENTRIES.min(2 * page.limit) } else { MAX_PAGE_ENTRIES };
            let limit = (PAGE_BYTES / average).clamp(1, most);
            Page { request: RangeRequest { key: next_name(&last.key), limit, revision, ..page }, has_failed }
        });
        let mut entries = Vec::with_capacity(response.kvs.len());
        for kv in response.kvs {
            // Another program can use names that are not valid keys.
            match keyspace.key(&kv.key) {
                Some(key) => entries.push(Entry::new(key, Value::from(kv).metadata())),
                None => options.report_omitted(1),
            }
        }
        Ok((entries, next_page))
    }
}
