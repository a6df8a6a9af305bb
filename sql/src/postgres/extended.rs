//! Prepared statements: the extended protocol.

use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::temporal_conversions::MICROSECONDS_IN_DAY;
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::common::{ParamValues, ScalarValue};
use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::Statement;
use datafusion_postgres::arrow_pg::datatypes::arrow_schema_to_pg_fields;
use datafusion_postgres::arrow_pg::datatypes::df::deserialize_parameters_with_server_types;
use datafusion_postgres::pgwire;
use futures_util::Sink;
use net_sql_wire::ErrorKind;
use pg_interval::Interval;
use pgwire::api::portal::{Format, Portal, PortalExecutionState};
use pgwire::api::query::ExtendedQueryHandler;
use pgwire::api::results::{FieldFormat, FieldInfo, Response};
use pgwire::api::stmt::{QueryParser, StoredStatement};
use pgwire::api::store::{Entry, PortalStore};
use pgwire::api::{ClientInfo, ClientPortalStore, DEFAULT_NAME, Type};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::extendedquery::Execute;

use super::{Connection, Prepared, arrays, commands, failed, types};
use crate::error::{fail, refuse};
use crate::spelling;

#[async_trait]
impl QueryParser for Connection {
    type Statement = Prepared;

    async fn parse_sql<C>(
        &self,
        _: &C,
        sql: &str,
        declared: &[Option<Type>],
    ) -> PgWireResult<Option<Prepared>>
    where
        C: ClientInfo + Unpin + Send + Sync,
    {
        let mut statements = self.session.parse(sql).await.map_err(failed)?;
        match statements.pop() {
            None => Ok(None),
            Some(only) if statements.is_empty() => self.prepare(only, declared).await.map(Some),
            Some(_) => {
                fail(ErrorKind::Invalid, "a prepared statement has one query").map_err(failed)
            }
        }
    }

    fn get_parameter_types(&self, prepared: &Prepared) -> PgWireResult<Vec<Type>> {
        Ok(prepared.parameters.clone())
    }

    fn get_result_schema(
        &self,
        prepared: &Prepared,
        format: Option<&Format>,
    ) -> PgWireResult<Vec<FieldInfo>> {
        let format = format.unwrap_or(&Format::UnifiedText);
        match (&prepared.plan, &prepared.parsed) {
            (Some(_), _) => arrow_schema_to_pg_fields(&prepared.columns, format, None),
            (None, Statement::ShowVariable { variable }) => {
                let name = commands::setting_name(variable);
                Ok(vec![FieldInfo::new(name, None, None, Type::TEXT, format.format_for(0))])
            }
            (None, _) => Ok(Vec::new()),
        }
    }
}

#[async_trait]
impl ExtendedQueryHandler for Connection {
    type Statement = Prepared;
    type QueryParser = Self;

    fn query_parser(&self) -> Arc<Self> {
        Arc::new(self.clone())
    }

    /// Streams the rows if the client wants all of them. The library would collect them first.
    async fn on_execute<C>(&self, client: &mut C, execute: Execute) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<Backend> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let name = execute.name.as_deref().unwrap_or(DEFAULT_NAME);
        if let Some(Entry::Value(portal)) = client.portal_store().get_portal(name)
            && (execute.max_rows == 0 || portal.statement.statement.plan.is_none())
            && matches!(*portal.state().lock().await, PortalExecutionState::Initial)
        {
            let response = self.do_query(client, &portal, 0).await?;
            *portal.state().lock().await = PortalExecutionState::Finished;
            return self.respond(client, response, false).await;
        }
        self._on_execute(client, execute).await?;
        Ok(self.send_notices(client).await?)
    }

    async fn do_query<C>(
        &self,
        _: &mut C,
        portal: &Portal<Prepared>,
        _: usize,
    ) -> PgWireResult<Response>
    where
        C: ClientInfo + ClientPortalStore + Sink<Backend> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        self.execute(&portal.statement.statement, values(portal)?, &portal.result_column_format)
            .await
    }
}

