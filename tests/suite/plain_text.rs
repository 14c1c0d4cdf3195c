//! The copies of an encrypted store that a program starts in its code.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use leasehold::{
    Result, Store,
    layers::{Encrypt, KeyRing, Migration, Mirror},
    memory::Memory,
    snapshots::SnapshotRepository,
};

fn plain() -> Store {
    Store::new(Memory::new())
}

fn encrypted() -> Store {
    plain().layer(Encrypt::new(KeyRing::new("1", [7; 32]).unwrap()))
}

async fn copy(kind: &str, from: Store, to: Store) -> Result<()> {
    match kind {
        "mirror" => Mirror::new(from).copy(to).open().await.map(drop),
        "replica" => {
            let mirror = Mirror::new(from).copy(encrypted());
            drop(mirror.clone().open().await?);
            mirror.copy(to).plan_copies().await.map(drop)
        }
        "migration" => Migration::new(from, to).open().await.map(drop),
        _ => SnapshotRepository::new(to)?.create(&from).await.map(drop),
    }
}

#[tokio::test]
async fn copy_of_an_encrypted_store_is_plain_only_on_request() {
    for kind in ["mirror", "replica", "migration", "snapshot"] {
        let refused = plain();
        let error = copy(kind, encrypted(), refused.clone()).await.unwrap_err();
        assert!(error.message().contains("allow_plain_text"), "{kind}: {error}");
        assert!(refused.list("").all().await.unwrap().is_empty(), "{kind}");
        copy(kind, encrypted(), encrypted()).await.unwrap();
        copy(kind, plain(), encrypted()).await.unwrap();
        copy(kind, encrypted(), plain().allow_plain_text()).await.unwrap();
    }
}

#[tokio::test]
async fn plain_copy_that_exists_continues() {
    for kind in ["mirror", "migration", "snapshot"] {
        let (from, to) = (encrypted(), plain());
        copy(kind, from.clone(), to.clone().allow_plain_text()).await.unwrap();
        copy(kind, from, to).await.unwrap();
    }
}
