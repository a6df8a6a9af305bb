//! The `aspen token` subcommands for tokens that the cluster signs and lists.

use aspen_auth::Capability;
use aspen_command::show::shown_time;
use aspen_command::{Columns, Outcome, columns};
use aspen_identity::{IssuedToken, ListedToken};

use super::{NOT_REQUIRED, open_prefix};

pub(crate) fn rights(capabilities: &[Capability]) -> Vec<String> {
    capabilities.iter().map(ToString::to_string).collect()
}

pub(crate) const TOKEN: Columns<ListedToken> = columns!(|it| {
    name: it.holder,
    id: format!("{:.12}", it.id),
    expires_ms: it.expires_ms,
    issued_by: it.issued_by,
    capabilities: rights(&it.capabilities);
    token_id: it.id,
    issued_ms: it.issued_ms,
});

/// Prints a new token, or the login with it.
pub(crate) fn issued(
    IssuedToken { token, login, listed }: &IssuedToken,
    is_login: bool,
) -> Outcome {
    let name = &listed.holder;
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
    let outcome = Outcome::new(TOKEN.json(listed), text.expose())
        .with("token", token.expose())
        .with("login", login.as_ref().map(|it| it.expose()))
        .with_note(note);
    open_prefix(&listed.capabilities).iter().fold(outcome, |outcome, note| outcome.and_note(note))
}
