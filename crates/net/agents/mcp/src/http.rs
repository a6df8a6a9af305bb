//! MCP over HTTP, for clients on this machine.
//!
//! A reply is plain JSON if it is ready soon, because some clients reject large server-sent events.
//!
//! Invariants:
//! - Each request needs an expected `Host`, no foreign `Origin`, and the token. So web pages and programs of
//!   other users get nothing.
//! - Only `/health` (the server runs) and `/ready` (its tools are available) need no token.

use core::sync::atomic::Ordering::Relaxed;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, BodyDataStream, Bytes, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, ORIGIN, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, request::Parts};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use futures_util::future::{join, join_all};
use futures_util::stream::iter;
use net_listener::{
    Acceptor, Listener, ListenerConfig, ListenerLimits, Listeners, Stop, serve_http,
};
use rmcp::model::{ErrorCode, ProtocolVersion};
use rmcp::transport::StreamableHttpServerConfig;
use rmcp::transport::streamable_http_server::StreamableHttpService;
use rmcp::transport::streamable_http_server::session::local::LocalSessionManager;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use subtle::ConstantTimeEq;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::McpServer;
use crate::limits::{
    MAX_MCP_BATCH, MAX_MCP_CONNECTIONS, MAX_MCP_REQUEST_BYTES, MAX_MCP_SESSIONS, MCP_DRAIN_TIMEOUT,
    MCP_JSON_WAIT, MCP_RESUME_TIME, MCP_SESSION_IDLE,
};
use crate::service::Client;

/// Where requests without a session name their revision, in `_meta`.
const REVISION: &str = "io.modelcontextprotocol/protocolVersion";

/// Where HTTP is served, and to whom.
#[derive(Clone, Debug)]
pub struct HttpOptions {
    /// Port on 127.0.0.1, or 0 for any.
    pub port: u16,
    /// What clients send as `Authorization: Bearer`: a client that has it may call all tools.
    pub token: String,
    /// Names with which a proxy on this machine passes requests on, each with its port if that is not the
    /// scheme's.
    pub hosts: Vec<String>,
    /// Whether the source of the tools is available, if that can change. `/ready` fails while it is not.
    pub is_ready: Option<watch::Receiver<bool>>,
}

/// An open port. Dropping it closes it.
pub struct HttpListener {
    listeners: Listeners,
    addr: SocketAddr,
}

/// What serves the port.
struct McpListener {
    server: McpServer,
    options: HttpOptions,
}

struct Shared {
    server: McpServer,
    service: StreamableHttpService<Client, LocalSessionManager>,
    sessions: Arc<LocalSessionManager>,
    /// Values of `Host` that are taken.
    hosts: Vec<String>,
    token: String,
    is_ready: Option<watch::Receiver<bool>>,
}

impl McpServer {
    /// Opens a port for clients on this machine, and serves them.
    ///
    /// # Errors
    ///
    /// If the port is in use, or the token is empty.
    #[net_task::boxed]
    pub async fn http(&self, options: HttpOptions) -> io::Result<HttpListener> {
        if options.token.is_empty() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the token is empty"));
        }
        self.shared.tool_list().await;
        // Calls are silent for as long as they take.
        let limits = ListenerLimits { connections: MAX_MCP_CONNECTIONS, idle: None };
        let addr = (Ipv4Addr::LOCALHOST, options.port).into();
        let config = ListenerConfig { limits, ..ListenerConfig::new(addr) };
        let mut listeners = Listeners::new();
        let listener = McpListener { server: self.clone(), options };
        let addr = listeners.open(listener, config).await.map_err(|error| error.source)?;
        Ok(HttpListener { listeners, addr })
    }
}

impl HttpListener {
    /// What clients are given, such as `http://127.0.0.1:4000/mcp`.
    pub fn url(&self) -> String {
        format!("http://{}/mcp", self.addr)
    }

    /// Serves until `stop` is done, and then for up to a second, in which answers may end.
    pub async fn serve(self, stop: impl Future<Output = ()>) {
        stop.await;
        self.listeners.close(MCP_DRAIN_TIMEOUT).await;
    }
}

