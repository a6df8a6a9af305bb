//! Formats items and counts as text and JSON for `aspen queue`.

use aspen_api::Key;
use aspen_command::dates::date_ms;
use aspen_command::values::json_value;
use aspen_command::{Columns, Outcome, Text, columns};
use aspen_coordination::queue::{Delivered, Enqueued, ItemState, QueueItem, QueueStatusResult};
use net_commands::list_json;
use serde_json::{Value, json};

use crate::objects::json_name;

pub(super) const QUEUE: Columns<(Key, QueueStatusResult)> = columns!(|(name, it)| {
    name: json_name(name),
    ready: it.ready,
    delayed: it.delayed,
    in_flight: it.in_flight,
    dead: it.dead;
    total_enqueued: it.total_enqueued,
    total_acknowledged: it.total_acknowledged,
    visibility_timeout_ms: it.settings.as_ref().map(|it| it.visibility_timeout_ms),
    ttl_ms: it.settings.as_ref().and_then(|it| it.ttl_ms),
    max_attempts: it.settings.as_ref().map(|it| it.max_attempts),
});

pub(super) const ITEM: Columns<QueueItem> = columns!(|QueueItem { item_id, info, payload }| {
    item_id "ID": item_id,
    state: state(&info.state)["state"],
    attempts: info.attempts,
    consumer: state(&info.state)["consumer"],
    reason: state(&info.state)["reason"],
    last_error: info.last_error,
    payload: json_value(payload);
    group: info.group,
    enqueued_at_ms: date_ms(info.enqueued_at_ms),
    expires_at_ms: info.expires_at_ms.map(date_ms),
    until_ms: state(&info.state)["until_ms"],
    deadline_ms: state(&info.state)["deadline_ms"],
    since_ms: state(&info.state)["since_ms"],
});

/// The fields that depend on the state of an item.
fn state(state: &ItemState) -> Value {
    match state {
        ItemState::Ready {} => json!({ "state": "ready" }),
        ItemState::Delayed { until_ms } => {
            json!({ "state": "delayed", "until_ms": date_ms(*until_ms) })
        }
        ItemState::InFlight { consumer, deadline_ms } => {
            json!({ "state": "in_flight", "consumer": consumer, "deadline_ms": date_ms(*deadline_ms) })
        }
        ItemState::Dead { reason, since_ms } => {
            json!({ "state": "dead", "reason": reason.name(), "since_ms": date_ms(*since_ms) })
        }
    }
}

pub(super) fn enqueued(items: &[Enqueued]) -> Outcome {
    let shown =
        |item: &Enqueued| json!({ "item_id": item.item_id, "is_duplicate": item.is_duplicate });
    let json = match items {
        [item] => shown(item),
        _ => list_json(items.iter().map(shown).collect()),
    };
    let lines: Vec<_> = items.iter().map(|item| item.item_id.to_string()).collect();
    let outcome =
        Outcome { text: Text::lines(&lines), ..Outcome::new(json, "") }.with("status", "success");
    match items.iter().filter(|item| item.is_duplicate).count() {
        0 => outcome,
        1 if items.len() == 1 => outcome.with_note("not added: the queue got this item before"),
        count => {
            outcome.with_note(format!("{count} items were not added: the queue got them before"))
        }
    }
}

/// An item that this process took, as JSON.
pub(super) fn delivered(delivered: &Delivered) -> Value {
    let mut json = ITEM.json(&delivered.item);
    json["receipt"] = delivered.receipt.to_string().into();
    json
}

pub(super) fn status(name: Key, status: QueueStatusResult) -> Outcome {
    let does_exist = status.settings.is_some();
    let outcome = Outcome::record(&QUEUE, &(name, status)).with("does_exist", does_exist);
    if does_exist { outcome } else { outcome.with_text("there is no such queue") }
}
