//! The `aspen login` and `aspen user whoami` commands.

use std::io::{BufRead, Read};

use aspen_api::{ClusterId, ClusterTicket};
use aspen_auth::rights::role_names;
use aspen_auth::{LOGIN, Token};
use aspen_client::{Context, Target};
use aspen_command::rights::grant_of;
use aspen_command::show::shown_time;
use aspen_command::{
    Cluster, Columns, Credentials, Failure, Outcome, Session, TokenSource, columns,
};
use aspen_forge_commands::repo::login::{GitSetup, parse_address, set_up_git};
use aspen_identity::{LogIn, WhoAmI};
use clap::Args;
use net_commands::input::confirm;
use serde_json::json;

use super::context::{failed, with_override};
use super::token::listed::rights;

/// Bytes of a line with a login; logins are far shorter.
const LONGEST_LINE: u64 = 64 << 10;

#[derive(Debug, Args)]
#[command(after_help = "\
A login comes from \"aspen init\" or \"aspen user create\". Other users of this machine can read the
arguments of a command, so prefer standard input there.

Examples:
  aspen login aspen-login-...
  aspen login - --as staging < login.txt
  aspen login                                   tell git of new members
  aspen --ticket FILE --token FILE login        make a login of a ticket and a token")]
pub(crate) struct LoginArguments {
    /// The login, or - to read it from standard input [default: the one in use]
    login: Option<String>,
    /// The name of the context [default: your context for this cluster, or a new one]
    #[arg(long = "as", value_name = "CONTEXT")]
    save_as: Option<String>,
    /// Another address at which git reaches the cluster. Repeat it for more.
    #[arg(long = "url", value_name = "URL", value_parser = parse_address, conflicts_with = "no_git")]
    urls: Vec<String>,
    /// Leave the settings of git as they are.
    #[arg(long)]
    no_git: bool,
    /// Do not ask before the context loses the login of another person or cluster.
    #[arg(long, short)]
    yes: bool,
}

impl LoginArguments {
    /// The login that the user gives. No error shows it.
    pub(crate) fn text(&self) -> Result<Option<String>, Failure> {
        let Some(mut text) = self.login.clone() else { return Ok(None) };
        if text == "-" {
            text.clear();
            let read = std::io::stdin().lock().take(LONGEST_LINE).read_line(&mut text);
            read.map_err(|error| Failure::usage(format!("cannot read the login: {error}")))?;
        }
        match ClusterTicket::split(LOGIN, &text) {
            Some(Ok((_, token))) if token.parse::<Token>().is_ok() => {
                Ok(Some(text.trim().to_owned()))
            }
            Some(_) => Err(Failure::usage("the login is damaged; copy it again, whole")),
            None => Err(Failure::usage(
                "a login starts with aspen-login-. An administrator creates one with: aspen user create NAME",
            )),
        }
    }
}

fn token_of(source: &TokenSource) -> Option<Token> {
    source.token.as_ref()?.expose().parse().ok()
}

/// The cluster of a context's login, and the name in its token.
fn holder(context: &Context) -> Option<(ClusterId, Option<String>)> {
    let Target { ticket, token, .. } = context.read().ok()??;
    Some((ticket.cluster_id, token.and_then(|it| it.claims().holder().map(str::to_owned))))
}

/// Whether a login can be saved in a context without the loss of another login or of a mesh.
fn is_free(context: &Context, cluster: ClusterId, person: &str) -> bool {
    let is_same =
        |(old, name): (_, Option<String>)| old == cluster && name.is_none_or(|it| it == person);
    !context.file().exists() || holder(context).is_some_and(is_same)
}

