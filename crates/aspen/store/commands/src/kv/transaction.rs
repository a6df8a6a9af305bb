//! The JSON format of transactions for `aspen kv txn`, whose help describes it.

use std::fmt;

use aspen_api::kv::{
    Compare, CompareTarget, Item, KeyValue, Lifetime, NumberRange, Order, Relation, Transact,
    TransactResult, TransactionOperation, TransactionOutcome, WriteOperation,
};
use aspen_api::limits::{DEFAULT_SCAN_LIMIT, MAX_BATCH_OPERATIONS};
use aspen_api::{Key, KeyRange, LeaseId, Prefix, Revision};
use aspen_command::values::{json_value, shown_value};
use aspen_command::{Outcome, Text};
use bytes::Bytes;
use data_encoding::BASE64;
use serde::Deserialize;
use serde_json::{Value, json};

use super::show::{existing, pair};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    #[serde(default, rename = "if")]
    conditions: Vec<Condition>,
    #[serde(default)]
    then: Vec<Step>,
    #[serde(default, rename = "else")]
    otherwise: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Condition {
    key: String,
    relation: Option<String>,
    value: Option<JsonBytes>,
    version: Option<u64>,
    create_revision: Option<u64>,
    mod_revision: Option<u64>,
    exists: Option<bool>,
    number: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Step {
    set: Option<String>,
    delete: Option<String>,
    get: Option<String>,
    add: Option<String>,
    get_prefix: Option<String>,
    delete_prefix: Option<String>,
    limit: Option<u32>,
    previous: Option<bool>,
    by: Option<i64>,
    signed: Option<bool>,
    value: Option<JsonBytes>,
    ttl_ms: Option<u64>,
    lease_id: Option<u64>,
}

/// A value as it is printed: text, or bytes in base64.
#[derive(Deserialize)]
#[serde(untagged, expecting = "a value is a text or {\"base64\": \"...\"}")]
pub(super) enum JsonBytes {
    Text(String),
    Bytes(Base64),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Base64 {
    base64: String,
}

/// The transaction that a document describes, or what is wrong with it and where.
pub(super) fn parse(text: &str) -> Result<Transact, String> {
    let document: Document = serde_json::from_str(text).map_err(|error| error.to_string())?;
    if document.then.is_empty() && document.otherwise.is_empty() {
        return Err("nothing to do: neither \"then\" nor \"else\" has a step".to_owned());
    }
    Ok(Transact {
        compares: each("if", document.conditions, compare)?,
        then: each("then", document.then, step)?,
        otherwise: each("else", document.otherwise, step)?,
    })
}

/// Converts each element of a list and names the element that fails.
fn each<T, U>(
    list: &str,
    elements: Vec<T>,
    convert: impl Fn(T) -> Result<U, String>,
) -> Result<Vec<U>, String> {
    if elements.len() > MAX_BATCH_OPERATIONS {
        let count = elements.len();
        return Err(format!("{list:?} has {count} elements, and at most {MAX_BATCH_OPERATIONS}"));
    }
    let convert = |(at, element)| convert(element).map_err(|text| format!("{list}[{at}]: {text}"));
    elements.into_iter().enumerate().map(convert).collect()
}

fn compare(condition: Condition) -> Result<Compare, String> {
    let relation = match condition.relation.as_deref() {
        None | Some("=") => Relation::Equal,
        Some("!=") => Relation::NotEqual,
        Some(">") => Relation::Greater,
        Some("<") => Relation::Less,
        Some(other) => return Err(format!("{other:?} is not a relation; use =, !=, > or <")),
    };
    let value = condition.value.map(bytes_of).transpose()?;
    let targets = [
        value.map(|value| CompareTarget::Value { value }),
        condition.version.map(|version| CompareTarget::Version { version }),
        condition
            .create_revision
            .map(|at| CompareTarget::CreateRevision { revision: Revision(at) }),
        condition.mod_revision.map(|at| CompareTarget::ModRevision { revision: Revision(at) }),
        condition.exists.map(|exists| CompareTarget::Exists { exists }),
        condition.number.map(|number| CompareTarget::Number {
            magnitude: number.unsigned_abs(),
            is_negative: number < 0,
        }),
    ];
    let mut targets = targets.into_iter().flatten();
    match (targets.next(), targets.next()) {
        (Some(target), None) => Ok(Compare { key: key(&condition.key)?, relation, target }),
        _ => {
            Err("expected one of value, version, create_revision, mod_revision, exists and number"
                .into())
        }
    }
}

fn step(step: Step) -> Result<TransactionOperation, String> {
    refuse_strays(&step)?;
    let should_return_previous = step.previous.unwrap_or(false);
    let named =
        [&step.set, &step.delete, &step.get, &step.add, &step.get_prefix, &step.delete_prefix];
    if named.into_iter().flatten().count() != 1 {
        return Err("expected one of set, delete, get, add, get_prefix and delete_prefix".into());
    }
    if let Some(named) = &step.set {
        let lifetime = match (step.ttl_ms, step.lease_id) {
            (Some(_), Some(_)) => return Err("use ttl_ms or lease_id, not both".into()),
            (Some(ttl_ms), None) => Lifetime::Ttl { ttl_ms },
            (None, Some(lease)) => Lifetime::Lease { lease_id: LeaseId(lease) },
            (None, None) => Lifetime::Forever {},
        };
        let value = bytes_of(step.value.ok_or("a set needs a value")?)?;
        let operation = WriteOperation::Set { key: key(named)?, value, lifetime };
        return Ok(TransactionOperation::Write { operation, should_return_previous });
    }
    if let Some(named) = &step.delete {
        let operation = WriteOperation::Delete { key: key(named)? };
        return Ok(TransactionOperation::Write { operation, should_return_previous });
    }
    if let Some(named) = &step.add {
        let by = step.by.ok_or("an add needs by, a whole number")?;
        let range = match step.signed {
            Some(true) => NumberRange::Signed,
            Some(false) | None => NumberRange::Unsigned,
        };
        let amount = by.unsigned_abs();
        let is_subtraction = by < 0;
        return Ok(TransactionOperation::Add { key: key(named)?, amount, is_subtraction, range });
    }
    if let Some(prefix) = &step.get_prefix {
        return Ok(TransactionOperation::ReadRange {
            range: range(prefix)?,
            order: Order::Ascending,
            limit: step.limit.unwrap_or(DEFAULT_SCAN_LIMIT),
            is_keys_only: false,
        });
    }
    if let Some(prefix) = &step.delete_prefix {
        let range = range(prefix)?;
        return Ok(TransactionOperation::DeleteRange { range, should_return_previous });
    }
    Ok(TransactionOperation::Read { key: key(&step.get.unwrap_or_default())? })
}

/// Refuses what belongs to a step of another kind.
fn refuse_strays(step: &Step) -> Result<(), String> {
    let has_value = step.value.is_some() || step.ttl_ms.is_some() || step.lease_id.is_some();
    let is_write = step.set.is_some() || step.delete.is_some() || step.delete_prefix.is_some();
    let strays = [
        (has_value && step.set.is_none(), "only a set has a value, ttl_ms or lease_id"),
        (
            step.add.is_none() && (step.by.is_some() || step.signed.is_some()),
            "only an add has by and signed",
        ),
        (step.limit.is_some() && step.get_prefix.is_none(), "only a get_prefix has a limit"),
        (step.previous.is_some() && !is_write, "only a set and a delete have previous"),
    ];
    match strays.into_iter().find(|(is_stray, _)| *is_stray) {
        Some((_, text)) => Err(text.to_owned()),
        None => Ok(()),
    }
}

fn range(prefix: &str) -> Result<KeyRange, String> {
    let prefix: Result<Prefix, _> = prefix.parse();
    prefix.map(KeyRange::from).map_err(|error| format!("the prefix: {error}"))
}

fn key(text: &str) -> Result<Key, String> {
    text.parse().map_err(|error| format!("the key {text:?}: {error}"))
}

pub(super) fn bytes_of(value: JsonBytes) -> Result<Bytes, String> {
    match value {
        JsonBytes::Text(text) => Ok(text.into()),
        JsonBytes::Bytes(Base64 { base64 }) => {
            let bytes = BASE64.decode(base64.as_bytes());
            bytes.map(Bytes::from).map_err(|error| format!("the value is not base64: {error}"))
        }
    }
}

/// What a transaction did, step by step.
pub(super) fn show(transaction: &Transact, result: &TransactResult) -> Outcome {
    let branch = if result.is_success() { &transaction.then } else { &transaction.otherwise };
    let steps = || branch.iter().map(what).zip(&result.outcomes);
    let results: Vec<_> = steps().map(|(what, outcome)| outcome_json(&what, outcome)).collect();
    let json = json!({
        "status": if result.is_success() { "success" } else { "conflict" },
        "is_success": result.is_success(),
        "revision": result.revision.0,
        "results": results,
    });
    let lines: Vec<_> = steps().map(|(what, outcome)| outcome_text(&what, outcome)).collect();
    let outcome = Outcome { text: Text::lines(&lines), ..Outcome::new(json, "") };
    if result.is_success() {
        outcome
    } else {
        outcome.negative().with_note("the conditions do not hold")
    }
}

/// What a step is about.
enum What<'t> {
    Key(&'t Key),
    Range(&'t KeyRange),
}

fn what(step: &TransactionOperation) -> What<'_> {
    match step {
        TransactionOperation::Write { operation, .. } => What::Key(operation.key()),
        TransactionOperation::Read { key } | TransactionOperation::Add { key, .. } => {
            What::Key(key)
        }
        TransactionOperation::ReadRange { range, .. }
        | TransactionOperation::DeleteRange { range, .. } => What::Range(range),
    }
}

impl What<'_> {
    fn json(&self) -> Value {
        match self {
            Self::Key(key) => json!({ "key": json_value(key.as_bytes()) }),
            Self::Range(range) => json!({ "range": range.to_string() }),
        }
    }

    fn existing(&self, item: Option<&Item>) -> Value {
        match self {
            Self::Key(key) => existing(key, item),
            Self::Range(_) => self.json(),
        }
    }
}

impl fmt::Display for What<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(key) => key.fmt(f),
            Self::Range(range) => range.fmt(f),
        }
    }
}

