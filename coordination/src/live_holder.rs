//! Searches all namespaces of a store for a live holder of a lock, a lease or a leadership.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{Error, ErrorKind, ListOptions, Result, Store};

use crate::{
    LeaseState, Leases, Node,
    call::MAX_CONCURRENT_READS,
    election,
    lease::{
        self,
        observation::{MAX_CLEANUP_WAIT, Observation, Suspects},
    },
    locks::{Locks, client::read_table_record, session, state::TABLES},
};

/// Returns the key of a lock, lease or election with a live holder, and the name of that holder.
///
/// A holder is live until a request could replace it. The search skips records that `store` cannot
/// decode, and writes nothing.
///
/// # Errors
/// `Unsupported` if the store has such records and cannot have leases, and any error of the store.
///
/// # Cost
/// A list of all keys, and up to two reads of each record. If only time can show that an overdue
/// holder is dead, the call waits for its time to live.
pub async fn live_holder(store: &Store) -> Result<Option<(String, String)>> {
    let (mut entries, mut folders) =
        (store.adapter().list(ListOptions::default()), BTreeMap::<_, Vec<_>>::new());
    while let Some(entry) = entries.try_next().await? {
        for folder in [lease::PREFIX, election::keys::PREFIX] {
            // A session without locks holds nothing.
            if let Some((namespace, name)) = format!("/{}", entry.key).split_once(&format!("/{folder}/"))
                && !name.starts_with(&session::name(""))
            {
                folders.entry((namespace.to_owned(), folder)).or_default().push(name.to_owned());
            }
        }
    }
    for ((namespace, folder), names) in folders {
        // No program has a lock below a prefix that is not a namespace.
        let Ok(store) = namespace.strip_prefix('/').map_or(Ok(store.clone()), |name| store.namespace(name))
        else {
            continue;
        };
        if let Some((name, holder)) = first_live(store, folder, names).await? {
            return Ok(Some((format!("{namespace}/{folder}/{name}").split_off(1), holder)));
        }
    }
    Ok(None)
}

/// Returns one of the records `names` in `folder` that has a live holder, and that holder.
async fn first_live(
    store: Store,
    folder: &'static str,
    names: Vec<String>,
) -> Result<Option<(String, String)>> {
    let (clock, node) = (store.environment().clock.clone(), Node::new("observer")?);
    let locks = Locks::connect(store.clone(), node.clone()).deferred().await?;
    let leases = Leases::deferred(store, node)?.under(folder);
    let read = async |name: String| held_leases(&leases, &locks, &name).await.map(|held| (name, held));
    let (mut records, mut live) =
        (stream::iter(names).map(read).buffered(MAX_CONCURRENT_READS), BTreeMap::new());
    while let Some((name, held)) = records.try_next().await? {
        live.extend(held.into_iter().map(|(lease, holder)| (lease, (name.clone(), holder))));
    }
    for lease in Vec::from_iter(live.keys().cloned()) {
        if leases.monitor_internal(&lease).await?.expires_at.is_none() {
            live.remove(&lease);
        }
    }
    let (names, deadline) = (live.keys().cloned().collect(), clock.monotonic() + MAX_CLEANUP_WAIT);
    let mut observation = Observation::start(&leases, names, Suspects::OVERDUE, Some(deadline)).await?;
    while let expired @ [_, ..] = &*observation.next_expired().await? {
        live.retain(|lease, _| !expired.contains(lease));
    }
    Ok(live.into_values().next())
}

/// Returns the leases that keep the record `name` held, with their holders. A lock has sessions.
async fn held_leases(leases: &Leases, locks: &Locks, name: &str) -> Result<Vec<(String, String)>> {
    let is_other_kind = |error: &Error| matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Corrupt);
    let holders = match leases.record_internal(name).await {
        _ if name.starts_with(TABLES) => match read_table_record(locks, name).await {
            Err(error) if is_other_kind(&error) => None,
            locks => Some(locks?.into_iter().flat_map(|lock| lock.holders).collect()),
        },
        Ok(Some((record, _))) if record.state == LeaseState::Held => {
            return Ok(vec![(name.to_owned(), record.holder.name().to_owned())]);
        }
        Err(error) if is_other_kind(&error) => match locks.observe(name).await {
            Err(error) if is_other_kind(&error) => None,
            lock => lock?.map(|lock| lock.holders),
        },
        record => record.map(|_| None)?,
    };
    Ok(holders.into_iter().flatten().map(|holder| (session::name(&holder.session), holder.node)).collect())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use leasehold_memory::Memory;

    use super::*;

    #[tokio::test]
    async fn holder_is_live_until_its_release() {
        let (store, node) = (Store::new(Memory::new()), Node::new("ada").unwrap());
        let namespace = store.namespace("app").unwrap();
        let found = |key: &str| Some((key.to_owned(), "ada".to_owned()));
        let lease =
            Leases::connect(namespace.clone(), node.clone()).await.unwrap().acquire("a").await.unwrap();
        assert_eq!(live_holder(&store).await.unwrap(), found("app/_locks/a"));
        lease.release().await.unwrap();
        let locks = Locks::connect(namespace, node).await.unwrap();
        let lock = locks.shared("b").await.unwrap();
        assert_eq!(live_holder(&store).await.unwrap(), found("app/_locks/b"));
        lock.release().await.unwrap();
        let lock = locks.table("t").exclusive("123456789").await.unwrap();
        assert_eq!(live_holder(&store).await.unwrap(), found("app/_locks/.tables/t/126"));
        lock.release().await.unwrap();
        assert_eq!(live_holder(&store).await.unwrap(), None);
    }

    #[tokio::test]
    async fn holder_that_stops_renewing_is_not_live() {
        let store = Store::new(Memory::new());
        let record = lease::record::Record {
            token: crate::Token::new(1),
            holder: Node::new("ada").unwrap(),
            process: None,
            state: LeaseState::Held,
            sequence: 1,
            ttl: crate::Ttl::new(Duration::from_secs(1)).unwrap(),
            operation: "a".into(),
            recent: Vec::new(),
            written_ms: Some(0),
        };
        store.put(leasehold_core::Key::new("_locks/a").unwrap(), record.encode()).await.unwrap();
        store.put(leasehold_core::Key::new("_locks/other").unwrap(), "not a record").await.unwrap();
        assert_eq!(live_holder(&store).await.unwrap(), None);
    }
}
