//! One index: keys in the order of their terms. A term is a tag and the indexed value.
//!
//! Invariant: a search finds every key that the engine's filter would pass. Where the engine might read a value
//! differently, as with broken JSON, every search finds its key.

use std::collections::HashMap;
use std::fmt;

use aspen_api::kv::Item;
use aspen_api::{ClusterTime, Key, Revision};
use aspen_blobs::large::Reference;
use aspen_sql::{IndexColumn, IndexSpec, Indexed};
use bytes::Bytes;
use imbl::OrdSet;
use net_query::wire::{Conditions, Operand, Range, RangeSet, number_key};
use serde::Deserializer;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use crate::limits::{MAX_MATCH_BYTES, MAX_TERM_BYTES};

const UNCLEAR: u8 = 0;
const NUMBER: u8 = 1;
const TEXT: u8 = 2;

/// Memory for a key in both collections, beside its own bytes and those of its term.
const ENTRY_BYTES: usize = 220;

/// Two parsers may round a number differently, by far less than this part of it.
const ROUNDING: f64 = 1e-14;

/// Keys with their terms.
#[derive(Default)]
pub(crate) struct Index {
    sorted: OrdSet<(Bytes, Bytes)>,
    terms: HashMap<Bytes, Bytes>,
    pub(crate) bytes: usize,
}

/// An index at one revision. It shares its memory with later versions.
pub(crate) struct IndexVersion {
    pub(crate) spec: IndexSpec,
    pub(crate) revision: Revision,
    sorted: OrdSet<(Bytes, Bytes)>,
}

/// The keys that a search has found.
#[derive(Default)]
pub(crate) struct Matches {
    pub(crate) keys: Vec<Range>,
    pub(crate) bytes: usize,
}

impl Matches {
    /// Says whether they are still within their limit.
    pub(crate) fn add(&mut self, key: &[u8]) -> bool {
        self.keys.push(Range::point(key));
        self.bytes += size_of::<Range>() + 2 * key.len();
        self.bytes <= MAX_MATCH_BYTES
    }
}

impl Index {
    pub(crate) fn set(&mut self, key: &Key, term: Option<Vec<u8>>) {
        if let Some((key, term)) = self.terms.remove_entry(key.as_bytes()) {
            self.bytes -= ENTRY_BYTES + key.len() + term.len();
            self.sorted.remove(&(term, key));
        }
        if let Some(term) = term {
            // The key is copied, since it may keep a whole page of the store in memory.
            let mut key = Bytes::from([&term, key.as_bytes()].concat());
            self.bytes += ENTRY_BYTES + key.len();
            let term = key.split_to(term.len());
            self.sorted.insert((term.clone(), key.clone()));
            self.terms.insert(key, term);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.terms.len()
    }

    pub(crate) fn version(&self, spec: &IndexSpec, revision: Revision) -> IndexVersion {
        IndexVersion { spec: spec.clone(), revision, sorted: self.sorted.clone() }
    }
}

impl IndexVersion {
    /// Those of `keys` that may meet the conditions. `None` if the index cannot tell, or finds too many.
    pub(crate) fn find(
        &self,
        keys: &RangeSet,
        conditions: &Conditions,
        now: &ClusterTime,
    ) -> Option<Matches> {
        if keys.and(&Range::prefix(self.spec.prefix.as_bytes()).into()) != *keys {
            return None;
        }
        let each = conditions
            .0
            .iter()
            .filter_map(|(operand, values)| terms(&self.spec.on, operand, values, now));
        let terms = each.reduce(|a, b| a.and(&b))?;
        let entries = terms.ranges().iter().flat_map(|Range { start, end }| {
            let from = self.sorted.range((Bytes::from(start.clone()), Bytes::new())..);
            from.take_while(|(term, _)| end.as_ref().is_none_or(|end| term < end))
        });
        let mut found = Matches::default();
        entries
            .filter(|(_, key)| keys.contains(key))
            .all(|(_, key)| found.add(key))
            .then_some(found)
    }
}

fn number(value: f64) -> Vec<u8> {
    [&[NUMBER][..], &number_key(value)].concat()
}

fn text(value: &[u8]) -> Vec<u8> {
    [&[TEXT], &value[..value.len().min(MAX_TERM_BYTES)]].concat()
}

/// The terms of all values that may meet a condition, if the condition is about the indexed value.
fn terms(
    on: &Indexed,
    operand: &Operand,
    values: &RangeSet,
    now: &ClusterTime,
) -> Option<RangeSet> {
    let (is_meant, shift, slack) = match on {
        Indexed::Field { name } => {
            (operand.column == "value" && operand.field.as_ref() == Some(name), 0.0, 0.0)
        }
        Indexed::Column { column } => {
            let is_meant =
                operand.is_number && operand.field.is_none() && operand.column == column.name();
            match column {
                // Terms are in log time, and conditions in dates.
                IndexColumn::ExpiresAt => (
                    is_meant,
                    now.log_time.0 as f64 - now.wall_ms as f64,
                    ClusterTime::PRECISION_MS as f64,
                ),
                _ => (is_meant, 0.0, 0.0),
            }
        }
    };
    let numbers = |(first, last): (f64, f64)| {
        let margin =
            |bound: f64| slack + (bound.abs() * ROUNDING).clamp(f64::MIN_POSITIVE, f64::MAX);
        Range::between(
            &number(first + shift - margin(first)),
            Some(&number(last + shift + margin(last))),
        )
    };
    let mut all = vec![Range::prefix(&[UNCLEAR])];
    for range in values.ranges() {
        if operand.is_number {
            // A cast also reads a number in quotes.
            all.extend([numbers(range.numbers()), Range::prefix(&[TEXT])]);
            continue;
        }
        all.push(Range::between(&text(&range.start), range.end.as_deref().map(text).as_deref()));
        // `->>` gives a number as it was written.
        let written = str::from_utf8(&range.start).ok().and_then(|text| text.parse::<f64>().ok());
        all.extend(if range.is_point() {
            written.filter(|it| it.is_finite()).map(|it| numbers((it, it)))
        } else {
            Some(Range::prefix(&[NUMBER]))
        });
    }
    is_meant.then(|| all.into())
}

/// The term of an item. `None` if the indexed value is null, which meets no condition.
pub(crate) fn term(on: &Indexed, item: &Item) -> Option<Vec<u8>> {
    let value = match on {
        Indexed::Field { name } => return field_term(name, &item.value),
        Indexed::Column { column: IndexColumn::CreateRevision } => item.create_revision.0,
        Indexed::Column { column: IndexColumn::ModRevision } => item.mod_revision.0,
        Indexed::Column { column: IndexColumn::ExpiresAt } => item.expires_at_ms?.0,
        Indexed::Column { column: IndexColumn::LeaseId } => item.lease_id?.0,
    };
    Some(number(value as f64))
}

fn field_term(name: &str, value: &Bytes) -> Option<Vec<u8>> {
    // A query must meet each large value, to warn of it.
    if !value.trim_ascii_start().starts_with(b"{") && Reference::of(value).is_none() {
        return None;
    }
    match serde_json::Deserializer::from_slice(value).deserialize_map(Field(name)) {
        Ok(Value::Null) => None,
        Ok(Value::String(found)) => Some(text(found.as_bytes())),
        Ok(Value::Bool(found)) => Some(text(found.to_string().as_bytes())),
        Ok(Value::Number(found)) => found.as_f64().map(number),
        Ok(Value::Array(_) | Value::Object(_)) | Err(_) => Some(vec![UNCLEAR]),
    }
}

/// Reads one field of an object. It is an error if the object has it twice.
struct Field<'n>(&'n str);

