//! Plans and runs queries. Every statement of a user passes [`Session::plan`], which lets only reads through.

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::{DFSchema, DFSchemaRef, ScalarValue};
use datafusion::error::Result;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{FunctionRegistry, SessionState, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, cast, lit};
use datafusion::physical_plan::execute_stream;
use datafusion::prelude::{SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser::Statement as Parsed;
use datafusion::sql::sqlparser::ast;
use datafusion_postgres::datafusion_pg_catalog::pg_catalog::context::EmptyContextProvider;
use datafusion_postgres::datafusion_pg_catalog::setup_pg_catalog;
use futures_util::stream::try_unfold;
use futures_util::{StreamExt, TryStreamExt};
use net_sql_wire::limits::MAX_OPERATOR_BYTES;
use net_sql_wire::{ErrorKind, TableSchema};
use tokio::sync::{Mutex, MutexGuard};

use crate::error::{fail, refuse};
use crate::fragment::SplitAtLogs;
use crate::guards::filters::CastLast;
use crate::guards::sorts::{self, KeepSorts};
use crate::guards::subqueries;
use crate::link::Link;
use crate::logs::LogFunction;
use crate::settings::{Options, Settings, UTC};
use crate::source::Batches;
use crate::statement::{Snapshot, Statement};
use crate::tables::NodeTable;
use crate::translate::{Joins, Operators};
use crate::{dialect, functions, guards, lock};

pub(crate) const DATABASE: &str = "aspen";
const LOG: &str = "log";

/// DataFusion with its limits and its functions, and without tables.
pub(crate) fn base_context() -> Result<SessionContext> {
    let mut config = SessionConfig::new()
        .with_default_catalog_and_schema(DATABASE, "public")
        .with_information_schema(true)
        .with_target_partitions(1);
    let options = config.options_mut();
    options.execution.time_zone = Some(UTC.to_owned());
    options.explain.physical_plan_only = true;
    options.sql_parser.map_string_types_to_utf8view = false;
    options.sql_parser.enable_subquery_sort_elimination = false;
    // Its two plans disagree on whether `x IS TRUE` may be NULL.
    options.execution.skip_physical_aggregate_schema_check = true;
    // It takes `lower(k) AS k` for the column `k`.
    options.optimizer.enable_topk_aggregation = false;
    // It loses the table of `a.value->>'n'` in the condition of a join.
    options.optimizer.enable_leaf_expression_pushdown = false;
    let runtime = RuntimeEnvBuilder::new()
        .with_memory_limit(MAX_OPERATOR_BYTES, 1.0)
        .with_disk_manager_builder(
            DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled),
        )
        .build_arc()?;
    runtime.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
    let mut context = SessionContext::new_with_config_rt(config, runtime);
    // It comes first, because the library has operators with the same signs.
    context.register_expr_planner(Arc::new(Operators))?;
    context.register_relation_planner(Arc::new(Joins))?;
    datafusion_functions_json::register_all(&mut context)?;
    functions::register(&context);
    guards::register(&context);
    Ok(context)
}

/// A plan with its true types. Before, a `UNION` or `CASE` claims the type of its first branch.
#[derive(Clone, Debug)]
pub(crate) struct Analysed(LogicalPlan);

impl Analysed {
    pub(crate) fn columns(&self) -> &DFSchemaRef {
        self.0.schema()
    }
}

pub(crate) struct Session {
    pub(crate) link: Arc<Link>,
    pub(crate) settings: Arc<std::sync::Mutex<Settings>>,
    /// A `SessionContext` would copy all functions several times for each query.
    state: Mutex<SessionState>,
    task: Arc<TaskContext>,
    tables: Vec<TableSchema>,
}

impl Session {
    pub(crate) fn new(link: &Arc<Link>, tables: Vec<TableSchema>) -> Result<Self> {
        let context = base_context()?;
        let settings = Arc::default();
        let task = context.task_ctx();
        context.register_udtf(LOG, Arc::new(LogFunction));
        functions::server::register(&context, Arc::clone(&settings));
        let state = context.state();
        let mut rules = state.physical_optimizers().to_vec();
        rules.insert(0, Arc::new(CastLast));
        rules.insert(1, Arc::new(SplitAtLogs(task.clone())));
        rules.insert(2, Arc::new(KeepSorts));
        let state = SessionStateBuilder::new_from_existing(state)
            .with_physical_optimizer_rules(rules)
            .build();
        register_tables(&state, &tables, UTC)?;
        Ok(Self { link: link.clone(), settings, state: state.into(), task, tables })
    }

