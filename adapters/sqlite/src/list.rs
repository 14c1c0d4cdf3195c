//! Lists: one query for each page, so that no list keeps old versions of the database alive.

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{Entry, Key, ListOptions, Result};
use rusqlite::{Connection, params};

use crate::{error::from_sqlite, row, store::Sqlite};

/// The maximum number of entries that one query returns.
const MAX_PAGE_ENTRIES: usize = 1000;

/// Lists the keys of a store.
pub(crate) fn list(store: Sqlite, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
    let pages = stream::try_unfold(Some(options), move |next_page| {
        let store = store.clone();
        async move {
            let Some(mut options) = next_page else { return Ok(None) };
            let (page, options) = store
                .read(move |connection| {
                    let page = page(connection, &options)?;
                    options.start_after = page.last().map(|entry| entry.key.clone());
                    Ok((page, options))
                })
                .await
                .map_err(|error| error.with_operation("list").with_store(&store))?;
            let next_page = (page.len() == MAX_PAGE_ENTRIES).then_some(options);
            Ok(Some((stream::iter(page.into_iter().map(Ok)), next_page)))
        }
    });
    pages.try_flatten().boxed()
}

/// Returns the first entries of a list.
fn page(connection: &Connection, options: &ListOptions) -> Result<Vec<Entry>> {
    let prefix = options.prefix.as_str();
    let after = options.start_after.as_ref().map(Key::as_str).filter(|after| *after >= prefix);
    let query = match after {
        Some(_) => {
            "SELECT key, version, modified, octet_length(value) FROM leasehold WHERE key > ?1 ORDER BY key"
        }
        None => {
            "SELECT key, version, modified, octet_length(value) FROM leasehold WHERE key >= ?1 ORDER BY key"
        }
    };
    let read = || {
        let mut statement = connection.prepare_cached(query)?;
        let mut rows = statement.query(params![after.unwrap_or(prefix)])?;
        let mut entries = Vec::new();
        while entries.len() < MAX_PAGE_ENTRIES
            && let Some(row) = rows.next()?
        {
            let name = row.get_ref(0)?.as_bytes()?;
            if !name.starts_with(prefix.as_bytes()) {
                break;
            }
            // Another program can insert any text as a key.
            match std::str::from_utf8(name).ok().and_then(|name| Key::from_stored(name).ok()) {
                Some(key) => entries.push(Entry::new(key, row::metadata(row, 1)?)),
                None => options.report_omitted(1),
            }
        }
        Ok(entries)
    };
    read().map_err(from_sqlite)
}
