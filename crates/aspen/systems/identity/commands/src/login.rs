//! The `aspen login` and `aspen user whoami` commands.

use std::io::{BufRead, Read};

use aspen_api::{ClusterId, ClusterTicket, ErrorCode};
use aspen_auth::rights::role_names;
use aspen_auth::{LOGIN, Token};
use aspen_client::{Choice, Client, ClientOptions, Context, Target};
use aspen_command::rights::grant_of;
use aspen_command::show::shown_time;
use aspen_command::{
    Cluster, Columns, Credentials, Failure, Outcome, Session, TokenSource, columns,
};
use aspen_forge_commands::repo::login::{GitSetup, parse_address, set_up_git};
use aspen_identity::people::{AcceptInvitation, LogOut};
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
With single sign-on, give the name of the cluster. Otherwise give your invitation, or the login
that \"aspen init\" has printed. Other users of this machine can read the arguments of a command,
so prefer standard input there.

Examples:
  aspen login aspen.example.com                 opens the browser, or prints a code
  aspen login aspen-welcome-...
  aspen login - --as staging < login.txt
  aspen login                                   log in again, and tell git of new members
  aspen --ticket FILE --token FILE login        make a login of a ticket and a token")]
pub(crate) struct LoginArguments {
    /// The name of the cluster, an invitation or a login; - reads standard input [default: the login in use]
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
    #[command(flatten)]
    sign_on: crate::sign_on::SignOnOptions,
}

impl LoginArguments {
    /// What the user gives. No error shows it, unless it is an address.
    fn text(&self) -> Result<Option<String>, Failure> {
        let Some(mut text) = self.login.clone() else { return Ok(None) };
        if text == "-" {
            text.clear();
            let read = std::io::stdin().lock().take(LONGEST_LINE).read_line(&mut text);
            read.map_err(|error| Failure::usage(format!("cannot read the login: {error}")))?;
        }
        Ok(Some(text.trim().to_owned()))
    }

    /// The context for a login. Asks before it replaces another one.
    fn context(
        &self,
        session: &Session,
        used: Option<Context>,
        cluster: ClusterId,
        name: &str,
    ) -> Result<Context, Failure> {
        // With a login to save, --context has no other meaning.
        let global = session.globals.context.as_deref().filter(|_| self.login.is_some());
        let context = location(self.save_as.as_deref().or(global), used, cluster, name)?;
        if !self.yes && !is_free(&context, cluster, name) {
            confirm(&format!(
                "The context {} has another person's login or another cluster. Replace it?",
                context.name()
            ))?;
        }
        Ok(context)
    }

    /// The login for an address, an invitation or a login.
    async fn obtain(&self, session: &Session) -> Result<Option<String>, Failure> {
        let Some(text) = self.text()?.or_else(|| session_address(session)) else { return Ok(None) };
        if let Some((ticket, request)) = AcceptInvitation::parse(&text)? {
            return self.accept(session, &ticket, request).await.map(Some);
        }
        match ClusterTicket::split(LOGIN, &text) {
            Some(Ok((_, token))) if token.parse::<Token>().is_ok() => Ok(Some(text)),
            Some(_) => Err(Failure::usage("the login is damaged; copy it again, whole")),
            None => self.sign_on.run(session, text).await.map(Some),
        }
    }

    /// An invitation works once, so this asks all questions first, and saves the login at once.
    async fn accept(
        &self,
        session: &Session,
        ticket: &ClusterTicket,
        request: AcceptInvitation,
    ) -> Result<String, Failure> {
        let context = self.context(session, None, ticket.cluster_id, &request.name)?;
        let options =
            ClientOptions { deadline: session.globals.timeout, ..ClientOptions::default() };
        let client = Client::connect(ticket, options)
            .map_err(|error| Failure::not_connected(error.to_string()))?;
        let issued = client.send(request).await;
        client.shutdown().await;
        let issued = issued.map_err(|error| match error.code {
            ErrorCode::Unauthorized => Failure { message: error.message.clone(), ..error.into() },
            _ => error.into(),
        })?;
        let login = issued.login.ok_or_else(|| Failure::other("the cluster has no logins"))?;
        context.save(login.expose()).map_err(|error| failed(&context, &error))?;
        Ok(login.expose().to_owned())
    }
}

/// Where the login in use has come from, if it is a session of single sign-on.
fn session_address(session: &Session) -> Option<String> {
    let choice = session.given().ok()?.map_or_else(|| Choice::find(None, None), Ok).ok()?;
    let token = choice.target().ok()?.token.filter(|_| session.cluster_options.token.is_none())?;
    token.claims().session().map(str::to_owned)
}

/// Ends the session of single sign-on that a new login replaces.
async fn end_replaced(old: Target, ticket: &ClusterTicket, new: &Token) {
    let is_replaced = |it: &Token| it != new && it.claims().session().is_some();
    let Some(token) =
        old.token.filter(is_replaced).filter(|_| old.ticket.cluster_id == ticket.cluster_id)
    else {
        return;
    };
    let options = ClientOptions { token: Some(token.record().clone()), ..ClientOptions::default() };
    if let Ok(client) = Client::connect(ticket, options) {
        // Most often it has ended already.
        let _ = client.send(LogOut {}).await;
        client.shutdown().await;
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
    used: Option<Context>,
    cluster: ClusterId,
    person: &str,
) -> Result<Context, Failure> {
    let is_usable = |it: &Context| it.is_saved() && it.name() != Context::MESH;
    let is_ours = |it: &Context| is_usable(it) && is_free(it, cluster, person);
    let known = used.into_iter().chain(Context::current()).chain(Context::all());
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
    let own = Credentials { ticket: arguments.obtain(session).await?, ..Credentials::default() };
    let Cluster { client, target, source, .. } = session.cluster_with(own)?;
    let identity = client.send(WhoAmI {}).await?;
    let ticket = identity.ticket.and_then(|text| text.expose().parse::<ClusterTicket>().ok());
    let (Some(ticket), Some(name), Some(token)) = (ticket, identity.holder, token_of(source))
    else {
        return Err(Failure::usage(
            "this cluster requires no tokens, so it has no logins. For git, run: aspen repo login",
        ));
    };
    let context = arguments.context(
        session,
        target.context.clone().or_else(|| Context::named(session.globals.context.as_deref()?)),
        ticket.cluster_id,
        &name,
    )?;
    client.send(LogIn { machine: net_node::host_name().chars().take(16).collect() }).await?;
    if let Ok(Some(old)) = context.read() {
        end_replaced(old, &ticket, &token).await;
    }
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
