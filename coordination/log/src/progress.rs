//! The fenced record in which a consumer group stores its offset in one partition.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_coordination::FencedStore;
use leasehold_core::{Bytes, Precondition, Result, Store};
use leasehold_formats::log::MAX_NUMBER;
use serde::{Deserialize, Serialize};

use crate::{
    Log, Position,
    damage::damaged,
    partition::MAX_CONCURRENT_REQUESTS,
    record::{Record, at_key},
    retry::{self, Retries, retry},
    settings::Settings,
};

/// The progress of a group in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The offset of the first message that is not committed.
    pub(crate) offset: u64,
    /// The number of deliveries of that message. It is counted only if the group has a limit.
    pub(crate) attempts: u32,
    /// The JSON text that the group has committed with the offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) state: Option<String>,
    /// The reason why the last of the attempts has failed, if the worker has named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<String>,
    /// Whether the group owes a partition of a later generation from offset 0, if it has no record.
    ///
    /// Before this is set, each partition of the later generations that exist gets a record.
    /// Preview 3 never sets it, so an absent record says nothing about what its groups have missed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) owes_later: bool,
}

impl Record for Progress {
    fn is_valid(&self) -> bool {
        self.offset <= MAX_NUMBER
    }

    fn is_extended(&self) -> bool {
        self.state.is_some()
    }
}

/// The progress with the first line of its record, which has the fencing token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FencedProgress {
    header: String,
    pub(crate) progress: Progress,
}

impl FencedProgress {
    /// Reads a record without changing its fencing token. Returns `None` if it has no offset.
    pub(crate) async fn read(store: &Store, key: &str) -> Result<Option<Self>> {
        let Some((bytes, _)) = retry::read(store, key).await? else { return Ok(None) };
        Self::decode(key, &bytes)
    }

    fn decode(key: &str, bytes: &[u8]) -> Result<Option<Self>> {
        let decode = || match str::from_utf8(bytes).ok().and_then(|text| text.split_once('\n')) {
            Some((_, "")) => Ok(None),
            Some((header, value)) => {
                Ok(Some(Self { header: header.to_owned(), progress: Progress::decode(value.as_bytes())? }))
            }
            None => Err(damaged("the offset of a group is damaged")),
        };
        decode().map_err(|error| at_key(error, key))
    }

    /// Writes the record without fencing. No consumer may be running.
    pub(crate) async fn write(&self, store: &Store, key: &str) -> Result<()> {
        retry(store, || store.put(key, self.encode())).await.map(drop)
    }

    /// Writes the record if it is absent, with the lowest fencing token. The leases are not
    /// restored, so the saved token could fence their next holders.
    pub(crate) async fn restore(mut self, store: &Store, key: &str) -> Result<()> {
        let fields =
            self.header.split(' ').map(|field| if field.starts_with("token=") { "token=1" } else { field });
        self.header = fields.collect::<Vec<_>>().join(" ");
        let write = || async {
            match store.put(key, self.encode()).if_absent().await {
                Err(error) if error.is_conflict() => Ok(()),
                result => result.map(drop),
            }
        };
        retry(store, write).await
    }

    fn encode(&self) -> Bytes {
        [self.header.as_bytes(), b"\n", &self.progress.encode()].concat().into()
    }
}

/// The stored offsets of one group, by generation and partition.
pub(crate) type Offsets = BTreeMap<(u32, u32), FencedProgress>;

/// Returns the offset of the first message that a group owes in the partition of `position`.
///
/// Returns `None` if the group has not recorded its start there.
pub(crate) fn owed_offset(offsets: &Offsets, position: Position) -> Option<u64> {
    let Position { generation, partition, .. } = position;
    match offsets.get(&(generation, partition)) {
        Some(stored) => Some(stored.progress.offset),
        None => offsets.range(..(generation, 0)).any(|(_, stored)| stored.progress.owes_later).then_some(0),
    }
}

