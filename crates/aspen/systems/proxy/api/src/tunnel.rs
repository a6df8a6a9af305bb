//! Carries a TCP connection over a call of the mesh. An empty message ends a direction.

use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use net_node::{RpcError, RpcSender, RpcStream};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};

use crate::limits::{HALF_OPEN_IDLE, TUNNEL_READ_BYTES};

/// Silence of a TCP peer after which the system asks whether it is still there.
const KEEPALIVE: Duration = Duration::from_secs(60);

/// What both directions know of each other.
#[derive(Default)]
struct Progress {
    messages: AtomicU64,
    ended: AtomicUsize,
}

fn of_call(error: RpcError) -> io::Error {
    io::Error::other(error.to_string())
}

/// Copies both directions until both have ended or one has failed.
#[net_task::boxed]
pub async fn carry(
    mut connection: TcpStream,
    out: &mut RpcSender<Bytes>,
    into: &mut RpcStream<Bytes>,
) -> io::Result<()> {
    connection.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 6);
    SockRef::from(&connection).set_tcp_keepalive(&keepalive)?;
    let carried = copy(&mut connection, out, into).await;
    if carried.is_err() {
        // Closing the connection in the usual way would make a part look like the whole.
        SockRef::from(&connection).set_linger(Some(Duration::ZERO))?;
    }
    carried
}

async fn copy(
    connection: &mut TcpStream,
    out: &mut RpcSender<Bytes>,
    into: &mut RpcStream<Bytes>,
) -> io::Result<()> {
    let (from_tcp, to_tcp) = connection.split();
    let progress = Progress::default();
    let copied = async {
        tokio::try_join!(send(from_tcp, out, &progress), receive(to_tcp, into, &progress))
    };
    tokio::select! {
        copied = copied => copied.map(drop),
        () = half_open_for_long(&progress) => {
            let text = "one direction has ended, and the other is silent";
            Err(io::Error::new(io::ErrorKind::TimedOut, text))
        }
    }
}

async fn send(
    mut from: ReadHalf<'_>,
    out: &mut RpcSender<Bytes>,
    progress: &Progress,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    loop {
        buffer.reserve(TUNNEL_READ_BYTES);
        let is_end = from.read_buf(&mut buffer).await? == 0;
        out.send(&buffer.split().freeze()).await.map_err(of_call)?;
        progress.messages.fetch_add(1, Ordering::Relaxed);
        if is_end {
            progress.ended.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }
    }
}

async fn receive(
    mut to: WriteHalf<'_>,
    from: &mut RpcStream<Bytes>,
    progress: &Progress,
) -> io::Result<()> {
    loop {
        let Some(message) = from.next().await else {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the other end is gone"));
        };
        let message = message.map_err(of_call)?;
        progress.messages.fetch_add(1, Ordering::Relaxed);
        if message.is_empty() {
            progress.ended.fetch_add(1, Ordering::Relaxed);
            return to.shutdown().await;
        }
        to.write_all(&message).await?;
    }
}

/// Returns once one direction has ended and nothing has come by the other one for long.
async fn half_open_for_long(progress: &Progress) {
    let mut seen = 0;
    loop {
        tokio::time::sleep(HALF_OPEN_IDLE).await;
        let messages = progress.messages.load(Ordering::Relaxed);
        if progress.ended.load(Ordering::Relaxed) > 0 && messages == seen {
            return;
        }
        seen = messages;
    }
}
