//! Models: the rows of a collection, and the changes that events carry.
//!
//! An event is an [`EventMeta`], whose dispatch says what changed, and a body in the encoding of
//! [`net_wire::schema`]. Every model knows one more change, which replaces all rows by those of a saved state:
//! so a collection is restored, and its log can be cut off before.
//!
//! Invariant: numbers of changes never change their meaning.

use std::collections::BTreeMap;

use bytes::Bytes;
use net_redex::Event;
use net_types::{OriginHash, UnixMillis};
use net_wire::EventMeta;
use net_wire::schema::Wire;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Fold, FoldError};

/// The dispatch of a change that replaces all rows.
pub(crate) const REPLACED: u8 = 0x7F;
/// The dispatch of a change that adds rows of a saved state.
pub(crate) const ADDED: u8 = 0x7E;

/// A change of a collection.
pub struct Change {
    /// What changed.
    pub dispatch: u8,
    /// Who made it.
    pub origin: OriginHash,
    /// Sequence number of the event.
    pub seq: u64,
    /// When it was made.
    pub time: UnixMillis,
    body: Bytes,
}

impl Change {
    /// Reads the body.
    pub fn body<T: Wire>(&self) -> Result<T, FoldError> {
        T::from_bytes(self.body.clone())
            .map_err(|error| FoldError(format!("invalid body: {error}")))
    }

    /// The error of a change that the model does not know.
    pub fn unknown(&self) -> FoldError {
        FoldError(format!("unknown change {:#04x}", self.dispatch))
    }
}

/// The rows of a collection.
pub trait Model: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Names the rows in saved files.
    const NAME: &str;
    /// The version of their form.
    const VERSION: u32 = 1;

    /// Applies a change.
    fn apply(&mut self, change: &Change) -> Result<(), FoldError>;

    /// Takes rows out until those that stay have about `bytes`; `None` if they had no more.
    fn split(&mut self, bytes: usize) -> Option<Self>;

    /// Adds rows, and replaces those that have their keys.
    fn merge(&mut self, rows: Self);
}

/// Splits the rows of a map, whose sizes `bytes_of` estimates.
pub(crate) fn split_map<K: Ord + Clone, V>(
    rows: &mut BTreeMap<K, V>,
    bytes: usize,
    bytes_of: impl Fn(&K, &V) -> usize,
) -> Option<BTreeMap<K, V>> {
    let mut left = bytes;
    let mut is_over = |(key, value): &(&K, &V)| {
        let size = bytes_of(key, value);
        let is_over = size > left;
        left = left.saturating_sub(size);
        is_over
    };
    // At least one row stays, however large it is.
    let first = rows.iter().skip(1).find(|row| is_over(row)).map(|(key, _)| key.clone())?;
    Some(rows.split_off(&first))
}

/// The fold of a model.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Stored<M>(pub M);

impl<M: Model> Fold for Stored<M> {
    const NAME: &str = M::NAME;
    const VERSION: u32 = M::VERSION;

    fn apply(&mut self, event: &Event) -> Result<(), FoldError> {
        let (meta, body) =
            EventMeta::decode(&event.data).map_err(|error| FoldError(error.to_string()))?;
        let body = event.data.slice_ref(body);
        if meta.dispatch == REPLACED {
            let Some(rows) = replacement(event.seq, &body) else { return Ok(()) };
            let rows = serde_json::from_slice(rows);
            self.0 = rows.map_err(|error| FoldError(format!("invalid rows: {error}")))?;
            return Ok(());
        }
        if meta.dispatch == ADDED {
            let rows = serde_json::from_slice(&body);
            self.0.merge(rows.map_err(|error| FoldError(format!("invalid rows: {error}")))?);
            return Ok(());
        }
        let dispatch = meta.dispatch;
        let origin = meta.origin;
        let seq = event.seq;
        let time = event.time;
        self.0.apply(&Change { dispatch, origin, seq, time, body })
    }

    fn begins_with(event: &Event) -> bool {
        let is_whole = |(meta, body): (EventMeta, &[u8])| {
            meta.dispatch == REPLACED && replacement(event.seq, body).is_some()
        };
        event.seq == 0 || EventMeta::decode(&event.data).is_ok_and(is_whole)
    }
}

/// Rows that replace all others, whatever was written before.
pub(crate) const ALWAYS: u64 = u64::MAX;

/// The body of a change that replaces all rows. Unless `base` is [`ALWAYS`], it counts only as the event with
/// this sequence number, so that it undoes no change that came between.
pub(crate) fn replace_all(base: u64, rows: &impl Serialize) -> Result<Vec<u8>, serde_json::Error> {
    let mut body = base.to_le_bytes().to_vec();
    serde_json::to_writer(&mut body, rows)?;
    Ok(body)
}

/// The rows of such a change, if it counts.
fn replacement(seq: u64, body: &[u8]) -> Option<&[u8]> {
    let (base, rows) = body.split_first_chunk()?;
    let base = u64::from_le_bytes(*base);
    (base == ALWAYS || base == seq).then_some(rows)
}

/// The event of a change.
pub(crate) fn encode(dispatch: u8, origin: OriginHash, body: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(24 + body.len());
    let meta = EventMeta { dispatch, flags: 0, origin, seq_or_ts: 0 };
    meta.encode_with(&mut out, |out| out.extend_from_slice(body));
    out.into()
}