/// Changes the progress of a group in the partition of `position`, without its lease.
///
/// `change` may be called many times, also with its own result.
pub(crate) async fn update(
    log: &Log,
    group: &str,
    position: Position,
    change: impl Fn(Option<Progress>) -> Progress,
) -> Result<()> {
    let (store, key) = (log.store(), progress_key(log, position.generation, group, position.partition));
    let (lease, mut retries) = (format!("shard-{}", position.partition), Retries::new(store));
    loop {
        let (bytes, version) = retry::read(store, &key).await?.unzip();
        let old = bytes.as_ref().map(|bytes| FencedProgress::decode(&key, bytes)).transpose()?;
        let old = old.flatten().map(|stored| stored.progress);
        let new = change(old.clone());
        if old.as_ref() == Some(&new) {
            return Ok(());
        }
        let record = FencedStore::next_record(store, &lease, bytes.as_ref(), &new.encode())?;
        let precondition = version.map_or(Precondition::Absent, Precondition::Matches);
        match store.put(&key, record).precondition(precondition).await {
            Ok(_) => return Ok(()),
            Err(error) => retries.after(error).await?,
        }
    }
}

/// Returns the namespace with the leases, members and offsets of a group in one generation.
pub(crate) fn group_namespace(log: &Log, generation: u32, group: &str) -> String {
    log.key(&format!("{generation}/groups/{group}"))
}

pub(crate) fn progress_key(log: &Log, generation: u32, group: &str, partition: u32) -> String {
    format!("{}/offsets/{partition}", group_namespace(log, generation, group))
}

/// Reads the offsets of one group.
pub(crate) async fn read_group(log: &Log, settings: &Settings, group: &str) -> Result<Offsets> {
    let (store, mut places) = (log.store(), Vec::new());
    for generation in &settings.generations {
        let prefix = format!("{}/offsets/", group_namespace(log, generation.number, group));
        for entry in retry(store, || store.list(&prefix)).await? {
            places.extend(entry.key[prefix.len()..].parse::<u32>().ok().map(|it| (generation.number, it)));
        }
    }
    read_offsets(log, group, places).await
}

async fn read_offsets(log: &Log, group: &str, places: Vec<(u32, u32)>) -> Result<Offsets> {
    let read = |place: (u32, u32)| async move {
        let stored = FencedProgress::read(log.store(), &progress_key(log, place.0, group, place.1)).await;
        stored.map(|stored| stored.map(|stored| (place, stored)))
    };
    let stored: Vec<_> =
        stream::iter(places).map(read).buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
    Ok(stored.into_iter().flatten().collect())
}

/// Reads the offsets of all groups, by their names. A deleted group has only leases.
pub(crate) async fn read_groups(log: &Log, settings: &Settings) -> Result<BTreeMap<String, Offsets>> {
    let mut groups = BTreeMap::<String, Offsets>::new();
    for (name, places) in list_groups(log, settings).await? {
        let offsets = read_offsets(log, &name, places).await?;
        groups.extend((!offsets.is_empty()).then_some((name, offsets)));
    }
    Ok(groups)
}

/// Returns the offset in the partition of `position` below which all groups have committed.
///
/// Returns 0 if the log has no group.
pub(crate) async fn consumed_offset(log: &Log, settings: &Settings, position: Position) -> Result<u64> {
    let mut offsets = Vec::new();
    for name in list_groups(log, settings).await?.into_keys() {
        let key = progress_key(log, position.generation, &name, position.partition);
        match FencedProgress::read(log.store(), &key).await? {
            Some(stored) => offsets.push(stored.progress.offset),
            // Records without an offset do not make a group.
            None if read_group(log, settings, &name).await?.is_empty() => {}
            None => return Ok(0),
        }
    }
    Ok(offsets.into_iter().min().unwrap_or(0))
}

/// Lists the generations and partitions in which each group has a record.
async fn list_groups(log: &Log, settings: &Settings) -> Result<BTreeMap<String, Vec<(u32, u32)>>> {
    let (store, mut groups) = (log.store(), BTreeMap::<String, Vec<_>>::new());
    for generation in &settings.generations {
        let prefix = group_namespace(log, generation.number, "");
        for entry in retry(store, || store.list(&prefix)).await? {
            if let Some((name, rest)) = entry.key[prefix.len()..].split_once('/')
                && let Some(partition) = rest.strip_prefix("offsets/").and_then(|number| number.parse().ok())
            {
                groups.entry(name.to_owned()).or_default().push((generation.number, partition));
            }
        }
    }
    Ok(groups)
}
