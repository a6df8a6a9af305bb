//! The DNS server's UDP socket.
//!
//! Invariant: an answer leaves from the address that its query was sent to, also on machines with several
//! addresses. Clients ignore answers from others.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};

use quinn_udp::{RecvMeta, Transmit, UdpSockRef, UdpSocketState};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Packets that one call of the system reads.
const BATCH: usize = 8;
/// The system may put packets of one client together.
const BUFFER_BYTES: usize = 1 << 16;

/// The socket that receives queries.
pub(crate) struct Udp {
    io: UdpSocket,
    state: UdpSocketState,
}

/// Where a query came from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    pub(crate) addr: SocketAddr,
    /// The address of this machine that it was sent to.
    own: Option<IpAddr>,
}

/// Packets that were read together.
pub(crate) struct Batch {
    buffers: Vec<Vec<u8>>,
    metas: [RecvMeta; BATCH],
    count: usize,
}

impl Udp {
    pub(crate) fn bind(addr: SocketAddr) -> io::Result<Self> {
        let io = std::net::UdpSocket::bind(addr)?;
        io.set_nonblocking(true)?;
        let state = UdpSocketState::new(UdpSockRef::from(&io))?;
        Ok(Self { io: UdpSocket::from_std(io)?, state })
    }

    pub(crate) async fn send(&self, answer: &[u8], client: Client) {
        let transmit = Transmit {
            destination: client.addr,
            ecn: None,
            contents: answer,
            segment_size: None,
            src_ip: client.own,
        };
        let send = || self.state.try_send(UdpSockRef::from(&self.io), &transmit);
        if let Err(error) = self.io.async_io(Interest::WRITABLE, send).await {
            tracing::debug!(client = %client.addr, %error, "cannot answer a DNS query");
        }
    }
}

impl Batch {
    pub(crate) fn new() -> Self {
        let buffers = vec![vec![0; BUFFER_BYTES]; BATCH];
        Self { buffers, metas: [RecvMeta::default(); BATCH], count: 0 }
    }

    /// Waits for packets.
    pub(crate) async fn receive(&mut self, udp: &Udp) -> io::Result<()> {
        self.count = 0;
        let mut slices: Vec<_> =
            self.buffers.iter_mut().map(|buffer| IoSliceMut::new(buffer)).collect();
        let metas = &mut self.metas;
        let receive = || udp.state.recv(UdpSockRef::from(&udp.io), &mut slices, metas);
        self.count = udp.io.async_io(Interest::READABLE, receive).await?;
        Ok(())
    }

    pub(crate) fn packets(&self) -> impl Iterator<Item = (&[u8], Client)> {
        let received = self.buffers.iter().zip(&self.metas).take(self.count);
        received.flat_map(|(buffer, meta)| {
            let client = Client { addr: meta.addr, own: meta.dst_ip };
            let packets = buffer[..meta.len].chunks(meta.stride.max(1));
            packets.map(move |packet| (packet, client))
        })
    }
}
