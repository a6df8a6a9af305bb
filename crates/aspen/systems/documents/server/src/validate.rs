//! Finds the changes that Automerge applies, but after which it cannot load the document.
//!
//! Loading is too slow for each keystroke. So these checks prove the usual changes harmless, and ask for a load
//! after the others.
//!
//! Invariants: all that stock Automerge writes passes; an operation fits the type of its object, and refers
//! only to operations with lower counters; counters stay far from an overflow. An operation may refer to one
//! outside its change's dependencies, because an edit of an old version does that beside a newer mark.

use std::collections::{BTreeMap, HashMap, HashSet};

use aspen_api::ApiError;
use automerge::{ActorId, Automerge, ChangeHash, ChangeMetadata, Cursor, ObjId, ObjType, ReadDoc};

use crate::limits::{MAX_ANCESTOR_SEARCHES, MAX_CHECKED_MARKS, MAX_SKIPPED_OPERATIONS};
use crate::measure::{Chunk, KEYS, Reader, Runs, malformed};

/// The columns with the actors and the counters of references.
const OBJECTS: [u64; 2] = [0x01, 0x02];
const ELEMENTS: [u64; 2] = [0x11, 0x13];
const PREDECESSORS: [u64; 2] = [0x71, 0x73];
const PREDECESSOR_COUNTS: u64 = 0x70;
const INSERTS: u64 = 0x34;
const ACTIONS: u64 = 0x42;
/// Only the operation that begins a mark has a name.
const MARK_NAMES: u64 = 0xa5;
/// Kinds of operations.
const DELETE: u64 = 3;
const INCREMENT: u64 = 5;
const MARK: u64 = 7;
/// Starting points of new changes above which the whole history is read once.
const BRANCHES: usize = 32;

#[derive(Default)]
pub(crate) struct Findings {
    /// Whether only a load can tell that the document is still intact.
    pub(crate) needs_load: bool,
    /// Whether a change may not depend on its actor's previous change. Automerge loads that from a snapshot,
    /// but can panic if it applies both changes at once.
    pub(crate) needs_snapshot: bool,
    /// Whether an operation is no deletion.
    pub(crate) adds_content: bool,
    marks: usize,
}

fn require(is_true: bool, otherwise: &str) -> Result<(), ApiError> {
    if is_true { Ok(()) } else { Err(malformed(otherwise)) }
}

/// Checks the changes that a document has applied since `before`. `rebuilt` has them as the document saves
/// them, and `operations` counts its history.
pub(crate) fn validate(
    doc: &Automerge,
    before: &[ChangeHash],
    rebuilt: &[Chunk],
    operations: u64,
) -> Result<Findings, ApiError> {
    let new: HashMap<_, _> = rebuilt.iter().filter_map(|it| Some((it.hash?, it))).collect();
    require(
        doc.get_changes_meta(before).iter().all(|change| new.contains_key(&change.hash)),
        "a change is not in Automerge's canonical form",
    )?;
    let mut findings = Findings::default();
    let mut last = HashMap::new();
    let mut searches = 0;
    for change in &recent_changes(doc, &new) {
        let previous = last.insert(change.actor.to_bytes(), change);
        let Some(chunk) = new.get(&change.hash) else { continue };
        let parents = change.deps.iter().filter_map(|hash| doc.get_change_meta_by_hash(hash));
        let inherited = parents.map(|it| it.max_op).max().unwrap_or(0);
        // The upper bound grows with each operation, so a change at the bound blocks no later change.
        require(
            inherited.max(previous.map_or(0, |it| it.max_op)) < change.start_op
                && change.max_op <= operations + MAX_SKIPPED_OPERATIONS,
            "the numbers of a change's operations do not continue its dependencies",
        )?;
        // A saved document lacks the first counter of each change, and an empty change has no other source.
        findings.needs_load |= change.max_op < change.start_op;
        if let Some(previous) = previous.filter(|it| !change.deps.contains(&it.hash)) {
            searches += 1;
            findings.needs_snapshot |= searches > MAX_ANCESTOR_SEARCHES
                || doc.get_changes_meta(&change.deps).iter().any(|it| it.hash == previous.hash);
        }
        check_operations(doc, &chunk.bytes, &mut findings)?;
    }
    Ok(findings)
}

/// The end of the history, with dependencies first. Each new change depends on all changes before it.
fn recent_changes<'d>(
    doc: &'d Automerge,
    new: &HashMap<ChangeHash, &Chunk>,
) -> Vec<ChangeMetadata<'d>> {
    let mut starts: HashSet<_> = new.values().map(|it| &it.dependencies).collect();
    starts.retain(|hashes| !hashes.iter().any(|hash| new.contains_key(hash)));
    if starts.len() > BRANCHES {
        return doc.get_changes_meta(&[]);
    }
    let mut seen = HashSet::new();
    let all = starts.into_iter().flat_map(|start| doc.get_changes_meta(start).into_iter().rev());
    let mut changes: Vec<_> = all.filter(|change| seen.insert(change.hash)).collect();
    changes.reverse();
    changes
}

