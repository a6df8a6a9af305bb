//! One table provider for all tables of the node, and for logs.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Int64Array, RecordBatch, RecordBatchOptions, StringArray,
};
use datafusion::arrow::datatypes::{
    DataType, Field, Schema, SchemaRef, TimeUnit, TimestampMicrosecondType,
};
use datafusion::catalog::{Session, TableProvider};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder};
use futures_util::StreamExt;
use futures_util::stream::try_unfold;
use net_sql_wire::{Call, Cell, ColumnType, Page, Reply, Scan, TableSchema};

use crate::error::unexpected_reply;
use crate::logs::LogRead;
use crate::source::{Batches, Plan, Source, SourceExec};
use crate::statement::Statement;

#[derive(Debug)]
pub(crate) struct NodeTable {
    /// The table's name, or a pattern for the names of logs.
    name: String,
    is_log: bool,
    schema: SchemaRef,
}

impl NodeTable {
    pub(crate) fn new(TableSchema { name, columns }: TableSchema, zone: &str) -> Self {
        let fields = columns.into_iter().map(|(name, of)| {
            let of = match of {
                ColumnType::Flag => DataType::Boolean,
                ColumnType::Integer => DataType::Int64,
                ColumnType::Text => DataType::Utf8,
                ColumnType::Binary => DataType::Binary,
                // DataFusion would cut a time beside it to a coarser unit.
                ColumnType::Time => DataType::Timestamp(TimeUnit::Microsecond, Some(zone.into())),
            };
            Field::new(name, of, true)
        });
        Self { name, is_log: false, schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())) }
    }

    pub(crate) fn logs(pattern: &str, zone: &str) -> Self {
        Self {
            is_log: true,
            ..Self::new(TableSchema::new(pattern, net_sql_wire::EVENT_COLUMNS), zone)
        }
    }
}

#[async_trait]
impl TableProvider for NodeTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        session: &dyn Session,
        columns: Option<&Vec<usize>>,
        filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Plan> {
        let statement = Statement::of(session)?;
        let scan = Scan {
            statement: statement.snapshot.handle.id,
            table: self.name.clone(),
            columns: columns.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect()),
            conditions: statement.conditions(filters),
            may_use_index: statement.options.uses_indexes,
        };
        let schema = Arc::new(self.schema.project(&scan.columns)?);
        if self.is_log {
            return Ok(SourceExec::plan(LogRead::new(statement, scan, &schema).await?, schema));
        }
        let mut read = TableRead { statement, scan, how: String::new(), reads_ahead: true };
        if read.statement.is_explained
            && let Reply::Plan(how) =
                read.statement.link.call(Call::Explain(read.scan.clone())).await?
        {
            read.how = how;
        }
        Ok(SourceExec::plan(read, schema))
    }
}

#[derive(Debug)]
pub(crate) struct TableRead {
    pub(crate) statement: Arc<Statement>,
    pub(crate) scan: Scan,
    /// The node's plan, if the user wants to see it.
    pub(crate) how: String,
    /// Whether the node reads the next page while the engine works on this one.
    pub(crate) reads_ahead: bool,
}

impl fmt::Display for TableRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Read {}: {}", self.scan.table, self.how)
    }
}

impl Source for TableRead {
    fn read(
        self: Arc<Self>,
        schema: SchemaRef,
        metrics: &ExecutionPlanMetricsSet,
    ) -> Result<Batches> {
        let rows = MetricBuilder::new(metrics).global_counter("rows_read");
        let start = Some((self.statement.link.handle(), Some(self.scan.clone()), None));
        let batches = try_unfold(start, move |state| {
            let read = self.clone();
            let schema = schema.clone();
            let rows = rows.clone();
            async move {
                let Some((cursor, scan, ahead)) = state else { return Ok(None) };
                let fetch = |scan| read.statement.link.call(Call::Fetch(cursor.id, scan));
                let reply = Option::unwrap_or_else(ahead, || fetch(scan)).await?;
                let Reply::Page(mut page) = reply else { return unexpected_reply() };
                page.notices.drain(..).try_for_each(|notice| read.statement.note(notice))?;
                rows.add(page.count);
                let next = if page.has_more {
                    let ahead = read.reads_ahead.then(|| fetch(None));
                    // Lets the call leave.
                    tokio::task::yield_now().await;
                    Some((cursor, None, ahead))
                } else {
                    cursor.forget();
                    None
                };
                Ok(Some((batch(&page, schema)?, next)))
            }
        });
        Ok(batches.boxed())
    }
}

fn batch(page: &Page, schema: SchemaRef) -> Result<RecordBatch> {
    let cells = page.cells().collect::<Vec<_>>();
    let width = schema.fields().len();
    let arrays = schema.fields().iter().enumerate().map(|(at, field)| -> ArrayRef {
        let cells = cells.iter().skip(at).step_by(width);
        macro_rules! collect {
            ($array:ident, $variant:ident) => {
                $array::from_iter(cells.map(|cell| match *cell {
                    Cell::$variant(value) => Some(value),
                    _ => None,
                }))
            };
        }
        match field.data_type() {
            DataType::Boolean => Arc::new(collect!(BooleanArray, Flag)),
            DataType::Int64 => Arc::new(collect!(Int64Array, Integer)),
            DataType::Utf8 => Arc::new(collect!(StringArray, Text)),
            DataType::Binary => Arc::new(collect!(BinaryArray, Binary)),
            of => {
                let zone = if let DataType::Timestamp(_, zone) = of { zone.clone() } else { None };
                let times = collect!(Int64Array, Integer)
                    .unary::<_, TimestampMicrosecondType>(|ms| ms.saturating_mul(1_000));
                Arc::new(times.with_timezone_opt(zone))
            }
        }
    });
    let arrays = arrays.collect();
    let options = RecordBatchOptions::new().with_row_count(Some(page.count));
    Ok(RecordBatch::try_new_with_options(schema, arrays, &options)?)
}
