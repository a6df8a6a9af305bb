//! The WebSocket endpoint `/documents`, for automerge-repo clients.
//!
//! Invariants: rights belong to the connection's token, never to a peer id; the token is checked for each
//! message in both directions; no log and no error has the URL.

mod exchange;
mod frames;
pub(crate) mod messages;
mod session;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::service::{Caller, Origin};
use aspen_api::{ApiError, ErrorCode, NamedRight, Role, Scope, invalid};
use aspen_documents::{DocumentId, check_name};
use aspen_listener::{Credentials, Refusal, Web, websocket};
use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::get;
use bytes::Bytes;
use hyper_util::rt::TokioIo;
use net_task::Permit;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, timeout};

use self::frames::{Frame, FrameReader, Message};
use self::messages::{Incoming, Outgoing, PeerMetadata, VERSION};
use self::session::Session;
use crate::alerts::cause_of;
use crate::library::Library;
use crate::limits::*;
use crate::rows::try_again;

const ORIGIN: Origin = Origin::Listener("http");
const SECOND: Duration = Duration::from_secs(1);

/// A client, as its URL describes it.
pub(crate) struct Client {
    pub(crate) library: Arc<Library>,
    token: Option<Bytes>,
    team: Option<String>,
    /// What the token allowed at its last check; `None` for everything.
    rights: watch::Sender<Option<Arc<[NamedRight]>>>,
    /// The start of the names of the documents that it creates.
    prefix: Option<String>,
}

/// A client that has joined.
pub(crate) struct Peer {
    client: Arc<Client>,
    /// Its peer id.
    id: String,
    /// The member's peer id.
    own_id: String,
    out: mpsc::Sender<Frame>,
}

pub(crate) fn page(library: Arc<Library>) -> Web {
    let check = library.site.check_token.clone();
    let open = move |shown: Credentials, request: Request| open(library.clone(), shown, request);
    Web::new("/documents", Router::new().route("/", get(open))).token_in_url(check)
}

async fn open(
    library: Arc<Library>,
    shown: Credentials,
    request: Request,
) -> Result<Response, Refusal> {
    let response = websocket::accept(request.headers())
        .ok_or_else(|| invalid("this address is a WebSocket for automerge-repo"))?;
    let query = request.uri().query().unwrap_or_default().to_owned();
    let client = Client::new(library, shown.token().cloned(), &query).await?;
    let charge = client.charge(SESSION_MEMORY as usize).inspect_err(|error| {
        client.library.alerts.refused(cause_of(error), "", &client.team, &error.message);
    })?;
    let upgrade = hyper::upgrade::on(request);
    net_task::spawn(async move {
        if let Ok(stream) = upgrade.await {
            client.serve(TokioIo::new(stream)).await;
        }
        drop(charge);
    });
    Ok(response)
}

/// The token's only writable folder. Writable folders inside it do not count.
pub(crate) fn default_prefix(rights: &[&NamedRight]) -> Option<String> {
    // A right to one document does not cover longer names.
    let is_folder =
        |it: &NamedRight| it.allows(Role::Write, Scope::Documents, &format!("{}\0", it.prefix));
    let folders = || rights.iter().filter(|it| is_folder(it)).map(|it| &it.prefix);
    folders().find(|outer| folders().all(|it| it.starts_with(*outer))).cloned()
}

