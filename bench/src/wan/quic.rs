//! QUIC as quinn speaks it, with windows that do not limit it.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{BbrConfig, CubicConfig};
use quinn::rustls::RootCertStore;
use quinn::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use quinn::{
    ClientConfig, Connection, Endpoint, EndpointConfig, ServerConfig, TokioRuntime,
    TransportConfig, VarInt,
};
use socket2::{Domain, Protocol, Socket, Type};

use crate::stream::MESSAGE_BYTES;

const NAME: &str = "bench";
const WINDOW_BYTES: u32 = 16 << 20;
/// What a node asks for.
const BUFFER_BYTES: usize = 4 << 20;

/// Which congestion control the sender has.
pub(super) enum Control {
    Bbr,
    Cubic,
}

pub(super) struct Server {
    addr: SocketAddr,
    certificate: CertificateDer<'static>,
    _endpoint: Endpoint,
}

fn transport(control: &Control) -> Arc<TransportConfig> {
    let mut transport = TransportConfig::default();
    let window = VarInt::from_u32(WINDOW_BYTES);
    transport.stream_receive_window(window).receive_window(window).send_window(WINDOW_BYTES.into());
    transport.keep_alive_interval(Some(Duration::from_secs(5)));
    match control {
        Control::Bbr => transport.congestion_controller_factory(Arc::new(BbrConfig::default())),
        Control::Cubic => transport.congestion_controller_factory(Arc::new(CubicConfig::default())),
    };
    Arc::new(transport)
}

fn endpoint(ip: Ipv4Addr, server: Option<ServerConfig>) -> Endpoint {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP)).unwrap();
    socket.set_recv_buffer_size(BUFFER_BYTES).unwrap();
    socket.set_send_buffer_size(BUFFER_BYTES).unwrap();
    socket.bind(&SocketAddr::from((ip, 0)).into()).unwrap();
    let runtime = Arc::new(TokioRuntime);
    Endpoint::new(EndpointConfig::default(), server, socket.into(), runtime).unwrap()
}

/// Takes every stream of every connection, and confirms each message with a byte.
pub(super) fn serve(ip: Ipv4Addr) -> Server {
    let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap();
    let certificate = made.cert.der().clone();
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let mut config = ServerConfig::with_single_cert(vec![certificate.clone()], key.into()).unwrap();
    config.transport_config(transport(&Control::Cubic));
    let endpoint = endpoint(ip, Some(config));
    tokio::spawn({
        let endpoint = endpoint.clone();
        async move {
            while let Some(incoming) = endpoint.accept().await {
                tokio::spawn(read(incoming.await.unwrap()));
            }
        }
    });
    Server { addr: endpoint.local_addr().unwrap(), certificate, _endpoint: endpoint }
}

async fn read(connection: Connection) {
    while let Ok((mut back, mut stream)) = connection.accept_bi().await {
        let mut unread = MESSAGE_BYTES;
        while let Ok(Some(chunk)) = stream.read_chunk(unread, true).await {
            unread -= chunk.bytes.len();
            if unread == 0 {
                back.write_all(&[1]).await.unwrap();
                unread = MESSAGE_BYTES;
            }
        }
    }
}

pub(super) async fn connect(ip: Ipv4Addr, server: &Server, control: Control) -> Connection {
    let mut roots = RootCertStore::empty();
    roots.add(server.certificate.clone()).unwrap();
    let mut config = ClientConfig::with_root_certificates(Arc::new(roots)).unwrap();
    config.transport_config(transport(&control));
    endpoint(ip, None).connect_with(config, server.addr, NAME).unwrap().await.unwrap()
}

/// Sends messages of [`MESSAGE_BYTES`] on one stream, with eight under way; MB/s.
pub(super) async fn transfer(connection: &Connection, time: Duration) -> f64 {
    let (mut stream, mut back) = connection.open_bi().await.unwrap();
    let message = bytes::Bytes::from(vec![7; MESSAGE_BYTES]);
    let start = Instant::now();
    let mut sent = 0u64;
    let mut confirmed = 0u64;
    while start.elapsed() < time || confirmed < sent {
        if sent < confirmed + 8 && start.elapsed() < time {
            stream.write_chunk(message.clone()).await.unwrap();
            sent += 1;
        } else {
            back.read_exact(&mut [0]).await.unwrap();
            confirmed += 1;
        }
    }
    stream.finish().unwrap();
    (sent * MESSAGE_BYTES as u64) as f64 / start.elapsed().as_secs_f64() / 1e6
}
