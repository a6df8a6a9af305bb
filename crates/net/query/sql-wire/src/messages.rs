//! All messages. Raise [`PROTOCOL`](crate::PROTOCOL) with each change. [`Query`], [`Output`], [`Step`] and
//! [`StepResult`] also travel between nodes, with the names of their fields.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Page, QueryResult, RangeSet};

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnType {
    /// `boolean`.
    Flag,
    /// `bigint`.
    Integer,
    /// `text`.
    Text,
    /// `bytea`.
    Binary,
    /// `timestamptz`, in milliseconds.
    Time,
}

/// The columns of `log(..)`.
pub const EVENT_COLUMNS: &[(&str, ColumnType)] = &[
    ("log", ColumnType::Text),
    ("seq", ColumnType::Integer),
    ("time", ColumnType::Time),
    ("value", ColumnType::Text),
    ("binary_value", ColumnType::Binary),
];

/// A table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableSchema {
    /// Its name.
    pub name: String,
    /// The names and types of its columns.
    pub columns: Vec<(String, ColumnType)>,
}

impl TableSchema {
    /// A table with these columns.
    pub fn new(name: &str, columns: &[(&str, ColumnType)]) -> Self {
        let columns = columns.iter().map(|(name, of)| ((*name).to_owned(), *of)).collect();
        Self { name: name.to_owned(), columns }
    }
}

/// The value that a condition is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operand {
    /// The column.
    pub column: String,
    /// A field of the JSON object in the column.
    pub field: Option<String>,
    /// Whether it is compared as a [number](crate::number_key), or else as text.
    pub is_number: bool,
}

/// Each wanted row has all of these operands within their ranges.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Conditions(pub Vec<(Operand, RangeSet)>);

impl Conditions {
    fn of(&self, column: &str, is_number: bool) -> RangeSet {
        let operand = Operand { column: column.to_owned(), field: None, is_number };
        let found = self.0.iter().find(|(known, _)| *known == operand);
        found.map_or_else(RangeSet::all, |(_, ranges)| ranges.clone())
    }

    /// The allowed values of a column of text.
    pub fn texts(&self, column: &str) -> RangeSet {
        self.of(column, false)
    }

    /// A range around the allowed values of a column of numbers or times below 2^53.
    pub fn numbers(&self, column: &str) -> core::ops::Range<u64> {
        let bounds = self.of(column, true).hull().map(|range| range.numbers());
        bounds.map_or(0..0, |(first, last)| first as u64..(last as u64).saturating_add(1))
    }
}

/// A read of a table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Scan {
    /// Scans with the same number see the same revision.
    pub statement: u64,
    /// The table's name.
    pub table: String,
    /// The positions of the wanted columns.
    pub columns: Vec<usize>,
    /// The wanted rows.
    pub conditions: Conditions,
    /// Whether an index may answer.
    pub may_use_index: bool,
}

/// A remark about an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notice {
    /// These rows are missing. That fails the query, unless it allows a partial answer.
    Missing(String),
    /// The answer is complete, but may surprise.
    Warning(String),
}

/// The events of one log that a query reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Extent {
    /// The log's name.
    pub log: String,
    /// Its id, which differs after a removal.
    pub id: String,
    /// The sequence numbers.
    pub events: core::ops::Range<u64>,
    /// Node ids of its replicas, the best one first.
    pub replicas: Vec<u64>,
}

/// A part of a query for one replica. It covers the start of an extent, and has no effect if it is lost.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Step {
    /// The events that are left.
    pub extent: Extent,
    /// The wanted times, in Unix milliseconds.
    pub times: core::ops::Range<u64>,
    /// The most events to read.
    pub max_events: u64,
    /// The computation.
    pub fragment: Fragment,
}

/// Operators over the events of a log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fragment {
    /// The version of DataFusion. Its plans and partial aggregates differ between versions.
    pub version: String,
    /// The positions of the wanted [`EVENT_COLUMNS`].
    pub columns: Vec<usize>,
    /// A physical plan in `datafusion-proto`, with an empty leaf instead of the events.
    pub plan: Bytes,
}

/// The answer to a [`Step`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StepResult {
    /// The rows, as a stream of Arrow IPC.
    pub batches: Bytes,
    /// The number of events that were read.
    pub events: u64,
    /// Where the next step begins.
    pub next: u64,
    /// Events that the log has dropped since the query began.
    pub gap: Option<core::ops::Range<u64>>,
}

/// One query.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Query {
    /// Its text.
    pub sql: String,
    /// The values of `$1`, `$2` and so on, as a JSON array.
    pub parameters: String,
    /// Whether rows may be [missing](Notice::Missing).
    pub allows_partial: bool,
    /// Its time limit.
    pub timeout_ms: u64,
}

/// A part of an answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Output {
    /// The name and PostgreSQL's type of each column. This comes first.
    Columns(Vec<(String, String)>),
    /// Rows as a JSON array of arrays. Times are RFC 3339, and bytes are base64.
    Rows(String),
    /// The answer is over.
    End(Vec<Notice>),
    /// The whole answer of a [`Task::Fragment`].
    Batches(Bytes),
}

/// The work of an engine. It is the first frame from the node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Task {
    /// Answer one query over these tables.
    Query(Vec<TableSchema>, Query),
    /// Speak PostgreSQL's protocol on standard output, which is a socket. The client has logged in, and cancels
    /// with this process id and secret.
    Connection(Vec<TableSchema>, (i32, i32)),
    /// Compute a step. Any scan gives its events.
    Fragment(Fragment),
}

/// A request of the engine.
#[derive(Debug, Serialize, Deserialize)]
pub enum Call {
    /// Say how a table would be read: [`Reply::Plan`].
    Explain(Scan),
    /// Read from the cursor with this number, which a scan opens first: [`Reply::Page`].
    Fetch(u64, Option<Scan>),
    /// Find the logs that match a pattern and lie in a set of names: [`Reply::Extents`].
    FindLogs(String, RangeSet),
    /// Have a replica compute a step: [`Reply::Step`].
    Step(Step),
    /// Pass a part of the answer on: [`Reply::Sent`].
    Send(QueryResult<Output>),
}

/// The answer to a [`Call`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// A text for `EXPLAIN`.
    Plan(String),
    /// Rows.
    Page(Page),
    /// The logs that can be read, and notices about the others.
    Extents(Vec<Extent>, Vec<Notice>),
    /// The result of a step.
    Step(StepResult),
    /// The caller is ready for more.
    Sent,
}

/// A frame from the engine.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToNode {
    /// A request with its number.
    Call(u64, Call),
    /// The call, cursor or statement with this number is over. All three share one sequence of numbers.
    Close(u64),
    /// The answer to [`ToEngine::Ping`] and [`ToEngine::Cancel`].
    Pong,
}

/// A later frame from the node.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToEngine {
    /// The answer to the call with this number.
    Reply(u64, QueryResult<Reply>),
    /// Asks whether the engine still sees its timers.
    Ping,
    /// Ends the running statement.
    Cancel,
}
