//! Builds the HTTP responses of the etcd API: one message, an error, or a stream of messages.
//!
//! gRPC sends the status after the last message, in trailers. The JSON gateway uses the HTTP status. A stream
//! that fails ends with a line that contains the error.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::convert::Infallible;

use bytes::{BufMut, Bytes, BytesMut};
use hyper::body::{Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{HeaderMap, Response, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::JoinHandle;

use crate::status::{Code, Status};
use crate::wire::{Format, Message};

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
const GRPC_MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// The body of an answer.
pub(crate) enum Body {
    /// A complete answer, with the memory permits that it holds.
    Whole {
        data: Option<Bytes>,
        trailers: Option<HeaderMap>,
        _memory_permit: Option<OwnedSemaphorePermit>,
    },
    /// Parts from a task. The task ends with the body.
    Stream { format: Format, parts: mpsc::Receiver<Result<Bytes, Status>>, task: JoinHandle<()> },
    /// A stream after its end.
    Ended,
}

impl Drop for Body {
    fn drop(&mut self) {
        if let Self::Stream { task, .. } = self {
            task.abort();
        }
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let (last, format) = match &mut *self {
            Self::Whole { data, trailers, .. } => {
                let data = data.take().map(Frame::data);
                let next = data.or_else(|| trailers.take().map(Frame::trailers));
                return Poll::Ready(next.map(Ok));
            }
            Self::Ended => return Poll::Ready(None),
            Self::Stream { format, parts, .. } => match ready!(parts.poll_recv(cx)) {
                Some(Ok(part)) => return Poll::Ready(Some(Ok(Frame::data(part)))),
                Some(Err(status)) => (Some(status), *format),
                None => (None, *format),
            },
        };
        *self = Self::Ended;
        Poll::Ready(match (format, last) {
            (Format::Grpc, last) => Some(Ok(Frame::trailers(trailers(last.as_ref())))),
            (Format::Json, Some(status)) => Some(Ok(Frame::data(last_line(&status)))),
            (Format::Json, None) => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Whole { data, trailers, .. } => data.is_none() && trailers.is_none(),
            Self::Stream { .. } => false,
            Self::Ended => true,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole { data, trailers: None, .. } => {
                SizeHint::with_exact(data.as_ref().map_or(0, |data| data.len() as u64))
            }
            // HTTP/1.1 has no other way to send trailers or parts.
            _ => SizeHint::default(),
        }
    }
}

/// The status of a call in gRPC.
fn trailers(error: Option<&Status>) -> HeaderMap {
    let mut all = HeaderMap::with_capacity(2);
    all.insert(GRPC_STATUS, HeaderValue::from(error.map_or(Code::Ok, |status| status.code) as u16));
    let message = error.and_then(|status| HeaderValue::try_from(escape(&status.message)).ok());
    if let Some(message) = message {
        all.insert(GRPC_MESSAGE, message);
    }
    all
}

/// Escapes everything but printable ASCII, as gRPC asks.
fn escape(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The error of a JSON call.
#[derive(Serialize)]
struct Refusal<'s> {
    error: &'s str,
    message: &'s str,
    code: i32,
}

/// The error at the end of a stream in JSON.
#[derive(Serialize)]
struct StreamRefusal<'s> {
    grpc_code: i32,
    http_code: u16,
    message: &'s str,
    http_status: &'static str,
}

fn http_status(status: &Status) -> StatusCode {
    StatusCode::from_u16(status.code.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn last_line(status: &Status) -> Bytes {
    let http = http_status(status);
    let error = StreamRefusal {
        grpc_code: status.code as i32,
        http_code: http.as_u16(),
        message: &status.message,
        http_status: http.canonical_reason().unwrap_or_default(),
    };
    format!("{}\n", serde_json::json!({ "error": error })).into()
}

fn response(kind: HeaderValue, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

/// An answer in one piece. `memory_permit` are the memory permits that it holds.
pub(crate) fn whole(
    format: Format,
    answer: Result<Bytes, Status>,
    memory_permit: Option<OwnedSemaphorePermit>,
) -> Response<Body> {
    match (format, answer) {
        (Format::Grpc, Ok(data)) => {
            let body = Body::Whole {
                data: Some(data),
                trailers: Some(trailers(None)),
                _memory_permit: memory_permit,
            };
            response(GRPC, body)
        }
        (Format::Grpc, Err(status)) => {
            let body = Body::Whole { data: None, trailers: None, _memory_permit: None };
            let mut response = response(GRPC, body);
            response.headers_mut().extend(trailers(Some(&status)));
            response
        }
        (Format::Json, Ok(data)) => response(
            JSON,
            Body::Whole { data: Some(data), trailers: None, _memory_permit: memory_permit },
        ),
        (Format::Json, Err(status)) => {
            let message = &*status.message;
            let code = status.code as i32;
            let text = serde_json::to_vec(&Refusal { error: message, code, message });
            let data = text.ok().map(Bytes::from);
            let mut response =
                response(JSON, Body::Whole { data, trailers: None, _memory_permit: None });
            *response.status_mut() = http_status(&status);
            response
        }
    }
}

/// A page outside the API.
pub(crate) fn page(status: StatusCode, text: impl Into<Bytes>) -> Response<Body> {
    let data = Some(text.into());
    let is_json = data.as_ref().is_some_and(|text| text.starts_with(b"{"));
    let kind = if is_json { JSON } else { TEXT };
    let mut response = response(kind, Body::Whole { data, trailers: None, _memory_permit: None });
    *response.status_mut() = status;
    response
}

/// Sends the answers of a stream.
pub(crate) struct ResponseSender {
    format: Format,
    parts: mpsc::Sender<Result<Bytes, Status>>,
}

/// The client has disconnected.
pub(crate) struct Disconnected;

impl ResponseSender {
    /// Sends a message once there is space for it.
    pub(crate) async fn send(&self, message: &impl Message) -> Result<(), Disconnected> {
        let part = self.format.write(message).map(|part| match self.format {
            Format::Grpc => part,
            Format::Json => {
                let mut line = BytesMut::with_capacity(part.len() + 12);
                line.put_slice(b"{\"result\":");
                line.put_slice(&part);
                line.put_slice(b"}\n");
                line.freeze()
            }
        });
        self.parts.send(part).await.map_err(|_| Disconnected)
    }

    /// Sends a part of a message once there is space for it.
    pub(crate) async fn send_part(&self, part: Bytes) -> Result<(), Disconnected> {
        self.parts.send(Ok(part)).await.map_err(|_| Disconnected)
    }

    /// Ends the stream with an error.
    pub(crate) async fn fail(&self, status: Status) {
        // A client that is gone needs no error.
        let _ = self.parts.send(Err(status)).await;
    }
}

/// An answer whose parts `serve` sends.
pub(crate) fn stream<F>(format: Format, serve: impl FnOnce(ResponseSender) -> F) -> Response<Body>
where
    F: Future<Output = ()> + Send + 'static,
{
    // One message waits while the one before it is sent.
    let (sender, parts) = mpsc::channel(1);
    let task = net_task::spawn(serve(ResponseSender { format, parts: sender }));
    let kind = if format == Format::Grpc { GRPC } else { JSON };
    response(kind, Body::Stream { format, parts, task })
}
