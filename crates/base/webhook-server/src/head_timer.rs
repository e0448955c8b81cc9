//! Closes connections on which a request head arrives too slowly.
//!
//! hyper's timeout for reading a head also runs while a keep-alive connection is idle. A connection may be idle for
//! minutes, but a head must arrive within seconds. This module sits between hyper and the socket, and measures the time
//! from a head's first byte. hyper's timeout serves as the idle timeout.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::SetOnce;
use tokio::time::{Instant, Sleep, sleep_until};

/// The request activity of one connection.
#[derive(Debug)]
pub(super) struct Activity {
    heads: AtomicUsize,
    active: AtomicUsize,
    first_request: SetOnce<()>,
    /// When the connection was opened or its last request finished.
    idle_since: Mutex<Instant>,
}

impl Default for Activity {
    fn default() -> Self {
        Self {
            heads: AtomicUsize::new(0),
            active: AtomicUsize::new(0),
            first_request: SetOnce::new(),
            idle_since: Mutex::new(Instant::now()),
        }
    }
}

/// A guard for one in-flight request.
pub(super) struct InFlightGuard<'a>(&'a Activity);

impl Activity {
    /// Records that a head was read. The request is in flight until the guard is dropped.
    pub(super) fn begin(&self) -> InFlightGuard<'_> {
        self.active.fetch_add(1, Ordering::Relaxed);
        if self.heads.fetch_add(1, Ordering::Relaxed) == 0 {
            // Cannot fail: only the first request sets it.
            let _ = self.first_request.set(());
        }
        InFlightGuard(self)
    }

    /// Returns the number of in-flight requests.
    pub(super) fn active(&self) -> usize {
        self.active.load(Ordering::Relaxed)
    }

    /// Returns when the connection became idle, or `None` if a request is in flight.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        (self.active() == 0).then(|| *self.idle_since.lock())
    }

    /// Returns the number of request heads read so far.
    pub(super) fn heads(&self) -> usize {
        self.heads.load(Ordering::Relaxed)
    }

    pub(super) async fn wait_for_first_request(&self) {
        self.first_request.wait().await;
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        *self.0.idle_since.lock() = Instant::now();
        self.0.active.fetch_sub(1, Ordering::Relaxed);
    }
}

/// An HTTP/1.1 stream whose reads fail if a head takes longer than `limit`. Without a limit, it only forwards I/O.
pub(super) struct HeadTimer<S> {
    stream: S,
    limit: Option<Duration>,
    activity: Arc<Activity>,
    /// The number of complete heads at the last read.
    heads: usize,
    /// When the partially received head must be complete.
    deadline: Option<Instant>,
    /// Created only if a read has to wait, because most heads arrive in one piece.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<S> HeadTimer<S> {
    pub(super) fn new(stream: S, limit: Option<Duration>, activity: Arc<Activity>) -> Self {
        Self {
            stream,
            limit,
            activity,
            heads: 0,
            deadline: None,
            timer: None,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HeadTimer<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled_before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        let Some(limit) = self.limit else { return read };

        let heads = self.activity.heads();
        let has_completed_head = heads != self.heads;
        if has_completed_head {
            self.heads = heads;
            self.deadline = None;
            self.timer = None;
        }
        if self.activity.active() > 0 {
            return read;
        }

        match read {
            Poll::Pending => {
                let Some(deadline) = self.deadline else {
                    return Poll::Pending;
                };
                let timer = self
                    .timer
                    .get_or_insert_with(|| Box::pin(sleep_until(deadline)));
                ready!(timer.as_mut().poll(cx));
                Poll::Ready(Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "timed out reading the request headers",
                )))
            }
            Poll::Ready(Ok(())) if buf.filled().len() > filled_before => {
                self.deadline.get_or_insert_with(|| Instant::now() + limit);
                read
            }
            Poll::Ready(_) => read,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HeadTimer<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
