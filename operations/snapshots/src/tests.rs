mod catalog;
mod crash_points;
mod damage;
mod encodings;
mod faults;
mod keep_rules;
mod logs;
mod model;
mod moments;
mod overlaps;
mod races;
mod records;
mod restore;
mod series;
mod sources;

use std::collections::BTreeMap;

use leasehold_core::{Attributes, Key, Result, Store};
use leasehold_memory::Memory;

use crate::{KeepRule, Prune, PruneReport, Snapshot, SnapshotRepository};

/// The content and the attributes of each key.
type Values = BTreeMap<Key, (Vec<u8>, Attributes)>;

fn stores() -> [Store; 3] {
    [(); 3].map(|()| Store::new(Memory::new()))
}

fn repository(store: &Store) -> SnapshotRepository {
    SnapshotRepository::new(store.clone()).unwrap()
}

impl SnapshotRepository {
    async fn complete(&self) -> Result<Vec<Snapshot>> {
        Ok(self.finished().await?.into_iter().filter(Snapshot::is_complete).collect())
    }

    async fn delete_all(&self) -> Result<PruneReport> {
        let ids = Vec::from_iter(self.finished().await?.into_iter().map(|snapshot| snapshot.id));
        self.pruning().delete(&ids).await
    }
}

impl Prune {
    async fn keep_last(self, count: usize) -> Result<PruneReport> {
        self.keep_by(&[(KeepRule::Last, count)]).await
    }
}

/// Returns everything in a store, except its snapshots and ids.
async fn values(store: &Store) -> Values {
    let mut values = Values::new();
    for entry in store.list("").all().await.unwrap() {
        if !["_snapshots/", "_cluster/", "_leasehold/"].iter().any(|folder| entry.key.starts_with(folder)) {
            let object = store.get(&entry.key).await.unwrap().unwrap();
            let attributes = object.metadata.attributes.clone();
            values.insert(entry.key, (object.bytes().await.unwrap().into(), attributes));
        }
    }
    values
}

/// Copies all keys, as another program would.
async fn copy(from: &Store, to: &Store) {
    for entry in from.list("").all().await.unwrap() {
        to.put(&entry.key, from.get(&entry.key).await.unwrap().unwrap().body).await.unwrap();
    }
}

/// Restores a snapshot to a new store, and returns its values.
async fn restored(repository: &SnapshotRepository, snapshot: &Snapshot) -> Values {
    let [store, ..] = stores();
    let stats = repository.restore(snapshot, &store).await.unwrap();
    assert_eq!((stats.restored, stats.refused.count()), (snapshot.values, 0));
    values(&store).await
}