impl<'de> Visitor<'de> for Field<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        let mut found = None;
        while let Some(name) = object.next_key::<String>()? {
            if name != self.0 {
                object.next_value::<IgnoredAny>()?;
            } else if found.replace(object.next_value()?).is_some() {
                return Err(serde::de::Error::custom("a field is repeated"));
            }
        }
        Ok(found.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use aspen_api::LogTime;

    use super::*;

    #[test]
    fn a_search_finds_matching_and_unclear_values_of_its_version() {
        let values = [
            r#"{"a":"x"}"#,
            r#"{"a":5}"#,
            r#"{"a":"5"}"#,
            r#"{"a":7}"#,
            r#"{"a":1,"a":2}"#,
            r#"{"a":"#,
            "{}",
            "x",
        ];
        let mut index = Index::default();
        let key = |at: usize| Key::new(format!("k{at}")).unwrap();
        (0..)
            .zip(values)
            .for_each(|(at, value)| index.set(&key(at), field_term("a", &value.into())));
        let spec = IndexSpec {
            name: "a".into(),
            prefix: "k".parse().unwrap(),
            on: Indexed::Field { name: "a".into() },
        };
        let version = index.version(&spec, Revision(1));
        (0..values.len()).for_each(|at| index.set(&key(at), None));
        assert_eq!((index.count(), index.bytes), (0, 0));
        let find = |prefix: &[u8], is_number, value: &[u8]| {
            let operand = Operand { column: "value".into(), field: Some("a".into()), is_number };
            let conditions = Conditions(vec![(operand, Range::point(value).into())]);
            let now = ClusterTime { wall_ms: 0, log_time: LogTime(0) };
            let found = RangeSet::from(
                version.find(&Range::prefix(prefix).into(), &conditions, &now)?.keys,
            );
            Some(found.ranges().iter().map(|key| key.start[1] - b'0').collect::<Vec<_>>())
        };
        assert_eq!(find(b"k", false, b"x").unwrap(), [0, 4, 5]);
        assert_eq!(find(b"k", false, b"5").unwrap(), [1, 2, 4, 5]);
        assert_eq!(find(b"k", true, &number_key(7.0)).unwrap(), [0, 2, 3, 4, 5]);
        assert_eq!(find(b"k1", false, b"5").unwrap(), [1]);
        assert_eq!(find(b"", false, b"x"), None);
    }
}
