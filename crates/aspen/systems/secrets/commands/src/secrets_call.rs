//! Calls of the secrets system, as the commands `secret`, `transit`, `pki` and `run` make them.

use std::path::PathBuf;

use aspen_api::SecretText;
use aspen_client::{Client, read_secret_file};
use aspen_command::{Exit, Failure, Session, TokenSource};
use aspen_secrets::{Operation, ROOT_TOKEN_FILE, SecretsCall};
use serde_json::Value;

/// Where the first token of the secrets system may be: beside the file with the ticket.
pub fn root_token_file(source: &TokenSource) -> Option<PathBuf> {
    source.ticket_file.as_ref().map(|file| file.with_file_name(ROOT_TOKEN_FILE))
}

/// The token, if there is one. Without one, the cluster says whether it is there at all.
pub fn find_token(source: &TokenSource) -> Result<Option<SecretText>, Failure> {
    if let Some(given) = &source.token {
        return Ok(Some(given.clone()));
    }
    let variable = std::env::var("VAULT_TOKEN").unwrap_or_default();
    if !variable.trim().is_empty() {
        return Ok(Some(SecretText::new(variable.trim().to_owned())));
    }
    root_token(source)
}

fn root_token(source: &TokenSource) -> Result<Option<SecretText>, Failure> {
    let read = root_token_file(source).as_deref().map(read_secret_file).transpose();
    let read = read.map(Option::flatten).map_err(|error| Failure::usage(error.to_string()))?;
    Ok(read.map(|text| SecretText::new(text.expose().trim().to_owned())))
}

/// The secrets system of a cluster, and who asks.
pub struct Secrets<'c> {
    client: &'c Client,
    token: Option<SecretText>,
}

/// A response, which may be a refusal.
pub(crate) struct SecretsResponse {
    status: u32,
    /// What Vault has in `data`; `null` without any.
    pub(crate) data: Value,
    /// Texts of errors.
    errors: String,
}

impl<'c> Secrets<'c> {
    /// Finds the token. It sends nothing yet.
    pub fn new(client: &'c Client, source: &TokenSource) -> Result<Self, Failure> {
        Ok(Self { client, token: find_token(source)? })
    }

    /// The secrets system of the chosen cluster.
    pub fn of(session: &'c Session) -> Result<Self, Failure> {
        let cluster = session.cluster()?;
        Self::new(&cluster.client, &cluster.source)
    }

    /// The same for a command in which `VAULT_TOKEN` belongs to another server.
    pub fn without_variable(session: &'c Session) -> Result<Self, Failure> {
        let cluster = session.cluster()?;
        let token = match &cluster.source.token {
            None => root_token(&cluster.source)?,
            given => given.clone(),
        };
        Ok(Self { client: &cluster.client, token })
    }

    /// The fields of the newest version of a secret in the mount `secret`.
    pub async fn fields(&self, path: &str) -> Result<Value, Failure> {
        Ok(crate::secret::read(self, "secret", path, None).await?["data"].take())
    }

