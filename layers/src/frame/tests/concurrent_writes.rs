//! Values that are overwritten between the two requests of a read.

use leasehold_core::{
    Bytes, ErrorKind, GetOptions, GetResult, Key, Result, StorageAdapter, Store, async_trait,
};
use leasehold_testkit::{Hooked, Hooks};

use super::{TestStore, all_codecs, noise, store::streamed};

/// Returns frames of values with different sizes. Each value repeats one byte in its middle.
async fn frames(add_layers: &dyn Fn(Store) -> Store, count: u8, announced: bool) -> Vec<Bytes> {
    let test = TestStore::new(None, add_layers);
    let mut frames = Vec::new();
    for number in 0..count {
        // Random bytes around it keep the frame too large for one request.
        let value =
            [&noise(20_000, 1)[..], &vec![number; 20_000 + 1000 * usize::from(number)], &noise(10_000, 2)]
                .concat();
        test.store.put("k", streamed(&value.into(), 5000, announced)).await.unwrap();
        frames.push(test.stored("k").await);
    }
    frames
}

#[tokio::test]
async fn range_of_overwritten_value_is_consistent() {
    for (name, add_layers) in all_codecs(12) {
        let frames = frames(&*add_layers, 12, true).await;
        for piece in [None, Some(999)] {
            // Overwrite the value once, and then during every attempt, so that the whole value must
            // be read.
            for writes in [1, 11] {
                let test = TestStore::new(piece, &*add_layers);
                test.inner.put("k", frames[0].clone()).await.unwrap();
                test.interference.overwrite_after_gets(frames[1..=writes].iter().cloned());
                let found = test.store.get("k").range(21_000..39_000).await.unwrap().unwrap();
                let size = found.metadata.size;
                let bytes = found.bytes().await.unwrap();
                assert_eq!(bytes.len(), 18_000, "{name}");
                assert!(bytes.iter().all(|byte| *byte == bytes[0]), "{name}: a mixture");
                assert_eq!(size, 50_000 + 1000 * u64::from(bytes[0]), "{name}: the size of another value");
                assert!(bytes[0] > 0, "{name}: nothing was written between");
                assert!(writes > 1 || test.interference.remaining_overwrites() == 0);
            }
        }
    }
}

#[tokio::test]
async fn range_of_value_replaced_by_shorter_one_fails() {
    for (name, add_layers) in all_codecs(12) {
        let frames = frames(&*add_layers, 1, true).await;
        let test = TestStore::new(None, &*add_layers);
        test.inner.put("k", frames[0].clone()).await.unwrap();
        // The new value is shorter than the start of the second request.
        test.interference.overwrite_after_gets([Bytes::from_static(b"now it is short")]);
        let found = test.store.get("k").range(25_000..25_001).await;
        match name {
            "encrypt" => assert_eq!(found.unwrap_err().kind(), ErrorKind::Corrupt, "{name}"),
            _ => assert_eq!(found.unwrap_err().kind(), ErrorKind::InvalidInput, "{name}"),
        }
    }
}

#[tokio::test]
async fn stream_without_length_restarts_if_overwritten() {
    let (_, add_layers) = all_codecs(12).swap_remove(1);
    let frames = frames(&*add_layers, 12, false).await;
    for (writes, expected) in [(0, Some(0)), (1, Some(1)), (11, None)] {
        let test = TestStore::new(Some(700), &*add_layers);
        test.inner.put("k", frames[0].clone()).await.unwrap();
        test.interference.overwrite_after_gets(frames[1..=writes].iter().cloned());
        let Some(expected) = expected else {
            let error = test.value("k").await.unwrap_err();
            assert!(error.is_retryable(), "{error}");
            continue;
        };
        let bytes = test.value("k").await.unwrap();
        assert_eq!((bytes.len(), bytes[30_000]), (50_000 + 1000 * expected, expected as u8));
    }
}

/// A store whose reads come from an outdated replica, unless they ask for the latest value.
struct Lagging {
    primary: Store,
    replica: Store,
}

#[async_trait]
impl Hooks for Lagging {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.primary.adapter()
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let store = if options.is_latest { &self.primary } else { &self.replica };
        store.adapter().get(key, options).await
    }
}

#[tokio::test]
async fn latest_stream_without_length_ignores_old_replica() {
    let (_, add_layers) = all_codecs(12).swap_remove(1);
    let frames = frames(&*add_layers, 2, false).await;
    let [primary, replica] = [(); 2].map(|()| TestStore::new(Some(700), |store| store).store);
    replica.put("k", frames[0].clone()).await.unwrap();
    primary.put("k", frames[1].clone()).await.unwrap();
    let store = add_layers(Store::new(Hooked(Lagging { primary, replica })));

    let whole = store.get("k").latest().await.unwrap().unwrap().bytes().await.unwrap();
    assert_eq!((whole.len(), whole[30_000]), (51_000, 1));
    let part = store.get("k").latest().range(21_000..39_000).await.unwrap().unwrap();
    assert_eq!(part.bytes().await.unwrap(), vec![1; 18_000]);
}
