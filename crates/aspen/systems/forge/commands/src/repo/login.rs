//! The `aspen repo login` and `aspen repo logout` commands: the saved token, and the credential helper that
//! gives it to git.
//!
//! Invariant: the token is never part of git's configuration or of the arguments of a process.

use std::fs::DirBuilder;
use std::io::{BufRead, IsTerminal, Read};
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use aspen_api::{ClusterTicket, Scope};
use aspen_auth::limits::MAX_HOLDER_NAME_BYTES;
use aspen_auth::{Capability, Token};
use aspen_client::Client;
use aspen_command::members::{HttpMembers, http_members};
use aspen_command::show::shown_time;
use aspen_command::{Failure, Outcome, TokenFile, TokenSource};
use aspen_forge::Role;
use aspen_identity::WhoAmI;
use aspen_secrets::GetNodeAuthority;
use clap::Args;
use serde_json::json;

use super::TokenArguments;
use crate::forge::{git, try_git};

const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// Bytes of a line with a token; tokens are far shorter.
const LONGEST_LINE: u64 = 64 << 10;
/// The alias by which git finds the helper for `aspen://` addresses. It serves all clusters, so a logout leaves
/// it.
const ALIAS: &str = "alias.remote-aspen";
/// The values of `credential.URL.helper` that a login writes, for any cluster.
const OWN_VALUES: &str = "^$|^!aspen_token[(]";

#[derive(Debug, Args)]
pub(crate) struct LoginArguments {
    /// Your name in a new token, which pushes and reviews show [default: $USER]
    #[arg(long)]
    name: Option<String>,
    /// Another address at which git reaches the cluster. Repeat it for more.
    #[arg(long = "url", value_name = "URL", value_parser = parse_address)]
    urls: Vec<String>,
    /// Read the token from standard input.
    #[arg(long)]
    with_token: bool,
}

/// The scheme, host and port of a URL. A `*` would give the token to other hosts.
pub fn parse_address(url: &str) -> Result<String, &'static str> {
    let is_plain = |one: char| one.is_ascii_alphanumeric() || ".-_:[]".contains(one);
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let host = rest.split('/').next().unwrap_or_default();
    if matches!(scheme, "http" | "https") && !host.is_empty() && host.chars().all(is_plain) {
        Ok(format!("{scheme}://{host}"))
    } else {
        Err("write an address such as https://git.example.com, without a user")
    }
}

/// Whether requests to an address cross a network without TLS.
fn is_exposed(address: &str) -> bool {
    let Some(host) = address.strip_prefix("http://") else { return false };
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => host.split(':').next(),
    };
    let is_local = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    !host.is_some_and(|host| host == "localhost" || is_local(host))
}

fn parse_token(text: &str) -> Result<Token, Failure> {
    text.trim().parse().map_err(|error| Failure::usage(format!("invalid token: {error}")))
}

impl LoginArguments {
    pub(super) fn piped_token(&self) -> Result<Option<Token>, Failure> {
        if !self.with_token {
            return Ok(None);
        }
        let stdin = std::io::stdin();
        let mut line = String::new();
        if stdin.is_terminal() {
            // The token can be pasted without a prompt too.
            let _ = std::io::Write::write_all(&mut std::io::stderr(), b"Paste your token: ");
        }
        let read = stdin.lock().take(LONGEST_LINE).read_line(&mut line);
        read.map_err(|error| Failure::usage(format!("cannot read the token: {error}")))?;
        parse_token(&line).map(Some)
    }
}

/// The name of a user of this machine as the name of a holder.
fn normalised(user: &str) -> String {
    let plain = |one: char| {
        if one.is_ascii_alphanumeric() || "._-@".contains(one) {
            one.to_ascii_lowercase()
        } else {
            '-'
        }
    };
    user.chars().map(plain).take(MAX_HOLDER_NAME_BYTES).collect()
}