impl Listener for McpListener {
    const NAME: &'static str = "mcp";

    async fn serve(self, listener: Acceptor, stop: Stop) -> io::Result<()> {
        let state = Arc::new(Shared::new(self, listener.local_addr()?.port()));
        let streams = state.service.config.cancellation_token.clone();
        let mut ending = stop.clone();
        let end_streams = async {
            ending.requested().await;
            // They would last for as long as their clients.
            streams.cancel();
        };
        let routes = Router::new().fallback(answer).with_state(state);
        join(serve_http(listener, routes, stop), end_streams).await;
        Ok(())
    }
}

async fn answer(State(state): State<Arc<Shared>>, request: Request) -> Response {
    let path = request.uri().path();
    if matches!(path, "/health" | "/ready") && request.method() == Method::GET {
        let is_ready = state.is_ready.as_ref().is_none_or(|is_ready| *is_ready.borrow());
        return if path == "/health" || is_ready {
            "ok\n".into_response()
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, "the tools are out of reach\n").into_response()
        };
    }
    if let Some(refusal) = state.refusal(request.headers()) {
        state.server.shared.counts.foreign.fetch_add(1, Relaxed);
        return last(refusal);
    }
    request.extensions().get().inspect(|client: &&net_listener::Client| client.prove());
    if path != "/mcp" {
        return last(StatusCode::NOT_FOUND);
    }
    if request.method() != Method::POST {
        let is_end = request.method() == Method::DELETE;
        let mut response = state.service.handle(request).await.map(Body::new);
        // Clients of Python take 202 for a failure.
        if is_end && response.status() == StatusCode::ACCEPTED {
            *response.status_mut() = StatusCode::NO_CONTENT;
        }
        return response;
    }
    let (mut parts, body) = request.into_parts();
    let Ok(body) = to_bytes(body, MAX_MCP_REQUEST_BYTES).await else {
        return last(StatusCode::PAYLOAD_TOO_LARGE);
    };
    if body.trim_ascii_start().starts_with(b"[") {
        return state.answer_batch(parts, &body).await;
    }
    let has_session = parts.headers.contains_key("mcp-session-id");
    if !has_session && is_handshake(&body) {
        let message: Value = serde_json::from_slice(&body).unwrap_or_default();
        let revision = message["params"]["_meta"][REVISION].as_str();
        if revision.is_none_or(|revision| revision < ProtocolVersion::V_2026_07_28.as_str()) {
            // The body names the client's revision. The answer names a revision that the server supports.
            parts.headers.remove("mcp-protocol-version");
        } else if parts
            .headers
            .get("mcp-protocol-version")
            .is_some_and(|v| Some(v.as_bytes()) == revision.map(str::as_bytes))
        {
            // Revisions whose requests name them have no handshake.
            return refusal(
                StatusCode::NOT_FOUND,
                &message["id"],
                ErrorCode::METHOD_NOT_FOUND,
                "initialize",
            );
        }
    }
    // A request without a session may begin one.
    if !has_session && state.sessions.sessions.read().await.len() >= MAX_MCP_SESSIONS {
        state.server.shared.counts.sessions.fetch_add(1, Relaxed);
        return (StatusCode::SERVICE_UNAVAILABLE, "too many sessions\n").into_response();
    }
    let session = parts.headers.get("mcp-session-id").cloned();
    let request = Request::from_parts(parts, Body::from(body));
    let response = state.service.handle(request).await.map(Body::new);
    state.plain(session, response).await
}

/// An error of the protocol as the answer to one request.
fn refusal(status: StatusCode, id: &Value, code: ErrorCode, message: &str) -> Response {
    let error = json!({ "code": code.0, "message": message });
    let body = json!({ "jsonrpc": "2.0", "id": id, "error": error }).to_string();
    (status, [(CONTENT_TYPE, "application/json")], body).into_response()
}

