//! `token`. `create`, `show` and `delegate` work without a cluster.

mod revoke_key;

use std::path::PathBuf;
use std::time::Duration;

use aspen_api::cluster::member_name;
use aspen_api::cluster::{ListTokenKeys, TokenKey};
use aspen_auth::{Audience, Capability, Claims, Token};
use aspen_client::Client;
use aspen_secrets::RevokeToken;
use bytes::Bytes;
use clap::{Args, Subcommand};
use net_console::Table;
use net_crypto::limits::TOKEN_CLOCK_SKEW;
use net_crypto::{KeyFile, load_key_file};
use net_types::UnixMillis;
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};

use super::cluster::members::known_members;
use crate::commands::job::show::table;
use crate::outcome::{Failure, Outcome};
use crate::token::token_from;

/// Longest life of a token: ten years.
const MAX_LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    #[command(flatten)]
    Offline(OfflineTokenCommand),
    /// Revoke a token, and all tokens made from it. Needs the capability `admin`.
    #[command(after_help = "\
Example:
  aspen-cli --token admin.token token revoke aspentoken...")]
    Revoke {
        /// The token's text, or a file that only you can read with it.
        token: String,
    },
    /// List the keys that sign tokens: those of members and of former members. Needs the capability `admin`.
    #[command(after_help = "Example:\n  aspen-cli token keys")]
    Keys,
    /// Revoke the key of a former member, its tokens, and all credentials that were created with them. Shows
    /// what ends, and asks. This cannot be undone. Needs the capability `admin`.
    #[command(after_help = "\
Use it after a machine was stolen, or before you give its disk away. `token show` prints the key of a token as
its issuer.

Examples:
  aspen-cli token revoke-key <64 hex> --dry-run
  aspen-cli token revoke-key <64 hex> --keep-member 2,3 --expunge-others
  aspen-cli token revoke-key <64 hex> --keep-before 2026-03-01T08:00:00Z
  aspen-cli token revoke-key <64 hex> --keep-before now --yes       # the disk was never out of your hands")]
    RevokeKey(revoke_key::Arguments),
}

/// What needs no cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum OfflineTokenCommand {
    /// Create a token with the key of any member. It stays valid when that member leaves. Needs no connection.
    #[command(after_help = "\
Examples:
  aspen-cli token create --key-file data/node_key --capability read:app/ --expires-in 30d
  aspen-cli token create --key-file root_key --capability admin --audience <64 hex>")]
    Create {
        #[command(flatten)]
        issue: Issue,
    },
    /// Show the content of a token and check its signature. Needs no connection.
    #[command(after_help = "Example:\n  aspen-cli token show aspentoken...")]
    Show {
        /// The token's text, or a file that only you can read with it.
        token: String,
    },
    /// Create a narrower token from one that you have. Needs no connection. Your token must name your key
    /// as its audience and have the capability `delegate`.
    #[command(after_help = "\
Example:
  aspen-cli token delegate team.token --key-file my_key --capability read:app/public/")]
    Delegate {
        /// The token's text, or a file that only you can read with it.
        token: String,
        #[command(flatten)]
        issue: Issue,
    },
}

/// What a new token says.
#[derive(Debug, Args)]
pub(crate) struct Issue {
    /// File with the key that signs, such as a node's `node_key`.
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: PathBuf,
    /// A capability: read:PREFIX, write:PREFIX, delete:PREFIX or full:PREFIX for keys; log-read:PREFIX,
    /// log-write:PREFIX or log-full:PREFIX for logs; daemon:PREFIX; job:PREFIX, worker:PREFIX or shell for
    /// jobs; repo-read:NAME, repo-write:NAME, repo-admin:NAME or pipelines; admin or delegate. Repeat it for
    /// more.
    #[arg(long = "capability", value_name = "CAPABILITY", required = true)]
    pub(crate) capabilities: Vec<Capability>,
    /// Who may use it: an entity id, or `bearer` for any holder.
    #[arg(long, value_name = "WHO", default_value = "bearer", value_parser = parse_audience)]
    pub(crate) audience: Audience,
    /// The name of its holder, which pushes and reviews show.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Time until it expires, like 90s, 12h or 30d.
    #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = parse_life)]
    pub(crate) expires_in: Duration,
}

