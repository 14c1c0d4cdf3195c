use leasehold_core::{Bytes, ErrorKind, Store};
use leasehold_memory::Memory;

use super::*;
use crate::frame::tests::{TestStore, noise, streamed, text};

fn test_store(compress: Compress) -> TestStore {
    TestStore::new(None, move |store| store.layer(compress.clone()))
}

#[tokio::test]
async fn only_large_compressible_values_are_compressed() {
    for codec in Codec::ALL {
        let test = test_store(Compress::new(codec));
        for (value, framed) in [
            (text(1024, 1), false),
            (text(1500, 1), true),
            (noise(5000, 1), false),
            (noise(100_000, 1), false),
            (text(100_000, 1), true),
            (noise(9 << 20, 1), false),
            (text(9 << 20, 1), true),
        ] {
            test.store.put("k", value.clone()).await.unwrap();
            let stored = test.stored("k").await;
            assert_eq!(stored != value, framed, "{codec}: {} bytes", value.len());
            assert!(stored.len() * 100 <= value.len() * 95 || !framed, "{codec}: {}", stored.len());
            assert!(test.value("k").await.unwrap() == value, "{codec}: {} bytes", value.len());
        }
    }
}

#[tokio::test]
async fn min_size_and_min_savings_are_applied() {
    let value = Bytes::from(text(50, 1).repeat(4));
    let stored = |compress| async {
        let test = test_store(compress);
        test.store.put("k", value.clone()).await.unwrap();
        test.stored("k").await.len()
    };
    assert_eq!(stored(Compress::default()).await, 200);
    assert!(stored(Compress::default().min_size(199)).await < 200);
    assert_eq!(stored(Compress::default().min_size(200)).await, 200);
    assert_eq!(stored(Compress::default().min_size(64).min_savings_percent(60)).await, 200);
}

#[tokio::test]
async fn records_of_locks_and_sequences_stay_plain() {
    let test = test_store(Compress::default().min_size(64));
    for (key, size, is_plain) in [
        ("_locks/a", 5000, true),
        ("app/_cluster/ids/a/pool", 5000, true),
        ("_cluster/logs/a/b", 1000, true),
        ("_cluster/logs/a/b", 5000, false),
    ] {
        let value = Bytes::from(vec![b'a'; size]);
        test.store.put(Key::new(key).unwrap(), value.clone()).await.unwrap();
        assert_eq!(test.stored(key).await == value, is_plain, "{key}: {size} bytes");
    }
}

#[tokio::test]
async fn counter_is_not_compressed() {
    let test = test_store(Compress::default().min_size(0));
    test.store.put("n", format!("{:064}", 41)).await.unwrap();
    let counts = test.counts(async { assert_eq!(test.store.increment("n", 1).await.unwrap(), 42) }).await;
    assert_eq!((counts.total(), counts.requests(crate::OperationKind::Increment)), (1, 1));
    assert_eq!(test.stored("n").await, "42");
    test.store.put("text", text(3000, 1)).await.unwrap();
    assert_eq!(test.store.increment("text", 1).await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn layer_reads_values_of_all_codecs() {
    for writer in Codec::ALL {
        let written = test_store(Compress::new(writer));
        let value = text(300_000, 2);
        written.store.put("k", streamed(&value, 7000, false)).await.unwrap();
        for reader in Codec::ALL {
            let store = written.inner.clone().layer(Compress::new(reader).chunk_bytes(4096));
            let read = store.get("k").await.unwrap().unwrap().bytes().await.unwrap();
            assert!(read == value, "{reader} reads {writer}");
        }
    }
}

#[test]
fn codec_and_level_are_parsed() {
    assert_eq!(format!("{:?}", "zstd".parse::<Compress>().unwrap()), "Compress(zstd:1)");
    assert_eq!(format!("{:?}", "gzip:9".parse::<Compress>().unwrap()), "Compress(gzip:9)");
    assert_eq!(format!("{:?}", "lz4".parse::<Compress>().unwrap()), "Compress(lz4:1)");
    for invalid in ["", "brotli", "zstd:", "zstd:0", "zstd:23", "gzip:10", "lz4:2", "zstd:fast", "ZSTD"] {
        let error = invalid.parse::<Compress>().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput, "{invalid:?}");
    }
}

#[tokio::test]
async fn higher_level_compresses_more() {
    let value = text(100_000, 1);
    for codec in ["gzip:1 gzip:9", "zstd:1 zstd:19"] {
        let mut lengths = Vec::new();
        for name in codec.split(' ') {
            let test = test_store(name.parse().unwrap());
            test.store.put("k", value.clone()).await.unwrap();
            lengths.push(test.stored("k").await.len());
        }
        assert!(lengths[1] < lengths[0], "{codec}: {lengths:?}");
    }
}

#[test]
fn large_value_without_runtime_is_compressed() {
    use futures_util::FutureExt;
    let test = test_store(Compress::default());
    let value = text(3 << 20, 1);
    test.store.put("k", value.clone()).into_future().now_or_never().expect("nothing waits").unwrap();
    let read = test.value("k").now_or_never().expect("nothing waits").unwrap();
    assert!(read == value);
}

#[tokio::test]
async fn truncated_uncompressed_value_is_unavailable() {
    let faults = crate::FaultInjection::new();
    let store = Store::new(Memory::new()).layer(faults.clone()).layer(Compress::default());
    for value in ["abc", &"0123456789".repeat(20)] {
        store.put("k", value).await.unwrap();
        faults.next(crate::OperationKind::Get, crate::Fault::TruncateBody);
        let read = async { store.get("k").await?.unwrap().bytes().await };
        assert_eq!(read.await.unwrap_err().kind(), ErrorKind::Unavailable);
    }
}

#[tokio::test]
async fn list_with_sizes_returns_uncompressed_sizes() {
    let store = Store::new(Memory::new()).layer(Compress::default());
    assert!(
        store
            .put_many((0..40).map(|n| (format!("k{n:02}"), "x".repeat(2_000 + n))))
            .await
            .iter()
            .all(Result::is_ok)
    );
    assert!(store.list("").await.unwrap().iter().all(|entry| entry.metadata.size < 2_000));
    let sized = store.list("").start_after("k00").with_sizes().await.unwrap();
    let sizes: Vec<u64> = sized.iter().map(|entry| entry.metadata.size).collect();
    assert_eq!(sizes, (2_001..2_040).collect::<Vec<_>>());
}
