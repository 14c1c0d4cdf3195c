//! Reads and lists.

use std::time::SystemTime;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use leasehold_core::{
    Attributes, Body, BoxFuture, ByteRange, Bytes, Entry, Error, GetOptions, GetResult, Key, ListOptions,
    Metadata, Object, Result,
};
use tokio_postgres::{Row, types::Type};
use uuid::Uuid;

use crate::{
    attempts::Attempts,
    error::{Failure, from_postgres, standby},
    session::Access,
    statements::{Parameter, check_unfiltered},
    store::{Inner, Postgres},
    write::{parse_version, version},
};

/// The maximum number of entries that one query returns.
const MAX_PAGE_ENTRIES: usize = 1000;

impl Inner {
    /// Runs a query whose first column says whether the server is a standby.
    pub(crate) async fn read(
        &self,
        key: Option<&Key>,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>> {
        let mut attempts = Attempts::new(&self.environment);
        loop {
            let connection = self.pool.get_for(key, Access::Read).await?;
            let result = match key {
                Some(_) => connection.run(statement, parameters).await,
                // The plan of a list depends on its bounds. A general one reads all earlier pages.
                None => connection.query_typed(statement, parameters).await,
            };
            // Dropping the connection closes it, so that the next one may lead to the primary.
            let error = match result {
                Ok(rows) if rows.first().is_none_or(|row| row.get(0)) => standby(),
                Ok(rows) => {
                    connection.release();
                    return check_unfiltered(&rows).map(|()| rows);
                }
                Err(error) if Failure::of(&error) == Failure::Rejected => {
                    connection.release();
                    return Err(from_postgres(error));
                }
                Err(error) => connection.explain(error),
            };
            drop(connection);
            if !attempts.retry().await {
                return Err(error);
            }
        }
    }

    pub(crate) async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let parameters: [Parameter<'_>; 2] = [(&key.as_str(), Type::TEXT), (&None::<Uuid>, Type::UUID)];
        let rows = self.read(Some(key), &self.statements.head, &parameters).await?;
        rows.first().map_or(Ok(None), metadata)
    }

    pub(crate) async fn get(&self, key: &Key, options: &GetOptions) -> Result<GetResult> {
        let query = GetQuery::new(key, options);
        let rows = self.read(Some(key), query.statement(self), &query.parameters()).await?;
        query.result(&rows)
    }
}

/// A query for a value or a range of it.
pub(crate) struct GetQuery<'a> {
    pub(crate) key: &'a str,
    options: &'a GetOptions,
    pub(crate) known: Option<Uuid>,
    pub(crate) start: i32,
    pub(crate) count: i32,
}

impl<'a> GetQuery<'a> {
    pub(crate) fn new(key: &'a Key, options: &'a GetOptions) -> Self {
        // A value has less than 1 GiB, so larger numbers have the same effect.
        let limited = |number: u64| number.min(1 << 30) as i32;
        let (start, count) = match options.range {
            ByteRange::Bounded(start, end) => (limited(start), limited(end.saturating_sub(start))),
            ByteRange::Offset(start) => (limited(start), 1 << 30),
            ByteRange::Suffix(count) => (-limited(count), limited(count)),
            _ => (0, 1 << 30),
        };
        let known = options.if_none_match.as_ref().and_then(|version| parse_version(version).ok());
        Self { key, options, known, start, count }
    }

    pub(crate) fn statement<'s>(&self, store: &'s Inner) -> &'s str {
        match self.options.range {
            ByteRange::Full => &store.statements.get,
            _ => &store.statements.get_range,
        }
    }

    pub(crate) fn parameters(&self) -> [Parameter<'_>; 4] {
        [
            (&self.key, Type::TEXT),
            (&self.known, Type::UUID),
            (&self.start, Type::INT4),
            (&self.count, Type::INT4),
        ]
    }

    pub(crate) fn result(&self, rows: &[Row]) -> Result<GetResult> {
        let row = rows.first().filter(|row| !row.get::<_, bool>(0)).ok_or_else(standby)?;
        check_unfiltered(rows)?;
        let Some(metadata) = metadata(row)? else { return Ok(GetResult::NotFound) };
        if self.options.if_none_match.as_ref() == Some(&metadata.version) {
            return Ok(GetResult::NotModified);
        }
        let range = self.options.range.resolve(metadata.size)?;
        let text = row.get::<_, Option<&str>>(6).map(str::as_bytes);
        let content = text.or_else(|| row.get(7)).unwrap_or_default();
        Ok(GetResult::Found(Object::new(metadata, range, Body::from(Bytes::copy_from_slice(content)))))
    }
}

