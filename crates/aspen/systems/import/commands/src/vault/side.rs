//! The two sides of an import. Both speak Vault's API, so one function reads an item from either.
//!
//! Invariant: the source gets only `GET` requests.

use aspen_command::{Exit, Failure};
use aspen_secrets::Operation;
use aspen_secrets_commands::secrets_call::Secrets;
use serde_json::{Value, json};
use url::Url;

use crate::http::{Http, header};

/// The server that the data comes from.
pub(super) struct Source {
    pub(super) http: Http,
    pub(super) address: Url,
    pub(super) token: String,
    pub(super) namespace: Option<String>,
}

impl Source {
    /// The whole answer; `None` if there is nothing at the path.
    pub(super) async fn get(
        &self,
        path: &str,
        query: Option<&str>,
    ) -> Result<Option<Value>, Failure> {
        let mut url = self.address.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("v1").extend(path.split('/'));
        }
        url.set_query(query);
        let mut headers = vec![("x-vault-token", self.token.as_str())];
        headers.extend(self.namespace.as_deref().map(|name| ("x-vault-namespace", name)));
        let answer = self.http.send("GET", &url, &headers, None).await?;
        let body: Option<Value> = serde_json::from_slice(answer.body()).ok();
        let status = answer.status().as_u16();
        let address = &self.address;
        let (exit, body) = match (status, body) {
            (204, _) | (404, Some(_)) => return Ok(None),
            (200, Some(body)) => return Ok(Some(body)),
            (300..=399, _) => {
                let active = header(&answer, "location").split("/v1/").next().unwrap_or_default();
                return Err(Failure::not_connected(format!(
                    "{address} redirects: import from {active}"
                )));
            }
            (_, None) => {
                let text = format!(
                    "{address} answers {status}, and not as Vault does. Check the port and https://"
                );
                return Err(Failure::not_connected(text));
            }
            (401 | 403, Some(body)) => (Exit::Denied, body),
            (502.., Some(body)) => (Exit::NotConnected, body),
            (_, Some(body)) => (Exit::Failed, body),
        };
        let errors = texts(&body["errors"]).join(" ");
        let errors = Vec::from_iter(errors.split_whitespace()).join(" ");
        Err(Failure::new(exit, format!("Vault does not show {path}: {errors}")))
    }
}

#[derive(Clone, Copy)]
pub(super) enum Side<'s> {
    Source(&'s Source),
    Cluster(&'s Secrets<'s>),
}

impl Side<'_> {
    /// The data at a path; `null` if there is nothing.
    pub(super) async fn read(self, path: &str) -> Result<Value, Failure> {
        self.read_version(path, None).await
    }

    pub(super) async fn read_version(
        self,
        path: &str,
        version: Option<u64>,
    ) -> Result<Value, Failure> {
        match self {
            Self::Source(source) => {
                let query = version.map(|number| format!("version={number}"));
                Ok(field(source.get(path, query.as_deref()).await?.unwrap_or_default(), "data"))
            }
            Self::Cluster(cluster) => {
                let arguments = version.map_or(json!({}), |number| json!({ "version": number }));
                or_null(cluster.call(Operation::Read, path, arguments).await)
            }
        }
    }

    /// The names below a path.
    pub(super) async fn list(self, path: &str) -> Result<Vec<String>, Failure> {
        let data = match self {
            Self::Source(source) => {
                field(source.get(path, Some("list=true")).await?.unwrap_or_default(), "data")
            }
            Self::Cluster(cluster) => {
                or_null(cluster.call(Operation::List, path, json!({})).await)?
            }
        };
        Ok(texts(&data["keys"]))
    }
}

fn or_null(answer: Result<Value, Failure>) -> Result<Value, Failure> {
    answer.or_else(
        |failure| if failure.exit == Exit::NotFound { Ok(Value::Null) } else { Err(failure) },
    )
}

pub(super) async fn write(
    cluster: &Secrets<'_>,
    path: &str,
    arguments: Value,
) -> Result<(), Failure> {
    cluster.call(Operation::Write, path, arguments).await.map(drop)
}

pub(super) fn field(mut object: Value, name: &str) -> Value {
    object.get_mut(name).map(Value::take).unwrap_or_default()
}

/// An object with some fields of another one.
pub(super) fn pick(object: &Value, names: &[&str]) -> Value {
    names.iter().filter_map(|name| Some((*name, object.get(name)?.clone()))).collect()
}

pub(super) fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn texts(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().map(|item| text(item).to_owned()).collect()
}

/// A time in RFC 3339, rounded down to seconds.
pub(super) fn time(value: &Value) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_second(text(value).parse::<jiff::Timestamp>().ok()?.as_second()).ok()
}
