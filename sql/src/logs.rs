//! `log('PATTERN')`: reads logs in steps, each of which one replica computes.
//!
//! Invariants: the ends of all logs are fixed while the query is planned; the position in a log advances only
//! with the whole result of a step, so a repeated step counts no event twice.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::catalog::{TableFunctionArgs, TableFunctionImpl, TableProvider};
use datafusion::error::Result;
use datafusion::physical_plan::displayable;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::metrics::{Count, ExecutionPlanMetricsSet, MetricBuilder};
use futures_util::stream::{iter, try_unfold};
use futures_util::{StreamExt, TryStreamExt};
use net_sql_wire::limits::MAX_ENGINE_CALLS;
use net_sql_wire::{Call, ErrorKind, Extent, Notice, Reply, Scan, Step, StepResult};

use crate::error::{explain, fail, unexpected_reply, wrap};
use crate::newest::Newest;
use crate::settings::UTC;
use crate::source::{Batches, Plan, Source};
use crate::statement::Statement;
use crate::tables::NodeTable;
use crate::{fragment, lock};

/// Events of one step. A failed replica loses at most this work.
const STEP_EVENTS: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct LogFunction;

impl TableFunctionImpl for LogFunction {
    fn call_with_args(&self, arguments: TableFunctionArgs) -> Result<Arc<dyn TableProvider>> {
        if let [pattern] = arguments.exprs()
            && let Some(pattern) = pattern.as_literal().and_then(|it| it.try_as_str()?)
        {
            let zone = &arguments.session().config_options().execution.time_zone;
            return Ok(Arc::new(NodeTable::logs(pattern, zone.as_deref().unwrap_or(UTC))));
        }
        let text = "log() takes one text in quotes, such as log('sensors/*'). For a parameter, write \
                    log('*') WHERE log = $1";
        fail(ErrorKind::Invalid, text)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct LogRead {
    pub(crate) statement: Arc<Statement>,
    /// The operators that replicas run.
    pub(crate) remote: Plan,
    scan: Scan,
    extents: Vec<Extent>,
}

impl LogRead {
    pub(crate) async fn new(
        statement: Arc<Statement>,
        scan: Scan,
        schema: &SchemaRef,
    ) -> Result<Self> {
        let find = Call::FindLogs(scan.table.clone(), scan.conditions.texts("log"));
        let Reply::Extents(mut extents, notices) = statement.link.call(find).await? else {
            return unexpected_reply();
        };
        notices.into_iter().try_for_each(|notice| statement.note(notice))?;
        let wanted = scan.conditions.numbers("seq");
        for extent in &mut extents {
            *extent = lock(&statement.snapshot.extents)
                .entry(extent.log.clone())
                .or_insert(extent.clone())
                .clone();
            let Range { start, end } = extent.events;
            if (1..start).contains(&wanted.start) || wanted.end <= start && start > 0 {
                let text = format!("the log {} keeps no events before {start}", extent.log);
                statement.note(Notice::Warning(text))?;
            }
            extent.events = start.max(wanted.start)..end.min(wanted.end);
        }
        Ok(Self { statement, remote: Arc::new(EmptyExec::new(schema.clone())), scan, extents })
    }

    /// The result of the next step, or `None` at the end of the log.
    async fn advance(&self, step: &mut Step) -> Result<Option<StepResult>> {
        let missing = |log: &str, events: &Range<u64>, why: &str| {
            let first = events.start;
            let last = events.end - 1;
            self.statement.note(Notice::Missing(format!(
                "the events {first} to {last} of the log {log}: {why}"
            )))
        };
        while !step.extent.events.is_empty() {
            let error = match self.statement.link.call(Call::Step(step.clone())).await {
                Ok(Reply::Step(result)) => {
                    if let Some(gap) = &result.gap {
                        missing(&step.extent.log, gap, "they were dropped during the query")?;
                    }
                    step.extent.events.start = result.next;
                    return Ok(Some(result));
                }
                Ok(_) => return unexpected_reply(),
                Err(error) => explain(error),
            };
            let Extent { log, events, .. } = &step.extent;
            let tried = step.max_events.min(events.end - events.start);
            match error.kind {
                ErrorKind::TooLarge if tried > 1 => step.max_events = tried.div_ceil(16),
                ErrorKind::Unavailable => {
                    return missing(log, events, &error.message).map(|()| None);
                }
                _ => return Err(wrap(error)),
            }
        }
        Ok(None)
    }

    /// The results of all steps over some events.
    fn batches(self: Arc<Self>, step: Step, [events, bytes]: [Count; 2]) -> Batches {
        let sent = step.fragment.plan.len();
        let results = try_unfold((self, step), async |(read, mut step)| {
            read.advance(&mut step).await.map(|result| Some((result?, (read, step))))
        });
        let decoded = results.map(move |result| -> Result<_> {
            let result = result?;
            events.add(result.events as usize);
            bytes.add(sent + result.batches.len());
            let reader = StreamReader::try_new(std::io::Cursor::new(result.batches), None)?;
            Ok(iter(reader.map(|batch| -> Result<RecordBatch> { Ok(batch?) })))
        });
        decoded.try_flatten().boxed()
    }
}

impl fmt::Display for LogRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Read log('{}'): logs {}", self.scan.table, self.extents.len())?;
        for column in ["seq", "time"] {
            match self.scan.conditions.numbers(column) {
                Range { start: 0, end: u64::MAX } => {}
                Range { start, end: u64::MAX } => write!(f, ", {column} {start}..")?,
                range => write!(f, ", {column} {range:?}")?,
            }
        }
        if Newest::of(&self.remote).is_some() {
            f.write_str(", from the end")?;
        }
        let remote = displayable(&*self.remote).indent(false).to_string();
        let mut operators = remote.lines().rev().skip(1);
        operators.try_for_each(|operator| write!(f, "; at the replica: {}", operator.trim()))
    }
}

impl Source for LogRead {
    fn read(self: Arc<Self>, _: SchemaRef, metrics: &ExecutionPlanMetricsSet) -> Result<Batches> {
        let counts = ["rows_read", "bytes_moved"]
            .map(|name| MetricBuilder::new(metrics).global_counter(name));
        let fragment = fragment::encode(&self.remote, &self.scan.columns)?;
        // Some aggregates, such as ROLLUP, have a row even if no step runs.
        let of_no_events = self.remote.execute(0, Arc::default())?;
        let newest = Newest::of(&self.remote);
        let logs = iter(self.extents.clone()).map(move |extent| {
            let times = self.scan.conditions.numbers("time");
            let all = extent.events.clone();
            let step = Step { extent, times, max_events: STEP_EVENTS, fragment: fragment.clone() };
            let this = self.clone();
            let counts = counts.clone();
            let read = move |events| {
                let mut step = step.clone();
                step.extent.events = events;
                this.clone().batches(step, counts.clone())
            };
            match newest {
                Some(newest) => newest.read(all, read),
                None => read(all),
            }
        });
        // One call stays free for the answer.
        Ok(logs.flatten_unordered(MAX_ENGINE_CALLS - 1).chain(of_no_events).boxed())
    }
}
