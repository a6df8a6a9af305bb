//! Response wrapping: a single-use token that reads one response, so that others can pass it on without seeing
//! it.

use aspen_api::SecretText;
use aspen_secrets::SecretsReply;
use serde_json::json;

use super::{System, Task};
use crate::Failure;
use crate::failure::invalid;
use crate::identity::TokenSelector;
use crate::limits::MAX_PERIOD_SECONDS;
use crate::reply::{Outcome, Secret, reply};
use crate::rows::SealedTxn;
use crate::token::{Issued, Known, TOKENS, Token, Wrapped};

/// The policy that such a token shows. It gives no rights.
const POLICY: &str = "response-wrapping";

/// Refuses a time for which no answer is kept.
pub(super) fn check_wrap_time(seconds: u64) -> Result<(), Failure> {
    if (1..=MAX_PERIOD_SECONDS).contains(&seconds) {
        Ok(())
    } else {
        Err(invalid(format!("an answer is wrapped for 1 to {MAX_PERIOD_SECONDS} seconds")))
    }
}

impl System {
    /// Stores a successful answer, and answers with the token that reads it.
    pub(super) async fn wrap(
        &self,
        task: &Task<'_>,
        outcome: Outcome,
        seconds: u64,
    ) -> Result<SecretsReply, Failure> {
        // It lets the caller revoke a wrapped token or secret ID without reading it.
        let wrapped_accessor = outcome.accessor().filter(|_| task.path.starts_with("auth/"));
        let wrapped_accessor = wrapped_accessor.map(str::to_owned);
        let answer = reply(task.path, outcome);
        match answer.status {
            200 if answer.content_type.is_some() => {
                return Err(invalid("only JSON can be wrapped"));
            }
            200 => {}
            // The other items of a batch would pass in plain text.
            400 => return Err(invalid("an item of the batch failed")),
            _ => return Ok(answer),
        }
        let body = answer.body.expose().to_owned();
        let path = task.path.to_owned();
        let token = Token {
            path: path.clone(),
            wrapped: Some(Wrapped { body, path }),
            lineage: task.lineage()?,
            ..Token::new(vec![POLICY.to_owned()], seconds, task.now_ms)
        };
        let Issued { text, accessor, token } = token.store(&self.rows, task.now_ms).await?;
        let mut info = json!({
            "token": text.expose(),
            "accessor": accessor,
            "ttl": seconds,
            "creation_time": token.created(),
            "creation_path": task.path,
        });
        if let Some(accessor) = wrapped_accessor {
            info["wrapped_accessor"] = json!(accessor);
        }
        Ok(reply(task.path, Outcome::Wrapped(Secret(info))))
    }

    /// Gives the wrapped answer to the first who asks.
    pub(super) async fn unwrap(
        &self,
        task: &Task<'_>,
        token: Option<&SecretText>,
    ) -> Result<Outcome, Failure> {
        let take = |txn: SealedTxn| async move {
            let (known, wrapped) = self.wrapped(&txn, task, token).await?;
            self.sponsor(task, &known.token.lineage);
            task.trail().name_token(&known.accessor);
            txn.delete(&TOKENS, &known.accessor);
            Ok(Outcome::Plain(200, SecretText::new(wrapped.body)))
        };
        self.rows.update(take).await
    }

    /// Tells where a wrapped answer comes from, without reading it.
    pub(super) async fn wrapping(
        &self,
        task: &Task<'_>,
        token: Option<&SecretText>,
    ) -> Result<Outcome, Failure> {
        let (known, wrapped) = self.wrapped(&self.rows.begin(), task, token).await?;
        Ok(Outcome::data(json!({
            "creation_path": wrapped.path,
            "creation_time": known.token.created(),
            "creation_ttl": known.token.creation_ttl(),
        })))
    }

    /// The token in the arguments, or that of the caller.
    async fn wrapped(
        &self,
        txn: &SealedTxn,
        task: &Task<'_>,
        token: Option<&SecretText>,
    ) -> Result<(Known, Wrapped), Failure> {
        let text = task.arguments().text("token")?.filter(|text| !text.is_empty());
        let text = text.or(token.map(SecretText::expose));
        let text = text.ok_or_else(|| invalid("missing \"token\" value in input"))?;
        let mut known =
            self.live(txn, TokenSelector::Text(text), task.now_ms).await?.ok_or_else(unknown)?;
        let wrapped = known.token.wrapped.take().ok_or_else(unknown)?;
        Ok((known, wrapped))
    }
}

fn unknown() -> Failure {
    invalid("wrapping token is not valid or does not exist")
}
