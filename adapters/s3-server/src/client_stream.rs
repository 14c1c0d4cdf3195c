//! The TCP stream of a client, with timeouts that HTTP does not have.

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep},
};

/// The longest time that a write may wait for the client.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// The longest time for which input is discarded before the connection is closed.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);

/// The time without input after which discarding it ends earlier.
const DISCARD_IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of a connection, which its stream and its service share.
#[derive(Debug)]
pub(crate) struct ConnectionState {
    /// The time at which bytes were last sent or received.
    last_active: Mutex<Instant>,
    /// `true` if the rest of the input must be discarded when the connection is closed.
    discards_input: AtomicBool,
    /// `true` after the last response was sent.
    is_closed: AtomicBool,
}

impl ConnectionState {
    pub(crate) fn new() -> Self {
        Self {
            last_active: Mutex::new(Instant::now()),
            discards_input: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        }
    }

    pub(crate) fn last_active(&self) -> Instant {
        *self.last_active.lock()
    }

    /// Discards the rest of the input when the connection is closed.
    pub(crate) fn discard_input(&self) {
        self.discards_input.store(true, Ordering::Relaxed);
    }

    /// Returns whether the last response was sent. Then at most input is discarded.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }
}

/// A TCP stream that does not wait for its client forever.
///
/// Writes fail with `TimedOut` if they make no progress for [`WRITE_TIMEOUT`].
///
/// Closing can discard input first. If a connection is closed while the client is still sending,
/// the system resets it, and the client may lose a response that it has not read yet.
pub(crate) struct ClientStream {
    stream: TcpStream,
    timer: Option<Pin<Box<Sleep>>>,
    is_write_waiting: bool,
    state: Arc<ConnectionState>,
    /// The end of [`DISCARD_TIMEOUT`], after the stream was closed for writing.
    discard_deadline: Option<Instant>,
}

impl ClientStream {
    pub(crate) fn new(stream: TcpStream, state: Arc<ConnectionState>) -> Self {
        Self { stream, timer: None, is_write_waiting: false, state, discard_deadline: None }
    }

    /// Returns the result of a write, or an error if writes have been pending for too long.
    fn check_timeout<T>(
        &mut self,
        written: Poll<io::Result<T>>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            *self.state.last_active.lock() = Instant::now();
            self.is_write_waiting = false;
            return written;
        }
        if !self.is_write_waiting {
            self.is_write_waiting = true;
            self.reset_timer(Instant::now() + WRITE_TIMEOUT);
        }
        self.poll_timer(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    fn reset_timer(&mut self, deadline: Instant) {
        match &mut self.timer {
            Some(timer) => timer.as_mut().reset(deadline),
            None => self.timer = Some(Box::pin(tokio::time::sleep_until(deadline))),
        }
    }

    fn poll_timer(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.timer.as_mut().map_or(Poll::Pending, |timer| timer.as_mut().poll(cx))
    }

    /// Reads and discards input until the client closes the connection, or until a timeout.
    fn poll_discard(&mut self, deadline: Instant, cx: &mut Context<'_>) -> Poll<()> {
        let mut bytes = [0; 16 << 10];
        loop {
            let mut buffer = ReadBuf::new(&mut bytes);
            match Pin::new(&mut self.stream).poll_read(cx, &mut buffer) {
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {
                    let now = Instant::now();
                    if now >= deadline {
                        return Poll::Ready(());
                    }
                    self.reset_timer(deadline.min(now + DISCARD_IDLE_TIMEOUT));
                }
                Poll::Ready(_) => return Poll::Ready(()),
                Poll::Pending => return self.poll_timer(cx),
            }
        }
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        *self.state.last_active.lock() = Instant::now();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check_timeout(written, cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.check_timeout(written, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let deadline = match self.discard_deadline {
            Some(deadline) => deadline,
            None => {
                ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
                self.state.is_closed.store(true, Ordering::Relaxed);
                if !self.state.discards_input.load(Ordering::Relaxed) {
                    return Poll::Ready(Ok(()));
                }
                let now = Instant::now();
                self.reset_timer(now + DISCARD_IDLE_TIMEOUT);
                *self.discard_deadline.insert(now + DISCARD_TIMEOUT)
            }
        };
        self.poll_discard(deadline, cx).map(Ok)
    }
}