/// Returns the metadata in a row, or `None` if it contains no value.
pub(crate) fn metadata(row: &Row) -> Result<Option<Metadata>> {
    let Some(column) = row.get::<_, Option<Uuid>>(1) else { return Ok(None) };
    let (modified, now): (SystemTime, SystemTime) = (row.get(2), row.get(3));
    let metadata = Metadata::new(version(column), row.get::<_, i32>(4) as u64)
        .modified_at(modified)
        .age(Some(now.duration_since(modified).unwrap_or_default()));
    Ok(Some(metadata.attributes(Attributes::from_json(row.get(5))?)))
}

/// The bounds of one page of a list.
pub(crate) struct Page {
    prefix: String,
    after: Option<String>,
    end: Option<String>,
}

impl Page {
    pub(crate) fn parameters(&self) -> [Parameter<'_>; 4] {
        [
            (&self.prefix, Type::TEXT),
            (&self.after, Type::TEXT),
            (&self.end, Type::TEXT),
            (&(MAX_PAGE_ENTRIES as i64), Type::INT8),
        ]
    }
}

/// Lists the keys of a store, with one call of `query` for each page.
pub(crate) fn list(
    store: Postgres,
    options: ListOptions,
    query: impl Fn(Page) -> BoxFuture<'static, Result<Vec<Row>>> + Send + 'static,
) -> BoxStream<'static, Result<Entry>> {
    let end = end_of_prefix(options.prefix.as_str());
    let after = options.start_after.as_ref().map(ToString::to_string);
    let pages = stream::try_unfold(Some(after), move |after| {
        let (store, options) = (store.clone(), options.clone());
        let prefix = options.prefix.as_str().to_owned();
        let rows = after.map(|after| query(Page { prefix, after, end: end.clone() }));
        async move {
            let Some(rows) = rows else { return Ok(None) };
            let rows = rows.await;
            let rows = rows.map_err(|error| error.with_operation("list").with_store(&store))?;
            let next_page = (rows.len() == MAX_PAGE_ENTRIES).then(|| rows.last().and_then(|row| row.get(1)));
            // Another program can insert any text as a key.
            let entries: Vec<Result<Entry>> =
                rows.iter().filter_map(|row| entry(row, &options)).map(Ok).collect();
            Ok::<_, Error>(Some((stream::iter(entries), next_page)))
        }
    });
    pages.try_flatten().boxed()
}

fn entry(row: &Row, options: &ListOptions) -> Option<Entry> {
    let Ok(key) = Key::from_stored(row.get::<_, Option<&str>>(1)?) else {
        options.report_omitted(1);
        return None;
    };
    let metadata = Metadata::new(version(row.get(2)), row.get::<_, i32>(4) as u64);
    Some(Entry::new(key, metadata.modified_at(row.get(3))))
}

/// Returns the first text after all texts that start with `prefix`, or `None` if there is none.
fn end_of_prefix(prefix: &str) -> Option<String> {
    let mut end = prefix.to_owned();
    while let Some(last) = end.pop() {
        // The order of the bytes is that of the characters.
        if let Some(next) = (last..=char::MAX).nth(1) {
            end.push(next);
            return Some(end);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_of_prefix_follows_every_key_with_the_prefix() {
        assert_eq!(end_of_prefix(""), None);
        assert_eq!(end_of_prefix("a/").unwrap(), "a0");
        assert_eq!(end_of_prefix("a\u{10ffff}").unwrap(), "b");
        assert_eq!(end_of_prefix("\u{10ffff}"), None);
        assert_eq!(end_of_prefix("\u{d7ff}").unwrap(), "\u{e000}");
    }
}
