//! [`Cluster`]: the SDK's connection to a cluster, and its key-value operations.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::GetMembers;
use aspen_api::kv::{Item, KeyValue, Lifetime, ReadKey, ScanKeys};
use aspen_api::{
    ApiError, ClusterTicket, ErrorCode, Key, KeyValueStore, LeaseId, Prefix, Revision, SecretText,
};
use aspen_blobs::{Hold, large};
use aspen_client::{Choice, Client, ClientOptions, Pages, Target, token_from};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use net_sdk::{Error, ErrorKind, Operator};
use net_types::{Guard, lock};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::Lease;
use crate::error::{closed, of_blobs, of_cluster, of_key};

/// Time in which a member of the cluster must answer at first.
const CONNECT_TIME: Duration = Duration::from_secs(10);

/// Time in which leases are revoked before the connection ends.
const REVOKE_TIME: Duration = Duration::from_secs(2);

/// A connection to a cluster. Clones share it. It ends with [`Cluster::close`], or when all that was made from
/// it is dropped.
#[derive(Clone, Debug)]
pub struct Cluster {
    inner: Arc<Inner>,
}

struct Inner {
    client: Client,
    runtime: Handle,
    is_closed: watch::Sender<bool>,
    /// The end, once it has begun. Everyone who closes the connection waits for it.
    closing: Mutex<Option<Shared<BoxFuture<'static, ()>>>>,
    /// Leases that languages hold: they end when they are revoked or the connection is closed.
    leases: Mutex<BTreeMap<u64, Arc<Lease>>>,
    login: Login,
}

/// What `aspen` needs to reach the same cluster with the same rights.
struct Login {
    given: Option<String>,
    ticket: ClusterTicket,
    ticket_file: Option<std::path::PathBuf>,
    token: Option<SecretText>,
}

impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("is_closed", &*self.is_closed.borrow())
            .finish_non_exhaustive()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if !*self.is_closed.borrow() {
            let client = self.client.clone();
            self.runtime.spawn(async move { client.shutdown().await });
        }
    }
}

/// A key and what it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key. Bytes that are no text are shown as `\xNN`.
    pub key: String,
    /// The value.
    pub value: Bytes,
    /// The revision that wrote the value.
    pub revision: u64,
}

pub(crate) fn key(text: &str) -> Result<Key, Error> {
    text.parse().map_err(of_key)
}

pub(crate) fn prefix(text: &str) -> Result<Prefix, Error> {
    text.parse().map_err(of_key)
}

fn lifetime(ttl: Option<Duration>) -> Lifetime {
    match ttl {
        Some(ttl) => Lifetime::Ttl { ttl_ms: ttl.as_millis() as u64 },
        None => Lifetime::Forever {},
    }
}

pub(crate) fn invalid(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::InvalidArgument, error.to_string())
}

/// What the program gave, or else the environment, as `aspen` reads it.
fn setting(given: Option<&str>, variable: &str) -> Option<String> {
    let found = given.map(str::to_owned).or_else(|| std::env::var(variable).ok());
    found.filter(|text| !text.trim().is_empty())
}

/// The cluster that was given, or that of the environment or of the current context.
fn find_cluster(given: Option<&str>) -> Result<Target, Error> {
    Choice::find(given, None).and_then(|choice| choice.target()).map_err(|failure| {
        if failure.exit != net_types::Exit::NotConnected {
            return invalid(failure.message.trim_start_matches("--ticket: "));
        }
        Error::new(ErrorKind::NotFound, failure.message).with_hint("Or pass a ticket")
    })
}

