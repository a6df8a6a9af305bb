//! Rows on their way to the engine: the cells of the wanted columns, row after row, each in postcard.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Notice;

/// One value of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cell<'a> {
    /// No value.
    Null,
    /// Yes or no.
    Flag(bool),
    /// A number, or a time in Unix milliseconds.
    Integer(i64),
    /// A text.
    Text(&'a str),
    /// Any bytes.
    Binary(&'a [u8]),
}

impl<'a> Cell<'a> {
    /// A pair of cells, of which one is null: the bytes as a text if SQL allows that, or else as they are.
    pub fn text_or_binary(bytes: &'a [u8]) -> [Self; 2] {
        match str::from_utf8(bytes) {
            Ok(text) if !bytes.contains(&0) => [Self::Text(text), Self::Null],
            _ => [Self::Null, Self::Binary(bytes)],
        }
    }
}

impl From<u64> for Cell<'_> {
    /// Null if the number exceeds SQL's `bigint`.
    fn from(number: u64) -> Self {
        i64::try_from(number).map_or(Self::Null, Self::Integer)
    }
}

impl<'a> From<&'a String> for Cell<'a> {
    fn from(text: &'a String) -> Self {
        Self::Text(text)
    }
}

impl<T: Into<Self>> From<Option<T>> for Cell<'_> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// Some rows of a scan.
#[derive(Debug, Serialize, Deserialize)]
pub struct Page {
    /// The number of rows.
    pub count: usize,
    cells: Bytes,
    /// Remarks for the user.
    pub notices: Vec<Notice>,
    /// Whether the scan continues.
    pub has_more: bool,
}

impl Page {
    /// The cells of all rows. They end early if the page is damaged.
    pub fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        let mut rest = &self.cells[..];
        core::iter::from_fn(move || {
            let cell;
            (cell, rest) = postcard::take_from_bytes(rest).ok()?;
            Some(cell)
        })
    }
}

/// Builds a [`Page`].
pub struct PageWriter<'c> {
    columns: &'c [usize],
    count: usize,
    cells: Vec<u8>,
    notices: Vec<Notice>,
}

impl<'c> PageWriter<'c> {
    /// A page with the columns at these positions.
    pub fn new(columns: &'c [usize]) -> Self {
        Self { columns, count: 0, cells: Vec::new(), notices: Vec::new() }
    }

    /// Whether the page has the column at a position.
    pub fn wants(&self, column: usize) -> bool {
        self.columns.contains(&column)
    }

    /// Adds a row, given with all columns of its table.
    pub fn row(&mut self, cells: &[Cell<'_>]) {
        self.count += 1;
        for column in self.columns {
            // Writing to memory cannot fail.
            let _ = postcard::to_io(cells.get(*column).unwrap_or(&Cell::Null), &mut self.cells);
        }
    }

    /// Adds a remark, unless the page has it.
    pub fn notice(&mut self, notice: Notice) {
        if !self.notices.contains(&notice) {
            self.notices.push(notice);
        }
    }

    /// Bytes of the rows so far.
    pub fn bytes(&self) -> usize {
        self.cells.len()
    }

    /// The page.
    pub fn finish(self, has_more: bool) -> Page {
        Page { count: self.count, cells: self.cells.into(), notices: self.notices, has_more }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_the_wanted_columns_in_their_order() {
        let mut page = PageWriter::new(&[1, 0]);
        for value in [&b"a"[..], b"\0", b"\xff"] {
            page.row(&Cell::text_or_binary(value));
        }
        let page = page.finish(false);
        let null = Cell::Null;
        let cells = [null, Cell::Text("a"), Cell::Binary(b"\0"), null, Cell::Binary(b"\xff"), null];
        assert_eq!(page.cells().collect::<Vec<_>>(), cells);
    }
}
