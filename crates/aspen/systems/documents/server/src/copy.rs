//! Makes a document equal to a version of itself or of another document, with all types: texts with their marks
//! and blocks, counters, dates and bytes.
//!
//! Invariant: it writes only differences, so cursors and concurrent edits in the other parts survive.

use std::collections::{HashMap, HashSet};

use aspen_api::{ApiError, ErrorCode, UnixMillis};
use aspen_documents::ChangeId;
use automerge::marks::{ExpandMark, Mark};
use automerge::transaction::{Transactable, Transaction};
use automerge::{
    Automerge, AutomergeError, ChangeHash, ObjId, ObjType, PatchLog, Prop, ROOT, ReadDoc,
    ScalarValue, Value,
};

use crate::diff::Differ;
use crate::json::{commit_options, ensure_change, fill_text};
use crate::library::has_change;
use crate::limits::MAX_PROBED_MARKS;
use crate::measure::malformed;

/// The character that stands for a block in a text.
const BLOCK: char = '\u{fffc}';

type Item = (Value<'static>, ObjId);

pub(crate) fn unknown_change(id: ChangeId) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("the document has no change {id}"))
}

/// A version of a scratch document; the newest if `at` is empty. `fork_at` fails on a change that refers to a
/// mark outside its dependencies.
pub(crate) fn view_at<'d>(
    scratch: &'d mut Automerge,
    at: &[ChangeId],
) -> Result<Transaction<'d>, ApiError> {
    if let Some(unknown) = at.iter().find(|id| !has_change(scratch, &ChangeHash(id.0))) {
        return Err(unknown_change(*unknown));
    }
    if at.is_empty() {
        return Ok(scratch.transaction());
    }
    let heads: Vec<_> = at.iter().map(|id| ChangeHash(id.0)).collect();
    scratch.transaction_at(PatchLog::inactive(), &heads).map_err(malformed)
}

/// Makes `target` equal to a version of `scratch`, in one change.
pub(crate) fn copy_version(
    scratch: &mut Automerge,
    at: &[ChangeId],
    target: &mut Automerge,
    message: &str,
    now: UnixMillis,
) -> Result<(), ApiError> {
    let copier = Copier {
        source: view_at(scratch, at)?,
        target: target.transaction(),
        differ: Differ::default(),
        pending: vec![(ROOT, ROOT)],
        expansions: HashMap::new(),
    };
    copier.run().map_err(malformed)?.commit_with(commit_options(message, now));
    ensure_change(target, message, now);
    Ok(())
}

struct Copier<'s, 't> {
    source: Transaction<'s>,
    target: Transaction<'t>,
    differ: Differ,
    /// Objects of the source, each with the object that must become equal to it. Recursion would overflow the
    /// stack in a deeply nested document.
    pending: Vec<(ObjId, ObjId)>,
    /// How the marks of each name expand.
    expansions: HashMap<String, ExpandMark>,
}

