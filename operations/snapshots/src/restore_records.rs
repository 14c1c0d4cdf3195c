//! Restores the records of ids, counters and shard data. They are never simply copied.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    pin::pin,
};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_coordination::{IdSkip, SequenceRecord, records::restore_shard_counts};
use leasehold_core::{
    Bytes, Capability, Error, ErrorKind, Key, Result, Store,
    job::MAX_CONCURRENT_KEYS,
    pair_lists,
    safety::{Frame, Membership},
};
use leasehold_log::backup::LogKey;

use crate::{
    AffectedKeys, RestoreStats, Snapshot,
    base::is_damaged,
    checksum::{Checksum, damaged},
    data::{Content, read_group, read_large},
    groups::group,
    index::{SavedValue, read_index},
    key_kind::{KeyKind, is_opaque_record},
    overwrite::Overwrite,
};

/// Restores the records of one snapshot.
pub(crate) struct RecordRestore<'a> {
    pub(crate) repository: &'a Store,
    pub(crate) destination: &'a Store,
    pub(crate) prefix: &'a str,
    pub(crate) skip: IdSkip,
    pub(crate) overwrite: &'a Overwrite,
    pub(crate) is_dry_run: bool,
    pub(crate) stats: RestoreStats,
    pub(crate) damaged: AffectedKeys,
    /// A record that is damaged in the destination.
    pub(crate) unreadable: Option<Key>,
    /// The state of the cluster in each namespace that has shard data.
    pub(crate) clusters: BTreeMap<String, Cluster>,
}

/// What the destination knows about a saved cluster with shard data.
pub(crate) enum Cluster {
    /// It is the same cluster. Its id must be marked before a location is added.
    Same { key: Key, id: String },
    /// Its id is marked as restored.
    Marked,
    /// It is another cluster.
    Other,
}

/// A record of ids or of a counter that the snapshot or the destination has.
struct Raise {
    record: SequenceRecord,
    key: Key,
    saved: Option<(SavedValue, Bytes)>,
}

/// The effect of a restore on the value of a counter.
enum CounterValue {
    /// The destination has no other value that the restore concerns, or the record is no counter.
    Saved,
    Replaced,
    Refused,
}