impl Cluster {
    /// Connects to a cluster: to the cluster that the ticket or `ASPEN_TICKET` names, or else to that of
    /// `ASPEN_CONTEXT` or of the current context. If it
    /// requires access tokens, pass one, set `ASPEN_TOKEN`, or pass a login as the ticket. All are texts, or
    /// files with them that only this user can read.
    #[net_task::boxed]
    pub async fn connect(ticket: Option<&str>, token: Option<&str>) -> Result<Self, Error> {
        let given = ticket.map(str::to_owned);
        let Target { ticket, token: of_login, .. } = find_cluster(ticket)?;
        let token = setting(token, "ASPEN_TOKEN").map(|given| token_from(&given));
        let token = token.transpose().map_err(|error| invalid(format!("token: {error}")))?;
        let token = token.or(of_login);
        let login = Login {
            given: given.clone(),
            ticket: ticket.clone(),
            ticket_file: Choice::find(given.as_deref(), None).ok().and_then(|it| it.ticket_file()),
            token: token.as_ref().map(|token| token.to_text()),
        };
        let token = token.map(|token| token.record().clone());
        let options = ClientOptions { token, ..ClientOptions::default() };
        let client = Client::connect(&ticket, options).map_err(invalid)?;
        client.follow_ticket(&ticket, move || Some(find_cluster(given.as_deref()).ok()?.ticket));
        let runtime = Handle::current();
        let is_closed = watch::Sender::new(false);
        let cluster = Self {
            inner: Arc::new(Inner {
                client,
                runtime,
                is_closed,
                closing: Mutex::default(),
                leases: Mutex::default(),
                login,
            }),
        };
        let asked = cluster.client().send_within(GetMembers { asker: None }, CONNECT_TIME).await;
        asked.map_err(|error| {
            if matches!(error.code, ErrorCode::Unauthorized | ErrorCode::Forbidden) {
                return of_cluster(error);
            }
            let message = format!("the cluster does not answer: {}", error.message);
            Error::new(ErrorKind::Unavailable, message)
                .with_code(error.code.name())
                .with_hint("Check that its nodes run, and that the ticket is theirs")
        })?;
        Ok(cluster)
    }

    /// The token of this connection. A cluster without tokens takes Vault's token, or that of its first node.
    pub(crate) fn secrets_token(&self) -> Option<SecretText> {
        let Login { token, ticket_file, .. } = &self.inner.login;
        let of_node = || {
            let file = ticket_file.as_ref()?.with_file_name(aspen_secrets::ROOT_TOKEN_FILE);
            Some(aspen_client::read_secret_file(&file).ok()??.expose().to_owned())
        };
        let other = || {
            Some(SecretText::new(setting(None, "VAULT_TOKEN").or_else(of_node)?.trim().to_owned()))
        };
        token.clone().or_else(other)
    }

    /// Runs `aspen` with the token of this connection. `key` is the file with the key of an operator.
    pub(crate) fn operator(&self, key: Option<String>, program: Option<String>) -> Operator {
        let Login { given, ticket, token, .. } = &self.inner.login;
        // The ticket may be newer by now, and the user may have switched to another cluster.
        let newer = find_cluster(given.as_deref())
            .ok()
            .filter(|it| it.ticket.cluster_id == ticket.cluster_id);
        let ticket = newer.map_or_else(|| ticket.to_text(), |it| it.ticket.to_text());
        let mut environment = vec![
            ("ASPEN_TICKET", Some(ticket.expose().to_owned())),
            ("ASPEN_TOKEN", token.as_ref().map(|token| token.expose().to_owned())),
            ("ASPEN_CONTEXT", None),
        ];
        environment.extend(key.map(|key| ("ASPEN_OPERATOR_KEY", Some(key))));
        let program = program.unwrap_or_else(|| "aspen".to_owned());
        Operator { program, options: Vec::new(), environment, health: ["cluster", "health"] }
    }

    /// The client underneath, for [`jobs`](crate::jobs) and for any other request.
    pub fn client(&self) -> &Client {
        &self.inner.client
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.inner.runtime
    }

    /// Waits for an answer of the cluster, as long as the connection is not closed.
    pub(crate) async fn answer<T>(
        &self,
        answer: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, Error> {
        self.unless_closed(answer).await?.map_err(of_cluster)
    }

    pub(crate) async fn unless_closed<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        let mut is_closed = self.inner.is_closed.subscribe();
        tokio::select! {
            biased;
            _ = is_closed.wait_for(|is_closed| *is_closed) => Err(closed()),
            done = work => Ok(done),
        }
    }

    /// A value as a key holds it: a large one becomes a reference to a blob, which is added to `hold`.
    pub(crate) async fn stored(&self, value: Bytes, hold: &mut Hold) -> Result<Bytes, Error> {
        self.unless_closed(large::stored(self.client(), value, hold)).await?.map_err(of_blobs)
    }

    /// The value that a key stands for.
    pub(crate) async fn loaded(&self, held: Bytes) -> Result<Bytes, Error> {
        self.unless_closed(large::loaded(self.client(), held)).await?.map_err(of_blobs)
    }

    pub(crate) async fn entry(&self, key: &Key, mut item: Item) -> Result<Entry, Error> {
        item.value = self.loaded(item.value).await?;
        Ok(Entry { key: key.to_string(), value: item.value, revision: item.mod_revision.0 })
    }

