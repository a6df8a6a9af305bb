//! Dispatches the requests below `$JS.API.`, and reads their JSON.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::error::{INVALID_JSON, JsError, JsResult, UNAVAILABLE};
use super::{Ticket, consumers, reads, streams};
use crate::limits::CALL_TIMEOUT;
use crate::session::Session;

/// Answers one request. `subject` is what follows `$JS.API.`.
pub(super) async fn call(ticket: Ticket, subject: String, body: Bytes) {
    let session = &ticket.session;
    session.jetstream.earlier_writes().await;
    if session.access().has_grants() {
        // The connection's own check ends it if the token has.
        let _ = session.refresh_access().await;
    }
    if let Some(rest) = subject.strip_prefix("DIRECT.GET.") {
        let found = timeout(CALL_TIMEOUT, reads::direct(session, rest, &body)).await;
        return reads::answer_directly(&ticket, found.unwrap_or_else(|_| Err(timed_out())));
    }
    let words: Vec<&str> = subject.split('.').collect();
    let answer = timeout(CALL_TIMEOUT, dispatch(session, &words, &body)).await;
    let mut answer =
        answer.unwrap_or_else(|_| Err(timed_out())).unwrap_or_else(|error| error.to_json());
    answer["type"] = type_of(&words).into();
    ticket.answer(Ok(answer));
}

/// The name of an answer's schema. Some clients choose by it how to read the answer.
fn type_of(words: &[&str]) -> String {
    let name = match *words {
        ["INFO"] => "account_info".to_owned(),
        [kind, "DURABLE", verb, ..] => format!("{kind}_{verb}"),
        [kind, "MSG", verb, ..] => format!("{kind}_msg_{verb}"),
        _ => words[..words.len().min(2)].join("_"),
    };
    format!("io.nats.jetstream.api.v1.{}_response", name.to_lowercase())
}

fn timed_out() -> JsError {
    JsError::new(UNAVAILABLE, "the cluster has not answered in time; see `aspen cluster health`")
}

async fn dispatch(session: &Arc<Session>, words: &[&str], body: &[u8]) -> JsResult<Value> {
    match *words {
        ["INFO"] => Ok(streams::account(session)),
        ["STREAM", "CREATE", name] => streams::create(session, name, body).await,
        ["STREAM", "UPDATE", name] => streams::update(session, name, body).await,
        ["STREAM", "DELETE", name] => streams::delete(session, name).await,
        ["STREAM", "PURGE", name] => streams::purge(session, name, parse(body)?).await,
        ["STREAM", "INFO", name] => reads::info(session, name, parse(body)?).await,
        ["STREAM", "NAMES"] => reads::names(session, &parse(body)?),
        ["STREAM", "LIST"] => reads::list(session, parse(body)?).await,
        ["STREAM", "MSG", "GET", name] => reads::get(session, name, body).await,
        ["STREAM", "MSG", "DELETE", _] => {
            Err(JsError::unsupported("deleting one message; purge up to a sequence"))
        }
        ["CONSUMER", "CREATE", stream] => consumers::create(session, stream, "", body).await,
        ["CONSUMER", "CREATE", stream, name, ..]
        | ["CONSUMER", "DURABLE", "CREATE", stream, name] => {
            consumers::create(session, stream, name, body).await
        }
        ["CONSUMER", "INFO", stream, name] => consumers::info(session, stream, name).await,
        ["CONSUMER", "DELETE", stream, name] => consumers::delete(session, stream, name).await,
        ["CONSUMER", kind @ ("NAMES" | "LIST"), stream] => {
            consumers::list(session, stream, kind == "LIST", parse(body)?).await
        }
        _ => {
            let request = words[..words.len().min(2)].join(" ").to_lowercase();
            Err(JsError::unsupported(format_args!("this request ({request})")))
        }
    }
}

/// Reads a request. An empty body is an empty object, and `null` counts as a missing field.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> JsResult<T> {
    let invalid = |error| JsError::new(INVALID_JSON, format_args!("invalid JSON: {error}"));
    let mut value = if body.trim_ascii().is_empty() {
        json!({})
    } else {
        serde_json::from_slice(body).map_err(invalid)?
    };
    if value.is_null() {
        value = json!({});
    }
    drop_nulls(&mut value);
    serde_json::from_value(value).map_err(invalid)
}

fn drop_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, value| !value.is_null());
        fields.values_mut().for_each(drop_nulls);
    }
}

/// Whether an option has a value that asks for nothing.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64().is_some_and(|number| number <= 0.0),
        Value::String(text) => matches!(&**text, "" | "0" | "0%" | "none" | "0001-01-01T00:00:00Z"),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_unset),
    }
}

/// Drops the options that ask for nothing, and refuses all others that are not `harmless`.
pub(super) fn check_options(options: &mut Map<String, Value>, harmless: &[&str]) -> JsResult<()> {
    options.retain(|_, value| !is_unset(value));
    let unknown = options.keys().find(|name| !harmless.contains(&name.as_str()));
    unknown.map_or(Ok(()), |name| Err(JsError::unsupported(format_args!("the option {name}"))))
}

/// One page of a list, in the form that all lists have.
pub(super) fn page(
    field: &str,
    items: Vec<Value>,
    offset: usize,
    limit: usize,
    total: usize,
) -> Value {
    json!({field: items, "offset": offset, "limit": limit, "total": total})
}