fn parse_audience(text: &str) -> Result<Audience, String> {
    match text {
        "bearer" => Ok(Audience::Bearer {}),
        _ => match text.parse() {
            Ok(key) => Ok(Audience::Key { key }),
            Err(_) => Err("write an entity id, which is 64 hexadecimal digits, or bearer".into()),
        },
    }
}

pub(super) fn parse_life(text: &str) -> Result<Duration, String> {
    let life = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    match life {
        _ if life < Duration::from_secs(1) => Err("at least 1s".into()),
        _ if life > MAX_LIFE => Err("at most ten years".into()),
        _ => Ok(life),
    }
}

/// Carries out a command that needs no cluster.
pub(crate) fn offline(command: &OfflineTokenCommand) -> Result<Outcome, Failure> {
    match command {
        OfflineTokenCommand::Create { issue } => generate(issue, None),
        OfflineTokenCommand::Delegate { token, issue } => {
            generate(issue, Some(&token_from("TOKEN", token)?))
        }
        OfflineTokenCommand::Show { token } => Ok(inspected(&token_from("TOKEN", token)?)),
    }
}

fn key_file(issue: &Issue) -> Result<KeyFile, Failure> {
    match load_key_file(&issue.key_file) {
        Ok(Some(found)) => Ok(found),
        Ok(None) => {
            let path = issue.key_file.display();
            Err(Failure::usage(format!("--key-file: {path} does not exist")))
        }
        Err(error) => Err(Failure::usage(format!("--key-file: {error}"))),
    }
}

/// A token of the key's owner: a root's, or a token delegated from `parent`, which it does not outlive.
fn generate(issue: &Issue, parent: Option<&Token>) -> Result<Outcome, Failure> {
    let KeyFile { keypair, is_readable_by_others, .. } = key_file(issue)?;
    let issued_at = net_clock::now().seconds();
    let wanted = issued_at.saturating_add(issue.expires_in.as_secs());
    let expires_at = parent.map_or(wanted, |parent| wanted.min(parent.claims().expires_at));
    let mut nonce = vec![0; 16];
    OsRng.fill_bytes(&mut nonce);
    let claims = Claims {
        nonce: Some(Bytes::from(nonce)),
        ..Claims::root(
            keypair.entity_id(),
            issue.audience.clone(),
            issue.capabilities.clone(),
            issued_at,
            expires_at,
        )
    };
    let claims = match &issue.name {
        Some(name) => {
            claims.named(name).map_err(|error| Failure::usage(format!("--name: {error}")))?
        }
        None => claims,
    };
    let token = match parent {
        Some(parent) => parent.delegate(&keypair, claims),
        None => Token::sign(&keypair, claims),
    };
    let token = token.map_err(|error| Failure::usage(error.to_string()))?;
    if let Some(parent) = parent {
        token.narrows(parent).map_err(|error| Failure::usage(error.to_string()))?;
    }
    let text = token.to_text();
    let mut json = described(&token);
    json["token"] = text.expose().into();
    let readable = is_readable_by_others.then(|| {
        let file = issue.key_file.display();
        format!("other users can read {file} and create such tokens: run chmod 600 on it")
    });
    let notes: Vec<_> = readable.into_iter().chain(open_prefix(&issue.capabilities)).collect();
    let outcome = Outcome::new(json, text.expose());
    Ok(match notes.is_empty() {
        true => outcome,
        false => outcome.with_note(notes.join("\n")),
    })
}

/// A remark about a prefix that ends within a word, and so covers more keys than one may think.
fn open_prefix(capabilities: &[Capability]) -> Option<String> {
    let mut prefixes = capabilities.iter().filter_map(|one| Some((one, one.prefix()?)));
    let ends_in_word = |last: &u8| last.is_ascii_alphanumeric();
    let (capability, prefix) =
        prefixes.find(|(_, prefix)| prefix.as_bytes().last().is_some_and(ends_in_word))?;
    Some(format!(
        "{capability} covers all keys that start with {prefix}, such as {prefix}-2; if you mean a folder, \
         write {capability}/"
    ))
}

fn described(token: &Token) -> Value {
    let claims = token.claims();
    let audience = match &claims.audience {
        Audience::Key { key } => key.to_string(),
        Audience::Bearer {} => "bearer".to_owned(),
    };
    let capabilities: Vec<_> = claims.capabilities.iter().map(ToString::to_string).collect();
    json!({
        "token_id": token.id().to_string(),
        "issuer": claims.issuer.to_string(),
        "name": claims.holder(),
        "audience": audience,
        "capabilities": capabilities,
        "issued_at": claims.issued_at,
        "expires_at": claims.expires_at,
        "delegation_depth": claims.delegation_depth,
    })
}

