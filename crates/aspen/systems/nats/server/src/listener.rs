//! The TCP port. In NATS the server speaks first, and TLS begins after that greeting.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use aspen_api::service::Services;
use aspen_listener::Tls;
use net_listener::{Acceptor, Connection, Encrypt, Listener, Stop, Stream};
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connection::{self, Peer};
use crate::limits::CONNECT_TIMEOUT;
use crate::server::{Addresses, Opened, Server};

pub(crate) struct NatsListener {
    pub(crate) server: Arc<Server>,
    pub(crate) tls: Option<Tls>,
    pub(crate) services: Services,
    /// Makes the server's addresses from the number of its port.
    pub(crate) addresses: Box<dyn Fn(u16) -> Addresses + Send>,
}

impl Listener for NatsListener {
    const NAME: &'static str = "nats";

    async fn serve(self, mut acceptor: Acceptor, mut stop: Stop) -> io::Result<()> {
        let Self { server, tls, services, addresses } = self;
        let _ = server
            .opened
            .set(Opened { addresses: addresses(acceptor.local_addr()?.port()), services });
        let mut open = JoinSet::new();
        loop {
            tokio::select! {
                connection = acceptor.accept() => {
                    open.spawn(serve(server.clone(), tls.clone(), connection));
                }
                Some(_) = open.join_next() => {}
                () = stop.requested() => break,
            }
        }
        drop(acceptor);
        let _ = server.stopping.set(());
        while open.join_next().await.is_some() {}
        Ok(())
    }
}

async fn serve(server: Arc<Server>, tls: Option<Tls>, connection: Connection) {
    let client = connection.client().clone();
    let id = server.router.next_id();
    let peer = Peer { id, client: client.clone(), tokens: server.tokens, is_websocket: false };
    let served = async {
        match timeout(CONNECT_TIMEOUT, greet(&server, &peer, tls, connection.stream)).await {
            Ok(Ok(stream)) => connection::serve(server, peer, stream).await,
            Ok(Err(error)) => tracing::debug!(%error, "a NATS client has failed its handshake"),
            Err(_) => tracing::debug!("a NATS client has not finished its handshake"),
        }
    };
    client.run(pin!(served)).await;
}

async fn greet(
    server: &Server,
    peer: &Peer,
    tls: Option<Tls>,
    mut stream: Box<dyn Stream>,
) -> io::Result<Box<dyn Stream>> {
    server.ready.wait().await;
    stream.write_all(&server.info(peer)).await?;
    match tls {
        Some(tls) => Ok(tls.handshake(stream).await?.stream),
        None => Ok(stream),
    }
}
