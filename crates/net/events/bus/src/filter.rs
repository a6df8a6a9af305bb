//! Filters events by the fields of their JSON.
//!
//! Invariants:
//! - A filter is validated and compiled once per poll.
//! - An event that is not JSON matches no comparison.
//! - Matching allocates only to parse the JSON.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::limits::{MAX_BUS_FILTER_DEPTH, MAX_BUS_FILTER_PARTS};

/// Which events are wanted. As JSON: `{"eq": {"path": "user.id", "value": 7}}`, `{"and": [..]}`,
/// `{"or": [..]}` and `{"not": ..}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Filter {
    /// The value at `path` equals `value`. A path is names of fields and indexes in lists, from the outside
    /// in, with points between them: `order.lines.0.name`. An empty path is the event itself.
    Eq {
        /// Where to look.
        path: String,
        /// What must stand there.
        value: Value,
    },
    /// All of these hold; so does an empty list.
    And(Vec<Filter>),
    /// One of these holds; an empty list does not.
    Or(Vec<Filter>),
    /// This does not hold.
    Not(Box<Filter>),
}

/// A filter is larger than the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a filter has at most {MAX_BUS_FILTER_PARTS} parts, {MAX_BUS_FILTER_DEPTH} within each other"
)]
pub struct FilterError;

impl Filter {
    /// The value at `path` equals `value`.
    pub fn eq(path: impl Into<String>, value: impl Into<Value>) -> Self {
        Self::Eq { path: path.into(), value: value.into() }
    }

    pub(crate) fn compile(&self) -> Result<Compiled<'_>, FilterError> {
        let mut left = MAX_BUS_FILTER_PARTS;
        Ok(Compiled(self.part(&mut left, MAX_BUS_FILTER_DEPTH)?))
    }

    fn part<'a>(&'a self, left: &mut usize, depth: usize) -> Result<Part<'a>, FilterError> {
        *left = left.checked_sub(1).ok_or(FilterError)?;
        let depth = depth.checked_sub(1).ok_or(FilterError)?;
        let mut each = |parts: &'a [Self]| -> Result<Vec<Part<'a>>, FilterError> {
            parts.iter().map(|part| part.part(left, depth)).collect()
        };
        Ok(match self {
            Self::Eq { path, value } => {
                Part::Eq(path.split('.').filter(|_| !path.is_empty()).collect(), value)
            }
            Self::And(parts) => Part::And(each(parts)?),
            Self::Or(parts) => Part::Or(each(parts)?),
            Self::Not(part) => Part::Not(Box::new(part.part(left, depth)?)),
        })
    }
}

/// A filter that is ready for use.
pub(crate) struct Compiled<'a>(Part<'a>);

enum Part<'a> {
    Eq(Vec<&'a str>, &'a Value),
    And(Vec<Part<'a>>),
    Or(Vec<Part<'a>>),
    Not(Box<Part<'a>>),
}

impl Compiled<'_> {
    /// Whether the event with these bytes is wanted.
    pub(crate) fn matches(&self, payload: &[u8]) -> bool {
        self.0.matches(serde_json::from_slice(payload).ok().as_ref())
    }
}

impl Part<'_> {
    fn matches(&self, event: Option<&Value>) -> bool {
        match self {
            Self::Eq(path, wanted) => event.and_then(|event| find(event, path)) == Some(*wanted),
            Self::And(parts) => parts.iter().all(|part| part.matches(event)),
            Self::Or(parts) => parts.iter().any(|part| part.matches(event)),
            Self::Not(part) => !part.matches(event),
        }
    }
}

fn find<'v>(event: &'v Value, path: &[&str]) -> Option<&'v Value> {
    path.iter().try_fold(event, |value, name| match value {
        Value::Object(fields) => fields.get(*name),
        Value::Array(items) => items.get(name.parse::<usize>().ok()?),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn matches(filter: Value, event: &str) -> bool {
        let filter: Filter = serde_json::from_value(filter).expect("a filter");
        filter.compile().expect("a small filter").matches(event.as_bytes())
    }

    #[test]
    fn comparisons_look_along_a_path() {
        let event = r#"{"user": {"id": 7, "tags": ["a", {"b": null}]}}"#;
        for (path, value, is_there) in [
            ("user.id", json!(7), true),
            ("user.id", json!("7"), false),
            ("user.tags.0", json!("a"), true),
            ("user.tags.1.b", json!(null), true),
            ("user.tags.1.c", json!(null), false),
            ("user.tags.x", json!("a"), false),
            ("user.id.more", json!(7), false),
        ] {
            assert_eq!(
                matches(json!({"eq": {"path": path, "value": value}}), event),
                is_there,
                "{path}"
            );
        }
        assert!(matches(json!({"eq": {"path": "", "value": 5}}), "5"));
    }

    #[test]
    fn connectives_combine_comparisons() {
        let a = json!({"eq": {"path": "a", "value": 1}});
        let b = json!({"eq": {"path": "b", "value": 2}});
        let event = r#"{"a": 1, "b": 3}"#;
        assert!(!matches(json!({"and": [a, b]}), event));
        assert!(matches(json!({"or": [a, b]}), event));
        assert!(matches(json!({"and": [a, {"not": b}]}), event));
        assert!(matches(json!({"and": []}), event) && !matches(json!({"or": []}), event));
        assert!(!matches(a.clone(), "no JSON") && matches(json!({"not": a}), "no JSON"));
    }

    #[test]
    fn a_filter_beyond_the_limits_is_refused() {
        let one = || Filter::eq("a", 1);
        let wide = |parts| Filter::Or((0..parts).map(|_| one()).collect());
        assert!(wide(MAX_BUS_FILTER_PARTS - 1).compile().is_ok());
        assert!(wide(MAX_BUS_FILTER_PARTS).compile().is_err());
        let deep = |depth| (1..depth).fold(one(), |inner, _| Filter::Not(Box::new(inner)));
        assert!(deep(MAX_BUS_FILTER_DEPTH).compile().is_ok());
        assert!(deep(MAX_BUS_FILTER_DEPTH + 1).compile().is_err());
    }
}
