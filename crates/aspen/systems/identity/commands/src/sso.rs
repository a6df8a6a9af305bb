//! The `aspen sso` command: the identity provider of a cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use aspen_api::SecretText;
use aspen_api::kv::Consistency;
use aspen_client::Client;
use aspen_command::members::http_members;
use aspen_command::values::parse_life;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_identity::sso::{GetSso, GroupRole, LinkName, SetSso, SsoSettings};
use aspen_secrets::GetNodeAuthority;
use clap::{Args, Subcommand};
use net_commands::input::confirm;
use serde_json::json;

use crate::sign_on::{REDIRECT_URI, fingerprint};

const MINUTE_MS: u64 = 60_000;

#[derive(Debug, Subcommand)]
pub(crate) enum SsoCommand {
    /// Set up single sign-on with OpenID Connect, or change some of its settings.
    #[command(after_help = "\
Examples:
  aspen sso set --issuer https://id.example.com --client-id aspen --role platform=admin
  aspen sso set --role engineering=developer,shop --role interns=")]
    Set(Box<SetArguments>),
    /// Show the settings, the redirect URIs for the provider, and the cluster's fingerprint.
    #[command(after_help = "Example:\n  aspen sso show")]
    Show,
    /// Let a person who has a name already keep it. The next account with that name gets it, within a week.
    #[command(after_help = "Example:\n  aspen sso link alice")]
    Link {
        /// The person.
        name: String,
        /// Take the name from the account that has it.
        #[arg(long)]
        force: bool,
    },
    /// Turn single sign-on off, and end its sessions. The names of people stay.
    #[command(after_help = "Example:\n  aspen sso rm")]
    Rm {
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SetArguments {
    /// The URL of the provider.
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
    /// The id of the client that you have registered there.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The secret of the client, if it has one; - reads standard input.
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// The roles of a group; none removes its rule. The group * has every account. Repeat it for more.
    #[arg(long = "role", value_name = "GROUP=ROLES", value_parser = parse_rule)]
    roles: Vec<(String, String)>,
    /// The claim with the groups, such as `realm_access.roles` [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// The claim with the name of a new person [default: the user name, or else the email]
    #[arg(long, value_name = "CLAIM")]
    name_claim: Option<String>,
    /// The scopes to ask for, separated by commas [default: those for the profile, groups and renewals]
    #[arg(long)]
    scopes: Option<String>,
    /// Further parameters of the login page, such as "prompt=login". People can edit them.
    #[arg(long, value_name = "QUERY")]
    parameters: Option<String>,
    /// The authority of the provider's certificate, in PEM [default: those of each node's machine]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// How often the cluster asks the provider about each session [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = parse_life)]
    renew_every: Option<Duration>,
    /// How long a session lasts without a renewal [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = parse_life)]
    session: Option<Duration>,
    /// When a person must log in again in any case [default: 7d]
    #[arg(long, value_name = "TIME", value_parser = parse_life)]
    max_session: Option<Duration>,
}

/// The name of a group may have `=` itself, as in LDAP.
fn parse_rule(text: &str) -> Result<(String, String), &'static str> {
    let rule = text.rsplit_once('=').filter(|(group, _)| !group.is_empty());
    rule.map(|(group, roles)| (group.to_owned(), roles.to_owned()))
        .ok_or("write it like engineering=developer")
}

fn read(file: &Path) -> Result<String, Failure> {
    let text = if file == Path::new("-") {
        std::io::read_to_string(std::io::stdin())
    } else {
        std::fs::read_to_string(file)
    };
    let text =
        text.map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))?;
    Ok(text.trim().to_owned())
}

fn defaults() -> SsoSettings {
    SsoSettings {
        groups_claim: "groups".to_owned(),
        renew_ms: 5 * MINUTE_MS,
        session_ms: 60 * MINUTE_MS,
        max_session_ms: 7 * 24 * 60 * MINUTE_MS,
        ..SsoSettings::default()
    }
}

