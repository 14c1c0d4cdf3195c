//! A TCP stream that can be closed after an exact byte, or reset.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// Controls how a [`FaultyStream`] closes. Clones control the same stream.
#[derive(Debug, Clone, Default)]
pub(crate) struct StreamControl {
    flags: Arc<Flags>,
}

#[derive(Debug, Default)]
struct Flags {
    close_when_flushed: AtomicBool,
    reset: AtomicBool,
}

impl StreamControl {
    /// Closes the stream when hyper has written all data that it has buffered.
    pub(crate) fn close_when_flushed(&self) {
        self.flags.close_when_flushed.store(true, Ordering::Relaxed);
    }

    /// Makes the stream close with a TCP reset.
    pub(crate) fn reset_on_close(&self) {
        self.flags.reset.store(true, Ordering::Relaxed);
    }
}

pub(crate) struct FaultyStream {
    stream: TokioIo<TcpStream>,
    control: StreamControl,
}

impl FaultyStream {
    pub(crate) fn new(stream: TcpStream, control: StreamControl) -> Self {
        Self { stream: TokioIo::new(stream), control }
    }
}

impl Drop for FaultyStream {
    fn drop(&mut self) {
        if self.control.flags.reset.load(Ordering::Relaxed) {
            // This fails if the connection is already closed. Then there is nothing to reset.
            let _ = self.stream.inner().set_zero_linger();
        }
    }
}

impl Read for FaultyStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl Write for FaultyStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        if self.control.flags.close_when_flushed.load(Ordering::Relaxed) {
            // hyper flushes the stream only when its own buffer is empty, so all data has been
            // written.
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "closed by the fault proxy",
            )));
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }
}
