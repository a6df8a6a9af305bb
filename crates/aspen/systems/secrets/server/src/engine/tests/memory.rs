//! Rows in memory, and calls of an engine over them.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::{Consistency, ScanKeys};
use aspen_api::service::BoxFuture;
use aspen_api::{KeySet, KeyValueStore, Prefix, RequestId, StoreFuture};
use aspen_kv::{Command, MemoryStore, Query, ReplicatedState, Store, Watchers};
use aspen_secrets::Operation;
use aspen_table::AnyStore;
use serde_json::{Map, Value};
use tokio::task::yield_now;

use crate::cipher::{Cipher, SecretKey};
use crate::guard::WriteGuard;
use crate::{Call, CallArguments, Engine, Failure, Lifetimes, Reply, Rows};

/// The time of a call: in September 2020.
pub(crate) const NOW_MS: u64 = 1_600_000_000_000;

/// A store whose every use lets other callers go first.
#[derive(Clone)]
struct Yielding(Arc<MemoryStore>);

impl ReplicatedState for Yielding {
    fn propose(
        &self,
        command: Command,
        id: Option<RequestId>,
        reach: Option<KeySet>,
    ) -> impl StoreFuture<aspen_kv::Reply> {
        async move {
            yield_now().await;
            self.0.propose(command, id, reach).await
        }
    }

    fn query<Q: Query>(&self, consistency: Consistency, query: Q) -> impl StoreFuture<Q::Reply> {
        async move {
            yield_now().await;
            self.0.query(consistency, query).await
        }
    }

    fn watchers(&self) -> &Arc<Watchers> {
        ReplicatedState::watchers(&self.0)
    }

    fn pause(&self, time: Duration) -> impl Future<Output = ()> + Send {
        self.0.pause(time)
    }
}

/// Checks the arguments before each change, as the system does.
impl WriteGuard for CallArguments {
    fn check_write(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { self.check() })
    }
}

/// A mount of an engine, with the id `id`.
#[derive(Clone)]
pub(crate) struct Mount {
    engine: Arc<dyn Engine>,
    options: Arc<Map<String, Value>>,
    store: AnyStore,
    key: SecretKey,
    pub(crate) now_ms: u64,
}

impl Mount {
    pub(crate) fn new(engine: impl Engine, options: Value) -> Self {
        let options = Arc::new(options.as_object().unwrap().clone());
        let store = AnyStore::new(Store(Yielding(Arc::new(MemoryStore::new()))));
        Self { engine: Arc::new(engine), options, store, key: SecretKey::random(), now_ms: NOW_MS }
    }

    /// The names of all rows, without the prefix of the engine, and their opened values.
    pub(crate) async fn rows(&self) -> Vec<(String, String)> {
        let prefix = format!("__secrets:{}/", self.engine.kind());
        let all = self.store.scan(ScanKeys::newest(Prefix::ALL)).await.unwrap().entries;
        let rows = all.into_iter().map(|row| {
            let name = row.key.as_text().unwrap();
            let is_of = |table: &&dyn aspen_table::AnyTable| {
                name.starts_with(&format!("{}id", table.prefix()))
            };
            assert!(
                self.engine.tables().iter().any(is_of),
                "disabling the mount would leave {name}"
            );
            let value = Cipher::new(&self.key).open(name.as_bytes(), &row.item.value).unwrap();
            (
                name.strip_prefix(&prefix).unwrap().to_owned(),
                String::from_utf8_lossy(&value).into_owned(),
            )
        });
        rows.collect()
    }

    pub(crate) async fn names(&self) -> Vec<String> {
        self.rows().await.into_iter().map(|(name, _)| name).collect()
    }

    pub(crate) async fn call(
        &self,
        operation: Operation,
        path: &str,
        arguments: Value,
    ) -> Result<Reply, Failure> {
        let given = Arc::new(CallArguments::new(path, arguments.as_object().unwrap().clone()));
        let rows = Rows::new(self.store.clone(), Cipher::new(&self.key)).of_mount("id");
        let arguments = given.arguments();
        let options = &*self.options;
        let now_ms = self.now_ms;
        let call =
            Call { operation, path, arguments, options, lifetimes: Lifetimes::default(), now_ms };
        let answer = self.engine.call(&rows.behind(given.clone()), call).await?;
        given.check().map(|()| answer)
    }

    /// The data of an answer.
    pub(crate) async fn data(&self, operation: Operation, path: &str, arguments: Value) -> Value {
        match self.call(operation, path, arguments).await {
            Ok(Reply::Data(data) | Reply::Cacheable(data, _)) => data,
            Ok(other) => panic!("{path}: {other:?}"),
            Err(failure) => panic!("{path}: {failure}"),
        }
    }

    pub(crate) async fn read(&self, path: &str) -> Value {
        self.data(Operation::Read, path, Value::Object(Map::new())).await
    }

    pub(crate) async fn write(&self, path: &str, arguments: Value) -> Value {
        self.data(Operation::Write, path, arguments).await
    }

    /// A write without an answer.
    pub(crate) async fn done(&self, operation: Operation, path: &str, arguments: Value) {
        let answer = self.call(operation, path, arguments).await;
        assert!(answer == Ok(Reply::Done), "{path}: {answer:?}");
    }

    /// The status and text of a call that fails.
    pub(crate) async fn refusal(
        &self,
        operation: Operation,
        path: &str,
        arguments: Value,
    ) -> (u16, String) {
        match self.call(operation, path, arguments).await {
            Ok(answer) => panic!("{path}: {answer:?}"),
            Err(failure) => (failure.status, failure.text),
        }
    }
}
