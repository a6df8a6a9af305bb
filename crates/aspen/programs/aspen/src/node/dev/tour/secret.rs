//! A step of `aspen dev --tour`: stores a secret before nodes die, and reads it afterwards.

use aspen_api::SecretText;
use aspen_secrets::{Operation, SecretsCall, SecretsReply};
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};

use super::say;
use crate::node::dev::{DevCluster, DevError};

const PATH: &str = "secret/data/tour/db";

/// A password in the cluster.
pub(super) struct Password {
    text: String,
    token: String,
}

impl Password {
    /// Stores a new password.
    pub(super) async fn store(cluster: &DevCluster) -> Result<Self, DevError> {
        let token = cluster.root_token();
        let token = token.ok_or_else(|| DevError::Check("no token for secrets".to_owned()))?;
        let password = Self { text: format!("{:016x}", OsRng.next_u64()), token };
        let arguments = json!({ "data": { "password": password.text } });
        password.call(cluster, Operation::Write, &arguments.to_string()).await?;
        say("secret", "a password is stored, encrypted with a key outside of the data folders");
        Ok(password)
    }

    /// Checks that the cluster still has it, and gives it to no caller without a token.
    pub(super) async fn check(&self, cluster: &DevCluster) -> Result<(), DevError> {
        let reply = self.call(cluster, Operation::Read, "").await?;
        let read: Option<Value> = serde_json::from_str(reply.body.expose()).ok();
        if read.is_none_or(|read| read["data"]["data"]["password"] != self.text.as_str()) {
            return Err(DevError::Check("the password is another one".to_owned()));
        }
        let outsider = Self { text: String::new(), token: String::new() };
        if outsider.call(cluster, Operation::Read, "").await.is_ok() {
            return Err(DevError::Check("a password was read without a token".to_owned()));
        }
        say("secret kept", "the password is still there, for callers with a token");
        Ok(())
    }

    async fn call(
        &self,
        cluster: &DevCluster,
        operation: Operation,
        arguments: &str,
    ) -> Result<SecretsReply, DevError> {
        let call = SecretsCall {
            operation,
            path: PATH.to_owned(),
            token: (!self.token.is_empty()).then(|| SecretText::new(self.token.trim().to_owned())),
            arguments: SecretText::new(arguments.to_owned()),
            wrap_seconds: None,
            client: None,
        };
        let reply = cluster.client().send(call).await.map_err(DevError::request(PATH))?;
        match reply.status {
            200 | 204 => Ok(reply),
            status => Err(DevError::Check(format!("{PATH}: status {status}"))),
        }
    }
}
