//! The driver: the task that runs a node's event loop. It receives datagrams, fires timers, polls handlers and
//! sends datagrams. One iteration of the loop is called a *turn*.
//!
//! Invariants:
//! - The driver holds the lock for bounded work only, and never waits under it.
//! - Work that is left over wakes the driver for another turn.
//! - The node stops when the driver ends, for any reason.

use std::future::{Future, poll_fn};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use net_mesh_core::{DropReason, Relayed, Transmit};
use net_types::Instant;
use rustix::io::Errno;
use tokio::task::unconstrained;
use tokio::time::Sleep;

use crate::handlers::Handlers;
use crate::relayed::RelayedPackets;
use crate::shared::Shared;
use crate::socket::{MeshSocket, ReceiveBuffers};

/// Receive batches handled before the driver yields to other tasks.
const BATCHES_PER_TURN: usize = 8;
/// Bytes collected for sending before the socket is called: few enough to be still in the
/// processor's cache when the kernel copies them.
const SEND_BATCH_BYTES: usize = 128 << 10;

/// Time of one turn for the first polls of handlers. What is left waits for the next turn, which receives
/// first: a node that calls itself without end still hears its peers.
const HANDLER_TIME: Duration = Duration::from_millis(2);

pub(crate) struct Driver {
    shared: Arc<Shared>,
    socket: MeshSocket,
    buffers: ReceiveBuffers,
    sleep: Pin<Box<Sleep>>,
    relayed: RelayedPackets,
    out: Vec<u8>,
    transmits: Vec<(Transmit, usize)>,
    /// The time that this turn works with: read before each receive call, after handlers and between
    /// batches that are sent.
    now: Instant,
    /// When the mesh is to be told of the time next, as the last turn left it. What a turn sets
    /// earlier is seen at its end.
    due: Option<Instant>,
    /// Index of the first batch in `transmits` that is not sent.
    unsent: usize,
    handlers: Handlers,
    /// When other work is due again before more handlers run.
    handlers_until: Instant,
    /// Pauses receiving after errors.
    backoff: ReceiveBackoff,
}

/// Errors in a row of receive calls before a pause.
const ERRORS_PER_PAUSE: u32 = 64;
/// Time before the next attempt when nothing but errors comes.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// The pauses while receiving fails. An error is mostly that of one datagram or peer, after which the next call
/// works. Only many in a row bring a pause, so that a persistent error does not keep a core busy.
#[derive(Default)]
struct ReceiveBackoff {
    errors: u32,
    until: Option<Instant>,
}

impl ReceiveBackoff {
    /// An attempt failed; there is a pause after each `row` of them. True for the first pause.
    fn on_error(&mut self, now: Instant, row: u32) -> bool {
        self.errors = self.errors.saturating_add(1);
        if self.errors.is_multiple_of(row) {
            self.until = Some(now + ERROR_PAUSE);
        }
        self.errors == row
    }

    /// Receiving works.
    fn end(&mut self) {
        *self = Self::default();
    }

    /// Whether it is too early to try again.
    fn is_waiting(&mut self, now: Instant) -> bool {
        self.until.take_if(|at| *at <= now);
        self.until.is_some()
    }

    fn until(&self) -> Option<Instant> {
        self.until
    }
}

impl Driver {
    pub(crate) fn new(shared: Arc<Shared>, socket: MeshSocket) -> Self {
        Self {
            shared,
            socket,
            buffers: ReceiveBuffers::new(),
            sleep: Box::pin(tokio::time::sleep(Duration::ZERO)),
            relayed: RelayedPackets::default(),
            out: Vec::with_capacity(SEND_BATCH_BYTES),
            transmits: Vec::new(),
            now: Instant::ZERO,
            due: Some(Instant::ZERO),
            unsent: 0,
            handlers: Handlers::default(),
            handlers_until: Instant::ZERO,
            backoff: ReceiveBackoff::default(),
        }
    }

    /// Opens the socket again if it is gone; false while that fails.
    fn ensure_socket(&mut self) -> bool {
        if self.socket.is_open() {
            return true;
        }
        let reopened = self.socket.reopen();
        match &reopened {
            Ok(()) => self.backoff.end(),
            Err(error) if self.backoff.on_error(self.now, 1) => {
                tracing::error!(target: "net::node", %error, "the socket cannot be opened again yet");
            }
            Err(_) => {}
        }
        reopened.is_ok()
    }

    /// A call of the socket failed. What was sent is as good as lost on the way, whether it was too large
    /// for the path, the peer not to be reached or the system out of buffers; only a socket that is gone is
    /// replaced.
    fn on_socket_error(&mut self, error: &io::Error) {
        if is_gone(error) && self.socket.is_open() {
            tracing::error!(target: "net::node", %error, "the socket is gone; another one is opened");
            self.socket.give_up();
            self.backoff.end();
        }
    }