fn user() -> Result<String, Failure> {
    let user = std::env::var("USER").ok().filter(|user| !user.is_empty());
    // Containers set no such variable.
    let user = user.or_else(|| {
        let output = Command::new("id").arg("-un").output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    });
    let unknown = || Failure::usage("cannot find your user name. Pass --name");
    user.map(|user| normalised(&user)).ok_or_else(unknown)
}

/// The token to save, and the name of its holder. An administrator's token is too strong to send to git, so it
/// only asks for another one.
async fn obtain(
    client: &Client,
    given: Option<Token>,
    name: Option<String>,
) -> Result<(Token, String), Failure> {
    let is_admin =
        |token: &Token| token.claims().capabilities.contains(&Capability::ClusterAdmin {});
    let Some(token) = given.filter(|token| !is_admin(token)) else {
        let name = name.map_or_else(user, Ok)?;
        let scopes = Vec::new();
        let role = Role::Admin;
        let new =
            TokenArguments { name: name.clone(), scopes, role, pipelines: true, expires_in: YEAR };
        return Ok((parse_token(client.send(new.request()).await?.token.expose())?, name));
    };
    if name.is_some() {
        return Err(Failure::usage("the token has a name already. Leave out --name"));
    }
    if !may_use_git(&token) {
        return Err(Failure::usage(
            "the token allows nothing in repositories. Ask an administrator for a token of \"aspen repo token\"",
        ));
    }
    let holder = client.send(WhoAmI {}).await?.holder;
    Ok((token, holder.ok_or_else(|| Failure::other("the cluster ignored the token"))?))
}

/// Any role may get rights to repositories later.
fn may_use_git(token: &Token) -> bool {
    token
        .claims()
        .capabilities
        .iter()
        .any(|one| one.role_name().is_some() || one.is_in(&[Scope::Repos]))
}

fn token_file(ticket: &ClusterTicket) -> Result<TokenFile, Failure> {
    let homeless = || Failure::usage("cannot find your config folder. Set HOME or XDG_CONFIG_HOME");
    TokenFile::of(&ticket.cluster_id).ok_or_else(homeless)
}

/// A credential helper (`gitcredentials(7)`) that reads the file.
fn helper(file: &TokenFile) -> Result<String, Failure> {
    let foreign = || Failure::usage(format!("{} is not a UTF-8 path", file.path().display()));
    let path = file.path().to_str().ok_or_else(foreign)?.replace('\'', r"'\''");
    Ok(format!(
        "!aspen_token() {{ test \"$1\" = get && test -r \"$f\" && echo username=token && printf password= && \
         cat \"$f\"; }}; f='{path}'; aspen_token"
    ))
}

/// The alias that runs this program as git's remote helper. If the program moves, `PATH` decides.
fn remote_helper() -> String {
    let own = std::env::current_exe().ok();
    let folder = own.as_deref().and_then(|own| own.parent()?.to_str()).unwrap_or("/usr/bin");
    format!("!PATH='{}':\"$PATH\" aspen repo remote-helper", folder.replace('\'', r"'\''"))
}

fn remove_helper(key: &str) -> Result<(), Failure> {
    let output = try_git(&["config", "--global", "--unset-all", key, OWN_VALUES])?;
    // 5 says that there is no such value.
    if matches!(output.status.code(), Some(0 | 5)) {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&output.stderr);
    Err(Failure::other(format!("git config failed: {}", why.trim())))
}

/// The file with the authority of a cluster's certificates.
fn authority_file(ticket: &ClusterTicket) -> Result<PathBuf, Failure> {
    Ok(token_file(ticket)?.path().with_extension("pem"))
}

