//! The path `/nats` of the HTTP port: the same protocol inside a WebSocket. Frames mean nothing to it, so their
//! payloads form one stream of bytes.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::invalid;
use aspen_listener::websocket::{
    self, BINARY, CLOSE, CONTINUATION, CONTROL_BYTES, FINAL, PING, PONG, TEXT,
};
use aspen_listener::{PageOrigin, Refusal, Web};
use aspen_part::TokenPolicy;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use hyper_util::rt::TokioIo;
use net_listener::Client;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::connection::{self, Peer};
use crate::limits::CONNECT_TIMEOUT;
use crate::server::Server;

pub(crate) const PATH: &str = "/nats";
/// Bytes that are read or sent at once. A multiple of the length of a mask.
const PIECE_BYTES: usize = 16 << 10;
/// Time in which one side of a connection follows the other side's end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const NORMAL_CLOSURE: u16 = 1000;

pub(crate) fn page(server: Arc<Server>) -> Web {
    let open = move |Extension(client), request| open(server.clone(), client, request);
    Web::new(PATH, Router::new().route("/", get(open))).open_to_sites()
}

fn is_on_this_machine(PageOrigin(origin): &PageOrigin) -> bool {
    let origin = Uri::try_from(origin.as_bytes()).unwrap_or_default();
    matches!(origin.host(), Some("localhost" | "127.0.0.1" | "[::1]"))
}

async fn open(server: Arc<Server>, client: Client, request: Request) -> Result<Response, Refusal> {
    let response = websocket::accept(request.headers())
        .ok_or_else(|| invalid("this address is a WebSocket for NATS clients"))?;
    // Any site could otherwise use a cluster without tokens through the browser of its developer.
    let is_foreign = request.extensions().get().is_some_and(|origin| !is_on_this_machine(origin));
    let tokens = if is_foreign { TokenPolicy::Required } else { server.tokens };
    let peer =
        Peer { id: server.router.next_id(), client: client.clone(), tokens, is_websocket: true };
    let upgrade = hyper::upgrade::on(request);
    net_task::spawn(async move {
        if let Ok(socket) = upgrade.await {
            client.run(pin!(serve(server, peer, TokioIo::new(socket)))).await;
        }
    });
    Ok(response)
}

async fn serve(server: Arc<Server>, peer: Peer, socket: impl AsyncRead + AsyncWrite) {
    if timeout(CONNECT_TIMEOUT, server.ready.wait()).await.is_err() {
        return;
    }
    let (input, output) = tokio::io::split(socket);
    let (mut inner, outer) = tokio::io::duplex(PIECE_BYTES);
    let (from_server, mut to_server) = tokio::io::split(outer);
    let (pongs, pinged) = mpsc::channel(1);
    let served = async {
        if inner.write_all(&server.info(&peer)).await.is_ok() {
            connection::serve(server, peer, Box::new(inner)).await;
        }
    };
    let frames = async {
        let unpacked = async {
            let _ = unpack(BufReader::with_capacity(1 << 10, input), &mut to_server, pongs).await;
            let _ = to_server.shutdown().await;
        };
        tokio::join!(unpacked, pack(from_server, output, pinged))
    };
    let mut served = pin!(served);
    let mut frames = pin!(frames);
    tokio::select! {
        () = &mut served => drop(timeout(CLOSE_TIMEOUT, frames).await),
        _ = &mut frames => served.await,
    }
}

/// Passes the payloads of the client's frames on, until it closes.
async fn unpack(
    mut input: impl AsyncRead + Unpin,
    output: &mut (impl AsyncWrite + Unpin),
    pongs: mpsc::Sender<Vec<u8>>,
) -> io::Result<()> {
    loop {
        let (first, len, mask) = websocket::read_head(&mut input).await?;
        let mask = mask.ok_or(io::ErrorKind::InvalidData)?;
        let is_data = matches!(first & !FINAL, CONTINUATION | TEXT | BINARY);
        if !is_data && (!matches!(first, PING | PONG) || len > CONTROL_BYTES) {
            return Ok(());
        }
        let mut piece = Vec::new();
        for start in (0..len).step_by(PIECE_BYTES) {
            piece.clear();
            websocket::read_payload(
                &mut input,
                (len - start).min(PIECE_BYTES as u64),
                mask,
                &mut piece,
            )
            .await?;
            if is_data {
                output.write_all(&piece).await?;
            }
        }
        if first == PING {
            // One answer is enough for several pings.
            let _ = pongs.try_send(piece);
        }
    }
}

/// Sends the server's bytes as frames, and closes after the last.
async fn pack(
    mut input: impl AsyncRead + Unpin,
    mut output: impl AsyncWrite + Unpin,
    mut pinged: mpsc::Receiver<Vec<u8>>,
) -> io::Result<()> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    loop {
        piece.clear();
        let (first, payload) = tokio::select! {
            count = input.read_buf(&mut piece) => match count? {
                0 => (CLOSE, NORMAL_CLOSURE.to_be_bytes().to_vec()),
                _ => (FINAL | BINARY, piece.clone()),
            },
            Some(payload) = pinged.recv() => (PONG, payload),
        };
        output.write_all(&[websocket::head(first, payload.len()), payload].concat()).await?;
        output.flush().await?;
        if first == CLOSE {
            return output.shutdown().await;
        }
    }
}

/// Parses the frames of a client's WebSocket, for fuzzing: no input may panic.
pub async fn decode_frames(bytes: &[u8]) {
    let _ = unpack(bytes, &mut tokio::io::sink(), mpsc::channel(1).0).await;
}
