//! A node of one process with a DNS port, and a client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::service::{Origin, Registry, Services};
use aspen_api::testing::OpenGuard;
use aspen_dns::{DnsSetRecord, DnsSetZone, RecordData, RecordType};
use aspen_dns_server::{Settings, part};
use aspen_kv::{MemoryStore, Store};
use aspen_listener::ListenerContext;
use aspen_part::testing::site;
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType as WireType};
use net_listener::{ListenerConfig, Listeners};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// The id of the query that shows that a packet before it got no answer.
const LAST: u16 = 0xabcd;

/// A node with a DNS port, and its client.
pub(crate) struct Server {
    pub(crate) addr: SocketAddr,
    services: Services,
    listeners: Listeners,
}

impl Server {
    /// Starts a server with the zone `example.com`.
    pub(crate) async fn start(forward: Option<&str>) -> Self {
        let store = Store(Arc::new(MemoryStore::new()));
        let site = site(store, tempfile::tempdir().unwrap()).await.unwrap();
        let dns_forward = forward.map(|addr| addr.parse().unwrap());
        let settings = Settings { dns_port: Some(0), dns_host: None, dns_forward };
        let mut part = part(&site, settings).unwrap();
        let services = part.part.services.into_iter();
        let registry = services.fold(Registry::new(Arc::new(OpenGuard)), |registry, service| {
            registry.with_shared(service).unwrap()
        });
        let services = Services::new(Arc::new(registry), Origin::Process);
        let config = ListenerConfig::new("127.0.0.1:0".parse().unwrap());
        let host = config.addr.ip();
        let opening = ListenerContext {
            config,
            tls: None,
            outer_host: host,
            http_port: 0,
            services: services.clone(),
        };
        let mut listeners = Listeners::new();
        let addr = part.listeners.remove(0).open(&mut listeners, opening).await.unwrap();
        let server = Self { addr, services, listeners };
        let is_enabled = None;
        let default_ttl_seconds = None;
        let description = None;
        let name = "example.com".parse().unwrap();
        let zone = DnsSetZone { name, is_enabled, default_ttl_seconds, description };
        server.services.call(None, zone).await.unwrap();
        server
    }

    /// Sets a record, and waits until it is answered.
    pub(crate) async fn set(&self, domain: &str, record_type: RecordType, values: &[&str]) {
        let values: Vec<_> = values.iter().map(|value| (*value).to_owned()).collect();
        let data_json = RecordData::from_texts(record_type, &values).unwrap().to_json().to_string();
        let domain = domain.parse().unwrap();
        let ttl_seconds = None;
        let set = DnsSetRecord { domain, record_type, ttl_seconds, data_json };
        let asked = query(&set.domain.to_string(), WireType::ANY);
        self.services.call(None, set).await.unwrap();
        while self.over_tcp(&asked).await.is_none_or(|answer| answer.answers.is_empty()) {
            tokio::task::yield_now().await;
        }
    }

    async fn socket(&self) -> UdpSocket {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.connect(self.addr).await.unwrap();
        socket
    }

    /// The code of the answer to a packet; `None` if the answer to a later query comes first.
    pub(crate) async fn code(&self, packet: &[u8]) -> Option<u8> {
        let socket = self.socket().await;
        let mut last = query("last.example.com", WireType::A);
        last.metadata.id = LAST;
        socket.send(packet).await.unwrap();
        socket.send(&last.to_vec().unwrap()).await.unwrap();
        let mut head = [0; 12];
        socket.recv(&mut head).await.unwrap();
        (head[..2] != LAST.to_be_bytes()).then_some(head[3] & 0xf)
    }

    pub(crate) async fn ask(&self, asked: &Message) -> Message {
        let socket = self.socket().await;
        socket.send(&asked.to_vec().unwrap()).await.unwrap();
        let mut buffer = vec![0; 4_096];
        let len = socket.recv(&mut buffer).await.unwrap();
        Message::from_vec(&buffer[..len]).unwrap()
    }

    pub(crate) async fn over_tcp(&self, asked: &Message) -> Option<Message> {
        let mut stream = TcpStream::connect(self.addr).await.unwrap();
        let packet = asked.to_vec().unwrap();
        let len = u16::try_from(packet.len()).unwrap().to_be_bytes();
        stream.write_all(&[&len, &packet[..]].concat()).await.unwrap();
        let mut answer = vec![0; stream.read_u16().await.ok()?.into()];
        stream.read_exact(&mut answer).await.ok()?;
        Some(Message::from_vec(&answer).unwrap())
    }

    pub(crate) async fn stop(self) -> bool {
        self.listeners.close(Duration::from_secs(5)).await
    }
}

pub(crate) fn query(name: &str, record_type: WireType) -> Message {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    let name = Name::from_labels(name.split('.').map(str::as_bytes)).unwrap();
    message.add_query(Query::query(name, record_type));
    message
}
