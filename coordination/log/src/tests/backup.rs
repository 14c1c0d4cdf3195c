//! Backups of a log that is in use.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{BoxStream, Bytes, ErrorKind, Result, Store};
use tokio::{task::JoinSet, time::sleep};

use super::{
    FOLDER, append_numbers, assert_fails, at, log_with,
    network::{Network, Weather, store},
    numbers,
};
use crate::{
    Log, Opener, Position, Start,
    backup::{EarlyOffsets, Import, ImportStart, LogKey, SegmentName, export},
};

pub(super) struct Backup {
    pub(super) segments: Vec<(SegmentName, Bytes)>,
    pub(super) archive: Bytes,
}

pub(super) async fn save(store: &Store) -> Backup {
    save_with(store, &Opener::default()).await
}

pub(super) async fn save_with(store: &Store, opener: &Opener) -> Backup {
    let mut segments = Vec::new();
    for entry in store.list(FOLDER).await.unwrap() {
        if let Some((_, LogKey::Segment(name))) = LogKey::parse(&entry.key)
            && let Some(object) = store.get(&entry.key).await.unwrap()
        {
            segments.push((name, object.bytes().await.unwrap()));
        }
    }
    let archive = export(
        store,
        FOLDER,
        segments.iter().map(|(name, _)| name.clone()).collect(),
        &EarlyOffsets::default(),
        opener,
    )
    .await
    .unwrap();
    Backup { segments, archive: archive.try_collect::<Vec<_>>().await.unwrap().concat().into() }
}

impl Backup {
    fn chunks(&self) -> BoxStream<'static, Result<Bytes>> {
        let chunks: Vec<_> = self.archive.chunks(7).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        stream::iter(chunks).boxed()
    }

    async fn start(&self, store: &Store, name: &str) -> ImportStart {
        Import::start(store, FOLDER, name, self.chunks()).await.unwrap()
    }

    pub(super) async fn restore(&self, store: &Store) -> Log {
        let ImportStart::Ready(import) = self.start(store, "backup").await else { panic!("the log exists") };
        import.reserve().await.unwrap();
        for (name, bytes) in &self.segments {
            import.add_segment(name, bytes.clone()).await.unwrap();
        }
        import.finish(self.chunks()).await.unwrap();
        Log::open(store, "log").await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn backup_during_appends_compactions_and_trims_has_no_gap() {
    let network = Network::new(0, 2048);
    let log = log_with(&network.store(), 0).await;
    network.set_weather(Weather::Slow);
    let (mut tasks, writer, maintained) = (JoinSet::new(), log.writer(), log.clone());
    tasks.spawn(async move { append_numbers(&writer, 0..u64::MAX).await });
    tasks.spawn(async move {
        for round in 1.. {
            maintained.compact().await.unwrap();
            let end = maintained.status().await.unwrap().partitions[0].end.offset;
            maintained.trim(at(end.saturating_sub(if round % 5 == 0 { 3 } else { 40 }))).await.unwrap();
        }
    });
    for _ in 0..40 {
        sleep(Duration::from_millis(network.below(500))).await;
        let before = log.status().await.unwrap().partitions.remove(0);
        // The segments of the source are too large for the destination.
        let restored = save(&network.store()).await.restore(&Network::new(1, 512).store()).await;
        let (after, saved) =
            (log.status().await.unwrap(), restored.status().await.unwrap().partitions.remove(0));
        assert!(saved.first <= after.partitions[0].first && saved.end >= before.end);
        append_numbers(&restored.writer(), saved.end.offset..saved.end.offset + 1).await;
        assert_eq!(
            numbers(restored.read_all()).await.unwrap(),
            Vec::from_iter(saved.first.offset..=saved.end.offset)
        );
    }
    assert!(tasks.try_join_next().is_none());
}

#[tokio::test(start_paused = true)]
async fn restore_replaces_only_a_deleted_or_partly_restored_log() {
    let store = store();
    let log = log_with(&store, 300).await;
    log.resize(2).await.unwrap();
    let backup = save(&store).await;
    assert!(matches!(backup.start(&store, "backup").await, ImportStart::Exists));
    Log::delete(&store, "log").await.unwrap();
    assert!(matches!(save(&store).await.start(&store, "backup").await, ImportStart::Nothing));
    let ImportStart::Ready(interrupted) = backup.start(&store, "backup").await else { panic!() };
    interrupted.reserve().await.unwrap();
    assert_fails(Log::create(&store, "log").await, ErrorKind::InvalidInput, "not completely restored");
    let restored = backup.restore(&store).await;
    assert_eq!(numbers(restored.read(Position::new(2, 0, 0))).await.unwrap(), Vec::from_iter(0..300));
    assert!(matches!(backup.start(&store, "backup").await, ImportStart::Restored));
    assert!(matches!(backup.start(&store, "other").await, ImportStart::Exists));
}

#[tokio::test(start_paused = true)]
async fn restore_moves_a_group_that_is_ahead_to_the_end() {
    let source = store();
    log_with(&source, 3).await.move_group("g", Start::End).await.unwrap();
    let mut backup = save(&source).await;
    let mut archive = backup.archive.to_vec();
    let offset = br#""progress":{"offset":3"#;
    let start = archive.windows(offset.len()).position(|bytes| bytes == offset).unwrap();
    archive[start + offset.len() - 1] = b'9';
    backup.archive = archive.into();
    assert_eq!(backup.restore(&store()).await.find_gaps().await.unwrap(), []);
}
