//! The `aspen token` command. `show`, `delegate`, and `create` with a key file work without a cluster.

pub(super) mod listed;
pub(super) mod revoke_key;

use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_api::cluster::{ListTokenKeys, TokenKey, member_name};
use aspen_auth::limits::MAX_HOLDER_NAME_BYTES;
use aspen_auth::{Audience, Capability, Claims, Token};
use aspen_client::{Client, read_node_key};
use aspen_command::members::known_members;
use aspen_command::values::parse_life;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_identity::{AddName, Dependents, ListTokens, RemoveName, RenewToken, RevokeListedToken};
use aspen_secrets::RevokeToken;
use bytes::Bytes;
use clap::{Args, Subcommand};
use net_crypto::KeyFile;
use net_crypto::limits::TOKEN_CLOCK_SKEW;
use rand_core::{OsRng, RngCore};
use serde_json::json;

use self::listed::{TOKEN, rights};
use super::user;

/// Usual life of a token that the cluster lists, and of another one.
const LISTED_LIFE: Duration = Duration::from_secs(365 * 86_400);
const UNLISTED_LIFE: Duration = Duration::from_secs(30 * 86_400);

/// A remark about a cluster that does not need tokens.
pub(super) const NOT_REQUIRED: &str = "this cluster requires no tokens: a client with its ticket may do everything but read secrets and push";

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Add a program, and print its token. With --key-file, sign a token without the cluster.
    #[command(after_help = "\
The cluster lists the tokens that it signs, and warns before they expire. It does not know tokens of
--key-file: revoke these by their text.

Examples:
  aspen token create billing --capability read:billing/
  aspen token create dashboard --role viewer --login       one text for ASPEN_LOGIN, with the token in it
  aspen token create --key-file data/node_key --capability admin --expires-in 1h")]
    Create {
        /// The name of the program.
        #[arg(value_name = "NAME", required_unless_present = "key_file", conflicts_with = "name")]
        holder: Option<String>,
        /// Its roles, separated by commas; see "role ls".
        #[arg(long, value_parser = super::user::parse_role, value_delimiter = ',')]
        role: Vec<Capability>,
        /// Print the token together with the cluster's ticket.
        #[arg(long, conflicts_with = "key_file")]
        login: bool,
        #[command(flatten)]
        issue: Issue,
    },
    /// List the tokens that the cluster has signed.
    #[command(after_help = "Examples:\n  aspen token ls\n  aspen token ls billing")]
    Ls {
        /// Only those of this person or program.
        name: Option<String>,
    },
    /// Print a new token of a person or a program. The old one stays valid until it expires or you revoke it.
    #[command(after_help = "\
Examples:
  aspen token renew billing
  aspen token renew admin --login | aspen login -")]
    Renew {
        /// The person or program.
        name: String,
        /// Time until it expires, like 12h or 30d.
        #[arg(long, value_name = "TIME", default_value = "365d", value_parser = parse_life)]
        expires_in: Duration,
        /// Print the token together with the cluster's ticket.
        #[arg(long)]
        login: bool,
    },
    /// Remove a name with all its tokens and access keys, or revoke one token.
    #[command(
        alias = "rm",
        after_help = "\
Examples:
  aspen token revoke billing
  aspen token revoke billing --id 3f9c0a7e51b2
  aspen token revoke aspentoken...
  aspen token revoke ./leaked.token"
    )]
    Revoke {
        /// A name, the text of a token, or the path of a file with a token. A path needs a slash.
        #[arg(value_name = "NAME|TOKEN")]
        token: String,
        /// Only the token of the name with this id, as "token ls" lists it.
        #[arg(long)]
        id: Option<String>,
        /// Do not ask before a name is removed.
        #[arg(long, short)]
        yes: bool,
    },
    #[command(flatten)]
    Offline(OfflineTokenCommand),
    /// List the keys that sign tokens: those of members and of former members. Needs the capability `admin`.
    #[command(after_help = "Example:\n  aspen token keys")]
    Keys,
    /// Revoke the key of a former member, its tokens, and all credentials that were created with them. Shows
    /// what ends, and asks. This cannot be undone. Needs the capability `admin`.
    #[command(after_help = "\
Use it after a machine was stolen, or before you give its disk away. `token show` prints the key of a token as
its issuer.

Examples:
  aspen token revoke-key <64 hex> --dry-run
  aspen token revoke-key <64 hex> --keep-member 2,3 --expunge-others
  aspen token revoke-key <64 hex> --keep-before 2026-03-01T08:00:00Z
  aspen token revoke-key <64 hex> --keep-before now --yes       # the disk was never out of your hands")]
    RevokeKey(revoke_key::Arguments),
}

/// What needs no cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum OfflineTokenCommand {
    /// Show the content of a token and check its signature. Needs no connection.
    #[command(after_help = "Example:\n  aspen token show aspentoken...")]
    Show {
        /// The token's text, or a file that only you can read with it.
        token: String,
    },
    /// Create a narrower token from one that you have. Needs no connection. Your token must name your key
    /// as its audience and have the capability `delegate`.
    #[command(after_help = "\