    /// The state, in the time zone of the settings. DataFusion takes the zone of a time from its type, so the
    /// tables change with it.
    async fn zoned_state(&self) -> Result<MutexGuard<'_, SessionState>> {
        let mut state = self.state.lock().await;
        let zone = lock(&self.settings).zone().to_owned();
        if state.config_options().execution.time_zone.as_ref() != Some(&zone) {
            register_tables(&state, &self.tables, &zone)?;
            state.config_mut().options_mut().execution.time_zone = Some(zone);
            let functions = state.scalar_functions().values();
            let changed: Vec<_> = functions
                .filter_map(|it| it.inner().with_updated_config(state.config_options()))
                .collect();
            for function in changed {
                state.register_udf(function.into())?;
            }
        }
        Ok(state)
    }

    pub(crate) async fn parse(&self, sql: &str) -> Result<Vec<ast::Statement>> {
        let mut state = self.state.lock().await;
        // The schema of all names without one.
        let tables = state.schema_for_ref(LOG)?;
        let (statements, needs_catalog) =
            dialect::parse(sql, |name| name == LOG || tables.table_exist(name))?;
        // Its tables take longer to load than most queries take.
        if needs_catalog && !state.scalar_functions().contains_key("pg_table_is_visible") {
            let context = SessionContext::new_with_state(state.clone());
            setup_pg_catalog(&context, DATABASE, EmptyContextProvider).map_err(|error| *error)?;
            *state = context.state();
        }
        Ok(statements)
    }

    /// Sets the time of `now()`. It comes before planning, which computes the arguments in `FROM`.
    pub(crate) async fn begin(&self) -> Result<()> {
        self.zoned_state().await?.mark_start_execution();
        Ok(())
    }

    pub(crate) async fn plan(&self, statement: ast::Statement) -> Result<LogicalPlan> {
        let refuse = || {
            fail(
                ErrorKind::ReadOnly,
                "queries only read: use SELECT, EXPLAIN, DESCRIBE or SHOW TABLES",
            )
        };
        if !only_reads(&statement) {
            return refuse();
        }
        let state = self.zoned_state().await?;
        let plan = state.statement_to_plan(Parsed::Statement(Box::new(statement))).await?;
        let reads = SQLOptions::new()
            .with_allow_ddl(false)
            .with_allow_dml(false)
            .with_allow_statements(false);
        match reads.verify_plan(&plan) {
            Ok(()) => subqueries::check(&plan)
                .and_then(|()| sorts::check(&plan))
                .and_then(|()| for_clients(plan, &state)),
            Err(_) => refuse(),
        }
    }

    /// The value that a text has in quotes, at a position for this type.
    pub(crate) async fn read(&self, text: String, of: &DataType) -> Result<ScalarValue> {
        let query = LogicalPlanBuilder::empty(true).project([cast(lit(text), of.clone())])?;
        let value = self.analyse(query.build()?).await?.0.expressions().remove(0);
        let value =
            self.state.lock().await.create_physical_expr(value.unalias(), &DFSchema::empty())?;
        let one_row = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(Schema::empty().into(), Vec::new(), &one_row)?;
        ScalarValue::try_from_array(&value.evaluate(&row)?.into_array(1)?, 0)
    }

    /// May fail for parameters without values.
    pub(crate) async fn analyse(&self, plan: LogicalPlan) -> Result<Analysed> {
        if matches!(plan, LogicalPlan::Explain(_)) {
            // DataFusion analyses it together with its explanation.
            return Ok(Analysed(plan));
        }
        let state = self.state.lock().await;
        state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {}).map(Analysed)
    }

    /// Starts a plan whose parameters have their values.
    pub(crate) async fn run(
        &self,
        Analysed(plan): Analysed,
        options: Options,
        snapshot: Arc<Snapshot>,
    ) -> Result<(Arc<Statement>, Batches)> {
        let is_explained = matches!(plan, LogicalPlan::Explain(_) | LogicalPlan::Analyze(_));
        let statement = Statement::new(&self.link, snapshot, options, is_explained);
        let mut state = self.state.lock().await;
        state.config_mut().set_extension(Arc::new(Arc::downgrade(&statement)));
        let optimise = async {
            let plan = match plan {
                LogicalPlan::Explain(_) => state.optimize(&plan)?,
                _ => state.optimizer().optimize(plan, &*state, |_, _| {})?,
            };
            state.query_planner().create_physical_plan(&plan, &*state).await
        };
        let plan = statement.guard(optimise).await?;
        let start = (statement.clone(), execute_stream(plan, self.task.clone())?);
        let batches = try_unfold(start, async |(statement, mut batches)| {
            let batch = statement.guard(batches.try_next()).await?;
            Ok(batch.map(|batch| (batch, (statement, batches))))
        });
        Ok((statement, batches.boxed()))
    }
}

fn register_tables(state: &SessionState, tables: &[TableSchema], zone: &str) -> Result<()> {
    let schema = state.schema_for_ref(LOG)?;
    for table in tables {
        schema.deregister_table(&table.name)?;
        schema.register_table(table.name.clone(), Arc::new(NodeTable::new(table.clone(), zone)))?;
    }
    Ok(())
}

fn only_reads(statement: &ast::Statement) -> bool {
    use ast::Statement::{Explain, ExplainTable, Query, ShowColumns, ShowFunctions};
    match statement {
        Explain { statement, .. } => only_reads(statement),
        _ => matches!(
            statement,
            Query(_) | ExplainTable { .. } | ShowColumns { .. } | ShowFunctions { .. }
        ),
    }
}

/// Refuses rows as results, and turns those of `json_get` into text. They are unions, which no client reads.
fn for_clients(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    // A client could not tell NULL from '' in it.
    let is_row = |of: &DataType| matches!(of, DataType::Struct(_));
    let has_row =
        |of: &DataType| is_row(of) || matches!(of, DataType::List(it) if is_row(it.data_type()));
    if plan.schema().fields().iter().any(|field| has_row(field.data_type())) {
        return refuse("a row as a result column. Select its fields");
    }
    let is_json = |of: &DataType| matches!(of, DataType::Union(..));
    if !plan.schema().fields().iter().any(|field| is_json(field.data_type())) {
        return Ok(plan);
    }
    let to_text = state.udf("json_union_to_text")?;
    let columns = plan.schema().iter().map(|column @ (_, field)| {
        if is_json(field.data_type()) {
            to_text.call(vec![column.into()]).alias(field.name())
        } else {
            column.into()
        }
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}