fn entries_json(entries: &[KeyValue]) -> Value {
    entries.iter().map(|entry| existing(&entry.key, Some(&entry.item))).collect()
}

fn outcome_json(what: &What<'_>, outcome: &TransactionOutcome) -> Value {
    let mut shown = what.json();
    let name = match outcome {
        TransactionOutcome::Set { previous } => {
            if let Some(item) = previous {
                shown["previous"] = what.existing(Some(item));
            }
            "set"
        }
        TransactionOutcome::Deleted { was_deleted, previous } => {
            shown["was_deleted"] = (*was_deleted).into();
            if let Some(item) = previous {
                shown["previous"] = what.existing(Some(item));
            }
            "delete"
        }
        TransactionOutcome::Read { item } => {
            shown = what.existing(item.as_ref());
            "get"
        }
        TransactionOutcome::NotKept {} => {
            shown["not_kept"] = true.into();
            "get"
        }
        TransactionOutcome::Added { magnitude, is_negative } => {
            shown["number"] = number_json(*magnitude, *is_negative);
            "add"
        }
        TransactionOutcome::Range { entries, is_truncated } => {
            shown["entries"] = entries_json(entries);
            shown["is_truncated"] = (*is_truncated).into();
            "get_prefix"
        }
        TransactionOutcome::RangeDeleted { count, previous } => {
            shown["count"] = (*count).into();
            if !previous.is_empty() {
                shown["previous"] = entries_json(previous);
            }
            "delete_prefix"
        }
    };
    shown["step"] = name.into();
    shown
}

