//! Builds responses in Vault's format.

use aspen_api::SecretText;
use aspen_secrets::{ReplyHeader, SecretsReply};
use data_encoding::BASE64;
use serde_json::{Map, Value, json};

use crate::random::uuid;
use crate::{Failure, Reply};

/// What a call has led to.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The answer of an engine, or one like it.
    Reply(Reply),
    /// A token, new or renewed.
    Auth(Secret),
    /// The reference to a wrapped response.
    Wrapped(Secret),
    /// JSON without the fields that other answers have around it.
    Plain(u16, SecretText),
}

/// JSON that debug texts leave out.
pub(crate) struct Secret(pub(crate) Value);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("<secret>")
    }
}

impl Outcome {
    pub(crate) fn data(data: Value) -> Self {
        Self::Reply(Reply::Data(data))
    }

    /// The accessor of the token or the secret ID in the answer.
    pub(crate) fn accessor(&self) -> Option<&str> {
        match self {
            Self::Auth(Secret(auth)) => auth["accessor"].as_str(),
            Self::Reply(Reply::Data(data)) => data["secret_id_accessor"].as_str(),
            _ => None,
        }
    }

    pub(crate) const DONE: Self = Self::Reply(Reply::Done);
}

/// The fields of every answer.
fn envelope(data: Value, auth: Value, wrap_info: Value) -> Map<String, Value> {
    let fields = [
        ("request_id", json!(uuid())),
        ("lease_id", json!("")),
        ("renewable", json!(false)),
        ("lease_duration", json!(0)),
        ("data", data),
        ("wrap_info", wrap_info),
        ("warnings", Value::Null),
        ("auth", auth),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn whole(status: u16, body: SecretText) -> SecretsReply {
    SecretsReply {
        status: status.into(),
        body,
        content_type: None,
        is_base64: false,
        is_authenticated: false,
        headers: Vec::new(),
    }
}

fn json_reply(status: u16, body: &Map<String, Value>) -> SecretsReply {
    // A map with text keys always has JSON.
    whole(status, SecretText::new(serde_json::to_string(body).unwrap_or_default()))
}

fn text_reply(content_type: &str, bytes: Vec<u8>) -> SecretsReply {
    let (text, is_base64) = match String::from_utf8(bytes) {
        Ok(text) => (text, false),
        Err(error) => (BASE64.encode(error.as_bytes()), true),
    };
    let content_type = Some(content_type.to_owned());
    SecretsReply {
        status: 200,
        body: SecretText::new(text),
        content_type,
        is_base64,
        is_authenticated: false,
        headers: Vec::new(),
    }
}

/// The answer to a call of a path.
pub(crate) fn reply(path: &str, outcome: Outcome) -> SecretsReply {
    let (status, data) = match outcome {
        Outcome::Reply(Reply::Done) => return whole(204, SecretText::new(String::new())),
        Outcome::Reply(Reply::Text(content_type, text)) => return text_reply(content_type, text),
        Outcome::Reply(Reply::Http(http)) => {
            let header = |(name, value): (&str, _)| ReplyHeader { name: name.to_owned(), value };
            let headers = http.headers.into_iter().map(header).collect();
            let text = text_reply(http.content_type, http.body.into());
            return SecretsReply { status: http.status.into(), headers, ..text };
        }
        Outcome::Plain(status, body) => return whole(status, body),
        Outcome::Auth(Secret(auth)) => {
            return json_reply(200, &envelope(Value::Null, auth, Value::Null));
        }
        Outcome::Wrapped(Secret(info)) => {
            return json_reply(200, &envelope(Value::Null, Value::Null, info));
        }
        Outcome::Reply(Reply::Cacheable(data, seconds)) => {
            let mut body = envelope(data, Value::Null, Value::Null);
            body.insert("lease_duration".to_owned(), json!(seconds));
            return json_reply(200, &body);
        }
        Outcome::Reply(Reply::Data(data)) => (200, data),
        Outcome::Reply(Reply::Gone(data)) => (404, data),
        Outcome::Reply(Reply::Rejected(data)) => (400, data),
    };
    // Some clients read the data of system paths one level higher.
    let above = match &data {
        Value::Object(data) if path.starts_with("sys/") && !path.starts_with("sys/wrapping/") => {
            data.clone()
        }
        _ => Map::new(),
    };
    let mut body = envelope(data, Value::Null, Value::Null);
    for (name, value) in above {
        body.entry(name).or_insert(value);
    }
    json_reply(status, &body)
}

/// Adds warnings to an answer. An empty answer gets a body for them, as in Vault.
pub(crate) fn with_warnings(answer: SecretsReply, warnings: &[String]) -> SecretsReply {
    let body = match answer.status {
        _ if warnings.is_empty() || answer.content_type.is_some() => None,
        204 => Some(envelope(Value::Null, Value::Null, Value::Null)),
        200 => serde_json::from_str(answer.body.expose()).ok(),
        _ => None,
    };
    let Some(mut body) = body else { return answer };
    body.insert("warnings".to_owned(), json!(warnings));
    json_reply(200, &body)
}

/// The answer to a call that failed.
pub(crate) fn failed(failure: &Failure) -> SecretsReply {
    let errors: Vec<_> = Some(&failure.text).filter(|text| !text.is_empty()).into_iter().collect();
    let body = Map::from_iter([("errors".to_owned(), json!(errors))]);
    json_reply(failure.status, &body)
}