/// An operation's actor and counter.
type OpId<'c> = (&'c [u8], u64);

/// The parts of a change that the checks read. `Change::decode` needs too much memory.
struct Encoded<'c> {
    /// The author comes first.
    actors: Vec<&'c [u8]>,
    start: u64,
    columns: BTreeMap<u64, &'c [u8]>,
}

impl<'c> Encoded<'c> {
    fn read(chunk: &'c [u8]) -> Result<Self, ApiError> {
        let mut input = Reader(chunk);
        let _head = input.take(9)?;
        let _len = input.number()?;
        let _dependencies = input.hashes()?;
        let mut actors = vec![input.bytes()?];
        let _sequence = input.number()?;
        let start = input.number()?;
        let _time = input.signed()?;
        let _message = input.bytes()?;
        for _ in 0..input.number()? {
            actors.push(input.bytes()?);
        }
        let mut columns = BTreeMap::new();
        for (spec, len) in input.layout()? {
            columns.insert(spec, input.take(len)?);
        }
        Ok(Self { actors, start, columns })
    }

    fn column(&self, spec: u64) -> Runs<'c> {
        Runs::new(spec, self.columns.get(&spec).copied().unwrap_or_default())
    }

    /// Reads the next reference of the operation with the counter `own`.
    fn reference(
        &self,
        [actor, counter]: &mut [Runs<'_>; 2],
        own: u64,
    ) -> Result<Option<OpId<'c>>, ApiError> {
        let Some((actor, counter)) = actor.entry()?.zip(counter.entry()?) else { return Ok(None) };
        require(counter < own, "an operation refers to itself or to a later operation")?;
        let actor =
            self.actors.get(actor as usize).ok_or_else(|| malformed("an actor is unknown"))?;
        Ok(Some((actor, counter)))
    }
}

fn object_id(object: Option<OpId<'_>>) -> ObjId {
    object.map_or(ObjId::Root, |(actor, counter)| ObjId::Id(counter, actor.into(), 0))
}

fn check_operations(
    doc: &Automerge,
    chunk: &[u8],
    findings: &mut Findings,
) -> Result<(), ApiError> {
    let change = Encoded::read(chunk)?;
    let column = |spec| change.column(spec);
    let [mut actions, mut keys, mut inserts, mut counts, mut names] =
        [ACTIONS, KEYS, INSERTS, PREDECESSOR_COUNTS, MARK_NAMES].map(column);
    let [mut objects, mut elements, mut predecessors] =
        [OBJECTS, ELEMENTS, PREDECESSORS].map(|specs| specs.map(column));
    let mut current = None;
    let mut kind = ObjType::Map;
    let mut mark_begin = None;
    let mut own = change.start;
    while let Some(action) = actions.entry()? {
        let object = change.reference(&mut objects, own)?;
        let element = change.reference(&mut elements, own)?;
        let replaced = counts.entry()?.unwrap_or(0);
        (0..replaced).try_for_each(|_| change.reference(&mut predecessors, own).map(drop))?;
        if object != current {
            kind = doc.object_type(object_id(object)).map_err(malformed)?;
            (current, mark_begin) = (object, None);
        }
        let fits = match (kind.is_sequence(), keys.entry()?, inserts.entry()? == Some(1)) {
            (false, Some(_), false) => action != MARK,
            (true, None, false) => action != MARK && element.is_some(),
            (true, None, true) => replaced == 0 && !matches!(action, DELETE | INCREMENT),
            _ => false,
        };
        require(fits, "an operation does not fit the type of its object")?;
        let has_name = names.entry()?.is_some();
        if action == MARK && !has_name {
            findings.marks += 1;
            findings.needs_load = findings.needs_load
                || findings.marks > MAX_CHECKED_MARKS
                || !mark_begin.is_some_and(|begin| ends_after(doc, object, begin, element));
        }
        mark_begin = (action == MARK && has_name).then_some((change.actors[0], own));
        findings.needs_load |= action > MARK;
        findings.adds_content |= action != DELETE;
        own += 1;
    }
    Ok(())
}

/// Whether a mark certainly ends after its begin, as loading requires. The end is the operation after `begin`,
/// and was inserted after `anchor`.
fn ends_after(
    doc: &Automerge,
    text: Option<OpId<'_>>,
    begin: OpId<'_>,
    anchor: Option<OpId<'_>>,
) -> bool {
    let position = |counter: u64| {
        let cursor = Cursor::try_from(format!("{counter}@{}", ActorId::from(begin.0))).ok()?;
        doc.get_cursor_position(object_id(text), &cursor, None).ok()
    };
    anchor == Some(begin)
        || position(begin.1).zip(position(begin.1 + 1)).is_some_and(|(from, to)| from < to)
}
