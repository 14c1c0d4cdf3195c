//! [`IncomingSnapshot`]: receives a snapshot through any number of calls.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{BoxStream, Bytes, Error, ErrorKind, Result};
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
    time::timeout,
};

use super::{
    snapshot_files::{SnapshotFile, SnapshotFiles},
    snapshot_parts::damaged,
};
use crate::messages::SnapshotRequest;

/// The time without content after which a partial snapshot is deleted.
const MAX_PAUSE: Duration = Duration::from_secs(120);

/// The snapshot that a member receives. Its write stays open if a connection breaks.
#[derive(Debug, Default)]
pub(crate) struct IncomingSnapshot(Mutex<Option<Partial>>);

#[derive(Debug)]
struct Partial {
    /// The name of the sender's file.
    name: String,
    bytes: u64,
    // Dropped before `content`, whose end would complete the file.
    write: JoinSet<Result<SnapshotFile>>,
    content: mpsc::Sender<Bytes>,
}

impl IncomingSnapshot {
    /// Returns the position at which the transfer of the file `name` can continue.
    pub(crate) async fn offset(&self, name: &str) -> u64 {
        let partial = self.0.lock().await;
        partial.as_ref().filter(|it| it.name == name && !it.content.is_closed()).map_or(0, |it| it.bytes)
    }

    /// Adds the `content` of a call with the `first` request. Returns the complete file.
    pub(crate) async fn receive(
        &self,
        files: &SnapshotFiles,
        first: SnapshotRequest,
        mut content: BoxStream<'static, Result<Bytes>>,
    ) -> Result<SnapshotFile> {
        let SnapshotRequest { name, mut offset, size, .. } = first;
        let name = if name.is_empty() { files.new_name() } else { name };
        if offset == 0 {
            *self.0.lock().await = Some(Partial::start(files.clone(), name.clone()));
        }
        while let Some(bytes) = content.try_next().await? {
            let mut partial = self.0.lock().await;
            let partial = partial.as_mut().filter(|it| it.name == name && offset <= it.bytes);
            let partial = partial.ok_or_else(|| interrupted("another call has replaced the snapshot"))?;
            // The previous call can still have delivered content after the sender's question.
            let new = bytes.slice((partial.bytes - offset).min(bytes.len() as u64) as usize..);
            let length = new.len() as u64;
            if partial.content.send(new).await.is_err() {
                break;
            }
            (offset, partial.bytes) = (offset + bytes.len() as u64, partial.bytes + length);
        }
        let has_ended = |it: &mut Partial| it.name == name && (it.bytes >= size || it.content.is_closed());
        let partial = self.0.lock().await.take_if(has_ended);
        let Partial { mut write, content, .. } =
            partial.ok_or_else(|| damaged("a snapshot is incomplete"))?;
        drop(content);
        write.join_next().await.and_then(Result::ok).ok_or_else(|| interrupted("the member has stopped"))?
    }
}

impl Partial {
    fn start(files: SnapshotFiles, name: String) -> Self {
        let (content, receiver) = mpsc::channel(4);
        let received = stream::try_unfold(receiver, async |mut receiver| {
            let next = timeout(MAX_PAUSE, receiver.recv()).await;
            Ok(next.map_err(|_| interrupted("the rest of a snapshot has not arrived"))?.zip(Some(receiver)))
        });
        let mut write = JoinSet::new();
        write.spawn(async move { files.receive(received.boxed()).await });
        Self { name, bytes: 0, write, content }
    }
}

fn interrupted(cause: &str) -> Error {
    Error::new(ErrorKind::Unavailable, cause)
}
