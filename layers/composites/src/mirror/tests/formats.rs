//! The values of logs and repositories that a newer release has written.

use leasehold_core::{Bytes, versioned};
use leasehold_formats::{
    log::{
        self,
        cursor::Cursor,
        root::Root,
        slot::{Kind, Slot},
        wire::{CHECKSUM_BYTES, append_checksum},
    },
    snapshots::{self, CATALOG},
};

use super::{memory, open};

const PARTITION: &str = "_cluster/logs/a/0/0/";
const DATA: &str = "_snapshots/data/7f/0";
const CATALOG_OF_FORMAT_2: &str = r#"{"format":2,"snapshots":[{"id":"7f"}]}"#;

/// Replicates `values`, and removes the last one from the primary alone.
///
/// Returns whether the replica still has it after a sync, and after a repair that restores nothing.
async fn keeps_last(values: &[(&str, Bytes)]) -> bool {
    let (primary, replica) = (memory(), memory());
    let mirror = open(&primary, &replica).await;
    for (key, value) in values {
        mirror.store().put(*key, value.clone()).await.unwrap();
    }
    mirror.store().flush().await.unwrap();
    let (key, value) = values.last().unwrap();
    primary.delete(*key).await.unwrap();
    let failed = mirror.run().await.unwrap().failed;
    _ = mirror.heal().await;
    assert_eq!(primary.head(*key).await.unwrap(), None, "the newer release may have deleted it");
    let is_trashed = replica.get(*key).await.unwrap().unwrap().bytes().await.unwrap() == value;
    assert_eq!(failed, u64::from(is_trashed));
    is_trashed
}

fn root(format: u8, floor: u64) -> Bytes {
    versioned::encode(format, &Root::at(Cursor { slot: floor, ..Cursor::default() }, 0)).unwrap()
}

#[tokio::test]
async fn slot_under_a_root_of_unknown_format_is_kept() {
    let (root_key, slot_key) = (format!("{PARTITION}{}", log::ROOT), log::slot_key(PARTITION, 0));
    for (format, is_trashed) in [(log::NEWEST_FORMAT, false), (log::NEWEST_FORMAT + 1, true)] {
        assert_eq!(keeps_last(&[(&root_key, root(format, 1)), (&slot_key, "v".into())]).await, is_trashed);
    }
}

#[tokio::test]
async fn slot_of_unknown_format_is_kept() {
    let known = Slot::new(Kind::Close, Cursor::default(), Cursor::default(), &[], (1, 0)).bytes;
    let mut slot = known[..known.len() - CHECKSUM_BYTES].to_vec();
    slot[4] = log::FORMAT + 1;
    append_checksum(&mut slot);
    let (root_key, slot_key) = (format!("{PARTITION}{}", log::ROOT), log::slot_key(PARTITION, 0));
    assert!(keeps_last(&[(&root_key, root(log::FORMAT, 0)), (&slot_key, slot.into())]).await);
}

#[tokio::test]
async fn data_under_a_catalog_of_unknown_format_is_kept() {
    let unknown = format!(r#"{{"format":{},"other":[]}}"#, snapshots::FORMAT + 1);
    assert!(keeps_last(&[(CATALOG, unknown.into()), (DATA, "v".into())]).await);
    assert!(!keeps_last(&[(CATALOG, CATALOG_OF_FORMAT_2.into()), (DATA, "v".into())]).await);
}

#[tokio::test]
async fn data_under_an_index_of_unknown_format_is_kept() {
    let (key, part) =
        (snapshots::index_folder("7f") + "0", format!("{{\"format\":{}}}\n", snapshots::FORMAT + 1));
    assert!(
        keeps_last(&[(CATALOG, CATALOG_OF_FORMAT_2.into()), (&key, part.into()), (DATA, "v".into())]).await
    );
}
