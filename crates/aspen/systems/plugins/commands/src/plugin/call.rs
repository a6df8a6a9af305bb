//! The `aspen plugin call` command: one request to a plugin.

use std::path::Path;

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::values::shown_value;
use aspen_command::{Exit, Failure, Outcome, Text, input};
use aspen_plugin_api::requests::CallPlugin;
use aspen_plugin_api::variant;
use aspen_wasm_guest_sdk::Response;
use serde_json::Value;

pub(super) async fn run(
    client: &Client,
    plugin: Key,
    request: &str,
    fields: Option<String>,
) -> Result<Outcome, Failure> {
    let fields = match fields {
        Some(fields) if fields == "-" => Some(input::document(Path::new("-"))?),
        fields => fields,
    };
    let fields = fields.map(|text| {
        let parsed = serde_json::from_str::<Value>(&text);
        parsed.map_err(|error| {
            Failure::usage(format!(
                "the fields are no JSON: {error}. Example: '{{\"key\": \"a\"}}'"
            ))
        })
    });
    let call = variant(request, fields.transpose()?).map_err(Failure::usage)?;
    let answer = client.send(CallPlugin { plugin, call }).await?.response;
    let unreadable = |error| {
        let message = format!("the answer of the plugin cannot be read: {error}");
        Failure { exit: Exit::Failed, code: "ABI_MISMATCH", message }
    };
    let response = serde_json::from_str(&answer).map_err(unreadable)?;
    shown(response, serde_json::from_str(&answer).map_err(unreadable)?)
}

/// An answer as people want to see it.
fn shown(response: Response, json: Value) -> Result<Outcome, Failure> {
    let said = |text: &str| Outcome::new(json.clone(), text);
    let absent = |text: &str| {
        let exit = Exit::NotFound;
        Outcome { text: Text::Nothing, exit, ..Outcome::new(json.clone(), "") }.with_note(text)
    };
    Ok(match response {
        Response::Pong => said("Pong"),
        Response::ReadResult { value: Some(value) } => {
            Outcome { text: Text::Raw(value.0), ..said("") }
        }
        Response::ReadResult { value: None } => absent("the key does not exist"),
        Response::WriteResult {} => said("ok"),
        Response::DeleteResult { was_deleted: true } => said("deleted"),
        Response::DeleteResult { was_deleted: false } => absent("was not there"),
        Response::CompareAndSwapResult { is_success: true, .. } => said("ok"),
        Response::CompareAndSwapResult { is_success: false, actual_value } => {
            let note = match actual_value {
                Some(value) => format!("the value is {}", shown_value(&value)),
                None => "the key does not exist".to_owned(),
            };
            Outcome { text: Text::Nothing, ..said("") }.negative().with_note(note)
        }
        Response::Custom(value) => said(&format!("{value:#}")),
        Response::Error { code, message } => {
            let exit = if code.contains("NOT_FOUND") { Exit::NotFound } else { Exit::Failed };
            // The text of a plugin. This program ends with it.
            return Err(Failure { exit, code: code.leak(), message });
        }
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    #[test]
    fn people_see_the_value_and_programs_everything() {
        let lines = |text: &str| Text::Lines(text.into());
        for (json, text, exit) in [
            (json!("Pong"), lines("Pong"), Exit::Done),
            (json!({ "ReadResult": { "value": "v\n" } }), Text::Raw(b"v\n".into()), Exit::Done),
            (json!({ "ReadResult": { "value": null } }), Text::Nothing, Exit::NotFound),
            (json!({ "DeleteResult": { "was_deleted": false } }), Text::Nothing, Exit::NotFound),
            (json!({ "Custom": { "n": 1 } }), lines("{\n  \"n\": 1\n}"), Exit::Done),
            (
                json!({ "CompareAndSwapResult": { "is_success": false, "actual_value": "x" } }),
                Text::Nothing,
                Exit::Failed,
            ),
        ] {
            let outcome =
                shown(serde_json::from_value(json.clone()).unwrap(), json.clone()).unwrap();
            assert_eq!((outcome.json, outcome.text, outcome.exit), (json, text, exit));
        }
        for (code, exit) in [("PLUGIN_TRAP", Exit::Failed), ("KEY_NOT_FOUND", Exit::NotFound)] {
            let error = Response::Error { code: code.into(), message: "why".into() };
            let failure = shown(error, json!(null)).unwrap_err();
            assert_eq!((failure.exit, failure.code, &failure.message[..]), (exit, code, "why"));
        }
    }
}