    /// The value of a key: the newest one, or the one at a revision.
    #[net_task::boxed]
    pub async fn get(&self, name: &str, revision: Option<u64>) -> Result<Option<Entry>, Error> {
        let key = key(name)?;
        let read = ReadKey { revision: revision.map(Revision), ..ReadKey::newest(key.clone()) };
        match self.answer(self.client().send(read)).await?.item {
            Some(item) => self.entry(&key, item).await.map(Some),
            None => Ok(None),
        }
    }

    /// Sets a key, for some time if `ttl` says so. Returns the revision of the write.
    #[net_task::boxed]
    pub async fn set(&self, name: &str, value: Bytes, ttl: Option<Duration>) -> Result<u64, Error> {
        self.set_for(name, value, lifetime(ttl)).await
    }

    async fn set_for(&self, name: &str, value: Bytes, lifetime: Lifetime) -> Result<u64, Error> {
        let mut hold = Hold::default();
        let key = key(name)?;
        let value = self.stored(value, &mut hold).await?;
        let written = self.answer(self.client().set_with_lifetime(key, value, lifetime)).await?;
        hold.end().await;
        Ok(written.revision.0)
    }

    /// The same with a lifetime, or with the number of a lease that the key ends with.
    pub(crate) async fn set_with(
        &self,
        name: &str,
        value: Bytes,
        ttl: Option<Duration>,
        lease: Option<String>,
    ) -> Result<u64, Error> {
        let Some(lease) = lease else { return self.set(name, value, ttl).await };
        if ttl.is_some() {
            return Err(invalid("a key has a time to live or a lease, not both"));
        }
        let lease_id = LeaseId(lease.parse().map_err(|_| invalid("a lease is a number"))?);
        self.set_for(name, value, Lifetime::Lease { lease_id }).await
    }

    /// Deletes a key. Returns whether it was there.
    #[net_task::boxed]
    pub async fn delete(&self, name: &str) -> Result<bool, Error> {
        Ok(self.answer(self.client().delete(key(name)?)).await?.was_deleted)
    }

    /// Sets a key if it holds `expected`, or if it is absent and `expected` is too. Returns whether it did.
    #[net_task::boxed]
    pub async fn compare_and_swap(
        &self,
        name: &str,
        expected: Option<Bytes>,
        value: Bytes,
    ) -> Result<bool, Error> {
        let mut hold = Hold::default();
        let key = key(name)?;
        let value = self.stored(value, &mut hold).await?;
        let expected = match expected {
            Some(expected) => Some(self.stored(expected, &mut hold).await?),
            None => None,
        };
        let swapped = self.client().compare_and_swap(key, expected, value, lifetime(None));
        let is_success = self.answer(swapped).await?.is_success;
        hold.end().await;
        Ok(is_success)
    }

    /// The keys with a prefix in byte order, as they are at one moment.
    pub fn scan(&self, start: &str) -> Result<Scan, Error> {
        let pages = self.client().pages(ScanKeys::newest(prefix(start)?));
        Ok(Scan { cluster: self.clone(), pages, read: VecDeque::new() })
    }

    /// The leases that languages hold, by their numbers.
    pub(crate) fn leases(&self) -> Guard<'_, BTreeMap<u64, Arc<Lease>>> {
        lock(&self.inner.leases)
    }

    /// Ends the connection. Everything that waits for an answer fails. The end continues if this future is
    /// dropped.
    #[net_task::boxed]
    pub async fn close(&self) {
        let begin = || {
            let cluster = self.clone();
            let ending = self.inner.runtime.spawn(async move { cluster.end().await });
            ending.map(drop).boxed().shared()
        };
        let closing = lock(&self.inner.closing).get_or_insert_with(begin).clone();
        closing.await;
    }

    async fn end(&self) {
        let leases = std::mem::take(&mut *self.leases());
        let revoked = join_all(leases.values().map(|lease| lease.revoke()));
        // Without an answer, the leases end by themselves.
        let _ = tokio::time::timeout(REVOKE_TIME, revoked).await;
        self.inner.is_closed.send_replace(true);
        self.client().shutdown().await;
    }
}

/// The entries of a scan, which are read as they are needed.
#[derive(Debug)]
pub struct Scan {
    cluster: Cluster,
    pages: Pages<ScanKeys>,
    read: VecDeque<KeyValue>,
}

impl Scan {
    /// The next entry; `None` after the last one. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        loop {
            if let Some(KeyValue { key, item }) = self.read.front() {
                let entry = self.cluster.entry(key, item.clone()).await?;
                self.read.pop_front();
                return Ok(Some(entry));
            }
            let page = async { self.pages.next().await.transpose() };
            match self.cluster.answer(page).await? {
                Some(page) => self.read.extend(page.entries),
                None => return Ok(None),
            }
        }
    }
}
