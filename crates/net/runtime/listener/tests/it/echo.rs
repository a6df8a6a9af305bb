//! A listener for tests, which sends back what it receives.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use net_listener::{
    Acceptor, Connection, Encrypt, Listener, ListenerConfig, ListenerLimits, Listeners, Stop,
};
use prometheus::core::Collector;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, split};
use tokio::task::JoinSet;

/// Sends back what it receives, until the client has nothing more to say.
pub(crate) struct Echo;

async fn echo(connection: Connection) -> io::Result<()> {
    connection.client().prove();
    let (mut from, mut to) = split(connection.stream);
    copy(&mut from, &mut to).await?;
    to.shutdown().await
}

impl Listener for Echo {
    const NAME: &'static str = "echo";

    async fn serve(self, mut listener: Acceptor, mut stop: Stop) -> io::Result<()> {
        let mut open = JoinSet::new();
        loop {
            tokio::select! {
                () = stop.requested() => break,
                connection = listener.accept() => drop(open.spawn(echo(connection))),
            }
        }
        drop(listener);
        while open.join_next().await.is_some() {}
        Ok(())
    }
}

/// An open echo listener.
pub(crate) struct Opened {
    pub(crate) listeners: Listeners,
    pub(crate) addr: SocketAddr,
    metrics: Box<dyn Collector>,
}

/// Opens it on a free port of loopback.
pub(crate) async fn open(limits: ListenerLimits, tls: Option<Arc<dyn Encrypt>>) -> Opened {
    let mut listeners = Listeners::new();
    let config =
        ListenerConfig { limits, tls, ..ListenerConfig::new("127.0.0.1:0".parse().unwrap()) };
    let addr = listeners.open(Echo, config).await.unwrap();
    let metrics = listeners.collector();
    Opened { listeners, addr, metrics }
}

impl Opened {
    /// The value of a metric of the listener.
    pub(crate) fn metric(&self, name: &str) -> u64 {
        let families = self.metrics.collect();
        let values: HashMap<_, _> = families
            .iter()
            .map(|family| {
                let metric = &family.get_metric()[0];
                let gauge = metric.get_gauge().get_value();
                (family.name(), metric.get_counter().get_value().max(gauge))
            })
            .collect();
        values[format!("net_listener_{name}").as_str()] as u64
    }

    /// Waits until a metric of the listener has a value.
    pub(crate) async fn reaches(&self, name: &str, value: u64) {
        let begun = std::time::Instant::now();
        while self.metric(name) != value {
            assert!(begun.elapsed().as_secs() < 60, "{name} is {}", self.metric(name));
            tokio::task::yield_now().await;
        }
    }
}

/// Whether a listener sends back what a client sends it.
pub(crate) async fn is_echoed(client: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> bool {
    let mut answer = [0; 5];
    let sent = client.write_all(b"hello").await;
    sent.is_ok() && client.read_exact(&mut answer).await.is_ok() && &answer == b"hello"
}

/// Whether a listener has ended a connection.
pub(crate) async fn is_ended(client: &mut (impl AsyncRead + Unpin)) -> bool {
    matches!(client.read(&mut [0; 1]).await, Ok(0) | Err(_))
}
