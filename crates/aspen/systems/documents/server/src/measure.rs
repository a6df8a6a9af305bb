//! Estimates the memory that encoded Automerge data needs, without decoding it.
//!
//! Columns are run-length encoded and may be deflated, so twenty bytes can stand for a billion operations.
//! Automerge has no limits of its own. The format: <https://automerge.org/automerge-binary-format-spec>.
//!
//! Invariant: the time and the memory of a measurement are bounded by the limit of a document's memory.

use std::io::Read;

use aspen_api::{ApiError, ErrorCode, invalid, record};
use aspen_documents::limits::{MAX_ACTOR_BYTES, MAX_HEADS};
use automerge::ChangeHash;
use bytes::Bytes;
use flate2::bufread::DeflateDecoder;
use ring::digest::{Context, SHA256};

use crate::limits::{CHANGE_MEMORY, DELETION_RESERVE, EMPTY_DOCUMENT_MEMORY, OPERATION_MEMORY};

pub(crate) const MAGIC: [u8; 4] = [0x85, 0x6f, 0x4a, 0x83];
/// Copies of a value that exist while it is applied.
const COPIES: u64 = 3;
/// More columns than any version of Automerge writes.
const COLUMNS: usize = 64;
/// The bit of a column's specification that marks it as deflated.
const DEFLATED: u64 = 8;
/// The columns with each operation's key in a map, and with the number of its successors.
pub(crate) const KEYS: u64 = 0x15;
const SUCCESSOR_COUNTS: u64 = 0x80;

record! {
    /// What some changes expand to.
    #[derive(Copy, Default)]
    pub struct Size {
        /// Bytes of columns, keys and values.
        pub bytes: u64,
        /// Operations, or links between operations if these are more.
        pub operations: u64,
        /// Changes.
        pub changes: u64,
        /// Actors that begin in them.
        pub actors: u64,
    }
}

impl Size {
    /// The estimated peak of memory. Automerge keeps four bytes for each actor at every 16th change.
    pub(crate) fn memory(self) -> u64 {
        let parts = [
            self.bytes.saturating_mul(COPIES),
            self.operations.saturating_mul(OPERATION_MEMORY),
            self.changes.max(self.actors).saturating_mul(CHANGE_MEMORY),
            self.changes.saturating_mul(self.actors) / 4,
        ];
        parts.into_iter().fold(EMPTY_DOCUMENT_MEMORY, u64::saturating_add)
    }

    /// `TOO_LARGE` if no document may have the sum, not even after deletions.
    pub(crate) fn add(&mut self, other: Self, limit: u64) -> Result<(), ApiError> {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.operations = self.operations.saturating_add(other.operations);
        self.changes = self.changes.saturating_add(other.changes);
        self.actors = self.actors.saturating_add(other.actors);
        if self.memory() > with_reserve(limit) { Err(too_large(limit)) } else { Ok(()) }
    }
}

/// A measurement under way.
struct Tally {
    size: Size,
    limit: u64,
}

impl Tally {
    fn add(&mut self, other: Size) -> Result<(), ApiError> {
        self.size.add(other, self.limit)
    }

    fn add_bytes(&mut self, bytes: u64) -> Result<(), ApiError> {
        self.add(Size { bytes, ..Size::default() })
    }
}

/// A limit of a document, with the reserve for deletions.
pub(crate) const fn with_reserve(limit: u64) -> u64 {
    limit + limit / DELETION_RESERVE
}

pub(crate) fn too_large(limit: u64) -> ApiError {
    let text = format!(
        "the document and its history would need more than {} MiB of memory. Drop the history with \
         `aspen doc compact`, or raise --document-memory-mib",
        limit >> 20
    );
    ApiError::new(ErrorCode::TooLarge, text)
}

pub(crate) fn malformed(why: impl core::fmt::Display) -> ApiError {
    invalid(format!("invalid Automerge data: {why}"))
}

/// Reads the numbers and lists of Automerge's formats.
pub(crate) struct Reader<'b>(pub(crate) &'b [u8]);

