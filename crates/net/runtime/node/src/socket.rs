//! The UDP socket, with batched sending and receiving.
//!
//! Invariants:
//! - The socket never blocks. It registers the driver for readiness instead.
//! - Datagrams keep their boundaries, however many travel in one system call.
//! - Receiving allocates nothing.
//! - A failure for one destination does not affect other destinations.
//! - An IPv4 address has one form, whatever the socket's address family.

use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::{Context, Poll, ready};

use net_mesh_core::Transmit;
use quinn_udp::{BATCH_SIZE, RecvMeta, UdpSockRef, UdpSocketState};
use rustix::io::Errno;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// One receive buffer takes a whole coalesced train of datagrams.
const BUFFER_BYTES: usize = 64 << 10;
/// Buffers offered to a receive call when the one before it used fewer: each costs its preparation. macOS
/// receives one datagram in a call.
const FEW_BUFFERS: usize = if BATCH_SIZE < 4 { BATCH_SIZE } else { 4 };

/// Batches to an address that are sent one by one after one has failed there.
const BATCHES_BETWEEN_TRIALS: u32 = 1_000;
/// Maximum number of such addresses that are remembered, 40 bytes each; without space, all are tried again.
const MAX_ONE_BY_ONE: usize = 4_096;

/// A bound, non-blocking socket with the kernel's batching switched on.
pub(crate) struct MeshSocket {
    /// `None` between the loss of the socket and its next opening.
    open: Option<Open>,
    addr: SocketAddr,
    buffer_bytes: usize,
    /// Datagrams that one send call may carry.
    max_segments: usize,
    /// Where batches fail on the way and single datagrams pass, with how many are sent so until one is
    /// tried again.
    one_by_one: BTreeMap<SocketAddr, u32>,
    #[cfg(test)]
    pub(crate) faults: crate::faults::Faults,
}

struct Open {
    io: UdpSocket,
    state: UdpSocketState,
}

impl Open {
    fn bind(addr: SocketAddr, buffer_bytes: usize) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
        if addr.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_nonblocking(true)?;
        socket.bind(&addr.into())?;
        let io = UdpSocket::from_std(socket.into())?;
        let state = UdpSocketState::new(UdpSockRef::from(&io))?;
        // The kernel grants what its limits allow; less only means earlier loss under bursts.
        let _ = state.set_recv_buffer_size(UdpSockRef::from(&io), buffer_bytes);
        let _ = state.set_send_buffer_size(UdpSockRef::from(&io), buffer_bytes);
        Ok(Self { io, state })
    }
}

impl MeshSocket {
    /// One at all addresses of IPv6 serves IPv4 too, and IPv4 alone where the system lacks the other.
    pub(crate) fn bind(addr: SocketAddr, buffer_bytes: usize) -> io::Result<Self> {
        let ipv4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, addr.port()));
        let open = match Open::bind(addr, buffer_bytes) {
            Err(error) if lacks_family(&error) && addr.is_ipv6() && addr.ip().is_unspecified() => {
                Open::bind(ipv4, buffer_bytes)?
            }
            open => open?,
        };
        Ok(Self {
            addr: open.io.local_addr()?,
            buffer_bytes,
            max_segments: open.state.max_gso_segments(),
            open: Some(open),
            one_by_one: BTreeMap::new(),
            #[cfg(test)]
            faults: crate::faults::Faults::default(),
        })
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// Datagrams that one send call may carry.
    pub(crate) fn max_segments(&self) -> usize {
        self.max_segments
    }

    /// Whether the next batch to an address may leave as one.
    pub(crate) fn takes_batch(&mut self, to: SocketAddr) -> bool {
        let Some(left) = self.one_by_one.get_mut(&to) else { return true };
        *left -= 1;
        if *left == 0 {
            self.one_by_one.remove(&to);
        }
        false
    }

    /// Whether the socket is there. If not, [`MeshSocket::reopen`] makes another at the same address.
    pub(crate) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    pub(crate) fn reopen(&mut self) -> io::Result<()> {
        self.open = Some(Open::bind(self.addr, self.buffer_bytes)?);
        Ok(())
    }

    /// Gives up a socket that is gone. Its descriptor may be another file's by now, which is not closed.
    pub(crate) fn give_up(&mut self) {
        let Some(open) = self.open.take() else { return };
        if open.io.local_addr().ok() != Some(self.addr) {
            std::mem::forget(open);
        }
    }

    /// Receives one batch and hands each datagram to `each`, with where it lies in the buffers.
    /// `Ready(Ok(true))` when more may wait.
    pub(crate) fn poll_receive(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut ReceiveBuffers,
        mut each: impl FnMut(SocketAddr, usize, &mut [u8]),
    ) -> Poll<io::Result<bool>> {
        let Some(Open { io, state }) = &self.open else { return Poll::Pending };
        ready!(io.poll_recv_ready(cx))?;
        let mut received = 0;
        let result = io.try_io(Interest::READABLE, || {
            #[cfg(test)]
            self.faults.check(None)?;
            let offered = buffers.offered;
            received = buffers.receive(state, io)?;
            // A batch with space left emptied the queue: saying so spares the call that would only
            // find it empty. A datagram that comes meanwhile raises the readiness again.
            if received < offered { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
        });
        for i in 0..received {
            buffers.each_datagram(i, &mut each);
        }
        match result {
            Ok(()) => Poll::Ready(Ok(true)),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock && received > 0 => {
                Poll::Ready(Ok(false))
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                // The readiness was stale: register for the next one.
                cx.waker().wake_by_ref();
                Poll::Pending
            }
            Err(e) => Poll::Ready(Err(e)),
        }
    }

    /// Whether a datagram waits; registers for the next one if not.
    pub(crate) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open.as_ref().map_or(Poll::Pending, |open| open.io.poll_recv_ready(cx))
    }

    /// Sends one batch. `Pending` when the socket is full. After an error the batch is as good as lost on the
    /// way, whichever part of it the error was of.
    pub(crate) fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        transmit: &Transmit,
        contents: &[u8],
    ) -> Poll<io::Result<()>> {
        let is_train = transmit.len > transmit.segment_bytes;
        let segment = is_train.then_some(transmit.segment_bytes);
        loop {
            let Some(open) = &self.open else {
                return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
            };
            ready!(open.io.poll_send_ready(cx))?;
            match self.send(open, transmit.to, contents, segment) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) if is_train && may_be_of_train(&e) => {
                    return Poll::Ready(self.send_each(transmit, contents).or(Err(e)));
                }
                result => return Poll::Ready(result),
            }
        }
    }

    fn send(
        &self,
        open: &Open,
        destination: SocketAddr,
        contents: &[u8],
        segment_size: Option<usize>,
    ) -> io::Result<()> {
        let destination = match destination.ip() {
            IpAddr::V4(ip) if self.addr.is_ipv6() => {
                SocketAddr::from((ip.to_ipv6_mapped(), destination.port()))
            }
            _ => destination,
        };
        let out =
            quinn_udp::Transmit { destination, ecn: None, contents, segment_size, src_ip: None };
        open.io.try_io(Interest::WRITABLE, || {
            #[cfg(test)]
            self.faults.check(Some(&out))?;
            open.state.try_send(UdpSockRef::from(&open.io), &out)
        })
    }

    /// Sends the datagrams of a train that was refused, which tells why it was: if a full one passes, no
    /// trains do on the way there, be it for the card or for what is done to packets to that address.
    fn send_each(&mut self, transmit: &Transmit, contents: &[u8]) -> io::Result<()> {
        let Some(open) = &self.open else { return Err(io::ErrorKind::NotConnected.into()) };
        let mut first = None;
        for datagram in contents.chunks(transmit.segment_bytes) {
            let sent = self.send(open, transmit.to, datagram, None);
            first.get_or_insert(sent);
        }
        let first = first.unwrap_or(Ok(()));
        if first.is_ok() {
            tracing::debug!(target: "net::node", to = %transmit.to, "datagrams leave one by one: batches fail");
            if self.one_by_one.len() >= MAX_ONE_BY_ONE {
                self.one_by_one.clear();
            }
            self.one_by_one.insert(transmit.to, BATCHES_BETWEEN_TRIALS);
        }
        first
    }
}

