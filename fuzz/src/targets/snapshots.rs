//! The catalog, the indexes and the data of snapshots, with the archives of logs.

use std::sync::LazyLock;

use crc_fast::CrcAlgorithm::Crc64Nvme;
use leasehold::{
    Bytes, Key, Result, Store,
    snapshots::{KeepRule, SnapshotRepository},
};
use serde_json::Value;

use crate::{
    sample::{LOG, Sample, split},
    simulation,
};

static SAMPLE: LazyLock<Sample> = LazyLock::new(|| Sample::read(LOG, "repository", |_| true));

/// Returns the values of a repository.
pub fn seeds() -> Vec<Vec<u8>> {
    SAMPLE.inputs()
}

/// Replaces a value of a repository. Then verifies, restores, continues and prunes its snapshots.
pub fn check(input: &[u8]) -> bool {
    let Some((key, value)) = split(input) else { return false };
    let mut sample = SAMPLE.with(&key, value.clone());
    for (_, part) in sample.0.iter_mut().filter(|(key, _)| key.starts_with("_snapshots/index/")) {
        *part = repair(part, &key, &value).unwrap_or_else(|| part.clone());
    }
    simulation::run(async { use_repository(sample.into_store().await).await.is_ok() })
}

async fn use_repository(store: Store) -> Result<()> {
    let (repository, restored) = (SnapshotRepository::new(store)?, simulation::store());
    // An error in one of them must not hide a panic in the next.
    let mut results = vec![repository.unfinished().await.map(drop), repository.unlisted().await.map(drop)];
    for snapshot in repository.finished().await.unwrap_or_default() {
        results.push(repository.verify(&snapshot).await.map(drop));
        results.push(repository.restore(&snapshot, &restored).await.map(drop));
    }
    let source = simulation::store();
    source.put("key", "value").await?;
    results.push(repository.create(&source).source_name("store").await.map(drop));
    results.push(repository.pruning().keep_by(&[(KeepRule::Last, 1)]).await.map(drop));
    results.push(repository.repair().await.map(drop));
    results.into_iter().collect()
}

/// Returns a part of an index with a correct checksum, and with those of the `data` at `key`.
fn repair(part: &[u8], key: &Key, data: &[u8]) -> Option<Bytes> {
    let checksum = |bytes: &[u8]| Value::from(format!("{:016x}", crc_fast::checksum(Crc64Nvme, bytes)));
    let (header, old_lines) = str::from_utf8(part).ok()?.split_once('\n')?;
    let mut lines = old_lines.to_owned();
    if let (Some(name), Some(old)) = (key.strip_prefix("_snapshots/data/"), SAMPLE.0.get(key)) {
        lines.clear();
        for line in old_lines.lines() {
            let mut line: Value = serde_json::from_str(line).ok()?;
            if line["data"] == name {
                let (start, size) = (line["offset"].as_u64()? as usize, line["size"].as_u64()? as usize);
                // The last value gets the bytes that were inserted.
                let value =
                    data.get(start..if start + size == old.len() { data.len() } else { start + size })?;
                (line["size"], line["crc64"]) = (value.len().into(), checksum(value));
            }
            lines += &format!("{line}\n");
        }
    }
    let mut header: Value = serde_json::from_str(header).ok()?;
    *header.get_mut("crc64")? = checksum(lines.as_bytes());
    Some(format!("{header}\n{lines}").into())
}
