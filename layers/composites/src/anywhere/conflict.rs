//! [`GeoConflict`]: the values that regions have written without having seen each other's.

use std::{future::ready, iter, time::SystemTime};

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_core::{Attributes, Body, BoxStream, Bytes, Error, Key, ListOptions, Prefix, Result};

use super::{
    format::hash,
    record::{Content, Dot, Record},
    region::to_map,
    replication::Replication,
};

/// A [multi-primary](crate::Geo::write_anywhere) key with different concurrent values.
///
/// [`MirrorStore::conflicts`](crate::MirrorStore::conflicts) returns it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GeoConflict {
    /// The key.
    pub key: Key,
    /// The value that reads return.
    pub current: GeoValue,
    /// The other values, the latest first. There is at least one.
    pub losers: Vec<GeoValue>,
}

/// One write in a [`GeoConflict`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GeoValue {
    /// The name of this value in this conflict. It changes if any value of the conflict does.
    pub id: String,
    /// The region that has accepted the write.
    pub region: String,
    /// The stamp of the write: the time of its clock, but later than all values that it replaced.
    pub written: SystemTime,
    /// The stored bytes, or `None` for a delete.
    pub content: Option<Bytes>,
    /// The attributes of the value.
    pub attributes: Attributes,
    /// Whether the value was found in an old clone of its region, or is older than its pattern.
    pub is_recovered: bool,
}

impl GeoConflict {
    /// Returns the current value, and then the siblings.
    pub fn values(&self) -> impl Iterator<Item = &GeoValue> {
        iter::once(&self.current).chain(&self.losers)
    }

    /// Returns `None` if the record has no sibling.
    fn new(key: Key, record: &Record) -> Result<Option<Self>> {
        let value = |(dot, content): (&Dot, &Option<Content>)| {
            Ok(GeoValue {
                id: id(record, dot),
                region: dot.region.clone(),
                written: dot.time(),
                content: content.as_ref().map(|content| content.bytes.clone()),
                attributes: content.as_ref().map_or(Ok(Attributes::new()), Content::attributes)?,
                is_recovered: dot.detached,
            })
        };
        let siblings = record.siblings().map(value).collect::<Result<Vec<_>>>()?;
        let current = record.current().filter(|_| !siblings.is_empty()).map(value).transpose()?;
        Ok(current.map(|current| Self { key, current, losers: siblings }))
    }
}

impl Replication {
    /// Lists the conflicts that the region of this process knows.
    pub(crate) fn conflicts(&self, prefix: Prefix) -> BoxStream<'static, Result<GeoConflict>> {
        let records = self.regions.local_records(ListOptions::prefix(prefix));
        let conflicts = records.try_filter_map(|(entry, stored)| {
            ready(stored.and_then(|stored| GeoConflict::new(entry.key, &stored.record)))
        });
        conflicts.boxed()
    }

    /// Makes a value from before the pattern of `key` the current one. The others become siblings.
    pub(crate) async fn recover(&self, key: &Key, body: Body, attributes: &Attributes) -> Result<()> {
        let bytes = body.collect(self.regions.max_value_bytes()).await?;
        let (dot, content) =
            (self.regions.local.new_dot(), Content { bytes, attributes: to_map(attributes) });
        self.write(key, |record| Ok(record.recover(dot.clone(), content.clone()))).await.map(drop)
    }

    /// Makes the value with the ID `keep` the only one of `key`.
    pub(crate) async fn resolve(&self, key: &Key, keep: &str) -> Result<()> {
        let dot = self.regions.local.new_dot();
        let resolve = |record: &Record| match record.values.keys().find(|chosen| id(record, chosen) == keep) {
            Some(chosen) => Ok(record.resolve(chosen, dot.clone())),
            None => {
                let message =
                    format!("no value has the id {keep:?}, or the key has changed; list its conflict again");
                Err(Error::conflict(message).with_context("resolve", key))
            }
        };
        self.write(key, resolve).await.map(drop)
    }
}

/// Returns the ID of a value. It depends on all values, so a choice never removes an unseen one.
fn id(record: &Record, chosen: &Dot) -> String {
    let versions: Vec<_> =
        iter::once(chosen).chain(record.values.keys()).map(|dot| dot.version().to_string()).collect();
    format!("{:016x}", hash(versions.join(" ").as_bytes()))
}
