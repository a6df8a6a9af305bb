//! The DNS listener: UDP and TCP on one port.
//!
//! Invariants: a query that has to wait delays no other; the number of waiting queries is bounded; no packet
//! ends the server.

use aspen_part::AnyStore;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use net_listener::{Acceptor, Connection, Listener, Stop};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::counts::count;
use crate::forward::Transport;
use crate::limits::{MAX_DNS_QUERY_BYTES, MAX_DNS_WAITING};
use crate::responder::{Immediate, Responder};
use crate::udp::{Batch, Udp};

/// Maximum number of tasks that read the UDP socket.
const MAX_READERS: usize = 8;
/// Pause after an error of the UDP socket.
const PAUSE: Duration = Duration::from_millis(10);

/// Answers DNS queries.
pub(crate) struct DnsListener {
    pub(crate) responder: Arc<Responder>,
    pub(crate) store: AnyStore,
    pub(crate) udp: Option<Arc<Udp>>,
}

impl Listener for DnsListener {
    const NAME: &'static str = "dns";

    fn bind(&mut self, addr: SocketAddr) -> io::Result<()> {
        if self.responder.forwarder.as_ref().is_some_and(|forwarder| forwarder.asks(addr)) {
            return Err(io::Error::other("--dns-forward names this node itself"));
        }
        self.udp = Some(Arc::new(Udp::bind(addr)?));
        Ok(())
    }

    async fn serve(self, mut listener: Acceptor, mut stop: Stop) -> io::Result<()> {
        let Self { responder, store, udp } = self;
        let mut tasks = JoinSet::new();
        let following = responder.clone();
        tasks.spawn(async move { following.mirror.follow(&store).await });
        if let Some(udp) = udp {
            let readers = std::thread::available_parallelism().map_or(1, usize::from);
            let permits = Arc::new(Semaphore::new(MAX_DNS_WAITING));
            for _ in 0..readers.min(MAX_READERS) {
                tasks.spawn(serve_udp(udp.clone(), responder.clone(), permits.clone()));
            }
        }
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                connection = listener.accept() => {
                    let client = connection.client().clone();
                    let served = serve_tcp(connection, responder.clone(), stop.clone());
                    connections.spawn(async move { client.run(pin!(served)).await });
                }
                Some(_) = connections.join_next() => {}
                () = stop.requested() => break,
            }
        }
        drop((listener, tasks));
        while connections.join_next().await.is_some() {}
        Ok(())
    }
}

/// Answers packets. Never returns.
async fn serve_udp(udp: Arc<Udp>, responder: Arc<Responder>, permits: Arc<Semaphore>) {
    let mut batch = Batch::new();
    loop {
        if let Err(error) = batch.receive(&udp).await {
            tracing::debug!(%error, "cannot read the DNS socket");
            tokio::time::sleep(PAUSE).await;
        }
        for (packet, client) in batch.packets() {
            match responder.answer_at_once(packet, client.addr.ip(), Transport::Udp) {
                Immediate::Answer(Some(answer)) => udp.send(&answer, client).await,
                Immediate::Answer(None) => {}
                Immediate::Later(question) => {
                    let Ok(permit) = permits.clone().try_acquire_owned() else {
                        count(&responder.counts.dropped);
                        continue;
                    };
                    let udp = udp.clone();
                    let responder = responder.clone();
                    net_task::spawn(async move {
                        let _permit = permit;
                        let answer = responder.answer(question, client.addr, Transport::Udp).await;
                        if let Some(answer) = answer {
                            udp.send(&answer, client).await;
                        }
                    });
                }
            }
        }
    }
}

/// Answers the queries of a connection, one after the other, until its client or the listener ends it.
async fn serve_tcp(connection: Connection, responder: Arc<Responder>, mut stop: Stop) {
    // DNS has no credentials, so each client stays an unauthenticated client.
    let unproven = connection.client().clone();
    let client = unproven.peer();
    let mut connection = connection.stream;
    let mut buffer = vec![0; MAX_DNS_QUERY_BYTES];
    while !unproven.is_spent() {
        let len = tokio::select! {
            len = connection.read_u16() => len,
            () = stop.requested() => return,
        };
        let Ok(len) = len.map(usize::from) else { return };
        let Some(packet) = buffer.get_mut(..len) else { return };
        if connection.read_exact(packet).await.is_err() {
            return;
        }
        let answer = match responder.answer_at_once(packet, client.ip(), Transport::Tcp) {
            Immediate::Answer(answer) => answer,
            Immediate::Later(question) => responder.answer(question, client, Transport::Tcp).await,
        };
        let Some(answer) = answer else { return };
        let Ok(len) = u16::try_from(answer.len()) else { return };
        unproven.charge(2 * answer.len());
        let packet = [&len.to_be_bytes(), &answer[..]].concat();
        if connection.write_all(&packet).await.is_err() || connection.flush().await.is_err() {
            return;
        }
    }
}
