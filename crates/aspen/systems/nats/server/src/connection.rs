//! Serves one connection: admits its client, handles its operations in order, and sends its outbox.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};
use std::time::Duration;

use aspen_api::ErrorCode;
use aspen_part::TokenPolicy;
use futures_util::future::OptionFuture;
use net_listener::{Client, Stream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::SetOnce;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval_at, sleep, timeout};

use crate::access::Access;
use crate::channels::LastChannel;
use crate::jetstream::Requests;
use crate::limits::{CONNECT_TIMEOUT, LINK_PENDING_BYTES, PING_INTERVAL};
use crate::links;
use crate::message::{Message, is_inbox};
use crate::protocol::{self, Connect, Fatal, INVALID, Operation, is_subject};
use crate::server::Server;
use crate::session::Session;

const DENIED: Fatal = "Authorization Violation";
/// Ends a connection without an error, so that its client connects again.
const SILENT: Fatal = "";
/// The least and the most bytes of one read. A quiet connection keeps only a small buffer.
const READ_BYTES: (usize, usize) = (2 << 10, 64 << 10);
/// Time for the last bytes of a connection that ends.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time between two checks of a token.
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// What is known of a client before it has said anything.
pub(crate) struct Peer {
    pub(crate) id: u64,
    pub(crate) client: Client,
    pub(crate) tokens: TokenPolicy,
    pub(crate) is_websocket: bool,
}

fn error_line(text: Fatal) -> Vec<u8> {
    if text == SILENT { Vec::new() } else { format!("-ERR '{text}'\r\n").into_bytes() }
}

/// Serves a client that has been sent `INFO`, until either side ends the connection.
pub(crate) async fn serve(server: Arc<Server>, peer: Peer, mut stream: Box<dyn Stream>) {
    let mut buffer = Vec::new();
    let admitted = timeout(CONNECT_TIMEOUT, admit(&server, &peer, &mut stream, &mut buffer)).await;
    let last = match admitted.unwrap_or(Err("Authentication Timeout")) {
        Ok((options, access)) => {
            peer.client.prove();
            let session = Arc::new(Session::new(peer.id, server, options, access));
            run(&Open::new(session).0, peer, &mut stream, buffer).await
        }
        Err(error) => error_line(error),
    };
    let _ = timeout(CLOSE_TIMEOUT, async {
        stream.write_all(&last).await?;
        stream.shutdown().await?;
        // Closing with unread input would reset the connection, and the client could miss the error.
        tokio::io::copy(&mut stream.take(READ_BYTES.1 as u64), &mut tokio::io::sink()).await
    })
    .await;
}

/// Reads `CONNECT`, and checks its token. A client that needs no token may leave it out.
async fn admit(
    server: &Server,
    peer: &Peer,
    stream: &mut Box<dyn Stream>,
    buffer: &mut Vec<u8>,
) -> Result<(Connect, Access), Fatal> {
    while protocol::first_line(buffer)?.is_none() {
        read(stream, buffer, READ_BYTES.0).await?;
    }
    let mut options = match protocol::parse(buffer) {
        Ok(Some((Operation::Connect(json), _))) => {
            serde_json::from_str(json).map_err(|_| INVALID)?
        }
        Ok(_) | Err(_) => Connect::default(),
    };
    let shown = options.auth_token.take().or(options.pass.take()).filter(|text| !text.is_empty());
    match Access::of(&server.site, peer.tokens, shown.as_deref()).await {
        Ok(access) => Ok((options, access)),
        // The node may not know the token's signer yet, so the client is to try again.
        Err(error) if error.code.is_retryable() => Err(SILENT),
        Err(error) => {
            // Some clients try again without a pause.
            let second = server.site.member.wall().0 / 1_000;
            if server.refused_at.swap(second, Relaxed) != second {
                tracing::info!(peer = %peer.client.peer(), %error, "refused a NATS client");
            }
            Err(DENIED)
        }
    }
}

async fn read(
    input: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
    bytes: usize,
) -> Result<usize, Fatal> {
    buffer.reserve(bytes);
    input.read_buf(buffer).await.ok().filter(|count| *count > 0).ok_or(SILENT)
}

/// Ends a session when its task ends, however that happens.
struct Open(Arc<Session>);