fn date(unix_seconds: u64) -> String {
    match UnixMillis(unix_seconds.saturating_mul(1_000)) {
        time if time > UnixMillis::LAST_DATE => format!("{unix_seconds} s after 1970"),
        time => humantime::format_rfc3339_seconds(net_clock::date(time)).to_string(),
    }
}

fn inspected(token: &Token) -> Outcome {
    let claims = token.claims();
    let json = described(token);
    let (now, skew) = (net_clock::now().seconds(), TOKEN_CLOCK_SKEW.as_secs());
    let word = |name: &str| json[name].as_str().unwrap_or_default().to_owned();
    let capabilities: Vec<_> = claims.capabilities.iter().map(ToString::to_string).collect();
    let lines = [
        format!("token_id\t{}", word("token_id")),
        format!("issuer\t{}", claims.issuer),
        format!("audience\t{}", word("audience")),
        format!("capabilities\t{}", capabilities.join(" ")),
        format!("issued_at\t{}", date(claims.issued_at)),
        format!("expires_at\t{}", date(claims.expires_at)),
        format!("delegation_depth\t{}", claims.delegation_depth),
    ];
    let outcome = Outcome::new(json, lines.join("\n"));
    if claims.expires_at.saturating_add(skew) <= now {
        outcome.with_note("the token has expired")
    } else if claims.expires_at <= now {
        outcome
            .with_note(format!("the token has expired; clusters may still accept it for {skew} s"))
    } else {
        outcome.with_note("only the cluster can tell if it trusts the issuer")
    }
}

pub(crate) async fn run(client: &Client, command: TokenCommand) -> Result<Outcome, Failure> {
    match command {
        TokenCommand::Offline(command) => offline(&command),
        TokenCommand::Revoke { token } => revoke(client, &token).await,
        TokenCommand::Keys => keys(client).await,
        TokenCommand::RevokeKey(arguments) => revoke_key::run(client, arguments).await,
    }
}

async fn keys(client: &Client) -> Result<Outcome, Failure> {
    let (mut pages, mut keys) = (client.pages(ListTokenKeys { after: None }), Vec::new());
    while let Some(page) = pages.next().await {
        keys.extend(page?.keys);
    }
    keys.sort_by_key(|key| key.added_ms);
    let state = |key: &TokenKey| match (key.is_revoked, key.is_member) {
        (true, _) => "revoked",
        (false, true) => "member",
        (false, false) => "former",
    };
    let json = keys.iter().map(|key| {
        json!({
            "key": key.key.to_string(),
            "node_id": key.node_id.0,
            "state": state(key),
            "added_ms": key.added_ms,
        })
    });
    let machines = known_members(client).await.map(|told| told.machines).unwrap_or_default();
    let mut rows = Table::new(&["MACHINE", "STATE", "ADDED", "KEY"]);
    for key in &keys {
        let added = date(key.added_ms / 1_000);
        rows.row([
            member_name(key.node_id, &machines),
            state(key).to_owned(),
            added,
            key.key.to_string(),
        ]);
    }
    Ok(table(json!({ "count": keys.len(), "keys": json.collect::<Vec<_>>() }), &rows, "no keys"))
}

async fn revoke(client: &Client, given: &str) -> Result<Outcome, Failure> {
    let token = token_from("TOKEN", given)?;
    let until = token.claims().expires_at.saturating_add(2 * TOKEN_CLOCK_SKEW.as_secs());
    let id = token.id().to_string();
    let json = json!({ "status": "success", "token_id": id });
    // The clock of this machine may be wrong, so the cluster is asked in any case.
    client.send(RevokeToken { token: token.to_text() }).await?;
    Ok(match until <= net_clock::now().seconds() {
        true => Outcome::new(json, id).with_note("the token had expired already"),
        false => Outcome::new(json, id),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_that_ends_within_a_word_is_remarked_on() {
        let remark = |texts: &[&str]| {
            open_prefix(&texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<_>>())
        };
        let films = remark(&["admin", "read:films"]).unwrap();
        assert!(films.contains("films-2") && films.ends_with("read:films/"), "{films}");
        assert_eq!(remark(&["read:films/", "full:", "write:app:", "delegate"]), None);
    }
}
