//! A merging iterator over several sorted runs. It returns only the newest row of each key.

use crate::block::Row;
use crate::error::TreeError;
use crate::sst::Position;
use crate::view::{Run, View};

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// From the lowest key.
    Ascending,
    /// From the highest key.
    Descending,
}

/// Rows of a range of keys.
pub struct Rows {
    sources: Vec<Source>,
    scope: Scope,
}

/// The range to read.
struct Scope {
    from: Box<[u8]>,
    to: Option<Box<[u8]>>,
    order: Order,
    /// Whether blocks leave the cache as it is: for merging files.
    is_merging: bool,
}

/// The rows of one run.
struct Source {
    run: Run,
    file: usize,
    position: Option<Position>,
    head: Option<Row>,
}

impl View {
    /// The rows with `from <= key`, and `key < to` if there is a `to`. Removed keys that the files still
    /// remember are among them, so that the caller sees what it passes.
    pub fn rows(&self, from: &[u8], to: Option<&[u8]>, order: Order) -> Result<Rows, TreeError> {
        let scope = Scope { from: from.into(), to: to.map(Into::into), order, is_merging: false };
        let within = |run: &Run| {
            let last = run.files.partition_point(|f| to.is_none_or(|to| *f.record.first < *to));
            Run { level: run.level, files: run.files[run.file_at(from).min(last)..last].to_vec() }
        };
        Rows::start(self.0.iter().map(within), scope)
    }
}

impl Rows {
    /// All rows of some runs, newest first, for merging them.
    pub(crate) fn of_runs(runs: Vec<Run>) -> Result<Self, TreeError> {
        let scope =
            Scope { from: Box::default(), to: None, order: Order::Ascending, is_merging: true };
        Self::start(runs.into_iter(), scope)
    }

    fn start(runs: impl Iterator<Item = Run>, scope: Scope) -> Result<Self, TreeError> {
        let mut sources = Vec::new();
        for run in runs.filter(|run| !run.files.is_empty()) {
            let file = match scope.order {
                Order::Ascending => 0,
                Order::Descending => run.files.len() - 1,
            };
            let mut source = Source { run, file, position: None, head: None };
            source.enter(&scope)?;
            sources.push(source);
        }
        Ok(Self { sources, scope })
    }

    /// The source whose row comes next; the newest of those with the same key.
    fn first(&self) -> Option<usize> {
        let mut first: Option<(usize, &[u8])> = None;
        for (at, source) in self.sources.iter().enumerate() {
            let Some(key) = source.head.as_ref().map(Row::key) else { continue };
            let is_first = first.is_none_or(|(_, other)| match self.scope.order {
                Order::Ascending => key < other,
                Order::Descending => key > other,
            });
            if is_first {
                first = Some((at, key));
            }
        }
        first.map(|(at, _)| at)
    }

    fn next_row(&mut self) -> Result<Option<Row>, TreeError> {
        let Some(at) = self.first() else { return Ok(None) };
        let row = self.sources[at].take(&self.scope)?;
        for source in &mut self.sources {
            if source.head.as_ref().map(Row::key) == row.as_ref().map(Row::key) {
                source.take(&self.scope)?;
            }
        }
        Ok(row)
    }
}

impl Iterator for Rows {
    type Item = Result<Row, TreeError>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.next_row();
        if next.is_err() {
            self.sources.clear();
        }
        next.transpose()
    }
}

impl Source {
    /// Takes the head and moves on.
    fn take(&mut self, scope: &Scope) -> Result<Option<Row>, TreeError> {
        let row = self.head.take();
        let (Some(at), Some(file)) = (self.position.take(), self.run.files.get(self.file)) else {
            return Ok(row);
        };
        self.position = match scope.order {
            Order::Ascending => file.after(at, !scope.is_merging)?,
            Order::Descending => file.before(at)?,
        };
        if self.position.is_none() {
            self.file = match scope.order {
                Order::Ascending => self.file + 1,
                Order::Descending => self.file.wrapping_sub(1),
            };
            self.enter(scope)?;
        }
        self.load_current(scope);
        Ok(row)
    }

    /// Begins with the file at hand, if there is one.
    fn enter(&mut self, scope: &Scope) -> Result<(), TreeError> {
        if let Some(file) = self.run.files.get(self.file) {
            self.position = match scope.order {
                Order::Ascending => file.seek(&scope.from, !scope.is_merging)?,
                Order::Descending => file.seek_back(scope.to.as_deref())?,
            };
        }
        self.load_current(scope);
        Ok(())
    }

    /// Shows the row at hand, if it is within the range.
    fn load_current(&mut self, scope: &Scope) {
        let row = self.position.as_ref().map(Position::row);
        self.head = row.filter(|row| {
            *row.key() >= *scope.from && scope.to.as_deref().is_none_or(|to| row.key() < to)
        });
    }
}