impl Open {
    fn new(session: Arc<Session>) -> Self {
        session.server.counters.connections.fetch_add(1, Relaxed);
        Self(session)
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.server.counters.connections.fetch_sub(1, Relaxed);
        self.0.close();
    }
}

/// Returns the last bytes for the client.
async fn run(
    session: &Arc<Session>,
    peer: Peer,
    stream: &mut Box<dyn Stream>,
    buffer: Vec<u8>,
) -> Vec<u8> {
    let address = peer.client.peer();
    let (input, output) = tokio::io::split(stream);
    let silent_pings = Arc::new(AtomicU8::new(0));
    // A task of its own, so that a message does not poll its timers.
    let mut watchdog = JoinSet::new();
    watchdog.spawn(watch(session.clone(), peer, silent_pings.clone()));
    let mut reader = Reader::new(session);
    let finish = SetOnce::new();
    let mut send = pin!(send(session, output, &finish));
    let mut receive = pin!(reader.run(input, buffer, &silent_pings));
    let error = tokio::select! {
        biased;
        Err(error) = &mut receive => error,
        _ = &mut send => {
            // A client may publish and close at once. What it has sent still counts.
            session.outbox.close();
            let _ = timeout(CLOSE_TIMEOUT, receive).await;
            return Vec::new();
        }
        error = watchdog.join_next() => error.and_then(Result::ok).unwrap_or(SILENT),
        () = session.outbox.closed() => {
            session.server.counters.slow_consumers.fetch_add(1, Relaxed);
            tracing::warn!(peer = %address, "disconnected a NATS client that reads too slowly");
            return Vec::new();
        }
    };
    let _ = finish.set(());
    // The error must not land in the middle of a message.
    if !matches!(timeout(CLOSE_TIMEOUT, send).await, Ok(Ok(()))) {
        return Vec::new();
    }
    [&session.outbox.take_now().bytes[..], &error_line(error)].concat()
}

async fn send(
    session: &Session,
    mut output: impl AsyncWrite + Unpin,
    finish: &SetOnce<()>,
) -> std::io::Result<()> {
    while !finish.initialized() {
        let pending = tokio::select! {
            biased;
            pending = session.outbox.take() => pending,
            _ = finish.wait() => break,
        };
        output.write_all(&pending.bytes).await?;
        output.flush().await?;
    }
    Ok(())
}

/// Pings the client, tells it of other servers, and checks its token. Returns why the connection must end.
async fn watch(session: Arc<Session>, peer: Peer, silent_pings: Arc<AtomicU8>) -> Fatal {
    let server = &session.server;
    let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    let mut links = server.links_changed.subscribe();
    let mut rights = server.rights_changed.subscribe();
    // A token may have been revoked between its check and now.
    rights.mark_changed();
    // Clients do not trust the list of servers that they got before their TLS handshake.
    links.mark_changed();
    loop {
        let time_left = || session.access().time_left(server.site.member.latest_wall().0);
        let expiry = OptionFuture::from(
            time_left().map(|left| sleep(left.clamp(CHECK_PAUSE, PING_INTERVAL * 2))),
        );
        tokio::select! {
            _ = pings.tick() => {
                if silent_pings.fetch_add(1, Relaxed) >= 3 {
                    return "Stale Connection";
                }
                session.outbox.write_bytes(b"PING\r\n");
                continue;
            }
            // Clients expect the answer to their first ping before anything else.
            () = async { session.pinged.wait().await; let _ = links.changed().await; }, if session.options.protocol > 0 => {
                session.outbox.write_bytes(&server.info(&peer));
                continue;
            }
            _ = server.stopping.wait() => return SILENT,
            _ = rights.changed() => {}
            Some(()) = expiry => {}
        }
        match session.refresh_access().await {
            Ok(true) => {}
            // Its next connection subscribes again, with the rights that are left.
            Ok(false) => return SILENT,
            Err(error) if error.code != ErrorCode::Unauthorized => {
                sleep(CHECK_PAUSE).await;
                rights.mark_changed();
            }
            Err(_) if time_left().is_some_and(|left| left.is_zero()) => {
                return "User Authentication Expired";
            }
            Err(_) => return "User Authentication Revoked",
        }
    }
}