fn outcome_text(what: &What<'_>, outcome: &TransactionOutcome) -> String {
    match outcome {
        TransactionOutcome::Set { previous } => format!("set\t{what}{}", before(previous)),
        TransactionOutcome::Deleted { was_deleted: true, previous } => {
            format!("deleted\t{what}{}", before(previous))
        }
        TransactionOutcome::Deleted { was_deleted: false, .. } => format!("was not there\t{what}"),
        TransactionOutcome::Read { item: Some(item) } => {
            format!("got\t{what}\t{}", shown_value(&item.value))
        }
        TransactionOutcome::Read { item: None } => format!("does not exist\t{what}"),
        TransactionOutcome::NotKept {} => format!("no longer known\t{what}"),
        TransactionOutcome::Added { magnitude, is_negative } => {
            format!("added\t{what}\t{}", number_json(*magnitude, *is_negative))
        }
        TransactionOutcome::Range { entries, is_truncated } => {
            let more = if *is_truncated { ", and there are more" } else { "" };
            format!("got\t{what}\t{} keys{more}{}", entries.len(), rows(entries))
        }
        TransactionOutcome::RangeDeleted { count, previous } => {
            format!("deleted\t{what}\t{count} keys{}", rows(previous))
        }
    }
}

/// The value that a step replaced, if it was asked for.
fn before(previous: &Option<Item>) -> String {
    previous
        .as_ref()
        .map_or_else(String::new, |item| format!("\twas\t{}", shown_value(&item.value)))
}

