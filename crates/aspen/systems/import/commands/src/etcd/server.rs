//! Reads the keys, leases and changes of a running etcd.

use std::cell::Cell;

use aspen_api::KeyRange;
use aspen_command::{Exit, Failure};
use bytes::Bytes;
use prost::Message;

use super::EtcdImport;
use super::grpc::{Call, Connection, TOO_LARGE, broken, within};
use super::limits::{CALL_TIMEOUT, MAX_PAGE_KEYS, PAGE_BYTES, PAGE_TIMEOUT};
use super::proto::{
    AuthenticateRequest, AuthenticateResponse, Empty, Header, Lease, LeasesResponse, RangeRequest,
    RangeResponse, TimeToLiveResponse, WatchCreateRequest, WatchRequest,
};

/// Number of keys in a page while their sizes are unknown.
const FIRST_PAGE_KEYS: usize = 100;

pub(super) struct Server {
    connection: Connection,
    start: Bytes,
    end: Bytes,
    page_keys: Cell<usize>,
}

async fn log_in(connection: &Connection, user: &str) -> Result<Option<String>, Failure> {
    let variable = std::env::var("ETCDCTL_PASSWORD").ok();
    let both = user.split_once(':').or(variable.as_deref().map(|password| (user, password)));
    let (name, password) = both
        .ok_or_else(|| Failure::usage("the user of etcd has no password. Set ETCDCTL_PASSWORD"))?;
    let request = AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
    match connection.unary("Auth/Authenticate", &request, CALL_TIMEOUT).await {
        Ok(AuthenticateResponse { token }) => Ok(Some(token)),
        Err(failure) if failure.message.contains("authentication is not enabled") => Ok(None),
        Err(failure) => Err(failure),
    }
}

impl Server {
    /// Connects to the first endpoint that answers.
    pub(super) async fn connect(import: &EtcdImport) -> Result<Self, Failure> {
        let mut last = broken("no endpoint");
        for endpoint in import.source.split(',') {
            match Self::connect_to(endpoint.trim(), import).await {
                Err(failure) if failure.exit == Exit::NotConnected => last = failure,
                done => return done,
            }
        }
        last.message +=
            &format!(". Check {}, and for TLS also --cacert, --cert and --key", import.source);
        Err(last)
    }

    async fn connect_to(endpoint: &str, import: &EtcdImport) -> Result<Self, Failure> {
        let mut connection =
            within(CALL_TIMEOUT, Connection::open(endpoint, &import.options)).await?;
        if let Some(user) = &import.options.user {
            connection.token = log_in(&connection, user.expose()).await?;
        }
        // For etcd, a zero byte is the first key, and also the end of all keys.
        let range = KeyRange::from(import.prefix());
        let start = Bytes::copy_from_slice(range.start().max(&[0]));
        let end = Bytes::copy_from_slice(range.end().unwrap_or(&[0]));
        let server = Self { connection, start, end, page_keys: Cell::new(FIRST_PAGE_KEYS) };
        server.head().await?;
        Ok(server)
    }

    pub(super) async fn head(&self) -> Result<Header, Failure> {
        let request =
            RangeRequest { key: self.start.clone(), count_only: true, ..RangeRequest::default() };
        let answer: RangeResponse =
            self.connection.unary("KV/Range", &request, CALL_TIMEOUT).await?;
        Ok(answer.header)
    }

    pub(super) async fn page(&self, from: Bytes, revision: u64) -> Result<RangeResponse, Failure> {
        let key = from.max(self.start.clone());
        let mut request =
            RangeRequest { key, range_end: self.end.clone(), revision, ..RangeRequest::default() };
        loop {
            // etcd limits a page only by its number of keys, so the last page predicts their size.
            let keys = self.page_keys.get();
            request.limit = keys as u64;
            match self.connection.unary::<RangeResponse>("KV/Range", &request, PAGE_TIMEOUT).await {
                Ok(page) => {
                    let fitting = page.kvs.len() * PAGE_BYTES / page.encoded_len().max(1);
                    self.page_keys.set(fitting.clamp(1, MAX_PAGE_KEYS));
                    return Ok(page);
                }
                Err(failure) if failure.code == TOO_LARGE && keys > 1 => {
                    self.page_keys.set(keys.div_ceil(16));
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    pub(super) async fn leases(&self) -> Result<Vec<u64>, Failure> {
        let answer: LeasesResponse =
            self.connection.unary("Lease/LeaseLeases", &Empty {}, PAGE_TIMEOUT).await?;
        Ok(answer.leases.iter().map(|lease| lease.id).collect())
    }

    pub(super) async fn granted_seconds(&self, id: u64) -> Result<u64, Failure> {
        let answer: TimeToLiveResponse = self
            .connection
            .unary("Lease/LeaseTimeToLive", &Lease { id, ttl: 0 }, CALL_TIMEOUT)
            .await?;
        Ok(answer.granted_ttl)
    }

    pub(super) async fn watch(&self, start_revision: u64) -> Result<Call, Failure> {
        let create = WatchCreateRequest {
            key: self.start.clone(),
            range_end: self.end.clone(),
            start_revision,
        };
        let request = WatchRequest { create: Some(create), progress: None };
        within(CALL_TIMEOUT, self.connection.begin("Watch/Watch", &request, false)).await
    }
}