/// Has git trust the cluster's own authority, for the addresses of its members alone.
async fn trust_authority(
    client: &Client,
    ticket: &ClusterTicket,
    members: &[String],
) -> Result<(), Failure> {
    let urls: Vec<_> = members.iter().filter(|url| url.starts_with("https:")).collect();
    if urls.is_empty() {
        return Ok(());
    }
    let Some(certificate) = client.send(GetNodeAuthority {}).await?.certificate else {
        return Ok(());
    };
    let file = authority_file(ticket)?;
    let folder = DirBuilder::new().recursive(true).mode(0o700).create(file.with_file_name(""));
    let written = folder.and_then(|()| std::fs::write(&file, certificate));
    written.map_err(|error| Failure::other(format!("cannot write {}: {error}", file.display())))?;
    let set = |url| {
        git(&["config", "--global", &format!("http.{url}.sslCAInfo"), &file.to_string_lossy()])
    };
    urls.into_iter().try_for_each(|url| set(url).map(drop))
}

/// Replaces the authority that git trusts for a cluster, if it trusts one.
pub async fn renew_authority(client: &Client, ticket: &ClusterTicket) -> Result<(), Failure> {
    let file = authority_file(ticket)?;
    if file.exists()
        && let Some(certificate) = client.send(GetNodeAuthority {}).await?.certificate
    {
        std::fs::write(file, certificate).map_err(|error| Failure::other(error.to_string()))?;
    }
    Ok(())
}

/// Whether git trusts the authority of a cluster.
pub fn has_authority(ticket: &ClusterTicket) -> bool {
    authority_file(ticket).is_ok_and(|file| file.exists())
}

/// Removes the settings with which git trusts the authority of a cluster.
pub fn forget_authority(ticket: &ClusterTicket) -> Result<(), Failure> {
    let file = authority_file(ticket)?;
    for key in keys_with(r"^http\..*\.sslcainfo$", &file.to_string_lossy())? {
        git(&["config", "--global", "--unset-all", &key])?;
    }
    // It is absent if the cluster has no authority, and it is no secret.
    let _ = std::fs::remove_file(file);
    Ok(())
}

/// The keys of the user's git settings that match a pattern and have a value.
fn keys_with(pattern: &str, wanted: &str) -> Result<Vec<String>, Failure> {
    // It fails if it finds nothing.
    let found = try_git(&["config", "--global", "--null", "--get-regexp", pattern])?;
    let found = String::from_utf8_lossy(&found.stdout);
    let entries = found.split('\0').filter_map(|entry| entry.split_once('\n'));
    Ok(entries.filter(|(_, value)| *value == wanted).map(|(key, _)| key.to_owned()).collect())
}

/// What a login has configured for git.
#[derive(Default)]
pub struct GitSetup {
    /// The addresses to which git sends the token.
    pub urls: Vec<String>,
    /// What is missing, and what to do.
    pub warning: Option<String>,
}

/// Saves a token, and has git use it for `urls` and for the addresses of the members.
async fn configure(
    client: &Client,
    ticket: &ClusterTicket,
    token: &Token,
    mut urls: Vec<String>,
    HttpMembers { addresses, silent }: HttpMembers,
) -> Result<GitSetup, Failure> {
    let file = token_file(ticket)?;
    let helper = helper(&file)?;
    let members: Vec<_> = addresses.iter().filter_map(|page| parse_address(page).ok()).collect();
    trust_authority(client, ticket, &members).await?;
    urls.extend(members);
    urls.sort();
    urls.dedup();
    file.write(token)?;
    for url in &urls {
        let key = format!("credential.{url}.helper");
        remove_helper(&key)?;
        // The empty value keeps other helpers from answering first, and from storing the token.
        for value in ["", &helper] {
            git(&["config", "--global", "--add", &key, value])?;
        }
    }
    git(&["config", "--global", ALIAS, &remote_helper()])?;
    let warning = (!silent.is_empty()).then(|| {
        format!(
            "git is not set up for members that do not answer: {}. Log in again once they run",
            silent.join(", ")
        )
    });
    Ok(GitSetup { urls, warning })
}

