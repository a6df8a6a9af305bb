//! Pages of systems on one HTTP port, of a node that requires tokens.

use std::net::SocketAddr;
use std::sync::Arc;

use aspen_api::cluster::{GetLeader, LeaderResult};
use aspen_api::kv::{ReadKey, Transact, WriteOperation};
use aspen_api::service::{
    Caller, Confirmation, Family, Guard, Origin, Registry, Routes, Service, Services, Tier,
};
use aspen_api::testing::OpenGuard;
use aspen_api::{ApiError, ErrorCode, Kind, Level, Needs, RequestFrame, Revision, family};
use aspen_auth::{Audience, Capability, Claims, Token};
use aspen_kv::{KvService, MemoryStore};
use aspen_listener::{Access, Credentials, HttpListener, Refusal, Web, WebServices};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::routing::{get, post};
use bytes::Bytes;
use net_crypto::EntityKeypair;
use net_listener::{ListenerConfig, Listeners};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Lets callers of listeners in who show this token.
struct OneToken(Bytes);

impl Guard for OneToken {
    fn authorize<'r>(
        &self,
        origin: Origin,
        frame: &RequestFrame,
        kind: Kind,
        needs: &dyn Fn() -> Needs<'r>,
    ) -> Result<(Caller, Option<Confirmation>), ApiError> {
        if frame.token.as_ref() == Some(&self.0) || origin == Origin::Process {
            OpenGuard.authorize(origin, frame, kind, needs)
        } else {
            Err(ApiError::new(ErrorCode::Unauthorized, "a token is required"))
        }
    }

    fn admit(&self, kind: Kind) -> Result<(), ApiError> {
        OpenGuard.admit(kind)
    }

    fn level(&self) -> Level {
        OpenGuard.level()
    }

    fn applied(&self) -> Revision {
        OpenGuard.applied()
    }
}

/// The node's own requests.
struct Node;

async fn leader(_: Arc<Node>, _: Caller, _: GetLeader) -> Result<LeaderResult, ApiError> {
    Ok(LeaderResult { leader: None })
}

impl Service for Node {
    fn family(&self) -> Family {
        Family { number: family::NODE, name: "node", tier: Tier::Core }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self, leader)
    }
}

async fn read(
    State(services): State<Services>,
    Path(name): Path<String>,
    caller: Credentials,
) -> Result<Bytes, Refusal> {
    let key = name.parse().map_err(|_| ApiError::new(ErrorCode::InvalidRequest, "no key"))?;
    let found = services.call(caller.token(), ReadKey::newest(key)).await?;
    let missing = || ApiError::new(ErrorCode::NotFound, "there is no such note");
    Ok(found.item.ok_or_else(missing)?.value)
}

async fn size(body: Bytes) -> String {
    body.len().to_string()
}

fn token() -> Token {
    let issuer = EntityKeypair::from_seed([7; 32]);
    let admin = vec![Capability::ClusterAdmin {}];
    let claims = Claims::root(issuer.entity_id(), Audience::Bearer {}, admin, 0, 1);
    Token::sign(&issuer, claims).unwrap()
}

async fn open() -> (Listeners, SocketAddr) {
    let store = Arc::new(MemoryStore::new());
    let registry = Registry::new(Arc::new(OneToken(token().record().clone())));
    let registry = registry.with(Node).unwrap();
    let keys = KvService { clients: store.clone(), services: store };
    let registry = Arc::new(registry.with(keys).unwrap());
    let own = Services::new(registry.clone(), Origin::Process);
    let note = WriteOperation::set("hello".parse().unwrap(), "world");
    own.call(None, Transact::always([note])).await.unwrap();
    let callers = Services::new(registry, Origin::Listener("http"));
    let services = WebServices { callers: callers.clone(), machine: callers, check_token: None };
    let large = Router::new().route("/", post(size)).layer(DefaultBodyLimit::max(4 << 20));
    let pages = vec![
        Web::new("/notes", Router::new().route("/", post(size)).route("/{name}", get(read))),
        Web::new("/large", large),
        Web::new("/alive", Router::new().route("/", get(|| async { "yes" })))
            .open_to(Access::Everyone),
    ];
    let mut listeners = Listeners::new();
    let server = HttpListener::new(pages, &services).unwrap();
    let addr =
        listeners.open(server, ListenerConfig::new("127.0.0.1:0".parse().unwrap())).await.unwrap();
    (listeners, addr)
}

