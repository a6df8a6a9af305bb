//! Items and counts as text and JSON.

use aspen_api::Key;
use aspen_command::dates::date_ms;
use aspen_command::values::{json_value, shown_value};
use aspen_command::{Outcome, Text};
use aspen_coordination::queue::{Delivered, Enqueued, ItemState, QueueItem, QueueStatusResult};
use serde_json::{Value, json};

pub(super) fn enqueued(items: &[Enqueued]) -> Outcome {
    let shown =
        |item: &Enqueued| json!({ "item_id": item.item_id, "is_duplicate": item.is_duplicate });
    let json = match items {
        [item] => {
            let mut json = shown(item);
            json["status"] = "success".into();
            json
        }
        _ => json!({ "status": "success", "items": items.iter().map(shown).collect::<Vec<_>>() }),
    };
    let lines: Vec<_> = items.iter().map(|item| item.item_id.to_string()).collect();
    let outcome = Outcome { text: Text::lines(&lines), ..Outcome::new(json, "") };
    match items.iter().filter(|item| item.is_duplicate).count() {
        0 => outcome,
        1 if items.len() == 1 => outcome.with_note("not added: the queue got this item before"),
        count => {
            outcome.with_note(format!("{count} items were not added: the queue got them before"))
        }
    }
}

/// An item as JSON.
fn item(item: &QueueItem) -> Value {
    let info = &item.info;
    let mut json = json!({
        "item_id": item.item_id,
        "attempts": info.attempts,
        "enqueued_at_ms": date_ms(info.enqueued_at_ms),
        "payload": json_value(&item.payload),
    });
    let (state, more) = match &info.state {
        ItemState::Ready {} => ("ready", json!({})),
        ItemState::Delayed { until_ms } => ("delayed", json!({ "until_ms": date_ms(*until_ms) })),
        ItemState::InFlight { consumer, deadline_ms } => {
            ("in_flight", json!({ "consumer": consumer, "deadline_ms": date_ms(*deadline_ms) }))
        }
        ItemState::Dead { reason, since_ms } => {
            ("dead", json!({ "reason": reason.name(), "since_ms": date_ms(*since_ms) }))
        }
    };
    json["state"] = state.into();
    let texts = [("group", &info.group), ("last_error", &info.last_error)];
    let texts =
        texts.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text.clone()?.into())));
    if let (Some(json), Value::Object(more)) = (json.as_object_mut(), more) {
        json.extend(more);
        json.extend(texts);
        json.extend(
            info.expires_at_ms.map(|at_ms| ("expires_at_ms".to_owned(), date_ms(at_ms).into())),
        );
    }
    json
}

/// An item that this process took, as JSON.
pub(super) fn delivered(delivered: &Delivered) -> Value {
    let mut json = item(&delivered.item);
    json["receipt"] = delivered.receipt.to_string().into();
    json
}

/// A list of items.
pub(super) fn items(items: &[QueueItem], is_truncated: bool) -> Outcome {
    let shown: Vec<_> = items.iter().map(item).collect();
    let json = json!({ "count": shown.len(), "items": shown, "is_truncated": is_truncated });
    let lines: Vec<_> = items.iter().map(line).collect();
    let outcome = Outcome { text: Text::lines(&lines), ..Outcome::new(json, "") };
    if is_truncated {
        outcome.with_note("there are more items; show them with --limit")
    } else {
        outcome
    }
}

fn line(item: &QueueItem) -> String {
    let info = &item.info;
    let state = match &info.state {
        ItemState::Ready {} => "ready".to_owned(),
        ItemState::Delayed { .. } => "delayed".to_owned(),
        ItemState::InFlight { consumer, .. } => format!("in flight at {consumer}"),
        ItemState::Dead { reason, .. } => match &info.last_error {
            Some(error) => format!("{}: {error}", reason.name()),
            None => reason.name().to_owned(),
        },
    };
    let id = item.item_id;
    let attempts = info.attempts;
    format!("{id}\t{state}\t{attempts} attempts\t{}", shown_value(&item.payload))
}

pub(super) fn status(name: &Key, status: &QueueStatusResult) -> Outcome {
    let mut json = json!({
        "name": json_value(name.as_bytes()),
        "does_exist": status.settings.is_some(),
        "ready": status.ready,
        "delayed": status.delayed,
        "in_flight": status.in_flight,
        "dead": status.dead,
        "total_enqueued": status.total_enqueued,
        "total_acknowledged": status.total_acknowledged,
    });
    let Some(settings) = &status.settings else {
        return Outcome::new(json, "there is no such queue");
    };
    json["visibility_timeout_ms"] = settings.visibility_timeout_ms.into();
    json["ttl_ms"] = settings.ttl_ms.into();
    json["max_attempts"] = settings.max_attempts.into();
    let counts = [
        ("ready", status.ready),
        ("delayed", status.delayed),
        ("in flight", status.in_flight),
        ("dead letters", status.dead),
        ("enqueued in total", status.total_enqueued),
        ("acknowledged in total", status.total_acknowledged),
    ];
    let lines = counts.map(|(name, count)| format!("{name}\t{count}"));
    Outcome::new(json, lines.join("\n"))
}