/// Handles the operations of a client.
struct Reader<'a> {
    session: &'a Arc<Session>,
    /// The session's rights when the present bytes arrived.
    access: Arc<Access>,
    /// Whether other servers may not know all changes of its subscriptions yet.
    needs_sync: bool,
    published: u64,
    last_channel: LastChannel,
    requests: Requests,
}

impl<'a> Reader<'a> {
    fn new(session: &'a Arc<Session>) -> Self {
        Self {
            session,
            access: session.access(),
            needs_sync: false,
            published: 0,
            last_channel: LastChannel::default(),
            requests: Requests::default(),
        }
    }

    async fn run(
        &mut self,
        mut input: impl AsyncRead + Unpin,
        mut buffer: Vec<u8>,
        silent_pings: &AtomicU8,
    ) -> Result<Infallible, Fatal> {
        let published: &AtomicU64 = &self.session.server.counters.published;
        let mut count = 0;
        loop {
            self.access = self.session.access();
            let mut done = 0;
            while let Some((operation, len)) = protocol::parse(&buffer[done..])? {
                self.handle(operation).await;
                done += len;
            }
            buffer.drain(..done);
            published.fetch_add(std::mem::take(&mut self.published), Relaxed);
            let wanted = (4 * count).clamp(READ_BYTES.0, READ_BYTES.1);
            if buffer.is_empty() && buffer.capacity() > 4 * wanted {
                buffer = Vec::new();
            }
            if wanted == READ_BYTES.1 {
                // The tasks that send these messages may wait for this thread.
                tokio::task::yield_now().await;
            }
            count = read(&mut input, &mut buffer, wanted).await?;
            silent_pings.store(0, Relaxed);
        }
    }

    async fn handle(&mut self, operation: Operation<'_>) {
        let session = self.session;
        let is_accepted = match operation {
            // The options and the token of the first one stay.
            Operation::Connect(_) => true,
            Operation::Publish(message) => self.publish(message).await,
            Operation::Subscribe { filter, queue, sid } => {
                self.needs_sync = true;
                let is_subscribed = session.subscribe(filter, queue, sid).await;
                if is_subscribed && is_subject(filter) {
                    self.requests.resume(session, filter).await;
                }
                is_subscribed
            }
            Operation::Unsubscribe { sid, after } => {
                session.unsubscribe(sid, after);
                true
            }
            Operation::Ping => {
                if std::mem::take(&mut self.needs_sync) {
                    links::sync(&session.server).await;
                }
                session.outbox.write_bytes(b"PONG\r\n");
                let _ = session.pinged.set(());
                return;
            }
            Operation::Pong => return,
        };
        if is_accepted && session.options.verbose {
            session.outbox.write_bytes(b"+OK\r\n");
        }
    }

    /// Returns false after it has told the client why the message is refused.
    async fn publish(&mut self, message: Message<'_>) -> bool {
        let session = self.session;
        let server = &session.server;
        let Message { subject, reply, .. } = message;
        self.published += 1;
        // Requests to JetStream have filters in their subjects, and need other rights.
        if subject.starts_with("$JS.") || subject.starts_with("$KV.") {
            self.requests.handle(session, message).await;
            return true;
        }
        if !is_subject(subject) {
            session.error("Invalid Publish Subject");
            return false;
        }
        let is_reply = is_inbox(subject);
        if !is_reply
            && !self.access.may_publish(subject)
            && !session.is_allowed(|it| it.may_publish(subject)).await
        {
            session.deny(&format!("Publish to {subject:?}"));
            return false;
        }
        if server.router.is_foreign_inbox(reply, self.access.owner) {
            session.deny(&format!("Publish with Reply of {reply:?}"));
            return false;
        }
        let routed = server.router.publish(message, (!session.options.echo).then_some(session.id));
        if !is_reply && reply.is_empty() {
            server.channels.publish(server, message, &mut self.last_channel);
        }
        match server.catalog.stream_of(subject) {
            Some(stream) => self.requests.store(session, stream, message).await,
            None if routed.has_receivers || reply.is_empty() => {}
            None => session.no_responders(reply),
        }
        if let Some(link) = routed.congested {
            link.outbox.below(LINK_PENDING_BYTES).await;
        }
        true
    }
}