/// The status and the body of an answer.
async fn ask(addr: SocketAddr, head: &str, body: &[u8]) -> (u16, String) {
    let mut connection = TcpStream::connect(addr).await.unwrap();
    let length = body.len();
    let head = head.replace('\n', "\r\n");
    let fixed = format!("host: {addr}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
    connection.write_all(format!("{head}\r\n{fixed}").as_bytes()).await.unwrap();
    // The server may answer before it has read the body.
    let _ = connection.write_all(body).await;
    let mut answer = Vec::new();
    let _ = connection.read_to_end(&mut answer).await;
    let answer = String::from_utf8(answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

#[tokio::test]
async fn a_page_reads_a_key_for_callers_with_a_token_alone() {
    let (_listeners, addr) = open().await;
    let token = format!("authorization: Bearer {}", token().to_text().expose());
    let read = |name: &str, headers: &str| format!("GET /notes/{name} HTTP/1.1\n{headers}");
    assert_eq!(ask(addr, &read("hello", &token), b"").await, (200, "world".to_owned()));
    assert_eq!(ask(addr, &read("other", &token), b"").await.0, 404);
    for refused in ["accept: */*", "authorization: Bearer nonsense", "authorization: Basic YTpi"] {
        let (status, text) = ask(addr, &read("hello", refused), b"").await;
        assert_eq!(status, 401, "{refused}");
        assert!(text.starts_with("UNAUTHORIZED: "), "{text}");
    }
    let foreign = format!("{token}\norigin: https://evil.example");
    assert_eq!(ask(addr, &read("hello", &foreign), b"").await.0, 403);
    assert_eq!(ask(addr, "GET /alive HTTP/1.1\naccept: */*", b"").await, (200, "yes".to_owned()));
    assert_eq!(ask(addr, "GET /absent HTTP/1.1\naccept: */*", b"").await.0, 404);
}

#[tokio::test]
async fn a_body_is_limited_unless_its_page_allows_more() {
    let (_listeners, addr) = open().await;
    let token = format!("authorization: Bearer {}", token().to_text().expose());
    let body = vec![0; (1 << 20) + 1];
    let post = |path: &str| format!("POST {path} HTTP/1.1\n{token}");
    assert_eq!(ask(addr, &post("/notes"), &body[1..]).await, (200, "1048576".to_owned()));
    assert_eq!(ask(addr, &post("/notes"), &body).await.0, 413);
    assert_eq!(ask(addr, &post("/large"), &body).await, (200, "1048577".to_owned()));
}

#[test]
fn two_pages_with_one_path_are_both_named() {
    let services = Services::new(Arc::new(Registry::new(Arc::new(OpenGuard))), Origin::Process);
    let services = WebServices { callers: services.clone(), machine: services, check_token: None };
    let error = |paths: [&'static str; 2]| {
        let pages = paths.map(|path| Web::new(path, Router::new()));
        HttpListener::new(pages.into(), &services).err().map(|error| error.to_string())
    };
    assert_eq!(error(["/a", "/b"]), None);
    assert_eq!(error(["/a", "/a/b"]), None);
    let taken = error(["/a", "/a"]).unwrap();
    assert_eq!(taken.matches("tests/it/web.rs:").count(), 2, "{taken}");
    for path in ["", "a", "/a/", "/{a}", "//", "/*a"] {
        assert!(error(["/", path]).unwrap().contains("is not a path"), "{path}");
    }
}