impl<'t> Copier<'_, 't> {
    fn run(mut self) -> Result<Transaction<'t>, AutomergeError> {
        while let Some((from, to)) = self.pending.pop() {
            match self.source.object_type(&from)? {
                ObjType::Map | ObjType::Table => self.map(&from, &to)?,
                ObjType::List => self.list(&from, &to)?,
                ObjType::Text => self.text(&from, &to)?,
            }
        }
        Ok(self.target)
    }

    fn map(&mut self, from: &ObjId, to: &ObjId) -> Result<(), AutomergeError> {
        let entries = self.source.map_range(from, ..).map(|entry| {
            let id = entry.id();
            (entry.key.to_string(), (entry.value.into_value(), id))
        });
        let entries: Vec<_> = entries.collect();
        let keys: HashSet<_> = entries.iter().map(|(key, _)| key).collect();
        let gone: Vec<_> = self.target.keys(to).filter(|key| !keys.contains(key)).collect();
        gone.into_iter().try_for_each(|key| self.target.delete(to, key))?;
        entries.into_iter().try_for_each(|(key, item)| self.put(to, key.into(), item))
    }

    /// Items with the same id stay.
    fn list(&mut self, from: &ObjId, to: &ObjId) -> Result<(), AutomergeError> {
        let items = self.source.list_range(from, ..).map(|item| {
            let id = item.id();
            (item.value.into_value(), id)
        });
        let items: Vec<_> = items.collect();
        let wanted: Vec<_> = items.iter().map(|(_, id)| id.clone()).collect();
        let present: Vec<_> = self.target.list_range(to, ..).map(|item| item.id()).collect();
        for (gone, added) in self.differ.lists(&present, &wanted) {
            (0..gone.len()).try_for_each(|_| self.target.delete(to, added.start))?;
            for index in added {
                match &items[index].0 {
                    Value::Object(kind) => drop(self.target.insert_object(to, index, *kind)?),
                    Value::Scalar(scalar) => self.target.insert(to, index, (**scalar).clone())?,
                }
            }
        }
        items.into_iter().enumerate().try_for_each(|(index, item)| self.put(to, index.into(), item))
    }

    fn put(&mut self, to: &ObjId, at: Prop, (value, from): Item) -> Result<(), AutomergeError> {
        let present = self.target.get(to, at.clone())?.map(|(value, id)| (value.to_owned(), id));
        match (value, present) {
            (Value::Object(kind), Some((Value::Object(old), id))) if old == kind => {
                self.pending.push((from, id));
            }
            (Value::Object(kind), _) => {
                self.pending.push((from, self.target.put_object(to, at, kind)?));
            }
            (Value::Scalar(new), Some((Value::Scalar(old), _))) => match (&*new, &*old) {
                _ if new == old => {}
                // A new counter would lose concurrent increments.
                (ScalarValue::Counter(new), ScalarValue::Counter(old)) => {
                    self.target.increment(to, at, i64::from(new).wrapping_sub(old.into()))?;
                }
                _ => self.target.put(to, at, new.into_owned())?,
            },
            (Value::Scalar(new), _) => self.target.put(to, at, new.into_owned())?,
        }
        Ok(())
    }

    fn text(&mut self, from: &ObjId, to: &ObjId) -> Result<(), AutomergeError> {
        let text = self.source.text(from)?;
        fill_text(&mut self.target, &mut self.differ, to, &text)?;
        // The comparison has written new blocks as plain characters.
        for (index, wanted) in blocks(&self.source, from, &text)? {
            match (wanted, block_at(&self.target, to, index)?) {
                (Some(wanted), Some(present)) => self.pending.push((wanted, present)),
                (Some(wanted), None) => {
                    self.pending.push((wanted, self.target.split_block(to, index)?));
                    self.target.delete(to, index + 1)?;
                }
                (None, Some(_)) => self.target.splice_text(to, index, 1, &BLOCK.to_string())?,
                (None, None) => {}
            }
        }
        self.marks(from, to)
    }

    fn marks(&mut self, from: &ObjId, to: &ObjId) -> Result<(), AutomergeError> {
        let wanted = self.source.marks(from)?;
        for mark in difference(self.target.marks(to)?, &wanted) {
            // Unless it expands, text that is typed at an edge could still get the old mark.
            self.target.unmark(to, mark.name(), mark.start, mark.end, ExpandMark::Both)?;
        }
        for mark in difference(wanted, &self.target.marks(to)?) {
            let expand = self.expansion(from, &mark)?;
            self.target.mark(to, mark, expand)?;
        }
        Ok(())
    }

    /// Finds out whether a mark grows at its edges, by typing there in the scratch document. Automerge has no
    /// function that tells it. Editors use one setting for all marks of a name.
    fn expansion(&mut self, text: &ObjId, mark: &Mark) -> Result<ExpandMark, AutomergeError> {
        let known = self.expansions.get(mark.name()).copied();
        if known.is_some() || self.expansions.len() >= MAX_PROBED_MARKS {
            return Ok(known.unwrap_or(ExpandMark::After));
        }
        let mut grows_at = |index: usize| {
            self.source.splice_text(text, index, 0, " ")?;
            let grows = self.source.marks(text)?.iter().any(|it| {
                (it.name(), it.value()) == (mark.name(), mark.value())
                    && (it.start..it.end).contains(&index)
            });
            self.source.delete(text, index).map(|()| grows)
        };
        let expand = ExpandMark::from(grows_at(mark.start)?, grows_at(mark.end)?);
        self.expansions.insert(mark.name().to_owned(), expand);
        Ok(expand)
    }
}

fn block_at(
    doc: &impl ReadDoc,
    text: &ObjId,
    index: usize,
) -> Result<Option<ObjId>, AutomergeError> {
    Ok(doc.get(text, index)?.and_then(as_block))
}

fn as_block((value, id): (Value<'_>, ObjId)) -> Option<ObjId> {
    (value == Value::Object(ObjType::Map)).then_some(id)
}

/// The position of each [`BLOCK`] in the content of a text, and its block unless it is a plain character.
fn blocks(
    doc: &impl ReadDoc,
    text: &ObjId,
    content: &str,
) -> Result<Vec<(usize, Option<ObjId>)>, AutomergeError> {
    let positions = content.chars().enumerate().filter(|(_, it)| *it == BLOCK);
    let positions: Vec<_> = positions.map(|(index, _)| index).collect();
    // In an old version, each lookup by position reads the whole text.
    let all = doc.values(text).filter_map(as_block).take(positions.len());
    let all: Vec<_> = all.map(Some).collect();
    if all.len() == positions.len() {
        return Ok(positions.into_iter().zip(all).collect());
    }
    positions.into_iter().map(|index| Ok((index, block_at(doc, text, index)?))).collect()
}

fn difference(mut marks: Vec<Mark>, others: &[Mark]) -> Vec<Mark> {
    let others: HashMap<_, _> = others.iter().map(|it| ((it.name(), it.start), it)).collect();
    marks.retain(|mark| others.get(&(mark.name(), mark.start)) != Some(&mark));
    marks
}
