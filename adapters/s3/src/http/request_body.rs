//! The body of a request, of which the sender can see how much the connection has taken.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use leasehold_core::UploadProgress;
use parking_lot::Mutex;

/// The size of a frame in bytes. hyper buffers 16 of them.
pub(super) const FRAME_BYTES: usize = 16 << 10;

/// The content that the connection has not taken yet. Clones share it.
#[derive(Clone)]
pub(crate) struct RequestBody(Arc<Mutex<Bytes>>, Option<UploadProgress>);

impl RequestBody {
    pub(crate) fn reporting_to(self, progress: Option<UploadProgress>) -> Self {
        Self(self.0, progress)
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.0.lock().len()
    }

    /// Removes the rest of the content. Returns `true` if the server can never receive all of it.
    pub(super) fn withdraw(&self) -> bool {
        !std::mem::take(&mut *self.0.lock()).is_empty()
    }
}

impl From<Bytes> for RequestBody {
    fn from(content: Bytes) -> Self {
        Self(Arc::new(Mutex::new(content)), None)
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.1.iter().for_each(UploadProgress::report);
        let mut unsent = self.0.lock();
        let length = unsent.len().min(FRAME_BYTES);
        Poll::Ready((length > 0).then(|| Ok(Frame::data(unsent.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent_bytes() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.unsent_bytes() as u64)
    }
}
