//! The requests that read any table. They show columns, never stored keys or values.

use aspen_api::kv::Consistency;
use aspen_api::{
    Action, Key, Kind, Needs, Over, Revision, Scope, choice, family, numbers, record, request,
};
use bytes::Bytes;

use crate::limits::{
    MAX_CELL_BYTES, MAX_COLUMNS, MAX_CURSOR_BYTES, MAX_EXAMINED_ROWS, MAX_KEY_PARTS,
    MAX_TABLE_NAME_BYTES, MAX_TABLES,
};

numbers! {
    /// What the cells of a column are. Any cell may also be [`Cell::Null`].
    pub enum ColumnType {
        /// [`Cell::Text`].
        Text = 0 as "text",
        /// [`Cell::Number`].
        Number = 1 as "number",
        /// [`Cell::Flag`].
        Flag = 2 as "flag",
        /// [`Cell::Number`], with Unix milliseconds.
        Date = 3 as "date",
    }
}

choice! {
    /// The value of one column in one row.
    pub enum Cell {
        /// The row has no value here.
        Null {} = 0,
        /// A text.
        Text {
            /// The text.
            text: String [MAX_CELL_BYTES],
        } = 1,
        /// A number or a date.
        Number {
            /// The number.
            number: u64,
        } = 2,
        /// Yes or no.
        Flag {
            /// Whether it is yes.
            is_set: bool,
        } = 3,
    }
}

impl core::fmt::Display for Cell {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Null {} => Ok(()),
            Self::Text { text } => f.write_str(text),
            Self::Number { number } => write!(f, "{number}"),
            Self::Flag { is_set } => f.write_str(if *is_set { "yes" } else { "no" }),
        }
    }
}

record! {
    /// A column of a table.
    pub struct ColumnInfo {
        /// Its name.
        pub name: String [MAX_TABLE_NAME_BYTES],
        /// The type of its cells.
        pub column_type: ColumnType,
    }

    /// A table as its readers see it.
    pub struct TableInfo {
        /// Its name.
        pub name: String [MAX_TABLE_NAME_BYTES],
        /// Its columns. A table without columns cannot be read.
        pub columns: Vec<ColumnInfo> [MAX_COLUMNS],
        /// The scope whose rights open rows; absent if only administrators read the table.
        pub scope: Option<Scope>,
    }

    /// The answer to [`ListTables`].
    pub struct TableList {
        /// The tables, in the order of their names.
        pub tables: Vec<TableInfo> [MAX_TABLES],
    }

    /// A row as its readers see it.
    pub struct TableRow {
        /// One cell for each column.
        pub cells: Vec<Cell> [MAX_COLUMNS],
    }

    /// The answer to [`ReadTable`].
    pub struct TablePage {
        /// The columns.
        pub columns: Vec<ColumnInfo> [MAX_COLUMNS],
        /// The rows that the caller may read. A page may be empty and still have a next page.
        pub rows: Vec<TableRow> [MAX_EXAMINED_ROWS],
        /// How many damaged rows are left out.
        pub damaged_count: u32,
        /// The revision that was read.
        pub revision: Revision,
        /// The cursor for the next page, if more rows may follow. It is encrypted.
        pub next: Option<Bytes> [MAX_CURSOR_BYTES],
    }
}

request! {
    /// Lists the tables in which the caller may read rows.
    pub struct ListTables {}
    number: family::TABLE, 0;
    reply: TableList;
    kind: |_| Kind::Read(Consistency::Stale);
    needs: |_| Needs::right(Action::Read, Over::AnyScope);

    /// Reads a table in the order of its keys, page by page. All pages show the revision of the first page.
    ///
    /// `NOT_FOUND` if the table has no columns, and `FORBIDDEN` if [`ListTables`] omits it for this caller.
    pub struct ReadTable {
        /// The table's name.
        pub table: String [MAX_TABLE_NAME_BYTES],
        /// Only the rows whose keys have these first parts, such as a bucket.
        pub prefix: Vec<Key> [MAX_KEY_PARTS],
        /// The [`TablePage::next`] of the page before.
        pub after: Option<Bytes> [MAX_CURSOR_BYTES],
        /// The revision to read; absent reads the newest. A cursor brings its own.
        pub revision: Option<Revision>,
        /// Only the rows with this text in a cell, in small or capital letters; empty for all rows.
        pub containing: String [MAX_CELL_BYTES] = String::new(),
    }
    number: family::TABLE, 1;
    reply: TablePage;
    kind: |_| Kind::Read(Consistency::Linearizable);
    // Earlier revisions have removed rows, which no system shows to a token.
    needs: |read| match read.revision {
        Some(_) => Needs::Admin("read earlier revisions of tables"),
        None => Needs::right(Action::Read, Over::AnyScope),
    };
    next: |read, page| page.next.clone().map(|next| Self { after: Some(next), ..read.clone() });
}