/// An answer to a request whose body is not read. The connection ends with it, and the client is told: its next
/// request would be lost.
fn last(answer: impl IntoResponse) -> Response {
    ([(CONNECTION, "close")], answer).into_response()
}

impl Shared {
    fn new(McpListener { server, options }: McpListener, port: u16) -> Self {
        let mut hosts = options.hosts;
        hosts.extend(["127.0.0.1", "localhost"].map(|name| format!("{name}:{port}")));
        let mut sessions = LocalSessionManager::default();
        sessions.session_config.keep_alive = Some(MCP_SESSION_IDLE);
        sessions.session_config.completed_cache_ttl = MCP_RESUME_TIME;
        let sessions = Arc::new(sessions);
        let mut config = StreamableHttpServerConfig::default();
        // Who may ask is decided here, for all paths alike.
        config.allowed_hosts = Vec::new();
        config.json_response = true;
        config.max_request_body_bytes = MAX_MCP_REQUEST_BYTES;
        let clients = server.clone();
        let service = StreamableHttpService::new(
            move || Ok(Client::new(&clients)),
            Arc::clone(&sessions),
            config,
        );
        Self { server, service, sessions, hosts, token: options.token, is_ready: options.is_ready }
    }

    /// Nothing if a request comes from a program that has the token, and not through a web page: a page of
    /// another site sends its origin, and one whose name was made to point here sends that name as the host.
    fn refusal(&self, headers: &HeaderMap) -> Option<Response> {
        let text = |name| {
            let mut values = headers.get_all(name).iter();
            values.next().filter(|_| values.next().is_none())?.to_str().ok()
        };
        let is_host = |host: &str| self.hosts.iter().any(|known| known.eq_ignore_ascii_case(host));
        let is_origin = |origin: &str| {
            let host = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
            host.is_some_and(is_host)
        };
        let has_origin = headers.contains_key(ORIGIN);
        if !text(HOST).is_some_and(is_host) || (has_origin && !text(ORIGIN).is_some_and(is_origin))
        {
            return Some((StatusCode::FORBIDDEN, "not for this host or page\n").into_response());
        }
        let token = text(AUTHORIZATION).and_then(|value| value.split_once(' '));
        let has_token = token.is_some_and(|(scheme, token)| {
            let is_same = token.trim().as_bytes().ct_eq(self.token.as_bytes());
            scheme.eq_ignore_ascii_case("bearer") && bool::from(is_same)
        });
        let refusal = || {
            let text = "no valid token\n";
            (StatusCode::UNAUTHORIZED, [(WWW_AUTHENTICATE, "Bearer")], text).into_response()
        };
        (!has_token).then(refusal)
    }

    /// Answers several requests at once, which clients of revision 2025-03-26 may send.
    async fn answer_batch(&self, parts: Parts, body: &Bytes) -> Response {
        let refuse = |code, message| refusal(StatusCode::BAD_REQUEST, &Value::Null, code, message);
        let version = parts.headers.get("mcp-protocol-version");
        let has_session = parts.headers.contains_key("mcp-session-id");
        if version.is_some_and(|version| version != "2025-03-26") || !has_session {
            return refuse(ErrorCode::INVALID_REQUEST, "this revision has no batches");
        }
        let messages = match serde_json::from_slice::<Vec<Value>>(body) {
            Ok(messages) if (1..=MAX_MCP_BATCH).contains(&messages.len()) => messages,
            Ok(_) => return refuse(ErrorCode::INVALID_REQUEST, "a batch has 1 to 64 messages"),
            Err(_) => return refuse(ErrorCode::PARSE_ERROR, "the body is not JSON"),
        };
        let session = parts.headers.get("mcp-session-id");
        let answers = join_all(messages.into_iter().map(|message| {
            let request = Request::from_parts(parts.clone(), Body::from(message.to_string()));
            async { self.service.handle(request).await.map(Body::new) }
        }));
        let mut texts = Vec::new();
        for response in answers.await {
            if !response.status().is_success() {
                return response;
            }
            let mut stream = Events::of(response.into_body());
            while let Some(message) = stream.message().await {
                if is_answer(&message) {
                    texts.push(message);
                    self.forget(session, &stream);
                    break;
                }
            }
        }
        if texts.is_empty() {
            return StatusCode::ACCEPTED.into_response();
        }
        ([(CONTENT_TYPE, "application/json")], format!("[{}]", texts.join(","))).into_response()
    }

