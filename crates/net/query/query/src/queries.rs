//! The RPC service that runs SQL queries and their steps.

use std::os::unix::net::UnixStream as Socket;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_node::{MeshNode, RpcFailure, RpcSender, ServeError, Served};
use net_redex::Logs;
use net_sql_wire::limits::{MAX_QUERY_BYTES, MAX_QUERY_TIME};
use net_sql_wire::{ErrorKind, Output, Query, QueryError, QueryResult, Step, TableSchema, Task};
use net_task::{FairSemaphore, Permit};
use net_types::QuotaRule;
use tokio::sync::{Notify, mpsc};

use crate::engine::on_query_threads;
use crate::limits::{LOG_READ_TIMEOUT, MAX_ENGINES, MAX_PAGES, MAX_STEP_ENGINES, MAX_STEP_RESULTS};
use crate::session::Session;
use crate::{Catalog, Credentials, tables};

/// The name of the service. It checks the rights of its callers, so guests may reach it.
pub const SERVICE: &str = "net.query";

/// The queries of one node. Clones share its limits.
#[derive(Clone)]
pub struct Queries {
    pub(crate) node: MeshNode,
    pub(crate) logs: Logs,
    pub(crate) catalog: Arc<dyn Catalog>,
    pub(crate) steps: FairSemaphore,
    pub(crate) pages: FairSemaphore,
    pub(crate) results: FairSemaphore,
    engines: FairSemaphore,
}

/// A client of PostgreSQL's protocol that has logged in.
pub struct Connection {
    /// Carries the protocol, from the client's startup message on.
    pub socket: Socket,
    /// The process id and the secret with which the client cancels.
    pub key: (i32, i32),
    /// Cancels the running statement.
    pub cancel: Arc<Notify>,
}

impl Queries {
    /// Queries over the tables of a catalogue and of the mesh. `logs` are those of the node's own storage.
    pub fn new(node: &MeshNode, logs: &Logs, catalog: Arc<dyn Catalog>) -> Self {
        let slots = |resource, count| FairSemaphore::new(resource, count as u64, QuotaRule::Half);
        let engines = slots("SQL engines", MAX_ENGINES);
        let steps = slots("engines for steps", MAX_STEP_ENGINES);
        let pages = slots("pages", MAX_PAGES);
        let results = slots("results of steps", MAX_STEP_RESULTS);
        Self {
            node: node.clone(),
            logs: logs.clone().with_timeout(LOG_READ_TIMEOUT),
            catalog,
            steps,
            pages,
            results,
            engines,
        }
    }

    /// Answers other nodes until the result is dropped.
    pub fn serve(&self) -> Result<Served, ServeError> {
        let queries = self.clone();
        let replica = self.clone();
        let service = self.node.service(SERVICE).unlisted();
        let service = service.server_stream(
            "run",
            move |call, (token, query): (Option<Bytes>, Query), sender| {
                queries.clone().stream(
                    Credentials { entity: Some(call.entity.0), token },
                    query,
                    sender,
                )
            },
        );
        let service = service.unary("step", move |call, (caller, step): (Credentials, Step)| {
            let replica = replica.clone();
            async move {
                Ok(if replica.catalog.is_member(call.peer) {
                    on_query_threads(replica.run_step(caller, step)).await
                } else {
                    Err(ErrorKind::Unavailable.error("only members send steps"))
                })
            }
        });
        service.start()
    }

    /// Runs an engine for a connection, until one of them ends.
    #[net_task::boxed]
    pub async fn connect(&self, caller: Credentials, connection: Connection) -> QueryResult<()> {
        let (slot, tables) = self.admit(&caller).await?;
        let mut session = Session::new(self, caller, &slot);
        session.cancel = connection.cancel;
        on_query_threads(
            session.run(Task::Connection(tables, connection.key), Some(connection.socket)),
        )
        .await
    }

    /// Runs a query over another catalogue, within the limits of this node. Other nodes compute no steps for
    /// it.
    pub async fn run_over(
        &self,
        catalog: Arc<dyn Catalog>,
        query: Query,
        output: mpsc::Sender<QueryResult<Output>>,
    ) -> QueryResult<()> {
        // Replicas reject an empty token. Without any token, they might allow everything.
        let caller = Credentials { entity: None, token: Some(Bytes::new()) };
        on_query_threads(Self { catalog, ..self.clone() }.run(caller, query, output)).await
    }

    async fn admit(&self, caller: &Credentials) -> QueryResult<(Permit, Vec<TableSchema>)> {
        let view = self.catalog.view(caller).await?;
        let slot = self.engines.try_acquire(view.team().as_deref(), 1).map_err(|_| {
            ErrorKind::Unavailable.error(format!(
                "too many queries and SQL connections: a node has {MAX_ENGINES}, and a team at most half of \
                 the slots that others leave. Close some, or try again"
            ))
        })?;
        let mut all = [view.tables(), tables::schemas(&*view)].concat();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all.dedup_by(|a, b| a.name == b.name);
        Ok((slot, all))
    }

    async fn stream(
        self,
        caller: Credentials,
        query: Query,
        mut sender: RpcSender<QueryResult<Output>>,
    ) -> Result<(), RpcFailure> {
        let (output, mut parts) = mpsc::channel(1);
        let run = async move {
            if let Err(error) = on_query_threads(self.run(caller, query, output.clone())).await {
                output.send(Err(error)).await.map_err(RpcFailure::internal)?;
            }
            Ok(())
        };
        let forward = async {
            while let Some(part) = parts.recv().await {
                sender.send(&part).await.map_err(RpcFailure::internal)?;
            }
            Ok(())
        };
        tokio::try_join!(run, forward).map(drop)
    }

    async fn run(
        self,
        caller: Credentials,
        query: Query,
        output: mpsc::Sender<QueryResult<Output>>,
    ) -> QueryResult<()> {
        let limit = Duration::from_millis(query.timeout_ms);
        if query.sql.len().max(query.parameters.len()) > MAX_QUERY_BYTES || limit > MAX_QUERY_TIME {
            return Err(ErrorKind::Invalid.error(format!(
                "a query and its parameters have at most {MAX_QUERY_BYTES} bytes each, and {MAX_QUERY_TIME:?} of time"
            )));
        }
        let work = async {
            let (slot, tables) = self.admit(&caller).await?;
            let mut session = Session::new(&self, caller, &slot);
            session.output = Some(output);
            session.run(Task::Query(tables, query), None).await
        };
        tokio::time::timeout(limit, work).await.unwrap_or(Err(QueryError::timeout(limit)))
    }
}
