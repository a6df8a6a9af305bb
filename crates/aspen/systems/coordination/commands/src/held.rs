//! How this tool shows who holds a lock, or leads.

use aspen_api::kv::Compare;
use aspen_api::{ApiError, Key};
use aspen_command::dates::date_ms;
use aspen_command::show::shown_time;
use aspen_command::values::{json_value, shown_value};
use aspen_command::{Outcome, Text};
use aspen_coordination::lock::Held;
use serde_json::{Value, json};

use super::guarded::Acquired;

/// The answer to a request that acquires something. `held` is the caller's own grant, or the one in its way.
pub(super) fn acquired(
    name: &Key,
    is_success: bool,
    held: Option<&Held>,
    fence: impl Fn(&Held, &Key) -> Result<Compare, ApiError>,
) -> Result<Acquired, ApiError> {
    let Some(own) = held.filter(|_| is_success) else {
        let outcome = refused(name, held);
        return Ok(Acquired { is_success: false, token: None, fence: None, outcome });
    };
    let token = own.fencing_token;
    let key = json_value(fence(own, name)?.key.as_bytes());
    let fence = json!({ "key": key, "create_revision": token }).to_string();
    let outcome = Outcome::new(held_json("success", name, held), token.to_string());
    Ok(Acquired { is_success, token: Some(token), fence: Some(fence), outcome })
}

/// The answer to a request that renews or releases something; `word` says what was done.
pub(super) fn changed(name: &Key, is_success: bool, held: Option<&Held>, word: &str) -> Outcome {
    if is_success {
        Outcome::new(held_json("success", name, held), word)
    } else {
        refused(name, held)
    }
}

/// The answer to a question.
pub(super) fn status(name: &Key, held: Option<&Held>) -> Outcome {
    Outcome::new(held_json("success", name, held), held_text(held))
}

fn refused(name: &Key, held: Option<&Held>) -> Outcome {
    let note = format!("{} is {}", shown_value(name.as_bytes()), held_text(held));
    let outcome = Outcome::new(held_json("conflict", name, held), "");
    Outcome { text: Text::Nothing, ..outcome }.negative().with_note(note)
}

/// Who holds something, for `--json`.
pub(super) fn held_json(status: &str, name: &Key, held: Option<&Held>) -> Value {
    let name = json_value(name.as_bytes());
    let mut json = json!({ "status": status, "name": name, "is_held": held.is_some() });
    if let (Some(held), Some(fields)) = (held, json.as_object_mut()) {
        fields.extend(holder_fields(held));
    }
    json
}

/// The fields about a holder.
pub(super) fn holder_fields(held: &Held) -> impl Iterator<Item = (String, Value)> {
    let fields = [
        ("holder", held.holder.clone().into()),
        ("note", held.note.clone().into()),
        ("fencing_token", held.fencing_token.into()),
        ("deadline_ms", date_ms(held.deadline_ms).into()),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value))
}

/// Who holds something, in a line.
pub(super) fn held_text(held: Option<&Held>) -> String {
    let Some(held) = held else { return "free".to_owned() };
    let note = if held.note.is_empty() { String::new() } else { format!(" ({})", held.note) };
    let end = shown_time(date_ms(held.deadline_ms));
    format!("held by {}{note} until {end}, token {}", held.holder, held.fencing_token)
}