impl Client {
    /// The listener lets a client without a token pass only where it needs none.
    pub(crate) async fn new(
        library: Arc<Library>,
        token: Option<Bytes>,
        query: &str,
    ) -> Result<Arc<Self>, ApiError> {
        let mut caller = Caller::process();
        // The user of an application gets grants at any time. They do not decide where new documents go.
        let mut of_user = None;
        if let Some(token) = &token {
            let verified = (library.site.check_token)(ORIGIN, token.clone()).await?;
            of_user = verified.app_user.map(|_| verified.grant.rights().assigned.clone());
            (caller.rights, caller.team) = (verified.grant.named_rights(), verified.team);
        }
        let forbidden = |text| Err(ApiError::new(ErrorCode::Forbidden, text));
        let rights = caller.rights.iter().flat_map(|rights| rights.iter());
        let mut rights: Vec<_> = rights.filter(|right| right.is_in(Scope::Documents)).collect();
        if let Some(signed) = of_user {
            rights.retain(|right| signed.contains(&NamedRight::clone(right).into()));
        } else if caller.rights.is_some() && rights.is_empty() {
            return forbidden("the token needs doc-read:PREFIX or doc-write:PREFIX");
        }
        let mut prefix =
            if caller.rights.is_some() { default_prefix(&rights) } else { Some(String::new()) };
        for (key, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*key {
                "token" if token.is_some() => {}
                "prefix" if !caller.may(Role::Write, Scope::Documents, &value) => {
                    return forbidden("the token may not write documents with this prefix");
                }
                "prefix" => {
                    check_name(&format!("{value}{}", DocumentId([u8::MAX; 16])))?;
                    prefix = Some(value.into_owned());
                }
                _ => return Err(invalid("the URL may only have the parameters token and prefix")),
            }
        }
        let rights = watch::Sender::new(caller.rights);
        Ok(Arc::new(Self { library, token, team: caller.team, rights, prefix }))
    }

    fn may(&self, role: Role, name: &str) -> bool {
        self.rights
            .borrow()
            .as_ref()
            .is_none_or(|all| all.iter().any(|it| it.allows(role, Scope::Documents, name)))
    }

    fn charge(&self, bytes: usize) -> Result<Permit, ApiError> {
        Ok(self.library.sync_memory.try_acquire(self.team.as_deref(), bytes as u64)?)
    }

    async fn check_token(&self) -> Result<(), ApiError> {
        let Some(token) = &self.token else { return Ok(()) };
        let rights =
            (self.library.site.check_token)(ORIGIN, token.clone()).await?.grant.named_rights();
        if *self.rights.borrow() != rights {
            self.rights.send_replace(rights);
        }
        Ok(())
    }

    /// Serves a WebSocket until either side ends it.
    pub(crate) async fn serve(self: Arc<Self>, stream: impl AsyncRead + AsyncWrite) {
        let (input, output) = tokio::io::split(stream);
        let mut output = frames::FrameWriter::new(output);
        let (out, queue) = mpsc::channel(SOCKET_QUEUE);
        let _listening = self.library.presence.listen();
        let input = FrameReader { input: BufReader::new(input), out };
        let Err(error) = tokio::select! {
            ended = self.receive(input) => ended,
            ended = self.send(queue, &mut output) => ended,
        };
        if matches!(error.code, ErrorCode::TooLarge | ErrorCode::AtCapacity) {
            let reason = format!("closed the connection: {}", error.message);
            self.library.alerts.refused(cause_of(&error), "", &self.team, &reason);
        } else {
            tracing::debug!(error = ?error.message, "an editor's connection ended");
        }
        let _ = timeout(SECOND, output.close(&error)).await;
    }

    async fn send(
        &self,
        mut queue: mpsc::Receiver<Frame>,
        output: &mut frames::FrameWriter<impl AsyncWrite + Unpin>,
    ) -> Result<Infallible, ApiError> {
        let mut pings = interval_at(Instant::now() + SOCKET_PING_INTERVAL, SOCKET_PING_INTERVAL);
        loop {
            let frame = tokio::select! {
                frame = timeout(TOKEN_CHECK_INTERVAL, queue.recv()) => frame.ok().flatten(),
                _ = pings.tick() => Some(Frame::Ping),
            };
            self.check_token().await?;
            if let Some(frame) = frame {
                output.write(frame).await?;
            }
        }
    }

    async fn next(
        &self,
        input: &mut FrameReader<impl AsyncRead + Unpin>,
    ) -> Result<(Incoming, Permit), ApiError> {
        let mut charge = self.charge(0)?;
        let message = match input.message(&mut charge).await? {
            Message::Whole(bytes) => Incoming::decode(&bytes)?,
            Message::Oversized(ends) => Incoming::oversized(&ends).ok_or_else(frames::oversized)?,
        };
        self.check_token().await?;
        Ok((message, charge))
    }

