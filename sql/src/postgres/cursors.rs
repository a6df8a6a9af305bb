//! `DECLARE`, `FETCH` and `CLOSE`. A cursor is a paused query, so it moves only forward.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{self, Declare, FetchDirection};
use futures_util::stream::try_unfold;
use futures_util::{StreamExt, TryStreamExt};
use net_sql_wire::ErrorKind;
use tokio::sync::Mutex;

use super::Delivery;
use crate::error::{fail, refuse};
use crate::source::Batches;
use crate::statement::Statement;
use crate::translate::folded;

/// Maximum number of open cursors of a connection. Each holds the memory of its query.
const MAX_OPEN_CURSORS: usize = 16;

/// The query of `DECLARE`, and its cursor.
pub(super) fn split(declarations: Vec<Declare>) -> Result<(ast::Statement, Delivery)> {
    match <[_; 1]>::try_from(declarations) {
        Ok([Declare { names, hold, for_query: Some(query), binary: None | Some(false), .. }])
            if !names.is_empty() =>
        {
            let cursor = Delivery::Cursor { name: folded(&names[0]), is_held: hold == Some(true) };
            Ok((ast::Statement::Query(query), cursor))
        }
        _ => refuse("this DECLARE. Write DECLARE name CURSOR FOR SELECT .."),
    }
}

pub(super) struct Cursor {
    pub(super) statement: Arc<Statement>,
    pub(super) columns: SchemaRef,
    is_held: bool,
    /// The unsent rows of a batch, and the later batches.
    rest: Mutex<(Option<RecordBatch>, Batches)>,
}

impl Cursor {
    pub(super) fn new(
        statement: Arc<Statement>,
        batches: Batches,
        columns: SchemaRef,
        is_held: bool,
    ) -> Self {
        Self { statement, columns, is_held, rest: Mutex::new((None, batches.fuse().boxed())) }
    }

    pub(super) fn fetch(self: Arc<Self>, direction: &FetchDirection) -> Result<Batches> {
        let count = match direction {
            FetchDirection::Next | FetchDirection::Forward { limit: None } => Some(1),
            FetchDirection::All | FetchDirection::ForwardAll => Some(usize::MAX),
            FetchDirection::Count { limit } | FetchDirection::Forward { limit: Some(limit) } => {
                limit.to_string().parse().ok()
            }
            _ => None,
        };
        let Some(count) = count else {
            return refuse("this FETCH. A cursor moves only forward: write FETCH 100 FROM name");
        };
        self.statement.restart_timer();
        let batches = try_unfold((self, count), async |(cursor, count)| {
            let batch = if count == 0 { None } else { cursor.take(count).await? };
            Ok(batch
                .map(|batch| (count - batch.num_rows(), batch))
                .map(|(left, batch)| (batch, (cursor, left))))
        });
        Ok(batches.boxed())
    }

    /// The next rows, up to a number.
    async fn take(&self, most: usize) -> Result<Option<RecordBatch>> {
        let (unsent, later) = &mut *self.rest.lock().await;
        if unsent.is_none() {
            *unsent = later.try_next().await?;
        }
        let Some(batch) = unsent.take() else { return Ok(None) };
        let count = batch.num_rows();
        *unsent = (count > most).then(|| batch.slice(most, count - most));
        Ok(Some(batch.slice(0, count.min(most))))
    }
}

#[derive(Default)]
pub(super) struct Cursors(HashMap<String, Arc<Cursor>>);

impl Cursors {
    pub(super) fn open(&mut self, name: &str, cursor: Cursor) -> Result<()> {
        if self.0.contains_key(name) {
            fail(ErrorKind::Invalid, format!("the cursor {name} exists already. CLOSE it first"))
        } else if self.0.len() >= MAX_OPEN_CURSORS {
            let text = format!("a connection has at most {MAX_OPEN_CURSORS} cursors. CLOSE one");
            fail(ErrorKind::TooLarge, text)
        } else {
            self.0.insert(name.to_owned(), cursor.into());
            Ok(())
        }
    }

    pub(super) fn get(&self, name: &str) -> Result<Arc<Cursor>> {
        self.0.get(name).cloned().map(Ok).unwrap_or_else(|| {
            let text = format!(
                "no cursor {name}. A cursor ends with its transaction, unless it is WITH HOLD"
            );
            fail(ErrorKind::Invalid, text)
        })
    }

    pub(super) fn close(&mut self, name: &str) -> Result<()> {
        self.get(name).map(|_| drop(self.0.remove(name)))
    }

    pub(super) fn end_transaction(&mut self) {
        self.0.retain(|_, cursor| cursor.is_held);
    }
}
