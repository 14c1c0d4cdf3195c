//! What the store of a host knows about shards, without the store of the cluster.
//!
//! ```text
//! _shards/SHARD/TOKEN-ID/number     the number of the location, once a record can name it
//! _shards/SHARD/TOKEN-ID/home/N     it has accepted writes since the record had the number N
//! _shards/copied/SHARD              the hosts that received the data from here, with numbers
//! ```

use std::collections::BTreeMap;

use futures_util::stream::TryStreamExt;
use leasehold_coordination::{Token, shards::ShardId};
use leasehold_core::{Change, Key, Result, Store};

use crate::{
    data::{HOME, NAMESPACE, NUMBER, OWNER, location_name},
    record::Location,
};

/// A location in the store of a host.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) shard: ShardId,
    pub(crate) location: Location,
    /// The highest number under which a record has named it, or `None` if none ever has.
    pub(crate) number: Option<u64>,
    /// The number of the record when the location last became the active location of the shard.
    ///
    /// The location with the highest one has all acknowledged writes.
    pub(crate) home_number: Option<u64>,
    /// `false` if its deletion has started.
    pub(crate) is_whole: bool,
}

/// Returns the locations in the store of `host`. `shard` limits them to one shard.
pub(crate) async fn find_locations(store: &Store, host: &str, shard: Option<ShardId>) -> Result<Vec<Found>> {
    let prefix = match shard {
        Some(shard) => format!("{NAMESPACE}/{shard}/"),
        None => format!("{NAMESPACE}/"),
    };
    let (mut found, mut last) = (Vec::new(), None::<Key>);
    loop {
        let mut list = store.list(&prefix).all();
        if let Some(last) = last {
            list = list.start_after(last);
        }
        let Some(entry) = list.stream().try_next().await? else { return Ok(found) };
        let Some((shard, location)) = parse_location(host, &entry.key) else {
            last = Some(entry.key);
            continue;
        };
        let name = location_name(shard, &location);
        found.push(describe(&store.namespace(&name)?, shard, location).await?);
        // The character after `/`, so this key follows all keys of the location.
        last = Some(Key::new(format!("{name}0"))?);
    }
}

async fn describe(store: &Store, shard: ShardId, location: Location) -> Result<Found> {
    let homes = store.list(HOME).await?;
    let home_number = homes.iter().filter_map(|entry| entry.key[HOME.len()..].parse().ok()).max();
    let number = match store.get(NUMBER).await? {
        Some(number) => Some(number.json().await?),
        None => None,
    };
    let is_whole = store.head(OWNER).await?.is_some();
    Ok(Found { shard, location, number: number.max(home_number), home_number, is_whole })
}

/// Returns the shard and the location that contain `key`.
fn parse_location(host: &str, key: &Key) -> Option<(ShardId, Location)> {
    let mut segments = key.as_str().strip_prefix(NAMESPACE)?.strip_prefix('/')?.split('/');
    let shard = ShardId::new(segments.next()?.parse().ok()?);
    let (token, id) = segments.next()?.split_once('-')?;
    let token = Token::new(token.parse().ok()?);
    Some((shard, Location { host: host.to_owned(), token, id: id.to_owned() }))
}

/// The hosts that received the data of a shard, each with the number of its last location.
type Receivers = BTreeMap<String, u64>;

fn receivers_key(shard: ShardId) -> String {
    format!("{NAMESPACE}/copied/{shard}")
}

/// Stores on the host with the data that the location with `number` is on `host`.
pub(crate) async fn add_receiver(store: &Store, shard: ShardId, host: &str, number: u64) -> Result<()> {
    let add = |stored: Option<Receivers>| {
        let mut receivers = stored.unwrap_or_default();
        let last = receivers.entry(host.to_owned()).or_default();
        *last = number.max(*last);
        Change::Put(receivers)
    };
    store.update_json(receivers_key(shard), add).await?;
    store.flush().await
}

/// Returns the hosts that received the data from this store, for a location after `number`.
pub(crate) async fn receivers_after(store: &Store, shard: ShardId, number: u64) -> Result<Vec<String>> {
    let Some(stored) = store.get(receivers_key(shard)).await? else { return Ok(Vec::new()) };
    let receivers: Receivers = stored.json().await?;
    Ok(receivers.into_iter().filter(|(_, last)| *last > number).map(|(host, _)| host).collect())
}
