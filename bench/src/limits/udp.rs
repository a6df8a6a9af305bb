//! Bare UDP: what a round trip and a batch cost without a protocol.

use std::io::{BufRead, BufReader, IoSliceMut};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quinn_udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSockRef, UdpSocketState};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use crate::measure::Latencies;

const LOOPBACK: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);
const BODY_BYTES: usize = 32;
/// What a node asks for.
const BUFFER_BYTES: usize = 4 << 20;
/// Maximum number of bytes that one IPv4 packet holds.
pub(super) const MAX_TRAIN_BYTES: usize = 65_507;

async fn echo(socket: UdpSocket) {
    let mut buffer = [0u8; 2_048];
    loop {
        let (len, from) = socket.recv_from(&mut buffer).await.unwrap();
        socket.send_to(&buffer[..len], from).await.unwrap();
    }
}

async fn ask(to: SocketAddr, time: Duration) -> Latencies {
    let socket = UdpSocket::bind(LOOPBACK).await.unwrap();
    let mut buffer = [0u8; 2_048];
    let mut latencies = Latencies::default();
    let end = Instant::now() + time;
    while Instant::now() < end {
        let start = Instant::now();
        socket.send_to(&[7; BODY_BYTES], to).await.unwrap();
        let (len, _) = socket.recv_from(&mut buffer).await.unwrap();
        assert_eq!(buffer[..len], [7; BODY_BYTES]);
        latencies.record(start);
    }
    latencies
}

/// Round trips of 32 bytes, both ends on the present runtime.
pub(crate) async fn ping_pong(time: Duration) -> Latencies {
    let server = UdpSocket::bind(LOOPBACK).await.unwrap();
    let to = server.local_addr().unwrap();
    let server = tokio::spawn(echo(server));
    let latencies = ask(to, time).await;
    server.abort();
    latencies
}

/// The same through a socket that swaps addresses.
pub(crate) async fn ping_pong_forwarded(time: Duration) -> Latencies {
    let server = UdpSocket::bind(LOOPBACK).await.unwrap();
    let to = forward_to(server.local_addr().unwrap()).await;
    let server = tokio::spawn(echo(server));
    let latencies = ask(to, time).await;
    server.abort();
    latencies
}

/// Round trips of 32 bytes with the echo in another process.
pub(crate) async fn ping_pong_two_processes(time: Duration) -> Latencies {
    let (mut peer, line) = start_peer("udp-echo");
    let latencies = ask(line.parse().unwrap(), time).await;
    peer.kill().unwrap();
    peer.wait().unwrap();
    latencies
}

/// Starts this program as the other end and returns the line it prints when it is ready.
pub(crate) fn start_peer(role: &str) -> (Child, String) {
    let mut peer = Command::new(std::env::current_exe().unwrap())
        .args(["peer", role])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(peer.stdout.take().unwrap()).read_line(&mut line).unwrap();
    (peer, line.trim().to_owned())
}

/// The other end of a two-process measurement.
pub(crate) fn run_peer(role: &str) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        match role {
            "udp-echo" => {
                let socket = UdpSocket::bind(LOOPBACK).await.unwrap();
                println!("{}", socket.local_addr().unwrap());
                echo(socket).await;
            }
            "rpc-echo" => crate::rpc::serve_echo_forever().await,
            "rpc-typed" => crate::calls::serve_typed().await,
            "tonic" => crate::calls::serve_tonic().await,
            "relay" => crate::relay::run_relay().await,
            role if role.starts_with("log-member ") => crate::logs::run_member(role).await,
            other => panic!("no such role: {other}"),
        }
    });
}

/// A socket with the same batching as a node's.
pub(super) struct Batched {
    pub(super) io: UdpSocket,
    state: UdpSocketState,
    buffer: Vec<u8>,
}

impl Batched {
    pub(super) async fn bind() -> Self {
        let io = UdpSocket::bind(LOOPBACK).await.unwrap();
        let state = UdpSocketState::new(UdpSockRef::from(&io)).unwrap();
        // The kernel grants what its limits allow.
        let _ = state.set_recv_buffer_size(UdpSockRef::from(&io), BUFFER_BYTES);
        Self { io, state, buffer: vec![0; BATCH_SIZE * 65_536] }
    }

