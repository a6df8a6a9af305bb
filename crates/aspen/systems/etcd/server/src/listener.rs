//! The listener of the etcd API: gRPC and JSON on one port.
//!
//! Invariant: every request gets an answer, even if the node cannot serve it. Clients treat a closed connection
//! as a dead member.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::cluster::{GetLeader, GetNodeInfo, HealthCheck};
use aspen_api::kv::Transact;
use aspen_api::service::Services;
use aspen_listener::Credentials;
use aspen_part::TokenPolicy;
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use net_listener::{Acceptor, Client, Hosts, Listener, Stop, http_settings, serve_requests};

use crate::admin::{URLS, VERSION, can};
use crate::answer::{Body, page, whole};
use crate::limits::{ETCD_KEEPALIVE, ETCD_WINDOW_BYTES, MAX_ETCD_STREAMS};
use crate::methods;
use crate::routes::Routes;
use crate::session::{Node, Session};
use crate::status::{Code, Status};
use crate::upload::Upload;
use crate::wire::Format;

/// Time between two attempts to publish the server's address.
const PUBLISH_RETRY: Duration = Duration::from_secs(1);

/// Serves the etcd v3 API.
pub struct EtcdListener {
    /// The services for callers with a token, and for callers who need one.
    pub judged: Services,
    /// The node's services with all rights, for the server's own rows and for callers who need no token.
    pub own: Services,
    /// Which callers need a token.
    pub tokens: TokenPolicy,
    /// The token that stands for a trusted client certificate.
    pub certified: Option<Bytes>,
    /// The URL that clients get for this member, from the address that the server listens on.
    pub url: Box<dyn FnOnce(SocketAddr) -> String + Send>,
}

/// The state that all connections share.
struct Shared {
    node: Arc<Node>,
    routes: Routes,
    hosts: Hosts,
    certified: Option<Bytes>,
}

impl Listener for EtcdListener {
    const NAME: &'static str = "etcd";

    async fn serve(self, listener: Acceptor, stop: Stop) -> io::Result<()> {
        let url = (self.url)(listener.local_addr()?);
        let publishing = net_task::spawn(publish(self.own.clone(), url));
        let node = Arc::new(Node::new(self.judged, self.own, self.tokens, stop.clone()));
        let routes = methods::routes();
        let hosts = listener.hosts().clone();
        let shared = Arc::new(Shared { node, routes, hosts, certified: self.certified });
        let answer = move |request| {
            let shared = shared.clone();
            async move { shared.answer(request).await }
        };
        let mut settings = http_settings();
        settings
            .http2()
            .keep_alive_interval(ETCD_KEEPALIVE)
            .keep_alive_timeout(ETCD_KEEPALIVE)
            .initial_connection_window_size(ETCD_WINDOW_BYTES)
            .initial_stream_window_size(ETCD_WINDOW_BYTES)
            .max_concurrent_streams(MAX_ETCD_STREAMS);
        serve_requests(listener, settings, answer, stop).await;
        publishing.abort();
        Ok(())
    }
}

/// Tells all members how clients reach this one, once the node can write.
async fn publish(own: Services, url: String) {
    loop {
        let published = async {
            let member = own.call(None, GetNodeInfo {}).await?.raft_node_id;
            let row = URLS.set(&member.to_string(), &url.clone().into())?;
            own.call(None, Transact::always([row])).await
        };
        match published.await {
            Ok(_) => return,
            Err(error) => tracing::debug!(%error, "cannot publish the URL of the etcd API yet"),
        }
        tokio::time::sleep(PUBLISH_RETRY).await;
    }
}

/// Checks the first token of a connection, before the server reads a message.
async fn recognize(client: Option<&Client>, session: &Session) -> Result<(), Status> {
    let Some(client) = client.filter(|client| !client.is_known()) else { return Ok(()) };
    if session.node.tokens == TokenPolicy::Required {
        session.ask(&GetLeader {}).await?;
    }
    client.prove();
    Ok(())
}

/// The capability token in the headers of a request: etcd's clients write it as `token`, and to the JSON
/// gateway as `Authorization`, with or without `Bearer`.
fn token_of(headers: &HeaderMap) -> Result<Option<Bytes>, Status> {
    let shown = headers.get("token").or_else(|| headers.get(AUTHORIZATION));
    let Some(shown) = shown.map(HeaderValue::as_bytes).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let shown = if shown.contains(&b' ') {
        Credentials::bearer([shown])
    } else {
        String::from_utf8_lossy(shown).parse()
    };
    let shown = shown.map_err(|_| Status::INVALID_TOKEN)?;
    Ok(shown.token().cloned())
}

impl Shared {
    async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        let kind = request.headers().get(CONTENT_TYPE);
        let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        let request = Upload::take(request, is_grpc);
        if let Err(foreign) = self.hosts.check(request.uri(), request.headers()) {
            return page(StatusCode::FORBIDDEN, format!("{foreign}\n"));
        }
        let (format, path) = if is_grpc {
            (Format::Grpc, request.uri().path())
        } else {
            match call_at(request.uri().path()) {
                Some(name) => (Format::Json, name),
                None => return self.about(request.uri().path()).await,
            }
        };
        let Some(method) = self.routes.find(path) else { return unknown(format, path) };
        if request.method() != Method::POST {
            return page(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        }
        let token = match self.node.tokens {
            TokenPolicy::Ignored => Ok(None),
            TokenPolicy::Optional | TokenPolicy::Required => token_of(request.headers()),
        };
        let needs_leader = request.headers().contains_key("hasleader");
        let client = request.extensions().get::<Client>();
        let certified =
            self.certified.as_ref().filter(|_| client.is_some_and(Client::is_certified));
        let token = match token {
            Ok(token) => token.or_else(|| certified.cloned()),
            Err(status) => return whole(format, Err(status), None),
        };
        // Who asks is decided before any of the message is read.
        let session = Session::new(self.node.clone(), token, needs_leader);
        let admitted = if !session.is_unauthenticated() {
            recognize(client, &session).await
        } else if !methods::OPEN.contains(&path) {
            Err(Status::USER_EMPTY)
        } else {
            Ok(())
        };
        match admitted {
            Ok(()) => method(session, format, request.into_body()).await,
            Err(status) => whole(format, Err(status), None),
        }
    }

    /// Answers `/version` and `/health`.
    async fn about(&self, path: &str) -> Response<Body> {
        match path {
            "/version" => {
                let text = format!(r#"{{"etcdserver":"{VERSION}","etcdcluster":"{VERSION}"}}"#);
                page(StatusCode::OK, text)
            }
            "/health" => {
                let session = Session::new(self.node.clone(), None, false);
                match can(&session, HealthCheck::Writable).await {
                    Ok(()) => page(StatusCode::OK, r#"{"health":"true"}"#),
                    Err(reason) => {
                        let answer = serde_json::json!({ "health": "false", "reason": reason });
                        page(StatusCode::SERVICE_UNAVAILABLE, answer.to_string())
                    }
                }
            }
            _ => page(StatusCode::NOT_FOUND, "404 page not found\n"),
        }
    }
}

/// The call that a path of the JSON gateway names.
fn call_at(path: &str) -> Option<&str> {
    path.strip_prefix("/v3/").or(path.strip_prefix("/v3beta/"))
}

fn unknown(format: Format, path: &str) -> Response<Body> {
    match format {
        Format::Json => page(StatusCode::NOT_FOUND, "Not Found\n"),
        Format::Grpc => {
            let refusal = Status::new(Code::Unimplemented, format!("unknown method {path}"));
            whole(format, Err(refusal), None)
        }
    }
}
