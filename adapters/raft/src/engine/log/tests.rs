//! A log whose disk does not finish a sync.

use std::{
    pin::pin,
    sync::mpsc,
    task::{Context, Wake, Waker},
};

use futures_util::FutureExt;
use leasehold_testkit::{CapturedLog, wait_until};
use openraft::impls::EntryPayload;
use parking_lot::Mutex;
use tracing::Level;

use super::*;
use crate::engine::syncs::MAX_SYNCS;

/// A waker that blocks its caller until the sender is dropped.
struct Blocker(Mutex<mpsc::Receiver<()>>);

impl Wake for Blocker {
    fn wake(self: Arc<Self>) {
        _ = self.0.lock().recv();
    }
}

#[tokio::test]
async fn stalled_disk_is_reported_while_it_stalls() {
    let (captured, directory) = (CapturedLog::start(Level::WARN), tempfile::tempdir().unwrap());
    let mut log = Log::open(directory.path(), 0).unwrap().warn_after(Duration::from_millis(500)).unwrap();
    // The thread that syncs the log wakes the receiver, and so blocks as on a stalled disk.
    let (resume, resumed) = mpsc::channel();
    let (sender, synced) = oneshot::channel();
    let (mut synced, waker) = (pin!(synced), Waker::from(Arc::new(Blocker(Mutex::new(resumed)))));
    assert!(synced.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    let timer = log.syncs.start().await;
    log.flush(&mut log.records.write(), |files| Synced::Waiter(sender, timer, files)).unwrap();

    let mut append = async |index| {
        let log_id = LogIdMessage { index, ..LogIdMessage::default() }.into();
        log.append([Entry { log_id, payload: EntryPayload::Blank }], IOFlushed::noop()).await.unwrap();
    };
    for index in 1..MAX_SYNCS as u64 {
        append(index).await;
    }
    // Further entries wait without the lock of the log.
    tokio::task::yield_now().await;
    assert!(append(MAX_SYNCS as u64).now_or_never().is_none());
    wait_until("the stall is logged", || captured.text().contains("the disk is stalled")).await;
    assert!(log.stalled() >= Duration::from_secs(1) && log.bytes() > 0);

    drop(resume);
    wait_until("the stall has ended", || log.stalled().is_zero()).await;
}

#[test]
fn status_does_not_wait_for_a_stalled_writer() {
    let directory = tempfile::tempdir().unwrap();
    let log = Log::open(directory.path(), 0).unwrap();
    let bytes = log.bytes();
    // A writer has the lock while it creates the next file.
    let _writer = log.records.write();
    let (sender, status) = mpsc::channel();
    let reader = log.clone();
    std::thread::spawn(move || sender.send((reader.bytes(), reader.time_after(0))));
    assert_eq!(status.recv_timeout(Duration::from_secs(30)), Ok((bytes, None)));
}