/// Whether the system knows no addresses of this family.
fn lacks_family(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL))
}

/// An IPv4 address that a socket of IPv6 shows, in its own form.
fn canonical(addr: SocketAddr) -> SocketAddr {
    match addr.ip().to_canonical() {
        IpAddr::V4(ip) => SocketAddr::from((ip, addr.port())),
        IpAddr::V6(_) => addr,
    }
}

/// Whether a train of datagrams may fail with this where single ones pass.
fn may_be_of_train(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::IO | Errno::INVAL | Errno::MSGSIZE))
}

/// Memory for one receive call; the kernel fills only what it needs, so the rest is never touched.
pub(crate) struct ReceiveBuffers {
    bytes: Vec<u8>,
    metas: [RecvMeta; BATCH_SIZE],
    /// Buffers that the next call may fill.
    offered: usize,
}

impl ReceiveBuffers {
    pub(crate) fn new() -> Self {
        Self {
            bytes: vec![0; BUFFER_BYTES * BATCH_SIZE],
            metas: [RecvMeta::default(); BATCH_SIZE],
            offered: FEW_BUFFERS,
        }
    }

    fn receive(&mut self, state: &UdpSocketState, io: &UdpSocket) -> io::Result<usize> {
        let received = match self.offered {
            FEW_BUFFERS => self.receive_into::<FEW_BUFFERS>(state, io)?,
            _ => self.receive_into::<BATCH_SIZE>(state, io)?,
        };
        self.offered = if received < FEW_BUFFERS { FEW_BUFFERS } else { BATCH_SIZE };
        Ok(received)
    }

    fn receive_into<const N: usize>(
        &mut self,
        state: &UdpSocketState,
        io: &UdpSocket,
    ) -> io::Result<usize> {
        let mut chunks = self.bytes.chunks_exact_mut(BUFFER_BYTES);
        let mut slices: [IoSliceMut<'_>; N] =
            core::array::from_fn(|_| IoSliceMut::new(chunks.next().unwrap_or_default()));
        state.recv(UdpSockRef::from(io), &mut slices, &mut self.metas[..N])
    }

    /// What lies somewhere since the last receive call.
    pub(crate) fn at(&self, start: usize, len: usize) -> &[u8] {
        &self.bytes[start..start + len]
    }

    fn each_datagram(&mut self, i: usize, each: &mut impl FnMut(SocketAddr, usize, &mut [u8])) {
        let meta = &self.metas[i];
        let from = canonical(meta.addr);
        let start = i * BUFFER_BYTES;
        let train = &mut self.bytes[start..start + meta.len];
        if meta.stride > 0 {
            for (n, datagram) in train.chunks_mut(meta.stride).enumerate() {
                each(from, start + n * meta.stride, datagram);
            }
        }
    }
}