    /// Receives and handles what is there; true when more may be.
    fn receive(&mut self, cx: &mut Context<'_>) -> bool {
        self.now = self.shared.now();
        if self.backoff.is_waiting(self.now) || !self.ensure_socket() {
            return false;
        }
        for _ in 0..BATCHES_PER_TURN {
            let now = self.now;
            let mut core = self.shared.lock();
            let relayed = &mut self.relayed;
            let max_segments = self.socket.max_segments();
            let received = self.socket.poll_receive(cx, &mut self.buffers, |from, at, bytes| {
                match core.mesh.endpoint_mut().relay(now, from, bytes) {
                    Relayed::Own => core.mesh.handle_datagram(now, from, bytes),
                    Relayed::To(to) => relayed.push(to, at, bytes.len(), max_segments),
                    Relayed::Dropped => {}
                }
            });
            if core.mesh.process(now) {
                self.handlers.take(&mut core, now);
            }
            drop(core);
            self.pass_on(cx);
            match received {
                Poll::Pending => {
                    self.backoff.end();
                    return false;
                }
                Poll::Ready(Ok(true)) => {
                    self.backoff.end();
                    self.run_handlers();
                    if !self.handlers.is_idle() {
                        // More calls than there is time for wait in the socket, not here.
                        return true;
                    }
                    self.now = self.shared.now();
                }
                Poll::Ready(Ok(false)) => {
                    self.backoff.end();
                    self.run_handlers();
                    // Asks for the next readiness without another receive call.
                    return self.socket.poll_readable(cx).is_ready();
                }
                Poll::Ready(Err(error)) => {
                    if self.backoff.on_error(now, ERRORS_PER_PAUSE) {
                        tracing::warn!(target: "net::node", %error, "receiving fails; trying again");
                    }
                    self.on_socket_error(&error);
                    if !self.socket.is_open() || self.backoff.is_waiting(now) {
                        return false;
                    }
                }
            }
        }
        true
    }

    /// Sends what is for other nodes. What the socket does not take at once is lost, as on any full link.
    fn pass_on(&mut self, cx: &mut Context<'_>) {
        let mut relayed = std::mem::take(&mut self.relayed);
        for (train, start) in relayed.drain() {
            let is_whole = train.len == train.segment_bytes || self.socket.takes_batch(train.to);
            let step = if is_whole { train.len } else { train.segment_bytes };
            for at in (0..train.len).step_by(step) {
                let len = step.min(train.len - at);
                let part = Transmit { len, segment_bytes: train.segment_bytes.min(len), ..train };
                let contents = self.buffers.at(start + at, len);
                // A socket also counts as full once the task has used up its cooperative budget, for which a
                // crowd of callers is enough. What came before is passed on all the same.
                let send = poll_fn(|cx| self.socket.poll_send(cx, &part, contents));
                match pin!(unconstrained(send)).poll(cx) {
                    Poll::Ready(Ok(())) => {}
                    Poll::Ready(Err(error)) => self.on_socket_error(&error),
                    Poll::Pending => {
                        self.shared
                            .lock()
                            .mesh
                            .endpoint_mut()
                            .count_dropped(DropReason::RelayPaced);
                    }
                }
            }
        }
        self.relayed = relayed;
    }

    /// Runs handlers while this turn has time for them; true if any ran.
    fn run_handlers(&mut self) -> bool {
        let has_time = || self.shared.now() < self.handlers_until;
        let may_run = !self.handlers.is_idle() && has_time();
        if may_run {
            self.handlers.run(&self.shared, has_time);
            self.now = self.shared.now();
        }
        may_run
    }

    /// Writes answers, lets time pass and collects what must be sent; true when more is to be
    /// collected once this is sent.
    fn collect(&mut self) -> bool {
        let now = self.now;
        let mut core = self.shared.lock();
        self.handlers.settle(&mut core, now);
        if self.due.is_some_and(|at| at <= now) {
            core.mesh.handle_timeout(now);
        } else {
            core.mesh.process(now);
        }
        // A node's calls to itself arrive without a datagram, and others may have waited for those that are
        // answered now.
        if core.mesh.get(core.rpc).has_arrived() {
            self.handlers.take(&mut core, now);
        }
        core.flush_channels(now);
        // What the socket refused goes first.
        let mut has_more = self.has_unsent();
        if !has_more {
            self.out.clear();
            self.transmits.clear();
            self.unsent = 0;
            let max_segments = self.socket.max_segments();
            while self.out.len() < SEND_BATCH_BYTES {
                let start = self.out.len();
                let Some(sent) = core.mesh.poll_transmit(now, &mut self.out, max_segments) else {
                    break;
                };
                let is_whole = sent.len == sent.segment_bytes || self.socket.takes_batch(sent.to);
                let step = if is_whole { sent.len } else { sent.segment_bytes };
                for at in (0..sent.len).step_by(step) {
                    let len = step.min(sent.len - at);
                    let segment_bytes = sent.segment_bytes.min(len);
                    self.transmits.push((Transmit { len, segment_bytes, ..sent }, start + at));
                }
            }
            has_more = core.mesh.process(now) || self.out.len() >= SEND_BATCH_BYTES;
            // What left made space.
            has_more |= core.flush_channels(now);
        }
        drop(core);
        self.handlers.drop_unused();
        has_more
    }

