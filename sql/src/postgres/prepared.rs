//! Plans the statements of a connection, and runs them.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::ParamValues;
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{self, TableFactor, Visit, Visitor};
use datafusion_postgres::pgwire::api::Type;
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::api::results::{QueryResponse, Response, Tag};
use datafusion_postgres::pgwire::api::stmt::QueryParser;
use datafusion_postgres::pgwire::error::PgWireResult;
use futures_util::stream::{iter, once};
use futures_util::{StreamExt, TryStreamExt};

use super::copy::CopyFormat;
use super::cursors::{self, Cursor};
use super::{Connection, commands, copy, failed, types};
use crate::lock;
use crate::session::Analysed;
use crate::source::Batches;
use crate::statement::Statement;

/// A parsed statement. Commands of the connection, such as `SET`, have no plan.
#[derive(Clone, Debug)]
pub(super) struct Prepared {
    /// For `COPY` and `DECLARE`, this is their query.
    parsed: ast::Statement,
    pub(super) delivery: Delivery,
    plan: Option<LogicalPlan>,
    reuse: Reuse,
    /// The time zone of the plan.
    zone: String,
    pub(super) parameters: Vec<Type>,
    /// The columns of the result, as the client is told.
    pub(super) columns: SchemaRef,
    /// The plan could not be analysed without values, so `columns` has the planner's first types.
    are_types_guessed: bool,
}

/// Where the rows of a statement go.
#[derive(Clone, Debug)]
pub(super) enum Delivery {
    Rows,
    Copy(CopyFormat),
    /// A held cursor outlasts its transaction.
    Cursor {
        name: String,
        is_held: bool,
    },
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

impl Prepared {
    pub(super) fn is_plain_query(&self) -> bool {
        self.plan.is_some() && matches!(self.delivery, Delivery::Rows)
    }
}

/// Stops at a series in `FROM`. DataFusion computes its arguments, such as `now()`, while it plans.
struct FindSeries;

impl Visitor for FindSeries {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        match table {
            TableFactor::Table { args: Some(list), .. } if list.args.len() > 1 => Break(()),
            TableFactor::Function { .. } => Break(()),
            _ => Continue(()),
        }
    }
}

impl Connection {
    pub(super) async fn prepare(
        &self,
        parsed: ast::Statement,
        declared: &[Option<Type>],
    ) -> PgWireResult<Prepared> {
        let (parsed, delivery) = match parsed {
            ast::Statement::Copy { .. } => copy::split(parsed).map_err(failed)?,
            ast::Statement::Declare { stmts } => cursors::split(stmts).map_err(failed)?,
            other => (other, Delivery::Rows),
        };
        let zone = lock(&self.session.settings).zone().to_owned();
        let mut prepared = Prepared {
            columns: self.columns_of_command(&parsed).map_err(failed)?,
            parsed,
            delivery,
            plan: None,
            reuse: Reuse::Nothing,
            zone,
            parameters: Vec::new(),
            are_types_guessed: false,
        };
        if !commands::is_command(&prepared.parsed) {
            self.plan(&mut prepared, declared).await?;
        }
        Ok(prepared)
    }

    async fn plan(&self, prepared: &mut Prepared, declared: &[Option<Type>]) -> PgWireResult<()> {
        let parsed = &prepared.parsed;
        types::check(declared).map_err(failed)?;
        let declared = types::complete(parsed, declared);
        let plan = self.session.plan(types::declare(parsed.clone(), &declared, &[]));
        let plan = plan.await.map_err(failed)?;
        let mut parameters = self
            .types
            .get_parameter_types(&(String::new(), Some((parsed.clone(), plan.clone()))))?;
        for (of, declared) in parameters.iter_mut().zip(&declared) {
            *of = declared.as_ref().unwrap_or(of).clone();
        }
        parameters.iter_mut().filter(|of| **of == Type::UNKNOWN).for_each(|of| *of = Type::TEXT);
        let analysed = self.session.analyse(plan.clone()).await;
        prepared.are_types_guessed = analysed.is_err();
        let columns = analysed.as_ref().map_or(plan.schema(), Analysed::columns);
        prepared.columns = types::described(columns);
        if !parameters.contains(&Type::NUMERIC) && parsed.visit(&mut FindSeries).is_continue() {
            prepared.reuse = if parameters.is_empty() {
                Reuse::Analysis(analysed.map_err(failed)?)
            } else {
                Reuse::Plan
            };
        }
        prepared.plan = Some(plan);
        prepared.parameters = parameters;
        Ok(())
    }

    /// The plan with these values for its parameters. `None` for a command.
    async fn bind(
        &self,
        prepared: &Prepared,
        values: Vec<ScalarAndMetadata>,
    ) -> Result<Option<Analysed>> {
        let Some(plan) = &prepared.plan else { return Ok(None) };
        self.session.begin().await?;
        let is_current = prepared.zone == lock(&self.session.settings).zone();
        let plan = match &prepared.reuse {
            Reuse::Analysis(plan) if is_current => return Ok(Some(plan.clone())),
            Reuse::Plan if is_current => plan.clone(),
            _ => {
                let declared: Vec<_> = prepared.parameters.iter().cloned().map(Some).collect();
                let parsed = types::declare(prepared.parsed.clone(), &declared, &values);
                self.session.plan(parsed).await?
            }
        };
        let bound = plan.replace_params_with_values(&ParamValues::List(values))?;
        self.session.analyse(bound).await.map(Some)
    }

    pub(super) async fn execute(
        &self,
        prepared: &Prepared,
        values: Vec<ScalarAndMetadata>,
        format: &Format,
    ) -> PgWireResult<Response> {
        let columns = prepared.columns.clone();
        let Some(plan) = self.bind(prepared, values).await.map_err(failed)? else {
            return self.run_command(&prepared.parsed, columns, format);
        };
        if prepared.are_types_guessed {
            let actual = types::fields(&types::described(plan.columns()), format)?;
            let told = types::fields(&columns, format)?;
            if actual.iter().zip(&told).any(|(it, told)| it.datatype() != told.datatype()) {
                return types::misfit().map_err(failed);
            }
        }
        let options = lock(&self.session.settings).options;
        let (statement, batches) =
            self.session.run(plan, options, self.snapshot()).await.map_err(failed)?;
        let rows = match &prepared.delivery {
            Delivery::Rows => self.rows(statement, batches, columns, format)?,
            Delivery::Copy(copy) => self.rows(statement, batches, columns, &copy.of_fields())?,
            Delivery::Cursor { name, is_held } => {
                let cursor = Cursor::new(statement, batches, columns, *is_held);
                lock(&self.state).cursors.open(name, cursor).map_err(failed)?;
                return Ok(Response::Execution(Tag::new("DECLARE CURSOR")));
            }
        };
        Ok(Response::Query(rows))
    }

    /// Encodes batches, and keeps the notices of their statement at the end.
    pub(super) fn rows(
        &self,
        statement: Arc<Statement>,
        batches: Batches,
        columns: SchemaRef,
        format: &Format,
    ) -> PgWireResult<QueryResponse> {
        let fields = Arc::new(types::fields(&columns, format)?);
        let formats = fields.clone();
        let rows = batches.map(move |batch| {
            types::rows(&batch.map_err(failed)?, &columns, formats.clone())
                .map(iter)
                .map_err(failed)
        });
        let state = self.state.clone();
        let end = once(async move { lock(&state).notices.extend(statement.take_notices()) })
            .filter_map(async |()| None);
        Ok(QueryResponse::new(fields, rows.try_flatten().chain(end)))
    }
}
