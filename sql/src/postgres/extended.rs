//! Prepared statements: the extended protocol.

use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::arrow::temporal_conversions::MICROSECONDS_IN_DAY;
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::common::{ParamValues, ScalarValue};
use datafusion::error::Result;
use datafusion_postgres::arrow_pg::datatypes::df::deserialize_parameters_with_server_types;
use datafusion_postgres::pgwire;
use futures_util::Sink;
use net_sql_wire::ErrorKind;
use pg_interval::Interval;
use pgwire::api::portal::{Format, Portal, PortalExecutionState};
use pgwire::api::query::{ExtendedQueryHandler, send_describe_response};
use pgwire::api::results::{DescribePortalResponse, FieldFormat, FieldInfo, Response};
use pgwire::api::stmt::{QueryParser, StoredStatement};
use pgwire::api::store::{Entry, PortalStore};
use pgwire::api::{ClientInfo, ClientPortalStore, DEFAULT_NAME, Type};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::extendedquery::{Describe, Execute, TARGET_TYPE_BYTE_PORTAL};

use super::{Connection, Delivery, Prepared, arrays, failed, types};
use crate::error::{fail, refuse};
use crate::functions::times::with_seconds;
use crate::lock;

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
        match prepared.delivery {
            Delivery::Rows => {
                types::fields(&prepared.columns, format.unwrap_or(&Format::UnifiedText))
            }
            Delivery::Copy(_) | Delivery::Cursor { .. } => Ok(Vec::new()),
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

    /// A cursor is a portal too, and psycopg asks for its columns.
    async fn on_describe<C>(&self, client: &mut C, describe: Describe) -> PgWireResult<()>
    where
        C: ClientInfo + ClientPortalStore + Sink<Backend> + Unpin + Send + Sync,
        C::PortalStore: PortalStore<Statement = Prepared>,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let name =
            describe.name.as_ref().filter(|_| describe.target_type == TARGET_TYPE_BYTE_PORTAL);
        let Some(cursor) = name.and_then(|name| lock(&self.state).cursors.get(name).ok()) else {
            return self._on_describe(client, describe).await;
        };
        let fields = types::fields(&cursor.columns, &Format::UnifiedText)?;
        send_describe_response(client, &DescribePortalResponse::new(fields)).await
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
            && (execute.max_rows == 0 || !portal.statement.statement.is_plain_query())
            && matches!(*portal.state().lock().await, PortalExecutionState::Initial)
        {
            let response = self.do_query(client, &portal, 0).await?;
            *portal.state().lock().await = PortalExecutionState::Finished;
            return self.respond(client, &portal.statement.statement, response, false).await;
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
        let zone = lock(&self.session.settings).zone().to_owned();
        let values = values(portal, &zone)?;
        self.execute(&portal.statement.statement, values, &portal.result_column_format).await
    }
}

/// The values of the parameters. The library reads those that `read` leaves to it.
fn values(portal: &Portal<Prepared>, zone: &str) -> PgWireResult<Vec<ScalarAndMetadata>> {
    let types = &portal.statement.statement.parameters;
    // Without the client's types, which the library would prefer: for `unknown` it guesses from the value.
    let statement = StoredStatement::new(String::new(), (), Vec::new());
    let mut others = Portal::new_cursor(String::new(), statement.into());
    others.parameters.clone_from(&portal.parameters);
    others.parameter_format = portal.parameter_format.clone();
    let mut own = Vec::new();
    for (at, (bytes, of)) in others.parameters.iter_mut().zip(types).enumerate() {
        let format = portal.parameter_format.format_for(at);
        if let Some(value) = read(bytes.as_deref(), of, format, zone).map_err(failed)? {
            *bytes = None;
            own.push((at, value));
        }
        ensure_short_intervals(portal, at, of)?;
    }
    // It fails for JSON, even without a value.
    let is_json = |of: &Type| matches!(*of, Type::JSON | Type::JSONB);
    let types: Vec<_> =
        types.iter().map(|of| Some(if is_json(of) { &Type::TEXT } else { of })).collect();
    let ParamValues::List(mut values) =
        deserialize_parameters_with_server_types(&others, &[], &types)?
    else {
        return refuse("parameters with names").map_err(failed);
    };
    own.into_iter().for_each(|(at, value)| values[at] = value.into());
    Ok(values)
}

/// The value of a parameter that the library would round or misread. `None` for the others.
fn read(
    bytes: Option<&[u8]>,
    of: &Type,
    format: FieldFormat,
    zone: &str,
) -> Result<Option<ScalarValue>> {
    match (of, bytes) {
        (&Type::NUMERIC_ARRAY, _) => refuse(
            "an array of numerics as a parameter. Pass texts, as $1::text[]::numeric(10, 2)[]",
        ),
        (&Type::NUMERIC, None) => Ok(Some(ScalarValue::Decimal128(None, 1, 0))),
        (&Type::NUMERIC, Some(bytes)) => types::numeric_parameter(bytes, format).map(Some),
        (_, None) => Ok(None),
        (&Type::JSON | &Type::JSONB, Some(bytes)) => {
            // In binary, `jsonb` begins with the version 1.
            let text = str::from_utf8(bytes.strip_prefix(&[1]).unwrap_or(bytes));
            text.map(|text| Some(text.into())).or_else(|_| refuse("JSON that is not UTF-8"))
        }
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
        // The library would take a time without an offset for UTC.
        (&Type::TIMESTAMPTZ, Some(text)) if format == FieldFormat::Text => {
            let text = ScalarValue::from(with_seconds(&String::from_utf8_lossy(text)));
            text.cast_to(&DataType::Timestamp(TimeUnit::Microsecond, Some(zone.into()))).map(Some)
        }
        // The library would overflow.
        (&Type::INTERVAL | &Type::INTERVAL_ARRAY, Some(text))
            if format == FieldFormat::Text
                && text.split(|it| !it.is_ascii_digit()).any(|digits| digits.len() > 9) =>
        {
            refuse("an interval with a number of more than nine digits as a parameter")
        }
        // PostgreSQL names the types of arrays so.
        (_, Some(bytes)) if format == FieldFormat::Binary && of.name().starts_with('_') => {
            arrays::check_binary(bytes, of).map(|()| None)
        }
        _ => Ok(None),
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
