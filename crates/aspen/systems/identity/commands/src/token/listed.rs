//! The tokens that the cluster signs and lists.

use aspen_auth::Capability;
use aspen_client::Client;
use aspen_command::show::{shown_time, table};
use aspen_command::{Failure, Outcome};
use aspen_identity::{IssuedToken, ListTokens, ListedToken};
use net_console::Table;
use serde_json::{Value, json};

use super::{NOT_REQUIRED, open_prefix};

pub(crate) fn rights(capabilities: &[Capability]) -> Vec<String> {
    capabilities.iter().map(ToString::to_string).collect()
}

pub(crate) fn described(token: &ListedToken) -> Value {
    json!({
        "token_id": token.id, "name": token.holder, "capabilities": rights(&token.capabilities),
        "expires_ms": token.expires_ms, "issued_ms": token.issued_ms, "issued_by": token.issued_by,
    })
}

/// Prints a new token, or the login with it.
pub(crate) fn issued(
    IssuedToken { token, login, listed }: &IssuedToken,
    is_login: bool,
) -> Outcome {
    let mut json = described(listed);
    let name = &listed.holder;
    (json["token"], json["login"]) =
        (token.expose().into(), login.as_ref().map(|it| it.expose()).into());
    let (text, advice) = match login {
        Some(login) if is_login => (login, format!("{name} saves it with: aspen login LOGIN")),
        Some(_) => (token, "Programs also need the output of: aspen cluster ticket".to_owned()),
        None => (token, format!("But {NOT_REQUIRED}")),
    };
    let rights = rights(&listed.capabilities).join(" ");
    let end = shown_time(listed.expires_ms);
    let note = format!(
        "{name} may use \"{rights}\" until {end}. The cluster cannot show this text again. {advice}"
    );
    let outcome = Outcome::new(json, text.expose()).with_note(note);
    open_prefix(&listed.capabilities).iter().fold(outcome, |outcome, note| outcome.and_note(note))
}

pub(super) fn shown(tokens: &[ListedToken]) -> Outcome {
    let mut rows = Table::new(&["NAME", "ID", "EXPIRES", "ISSUED BY", "CAPABILITIES"]);
    for token in tokens {
        let id = format!("{:.12}", token.id);
        let rights = rights(&token.capabilities).join(" ");
        let by = if token.issued_by.is_empty() { "-" } else { &token.issued_by };
        rows.row([token.holder.clone(), id, shown_time(token.expires_ms), by.to_owned(), rights]);
    }
    let documents: Vec<_> = tokens.iter().map(described).collect();
    table(json!({ "count": tokens.len(), "tokens": documents }), &rows, "no tokens")
}

pub(super) async fn list(client: &Client, name: Option<String>) -> Result<Outcome, Failure> {
    let mut tokens = client.send(ListTokens {}).await?.tokens;
    tokens.retain(|token| name.as_ref().is_none_or(|name| *name == token.holder));
    Ok(shown(&tokens))
}