impl<'b> Reader<'b> {
    pub(crate) fn take(&mut self, len: u64) -> Result<&'b [u8], ApiError> {
        let taken = usize::try_from(len).ok().and_then(|len| self.0.split_off(..len));
        taken.ok_or_else(|| malformed("it ends too early"))
    }

    /// The bits of a LEB128 number, and how many they are.
    fn bits(&mut self) -> Result<(i128, u32), ApiError> {
        let mut bits = 0;
        for shift in (0..70).step_by(7) {
            let byte = self.take(1)?[0];
            bits |= i128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((bits, shift + 7));
            }
        }
        Err(malformed("a number is too long"))
    }

    pub(crate) fn number(&mut self) -> Result<u64, ApiError> {
        self.bits()?.0.try_into().map_err(malformed)
    }

    pub(crate) fn signed(&mut self) -> Result<i64, ApiError> {
        let (bits, count) = self.bits()?;
        (bits << (128 - count) >> (128 - count)).try_into().map_err(malformed)
    }

    pub(crate) fn count(&mut self, most: usize, what: &str) -> Result<u64, ApiError> {
        let count = Some(self.number()?).filter(|count| *count <= most as u64);
        count.ok_or_else(|| malformed(format_args!("it has more than {most} {what}")))
    }

    pub(crate) fn bytes(&mut self) -> Result<&'b [u8], ApiError> {
        self.number().and_then(|len| self.take(len))
    }

    /// A list of heads. An editor may add its own to those of the stored document.
    pub(crate) fn hashes(&mut self) -> Result<Vec<ChangeHash>, ApiError> {
        let count = self.count(2 * MAX_HEADS, "heads")?;
        Ok(self.take(32 * count)?.as_chunks().0.iter().copied().map(ChangeHash).collect())
    }

    fn actor(&mut self) -> Result<(), ApiError> {
        self.count(MAX_ACTOR_BYTES, "bytes in an actor id").and_then(|len| self.take(len)).map(drop)
    }

    fn actors(&mut self) -> Result<u64, ApiError> {
        let count = self.number()?;
        (0..count).try_for_each(|_| self.actor()).map(|()| count)
    }

    /// The specification and the length of each column.
    pub(crate) fn layout(&mut self) -> Result<Vec<(u64, u64)>, ApiError> {
        (0..self.count(COLUMNS, "columns")?).map(|_| Ok((self.number()?, self.number()?))).collect()
    }
}

pub(crate) fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// A saved document, or one change.
#[derive(Clone)]
pub(crate) struct Chunk {
    pub(crate) bytes: Bytes,
    /// The hash of a change. `None` for a document.
    pub(crate) hash: Option<ChangeHash>,
    /// The changes that must come first.
    pub(crate) dependencies: Vec<ChangeHash>,
    /// The counter of a change's first operation. It is higher than all that the change refers to.
    pub(crate) start: u64,
}

/// Splits bytes into their chunks, and adds up what they expand to. `limit` is a document's memory.
pub(crate) fn measure(bytes: &Bytes, limit: u64) -> Result<(Vec<Chunk>, Size), ApiError> {
    let mut input = Reader(bytes);
    let mut chunks = Vec::new();
    let mut size = Tally { size: Size::default(), limit };
    while !input.0.is_empty() {
        let offset = bytes.len() - input.0.len();
        if input.take(4)? != MAGIC {
            return Err(malformed("it is neither a saved document nor a change"));
        }
        let checksum = input.take(4)?;
        let kind = input.take(1)?[0];
        let body = input.bytes()?;
        let (hash, (dependencies, start)) = match kind {
            0 => (hash_of(0, body), document(body, &mut size).map(|()| (Vec::new(), 0))?),
            1 => (hash_of(1, body), change(body, &mut size)?),
            2 => inflate(body, limit)
                .and_then(|body| Ok((hash_of(1, &body), change(&body, &mut size)?)))?,
            _ => return Err(malformed(format_args!("chunks of type {kind} are not supported"))),
        };
        if !hash.0.starts_with(checksum) {
            return Err(malformed("a checksum is wrong"));
        }
        let bytes = bytes.slice(offset..bytes.len() - input.0.len());
        chunks.push(Chunk { bytes, hash: (kind != 0).then_some(hash), dependencies, start });
    }
    Ok((chunks, size.size))
}