/// The values of the parameters. The library reads those that `read` leaves to it.
fn values(portal: &Portal<Prepared>) -> PgWireResult<Vec<ScalarAndMetadata>> {
    let types = &portal.statement.statement.parameters;
    // Without the client's types, which the library would prefer: for `unknown` it guesses from the value.
    let statement = StoredStatement::new(String::new(), (), Vec::new());
    let mut others = Portal::new_cursor(String::new(), statement.into());
    others.parameters.clone_from(&portal.parameters);
    others.parameter_format = portal.parameter_format.clone();
    let mut own = Vec::new();
    for (at, (bytes, of)) in others.parameters.iter_mut().zip(types).enumerate() {
        let format = portal.parameter_format.format_for(at);
        if let Some(value) = read(bytes.as_deref(), of, format).map_err(failed)? {
            *bytes = None;
            own.push((at, value));
        }
        ensure_short_intervals(portal, at, of)?;
    }
    let types: Vec<_> = types.iter().map(Some).collect();
    let ParamValues::List(mut values) =
        deserialize_parameters_with_server_types(&others, &[], &types)?
    else {
        return refuse("parameters with names").map_err(failed);
    };
    own.into_iter().for_each(|(at, value)| values[at] = value.into());
    Ok(values)
}

/// The value of a parameter that the library would round or misread. `None` for the others.
fn read(bytes: Option<&[u8]>, of: &Type, format: FieldFormat) -> Result<Option<ScalarValue>> {
    match (of, bytes) {
        (&Type::NUMERIC_ARRAY, _) => refuse(
            "an array of numerics as a parameter. Pass texts, as $1::text[]::numeric(10, 2)[]",
        ),
        (&Type::NUMERIC, None) => Ok(Some(ScalarValue::Decimal128(None, 1, 0))),
        (&Type::NUMERIC, Some(bytes)) => types::numeric_parameter(bytes, format).map(Some),
        (_, None) => Ok(None),
        // A column of the catalogue can give a parameter this type. It would turn negative.
        (&Type::OID, Some(bytes)) if !is_small_oid(bytes, format) => {
            refuse("an oid of 2^31 or more")
        }
        // It would wrap around to midnight.
        (&Type::TIME, Some(bytes))
            if format == FieldFormat::Binary && bytes >= &MICROSECONDS_IN_DAY.to_be_bytes()[..] =>
        {
            refuse("a time of day from 24:00:00 on")
        }
        (&Type::INTERVAL, Some(bytes)) if format == FieldFormat::Binary => {
            arrays::check_interval(bytes).map(|()| None)
        }
        (&Type::TEXT_ARRAY | &Type::VARCHAR_ARRAY, Some(text)) if format == FieldFormat::Text => {
            arrays::read(text).map(Some)
        }
        (_, Some(bytes)) => {
            // PostgreSQL names the types of arrays so.
            if of.name().starts_with('_') {
                arrays::check(bytes, of, format)?;
            }
            if format == FieldFormat::Text {
                spelling::ensure_plain_parameter(bytes, of)?;
            }
            Ok(None)
        }
    }
}

/// The library multiplies their microseconds to nanoseconds without a check.
fn ensure_short_intervals(portal: &Portal<Prepared>, at: usize, of: &Type) -> PgWireResult<()> {
    let intervals: Vec<Option<Interval>> = match *of {
        Type::INTERVAL => vec![portal.parameter(at, of)?],
        Type::INTERVAL_ARRAY => portal.parameter(at, of)?.unwrap_or_default(),
        _ => return Ok(()),
    };
    if intervals.iter().flatten().all(|it| it.microseconds.checked_mul(1000).is_some()) {
        Ok(())
    } else {
        refuse("an interval with more than 292 years in hours. Write days").map_err(failed)
    }
}

fn is_small_oid(bytes: &[u8], format: FieldFormat) -> bool {
    let oid = match format {
        FieldFormat::Text => str::from_utf8(bytes).ok().and_then(|it| it.trim().parse().ok()),
        FieldFormat::Binary => bytes.try_into().ok().map(i32::from_be_bytes),
    };
    oid.is_some_and(|oid| oid >= 0)
}