/// Has git use the token of a login, so that both end together. Does nothing if the token allows
/// no repository.
pub async fn set_up_git(
    client: &Client,
    ticket: &ClusterTicket,
    token: Token,
    urls: Vec<String>,
) -> Result<GitSetup, Failure> {
    if !may_use_git(&token) {
        return Ok(GitSetup::default());
    }
    git(&["version"])?;
    let members = http_members(client).await?;
    if let Some(url) = urls.iter().chain(&members.addresses).find(|url| is_exposed(url)) {
        return Err(Failure::other(format!(
            "git would send your login to {url} without encryption"
        )));
    }
    configure(client, ticket, &token, urls, members).await
}

pub(super) async fn login(
    client: &Client,
    ticket: &ClusterTicket,
    source: &TokenSource,
    LoginArguments { name, urls, .. }: LoginArguments,
) -> Result<Outcome, Failure> {
    let file = token_file(ticket)?;
    git(&["version"])?;
    let given = source.token.as_ref().map(|text| parse_token(text.expose())).transpose()?;
    let (token, name) = obtain(client, given, name).await?;
    let members = http_members(client).await?;
    let GitSetup { urls, warning } = configure(client, ticket, &token, urls, members).await?;
    let path = file.path().display();
    let expires_ms = token.claims().expires_at.saturating_mul(1_000);
    let json = json!({ "name": name, "file": path.to_string(), "urls": urls, "expires_ms": expires_ms, "warning": warning });
    let mut lines = vec![
        format!("logged in as {name} until {}", shown_time(expires_ms)),
        format!("saved the token in {path}"),
    ];
    lines.extend(urls.iter().map(|url| format!("set credential.{url}.helper in your git config")));
    lines.push(format!("set {ALIAS} in your git config, for aspen:// addresses"));
    let note = urls.iter().find(|url| is_exposed(url)).map(|url| {
        format!(
            "git sends the token to {url} without encryption. Give the nodes a certificate for TLS"
        )
    });
    let outcome = Outcome::new(json, lines.join("\n"));
    Ok(note.iter().chain(&warning).fold(outcome, |outcome, note| outcome.and_note(note)))
}

/// Removes the saved token of a cluster, and git's settings for it.
pub fn logout(ticket: &ClusterTicket) -> Result<Outcome, Failure> {
    let file = token_file(ticket)?;
    let helper = helper(&file)?;
    let was_saved = file.remove()?;
    let keys = keys_with(r"^credential\..*\.helper$", &helper)?;
    keys.iter().try_for_each(|key| remove_helper(key))?;
    let path = file.path().display().to_string();
    let json = json!({ "was_logged_in": was_saved, "file": path, "git_keys": keys });
    let removed = keys.iter().map(|key| format!("removed {key} from your git config"));
    let lines: Vec<_> =
        was_saved.then(|| format!("removed {path}")).into_iter().chain(removed).collect();
    Ok(if lines.is_empty() {
        Outcome::new(json, "not logged in")
    } else {
        Outcome::new(json, lines.join("\n"))
            .with_note("copies of the token stay valid until it expires or is revoked")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_names_exactly_one_host() {
        assert_eq!(parse_address("https://a.example/git/t/a.git").unwrap(), "https://a.example");
        assert_eq!(parse_address("http://[::1]:7080/").unwrap(), "http://[::1]:7080");
        for url in ["https://*.example", "https://me@a.example", "a.example", "http://", "ssh://a"]
        {
            assert!(parse_address(url).is_err(), "{url}");
        }
    }

    #[test]
    fn only_plain_http_to_another_machine_is_exposed() {
        for address in ["http://10.0.0.1:7080", "http://localhost.example", "http://[fd00::1]"] {
            assert!(is_exposed(address), "{address}");
        }
        for address in ["https://a", "http://127.0.0.1:1", "http://[::1]:1", "http://localhost"] {
            assert!(!is_exposed(address), "{address}");
        }
    }

    #[test]
    fn a_user_name_becomes_the_name_of_a_holder() {
        assert_eq!(normalised("CORP\\Zoë.M"), "corp-zo-.m");
        assert_eq!(normalised(&"a".repeat(999)).len(), MAX_HOLDER_NAME_BYTES);
    }
}
