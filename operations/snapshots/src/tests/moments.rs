//! Sources whose server gives a moment up while it is saved.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use leasehold_core::{
    Error, ErrorKind, GetOptions, GetResult, Key, Metadata, Middleware, Result, StorageAdapter, Store,
    async_trait,
};
use leasehold_layers::{FaultInjection, OperationKind};
use parking_lot::Mutex;

use super::{repository, restored, stores, values};

/// The reads of all views of one store, and the keys at which the next views are lost.
#[derive(Default)]
struct Script {
    read: Vec<String>,
    lost_at: Vec<&'static str>,
}

/// A view that fails from the read of one key on. A writer then changes `a` and `z`.
struct View {
    script: Arc<Mutex<Script>>,
    lost_at: Option<&'static str>,
    is_lost: AtomicBool,
}

impl View {
    fn check(&self) -> Result<()> {
        match self.is_lost.load(Ordering::Relaxed) {
            true => Err(Error::new(ErrorKind::Unavailable, "compacted")),
            false => Ok(()),
        }
    }
}

#[async_trait]
impl Middleware for View {
    async fn head(&self, inner: &dyn StorageAdapter, key: &Key) -> Result<Option<Metadata>> {
        self.check()?;
        inner.head(key).await
    }

    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        if self.lost_at == Some(key.as_str()) {
            self.is_lost.store(true, Ordering::Relaxed);
            let changed = self.script.lock().read.len().to_string();
            for key in ["a", "z"] {
                inner.put(&Key::new(key)?, changed.clone().into(), Default::default()).await?;
            }
        }
        self.check()?;
        self.script.lock().read.push(key.to_string());
        inner.get(key, options).await
    }
}

/// Returns a store with the keys `a` to `z`, whose views are lost at these keys.
async fn source(lost_at: &[&'static str]) -> (Store, Arc<Mutex<Script>>) {
    let [store, ..] = stores();
    for key in 'a'..='z' {
        store.put(key.to_string(), "old").await.unwrap();
    }
    let script =
        Arc::new(Mutex::new(Script { read: Vec::new(), lost_at: lost_at.iter().rev().copied().collect() }));
    let shared = script.clone();
    let source = store.clone().with_moments(move || {
        let view =
            View { script: shared.clone(), lost_at: shared.lock().lost_at.pop(), is_lost: false.into() };
        std::future::ready(Ok(store.clone().layer(view.into_layer())))
    });
    (source, script)
}

fn reads(script: &Mutex<Script>, key: &str) -> usize {
    script.lock().read.iter().filter(|read| *read == key).count()
}

#[tokio::test]
async fn lost_moment_is_listed_again_and_keeps_unchanged_values() {
    let ((source, script), repository) = (source(&["p", "a", "x"]).await, repository(&stores()[0]));
    let snapshot = repository.create(&source).await.unwrap();
    assert!(snapshot.is_point_in_time && snapshot.new_bytes == snapshot.bytes, "{snapshot:?}");
    assert_eq!([reads(&script, "b"), reads(&script, "q")], [1, 1]);
    assert_eq!(repository.unfinished().await.unwrap(), []);
    // The data of the earlier attempts must survive their deletion.
    repository.pruning().keep_last(1).await.unwrap();
    assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
}

#[tokio::test]
async fn lost_moments_with_progress_have_no_limit() {
    let keys = Vec::from_iter("b c d e f g h i j k l m n o p".split(' '));
    let ((source, _), repository) = (source(&keys).await, repository(&stores()[0]));
    let snapshot = repository.create(&source).await.unwrap();
    assert_eq!(repository.unfinished().await.unwrap(), []);
    assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
}

#[tokio::test]
async fn too_many_lost_moments_fail_and_are_resumed_at_a_new_one() {
    let ((source, script), repository) = (source(&["p"; 11]).await, repository(&stores()[0]));
    assert_eq!(repository.create(&source).await.unwrap_err().kind(), ErrorKind::Unavailable);
    source.put("c", "changed").await.unwrap();
    source.delete("d").await.unwrap();
    let snapshot = repository.create(&source).resume().await.unwrap();
    assert_eq!((reads(&script, "b"), repository.unfinished().await.unwrap()), (1, vec![]));
    assert_eq!(restored(&repository, &snapshot).await, values(&source).await);
}

#[tokio::test]
async fn lost_moment_keeps_the_values_of_an_unfinished_group() {
    let ((source, script), repository) = (source(&["c"]).await, repository(&stores()[0]));
    repository.create(&source).await.unwrap();
    assert_eq!(reads(&script, "b"), 1);
}

#[tokio::test]
async fn resumed_full_snapshot_builds_on_no_other() {
    let ((source, script), repository) = (source(&[]).await, repository(&stores()[0]));
    repository.create(&source).await.unwrap();
    script.lock().lost_at = vec!["p"; 11];
    repository.create(&source).full().await.unwrap_err();
    let snapshot = repository.create(&source).resume().await.unwrap();
    assert_eq!(snapshot.new_bytes, snapshot.bytes);
}

#[tokio::test]
async fn attempt_with_gaps_is_never_continued_as_complete() {
    let ((source, _), repository) = (source(&["b"; 11]).await, repository(&stores()[0]));
    repository.create(&source).await.unwrap_err();
    let resume = repository.create(&source.clone().layer(FaultInjection::new())).resume();
    let snapshot = resume.allow_incomplete().await.unwrap();
    assert!(!snapshot.is_complete() || restored(&repository, &snapshot).await == values(&source).await);
}

#[tokio::test]
async fn snapshot_whose_earlier_attempt_is_deleted_fails() {
    let ((source, _), [target, ..]) = (source(&["p"; 11]).await, stores());
    repository(&target).create(&source).await.unwrap_err();
    let first = repository(&target).unfinished().await.unwrap().remove(0).id;
    let faults = FaultInjection::new();
    let gate = faults.hold(OperationKind::List);
    let delete = async {
        gate.arrived().await;
        crate::catalog::Catalog::change(&target, |it| Ok(it.delete(std::slice::from_ref(&first))))
            .await
            .unwrap();
        gate.open();
    };
    let slow = repository(&target.clone().layer(faults));
    let (created, ()) = tokio::join!(slow.create(&source).resume().into_future(), delete);
    assert_eq!(created.unwrap_err().kind(), ErrorKind::Conflict);
}

#[tokio::test]
async fn layer_without_views_makes_no_point_in_time() {
    let ((source, _), repository) = (source(&[]).await, repository(&stores()[0]));
    let namespace = source.namespace("n").unwrap();
    let view = namespace.at_one_moment().await.unwrap().unwrap();
    assert_eq!(view.put("a", "1").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert!(repository.create(&namespace).await.unwrap().is_point_in_time);
    assert!(!repository.create(&source.layer(FaultInjection::new())).await.unwrap().is_point_in_time);
}
