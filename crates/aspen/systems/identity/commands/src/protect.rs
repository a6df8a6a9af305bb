//! The `aspen kv protect` and `aspen kv unprotect` commands.

use aspen_api::Prefix;
use aspen_auth::rights::ProtectKeys;
use aspen_command::rights::grant_of;
use aspen_command::{Failure, Outcome, Session};
use aspen_identity::WhoAmI;
use clap::Args;
use serde_json::json;

#[derive(Debug, Args)]
#[command(after_help = "\
Administrators still reach the keys. So do capabilities that a person or a program has directly, and roles
that name the prefix, such as a role with read:/registry/.

Examples:
  aspen kv protect /registry/
  aspen kv protect")]
pub(crate) struct Protect {
    /// The start of the keys [default: list the protected prefixes]
    prefix: Option<Prefix>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  aspen kv unprotect /service/")]
pub(crate) struct Unprotect {
    /// A prefix that "kv protect" lists.
    prefix: Prefix,
}

pub(crate) async fn protect(
    session: &Session,
    Protect { prefix }: Protect,
) -> Result<Outcome, Failure> {
    if let Some(prefix) = prefix {
        return set(session, prefix, true).await;
    }
    let grant = grant_of(session.client()?, None).await?;
    let all: Vec<_> = grant.rights().protected.prefixes.iter().map(Prefix::to_string).collect();
    Ok(Outcome::plain_list("prefix", &all, "no keys are protected"))
}

pub(crate) async fn unprotect(
    session: &Session,
    Unprotect { prefix }: Unprotect,
) -> Result<Outcome, Failure> {
    set(session, prefix, false).await
}

async fn set(session: &Session, prefix: Prefix, is_protected: bool) -> Result<Outcome, Failure> {
    let client = session.client()?;
    let note = client
        .send(WhoAmI {})
        .await?
        .ticket
        .is_none()
        .then(|| super::token::NOT_REQUIRED.to_owned());
    let json = json!({ "prefix": prefix.to_string(), "is_protected": is_protected });
    client.send(ProtectKeys { prefix, is_protected }).await?;
    Ok(Outcome { note, ..Outcome::new(json, "ok") })
}
