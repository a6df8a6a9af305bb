//! Formats the holder of a lock or the leader of an election for the CLI.

use aspen_api::kv::Compare;
use aspen_api::{ApiError, Key};
use aspen_command::dates::date_ms;
use aspen_command::show::shown_time;
use aspen_command::values::{json_value, shown_value};
use aspen_command::{Columns, Outcome, columns};
use aspen_coordination::lock::Held;
use serde_json::json;

use super::guarded::Acquired;
use super::objects::{json_name, judged};

pub(super) const HOLDER: Columns<(Key, Option<Held>)> = columns!(|(name, held)| {
    name: json_name(name),
    holder: held.as_ref().map(|held| &held.holder),
    fencing_token: held.as_ref().map(|held| held.fencing_token),
    deadline_ms: held.as_ref().map(|held| date_ms(held.deadline_ms)),
    note: held.as_ref().map(|held| &held.note).filter(|note| !note.is_empty());
    is_held: held.is_some(),
});

/// The answer to a request that acquires something. `held` is the caller's own grant, or the one in its way.
pub(super) fn acquired(
    name: &Key,
    is_success: bool,
    held: Option<&Held>,
    fence: impl Fn(&Held, &Key) -> Result<Compare, ApiError>,
) -> Result<Acquired, ApiError> {
    let Some(own) = held.filter(|_| is_success) else {
        let outcome = changed(name, false, held, "");
        return Ok(Acquired { is_success: false, token: None, fence: None, outcome });
    };
    let token = own.fencing_token;
    let key = json_value(fence(own, name)?.key.as_bytes());
    let fence = json!({ "key": key, "create_revision": token }).to_string();
    let outcome = changed(name, true, held, &token.to_string());
    Ok(Acquired { is_success, token: Some(token), fence: Some(fence), outcome })
}

/// The answer to a request that renews or releases something; `word` says what was done.
pub(super) fn changed(name: &Key, is_success: bool, held: Option<&Held>, word: &str) -> Outcome {
    let why = format!("{} is {}", shown_value(name.as_bytes()), held_text(held));
    judged(status(name, held).with_text(word), is_success, &why)
}

/// Who holds something.
pub(super) fn status(name: &Key, held: Option<&Held>) -> Outcome {
    Outcome::record(&HOLDER, &(name.clone(), held.cloned())).with("status", "success")
}

/// Who holds something, in a line.
pub(super) fn held_text(held: Option<&Held>) -> String {
    let Some(held) = held else { return "free".to_owned() };
    let note = if held.note.is_empty() { String::new() } else { format!(" ({})", held.note) };
    let end = shown_time(date_ms(held.deadline_ms));
    format!("held by {}{note} until {end}, token {}", held.holder, held.fencing_token)
}
