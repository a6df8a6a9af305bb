//! An accepted connection: a byte stream with accounting and an idle timeout.
//!
//! Invariants:
//! - A connection holds its slot until it is dropped.
//! - After the connection is cut, every read and write fails.
//! - An unauthenticated client is charged for each byte that it sends, also during a TLS handshake.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use crate::client::{Client, SlotGuard};
use crate::limits::CONNECTION_IDLE_TIMEOUT;
use crate::stop::Stop;

/// Time for which an unauthenticated client waits while closed connections free their memory.
const CROWDED_PAUSE: Duration = Duration::from_millis(2);

/// A stream of bytes, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A connection of a listener that is ready for its protocol.
pub struct Connection {
    /// The bytes, decrypted if the listener has TLS. One task reads and writes them.
    pub stream: Box<dyn Stream>,
    pub(crate) slot: Arc<SlotGuard>,
}

impl Connection {
    /// The client at the other end.
    pub fn client(&self) -> &Client {
        &self.slot.0
    }
}

/// Ends a connection on which no byte moves. It is armed again only when it fires, so that a byte
/// costs a look at the clock and no change of the timer.
struct IdleTimer {
    last: Instant,
    sleep: Pin<Box<Sleep>>,
}

impl IdleTimer {
    fn poll(&mut self, limit: Duration, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.sleep.as_mut().poll(cx));
            let due = self.last + limit;
            if due <= Instant::now() {
                return Poll::Ready(());
            }
            self.sleep.as_mut().reset(due);
        }
    }
}

/// A TCP connection within the limits of its listener.
pub(crate) struct Socket {
    tcp: TcpStream,
    slot: Arc<SlotGuard>,
    idle_limit: Option<Duration>,
    idle: IdleTimer,
    closed: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// Why it was cut.
    cut: Option<io::ErrorKind>,
    /// Whether the last write had to wait for the client.
    is_blocked: bool,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Socket {
    pub(crate) fn new(
        tcp: TcpStream,
        slot: Arc<SlotGuard>,
        idle_limit: Option<Duration>,
        mut stop: Stop,
    ) -> Self {
        let client = slot.0.clone();
        let closed = Box::pin(async move {
            tokio::select! {
                () = stop.closed() => {}
                () = client.closed() => {}
            }
        });
        let sleep = Box::pin(sleep(idle_limit.unwrap_or(CONNECTION_IDLE_TIMEOUT)));
        let idle = IdleTimer { last: Instant::now(), sleep };
        Self { tcp, slot, idle_limit, idle, closed, cut: None, is_blocked: false, pause: None }
    }

    fn client(&self) -> &Client {
        &self.slot.0
    }

    /// Reads or writes, unless the connection is cut. A closed listener cuts at once; an idle connection
    /// is cut only while it would wait.
    fn poll_io<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(&mut Self, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.cut.is_none() && self.closed.as_mut().poll(cx).is_ready() {
            self.cut = Some(io::ErrorKind::ConnectionAborted);
        }
        if let Some(kind) = self.cut {
            return Poll::Ready(Err(kind.into()));
        }
        let done = poll(self, cx);
        let limit =
            self.idle_limit.or((!self.client().is_known()).then_some(CONNECTION_IDLE_TIMEOUT));
        if done.is_pending() && limit.is_some_and(|limit| self.idle.poll(limit, cx).is_ready()) {
            self.cut = Some(io::ErrorKind::TimedOut);
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        done
    }

    /// Waits until the listener may read from an unauthenticated client.
    fn poll_unauthenticated(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        // An unauthenticated client that reads no answers must not cause more of them.
        if self.is_blocked {
            return Poll::Pending;
        }
        if self.client().is_turn_over() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        while self.client().slots().is_crowded() {
            let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(CROWDED_PAUSE)));
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        Poll::Ready(())
    }

    fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        send: impl FnOnce(Pin<&mut TcpStream>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let sent = self.poll_io(cx, |socket, cx| send(Pin::new(&mut socket.tcp), cx));
        if std::mem::replace(&mut self.is_blocked, sent.is_pending()) && sent.is_ready() {
            // A read may have waited for this.
            cx.waker().wake_by_ref();
        }
        let sent = ready!(sent)?;
        self.client().listener().meter.sent.inc_by(sent as u64);
        self.idle.last = Instant::now();
        Poll::Ready(Ok(sent))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let is_known = self.client().is_known();
        ready!(self.poll_io(cx, |socket, cx| {
            if !is_known {
                ready!(socket.poll_unauthenticated(cx));
            }
            Pin::new(&mut socket.tcp).poll_read(cx, buf)
        }))?;
        let received = buf.filled().len() - before;
        if !is_known {
            self.client().note_received(received);
        }
        self.client().listener().meter.received.inc_by(received as u64);
        self.idle.last = Instant::now();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(cx, |tcp, cx| tcp.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(cx, |tcp, cx| tcp.poll_write_vectored(cx, bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.tcp.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_io(cx, |socket, cx| Pin::new(&mut socket.tcp).poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_io(cx, |socket, cx| Pin::new(&mut socket.tcp).poll_shutdown(cx))
    }
}
