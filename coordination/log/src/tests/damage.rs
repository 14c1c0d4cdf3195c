//! Damaged, missing and random data is reported, and never skipped.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use leasehold_core::{
    Bytes,
    ErrorKind::{Corrupt, InvalidInput},
    Store,
};
use leasehold_formats::log::wire::append_checksum;
use leasehold_memory::Memory;

use super::{
    FOLDER, append_numbers, assert_fails, at, backup::save, keys, log_with, network::store, numbers,
};
use crate::{
    Log, Message,
    backup::{Import, ImportStart},
    body::decode_messages,
    progress::Progress,
    record::Record,
    root::Root,
    segment::{decode_index, decode_slots, segment_offsets},
    settings::Settings,
    slot::Slot,
};

/// Creates a log with the messages 0 to 5 in two segments, and 6 to 9 in slots.
async fn mixed_log(store: &Store) -> Log {
    let log = log_with(store, 3).await;
    log.compact().await.unwrap();
    append_numbers(&log.writer(), 3..6).await;
    log.compact().await.unwrap();
    append_numbers(&log.writer(), 6..10).await;
    log
}

async fn value(store: &Store, key: &str) -> Bytes {
    store.get(key).await.unwrap().unwrap().bytes().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn changed_byte_or_truncation_is_reported_with_an_offset() {
    let store = store();
    let log = mixed_log(&store).await;
    for key in keys(&store, "s").await {
        let original = value(&store, &key).await;
        for index in (0..original.len()).step_by(3) {
            let mut changed = original.to_vec();
            changed[index] ^= 1 << (index % 8);
            for damaged in [changed.into(), original.slice(..index)] {
                store.put(&key, damaged).await.unwrap();
                assert_fails(numbers(log.read_all()).await, Corrupt, "offset");
            }
        }
        store.put(&key, original).await.unwrap();
    }
}

/// The segment has four chunks of eight slots. A reader requests the last three at the same time.
#[tokio::test(start_paused = true)]
async fn damage_in_a_later_chunk_skips_no_message() {
    let store = Store::new(Memory::new());
    let log = log_with(&store, 0).await;
    let writer = log.writer();
    for _ in 0..32 {
        writer.append(Message::new(vec![0; 950 << 10])).await.unwrap();
    }
    log.compact().await.unwrap();
    let key = keys(&store, "segments/").await.remove(0);
    let original = value(&store, &key).await;
    for first_damaged in [12, 15, 16] {
        let mut changed = original.to_vec();
        changed[decode_index(&original).unwrap().unwrap()[first_damaged].bytes.end as usize - 9] ^= 1;
        store.put(&key, changed).await.unwrap();
        let mut reader = log.read_all();
        for offset in 0..first_damaged as u64 {
            assert_eq!(reader.next().await.unwrap().unwrap().position, at(offset));
        }
        assert_fails(reader.next().await, Corrupt, &format!("offset {first_damaged} "));
    }
}

#[tokio::test(start_paused = true)]
async fn missing_key_is_reported_and_cut_keeps_the_rest() {
    // The keys are the root, two segments and four slots. The loss of the last one leaves no trace.
    for (index, remaining) in [0..10, 3..10, 0..3, 0..6, 0..7, 0..8].into_iter().enumerate() {
        let store = store();
        let log = mixed_log(&store).await;
        assert_eq!(log.cut_at_gaps().await.unwrap(), []);
        store.delete(&keys(&store, "").await[index]).await.unwrap();
        assert_fails(numbers(log.read_all()).await, Corrupt, "missing");
        let (before, found) = (keys(&store, "").await, log.find_gaps().await.unwrap());
        assert_eq!(keys(&store, "").await, before);
        let cuts = log.cut_at_gaps().await.unwrap();
        assert_eq!((cuts[0].first, cuts[0].end), (at(remaining.start), at(remaining.end)));
        assert_eq!((found[0].end, cuts[0].kept.is_some()), (cuts[0].end, remaining.end < 10));
        assert_eq!(keys(&store, "cut/").await.len(), [0, 0, 4, 3, 2, 1][index]);
        append_numbers(&log.writer(), remaining.end..12).await;
        assert_eq!(numbers(log.read_all()).await.unwrap(), Vec::from_iter(remaining.start..12));
        assert_eq!(log.find_gaps().await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_log_can_be_deleted() {
    for index in 0..7 {
        let store = store();
        mixed_log(&store).await;
        store.put(&keys(&store, "").await[index], "damaged").await.unwrap();
        Log::delete(&store, "log").await.unwrap();
        for key in keys(&store, "s").await {
            assert_eq!(value(&store, &key).await, "");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn older_root_is_reported_and_cut_loses_nothing() {
    let (store, key) = (store(), format!("{FOLDER}0/0/root"));
    let log = mixed_log(&store).await;
    let mut reader = log.read(at(10)).follow();
    tokio::time::timeout(Duration::from_secs(1), reader.next()).await.unwrap_err();
    store.put(&key, Root::default().encode()).await.unwrap();
    assert_fails(reader.next().await, Corrupt, "older");
    for cuts in [log.find_gaps().await.unwrap(), log.cut_at_gaps().await.unwrap()] {
        assert!(matches!(&cuts[..], [cut] if cut.is_lossless && cut.end == at(10)), "{cuts:?}");
    }
    assert_eq!(log.find_gaps().await.unwrap(), []);
    assert_eq!(numbers(log.read_all()).await.unwrap(), Vec::from_iter(0..10));
}

#[tokio::test(start_paused = true)]
async fn older_root_without_slots_fails_a_new_reader() {
    let store = store();
    let log = mixed_log(&store).await;
    log.compact().await.unwrap();
    store.put(format!("{FOLDER}0/0/root"), Root::default().encode()).await.unwrap();
    assert_fails(log.read_all().next().await, Corrupt, "older than its segments");
}

#[tokio::test(start_paused = true)]
async fn newer_format_is_refused() {
    let store = store();
    let log = log_with(&store, 1).await;
    let key = &keys(&store, "slots/").await[0];
    let mut slot = b"LHSL\x02".to_vec();
    append_checksum(&mut slot);
    store.put(key, slot).await.unwrap();
    assert_fails(numbers(log.read_all()).await, InvalidInput, "format 2");
    store.put(format!("{FOLDER}settings"), r#"{"format":9}"#).await.unwrap();
    assert_fails(Log::create(&store, "log").await, InvalidInput, "format 9");
}

#[tokio::test(start_paused = true)]
async fn decoders_accept_random_bytes_without_a_panic() {
    let (store, mut random) = (store(), fastrand::Rng::with_seed(0));
    mixed_log(&store).await;
    let mut samples = vec![
        save(&store).await.archive,
        Progress { offset: 1, attempts: 1, state: Some("1".into()), ..Progress::default() }.encode(),
    ];
    for entry in store.list(FOLDER).await.unwrap() {
        samples.push(value(&store, &entry.key).await);
    }
    for round in 0..5_000 {
        let mut bytes = samples[round % samples.len()].to_vec();
        for _ in 0..random.usize(1..4) {
            let (index, length) = (random.usize(..bytes.len()), random.usize(1..9));
            let byte = [0, 0xff, b'9', random.u8(..)][random.usize(..4)];
            bytes.iter_mut().skip(index).take(length).for_each(|changed| *changed = byte);
        }
        bytes.truncate(random.usize(..bytes.len() * 4));
        // With a correct checksum, the bytes reach the code behind it.
        let checked = if bytes.starts_with(b"LHSG") { 9 + 3 * 28 } else { bytes.len().saturating_sub(4) };
        if bytes.starts_with(b"LHS") && bytes.len() >= checked + 4 {
            let rest = bytes.split_off(checked);
            append_checksum(&mut bytes);
            bytes.extend(&rest[4..]);
        }
        let bytes = Bytes::from(bytes);
        if let Ok(Some(slot)) = Slot::decode(&bytes) {
            let _ = decode_messages(&slot, at(0));
        }
        if let Ok(Some(index)) = decode_index(&bytes) {
            let _ = decode_slots(&index, bytes.slice(index[0].bytes.start as usize..));
        }
        let _ = (Root::decode(&bytes), Settings::decode(&bytes), Progress::decode(&bytes));
        let _ = segment_offsets(&String::from_utf8_lossy(&bytes));
        let archive = || stream::iter([Ok(bytes.clone())]).boxed();
        if let Ok(ImportStart::Ready(import)) =
            Import::start(&store, "_cluster/logs/other/", "a", archive()).await
        {
            import.finish(archive()).await.unwrap_err();
        }
    }
}

/// Returns a store with a log that had three messages, and with the segment that it received later.
///
/// The messages 3 to 5 of this segment are others than those that the log has now.
async fn diverged_log(is_compacted: bool) -> (Store, Log) {
    let [store, later] = [(); 2].map(|()| store());
    let log = log_with(&store, 3).await;
    log.compact().await.unwrap();
    for key in store.list("").all().await.unwrap().into_iter().map(|entry| entry.key) {
        later.put(&key, value(&store, &key).await).await.unwrap();
    }
    let later_log = Log::open(&later, "log").await.unwrap();
    append_numbers(&later_log.writer(), 3..6).await;
    later_log.compact().await.unwrap();
    append_numbers(&log.writer(), 103..105).await;
    if is_compacted {
        log.compact().await.unwrap();
    }
    let segment = keys(&later, "segments").await.pop().unwrap();
    store.put(&segment, value(&later, &segment).await).await.unwrap();
    (store, log)
}

#[tokio::test(start_paused = true)]
async fn two_histories_are_reported_and_cut_keeps_both() {
    for (is_compacted, remaining) in [(false, &[0, 1, 2, 3, 4, 5][..]), (true, &[0, 1, 2, 103, 104])] {
        let (store, log) = diverged_log(is_compacted).await;
        for cuts in [log.find_gaps().await.unwrap(), log.cut_at_gaps().await.unwrap()] {
            assert!(matches!(&cuts[..], [cut] if !cut.is_lossless && cut.kept.is_some()), "{cuts:?}");
        }
        assert_eq!(keys(&store, "cut/").await.len(), if is_compacted { 1 } else { 2 });
        assert_eq!(log.find_gaps().await.unwrap(), []);
        assert_eq!(numbers(log.read_all()).await.unwrap(), remaining);
    }
}

#[tokio::test(start_paused = true)]
async fn cut_adds_an_unknown_partition_with_messages() {
    let store = store();
    let log = mixed_log(&store).await;
    let segment = keys(&store, "segments").await.remove(0);
    store.put(segment.replace("/0/0/", "/0/2/"), value(&store, &segment).await).await.unwrap();
    assert_fails(log.find_gaps().await, Corrupt, "older than its last resize");
    log.cut_at_gaps().await.unwrap();
    assert_eq!(log.find_gaps().await.unwrap(), []);
    assert!(log.status().await.unwrap().partitions[2].messages() > 0);
}
