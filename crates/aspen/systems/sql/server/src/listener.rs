//! The SQL port. The node does TLS, the login and cancellation, and relays all later messages to an engine.
//!
//! Invariant: no engine starts for an unauthenticated client.

mod login;

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};

use aspen_listener::ListenerContext;
use aspen_part::TokenPolicy;
use net_listener::{Acceptor, Connection, Encrypt, Listener, Stop};
use net_query::wire::ErrorKind;
use net_query::{Catalog, Credentials};
use net_types::lock;
use rand_core::{OsRng, RngCore};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::UnixStream;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::limits::{IDLE_TIME, LOGIN_TIME};
use crate::service::Sql;
pub use login::decode_anything;
use login::{StartTls, ask_password, read_startup, refuse};

/// Bytes of each buffer between an engine and its client.
const BUFFER_BYTES: usize = 64 << 10;

/// The connections, by their process ids and secrets.
type Cancels = Arc<Mutex<HashMap<(i32, i32), Weak<Notify>>>>;

pub(crate) struct SqlListener {
    sql: Sql,
    tokens: TokenPolicy,
    cancels: Cancels,
}

impl SqlListener {
    pub(crate) fn new(sql: Sql, tokens: TokenPolicy, opening: &mut ListenerContext) -> Self {
        let cancels = Cancels::default();
        opening.speak(&["postgresql"], None);
        let config = &mut opening.config;
        config.limits.idle = Some(IDLE_TIME);
        config.tls = config
            .tls
            .take()
            .map(|tls| Arc::new(StartTls(tls, cancels.clone())) as Arc<dyn Encrypt>);
        Self { sql, tokens, cancels }
    }

    /// The client's startup message and its token.
    async fn login(&self, connection: &mut Connection) -> io::Result<(Vec<u8>, Credentials)> {
        let stream = &mut connection.stream;
        let mut caller = Credentials::default();
        let startup = read_startup(stream, &self.cancels).await?;
        if self.tokens != TokenPolicy::Ignored {
            let Some(token) = ask_password(stream).await? else {
                let text =
                    "the password must be an access token. Create one with: aspen token create";
                return refuse(stream, &ErrorKind::Denied.error(text)).await;
            };
            caller.token = Some(token);
        }
        if let Err(error) = self.sql.cluster.view(&caller).await {
            return refuse(stream, &error).await;
        }
        connection.client().prove();
        Ok((startup, caller))
    }

    async fn talk(self: Arc<Self>, mut connection: Connection) -> io::Result<()> {
        let (startup, caller) = timeout(LOGIN_TIME, self.login(&mut connection)).await??;
        let key = ((OsRng.next_u32() >> 1) as i32, OsRng.next_u32() as i32);
        let cancel = Arc::default();
        lock(&self.cancels).retain(|_, connection| connection.strong_count() > 0);
        lock(&self.cancels).insert(key, Arc::downgrade(&cancel));
        let (mut own, theirs) = UnixStream::pair()?;
        own.write_all(&startup).await?;
        let engine = net_query::Connection { socket: theirs.into_std()?, key, cancel };
        let engine = self.sql.queries.wait().await.connect(caller, engine);
        let (from_engine, mut to_engine) = own.split();
        let (mut from_client, mut to_client) = tokio::io::split(&mut connection.stream);
        let requests = async {
            let copied = tokio::io::copy(&mut from_client, &mut to_engine).await;
            // The client of an engine that has ended still waits for the reason.
            if copied.is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
                tokio::time::sleep(LOGIN_TIME).await;
            }
        };
        let replies = async {
            match tokio::join!(engine, relay(from_engine, &mut to_client)) {
                (Err(error), Ok(())) => refuse(&mut to_client, &error).await,
                _ => to_client.shutdown().await,
            }
        };
        tokio::select! {
            () = requests => Ok(()),
            ended = replies => ended,
        }
    }
}

/// Copies messages until the engine ends. Fails within a message, where no error can follow.
async fn relay(engine: impl AsyncRead + Unpin, client: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut engine = BufReader::with_capacity(BUFFER_BYTES, engine);
    let mut client = BufWriter::with_capacity(BUFFER_BYTES, client);
    let mut head = [0; 5];
    let mut piece = vec![0; BUFFER_BYTES];
    while engine.read_exact(&mut head).await.is_ok() {
        client.write_all(&head).await?;
        let [_kind, length @ ..] = head;
        let mut left = u32::from_be_bytes(length).saturating_sub(4) as usize;
        while left > 0 {
            let piece = &mut piece[..left.min(BUFFER_BYTES)];
            left -= engine.read_exact(piece).await?;
            client.write_all(piece).await?;
        }
        if engine.buffer().is_empty() {
            client.flush().await?;
        }
    }
    client.flush().await
}

impl Listener for SqlListener {
    const NAME: &'static str = "sql";

    /// Queries change nothing, so a node that stops does not wait for them.
    async fn serve(self, mut listener: Acceptor, mut stop: Stop) -> io::Result<()> {
        let server = Arc::new(self);
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                () = stop.requested() => return Ok(()),
                Some(ended) = connections.join_next() => tracing::debug!(?ended, "an SQL connection has ended"),
                connection = listener.accept() => drop(connections.spawn(server.clone().talk(connection))),
            }
        }
    }
}