fn rows(entries: &[KeyValue]) -> String {
    entries.iter().map(|entry| format!("\n  {}", pair(&entry.key, &entry.item))).collect()
}

fn number_json(magnitude: u64, is_negative: bool) -> Value {
    if is_negative { 0i64.saturating_sub_unsigned(magnitude).into() } else { magnitude.into() }
}

#[cfg(test)]
mod tests {
    use aspen_command::Exit;

    use super::*;

    const WHOLE: &str = r#"{
        "if": [
            {"key": "a", "value": "v"},
            {"key": "a", "value": {"base64": "/w=="}, "relation": "!="},
            {"key": "a", "version": 3, "relation": "<"},
            {"key": "a", "create_revision": 4, "relation": ">"},
            {"key": "a", "mod_revision": 5, "relation": "="},
            {"key": "a", "exists": false}
        ],
        "then": [
            {"set": "a", "value": "w"},
            {"set": "b", "value": "", "ttl_ms": 9},
            {"set": "c", "value": {"base64": "/w=="}, "lease_id": 7}
        ],
        "else": [{"delete": "a"}, {"get": "a"}]
    }"#;

    fn named(text: &str) -> Key {
        text.parse().unwrap()
    }

    #[test]
    fn a_document_says_everything_that_a_transaction_can() {
        let compare = |relation, target| Compare { key: named("a"), relation, target };
        let set = |key, value: &'static [u8], lifetime| TransactionOperation::Write {
            operation: WriteOperation::Set { key: named(key), value: value.into(), lifetime },
            should_return_previous: false,
        };
        let expected = Transact {
            compares: vec![
                compare(Relation::Equal, CompareTarget::Value { value: "v".into() }),
                compare(Relation::NotEqual, CompareTarget::Value { value: vec![0xff].into() }),
                compare(Relation::Less, CompareTarget::Version { version: 3 }),
                compare(Relation::Greater, CompareTarget::CreateRevision { revision: Revision(4) }),
                compare(Relation::Equal, CompareTarget::ModRevision { revision: Revision(5) }),
                compare(Relation::Equal, CompareTarget::Exists { exists: false }),
            ],
            then: vec![
                set("a", b"w", Lifetime::Forever {}),
                set("b", b"", Lifetime::Ttl { ttl_ms: 9 }),
                set("c", &[0xff], Lifetime::Lease { lease_id: LeaseId(7) }),
            ],
            otherwise: vec![
                TransactionOperation::Write {
                    operation: WriteOperation::Delete { key: named("a") },
                    should_return_previous: false,
                },
                TransactionOperation::Read { key: named("a") },
            ],
        };
        assert_eq!(parse(WHOLE), Ok(expected));
    }

    #[test]
    fn what_is_wrong_is_said_with_its_location() {
        let many = vec![r#"{"get":"k"}"#; 1_001].join(",");
        for (document, expected) in [
            ("", "EOF"),
            ("{}", "nothing to do"),
            (r#"{"then":[{"get":"k"}],"when":[]}"#, "unknown field `when`"),
            (r#"{"then":[{"get":"k"},{"set":"k"}]}"#, "then[1]: a set needs a value"),
            (r#"{"else":[{"get":"k","delete":"k"}]}"#, "else[0]: expected one of set"),
            (r#"{"then":[{"get":"k","value":"v"}]}"#, "only a set has a value"),
            (r#"{"then":[{"set":"k","value":1}]}"#, "a value is a text or"),
            (r#"{"then":[{"set":"k","value":{"base64":"!"}}]}"#, "not base64"),
            (r#"{"then":[{"set":"k","value":"v","ttl_ms":1,"lease_id":1}]}"#, "not both"),
            (r#"{"then":[{"get":""}]}"#, "then[0]: the key \"\""),
            (r#"{"if":[{"key":"k"}],"then":[{"get":"k"}]}"#, "if[0]: expected one of value"),
            (r#"{"if":[{"key":"k","version":1,"exists":true}],"then":[{"get":"k"}]}"#, "if[0]"),
            (
                r#"{"if":[{"key":"k","version":1,"relation":"<="}],"then":[{"get":"k"}]}"#,
                "\"<=\" is not a relation",
            ),
            (&format!(r#"{{"then":[{many}]}}"#), "\"then\" has 1001 elements"),
            (r#"{"then":[{"add":"k"}]}"#, "an add needs by"),
            (r#"{"then":[{"add":"k","by":1,"value":"v"}]}"#, "only a set has a value"),
            (r#"{"then":[{"get":"k","by":1}]}"#, "only an add has by"),
        ] {
            let error = parse(document).unwrap_err();
            assert!(error.contains(expected), "{document}: {error}");
        }
    }

    #[test]
    fn the_steps_of_the_branch_that_ran_are_shown() {
        let transaction = parse(WHOLE).unwrap();
        let outcomes = vec![
            TransactionOutcome::Deleted { was_deleted: true, previous: None },
            TransactionOutcome::Read { item: None },
        ];
        let revision = Revision(9);
        let outcome =
            show(&transaction, &TransactResult { failed_compare: Some(0), outcomes, revision });
        let expected = json!({
            "status": "conflict", "is_success": false, "revision": 9, "results": [
                { "step": "delete", "key": "a", "was_deleted": true },
                { "step": "get", "key": "a", "does_exist": false, "value": null },
            ],
        });
        assert_eq!((outcome.json, outcome.exit), (expected, Exit::Failed));
        assert_eq!(outcome.text, Text::Lines("deleted\ta\ndoes not exist\ta".into()));
        let outcomes = vec![TransactionOutcome::Set { previous: None }; 3];
        let outcome =
            show(&transaction, &TransactResult { failed_compare: None, outcomes, revision });
        assert_eq!((outcome.exit, &outcome.json["status"]), (Exit::Done, &json!("success")));
        assert_eq!(outcome.json["results"][2], json!({ "step": "set", "key": "c" }));
    }

    #[test]
    fn ranges_are_read_and_deleted_by_prefix() {
        let text =
            r#"{"then":[{"get_prefix":"a/","limit":5},{"delete_prefix":"a/","previous":true}]}"#;
        let transaction = parse(text).unwrap();
        let [TransactionOperation::ReadRange { range, limit: 5, .. }, delete] =
            &transaction.then[..]
        else {
            panic!("{transaction:?}");
        };
        assert!(range.contains(b"a/x") && !range.contains(b"b"));
        let range = range.clone();
        assert_eq!(
            *delete,
            TransactionOperation::DeleteRange { range, should_return_previous: true }
        );
        let outcomes = vec![
            TransactionOutcome::Range { entries: Vec::new(), is_truncated: false },
            TransactionOutcome::RangeDeleted { count: 2, previous: Vec::new() },
        ];
        let result = TransactResult { failed_compare: None, outcomes, revision: Revision(9) };
        let lines = "got\t\"a/\"..\"a0\"\t0 keys\ndeleted\t\"a/\"..\"a0\"\t2 keys";
        assert_eq!(show(&transaction, &result).text, Text::Lines(lines.into()));
    }

    #[test]
    fn numbers_are_compared_and_added_to() {
        let text = r#"{"if":[{"key":"n","number":-3,"relation":">"}],
                       "then":[{"add":"n","by":-2,"signed":true}]}"#;
        let transaction = parse(text).unwrap();
        let target = CompareTarget::Number { magnitude: 3, is_negative: true };
        assert_eq!(transaction.compares[0].target, target);
        let amount = 2;
        let is_subtraction = true;
        let range = NumberRange::Signed;
        let key: Key = "n".parse().unwrap();
        let add = TransactionOperation::Add { key, amount, is_subtraction, range };
        assert_eq!(transaction.then, [add]);
        let outcomes = vec![TransactionOutcome::Added { magnitude: 5, is_negative: true }];
        let revision = Revision(9);
        let result = TransactResult { failed_compare: None, outcomes, revision };
        let shown = show(&transaction, &result);
        let expected = json!([{ "step": "add", "key": "n", "number": -5 }]);
        assert_eq!(shown.json["results"], expected);
        assert_eq!(shown.text, Text::Lines("added\tn\t-5".into()));
    }
}