    async fn join(
        self: &Arc<Self>,
        join: Incoming,
        out: mpsc::Sender<Frame>,
    ) -> Result<Arc<Peer>, ApiError> {
        if join.kind != "join" || join.supported_protocol_versions.is_some_and(|it| !it.has_ours) {
            return Err(invalid("the first message must be a join with protocol version 1"));
        }
        let own_id = format!("aspen-{}", self.library.site.mesh.node_id());
        let peer = Peer { client: self.clone(), id: join.sender_id, own_id, out };
        let peer_metadata = Some(PeerMetadata { storage_id: &peer.own_id, is_ephemeral: false });
        peer.send(Outgoing {
            peer_metadata,
            selected_protocol_version: Some(VERSION),
            ..peer.message("peer")
        })
        .await?;
        Ok(Arc::new(peer))
    }

    /// Hands each message to the session of its document.
    async fn receive(
        self: &Arc<Self>,
        mut input: FrameReader<impl AsyncRead + Unpin>,
    ) -> Result<Infallible, ApiError> {
        let join = self.next(&mut input).await?.0;
        let peer = self.join(join, input.out.clone()).await?;
        let mut sessions = HashMap::new();
        let mut tasks = JoinSet::new();
        let mut second = Instant::now();
        let mut ephemeral = 0;
        loop {
            let (message, charge) = tokio::select! {
                next = self.next(&mut input) => next?,
                Some(ended) = tasks.join_next() => return ended.map_err(try_again)?,
            };
            let Ok(id) = message.document_id.parse::<DocumentId>() else {
                if matches!(&*message.kind, "request" | "sync") {
                    let document_id = Some(message.document_id);
                    peer.send(Outgoing { document_id, ..peer.message("doc-unavailable") }).await?;
                }
                continue;
            };
            let inbox = match message.kind.as_str() {
                "request" | "sync" => match sessions.entry(id) {
                    Entry::Occupied(known) => Some(known.into_mut()),
                    Entry::Vacant(new) => {
                        let (inbox, messages) = mpsc::channel(SOCKET_QUEUE);
                        tasks.spawn(Session::new(peer.clone(), id)?.run(messages));
                        Some(new.insert(inbox))
                    }
                },
                // A client sends each message of another editor back.
                "ephemeral" if message.sender_id == peer.id => {
                    if second.elapsed() >= SECOND {
                        (second, ephemeral) = (Instant::now(), 0);
                    }
                    ephemeral += 1;
                    sessions.get_mut(&id).filter(|_| ephemeral <= MAX_EPHEMERAL_PER_SECOND)
                }
                _ => None,
            };
            if let Some(inbox) = inbox {
                // A session that has ended tells why in the next round.
                let _ = inbox.send(Box::new((message, charge))).await;
            }
        }
    }
}

impl Peer {
    fn message(&self, kind: &'static str) -> Outgoing<'_> {
        Outgoing { kind, sender_id: &self.own_id, target_id: &self.id, ..Outgoing::default() }
    }

    async fn send(&self, message: Outgoing<'_>) -> Result<(), ApiError> {
        let bytes = message.encode();
        let charge = self.client.charge(bytes.len())?;
        self.out.send(Frame::Binary { bytes, _charge: charge }).await.map_err(try_again)
    }
}

/// Parses bytes as each layer of what an editor sends, for fuzzing: no input may panic.
pub async fn decode_anything(bytes: &[u8]) {
    // The memory of a document. It is small, so that inflating takes little time.
    const LIMIT: u64 = 16 << 20;
    let _ = (Incoming::decode(bytes), Incoming::oversized(bytes));
    let _ = messages::SyncMessage::decode(bytes, LIMIT);
    let _ = crate::measure::measure(&Bytes::copy_from_slice(bytes), LIMIT);
    let memory = net_task::FairSemaphore::new("memory", LIMIT, net_types::QuotaRule::Half);
    let mut frames = FrameReader { input: bytes, out: mpsc::channel(1).0 };
    let _ = frames.message(&mut memory.empty(None)).await;
}
