use leasehold_core::{Attributes, ErrorKind, Result, Store};
use leasehold_memory::Memory;

use super::*;
use crate::frame::tests::{TestStore, is_corrupt, text};

const OLD: [u8; 32] = [0xa1; 32];
const NEW: [u8; 32] = [0xb2; 32];

async fn value(store: &Store, key: &str) -> Result<leasehold_core::Bytes> {
    store.get(key).await?.expect("there is a value").bytes().await
}

fn keys(id: &str, key: [u8; 32]) -> KeyRing {
    KeyRing::new(id, key).unwrap()
}

#[tokio::test]
async fn stored_value_hides_content_and_equality() {
    let inner = Store::new(Memory::new());
    let store = inner.clone().layer(Encrypt::new(keys("a", OLD)));
    let mut stored = Vec::new();
    for key in ["1", "2"] {
        store.put(key, "attack at dawn").await.unwrap();
        stored.push(value(&inner, key).await.unwrap());
        store.put(key, "attack at dawn").await.unwrap();
        stored.push(value(&inner, key).await.unwrap());
    }
    for (position, frame) in stored.iter().enumerate() {
        assert!(!frame.windows(6).any(|part| part == b"attack"));
        assert!(stored[..position].iter().all(|other| other[60..80] != frame[60..80]), "a nonce repeats");
    }
}

#[tokio::test]
async fn wrong_key_is_corrupt() {
    let inner = Store::new(Memory::new());
    inner.clone().layer(Encrypt::new(keys("a", OLD))).put("k", text(9000, 1)).await.unwrap();
    let store = inner.layer(Encrypt::new(keys("a", NEW)));
    let error = value(&store, "k").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt);
    assert!(error.to_string().contains("cannot be decrypted with key \"a\""), "{error}");
    assert!(is_corrupt(&store.head("k").await));
    assert!(is_corrupt(&store.get("k").range(1..2).await));
}

