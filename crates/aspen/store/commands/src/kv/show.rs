//! Formats the output of the `aspen kv` commands.

use aspen_api::kv::{BatchReadResult, Item, ReadResult};
use aspen_api::{CompareAndSwapResult, DeleteResult, Key};
use aspen_command::dates::date_ms;
use aspen_command::values::{json_value, shown_value};
use aspen_command::{Exit, Outcome, Text};
use serde_json::{Value, json};

/// What a key holds and where that stands in history, or that it does not exist.
pub(super) fn existing(key: &Key, item: Option<&Item>) -> Value {
    let Some(item) = item else {
        return json!({ "key": json_value(key.as_bytes()), "does_exist": false, "value": null });
    };
    let mut shown = entry(key, item);
    shown["does_exist"] = true.into();
    shown
}

/// A key with what it holds. Its lifetime is named only if it has one.
pub(super) fn entry(key: &Key, item: &Item) -> Value {
    let mut shown = json!({
        "key": json_value(key.as_bytes()),
        "value": json_value(&item.value),
        "version": item.version,
        "create_revision": item.create_revision.0,
        "mod_revision": item.mod_revision.0,
    });
    if let Some(expires_at_ms) = item.expires_at_ms {
        shown["expires_at_ms"] = date_ms(expires_at_ms).into();
    }
    if let Some(lease_id) = item.lease_id {
        shown["lease_id"] = lease_id.0.into();
    }
    shown
}

/// A key and its value in one line.
pub(super) fn pair(key: &Key, item: &Item) -> String {
    format!("{}\t{}", key, shown_value(&item.value))
}

pub(super) fn got(key: &Key, result: &ReadResult) -> Outcome {
    let json = existing(key, result.item.as_ref());
    match &result.item {
        Some(item) => {
            let text = Text::Raw(item.value.to_vec());
            Outcome { json, text, note: None, exit: Exit::Done }
        }
        None => {
            let note = Some(format!("the key {key:?} does not exist"));
            Outcome { json, text: Text::Nothing, note, exit: Exit::NotFound }
        }
    }
}

pub(super) fn deleted(key: &Key, result: &DeleteResult) -> Outcome {
    let json = json!({
        "status": "success",
        "key": json_value(key.as_bytes()),
        "was_deleted": result.was_deleted,
    });
    Outcome::new(json, if result.was_deleted { "deleted" } else { "was not there" })
}

pub(super) fn compared(key: &Key, result: &CompareAndSwapResult) -> Outcome {
    let mut json = json!({
        "status": if result.is_success { "success" } else { "conflict" },
        "key": json_value(key.as_bytes()),
        "is_success": result.is_success,
    });
    if result.is_success {
        return Outcome::new(json, "ok");
    }
    let text = match &result.actual_value {
        Some(value) => {
            json["actual_value"] = json_value(value);
            format!("conflict: the value is {}", shown_value(value))
        }
        None => "conflict: the key does not exist".to_owned(),
    };
    Outcome::new(json, text).negative()
}

pub(super) fn batch_read(keys: &[Key], result: &BatchReadResult) -> Outcome {
    let items = || keys.iter().zip(result.items.iter().map(Option::as_ref));
    let results: Vec<_> = items().map(|(key, item)| existing(key, item)).collect();
    let lines: Vec<_> = items().filter_map(|(key, item)| Some(pair(key, item?))).collect();
    let missing = keys.len() - lines.len();
    let outcome = Outcome::new(net_commands::list_json(results), "");
    let outcome = Outcome { text: Text::lines(&lines), ..outcome };
    match missing {
        0 => outcome,
        _ => outcome.with_note(format!("{missing} of {} keys do not exist", keys.len())),
    }
}

pub(super) fn batch_written(applied: usize) -> Outcome {
    let json = json!({ "is_success": true, "operations_applied": applied });
    Outcome::new(json, format!("{applied} keys set"))
}

#[cfg(test)]
mod tests {
    use aspen_api::{LeaseId, Revision};

    use super::*;

    fn key(text: &str) -> Key {
        text.parse().unwrap()
    }

    fn item(value: &'static [u8]) -> Item {
        Item {
            value: value.into(),
            version: 2,
            create_revision: Revision(5),
            mod_revision: Revision(9),
            expires_at_ms: None,
            lease_id: None,
        }
    }

    #[test]
    fn get_shows_bytes_as_they_are_and_absence_as_nothing() {
        let revision = Revision(9);
        let found = got(&key("k"), &ReadResult { item: Some(item(&[0xff])), revision });
        assert_eq!(found.text, Text::Raw(vec![0xff]));
        let expected = json!({
            "key": "k", "does_exist": true, "value": { "base64": "/w==" }, "version": 2,
            "create_revision": 5, "mod_revision": 9,
        });
        assert_eq!(found.json, expected);
        let absent = got(&key("k"), &ReadResult { item: None, revision });
        assert_eq!((&absent.text, absent.exit), (&Text::Nothing, Exit::NotFound));
        assert_eq!(absent.json, json!({ "key": "k", "does_exist": false, "value": null }));
    }

    #[test]
    fn a_lifetime_is_shown_only_if_there_is_one() {
        let plain = existing(&key("k"), Some(&item(b"v")));
        assert_eq!((plain.get("expires_at_ms"), plain.get("lease_id")), (None, None));
        let leased = Item { lease_id: Some(LeaseId(7)), ..item(b"v") };
        assert_eq!(existing(&key("k"), Some(&leased))["lease_id"], 7);
        let mortal = Item { expires_at_ms: Some(aspen_api::LogTime(12)), ..item(b"v") };
        assert_eq!(existing(&key("k"), Some(&mortal))["expires_at_ms"], 12);
    }

    #[test]
    fn a_conflict_is_a_negative_outcome_with_the_actual_value() {
        let result = |is_success, actual_value| CompareAndSwapResult {
            is_success,
            actual_value,
            revision: Revision(9),
        };
        let success = compared(&key("k"), &result(true, None));
        assert_eq!(success.json, json!({ "status": "success", "key": "k", "is_success": true }));
        let conflict = compared(&key("k"), &result(false, Some("v".into())));
        let expected =
            json!({ "status": "conflict", "key": "k", "is_success": false, "actual_value": "v" });
        assert_eq!((conflict.json, conflict.exit), (expected, Exit::Failed));
        let absent = compared(&key("k"), &result(false, None));
        assert_eq!(absent.json.get("actual_value"), None);
    }

    #[test]
    fn batches_have_their_shapes() {
        let result = BatchReadResult { items: vec![Some(item(b"v")), None], revision: Revision(9) };
        let outcome = batch_read(&[key("a"), key("b")], &result);
        let expected = json!({ "count": 2, "items": [
            { "key": "a", "does_exist": true, "value": "v", "version": 2, "create_revision": 5,
              "mod_revision": 9 },
            { "key": "b", "does_exist": false, "value": null },
        ]});
        assert_eq!((outcome.json, outcome.text), (expected, Text::Lines("a\tv".into())));
        let expected = json!({ "is_success": true, "operations_applied": 2 });
        assert_eq!(batch_written(2).json, expected);
    }

    #[test]
    fn deleting_says_whether_there_was_something() {
        let outcome =
            deleted(&key("k"), &DeleteResult { was_deleted: false, revision: Revision(1) });
        let expected = json!({ "status": "success", "key": "k", "was_deleted": false });
        assert_eq!((outcome.json, outcome.exit), (expected, Exit::Done));
    }
}
