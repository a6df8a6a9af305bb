//! PostgreSQL's protocol for one client. The node's listener has done TLS and the login.
//!
//! `datafusion-postgres` gives the messages, the types and `pg_catalog`. Its own handlers are not used to run
//! statements, since they run all kinds, and accept settings that they ignore.

mod arrays;
mod commands;
mod copy;
mod cursors;
mod extended;
mod prepared;
mod types;

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use datafusion::error::DataFusionError;
use datafusion::prelude::SessionContext;
use datafusion_postgres::{DfSessionService, Parser, pgwire};
use futures_util::{Sink, SinkExt};
use net_sql_wire::Notice;
use pgwire::api::auth::{self, DefaultServerParameterProvider, StartupHandler};
use pgwire::api::portal::Format;
use pgwire::api::query::{
    ExtendedQueryHandler, SimpleQueryHandler, send_execution_response, send_query_response,
    send_ready_for_query,
};
use pgwire::api::results::Response;
use pgwire::api::store::PortalStore;
use pgwire::api::{ClientInfo, ClientPortalStore, PgWireServerHandlers};
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use pgwire::messages::simplequery::Query;
use pgwire::messages::startup::{ParameterStatus, SecretKey};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage};
use tokio::net::UnixStream;

use self::cursors::Cursors;
use self::prepared::{Delivery, Prepared};
use crate::error::explain;
use crate::lock;
use crate::session::Session;
use crate::settings::{SERVER_VERSION, Settings};
use crate::statement::Snapshot;

pub(crate) async fn serve(
    session: Session,
    client: UnixStream,
    key: (i32, i32),
) -> std::io::Result<()> {
    let types = DfSessionService::new(Arc::new(SessionContext::new())).query_parser();
    let connection = Connection { session: Arc::new(session), types, key, state: Arc::default() };
    pgwire::tokio::process_socket_unix(client, connection).await
}

#[derive(Clone)]
struct Connection {
    session: Arc<Session>,
    /// Finds PostgreSQL's types for parameters.
    types: Arc<Parser>,
    key: (i32, i32),
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Those of finished statements, until they are sent.
    notices: Vec<Notice>,
    /// The settings after the login, to which `RESET ALL` returns.
    first_settings: Settings,
    /// The time zone that the client was last told.
    reported_zone: String,
    /// That of the current transaction, if it repeats its reads.
    snapshot: Option<Arc<Snapshot>>,
    cursors: Cursors,
}

fn to_client(severity: &str, error: DataFusionError) -> PgWireError {
    let error = explain(error);
    let message = error.message.replace('\0', "\\0");
    PgWireError::UserError(Box::new(ErrorInfo::new(
        severity.into(),
        error.kind.sqlstate().into(),
        message,
    )))
}

fn failed(error: DataFusionError) -> PgWireError {
    to_client("ERROR", error)
}

impl Connection {
    async fn respond<C>(
        &self,
        client: &mut C,
        prepared: &Prepared,
        response: Response,
        describes: bool,
    ) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<Backend> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let (tag, status) = match response {
            Response::Query(rows) => {
                match &prepared.delivery {
                    Delivery::Copy(format) => format.send(client, rows).await?,
                    _ => send_query_response(client, rows, describes).await?,
                }
                return Ok(self.send_notices(client).await?);
            }
            Response::TransactionStart(tag) => (tag, TransactionStatus::Transaction),
            Response::TransactionEnd(tag) => {
                client.portal_store().clear_portals();
                (tag, TransactionStatus::Idle)
            }
            Response::Execution(tag) => (tag, client.transaction_status()),
            _ => return Ok(()),
        };
        client.set_transaction_status(status);
        let zone = lock(&self.session.settings).get("timezone").map_err(failed)?;
        let reported = std::mem::replace(&mut lock(&self.state).reported_zone, zone.clone());
        if reported != zone {
            client
                .feed(Backend::ParameterStatus(ParameterStatus::new("TimeZone".into(), zone)))
                .await?;
        }
        send_execution_response(client, tag).await
    }

    async fn send_notices<C: Sink<Backend> + Unpin>(&self, client: &mut C) -> Result<(), C::Error> {
        let notices = std::mem::take(&mut lock(&self.state).notices);
        for notice in notices {
            let text = match notice {
                Notice::Missing(what) => format!("the answer lacks {what}"),
                Notice::Warning(text) => text,
            };
            let warning = ErrorInfo::new("WARNING".into(), "01000".into(), text);
            client.feed(Backend::NoticeResponse(warning.into())).await?;
        }
        Ok(())
    }
}

impl PgWireServerHandlers for Connection {
    fn simple_query_handler(&self) -> Arc<impl SimpleQueryHandler> {
        Arc::new(self.clone())
    }

    fn extended_query_handler(&self) -> Arc<impl ExtendedQueryHandler> {
        Arc::new(self.clone())
    }

    fn startup_handler(&self) -> Arc<impl StartupHandler> {
        Arc::new(self.clone())
    }
}

#[async_trait]
impl StartupHandler for Connection {
    async fn on_startup<C>(
        &self,
        client: &mut C,
        message: PgWireFrontendMessage,
    ) -> PgWireResult<()>
    where
        C: ClientInfo + Sink<Backend> + Unpin + Send + Sync,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let PgWireFrontendMessage::Startup(startup) = message else { return Ok(()) };
        auth::protocol_negotiation(client, &startup).await?;
        let mut settings = Settings::default();
        for (name, value) in &startup.parameters {
            let applied = match &*name.to_ascii_lowercase() {
                "options" => settings.set_all(value),
                "statement_timeout" | "application_name" | "allow_partial" => {
                    settings.set(name, value)
                }
                // Drivers send their time zone and formats unasked. The reply tells them which ones hold.
                "timezone" => settings.set(name, value).or(Ok(())),
                _ => Ok(()),
            };
            applied.map_err(|error| to_client("FATAL", error))?;
        }
        let zone = settings.get("timezone").map_err(failed)?;
        *lock(&self.session.settings) = settings.clone();
        *lock(&self.state) =
            State { first_settings: settings, reported_zone: zone.clone(), ..State::default() };
        client.set_pid_and_secret_key(self.key.0, SecretKey::I32(self.key.1));
        let mut parameters = DefaultServerParameterProvider::default();
        parameters.server_version = SERVER_VERSION.to_owned();
        parameters.default_transaction_read_only = true;
        parameters.is_superuser = false;
        parameters.time_zone = zone;
        auth::finish_authentication(client, &parameters).await
    }
}

#[async_trait]
impl SimpleQueryHandler for Connection {
    async fn on_query<C>(&self, client: &mut C, query: Query) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<Backend> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        SimpleQueryHandler::do_query(self, client, &query.query).await?;
        send_ready_for_query(client, client.transaction_status()).await
    }

    /// Sends each result itself, so that a statement ends before the next one begins.
    async fn do_query<C>(&self, client: &mut C, sql: &str) -> PgWireResult<Vec<Response>>
    where
        C: ClientInfo + ClientPortalStore + Sink<Backend> + Unpin + Send + Sync,
        C::PortalStore: PortalStore,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let statements = self.session.parse(sql).await.map_err(failed)?;
        if statements.is_empty() {
            client.feed(Backend::EmptyQueryResponse(EmptyQueryResponse::new())).await?;
        }
        for parsed in statements {
            let prepared = self.prepare(parsed, &[]).await?;
            let response = self.execute(&prepared, Vec::new(), &Format::UnifiedText).await?;
            self.respond(client, &prepared, response, true).await?;
        }
        Ok(Vec::new())
    }
}