    /// Makes plain JSON of a stream of events whose first message is the answer and comes soon.
    async fn plain(&self, session: Option<HeaderValue>, response: Response) -> Response {
        let kind = response.headers().get(CONTENT_TYPE);
        if kind.is_none_or(|kind| kind != "text/event-stream") {
            return response;
        }
        let (mut parts, body) = response.into_parts();
        let mut events = Events::of(body);
        match timeout(MCP_JSON_WAIT, events.message()).await {
            Ok(Some(message)) if is_answer(&message) => {
                self.forget(session.as_ref(), &events);
                parts.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
                Response::from_parts(parts, Body::from(message))
            }
            // What was read so far comes first.
            Ok(_) | Err(_) => {
                let rest = iter([Ok(Bytes::from(events.seen))]).chain(events.stream);
                Response::from_parts(parts, Body::from_stream(rest))
            }
        }
    }

    /// Lets a session forget the events of an answer that leaves as plain JSON: its client cannot ask for them
    /// again. The session looks at all answers that it keeps whenever it gets a message, so that thousands of
    /// them would take most of its time.
    fn forget(&self, session: Option<&HeaderValue>, events: &Events) {
        let session = session.and_then(|session| session.to_str().ok()).map(str::to_owned);
        let (Some(session), Some(request)) = (session, events.request) else {
            return;
        };
        let sessions = Arc::clone(&self.sessions);
        // The answer does not wait for it.
        net_task::spawn(async move {
            let handle = sessions.sessions.read().await.get(session.as_str()).cloned();
            if let Some(handle) = handle {
                // A session that has ended keeps nothing.
                let _ = handle.close_request_wise_channel(request).await;
            }
        });
    }
}

/// Whether a message asks for a session.
fn is_handshake(message: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Head<'a> {
        #[serde(borrow)]
        method: Cow<'a, str>,
    }
    serde_json::from_slice::<Head<'_>>(message).is_ok_and(|head| head.method == "initialize")
}

/// Whether a message is the answer to a request: others have a method.
fn is_answer(message: &str) -> bool {
    let fields = serde_json::from_str::<BTreeMap<String, IgnoredAny>>(message);
    fields.is_ok_and(|fields| !fields.contains_key("method"))
}

/// The messages of a stream of server-sent events.
struct Events {
    stream: BodyDataStream,
    /// All that was read.
    seen: Vec<u8>,
    /// Where the first event begins whose end was not looked for, or not found.
    next: usize,
    /// The number that the session gave the request, which ends the ids of its events.
    request: Option<u64>,
}

impl Events {
    fn of(body: Body) -> Self {
        Self { stream: body.into_data_stream(), seen: Vec::new(), next: 0, request: None }
    }

    /// The data of the next event that has any.
    async fn message(&mut self) -> Option<String> {
        let mut searched = self.next;
        loop {
            let end = self.seen[searched..].windows(2).position(|pair| pair == b"\n\n");
            let Some(end) = end.map(|end| searched + end) else {
                searched = self.seen.len().saturating_sub(1).max(self.next);
                self.seen.extend_from_slice(&self.stream.next().await?.ok()?);
                continue;
            };
            let event = String::from_utf8_lossy(&self.seen[self.next..end]);
            let id = event.lines().find_map(|line| line.strip_prefix("id:")?.split_once('/'));
            self.request = id.and_then(|(_, request)| request.parse().ok()).or(self.request);
            let data = event.lines().filter_map(|line| line.strip_prefix("data:"));
            let data: Vec<&str> = data.map(str::trim_start).collect();
            let data = data.join("\n");
            self.next = end + 2;
            searched = self.next;
            if !data.is_empty() {
                return Some(data);
            }
        }
    }
}