Example:
  aspen token delegate team.token --key-file my_key --capability read:app/public/")]
    Delegate {
        /// The token's text, or a file that only you can read with it.
        token: String,
        #[command(flatten)]
        issue: Issue,
    },
}

/// What a new token says.
#[derive(Clone, Debug, Args)]
pub(crate) struct Issue {
    /// File with the key that signs, such as a node's `node_key`.
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// A capability: read:PREFIX, write:PREFIX, delete:PREFIX or full:PREFIX for keys; log-read:PREFIX,
    /// log-write:PREFIX or log-full:PREFIX for logs; daemon:PREFIX; job:PREFIX, worker:PREFIX or shell for
    /// jobs; repo-read:NAME, repo-write:NAME, repo-admin:NAME or pipelines; doc-read:PREFIX, doc-write:PREFIX
    /// or doc-admin:PREFIX for documents; publish:PREFIX, subscribe:PREFIX or consume:PREFIX (with queue
    /// groups) for channels; serve:PREFIX or call:PREFIX for methods; nix-read:NAME, nix-write:NAME or
    /// nix-admin:NAME for Nix caches; volume-read:NAME, volume-write:NAME or volume-admin:NAME for volumes;
    /// secret-read:PREFIX or secret-write:PREFIX; dns-read:DOMAIN or dns-write:DOMAIN; job-read:PREFIX;
    /// daemon-read:PREFIX; bucket-read:NAME, bucket-write:NAME or bucket-admin:NAME for S3; admin or delegate.
    /// Repeat it for more.
    #[arg(long = "capability", alias = "grant", value_name = "CAPABILITY")]
    pub(crate) capabilities: Vec<Capability>,
    /// With --key-file: who may use it, an entity id or `bearer` [default: bearer]
    #[arg(long, value_name = "WHO", value_parser = parse_audience, requires = "key_file")]
    pub(crate) audience: Option<Audience>,
    /// With --key-file: the name of its holder, which pushes and reviews show.
    #[arg(long, requires = "key_file")]
    pub(crate) name: Option<String>,
    /// Time until it expires, like 90s, 12h or 30d [default: 365d, or 30d with --key-file]
    #[arg(long, value_name = "TIME", value_parser = parse_life)]
    pub(crate) expires_in: Option<Duration>,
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

impl TokenCommand {
    /// Carries out the command if it needs no cluster.
    pub(crate) fn offline(&self) -> Option<Result<Outcome, Failure>> {
        Some(match self {
            Self::Create { holder, role, issue, .. } if issue.key_file.is_some() => {
                let mut issue =
                    Issue { name: holder.clone().or(issue.name.clone()), ..issue.clone() };
                issue.capabilities.extend(role.iter().cloned());
                generate(&issue, None)
            }
            Self::Offline(command) => offline(command),
            _ => return None,
        })
    }
}

fn offline(command: &OfflineTokenCommand) -> Result<Outcome, Failure> {
    match command {
        OfflineTokenCommand::Delegate { token, issue } => {
            generate(issue, Some(&token_from("TOKEN", token)?))
        }
        OfflineTokenCommand::Show { token } => Ok(inspected(&token_from("TOKEN", token)?)),
    }
}

fn key_file(path: &Path) -> Result<KeyFile, Failure> {
    match read_node_key(path) {
        Ok(Some(found)) => Ok(found),
        Ok(None) => Err(Failure::usage(format!("--key-file: {} does not exist", path.display()))),
        Err(error) => Err(Failure::usage(format!("--key-file: {error}"))),
    }
}

/// A token of the key's owner: a root's, or a token delegated from `parent`, which it does not outlive.
fn generate(issue: &Issue, parent: Option<&Token>) -> Result<Outcome, Failure> {
    let file =
        issue.key_file.as_deref().ok_or_else(|| Failure::usage("name your key with --key-file"))?;
    if issue.capabilities.is_empty() {
        return Err(Failure::usage("the token would allow nothing; add --capability"));
    }
    let KeyFile { keypair, is_readable_by_others, .. } = key_file(file)?;
    let issued_at = net_clock::now().seconds();
    let wanted = issued_at.saturating_add(issue.expires_in.unwrap_or(UNLISTED_LIFE).as_secs());
    let expires_at = parent.map_or(wanted, |parent| wanted.min(parent.claims().expires_at));
    let mut nonce = vec![0; 16];
    OsRng.fill_bytes(&mut nonce);
    let claims = Claims {
        nonce: Some(Bytes::from(nonce)),
        ..Claims::root(
            keypair.entity_id(),
            issue.audience.clone().unwrap_or(Audience::Bearer {}),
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
    let readable = is_readable_by_others.then(|| {
        let file = file.display();
        format!("other users can read {file} and create such tokens: run chmod 600 on it")
    });
    let notes: Vec<_> = readable.into_iter().chain(open_prefix(&issue.capabilities)).collect();
    let outcome = Outcome::new(CLAIMS.json(&token), text.expose()).with("token", text.expose());
    Ok(if notes.is_empty() { outcome } else { outcome.with_note(notes.join("\n")) })
}

/// A remark about a prefix that ends within a word, and so covers more keys than one may think.
pub(super) fn open_prefix(capabilities: &[Capability]) -> Option<String> {
    let mut prefixes = capabilities.iter().filter_map(|one| Some((one, one.prefix()?)));
    let ends_in_word = |last: &u8| last.is_ascii_alphanumeric();
    let (capability, prefix) =
        prefixes.find(|(_, prefix)| prefix.as_bytes().last().is_some_and(ends_in_word))?;
    Some(format!(
        "{capability} covers all keys that start with {prefix}, such as {prefix}-2; if you mean a folder, \
         write {capability}/"
    ))
}

const CLAIMS: Columns<Token> = columns!(|it| {
    name: it.claims().holder(),
    capabilities: rights(&it.claims().capabilities),
    issued_ms: it.claims().issued_at.saturating_mul(1_000),
    expires_ms: it.claims().expires_at.saturating_mul(1_000),
    audience: match &it.claims().audience {
        Audience::Key { key } => key.to_string(),
        Audience::Bearer {} => "bearer".to_owned(),
    },
    delegation_depth: it.claims().delegation_depth,
    issuer: it.claims().issuer.to_string(),
    token_id: it.id().to_string(),
});

/// The token that the option `name` gives, as text or as a file with it.
fn token_from(name: &str, given: &str) -> Result<Token, Failure> {
    aspen_client::token_from(given).map_err(|error| Failure::usage(format!("{name}: {error}")))
}

fn inspected(token: &Token) -> Outcome {
    let claims = token.claims();
    let now = net_clock::now().seconds();
    let skew = TOKEN_CLOCK_SKEW.as_secs();
    let outcome = Outcome::record(&CLAIMS, token);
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
        TokenCommand::Create { holder, role, login, issue } => {
            if login {
                user::ensure_logins(client).await?;
            }
            let name = holder.unwrap_or_default();
            let ttl_seconds = issue.expires_in.unwrap_or(LISTED_LIFE).as_secs();
            let request = AddName {
                name,
                is_person: false,
                capabilities: [role, issue.capabilities].concat(),
                ttl_seconds,
            };
            Ok(listed::issued(&client.send(request).await.map_err(aspen_command::taken)?, login))
        }
        TokenCommand::Ls { name } => {
            let mut tokens = client.send(ListTokens {}).await?.tokens;
            tokens.retain(|token| name.as_ref().is_none_or(|name| *name == token.holder));
            Ok(Outcome::list(&TOKEN, tokens, "no tokens"))
        }
        TokenCommand::Renew { name, expires_in, login } => {
            if login {
                user::ensure_logins(client).await?;
            }
            Ok(listed::issued(
                &client.send(RenewToken { name, ttl_seconds: expires_in.as_secs() }).await?,
                login,
            ))
        }
        TokenCommand::Revoke { token: holder, id: Some(id), .. } => {
            let revoked = client.send(RevokeListedToken { holder, id }).await?.tokens;
            Ok(Outcome::list(&TOKEN, revoked, "").with_note("this token is revoked"))
        }
        TokenCommand::Revoke { token, .. }
            if token.len() > MAX_HOLDER_NAME_BYTES || token.contains('/') =>
        {
            revoke(client, &token).await
        }
        TokenCommand::Revoke { token: name, yes, .. } => {
            user::remove(
                client,
                RemoveName { name, is_dry_run: false, dependents: Dependents::Revoke {} },
                yes,
            )
            .await
        }
        TokenCommand::Keys => keys(client).await,
        TokenCommand::RevokeKey(arguments) => revoke_key::run(client, arguments).await,
    }
}

async fn keys(client: &Client) -> Result<Outcome, Failure> {
    let mut pages = client.pages(ListTokenKeys { after: None });
    let mut keys = Vec::new();
    while let Some(page) = pages.next().await {
        keys.extend(page?.keys);
    }
    keys.sort_by_key(|key| key.added_ms);
    let machines = known_members(client).await.map(|told| told.machines).unwrap_or_default();
    let columns: Columns<TokenKey> = columns!(|it| {
        machine: match &it.machine {
            Some(name) if !it.is_member => name.clone(),
            _ => member_name(it.node_id, &machines),
        },
        state: match (it.is_revoked, it.is_member) {
            (true, _) => "revoked",
            (false, true) => "member",
            (false, false) => "former",
        },
        added_ms: it.added_ms,
        key: it.key.to_string();
        node_id: it.node_id.0,
    });
    Ok(Outcome::list(&columns, keys, "no keys"))
}

async fn revoke(client: &Client, given: &str) -> Result<Outcome, Failure> {
    let token = token_from("TOKEN", given)?;
    let until = token.claims().expires_at.saturating_add(2 * TOKEN_CLOCK_SKEW.as_secs());
    let id = token.id().to_string();
    let json = json!({ "status": "success", "token_id": id });
    // The clock of this machine may be wrong, so the cluster is asked in any case.
    client.send(RevokeToken { token: token.to_text() }).await?;
    Ok(if until <= net_clock::now().seconds() {
        Outcome::new(json, id).with_note("the token had expired already")
    } else {
        Outcome::new(json, id)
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
