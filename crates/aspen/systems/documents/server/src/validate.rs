//! Validates the rules for changes that Automerge assumes but does not check.
//!
//! Invariants: an operation fits the type of its object, and refers only to earlier operations that its change
//! depends on; a change depends on all earlier operations of its actor; numbers stay far from an overflow.

use std::collections::{BTreeMap, HashMap, HashSet};

use aspen_api::ApiError;
use automerge::{Automerge, ChangeHash, ChangeMetadata, ObjId, ObjType, ReadDoc};

use crate::limits::MAX_SKIPPED_OPERATIONS;
use crate::measure::{ACTIONS, Chunk, KEYS, MARK, Reader, Runs, malformed};

/// The columns with the actors and the counters of references.
const OBJECTS: [u64; 2] = [0x01, 0x02];
const ELEMENTS: [u64; 2] = [0x11, 0x13];
const PREDECESSORS: [u64; 2] = [0x71, 0x73];
const PREDECESSOR_COUNTS: u64 = 0x70;
const INSERTS: u64 = 0x34;
/// Kinds of operations.
const DELETE: u64 = 3;
const INCREMENT: u64 = 5;
/// Actors in one pass over the changes. Whole vector clocks could need gigabytes.
const CLOCK_WIDTH: usize = 16;
/// Starting points of new changes above which the whole history is read once.
const BRANCHES: usize = 32;

fn require(is_true: bool, otherwise: &str) -> Result<(), ApiError> {
    if is_true { Ok(()) } else { Err(malformed(otherwise)) }
}

/// Checks the changes that a document has applied, as it saves them. `operations` counts its history.
pub(crate) fn validate(doc: &Automerge, new: &[Chunk], operations: u64) -> Result<(), ApiError> {
    let new: HashMap<_, _> = new.iter().filter_map(|it| Some((it.hash?, it))).collect();
    let changes = recent_changes(doc, &new);
    // For each actor: its index, and the counter of its first operation in `changes`.
    let mut actors = HashMap::new();
    for change in &changes {
        let index = actors.len();
        actors.entry(change.actor.to_bytes()).or_insert((index, change.start_op));
    }
    let mut last = HashMap::new();
    let mut needs = Vec::new();
    for (position, change) in changes.iter().enumerate() {
        let actor = change.actor.to_bytes();
        let previous = last.insert(actor, change.max_op).unwrap_or(0);
        let Some(chunk) = new.get(&change.hash) else { continue };
        let parents = change.deps.iter().filter_map(|hash| doc.get_change_meta_by_hash(hash));
        // The upper bound grows with each operation, so a change at the bound blocks no later change.
        require(
            parents.map(|it| it.max_op).fold(previous, u64::max) < change.start_op
                && change.max_op <= operations + MAX_SKIPPED_OPERATIONS,
            "the numbers of a change's operations do not continue its dependencies",
        )?;
        let mut references = check_operations(doc, &chunk.bytes)?;
        references.insert(actor, previous);
        for (actor, counter) in references {
            let recent = actors.get(actor).filter(|(_, first)| counter >= *first);
            needs.extend(recent.map(|&(actor, _)| Need { actor, counter, position }));
        }
    }
    let authors: Vec<_> = changes.iter().map(|it| actors[it.actor.to_bytes()].0).collect();
    check_needs(&changes, &authors, needs)
}

/// The change at a position must depend on an actor's operation.
struct Need {
    actor: usize,
    counter: u64,
    position: usize,
}

fn check_needs(
    changes: &[ChangeMetadata<'_>],
    authors: &[usize],
    mut needs: Vec<Need>,
) -> Result<(), ApiError> {
    let positions: HashMap<_, _> = changes.iter().map(|it| it.hash).zip(0..).collect();
    let parents: Vec<Vec<usize>> = changes
        .iter()
        .map(|it| it.deps.iter().filter_map(|hash| positions.get(hash).copied()).collect())
        .collect();
    needs.sort_unstable_by_key(|need| need.actor);
    for needs in needs.chunk_by(|a, b| a.actor / CLOCK_WIDTH == b.actor / CLOCK_WIDTH) {
        let mut clocks = vec![[0; CLOCK_WIDTH]; changes.len()];
        for (position, parents) in parents.iter().enumerate() {
            for &parent in parents {
                let mut seen = clocks[parent];
                if authors[parent] / CLOCK_WIDTH == needs[0].actor / CLOCK_WIDTH {
                    seen[authors[parent] % CLOCK_WIDTH] = changes[parent].max_op;
                }
                clocks[position].iter_mut().zip(seen).for_each(|(own, seen)| *own = seen.max(*own));
            }
        }
        require(
            needs.iter().all(|it| clocks[it.position][it.actor % CLOCK_WIDTH] >= it.counter),
            "a change builds on an operation outside its dependencies",
        )?;
    }
    Ok(())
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

/// Returns the highest counter of each actor that a change refers to. `Change::decode` needs too much memory.
fn check_operations<'c>(
    doc: &Automerge,
    chunk: &'c [u8],
) -> Result<BTreeMap<&'c [u8], u64>, ApiError> {
    let mut input = Reader(chunk);
    let _head = input.take(9)?;
    let _len = input.number()?;
    let _dependencies = input.hashes()?;
    let mut actors = vec![(input.bytes()?, 0)];
    let _sequence = input.number()?;
    let mut own = input.number()?;
    let _time = input.signed()?;
    let _message = input.bytes()?;
    for _ in 0..input.number()? {
        actors.push((input.bytes()?, 0));
    }
    let mut columns = BTreeMap::new();
    for (spec, len) in input.layout()? {
        columns.insert(spec, input.take(len)?);
    }
    let column = |spec| Runs::new(spec, columns.get(&spec).copied().unwrap_or_default());
    let [mut actions, mut keys, mut inserts, mut counts] =
        [ACTIONS, KEYS, INSERTS, PREDECESSOR_COUNTS].map(column);
    let [mut objects, mut elements, mut predecessors] =
        [OBJECTS, ELEMENTS, PREDECESSORS].map(|specs| specs.map(column));
    let mut current = None;
    let mut kind = ObjType::Map;
    while let Some(action) = actions.entry()? {
        let mut reference = |[actor, counter]: &mut [Runs<'_>; 2]| {
            let Some((actor, counter)) = actor.entry()?.zip(counter.entry()?) else {
                return Ok(None);
            };
            require(counter < own, "an operation refers to itself or to a later operation")?;
            let (actor, highest) =
                actors.get_mut(actor as usize).ok_or_else(|| malformed("an actor is unknown"))?;
            *highest = counter.max(*highest);
            Ok::<_, ApiError>(Some((*actor, counter)))
        };
        let object = reference(&mut objects)?;
        let element = reference(&mut elements)?;
        let replaced = counts.entry()?.unwrap_or(0);
        (0..replaced).try_for_each(|_| reference(&mut predecessors).map(drop))?;
        if object != current {
            let id =
                object.map_or(ObjId::Root, |(actor, counter)| ObjId::Id(counter, actor.into(), 0));
            (current, kind) = (object, doc.object_type(id).map_err(malformed)?);
        }
        let fits = match (kind.is_sequence(), keys.entry()?, inserts.entry()? == Some(1)) {
            (false, Some(_), false) => action != MARK,
            (true, None, false) => action != MARK && element.is_some(),
            (true, None, true) => replaced == 0 && !matches!(action, DELETE | INCREMENT),
            _ => false,
        };
        require(fits, "an operation does not fit the type of its object")?;
        own += 1;
    }
    Ok(actors.into_iter().collect())
}
