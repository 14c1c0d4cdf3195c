//! The record that names the location of a shard's data. Only the owner of the shard writes it.

use leasehold_coordination::{
    FencedStore, Token,
    shards::{ShardGuard, ShardId},
};
use leasehold_core::{Change, Error, ErrorKind, Json, Key, Result, Store, versioned};
use serde::{Deserialize, Serialize};

/// The prefix of the records in the store of the cluster.
pub(crate) const PREFIX: &str = leasehold_coordination::records::SHARD_DATA;

/// The prefix of the outages after which the loss of the data was accepted.
const LOSS_PREFIX: &str = "_cluster/lost-shard-data/";

const FORMAT: u64 = 1;

/// A place that can have the data of a shard. Its name is never used again for the same shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Location {
    /// The name of the host.
    pub(crate) host: String,
    /// The fencing token of the owner that created the location.
    pub(crate) token: Token,
    /// A random text.
    pub(crate) id: String,
}

/// How much of a shard has been copied to its new host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CopyProgress {
    /// The name of the new host.
    pub to: String,
    /// The size of the copied values in bytes. Values that changed during the copy count again.
    pub copied_bytes: u64,
    /// The size of all values in bytes, when the copy started.
    pub total_bytes: u64,
}

/// A time in which the data of a shard cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outage {
    /// A random text. The acceptance of the loss names it, and does not apply to a later outage.
    pub(crate) id: String,
    pub(crate) reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DataRecord {
    format: u64,
    /// The location that the owner uses. It has all acknowledged writes.
    pub(crate) location: Location,
    /// Another location that has all acknowledged writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) copy: Option<Location>,
    /// `None` if the data is not being copied to another host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) copying: Option<CopyProgress>,
    /// The outage of the data, or `None` if the owner can read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) outage: Option<Outage>,
    /// The number of the last location that this record has named.
    pub(crate) last_number: u64,
    /// Former locations whose loss was accepted. If their host returns, it keeps them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) lost: Vec<Location>,
    /// The last restore of the cluster's store after which the hosts have confirmed the location.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restore: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) gap: Option<Gap>,
}

/// The numbers of locations that the record may not know, after a restore or an accepted loss.
///
/// Such a location can have writes that the shard lacks, so it is never deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gap {
    /// The last number before the gap.
    known: u64,
    /// The last number in the gap.
    last: u64,
}

impl Gap {
    /// More locations than a shard can have had since a backup.
    const NUMBERS: u64 = 1 << 32;

    /// Returns the gap from `known` to far beyond `last_number`. It contains the `earlier` one.
    pub(crate) fn after(last_number: u64, known: u64, earlier: Option<Self>) -> Self {
        let known = earlier.map_or(known, |earlier| earlier.known.min(known));
        Self { known, last: last_number.saturating_add(Self::NUMBERS) }
    }
}

impl DataRecord {
    /// Returns a record whose location has the first number after `gap`.
    pub(crate) fn new(location: Location, lost: Vec<Location>, gap: Option<Gap>) -> Self {
        let last_number = gap.map_or(0, |gap| gap.last).saturating_add(1);
        let (copy, copying, outage, restore) = (None, None, None, None);
        Self { format: FORMAT, location, copy, copying, outage, last_number, lost, restore, gap }
    }

    pub(crate) fn with_last_number(&self, last_number: u64) -> Self {
        Self { last_number, ..self.clone() }
    }

    /// Returns `true` if the current location has all writes of a former one with this number.
    pub(crate) fn has_replaced(&self, number: u64) -> bool {
        // If the record does not know a location that was used, it comes from a backup.
        number <= self.last_number && self.gap.is_none_or(|gap| number <= gap.known || number > gap.last)
    }

    fn decode(bytes: &[u8], shard: ShardId) -> Result<Self> {
        let what = "the record of the data of shard";
        let damaged = || Error::new(ErrorKind::Corrupt, format!("{what} {shard} is damaged"));
        versioned::decode_or(format_args!("{what} {shard}"), bytes, FORMAT, damaged)
    }
}

fn record_key(shard: ShardId) -> Result<Key> {
    Key::new(format!("{PREFIX}{shard}"))
}

fn loss_key(shard: ShardId) -> Result<Key> {
    Key::new(format!("{LOSS_PREFIX}{shard}"))
}

/// The record of one shard, as its owner uses it.
///
/// The first access seals the record under the fencing token of the owner. From then on, no former
/// owner can change it.
#[derive(Clone, Debug)]
pub(crate) struct OwnRecord {
    pub(crate) shard: ShardId,
    records: FencedStore,
    key: Key,
}

impl OwnRecord {
    pub(crate) fn new(cluster: &Store, guard: &ShardGuard) -> Result<Self> {
        let shard = guard.shard();
        Ok(Self { shard, records: guard.fenced(cluster.clone()), key: record_key(shard)? })
    }

    pub(crate) async fn read(&self) -> Result<Option<DataRecord>> {
        self.records.get(&self.key).await?.map(|bytes| DataRecord::decode(&bytes, self.shard)).transpose()
    }

    pub(crate) async fn write(&self, record: DataRecord) -> Result<()> {
        self.records.put(&self.key, Json(record)).await
    }

    /// Changes the record. Writes nothing if it stays the same.
    pub(crate) async fn update(&self, change: impl Fn(&mut DataRecord) + Send + Sync) -> Result<()> {
        let change = |record: Option<DataRecord>| {
            let Some(old) = record else { return Change::Keep };
            let mut new = old.clone();
            change(&mut new);
            if new == old { Change::Keep } else { Change::Put(new) }
        };
        self.records.update_json(&self.key, change).await.map(drop)
    }
}

/// Reads the record of a shard, and the fencing token of the last owner that has accessed it.
///
/// Returns `None` for the record if the shard never had data.
pub(crate) async fn read_record(cluster: &Store, shard: ShardId) -> Result<Option<(DataRecord, Token)>> {
    let Some(stored) = FencedStore::read_unfenced(cluster, record_key(shard)?).await? else {
        return Ok(None);
    };
    let Some(value) = stored.value else { return Ok(None) };
    Ok(Some((DataRecord::decode(&value, shard)?, stored.token)))
}

/// Stores that the data is lost after `outage`.
pub(crate) async fn write_loss(cluster: &Store, shard: ShardId, outage: &Outage) -> Result<()> {
    cluster.put(loss_key(shard)?, &*outage.id).await.map(drop)
}

/// Returns whether the loss of the data was accepted in this outage.
pub(crate) async fn is_loss_accepted(
    cluster: &Store,
    shard: ShardId,
    outage: Option<&Outage>,
) -> Result<bool> {
    let Some(outage) = outage else { return Ok(false) };
    let Some(accepted) = cluster.get(loss_key(shard)?).await? else { return Ok(false) };
    Ok(accepted.text().await? == outage.id)
}
