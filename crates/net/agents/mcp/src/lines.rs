//! A transport for newline-delimited JSON-RPC over a pair of streams. It works around two gaps in rmcp.
//!
//! rmcp ignores a line that is not JSON, so the client would wait forever. Before the first other request, it
//! also answers `ping` in revision 2026-07-28, which does not have that method.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::io;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rmcp::model::{
    ClientJsonRpcMessage, ClientRequest, GetMeta, PingRequestMethod, ProtocolVersion,
    ServerJsonRpcMessage,
};
use rmcp::transport::Transport;
use rmcp::transport::async_rw::{AsyncRwTransport, DEFAULT_MAX_LINE_LENGTH};
use rmcp::{ErrorData, RoleServer};
use serde::de::IgnoredAny;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;

/// Maximum number of lines without JSON that wait for their answer; further ones get none.
const MAX_MALFORMED: usize = 16;
/// Bytes that are kept for the next line.
const KEPT_BYTES: usize = 64 << 10;

/// A transport with one message in each line.
pub(crate) struct Lines<R: AsyncRead + Unpin, W: AsyncWrite> {
    messages: AsyncRwTransport<RoleServer, Checked<R>, W>,
    malformed: mpsc::Receiver<()>,
    /// An answer on its way: `receive` may be dropped before it is sent.
    answer: Option<BoxFuture<'static, io::Result<()>>>,
}

impl<R, W> Lines<R, W>
where
    R: AsyncRead + Send + Unpin,
    W: AsyncWrite + Send + Unpin + 'static,
{
    pub(crate) fn new(reader: R, writer: W) -> Self {
        let (tell, malformed) = mpsc::channel(MAX_MALFORMED);
        let reader = Checked { stream: reader, line: Vec::new(), is_too_long: false, tell };
        Self { messages: AsyncRwTransport::new_server(reader, writer), malformed, answer: None }
    }
}

impl<R, W> Transport<RoleServer> for Lines<R, W>
where
    R: AsyncRead + Send + Unpin,
    W: AsyncWrite + Send + Unpin + 'static,
{
    type Error = io::Error;

    fn send(
        &mut self,
        message: ServerJsonRpcMessage,
    ) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.messages.send(message)
    }

    async fn receive(&mut self) -> Option<ClientJsonRpcMessage> {
        loop {
            if let Some(answer) = &mut self.answer {
                let sent = answer.await;
                self.answer = None;
                sent.ok()?;
            }
            let malformed = || (ErrorData::parse_error("the line is not JSON", None), None);
            let (error, id) = tokio::select! {
                Some(()) = self.malformed.recv() => malformed(),
                message = self.messages.receive() => match message {
                    Some(ClientJsonRpcMessage::Request(ping)) if is_unknown_ping(&ping.request) => {
                        (ErrorData::method_not_found::<PingRequestMethod>(), Some(ping.id))
                    }
                    None if self.malformed.try_recv().is_ok() => malformed(),
                    message => return message,
                },
            };
            self.answer = Some(self.messages.send(ServerJsonRpcMessage::error(error, id)).boxed());
        }
    }

    async fn close(&mut self) -> io::Result<()> {
        self.messages.close().await
    }
}

fn is_unknown_ping(request: &ClientRequest) -> bool {
    let version = request.get_meta().protocol_version();
    matches!(request, ClientRequest::PingRequest(_))
        && version.is_some_and(|version| version >= ProtocolVersion::V_2026_07_28)
}

/// Passes on what a client sends, and tells of each line that is not JSON.
struct Checked<S> {
    stream: S,
    /// The present line until now, unless rmcp refuses it for its length.
    line: Vec<u8>,
    is_too_long: bool,
    tell: mpsc::Sender<()>,
}

impl<S> Checked<S> {
    /// A part of a line, or its end.
    fn check(&mut self, part: &[u8]) {
        self.is_too_long |= self.line.len() + part.len() > DEFAULT_MAX_LINE_LENGTH;
        if !self.is_too_long {
            self.line.extend_from_slice(part);
        }
        if part.ends_with(b"\n") {
            if !self.is_too_long && !is_json(&self.line) {
                // With many of them on their way, one answer more says nothing new.
                let _ = self.tell.try_send(());
            }
            self.is_too_long = false;
            self.line.clear();
            self.line.shrink_to(KEPT_BYTES);
        }
    }
}

/// Whether a line is JSON or blank.
fn is_json(line: &[u8]) -> bool {
    let text = str::from_utf8(line).map(|text| text.trim_start_matches('\u{feff}').trim());
    text.is_ok_and(|text| text.is_empty() || serde_json::from_str::<IgnoredAny>(text).is_ok())
}

impl<S: AsyncRead + Unpin> AsyncRead for Checked<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        buffer.filled()[before..]
            .split_inclusive(|byte| *byte == b'\n')
            .for_each(|part| self.check(part));
        Poll::Ready(Ok(()))
    }
}
