//! The handshake and the frames of a WebSocket server (RFC 6455), without extensions.
//!
//! Callers read a payload in pieces, so that they can charge for it as it arrives. Libraries allocate for the
//! announced length and keep that buffer, so each connection could hold the largest message.

use std::io;

use axum::http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use data_encoding::BASE64;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::io::{AsyncRead, AsyncReadExt};

const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The bit of a frame's second byte.
const MASKED: u8 = 0x80;

/// The bit of a frame's first byte that ends a message.
pub const FINAL: u8 = 0x80;
/// The opcode of a frame that continues a message.
pub const CONTINUATION: u8 = 0;
/// The opcode of a frame that begins a text message.
pub const TEXT: u8 = 1;
/// The opcode of a frame that begins a binary message.
pub const BINARY: u8 = 2;
/// The first byte of a frame that closes the connection.
pub const CLOSE: u8 = FINAL | 8;
/// The first byte of a ping.
pub const PING: u8 = FINAL | 9;
/// The first byte of the answer to a ping.
pub const PONG: u8 = FINAL | 10;
/// The longest payload of these three frames.
pub const CONTROL_BYTES: u64 = 125;

/// The answer to a client's handshake; `None` if the request is no handshake.
pub fn accept(headers: &HeaderMap) -> Option<Response> {
    let has = |name, value: &[u8]| {
        headers.get(name).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(value))
    };
    let key = headers
        .get(SEC_WEBSOCKET_KEY)
        .filter(|_| has(UPGRADE, b"websocket") && has(SEC_WEBSOCKET_VERSION, b"13"))?;
    let proof = BASE64
        .encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), KEY_SUFFIX].concat()).as_ref());
    let headers = [(CONNECTION, "upgrade"), (UPGRADE, "websocket"), (SEC_WEBSOCKET_ACCEPT, &proof)];
    Some((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

/// Reads the first byte of a frame, its length and its mask.
pub async fn read_head(input: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, u64, Option<u32>)> {
    let [first, second] = input.read_u16().await?.to_be_bytes();
    let len = match second & !MASKED {
        126 => input.read_u16().await?.into(),
        127 => input.read_u64().await?,
        short => short.into(),
    };
    let mask = if second & MASKED == 0 { None } else { Some(input.read_u32().await?) };
    Ok((first, len, mask))
}

/// Appends `len` bytes of a payload to `out`. Each piece but the last must have a multiple of four bytes.
pub async fn read_payload(
    input: &mut (impl AsyncRead + Unpin),
    len: u64,
    mask: u32,
    out: &mut Vec<u8>,
) -> io::Result<()> {
    let start = out.len();
    let mask = mask.to_be_bytes();
    out.resize(start + len as usize, 0);
    input.read_exact(&mut out[start..]).await?;
    out[start..].iter_mut().enumerate().for_each(|(index, byte)| *byte ^= mask[index % 4]);
    Ok(())
}

/// The head of a server's frame with a payload of `len` bytes.
pub fn head(first: u8, len: usize) -> Vec<u8> {
    match len {
        ..126 => vec![first, len as u8],
        126..0x1_0000 => [[first, 126], (len as u16).to_be_bytes()].concat(),
        _ => [&[first, 127][..], &(len as u64).to_be_bytes()].concat(),
    }
}
