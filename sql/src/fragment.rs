//! Splits a plan over logs, and runs its lower part at a replica.
//!
//! Invariant: an operator moves to the replicas only if its results over any pieces of the input can be
//! combined. A replica runs no other operators.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::DATAFUSION_VERSION;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::ipc::MetadataVersion;
use datafusion::arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{displayable, execute_stream};
use datafusion_proto::bytes::{physical_plan_from_bytes, physical_plan_to_bytes};
use futures_util::stream::unfold;
use futures_util::{StreamExt, TryStreamExt};
use net_sql_wire::limits::MAX_RESULT_BYTES;
use net_sql_wire::{ErrorKind, Fragment, Output, Scan};

use crate::error::fail;
use crate::link::Link;
use crate::logs::LogRead;
use crate::session::base_context;
use crate::settings::{Options, UTC};
use crate::source::{Batches, Plan, Source, SourceExec};
use crate::statement::{Snapshot, Statement};
use crate::tables::TableRead;

/// Bytes of results after which a step reads no further events.
const ENOUGH_BYTES: usize = 2 << 20;

/// Maximum size in bytes of a plan that travels with each step. The operators of a larger plan stay with the
/// caller.
const MAX_PLAN_BYTES: usize = 256 << 10;

fn is_splittable(plan: &Plan) -> bool {
    match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => {
            *aggregate.mode() == AggregateMode::Partial
                && aggregate.aggr_expr().iter().all(|function| function.order_bys().is_empty())
        }
        None if plan.is::<SortExec>() => plan.fetch().is_some(),
        None => plan.is::<FilterExec>() || plan.is::<ProjectionExec>(),
    }
}

/// Whether an operator calls `to_timestamp` or a relative. At a replica, they would use UTC.
fn reads_time_zone(plan: &Plan) -> bool {
    let text = displayable(&**plan).one_line().to_string();
    text.contains("to_timestamp") || text.contains("unixtime")
}

fn with_input(plan: Plan, input: &Plan) -> Result<Plan> {
    plan.map_children(|_| Ok(Transformed::yes(input.clone()))).data()
}

pub(crate) fn encode(plan: &Plan, columns: &[usize]) -> Result<Fragment> {
    let version = DATAFUSION_VERSION.to_owned();
    let columns = columns.to_vec();
    Ok(Fragment { version, columns, plan: physical_plan_to_bytes(plan.clone())? })
}

/// Moves operators to the replicas. It runs before all other rules, while each aggregate still has a partial
/// and a final operator. It holds the functions that a replica knows.
#[derive(Debug)]
pub(crate) struct SplitAtLogs(pub(crate) Arc<TaskContext>);

impl SplitAtLogs {
    fn split(&self, plan: &Plan) -> Option<Plan> {
        let read = SourceExec::source_of::<LogRead>(plan.children().first()?)?;
        if !read.statement.options.pushes_down || !is_splittable(plan) {
            return None;
        }
        let mut read = read.clone();
        read.remote = with_input(plan.clone(), &read.remote).ok()?;
        // Some expressions, such as subqueries, cannot travel.
        let bytes = physical_plan_to_bytes(read.remote.clone()).ok()?;
        let arrived = physical_plan_from_bytes(&bytes, &self.0).ok()?;
        if bytes.len() > MAX_PLAN_BYTES || arrived.schema() != plan.schema() {
            return None;
        }
        let leaf = SourceExec::plan(read, plan.schema());
        // The first rows of all steps must be sorted again.
        if plan.is::<SortExec>() { with_input(plan.clone(), &leaf).ok() } else { Some(leaf) }
    }
}

impl PhysicalOptimizerRule for SplitAtLogs {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let is_in_utc = config.execution.time_zone.as_deref() == Some(UTC);
        plan.transform_up(|plan| {
            if !is_in_utc && reads_time_zone(&plan) {
                return Ok(Transformed::no(plan));
            }
            Ok(self.split(&plan).map_or(Transformed::no(plan), Transformed::yes))
        })
        .data()
    }

    fn name(&self) -> &str {
        "SplitAtLogs"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The events of a step. The node counts each page that it gives out as done, so this never reads ahead.
#[derive(Clone, Debug)]
struct Events {
    read: Arc<TableRead>,
    has_enough: Arc<AtomicBool>,
}

impl fmt::Display for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Read events")
    }
}

impl Source for Events {
    fn read(
        self: Arc<Self>,
        schema: SchemaRef,
        metrics: &ExecutionPlanMetricsSet,
    ) -> Result<Batches> {
        let pages = self.read.clone().read(schema, metrics)?;
        let wanted = unfold((self, pages), async |(events, mut pages)| {
            if events.has_enough.load(Ordering::Relaxed) {
                None
            } else {
                Some((pages.next().await?, (events, pages)))
            }
        });
        Ok(wanted.fuse().boxed())
    }
}

/// Computes one step at a replica.
pub(crate) async fn run(link: &Arc<Link>, fragment: Fragment) -> Result<Output> {
    if fragment.version != DATAFUSION_VERSION {
        return fail(ErrorKind::Unsupported, "the replica has another version of net-sql");
    }
    let context = base_context()?.task_ctx();
    let has_enough = Arc::new(AtomicBool::new(false));
    let read = Arc::new(TableRead {
        statement: Statement::new(link, Snapshot::new(link), Options::default(), false),
        scan: Scan { columns: fragment.columns, ..Scan::default() },
        how: String::new(),
        reads_ahead: false,
    });
    let events = Events { read, has_enough: has_enough.clone() };
    let plan =
        physical_plan_from_bytes(&fragment.plan, &context)?.transform_up(|plan| match plan {
            _ if plan.is::<EmptyExec>() => {
                Ok(Transformed::yes(SourceExec::plan(events.clone(), plan.schema())))
            }
            _ if is_splittable(&plan) => Ok(Transformed::no(plan)),
            _ => fail(ErrorKind::Invalid, format!("a replica does not run {}", plan.name())),
        });
    let mut batches = execute_stream(plan.data()?, context)?;
    let options = IpcWriteOptions::try_new(8, false, MetadataVersion::V5)?;
    let mut writer = StreamWriter::try_new_with_options(Vec::new(), &batches.schema(), options)?;
    while let Some(batch) = batches.try_next().await? {
        writer.write(&batch)?;
        let bytes = writer.get_ref().len();
        if bytes > MAX_RESULT_BYTES {
            return crate::answer::row_too_large();
        }
        has_enough.store(bytes > ENOUGH_BYTES, Ordering::Relaxed);
    }
    Ok(Output::Batches(writer.into_inner()?.into()))
}
