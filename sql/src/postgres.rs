//! PostgreSQL's protocol for one client. The node's listener has done TLS and the login.
//!
//! `datafusion-postgres` gives the messages, the types and `pg_catalog`. Its own handlers are not used to run
//! statements, since they run all kinds, and accept settings that they ignore.

mod arrays;
mod commands;
mod extended;
mod types;
mod uses;

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::ParamValues;
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast;
use datafusion_postgres::arrow_pg::datatypes::arrow_schema_to_pg_fields;
use datafusion_postgres::{DfSessionService, Parser, pgwire};
use futures_util::stream::{iter, once};
use futures_util::{Sink, SinkExt, StreamExt, TryStreamExt};
use net_sql_wire::Notice;
use pgwire::api::auth::{self, DefaultServerParameterProvider, StartupHandler};
use pgwire::api::portal::Format;
use pgwire::api::query::{
    ExtendedQueryHandler, SimpleQueryHandler, send_execution_response, send_query_response,
    send_ready_for_query,
};
use pgwire::api::results::{QueryResponse, Response};
use pgwire::api::stmt::QueryParser;
use pgwire::api::store::PortalStore;
use pgwire::api::{ClientInfo, ClientPortalStore, PgWireServerHandlers, Type};
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use pgwire::messages::simplequery::Query;
use pgwire::messages::startup::SecretKey;
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage};
use tokio::net::UnixStream;

use crate::error::explain;
use crate::session::{Analysed, Session};
use crate::settings::SERVER_VERSION;
use crate::{arguments, lock};

pub(crate) async fn serve(
    session: Session,
    client: UnixStream,
    key: (i32, i32),
) -> std::io::Result<()> {
    let types = DfSessionService::new(Arc::new(SessionContext::new())).query_parser();
    let connection = Connection { session: Arc::new(session), types, key, notices: Arc::default() };
    pgwire::tokio::process_socket_unix(client, connection).await
}

#[derive(Clone)]
struct Connection {
    session: Arc<Session>,
    /// Finds PostgreSQL's types for parameters.
    types: Arc<Parser>,
    key: (i32, i32),
    /// Those of finished statements, until they are sent.
    notices: Arc<Mutex<Vec<Notice>>>,
}

/// A parsed statement. Commands of the connection, such as `SET`, have no plan.
#[derive(Clone, Debug)]
struct Prepared {
    parsed: ast::Statement,
    plan: Option<LogicalPlan>,
    reuse: Reuse,
    parameters: Vec<Type>,
    /// The columns of the plan, as the client is told.
    columns: SchemaRef,
    /// The plan could not be analysed without values, so `columns` has the planner's first types.
    are_types_guessed: bool,
}

/// How much of a plan serves all its executions.
#[derive(Clone, Debug)]
enum Reuse {
    /// It has no parameters.
    Analysis(Analysed),
    Plan,
    /// It depends on the digits of a numeric parameter, or may depend on the time.
    Nothing,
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
    async fn prepare(
        &self,
        parsed: ast::Statement,
        declared: &[Option<Type>],
    ) -> PgWireResult<Prepared> {
        if commands::is_command(&parsed) {
            let columns = Schema::empty().into();
            return Ok(Prepared {
                parsed,
                plan: None,
                reuse: Reuse::Nothing,
                parameters: Vec::new(),
                are_types_guessed: false,
                columns,
            });
        }
        types::check(declared).map_err(failed)?;
        let declared = types::complete(&parsed, declared);
        let plan = self
            .session
            .plan(types::declare(parsed.clone(), &declared, &[]))
            .await
            .map_err(failed)?;
        uses::check(&plan).map_err(failed)?;
        let mut parameters = self
            .types
            .get_parameter_types(&(String::new(), Some((parsed.clone(), plan.clone()))))?;
        for (of, declared) in parameters.iter_mut().zip(&declared) {
            *of = declared.as_ref().unwrap_or(of).clone();
        }
        parameters.iter_mut().filter(|of| **of == Type::UNKNOWN).for_each(|of| *of = Type::TEXT);
        let analysed = self.session.analyse(plan.clone()).await;
        let are_types_guessed = analysed.is_err();
        let columns = analysed.as_ref().map_or(plan.schema(), Analysed::columns);
        let columns = types::described(columns);
        let reuse =
            if parameters.contains(&Type::NUMERIC) || !arguments::computed(&parsed).is_empty() {
                Reuse::Nothing
            } else if parameters.is_empty() {
                Reuse::Analysis(analysed.map_err(failed)?)
            } else {
                Reuse::Plan
            };
        Ok(Prepared { parsed, plan: Some(plan), reuse, parameters, columns, are_types_guessed })
    }

