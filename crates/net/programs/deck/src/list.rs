//! The contents of a tab: columns, and rows that sort by their values.

use std::borrow::Cow;
use std::cmp::Reverse;

use net_console::{Number, age, size};
use net_types::NodeId;

use crate::limits::{MAX_LINE_CHARS, MAX_LIST_ROWS};
use crate::mesh::INTERNAL;
use crate::text::{clean, natural};
use crate::{Id, View};

/// How a thing is, for colours. Words say the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    /// Neither good nor bad.
    #[default]
    Plain,
    /// It works, or has succeeded.
    Good,
    /// It changes.
    Busy,
    /// It needs a person.
    Bad,
}

/// The tab that a source is to fill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The tab.
    pub view: View,
    /// The filter as typed, for lists that are too long to fetch whole. The deck applies it too.
    pub filter: String,
    /// Columns of the terminal that a row has.
    pub width: usize,
}

/// A column. On a narrow screen the highest `rank` is left out first; 0 stays.
#[derive(Clone, Debug)]
pub struct Column {
    pub(crate) title: Cow<'static, str>,
    pub(crate) is_number: bool,
    pub(crate) least: usize,
    pub(crate) rank: u8,
}

impl Column {
    /// Text, which may be cut to `least` characters.
    pub const fn text(title: &'static str, least: usize, rank: u8) -> Self {
        Self { title: Cow::Borrowed(title), is_number: false, least, rank }
    }

    /// Numbers, which are never cut.
    pub const fn number(title: &'static str, rank: u8) -> Self {
        Self { title: Cow::Borrowed(title), is_number: true, least: usize::MAX, rank }
    }
}

/// A text, and the number that it stands for. It cannot control the terminal.
#[derive(Clone, Debug, Default)]
pub struct Cell {
    pub(crate) text: String,
    value: Option<u64>,
}

impl<T: AsRef<str>> From<T> for Cell {
    fn from(text: T) -> Self {
        let text = text.as_ref();
        let cut = text.char_indices().nth(MAX_LINE_CHARS);
        Self {
            text: cut.map_or_else(|| clean(text), |(end, _)| clean(&text[..end]) + "…"),
            value: None,
        }
    }
}

impl Cell {
    /// A number as `show` writes it; empty without a number.
    pub fn of(value: impl Into<Option<u64>>, show: impl FnOnce(u64) -> String) -> Self {
        let value = value.into();
        Self { value, ..value.map(show).unwrap_or_default().into() }
    }

    /// Such as `1,234`.
    pub fn count(count: impl Into<Option<u64>>) -> Self {
        Self::of(count, |count| Number(count).to_string())
    }

    /// Such as `4.0 MiB`.
    pub fn bytes(bytes: impl Into<Option<u64>>) -> Self {
        Self::of(bytes, size)
    }

    /// Such as `12 min`.
    pub fn millis(ms: impl Into<Option<u64>>) -> Self {
        Self::of(ms, |ms| age(ms / 1_000))
    }
}

/// A row of a list.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) id: Id,
    pub(crate) cells: Vec<Cell>,
    pub(crate) tone: Tone,
    /// Whether it is left out unless a filter means it.
    pub(crate) is_hidden: bool,
}

impl Row {
    pub(crate) fn new(id: Id, tone: Tone, cells: impl Into<Vec<Cell>>) -> Self {
        Self { id, cells: cells.into(), tone, is_hidden: false }
    }

    /// Whether each word of a filter in lower case is in one of the cells, or begins the id.
    pub(crate) fn matches(&self, filter: &str) -> bool {
        let begins_id = |word: &str| match &self.id {
            Id::Node(node) => NodeId(*node).to_string().starts_with(word),
            Id::Log(log) => log.starts_with(word),
            Id::Daemon(_) | Id::Action(..) | Id::Failure(..) | Id::Entry(_) => false,
        };
        let has = |word: &str| {
            begins_id(word) || self.cells.iter().any(|cell| cell.text.to_lowercase().contains(word))
        };
        // The mesh has a log for each daemon, which few people look for.
        let is_meant = || INTERNAL.iter().any(|prefix| filter.starts_with(prefix));
        (!self.is_hidden || is_meant()) && filter.split_whitespace().all(has)
    }
}

/// The order of a list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sort {
    pub(crate) column: usize,
    pub(crate) is_descending: bool,
}

/// The contents of a tab. A list with one column is running text, and is not sorted.
#[derive(Clone, Debug, Default)]
pub struct List {
    pub(crate) columns: Vec<Column>,
    pub(crate) rows: Vec<Row>,
    /// Rows that were left out.
    pub(crate) more: u64,
    pub(crate) filter: String,
    /// A line below the rows: a legend, or which rows are missing.
    pub note: Option<String>,
}

impl List {
    /// A list without rows.
    pub fn new(columns: &[Column]) -> Self {
        Self { columns: columns.to_vec(), ..Self::default() }
    }

    /// Takes only the rows that pass the query's filter, so that it also finds rows beyond the limit.
    pub fn filtered(self, query: &Query) -> Self {
        Self { filter: query.filter.to_lowercase(), ..self }
    }

    /// Adds a row with a unique `key`, by which the selection follows it. Rows beyond [`MAX_LIST_ROWS`] are
    /// counted.
    pub fn push(&mut self, key: impl Into<String>, tone: Tone, cells: impl Into<Vec<Cell>>) {
        let mut row = Row::new(Id::Entry(key.into()), tone, cells);
        row.cells.resize(self.columns.len(), Cell::default());
        if row.matches(&self.filter) {
            if self.rows.len() < MAX_LIST_ROWS { self.rows.push(row) } else { self.more += 1 }
        }
    }

    pub(crate) fn sort(&mut self, Sort { column, is_descending }: Sort) {
        let key = |row: &Row| row.cells.get(column).map(|cell| (cell.value, natural(&cell.text)));
        if is_descending {
            self.rows.sort_by_cached_key(|row| Reverse(key(row)));
        } else {
            self.rows.sort_by_cached_key(key);
        }
    }
}