    pub(crate) async fn ask(
        &self,
        operation: Operation,
        path: &str,
        arguments: Value,
    ) -> Result<SecretsResponse, Failure> {
        let call = SecretsCall {
            operation,
            path: path.to_owned(),
            token: self.token.clone(),
            arguments: SecretText::new(arguments.to_string()),
            wrap_seconds: None,
            client: None,
        };
        let reply = self.client.send(call).await?;
        if reply.content_type.is_some() {
            let data = Value::String(reply.body.expose().to_owned());
            return Ok(SecretsResponse { status: reply.status, data, errors: String::new() });
        }
        let mut body = match reply.body.expose() {
            "" => Value::Null,
            body => serde_json::from_str(body).map_err(|_| Failure {
                exit: Exit::Failed,
                code: "INTERNAL_ERROR",
                message: "the node's answer cannot be read".to_owned(),
            })?,
        };
        let errors = body["errors"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let errors = errors.collect::<Vec<_>>().join("; ");
        Ok(SecretsResponse { status: reply.status, data: body["data"].take(), errors })
    }

    /// Gives the data of an answer. A refusal is a failure.
    pub async fn call(
        &self,
        operation: Operation,
        path: &str,
        arguments: Value,
    ) -> Result<Value, Failure> {
        let answer = self.ask(operation, path, arguments).await?;
        if answer.is_success() { Ok(answer.data) } else { Err(answer.failure(path)) }
    }

    /// The names below a path; none if there is nothing.
    pub(crate) async fn list(&self, path: &str) -> Result<Vec<String>, Failure> {
        let answer = self.ask(Operation::List, path, Value::Object(Default::default())).await?;
        if !answer.is_success() && !answer.is_missing() {
            return Err(answer.failure(path));
        }
        let names = answer.data["keys"].as_array().into_iter().flatten().filter_map(Value::as_str);
        Ok(names.map(str::to_owned).collect())
    }
}

impl SecretsResponse {
    pub(crate) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    pub(crate) fn is_missing(&self) -> bool {
        self.status == 404 && self.errors.is_empty()
    }

    /// The failure that a refusal is.
    pub(crate) fn failure(&self, path: &str) -> Failure {
        let is_unknown = self.errors.contains("not found") || self.errors.contains("unknown role");
        let (exit, code) = match self.status {
            403 if self.errors == "missing client token" => return no_token(),
            400 if is_unknown => (Exit::NotFound, "NOT_FOUND"),
            400 if self.errors.contains("did not match") => (Exit::Failed, "CONFLICT"),
            400 | 405 | 413 => (Exit::Usage, "INVALID_REQUEST"),
            401 => (Exit::Denied, "UNAUTHORIZED"),
            403 => (Exit::Denied, "FORBIDDEN"),
            404 => (Exit::NotFound, "NOT_FOUND"),
            429 | 503 => (Exit::NotConnected, "SERVICE_UNAVAILABLE"),
            _ => (Exit::Failed, "INTERNAL_ERROR"),
        };
        let message = match (self.errors.as_str(), self.status) {
            ("", 404) => format!("there is nothing at {path}"),
            ("", status) => format!("the node refused {path} with status {status}"),
            (errors, 403) => format!("{errors}: the token does not allow {path}"),
            (errors, _) => errors.to_owned(),
        };
        Failure { exit, code, message }
    }
}

fn no_token() -> Failure {
    Failure {
        exit: Exit::Denied,
        code: "UNAUTHORIZED",
        message: format!(
            "secrets need a token: pass --token or VAULT_TOKEN. The first token of a cluster is in the file \
             {ROOT_TOKEN_FILE} in the data folder of the node that created it"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_token_lies_beside_the_ticket() {
        let source =
            TokenSource { ticket_file: Some("/data/ticket".into()), ..TokenSource::default() };
        assert_eq!(root_token_file(&source), Some(PathBuf::from("/data").join(ROOT_TOKEN_FILE)));
        assert_eq!(root_token_file(&TokenSource::default()), None);
    }

    #[test]
    fn refusals_have_exit_codes() {
        let exit = |status, errors: &str| {
            let answer = SecretsResponse { status, data: Value::Null, errors: errors.to_owned() };
            let failure = answer.failure("secret/data/a");
            assert!(!failure.message.is_empty());
            failure.exit
        };
        assert_eq!(exit(404, ""), Exit::NotFound);
        assert_eq!(exit(400, "encryption key not found"), Exit::NotFound);
        assert_eq!(exit(403, "permission denied"), Exit::Denied);
        assert_eq!(exit(503, "Vault is sealed"), Exit::NotConnected);
        let conflict = "check-and-set parameter did not match the current version";
        assert_eq!((exit(400, conflict), exit(400, "x")), (Exit::Failed, Exit::Usage));
    }
}