    /// The plan with these values for its parameters. `None` for a command.
    async fn bind(
        &self,
        prepared: &Prepared,
        values: Vec<ScalarAndMetadata>,
    ) -> Result<Option<Analysed>, DataFusionError> {
        self.session.begin().await;
        let plan = match (&prepared.plan, &prepared.reuse) {
            (None, _) => return Ok(None),
            (_, Reuse::Analysis(plan)) => return Ok(Some(plan.clone())),
            (Some(plan), Reuse::Plan) => plan.clone(),
            (_, Reuse::Nothing) => {
                let declared: Vec<_> = prepared.parameters.iter().cloned().map(Some).collect();
                self.session
                    .plan(types::declare(prepared.parsed.clone(), &declared, &values))
                    .await?
            }
        };
        let bound = plan.replace_params_with_values(&ParamValues::List(values))?;
        self.session.analyse(bound).await.map(Some)
    }

    async fn execute(
        &self,
        prepared: &Prepared,
        values: Vec<ScalarAndMetadata>,
        format: &Format,
    ) -> PgWireResult<Response> {
        let fields = Arc::new(self.get_result_schema(prepared, Some(format))?);
        let Some(plan) = self.bind(prepared, values).await.map_err(failed)? else {
            return commands::run(&prepared.parsed, &mut lock(&self.session.settings), fields);
        };
        if prepared.are_types_guessed {
            let actual =
                arrow_schema_to_pg_fields(&types::described(plan.columns()), format, None)?;
            if actual.iter().zip(fields.iter()).any(|(it, told)| it.datatype() != told.datatype()) {
                return types::misfit().map_err(failed);
            }
        }
        let options = lock(&self.session.settings).options;
        let notices = self.notices.clone();
        let (statement, batches) = self.session.run(plan, options).await.map_err(failed)?;
        let columns = fields.clone();
        let schema = prepared.columns.clone();
        let rows = batches.map(move |batch| {
            types::rows(&batch.map_err(failed)?, &schema, columns.clone()).map(iter).map_err(failed)
        });
        let end = once(async move { lock(&notices).extend(statement.notices()) })
            .filter_map(async |()| None);
        Ok(Response::Query(QueryResponse::new(fields, rows.try_flatten().chain(end))))
    }

    async fn respond<C>(
        &self,
        client: &mut C,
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
                send_query_response(client, rows, describes).await?;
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
        send_execution_response(client, tag).await
    }

    async fn send_notices<C: Sink<Backend> + Unpin>(&self, client: &mut C) -> Result<(), C::Error> {
        let notices = std::mem::take(&mut *lock(&self.notices));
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
        for (name, value) in &startup.parameters {
            let mut settings = lock(&self.session.settings);
            let applied = match &**name {
                "options" => settings.set_all(value),
                "statement_timeout" | "application_name" | "allow_partial" => {
                    settings.set(name, value)
                }
                // Drivers send their time zone and formats unasked. The reply tells them which ones hold.
                _ => Ok(()),
            };
            applied.map_err(|error| to_client("FATAL", error))?;
        }
        client.set_pid_and_secret_key(self.key.0, SecretKey::I32(self.key.1));
        let mut parameters = DefaultServerParameterProvider::default();
        parameters.server_version = SERVER_VERSION.to_owned();
        parameters.default_transaction_read_only = true;
        parameters.is_superuser = false;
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
            self.respond(client, response, true).await?;
        }
        Ok(Vec::new())
    }
}