impl RecordRestore<'_> {
    pub(crate) async fn run(&mut self, snapshot: &Snapshot) -> Result<()> {
        let is_record =
            |key: &str| SequenceRecord::namespace_of(key).is_some() && LogKey::parse(key).is_none();
        // A namespace with only a log or a snapshot history may have allocated its first ids after
        // the snapshot. Without a floor, it would repeat them.
        let is_trace = |value: &SavedValue| {
            value.frame.is_none()
                && SequenceRecord::namespace_shown_by(&value.key).is_some()
                && KeyKind::of(&value.key) != KeyKind::LogSegment
        };
        let is_of_program = move |key: &str| {
            is_record(key) && matches!(KeyKind::of(key), KeyKind::Value | KeyKind::ValueOrLock)
        };
        let saved = read_index(self.repository, snapshot)
            .try_filter(move |value| ready(!is_of_program(&value.key)))
            .try_filter(|value| ready(!is_opaque_record(&value.key, value.frame)))
            .try_filter(move |value| ready(is_record(&value.key) || is_trace(value)));
        let stored =
            self.destination.list("").all().stream().try_filter(move |entry| ready(is_record(&entry.key)));
        let records = group(pair_lists(saved.boxed(), stored.boxed()), |(saved, _)| {
            saved.as_ref().map_or(0, |saved| saved.size)
        });
        let mut records = pin!(records);
        let (mut namespaces, mut with_floor) = (BTreeSet::from([String::new()]), BTreeSet::new());
        let mut foreign = BTreeSet::new();
        while let Some(records) = records.try_next().await? {
            let (mut saved, mut sequences) = (Vec::new(), Vec::new());
            for (value, entry) in records {
                let key = value.as_ref().map(|value| value.key.clone()).or(entry.map(|entry| entry.key));
                let key = key.expect("a pair has at least one item");
                let namespace =
                    SequenceRecord::namespace_of(&key).or(SequenceRecord::namespace_shown_by(&key));
                let namespace = namespace.expect("the key is that of a record");
                if !self.concerns(namespace) || !is_saved(namespace) {
                    continue;
                }
                if value.is_none()
                    && (self.stats.is_opaque || !namespaces.contains(namespace))
                    && (foreign.contains(namespace) || Box::pin(self.is_foreign(&key)).await?)
                {
                    foreign.insert(namespace.to_owned());
                    continue;
                }
                namespaces.insert(namespace.to_owned());
                let sequence = SequenceRecord::at(&key);
                with_floor.extend(sequence.iter().filter(|it| it.is_unknown()).map(|_| namespace.to_owned()));
                match value {
                    Some(value) => saved.extend(is_record(&key).then_some(value)),
                    None => sequences.extend(sequence.map(|record| Raise { record, key, saved: None })),
                }
            }
            self.restore_group(saved, sequences).await?;
        }
        // Without conditional writes, the store cannot allocate ids. And the readers of opaque
        // values could not read a plain record.
        if self.destination.capabilities().supports(Capability::ConditionalPut) && !self.stats.is_opaque {
            for namespace in namespaces.difference(&with_floor).filter(|_| !self.is_dry_run) {
                SequenceRecord::unknown_in(namespace).skip(self.destination, None, self.skip).await?;
            }
            self.stats.skipped_ids = self.skip.after(0);
        }
        let Some(key) = &self.unreadable else { return Ok(()) };
        let message = format!("{key:?} is damaged, so its ids were not raised; restore into a new store");
        Err(Error::new(ErrorKind::Corrupt, message).with_store(self.destination))
    }

    /// Returns `true` if the namespace of this stored record must receive no raised ones.
    async fn is_foreign(&self, key: &Key) -> Result<bool> {
        let Some(namespace) = SequenceRecord::namespace_shown_by(key) else { return Ok(true) };
        // Programs with other layers or keys could not read the raised records.
        Ok(Frame::is_foreign(self.destination, key).await?
            || Membership::is_in_follower(self.destination, namespace).await?)
    }

    /// Returns `true` if the restored keys can have ids of the sequences in `namespace`.
    fn concerns(&self, namespace: &str) -> bool {
        namespace.starts_with(self.prefix) || self.prefix.starts_with(namespace)
    }

    /// Restores the `saved` records, and raises the `sequences` that only the destination has.
    async fn restore_group(&mut self, saved: Vec<SavedValue>, mut sequences: Vec<Raise>) -> Result<()> {
        for (value, content) in read_group(self.repository, saved).await? {
            let content = match self.whole_content(&value, content).await {
                Err(error) if error.kind() == ErrorKind::Corrupt => {
                    self.damaged.add(value.key);
                    continue;
                }
                content => content?,
            };
            match KeyKind::of(&value.key) {
                KeyKind::Sequence(record) => {
                    sequences.push(Raise { record, key: value.key.clone(), saved: Some((value, content)) });
                }
                // The cells below any prefix can need it. Without conditions, no cluster can run.
                KeyKind::ShardCounts
                    if !self.is_dry_run
                        && self.destination.capabilities().supports(Capability::ConditionalPut) =>
                {
                    restore_shard_counts(self.destination, value.key, &content).await?;
                }
                // A restore of one prefix must not change the locations of shards outside of it.
                _ if !value.key.starts_with(self.prefix) => {}
                KeyKind::ClusterId => self.restore_cluster_id(value.key, &content).await?,
                KeyKind::Location => self.restore_location(value, content).await?,
                _ => {}
            }
        }
        let (named, floors): (Vec<_>, Vec<_>) = sequences.into_iter().partition(|it| it.record.is_named());
        self.stats.sequences += named.len() as u64;
        for records in [floors, named] {
            let raise = async |raise: Raise| (raise.key.clone(), self.raise(raise).await);
            let results: Vec<_> =
                stream::iter(records).map(raise).buffered(MAX_CONCURRENT_KEYS).collect().await;
            for (key, result) in results {
                match result {
                    Ok(CounterValue::Saved) => {}
                    Ok(CounterValue::Replaced) => self.stats.replaced += 1,
                    Ok(CounterValue::Refused) => self.stats.refused.add(key),
                    Err(error) if error.kind() != ErrorKind::Corrupt => return Err(error),
                    Err(_) if is_damaged(&read(self.destination, &key).await) => self.unreadable = Some(key),
                    Err(_) => self.damaged.add(key),
                }
            }
        }
        Ok(())
    }

    /// Makes a record skip numbers, and restores the value of a counter like any other value.
    async fn raise(&self, Raise { record, key, saved }: Raise) -> Result<CounterValue> {
        let (store, mut outcome, mut is_restored) = (self.destination, CounterValue::Saved, false);
        if let Some((value, content)) = &saved
            && let Some((sum, saved_time)) = record.counter_value(content)?
        {
            match read(store, &key).await?.map(|stored| record.counter_value(&stored)).transpose()?.flatten()
            {
                None => is_restored = true,
                Some((stored, _)) if stored == sum || !key.starts_with(self.prefix) => {}
                Some((_, time)) => {
                    let value = SavedValue { modified: saved_time.or(value.modified), ..value.clone() };
                    is_restored = self.overwrite.applies_to_counter(store, &value, time).await?;
                    outcome = if is_restored { CounterValue::Replaced } else { CounterValue::Refused };
                }
            }
        }
        match saved.as_ref().map(|(_, content)| &**content) {
            _ if self.is_dry_run => {}
            Some(content) if is_restored => record.restore(store, content, self.skip).await?,
            content => record.skip(store, content, self.skip).await?,
        }
        Ok(outcome)
    }

    async fn whole_content(&self, value: &SavedValue, content: Content) -> Result<Bytes> {
        if let Some(content) = content? {
            return Ok(content);
        }
        let content = read_large(self.repository, value).await?.bytes().await?;
        (Checksum::of(&content) == value.crc64).then_some(content).ok_or_else(damaged)
    }

    async fn restore_cluster_id(&mut self, key: Key, saved: &[u8]) -> Result<()> {
        let first_word =
            |id: &[u8]| String::from_utf8_lossy(id).split(' ').next().unwrap_or_default().to_owned();
        let (id, namespace) = (first_word(saved), namespace(&key));
        let cluster = match self.destination.get(&key).await? {
            None => self.mark_restored(&key, &id).await?,
            Some(stored) => match first_word(&stored.bytes().await?) == id {
                true => Cluster::Same { key, id },
                false => {
                    self.stats.foreign_clusters.add(key);
                    Cluster::Other
                }
            },
        };
        self.clusters.insert(namespace, cluster);
        Ok(())
    }

    async fn restore_location(&mut self, value: SavedValue, content: Bytes) -> Result<()> {
        let namespace = namespace(&value.key);
        match self.clusters.get(&namespace) {
            Some(Cluster::Other) => return Ok(()),
            // Without the id, no host would know that the location must be confirmed.
            None => {
                self.damaged.add(value.key);
                return Ok(());
            }
            Some(_) if self.destination.head(&value.key).await?.is_some() => return Ok(()),
            Some(Cluster::Same { key, id }) => {
                let marked = self.mark_restored(key, id).await?;
                self.clusters.insert(namespace, marked);
            }
            Some(Cluster::Marked) => {}
        }
        if !self.is_dry_run {
            match self.destination.put(&value.key, content).attributes(value.attributes).if_absent().await {
                Err(error) if error.is_lost_race() => return Ok(()),
                written => _ = written?,
            }
        }
        self.stats.locations += 1;
        Ok(())
    }

    /// Makes the hosts confirm each location before they use it. Older hosts refuse the store.
    async fn mark_restored(&self, key: &Key, id: &str) -> Result<Cluster> {
        if !self.is_dry_run {
            let marked = format!("{id} restored {}", self.destination.environment().random_id());
            self.destination.put(key, marked).await?;
        }
        Ok(Cluster::Marked)
    }
}

async fn read(store: &Store, key: &Key) -> Result<Option<Bytes>> {
    let Some(object) = store.get(key).await? else { return Ok(None) };
    object.bytes().await.map(Some)
}

/// Returns `false` for a namespace that snapshots leave out, such as that of a conformance test.
fn is_saved(namespace: &str) -> bool {
    KeyKind::of(&format!("{namespace}key")) == KeyKind::Value
}

fn namespace(record: &Key) -> String {
    SequenceRecord::namespace_of(record).expect("the key is that of a record").to_owned()
}