/// The context for a login: the named one, else the person's context for this cluster, else a new one.
fn location(
    named: Option<&str>,
    target: &Target,
    cluster: ClusterId,
    person: &str,
) -> Result<Context, Failure> {
    let is_usable = |it: &Context| it.is_saved() && it.name() != Context::MESH;
    let is_ours = |it: &Context| is_usable(it) && is_free(it, cluster, person);
    let known = target.context.clone().into_iter().chain(Context::current()).chain(Context::all());
    let short = format!("{:.8}", cluster.to_string());
    let person_name = person.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    let new =
        ["default".to_owned(), format!("cluster-{short}"), format!("{person_name:.50}-{short}")];
    let context = match named {
        Some(name) => Context::named(name).filter(is_usable),
        None => known
            .filter(|it| it.file().exists())
            .chain(new.iter().filter_map(|name| Context::named(name)))
            .find(is_ours),
    };
    context.ok_or_else(|| {
        Failure::usage("cannot save the login. Use letters, digits, - and _ for --as, but not dev, local or mesh; and set HOME or XDG_CONFIG_HOME")
    })
}

pub(super) async fn login(
    session: &Session,
    arguments: LoginArguments,
) -> Result<Outcome, Failure> {
    let own = Credentials { ticket: arguments.text()?, ..Credentials::default() };
    let Cluster { client, target, source, .. } = session.cluster_with(own)?;
    let identity = client.send(WhoAmI {}).await?;
    let ticket = identity.ticket.and_then(|text| text.expose().parse::<ClusterTicket>().ok());
    let (Some(ticket), Some(name), Some(token)) = (ticket, identity.holder, token_of(source))
    else {
        return Err(Failure::usage(
            "this cluster requires no tokens, so it has no logins. For git, run: aspen repo login",
        ));
    };
    // With a login to save, --context has no other meaning.
    let named = arguments.save_as.as_deref().or(session
        .globals
        .context
        .as_deref()
        .filter(|_| arguments.login.is_some()));
    let context = location(named, target, ticket.cluster_id, &name)?;
    if !arguments.yes && !is_free(&context, ticket.cluster_id, &name) {
        confirm(&format!(
            "The context {} has another person's login or another cluster. Replace it?",
            context.name()
        ))?;
    }
    client.send(LogIn { machine: net_node::host_name().chars().take(16).collect() }).await?;
    context
        .write(&ticket, &token)
        .and_then(|()| context.select())
        .map_err(|error| failed(&context, &error))?;
    let expires_ms = token.claims().expires_at.saturating_mul(1_000);
    let git = if arguments.no_git {
        Ok(GitSetup::default())
    } else {
        set_up_git(client, &ticket, token, arguments.urls).await
    };
    let GitSetup { urls, warning } = git.unwrap_or_else(|failure| GitSetup {
        urls: Vec::new(),
        warning: Some(format!("git is not set up: {}", failure.message)),
    });
    let json = json!({
        "name": name, "context": context.name(), "expires_ms": expires_ms, "git_urls": urls, "warning": warning,
    });
    let mut text = format!(
        "logged in as {name} until {}, in the context {}",
        shown_time(expires_ms),
        context.name()
    );
    if !urls.is_empty() {
        text += &format!("\ngit can now use {}", urls.join(" "));
    }
    Ok(with_override(Outcome { note: warning, ..Outcome::new(json, text) }))
}

pub(super) async fn whoami(cluster: &Cluster) -> Result<Outcome, Failure> {
    let Cluster { client, target, source, .. } = cluster;
    let identity = client.send(WhoAmI {}).await?;
    let token = token_of(source);
    let claims = token.as_ref().map(Token::claims);
    let requires_tokens = identity.ticket.is_some();
    let assigned = match claims {
        Some(claims) if claims.follows_name() && requires_tokens => {
            grant_of(client, None).await?.rights().assigned.clone()
        }
        _ => claims.map(|it| it.capabilities.clone()).unwrap_or_default(),
    };
    let columns: Columns<()> = columns!(|()| {
        name: identity.holder,
        role: role_names(&assigned),
        capabilities: rights(&assigned),
        expires_ms: claims.map(|it| it.expires_at.saturating_mul(1_000)),
        context: target.context.as_ref().map(Context::name),
        requires_tokens: requires_tokens,
    });
    let note = (!requires_tokens).then(|| super::token::NOT_REQUIRED.to_owned());
    Ok(Outcome { note, ..Outcome::record(&columns, &()) })
}