    /// Hands what one receive call brings to `each`: where datagrams that came as one are from, they, and
    /// the size of each.
    pub(super) async fn receive_each(
        &mut self,
        mut each: impl FnMut(SocketAddr, &mut [u8], usize),
    ) -> SocketAddr {
        let mut metas = [RecvMeta::default(); BATCH_SIZE];
        let io = &self.io;
        let state = &self.state;
        let buffer = &mut self.buffer;
        let count = loop {
            io.readable().await.unwrap();
            let mut chunks = buffer.chunks_exact_mut(65_536);
            let mut slices: [IoSliceMut<'_>; BATCH_SIZE] =
                std::array::from_fn(|_| IoSliceMut::new(chunks.next().unwrap()));
            let receive = || state.recv(UdpSockRef::from(io), &mut slices, &mut metas);
            if let Ok(count) = io.try_io(Interest::READABLE, receive) {
                break count;
            }
        };
        for (meta, chunk) in metas[..count].iter().zip(self.buffer.chunks_exact_mut(65_536)) {
            each(meta.addr, &mut chunk[..meta.len], meta.stride);
        }
        metas[0].addr
    }

    /// Datagrams of one receive call, concatenated, and where they came from.
    async fn receive(&mut self) -> (Vec<u8>, SocketAddr) {
        let mut out = Vec::with_capacity(8_192);
        let from = self.receive_each(|_, datagrams, _| out.extend_from_slice(datagrams)).await;
        (out, from)
    }

    /// Sends the datagrams of a buffer on, as far as the socket takes them.
    fn send_lossy(&self, destination: SocketAddr, buffer: usize, len: usize, segment_bytes: usize) {
        let contents = &self.buffer[buffer * 65_536..][..len];
        let segment_size = Some(segment_bytes);
        let transmit = Transmit { destination, ecn: None, contents, segment_size, src_ip: None };
        let send = || self.state.try_send(UdpSockRef::from(&self.io), &transmit);
        // A full socket loses them, as it does a relay's.
        let _ = self.io.try_io(Interest::WRITABLE, send);
    }

    /// Sends datagrams of `segment_bytes`, as many at a time as the kernel takes.
    pub(super) async fn send(&self, to: SocketAddr, datagrams: &[u8], segment_bytes: usize) {
        let segments = self.state.max_gso_segments().min(MAX_TRAIN_BYTES / segment_bytes);
        for chunk in datagrams.chunks(segment_bytes * segments) {
            let transmit = Transmit {
                destination: to,
                ecn: None,
                contents: chunk,
                segment_size: Some(segment_bytes),
                src_ip: None,
            };
            let send = || self.state.try_send(UdpSockRef::from(&self.io), &transmit);
            while self.io.try_io(Interest::WRITABLE, send).is_err() {
                self.io.writable().await.unwrap();
            }
        }
    }
}

/// Echoed 32-byte datagrams per second with `in_flight` under way, both ends on the present
/// runtime, segmentation offload both ways.
pub(crate) async fn batched_echo(in_flight: usize, time: Duration) -> f64 {
    let mut server = Batched::bind().await;
    let to = server.io.local_addr().unwrap();
    let server = tokio::spawn(async move {
        loop {
            let (datagrams, from) = server.receive().await;
            server.send(from, &datagrams, BODY_BYTES).await;
        }
    });
    let mut client = Batched::bind().await;
    let start = Instant::now();
    let mut done = 0u64;
    client.send(to, &vec![7; BODY_BYTES * in_flight], BODY_BYTES).await;
    while start.elapsed() < time {
        let (datagrams, _) = client.receive().await;
        done += (datagrams.len() / BODY_BYTES) as u64;
        client.send(to, &datagrams, BODY_BYTES).await;
    }
    server.abort();
    done as f64 / start.elapsed().as_secs_f64()
}

/// Passes datagrams on between a node and the others that send to it, and does nothing else. Returns its
/// address.
pub(crate) async fn forward_to(node: SocketAddr) -> SocketAddr {
    let mut socket = Batched::bind().await;
    let addr = socket.io.local_addr().unwrap();
    tokio::spawn(async move {
        let mut other = addr;
        loop {
            let mut trains = Vec::new();
            let note =
                |from, datagrams: &mut [u8], size| trains.push((from, datagrams.len(), size));
            socket.receive_each(note).await;
            for (i, (from, len, size)) in trains.into_iter().enumerate() {
                let to = if from == node { other } else { node };
                if from != node {
                    other = from;
                }
                socket.send_lossy(to, i, len, size);
            }
        }
    });
    addr
}
