//! Skips the versions and ids that the lost members may have given out.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use leasehold_coordination::SequenceRecord;
use leasehold_core::{BatchStep, ErrorKind, GetOptions, GetResult, Key, PutOptions, Result, Store};
use leasehold_memory::{Memory, State};

use crate::checksums;

/// The first bytes of the values of `Encrypt` and `Verify`. These layers refuse plain records.
const FRAME_STARTS: [[u8; 8]; 2] =
    [[0xfb, 0x1e, 0xf5, 0x10, 0xc1, 0x19, 0xfd, 0x07], [0xfa, 0x16, 0xc0, 0x0f, 0xf6, 0x1d, 0xfc, 0x05]];

/// Returns a state whose next version is greater by `margin`. The values keep their versions.
pub(super) fn skip_versions(values: &State, margin: u64) -> State {
    let all = values.values().map(|(key, value)| (key.clone(), value.clone()));
    State::restore(all, values.writes().saturating_add(margin), u64::MAX).with_checksum(checksums::hash)
}

/// Changes the records of ids, counters and shard data as the restore of a snapshot does.
///
/// Returns the namespaces in which records cannot be read. Each is empty or ends with a slash.
pub(super) async fn skip_ids(values: &mut State, margin: u64, now: SystemTime) -> Result<Vec<String>> {
    let is_framed = |bytes: &[u8]| FRAME_STARTS.iter().any(|start| bytes.starts_with(start));
    // The records are changed through the interface of a store.
    let records = Store::new(Memory::new());
    let mut namespaces = BTreeMap::<String, Vec<Key>>::new();
    let mut unreadable = BTreeSet::new();
    for (key, value) in values.values() {
        let Some(namespace) = SequenceRecord::namespace_of(key) else { continue };
        records.put(key, value.bytes.clone()).await?;
        namespaces.entry(namespace.to_owned()).or_default().push(key.clone());
        if is_framed(&value.bytes) {
            unreadable.insert(namespace.to_owned());
        }
    }
    if !namespaces.contains_key("") && values.values().any(|(_, value)| is_framed(&value.bytes)) {
        unreadable.insert(String::new());
    }
    // The first sequence of the store can have been created by a lost write.
    namespaces.entry(String::new()).or_default();
    namespaces.retain(|namespace, _| !unreadable.contains(namespace));
    for (namespace, keys) in namespaces {
        let known =
            keys.iter().filter_map(|key| SequenceRecord::at(key)).filter(|record| !record.is_unknown());
        for sequence in known.chain([SequenceRecord::unknown_in(&namespace)]).collect::<Vec<_>>() {
            match sequence.raise(&records, None, margin).await {
                Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::InvalidInput) => {
                    unreadable.insert(namespace.clone());
                }
                result => result?,
            }
        }
        // A lost write can have moved the data of a shard.
        let cluster = namespace.strip_suffix('/').map_or(Ok(records.clone()), |name| records.namespace(name));
        if let Ok(cluster) = cluster {
            leasehold_shard_data::mark_restored(&cluster).await?;
        }
    }
    for entry in records.list("").all().await? {
        let Some(record) = records.get(&entry.key).await? else { continue };
        let content = record.bytes().await?;
        let old = match values.get(&entry.key, &GetOptions::default())? {
            GetResult::Found(old) => Some(old.bytes().await?),
            _ => None,
        };
        if old.as_ref() != Some(&content) {
            values.perform(&entry.key, BatchStep::Put(content, PutOptions::default()), now)?;
        }
    }
    Ok(unreadable.into_iter().collect())
}