impl SetArguments {
    fn over(self, old: SsoSettings) -> Result<SetSso, Failure> {
        let mut roles = old.roles;
        roles.retain(|rule| self.roles.iter().all(|(group, _)| *group != rule.group));
        for (group, names) in &self.roles {
            let names = names.split(',').filter(|name| !name.is_empty());
            roles.extend(
                names.map(|role| GroupRole { group: group.clone(), role: role.to_owned() }),
            );
        }
        let ms = |time: Option<Duration>, old| time.map_or(old, |it| it.as_millis() as u64);
        let settings = SsoSettings {
            issuer: self.issuer.unwrap_or(old.issuer),
            client_id: self.client_id.unwrap_or(old.client_id),
            ca_pem: self.ca_file.as_deref().map_or(Ok(old.ca_pem), read)?,
            scopes: self.scopes.map_or(old.scopes, |all| all.replace(',', " ")),
            parameters: self.parameters.unwrap_or(old.parameters),
            name_claim: self.name_claim.unwrap_or(old.name_claim),
            groups_claim: self.groups_claim.unwrap_or(old.groups_claim),
            roles,
            renew_ms: ms(self.renew_every, old.renew_ms),
            session_ms: ms(self.session, old.session_ms),
            max_session_ms: ms(self.max_session, old.max_session_ms),
        };
        let client_secret =
            self.client_secret_file.as_deref().map(read).transpose()?.map(SecretText::new);
        Ok(SetSso { settings: Some(settings), client_secret })
    }
}

async fn settings(client: &Client) -> Result<Option<SsoSettings>, Failure> {
    Ok(client.send(GetSso { consistency: Consistency::Linearizable }).await?.settings)
}

fn absent() -> Failure {
    Failure::not_found("the cluster has no single sign-on. Set it up with \"aspen sso set\"")
}

async fn show(client: &Client) -> Result<Outcome, Failure> {
    let settings = settings(client).await?.ok_or_else(absent)?;
    let fingerprint =
        client.send(GetNodeAuthority {}).await?.certificate.map(|pem| fingerprint(&pem));
    let pages = http_members(client).await?.addresses;
    let origins: Vec<_> = pages.iter().map(|page| page.trim_end_matches('/')).collect();
    let consoles = origins.iter().map(|origin| format!("{origin}/login/callback"));
    let redirect_uris: Vec<_> = consoles.chain([REDIRECT_URI.to_owned()]).collect();
    let optional = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let columns: Columns<()> = columns!(|()| {
        issuer: settings.issuer,
        client_id: settings.client_id,
        roles: Vec::from_iter(settings.roles.iter().map(ToString::to_string)),
        groups_claim: settings.groups_claim,
        name_claim: optional(&settings.name_claim),
        scopes: optional(&settings.scopes),
        parameters: optional(&settings.parameters),
        renew_every_ms: settings.renew_ms,
        session_ms: settings.session_ms,
        max_session_ms: settings.max_session_ms,
        redirect_uris: redirect_uris,
        fingerprint: fingerprint,
    });
    let address = origins.first().map_or("NAME", |origin| origin.trim_start_matches("https://"));
    let option = fingerprint.as_ref().map(|it| format!(" --fingerprint {it}")).unwrap_or_default();
    Ok(Outcome::record(&columns, &()).with_note(format!(
        "allow these redirect URIs at the provider. People then run: aspen login {address}{option}"
    )))
}

pub(super) async fn run(client: &Client, command: SsoCommand) -> Result<Outcome, Failure> {
    match command {
        SsoCommand::Set(arguments) => {
            client.send(arguments.over(settings(client).await?.unwrap_or_else(defaults))?).await?;
            show(client).await
        }
        SsoCommand::Show => show(client).await,
        SsoCommand::Link { name, force } => {
            client.send(LinkName { name: name.clone(), is_forced: force }).await?;
            Ok(Outcome::new(json!({ "name": name }), "linked").with_note(format!(
                "after the next login of {name} at the provider, the groups decide on the roles. Older logins end \
                 then: see \"aspen token ls {name}\""
            )))
        }
        SsoCommand::Rm { yes } => {
            settings(client).await?.ok_or_else(absent)?;
            if !yes {
                confirm("Turn single sign-on off, and end all its sessions?")?;
            }
            client.send(SetSso { settings: None, client_secret: None }).await?;
            Ok(Outcome::new(json!({ "was_deleted": true }), "removed"))
        }
    }
}