    fn has_unsent(&self) -> bool {
        self.unsent < self.transmits.len()
    }

    /// Sends what was collected; `Pending` when the socket is full.
    fn send(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some((transmit, start)) = self.transmits.get(self.unsent) {
            let contents = &self.out[*start..*start + transmit.len];
            if let Err(error) = ready!(self.socket.poll_send(cx, transmit, contents)) {
                tracing::debug!(target: "net::node", to = %transmit.to, %error, "sending failed");
                self.on_socket_error(&error);
            }
            self.unsent += 1;
        }
        Poll::Ready(())
    }

    /// Registers for the next timeout; true when it has come already.
    fn poll_timer(&mut self, cx: &mut Context<'_>) -> bool {
        self.due = self.shared.lock().mesh.next_timeout();
        let Some(next) = self.due.into_iter().chain(self.backoff.until()).min() else {
            return false;
        };
        let at = self.shared.to_tokio(next);
        // An alarm that is early only costs a look; moving it later on every packet costs more.
        if self.sleep.deadline() > at || self.sleep.is_elapsed() {
            self.sleep.as_mut().reset(at);
        }
        self.sleep.as_mut().poll(cx).is_ready()
    }

    fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        // Registered before looking, so that nothing that comes meanwhile is missed.
        let now = self.shared.now();
        self.shared.lock().begin_turn(now, cx.waker());
        self.handlers_until = now + HANDLER_TIME;
        let mut is_work_left = self.receive(cx);
        loop {
            let has_more = self.collect();
            let sent = self.send(cx);
            if self.run_handlers() {
                continue;
            }
            if sent.is_pending() || !has_more {
                break;
            }
            self.now = self.shared.now();
        }
        let (is_watched, is_closed) = {
            let core = self.shared.lock();
            (core.is_ending || core.watchers > 0, core.is_closed)
        };
        if is_watched {
            self.shared.turned.notify_waiters();
        }
        if is_closed && !self.has_unsent() {
            return Poll::Ready(());
        }
        // One that is gone is opened again by the next turn, unless that has just failed.
        let is_socket_due = !self.socket.is_open() && self.backoff.until().is_none();
        is_work_left |= self.poll_timer(cx) || !self.handlers.is_idle() || is_socket_due;
        if is_work_left {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Drop for Driver {
    /// Nothing moves without the driver: what waits for the node fails, also after a panic.
    fn drop(&mut self) {
        let mut core = self.shared.lock();
        let now = self.shared.now();
        // A panic that left the mesh unusable is not to become an abort.
        if !core.is_closed {
            let _ = catch_unwind(AssertUnwindSafe(|| core.close(now)));
        }
        // Each panic takes one protocol off those that are still to hear of the end.
        while catch_unwind(AssertUnwindSafe(|| core.mesh.close_protocols(now))).is_err() {}
        self.shared.turned.notify_waiters();
        self.shared.earlier_deadline.notify_one();
    }
}

impl Future for Driver {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.turn(cx)
    }
}

/// Errors after which the socket never works again: it is no longer an open socket. EPERM is none of
/// them: it is what a packet filter answers for one datagram.
fn is_gone(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::BADF | Errno::NOTSOCK))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_errors_in_a_row_bring_pauses_and_the_first_is_told() {
        let mut backoff = ReceiveBackoff::default();
        let mut now = Instant::ZERO;
        for _ in 0..ERRORS_PER_PAUSE - 1 {
            assert!(!backoff.on_error(now, ERRORS_PER_PAUSE) && !backoff.is_waiting(now));
        }
        backoff.end();
        let told = (0..ERRORS_PER_PAUSE * 10).filter(|_| {
            let is_first = backoff.on_error(now, ERRORS_PER_PAUSE);
            now = backoff.until().unwrap_or(now);
            assert!(!backoff.is_waiting(now));
            is_first
        });
        assert_eq!(told.count(), 1);
        assert_eq!(now, Instant::ZERO + ERROR_PAUSE * 10);
    }
}
