//! Serves HTTP on accepted connections.
//!
//! Invariants:
//! - Each request has its [`Client`] in its extensions.
//! - An unauthenticated client is charged for each request and each response, even if it does not read the
//!   response.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes};
use axum::response::IntoResponse;
use axum::{BoxError, Router};
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper::{Request, Response, StatusCode, Version};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::io::InspectReader;

use crate::acceptor::Acceptor;
use crate::client::{Client, OpenRequest};
use crate::connection::Connection;
use crate::frames::Frames;
use crate::limits::{CONNECTION_IDLE_TIMEOUT, MAX_HTTP_HEAD_BYTES, UNAUTHENTICATED_REQUEST_BYTES};
use crate::stop::Stop;

/// The charge for a header beside its name and value.
const HEADER_BYTES: usize = 256;
/// The charge for an answer of unknown length: the write buffer, and the part that waits for it.
const STREAM_BYTES: usize = 2 * MAX_HTTP_HEAD_BYTES;

type ResponseFuture = Pin<Box<dyn Future<Output = Response<Body>> + Send>>;
type Handler = dyn Fn(Request<Incoming>) -> ResponseFuture + Send + Sync;

/// The protocols of a listener.
enum Protocols {
    /// HTTP/1.1, whose handlers may take a connection over. With upgrades, [`Builder`] would accept HTTP/2 too.
    Upgradable(http1::Builder),
    /// The listener's own settings.
    Custom(Box<Builder<TokioExecutor>>),
}

/// Serves routes over HTTP/1.1 until `stop` is requested, then finishes open requests and returns. Guard the
/// routes against web pages of other sites: [`Hosts::guard`](crate::Hosts::guard).
///
/// An upgraded connection, such as a WebSocket, keeps its slot and its limits, and ends when the listener
/// closes.
pub async fn serve_http(acceptor: Acceptor, routes: Router, stop: Stop) {
    let service = TowerToHyperService::new(routes);
    let handler = Arc::new(move |request| -> ResponseFuture {
        let answer = service.call(request);
        Box::pin(async move {
            let Ok(response) = answer.await;
            response
        })
    });
    let mut settings = http1::Builder::new();
    settings.timer(TokioTimer::new()).header_read_timeout(CONNECTION_IDLE_TIMEOUT);
    settings.max_buf_size(MAX_HTTP_HEAD_BYTES);
    serve_all(acceptor, Protocols::Upgradable(settings), handler, stop).await;
}

/// The usual settings of HTTP/1.1 and HTTP/2. A connection ends if the head of its next HTTP/1.1 request does
/// not arrive in time.
pub fn http_settings() -> Builder<TokioExecutor> {
    let mut settings = Builder::new(TokioExecutor::new());
    settings.http1().timer(TokioTimer::new()).header_read_timeout(CONNECTION_IDLE_TIMEOUT);
    settings.http1().max_buf_size(MAX_HTTP_HEAD_BYTES);
    settings.http2().timer(TokioTimer::new());
    settings
}

/// Like [`serve_http`], for a listener with its own settings and a function that answers all requests.
pub async fn serve_requests<F, B>(
    acceptor: Acceptor,
    settings: Builder<TokioExecutor>,
    answer: impl Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    stop: Stop,
) where
    F: Future<Output = Response<B>> + Send + 'static,
    B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    // Without these types, the server is compiled once for all listeners.
    let handler = Arc::new(move |request| -> ResponseFuture {
        let answer = answer(request);
        Box::pin(async move { answer.await.map(Body::new) })
    });
    serve_all(acceptor, Protocols::Custom(Box::new(settings)), handler, stop).await;
}

fn serve_all(
    mut acceptor: Acceptor,
    settings: Protocols,
    handler: Arc<Handler>,
    mut stop: Stop,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(async move {
        let settings = Arc::new(settings);
        let mut open = JoinSet::new();
        loop {
            tokio::select! {
                connection = acceptor.accept() => {
                    open.spawn(serve(connection, settings.clone(), handler.clone(), stop.clone()));
                }
                Some(_) = open.join_next() => {}
                () = stop.requested() => break,
            }
        }
        // New connections must not wait until open connections end.
        drop(acceptor);
        while open.join_next().await.is_some() {}
    })
}

/// Serves a connection until its client or the listener ends it.
async fn serve(
    connection: Connection,
    settings: Arc<Protocols>,
    handler: Arc<Handler>,
    mut stop: Stop,
) {
    let client = connection.client().clone();
    let spent = Arc::new(Notify::new());
    let Connection { stream, slot } = connection;
    let sender = client.clone();
    let mut frames = Frames::START;
    let stream = InspectReader::new(stream, move |received| {
        if !sender.is_known() {
            sender.charge(frames.charge(received));
        }
    });
    let service = service_fn(|request| {
        respond(request, &*handler, slot.0.clone(), slot.begin_request(), spent.clone())
    });
    // The two kinds of connections share no trait.
    macro_rules! drive {
        ($connection:expr) => {{
            let mut served = pin!($connection);
            tokio::select! {
                biased;
                () = spent.notified() => {}
                () = stop.requested() => {}
                ended = served.as_mut() => return ended.map_err(|error| error.to_string()),
            }
            served.as_mut().graceful_shutdown();
            served.await.map_err(|error| error.to_string())
        }};
    }
    let served = pin!(async {
        let stream = TokioIo::new(stream);
        match &*settings {
            Protocols::Upgradable(http1) => {
                drive!(http1.serve_connection(stream, service).with_upgrades())
            }
            Protocols::Custom(settings) => drive!(settings.serve_connection(stream, service)),
        }
    });
    if let Some(Err(error)) = client.run(served).await {
        let listener = client.listener().name;
        let peer = client.peer();
        tracing::debug!(listener, %peer, error, "a connection ended");
    }
}

/// Answers a request. `spent` hears if the connection is to end afterwards.
fn respond(
    mut request: Request<Incoming>,
    handler: &Handler,
    client: Client,
    open: OpenRequest,
    spent: Arc<Notify>,
) -> impl Future<Output = Result<Response<OpenBody>, Infallible>> + use<> {
    if !client.is_known() {
        let headers = request.headers().iter();
        let headers = headers.map(|(name, value)| name.as_str().len() + value.len() + HEADER_BYTES);
        let path = request.uri().path_and_query().map_or(0, |path| path.as_str().len());
        client.charge(UNAUTHENTICATED_REQUEST_BYTES + path + headers.sum::<usize>());
    }
    let is_http1 = request.version() < Version::HTTP_2;
    request.extensions_mut().insert(client.clone());
    let mut answer = handler(request);
    async move {
        // An HTTP/2 request has a task of its own, which needs permits like its connection.
        let mut response = if is_http1 || client.is_known() {
            answer.await
        } else {
            client
                .run(answer.as_mut())
                .await
                .unwrap_or_else(|| StatusCode::SERVICE_UNAVAILABLE.into_response())
        };
        if !client.is_known() {
            let len = response.body().size_hint().exact();
            client.charge(len.and_then(|len| len.try_into().ok()).unwrap_or(STREAM_BYTES));
        }
        if client.is_spent() {
            spent.notify_one();
            if is_http1 {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
        }
        Ok(response.map(|body| OpenBody { body, _open: open }))
    }
}

/// A body whose request counts as open until the body is sent.
struct OpenBody {
    body: Body,
    _open: OpenRequest,
}

impl HttpBody for OpenBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