pub(crate) fn hash_of(kind: u8, body: &[u8]) -> ChangeHash {
    let mut head = vec![kind];
    let mut hasher = Context::new(&SHA256);
    put_number(&mut head, body.len() as u64);
    hasher.update(&head);
    hasher.update(body);
    ChangeHash(hasher.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

fn inflate(deflated: &[u8], limit: u64) -> Result<Vec<u8>, ApiError> {
    let mut bytes = Vec::new();
    let most = limit / COPIES;
    DeflateDecoder::new(deflated).take(most).read_to_end(&mut bytes).map_err(malformed)?;
    if bytes.len() as u64 == most { Err(too_large(limit)) } else { Ok(bytes) }
}

/// Adds a change to `size`, and returns its dependencies and its first counter.
fn change(body: &[u8], size: &mut Tally) -> Result<(Vec<ChangeHash>, u64), ApiError> {
    let mut input = Reader(body);
    let dependencies = input.hashes()?;
    let () = input.actor()?;
    let sequence = input.number()?;
    let start = input.number()?;
    let _time = input.signed()?;
    let _message = input.bytes()?;
    let others = input.actors()?;
    let layout = input.layout()?;
    let found = columns(&mut input, &layout, size)?;
    let operations = found.rows.max(found.links).max(others);
    size.add(Size {
        bytes: body.len() as u64,
        operations,
        changes: 1,
        actors: (sequence == 1).into(),
    })?;
    Ok((dependencies, start))
}

fn document(body: &[u8], size: &mut Tally) -> Result<(), ApiError> {
    let mut input = Reader(body);
    let actors = input.actors()?;
    let _heads = input.hashes()?;
    let layouts = (input.layout()?, input.layout()?);
    let changes = columns(&mut input, &layouts.0, size)?;
    let operations = columns(&mut input, &layouts.1, size)?;
    // A deletion is saved as a link, and gets a copy of its key back when it is loaded.
    if operations.linked_key_bytes > size.limit {
        return Err(too_large(size.limit));
    }
    size.add(Size {
        bytes: changes.links.saturating_mul(32).saturating_add(body.len() as u64),
        operations: operations.rows.max(operations.links),
        changes: changes.rows.max(1),
        actors,
    })
}

/// The largest counts among some columns.
#[derive(Default)]
struct Counts {
    rows: u64,
    /// Entries of groups: dependencies, predecessors or successors.
    links: u64,
    /// The bytes of each key, times the successors of its operation.
    linked_key_bytes: u64,
}

/// Counts the entries of columns, and adds the bytes that they gain by expansion to `size`.
fn columns(
    input: &mut Reader<'_>,
    layout: &[(u64, u64)],
    size: &mut Tally,
) -> Result<Counts, ApiError> {
    let mut counts = Counts::default();
    let mut group = None;
    if !layout.is_sorted_by(|a, b| a.0 & !DEFLATED < b.0 & !DEFLATED) {
        return Err(malformed("its columns are out of order"));
    }
    let mut keys = Vec::new();
    for &(spec, len) in layout {
        let id = spec >> 4;
        let kind = spec & 7;
        let data = input.take(len)?;
        let inflated = (spec & DEFLATED != 0).then(|| inflate(data, size.limit)).transpose()?;
        let data = inflated.as_deref().unwrap_or(data);
        size.add_bytes((data.len() as u64).saturating_sub(len))?;
        let column = Column::read(Runs::new(spec, data))?;
        match spec & !DEFLATED {
            KEYS => keys = data.to_vec(),
            SUCCESSOR_COUNTS => {
                counts.linked_key_bytes =
                    Runs::new(KEYS, &keys).dot_product(Runs::new(spec, data))?;
            }
            _ => {}
        }
        let entries = if group == Some(id) { &mut counts.links } else { &mut counts.rows };
        *entries = column.entries.max(*entries);
        match kind {
            Column::GROUP => (group, counts.links) = (Some(id), counts.links.max(column.sum)),
            Column::TEXT => size.add_bytes(column.sum)?,
            Column::LENGTHS if column.sum > size.limit / COPIES => {
                return Err(too_large(size.limit));
            }
            _ => {}
        }
    }
    Ok(counts)
}

/// The entries of one column. Texts and values count as their lengths.
#[derive(Default)]
struct Column {
    entries: u64,
    sum: u64,
}

impl Column {
    const GROUP: u64 = 0;
    const DELTAS: u64 = 3;
    const FLAGS: u64 = 4;
    const TEXT: u64 = 5;
    const LENGTHS: u64 = 6;
    const VALUES: u64 = 7;

    fn read(mut runs: Runs<'_>) -> Result<Self, ApiError> {
        let mut column = Self::default();
        while runs.refill()? {
            column.add(core::mem::take(&mut runs.left), runs.value.unwrap_or(0));
        }
        Ok(column)
    }

    fn add(&mut self, times: u64, value: u64) {
        self.entries = self.entries.saturating_add(times);
        self.sum = self.sum.saturating_add(times.saturating_mul(value));
    }
}

/// Reads a run-length encoded column. Texts and values count as their lengths.
pub(crate) struct Runs<'b> {
    kind: u64,
    input: Reader<'b>,
    /// The value of the current run, and its unread entries.
    value: Option<u64>,
    left: u64,
    /// Single values that follow the current run.
    literals: u64,
    /// The sum of the deltas so far.
    sum: u64,
}

impl<'b> Runs<'b> {
    pub(crate) fn new(spec: u64, data: &'b [u8]) -> Self {
        Self { kind: spec & 7, input: Reader(data), value: None, left: 0, literals: 0, sum: 0 }
    }

    fn read_value(&mut self) -> Result<u64, ApiError> {
        match self.kind {
            Column::DELTAS => self.input.signed().map(|delta| delta as u64),
            Column::TEXT => self.input.bytes().map(|text| text.len() as u64),
            Column::LENGTHS => self.input.number().map(|typed| typed >> 4),
            _ => self.input.number(),
        }
    }

    /// Moves to a run with unread entries. Returns false at the end.
    fn refill(&mut self) -> Result<bool, ApiError> {
        while self.left == 0 {
            (self.left, self.value) = if self.literals > 0 {
                self.literals -= 1;
                (1, Some(self.read_value()?))
            } else if self.kind == Column::VALUES || self.input.0.is_empty() {
                return Ok(false);
            } else if self.kind == Column::FLAGS {
                (self.input.number()?, Some((self.value == Some(0)).into()))
            } else {
                match self.input.signed()? {
                    0 => (self.input.number()?, None),
                    run @ 1.. => (run.unsigned_abs(), Some(self.read_value()?)),
                    literals => {
                        self.literals = literals.unsigned_abs();
                        continue;
                    }
                }
            };
        }
        Ok(true)
    }

    /// The next entry. `None` for a null, and after the end.
    pub(crate) fn entry(&mut self) -> Result<Option<u64>, ApiError> {
        if !self.refill()? {
            return Ok(None);
        }
        self.left -= 1;
        if let (Column::DELTAS, Some(delta)) = (self.kind, self.value) {
            self.sum = self.sum.wrapping_add(delta);
            return Ok(Some(self.sum));
        }
        Ok(self.value)
    }

    fn dot_product(mut self, mut other: Self) -> Result<u64, ApiError> {
        let mut products = Column::default();
        while self.refill()? && other.refill()? {
            let times = self.left.min(other.left);
            products.add(times, self.value.unwrap_or(0).saturating_mul(other.value.unwrap_or(0)));
            (self.left, other.left) = (self.left - times, other.left - times);
        }
        Ok(products.sum)
    }
}
