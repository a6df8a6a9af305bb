//! Reads a log from its end, for queries such as `ORDER BY seq DESC LIMIT 10` and `max(time)`.
//!
//! Invariant: times never fall within a log. So once the newest events have given enough rows, no older event
//! can change the result.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use futures_util::stream::{empty, try_unfold};
use futures_util::{StreamExt, TryStreamExt};

use crate::source::{Batches, Plan};

/// Each range of events is this many times longer than the one before, so a rare match needs few steps.
const GROWTH: u64 = 8;

/// The rows that a plan needs from the end of each log.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Newest {
    Rows(usize),
    /// One row of `max` that is not `NULL`.
    Maximum,
}

impl Newest {
    /// `None` if the operators of the replicas need all events.
    pub(crate) fn of(remote: &Plan) -> Option<Self> {
        if let Some(sort) = remote.downcast_ref::<SortExec>() {
            let keys = sort.expr().iter().map(|key| {
                event_column(&key.expr, sort.input())
                    .filter(|it| key.options.descending || it == "log")
            });
            // The name is the same for all events of a log.
            let mut keys = keys.filter(|key| key.as_deref() != Some("log"));
            let is_newest_first = match keys.next()??.as_str() {
                "seq" => true,
                // A further key could prefer an older event with the same time.
                "time" => keys.next().is_none_or(|key| key.as_deref() == Some("seq")),
                _ => false,
            };
            return remote.fetch().filter(|_| is_newest_first).map(Self::Rows);
        }
        let step = remote.downcast_ref::<AggregateExec>()?;
        let is = |value: &Arc<dyn PhysicalExpr>, names: &[&str]| {
            event_column(value, step.input()).is_some_and(|it| names.contains(&&*it))
        };
        let has_only_maxima = step.aggr_expr().iter().all(|call| {
            call.fun().name() == "max"
                && call.expressions().iter().all(|it| is(it, &["seq", "time"]))
        });
        let has_one_group = !step.group_expr().has_grouping_set()
            && step.group_expr().expr().iter().all(|(key, _)| is(key, &["log"]));
        let is_unfiltered = step.filter_expr().iter().all(Option::is_none);
        (has_only_maxima && has_one_group && is_unfiltered).then_some(Self::Maximum)
    }

    fn count(self, batch: &RecordBatch) -> usize {
        match (self, batch.columns().last()) {
            (Self::Maximum, Some(maxima)) => maxima.len() - maxima.null_count(),
            _ => batch.num_rows(),
        }
    }

    /// Reads ever older ranges of the events, until they have given enough rows.
    pub(crate) fn read(
        self,
        events: Range<u64>,
        read: impl Fn(Range<u64>) -> Batches + Send + 'static,
    ) -> Batches {
        let missing = if let Self::Rows(rows) = self { rows } else { 1 };
        let search =
            Search { read, events, length: missing as u64, missing, current: empty().boxed() };
        let batches = try_unfold(search, move |mut search| async move {
            loop {
                if let Some(batch) = search.current.try_next().await? {
                    search.missing = search.missing.saturating_sub(self.count(&batch));
                    return Ok(Some((batch, search)));
                } else if search.missing == 0 || search.events.is_empty() {
                    return Ok(None);
                }
                let Range { start, end } = search.events;
                search.events.end = end.saturating_sub(search.length).max(start);
                search.current = (search.read)(search.events.end..end);
                search.length = search.length.saturating_mul(GROWTH);
            }
        });
        batches.boxed()
    }
}

struct Search<R> {
    read: R,
    /// The events before the current range.
    events: Range<u64>,
    /// The number of events in the next range.
    length: u64,
    /// The number of rows that are still needed.
    missing: usize,
    current: Batches,
}

/// The column of the log that a value passes on unchanged.
fn event_column(value: &Arc<dyn PhysicalExpr>, input: &Plan) -> Option<String> {
    let column = value.downcast_ref::<Column>()?;
    if let Some(step) = input.downcast_ref::<ProjectionExec>() {
        event_column(&step.expr().get(column.index())?.expr, step.input())
    } else if let Some(step) = input.downcast_ref::<FilterExec>() {
        event_column(value, step.input()).filter(|_| step.projection().is_none())
    } else {
        let schema = input.is::<EmptyExec>().then(|| input.schema())?;
        Some(schema.fields().get(column.index())?.name().clone())
    }
}
