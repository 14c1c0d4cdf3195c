//! The headers, intents and commit records of the layer `Atomic`.

use std::sync::LazyLock;

use leasehold::{BatchOptions, Body, Bytes, Key, Operation, PutOptions, Result, Store, layers::Atomic};
use siphasher::sip::SipHasher24;

use crate::{
    sample::{Sample, split},
    simulation,
};

/// Keys in each state, with `?` in place of the hashes.
const VALUES: [(&str, &str); 5] = [
    ("aborted", "leasehold-atomic 1 ? 1 a 3 d 1 1 c 3 ?\noldnew"),
    ("committed", "leasehold-atomic 1 ? 1 a - b 1 2 c 3 ?\nnew"),
    ("pending", "leasehold-atomic 1 ? 1 a 3 e 1 3 c - ?\nold"),
    ("plain", "without a header"),
    ("settled", "leasehold-atomic 1 ? 1 a 3 ?\nold"),
];
const RECORDS: [(&str, &str); 2] = [
    ("_cluster/atomic/format", r#"{"format":1}"#),
    ("_cluster/commits/1", r#"{"format":1,"sequence":2,"id":"b","previous":[null],"keys":["committed"]}"#),
];

static SAMPLE: LazyLock<Sample> = LazyLock::new(|| {
    let entry = |(key, value): (&str, &str)| {
        (
            Key::new(key).expect("the key is valid"),
            repair(key, value.as_bytes()).unwrap_or(value.into()).into(),
        )
    };
    Sample(VALUES.into_iter().chain(RECORDS).map(entry).collect())
});

/// Returns the values and records of a store with unfinished batches.
pub fn seeds() -> Vec<Vec<u8>> {
    SAMPLE.inputs()
}

/// Replaces a value below the layer. Then reads all keys, and writes them in an atomic batch.
pub fn check(input: &[u8]) -> bool {
    let Some((key, value)) = split(input) else { return false };
    let sample = SAMPLE.with(&key, repair(&key, &value).unwrap_or(value));
    simulation::run(async {
        let store = sample.into_store().await;
        let layer = Atomic::new().with_environment(store.environment().clone());
        use_store(store.layer(layer), input).await.is_ok()
    })
}

async fn use_store(store: Store, new: &[u8]) -> Result<()> {
    store.list("").all().await?;
    for (key, _) in VALUES {
        let size = store.head(key).await?.map(|metadata| metadata.size);
        assert_eq!(size, read(&store, key).await?.map(|value| value.len() as u64));
    }
    let puts = VALUES.map(|(key, _)| {
        Operation::Put(
            Key::new(key).expect("the key is valid"),
            Body::from_bytes(new.to_vec().into()),
            PutOptions::default(),
        )
    });
    store
        .adapter()
        .batch(puts.into(), BatchOptions::atomic())
        .await
        .into_iter()
        .try_for_each(|put| put.map(drop))?;
    for (key, _) in VALUES {
        assert_eq!(read(&store, key).await.expect("a written value decodes").as_deref(), Some(new));
    }
    Ok(())
}

async fn read(store: &Store, key: &str) -> Result<Option<Bytes>> {
    let Some(object) = store.get(key).await? else { return Ok(None) };
    object.bytes().await.map(Some)
}

/// Returns a value with correct hashes in its header. `layers/atomic/src/header.rs` describes them.
fn repair(key: &str, value: &[u8]) -> Option<Vec<u8>> {
    let hash = |text: &str| format!("{:08x}", SipHasher24::new().hash(text.as_bytes()) as u32);
    let (line, content) = value.split_at(value.iter().position(|byte| *byte == b'\n')?);
    let fields: Vec<_> = str::from_utf8(line).ok()?.split(' ').collect();
    let [magic @ "leasehold-atomic", format, _, ref others @ .., _] = fields[..] else { return None };
    let line = format!("{magic} {format} {} {}", hash(key), others.join(" "));
    Some([line.as_bytes(), b" ", hash(&line).as_bytes(), content].concat())
}
