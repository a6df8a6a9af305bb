//! The messages before a login: "Start-up" and "Canceling Requests in Progress" in PostgreSQL's manual.
//!
//! Invariant: nothing is read ahead, so no plain byte is taken for an encrypted one (CVE-2021-23214).

use std::io;
use std::sync::{Arc, Weak};

use aspen_listener::Credentials;
use bytes::{Buf, Bytes};
use net_listener::{Encrypt, Handshake, Stream};
use net_query::wire::{ErrorKind, QueryError};
use net_types::lock;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::Cancels;
use crate::limits::MAX_LOGIN_BYTES;

const CANCEL_REQUEST: u32 = 80_877_102;
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
const CLEARTEXT_PASSWORD: &[u8] = b"R\0\0\0\x08\0\0\0\x03";

/// Begins TLS after the client's request for it, and refuses clients without it.
pub(super) struct StartTls(pub(super) Arc<dyn Encrypt>, pub(super) Cancels);

impl Encrypt for StartTls {
    fn handshake(&self, mut stream: Box<dyn Stream>) -> Handshake {
        let tls = self.0.clone();
        let cancels = self.1.clone();
        Box::pin(async move {
            if read_first(&mut stream, &cancels).await?.is_some() {
                let text = "this port needs TLS: connect with sslmode=verify-full";
                return refuse(&mut stream, &ErrorKind::Denied.error(text)).await;
            }
            send(&mut stream, b"S").await?;
            tls.handshake(stream).await
        })
    }
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Reads a message with its length. Its memory grows only with the bytes that arrive.
async fn read_message(stream: &mut impl Stream) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    let mut message = length.to_be_bytes().to_vec();
    if (5..=MAX_LOGIN_BYTES).contains(&(length as usize)) {
        stream.take(u64::from(length) - 4).read_to_end(&mut message).await?;
    }
    (message.len() == length as usize).then_some(message).ok_or(io::ErrorKind::InvalidData.into())
}

/// The startup message, or `None` for a request for TLS. A cancellation ends its connection with an error.
async fn read_first(stream: &mut impl Stream, cancels: &Cancels) -> io::Result<Option<Vec<u8>>> {
    for _ in 0..2 {
        let message = read_message(stream).await?;
        let mut body = &message[4..];
        match body.try_get_u32()? {
            SSL_REQUEST => return Ok(None),
            GSS_REQUEST => send(stream, b"N").await?,
            CANCEL_REQUEST => {
                let key = (body.try_get_i32()?, body.try_get_i32()?);
                lock(cancels)
                    .get(&key)
                    .and_then(Weak::upgrade)
                    .inspect(|cancel| cancel.notify_one());
                stream.shutdown().await?;
                break;
            }
            version if version >> 16 == 3 => return Ok(Some(message)),
            _ => {
                return refuse(
                    stream,
                    &ErrorKind::Unsupported.error("use version 3 of the protocol"),
                )
                .await;
            }
        }
    }
    Err(io::ErrorKind::ConnectionAborted.into())
}

/// The startup message, on a connection that has all the encryption that it will get.
pub(super) async fn read_startup(
    stream: &mut impl Stream,
    cancels: &Cancels,
) -> io::Result<Vec<u8>> {
    if let Some(startup) = read_first(stream, cancels).await? {
        return Ok(startup);
    }
    send(stream, b"N").await?;
    read_first(stream, cancels).await?.ok_or(io::ErrorKind::InvalidData.into())
}

/// The record of the token in the client's password, if that is a token.
pub(super) async fn ask_password(stream: &mut impl Stream) -> io::Result<Option<Bytes>> {
    send(stream, CLEARTEXT_PASSWORD).await?;
    let kind = stream.read_u8().await?;
    let message = read_message(stream).await?;
    let password = str::from_utf8(&message[4..]).ok().filter(|_| kind == b'p');
    Ok(password
        .and_then(|text| text.strip_suffix('\0')?.parse::<Credentials>().ok()?.token().cloned()))
}

/// Tells a client why its connection ends, and fails.
pub(super) async fn refuse<T>(
    stream: &mut (impl AsyncWrite + Unpin),
    error: &QueryError,
) -> io::Result<T> {
    let fields = format!(
        "SFATAL\0VFATAL\0C{}\0M{}\0\0",
        error.kind.sqlstate(),
        error.message.replace('\0', " ")
    );
    send(
        stream,
        &[&b"E"[..], &(fields.len() as u32 + 4).to_be_bytes(), fields.as_bytes()].concat(),
    )
    .await?;
    stream.shutdown().await?;
    Err(io::Error::other(error.clone()))
}

/// Parses what a client may send before its login, for fuzzing: no input may panic.
pub async fn decode_anything(bytes: &[u8]) {
    let mut stream = tokio::io::join(bytes, tokio::io::sink());
    if read_startup(&mut stream, &Cancels::default()).await.is_ok() {
        let _ = ask_password(&mut stream).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STARTUP: &[u8] = b"\0\0\0\x09\0\x03\0\0\0";

    async fn greet(bytes: &[u8]) -> (Option<Vec<u8>>, Vec<u8>) {
        let mut stream = tokio::io::join(bytes, Vec::new());
        (read_startup(&mut stream, &Cancels::default()).await.ok(), stream.into_inner().1)
    }

    #[tokio::test]
    async fn requests_for_encryption_are_declined_once_and_damage_is_an_error() {
        let [gss, ssl] =
            [GSS_REQUEST, SSL_REQUEST].map(|code| [8, code].map(u32::to_be_bytes).concat());
        assert_eq!(
            greet(&[&gss, &ssl, STARTUP].concat()).await,
            (Some(STARTUP.into()), b"NN".into())
        );
        let repeated = [&ssl, &ssl, STARTUP].concat();
        for damaged in
            [&repeated[..], &STARTUP[..8], b"GET / HTTP/1.1\r\n", b"\0\0\0\x04", b"\0\0\0\0"]
        {
            assert_eq!(greet(damaged).await.0, None);
        }
    }
}