#[tokio::test]
async fn unknown_key_id_is_permission_denied() {
    let inner = Store::new(Memory::new());
    inner.clone().layer(Encrypt::new(keys("2025-q3", OLD))).put("k", text(9000, 1)).await.unwrap();
    let store = inner.layer(Encrypt::new(keys("2026", OLD)));
    for error in [
        value(&store, "k").await.unwrap_err(),
        store.head("k").await.unwrap_err(),
        store.get("k").range(1..2).await.unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::PermissionDenied);
        assert_eq!(leasehold_core::safety::MissingKey::of(&error).unwrap().as_str(), "2025-q3");
        assert!(
            error.to_string().contains("\"2025-q3\"") && error.to_string().contains("KeyRing::with_key"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn key_rotation_keeps_values_readable() {
    let inner = Store::new(Memory::new());
    let before = inner.clone().layer(Encrypt::new(keys("old", OLD)));
    let during = inner.clone().layer(Encrypt::new(keys("new", NEW).with_key("old", OLD).unwrap()));
    let after = inner.clone().layer(Encrypt::new(keys("new", NEW)));
    before.put("k", "value").await.unwrap();
    assert_eq!(value(&during, "k").await.unwrap(), "value");
    let current = value(&during, "k").await.unwrap();
    during.put("k", current).await.unwrap();
    assert_eq!(value(&after, "k").await.unwrap(), "value");
    assert_eq!(value(&before, "k").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
}

#[tokio::test]
async fn value_moved_to_another_key_is_corrupt() {
    let inner = Store::new(Memory::new());
    let store = inner.clone().layer(Encrypt::new(keys("a", OLD)));
    for size in [0, 5, 20_000] {
        store.put("mine", text(size, 1)).await.unwrap();
        inner.put("yours", value(&inner, "mine").await.unwrap()).await.unwrap();
        assert!(is_corrupt(&value(&store, "yours").await), "{size} bytes");
        assert!(is_corrupt(&store.head("yours").await), "{size} bytes");
        assert!(is_corrupt(&store.get("yours").range(0..1).await), "{size} bytes");
        // Back at its own key, the value is valid again.
        inner.put("mine", value(&inner, "yours").await.unwrap()).await.unwrap();
        assert_eq!(value(&store, "mine").await.unwrap(), text(size, 1));
    }
}

#[tokio::test]
async fn attributes_are_stored_encrypted() {
    let inner = Store::new(Memory::new());
    let store = inner.clone().layer(Encrypt::new(keys("a", OLD)));
    let attributes = Attributes::new().with("diagnosis", "measles").unwrap().with("empty", "").unwrap();
    store.put("k", "value").attributes(attributes.clone()).await.unwrap();
    let stored = inner.head("k").await.unwrap().unwrap().attributes;
    assert_eq!(stored.iter().map(|(name, _)| name).collect::<Vec<_>>(), ["encrypted"]);
    assert!(!format!("{stored:?}").contains("measles"));
    // An attribute that another program adds is not authenticated.
    let frame = value(&inner, "k").await.unwrap();
    inner.put("k", frame).attributes(stored.with("diagnosis", "flu").unwrap()).await.unwrap();
    assert_eq!(store.head("k").await.unwrap().unwrap().attributes, attributes);
}

#[tokio::test]
async fn plain_attributes_are_refused_unless_a_copy_added_them() {
    let inner = Store::new(Memory::new());
    let store = inner.clone().layer(Encrypt::new(keys("a", OLD)));
    store.put("k", "value").await.unwrap();
    let frame = value(&inner, "k").await.unwrap();
    for (name, value, expected) in [
        ("role", "admin", Err(ErrorKind::InvalidInput)),
        ("content-type", "application/octet-stream", Ok(true)),
        ("leasehold-copied-from", "1", Ok(true)),
        ("s3.writes", "1", Ok(true)),
    ] {
        inner.put("k", frame.clone()).attributes(Attributes::new().with(name, value).unwrap()).await.unwrap();
        let is_empty = store.head("k").await.map(|metadata| metadata.unwrap().attributes.is_empty());
        assert_eq!(is_empty.map_err(|error| error.kind()), expected, "{name}");
    }
}

#[tokio::test]
async fn attributes_of_another_write_are_corrupt() {
    // The store returns a value in one piece, or as a stream.
    for (size, piece) in [(5, None), (20_000, None), (20_000, Some(5_000))] {
        let TestStore { store, inner, .. } =
            TestStore::new(piece, |store| store.layer(Encrypt::new(keys("a", OLD))));
        let mut stored = Vec::new();
        for key in ["other", "k", "k"] {
            let attributes = Attributes::new().with("role", "reader").unwrap();
            store.put(key, text(size, 1)).attributes(attributes).await.unwrap();
            stored.push(inner.head(key).await.unwrap().unwrap().attributes);
        }
        let frame = inner.get("k").await.unwrap().unwrap().bytes().await.unwrap();
        for (attributes, is_own) in stored.into_iter().zip([false, false, true]) {
            inner.put("k", frame.clone()).attributes(attributes).await.unwrap();
            let results = [
                store.head("k").await.map(drop),
                store.get("k").await.map(drop),
                store.get("k").range(1..2).await.map(drop),
            ];
            for result in results {
                assert!(
                    if is_own { result.is_ok() } else { is_corrupt(&result) },
                    "{size} bytes: {result:?}"
                );
            }
        }
    }
}

#[tokio::test]
async fn attributes_over_the_limit_are_refused() {
    let store = Store::new(Memory::new()).layer(Encrypt::new(keys("a", OLD)));
    let limit = store.capabilities().limits().max_attributes_bytes;
    assert_eq!(limit, 1513, "as documented");
    let attributes = |size| Attributes::new().with("a", &"x".repeat(size - 1)).unwrap();
    store.put("k", "value").attributes(attributes(limit)).await.unwrap();
    let error = store.put("k", "new").attributes(attributes(limit + 1)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert_eq!(value(&store, "k").await.unwrap(), "value");
}

#[tokio::test]
async fn forged_header_with_valid_checksum_is_corrupt() {
    use crate::frame::crc;
    let inner = Store::new(Memory::new());
    let ring = keys("a", OLD).with_key("b", OLD).unwrap();
    let store = inner.clone().layer(Encrypt::new(ring));
    store.put("k", "value").await.unwrap();
    let frame = value(&inner, "k").await.unwrap().to_vec();
    // Replaces the key id in the header and the footer, and updates the checksum of the header.
    let mut forged = frame.clone();
    let (own, end) = (20, frame.len());
    for id in [own + 20, end - 24 - 36 + 20] {
        assert_eq!(forged[id], b'a');
        forged[id] = b'b';
    }
    let check = (crc::checksum(&forged[..56]) as u32).to_le_bytes();
    forged[56..60].copy_from_slice(&check);
    inner.put("k", forged).await.unwrap();
    assert!(is_corrupt(&value(&store, "k").await));
    inner.put("k", frame).await.unwrap();
    assert_eq!(value(&store, "k").await.unwrap(), "value");
}

#[tokio::test]
async fn debug_output_and_errors_contain_no_key() {
    let ring = keys("visible", *b"squeamish ossifrage, 32 bytes ok").with_key("b", NEW).unwrap();
    let store = Store::new(Memory::new()).layer(Encrypt::new(ring.clone()));
    store.put("k", "value").await.unwrap();
    let other = Store::from_adapter(store.adapter().clone()).layer(Encrypt::new(keys("c", NEW)));
    let shown = [
        format!("{ring:?}"),
        format!("{:?}", Encrypt::new(ring)),
        format!("{store:?} {store}"),
        format!("{other:?} {:#?}", value(&other, "k").await.unwrap_err()),
    ];
    for text in shown {
        assert!(
            !text.contains("squeamish") && !text.contains("115, 113") && !text.contains("178, 178"),
            "{text}"
        );
    }
    assert_eq!(format!("{store:?}"), "Store(Encrypt(KeyRing([\"visible\", \"b\"])) over Memory)");
}

#[test]
fn key_id_invalid_or_duplicate_is_refused() {
    for id in ["", "a b", "é", "12345678901234567", "a\"", "a/b"] {
        assert_eq!(KeyRing::new(id, OLD).unwrap_err().kind(), ErrorKind::InvalidInput, "{id:?}");
    }
    let ring = keys("1234567890123456", OLD);
    assert_eq!(ring.clone().with_key("1234567890123456", NEW).unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(ring.with_key("b", NEW).unwrap().ids().collect::<Vec<_>>(), ["1234567890123456", "b"]);
}

#[tokio::test]
async fn counter_is_encrypted() {
    let inner = Store::new(Memory::new());
    let store = inner.clone().layer(Encrypt::new(keys("a", OLD)));
    assert_eq!(store.increment("n", 5).await.unwrap(), 5);
    assert_eq!(store.increment("n", 1).await.unwrap(), 6);
    assert_eq!(value(&store, "n").await.unwrap(), "6");
    assert!(value(&inner, "n").await.unwrap().len() > 100);
    inner.put("plain", "5").await.unwrap();
    assert!(is_corrupt(&store.increment("plain", 1).await));
}

#[tokio::test]
async fn list_with_unreadable_value_returns_all_keys() {
    let inner = Store::new(Memory::new());
    let (old, new) =
        (inner.clone().layer(Encrypt::new(keys("a", OLD))), inner.layer(Encrypt::new(keys("b", NEW))));
    old.put("1", "from before").await.unwrap();
    new.put("2", "readable").await.unwrap();
    let listed = new.list("").with_sizes().await.unwrap();
    let sizes: Vec<u64> = listed.iter().map(|entry| entry.metadata.size).collect();
    assert!(sizes.len() == 2 && sizes[0] > 11 && sizes[1] == 8, "{sizes:?}");
}
