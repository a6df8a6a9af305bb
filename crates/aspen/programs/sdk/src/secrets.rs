//! Reads and writes the secrets of a cluster, as `aspen secret get` and `aspen secret put` do.

use aspen_api::SecretText;
use aspen_secrets::{Operation, SecretsCall};
use net_sdk::{Error, ErrorKind};
use serde_json::{Value, json};

use crate::Cluster;

impl Cluster {
    /// The fields of a secret's newest version, as an object. The default `mount` is `secret`.
    #[net_task::boxed]
    pub async fn secret(&self, path: &str, mount: Option<&str>) -> Result<Value, Error> {
        Ok(self.call_secrets(Operation::Read, path, mount, json!({})).await?["data"].clone())
    }

    /// Writes a new version of a secret, and returns its number.
    #[net_task::boxed]
    pub async fn set_secret(
        &self,
        path: &str,
        fields: Value,
        mount: Option<&str>,
    ) -> Result<u64, Error> {
        let written =
            self.call_secrets(Operation::Write, path, mount, json!({ "data": fields })).await?;
        Ok(written["version"].as_u64().unwrap_or_default())
    }

    async fn call_secrets(
        &self,
        operation: Operation,
        name: &str,
        mount: Option<&str>,
        arguments: Value,
    ) -> Result<Value, Error> {
        let path = format!(
            "{}/data/{}",
            mount.unwrap_or("secret").trim_matches('/'),
            name.trim_start_matches('/')
        );
        let call = SecretsCall {
            operation,
            path: path.clone(),
            token: self.secrets_token(),
            arguments: SecretText::new(arguments.to_string()),
            wrap_seconds: None,
            client: None,
        };
        let reply = self.answer(self.client().send(call)).await?;
        let body: Value = serde_json::from_str(reply.body.expose()).unwrap_or_default();
        let why = body["errors"][0].as_str().unwrap_or("it does not exist, or is deleted");
        let error = |kind| Error::new(kind, format!("cannot use the secret {name}: {why}"));
        Err(match reply.status {
            200..300 => return Ok(body["data"].clone()),
            401 | 403 => error(ErrorKind::Denied)
                .with_hint(format!("The token needs a policy that allows {path}")),
            404 => error(ErrorKind::NotFound),
            429 | 503 => error(ErrorKind::Unavailable),
            500.. => error(ErrorKind::Internal),
            _ => error(ErrorKind::InvalidArgument),
        })
    }
}
