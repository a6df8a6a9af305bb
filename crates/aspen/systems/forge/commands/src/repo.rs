//! The `aspen repo` command: git and Pijul repositories, and the tokens of the people who use them.

pub mod login;
pub(super) mod remote;

use std::time::Duration;

use aspen_api::{ClusterTicket, NamedRight, Scope};
use aspen_auth::{Capability, Token};
use aspen_client::Client;
use aspen_command::members::addresses;
use aspen_command::show::shown_time;
use aspen_command::values::parse_life;
use aspen_command::{Columns, Failure, Outcome, TokenSource, columns, taken};
use aspen_forge::requests::{
    ClearRepo, ConfigureRepo, CreatePijulPassword, CreateRepo, GetRepo, ListRepos, NewSettings,
    RemoveRepo, RepoDetails,
};
use aspen_forge::{Branch, Repo, RepoName, Role, SecretsFor, TagPattern};
use aspen_identity::IssueToken;
use clap::{Args, Subcommand};
use net_commands::input::confirm;
use net_console::size;
use serde_json::json;

use super::forge::repo_or_origin;

const REPO: Columns<Repo> = columns!(|it| {
    name: it.name.as_str(),
    size_bytes: it.bytes,
    pushed_ms: it.pushed_ms,
    description: it.settings.description;
    default_branch: it.settings.default_branch.as_str(),
    protected: Vec::from_iter(it.settings.protected.iter().map(Branch::as_str)),
    required_approvals: it.settings.required_approvals,
    protected_tags: Vec::from_iter(it.settings.protected_tags.iter().map(TagPattern::as_str)),
    requires_run: it.settings.requires_run,
    secrets: it.settings.secrets.name(),
    open_issue_count: it.open_issues,
    open_patch_count: it.open_patches,
    created_ms: it.created_ms,
    id: it.id.to_string(),
});

#[derive(Debug, Subcommand)]
pub(crate) enum RepoCommand {
    /// Create an empty repository, and print its URL.
    #[command(after_help = "\
Examples:
  aspen repo create team/app
  aspen repo create team/notes --pijul
  git remote add origin $(aspen repo create team/app --protect main --approvals 1)")]
    Create {
        /// The repository, as TEAM/NAME.
        name: RepoName,
        /// Create it for Pijul instead of git. Every member needs the program pijul.
        #[arg(long)]
        pijul: bool,
        #[command(flatten)]
        settings: Settings,
    },
    /// List the repositories that you may read.
    #[command(after_help = "Examples:\n  aspen repo ls\n  aspen --json repo ls team/")]
    Ls {
        /// Only names that start with this text.
        prefix: Option<String>,
    },
    /// Show a repository with its settings and its URL.
    #[command(after_help = "Example:\n  aspen repo show team/app")]
    Show {
        /// The repository [default: that of the clone in the current folder]
        #[arg(env = "ASPEN_REPO")]
        name: Option<RepoName>,
    },
    /// Print the address of a Pijul repository, with a password that stands for your token.
    #[command(after_help = "\
Example:
  pijul clone $(aspen repo pijul-url team/notes)

The password works at every member, only for this repository, and until the token expires or is revoked.")]
    PijulUrl {
        /// The repository.
        name: RepoName,
    },
    /// Change the settings of a repository.
    #[command(after_help = "\
Examples:
  aspen repo set team/app --protect main --protect release --approvals 1
  aspen repo set team/app --protect main --protect-tags 'v*' --require-run
  aspen repo set team/app --unprotect release --require-run=false --description 'The shop'")]
    Set {
        /// The repository [default: that of the clone in the current folder]
        #[arg(env = "ASPEN_REPO")]
        name: Option<RepoName>,
        #[command(flatten)]
        settings: Settings,
        /// Allow pushes to a protected branch again. Repeat it for more.
        #[arg(long, value_name = "BRANCH")]
        unprotect: Vec<Branch>,
        /// Remove a pattern of --protect-tags. Repeat it for more.
        #[arg(long, value_name = "PATTERN")]
        unprotect_tags: Vec<TagPattern>,
    },
    /// Remove a repository with its issues, patches and pipelines.
    #[command(after_help = "Example:\n  aspen repo rm team/app --yes")]
    Rm {
        /// The repository.
        name: RepoName,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Remove all commits, branches and tags of a repository. Its issues, patches and settings stay.
    #[command(after_help = "\
Example, to replace the history, or to refill a repository after a restore:
  aspen repo clear team/app --yes
  git push -o ci=skip origin --all && git push -o ci=skip origin --tags")]
    Clear {
        /// The repository.
        name: RepoName,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Create a token for a person, and print it. Needs the capability `admin` if the cluster requires tokens.
    #[command(after_help = "\
Examples:
  aspen repo token alice --repo team/ --pipelines
  aspen repo token deploy --repo team/app --role read --expires-in 30d

The person saves the token with \"aspen repo login --with-token\", or gives it to git as the password.
The cluster cannot show the token again.")]
    Token(TokenArguments),
    /// Save a token, and tell git to use it for this cluster.
    #[command(after_help = "\
Examples:
  aspen repo login                                get a token for all repositories, valid for a year
  aspen --token admin.token repo login            the same, if the cluster requires tokens
  aspen repo login --with-token < alice.token     save a token of \"aspen repo token\"
  aspen repo login --url https://git.example.com  if git reaches the cluster by a name

The commands repo and ci use the saved token, unless you pass --token.")]
    Login(login::LoginArguments),
    /// Remove the saved token, and the git settings of "repo login".
    #[command(after_help = "Example:\n  aspen repo logout")]
    Logout,
    /// Connect git with a repository through the mesh. Git runs this for aspen:// addresses.
    #[command(hide = true)]
    #[command(after_help = "Example:\n  aspen repo login && git clone aspen:///team/app")]
    RemoteHelper {
        /// The name of the remote.
        remote: String,
        /// aspen://TICKET/TEAM/NAME
        address: remote::Address,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Settings {
    /// One line about the repository.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// The branch that clones check out and patches go to. A new repository has main.
    #[arg(long, value_name = "BRANCH")]
    default_branch: Option<Branch>,
    /// Let only merges change a branch. "release" also protects release/1.0. Repeat it for more.
    #[arg(long, value_name = "BRANCH")]
    protect: Vec<Branch>,
    /// Approvals of other people that a merge into a protected branch needs.
    #[arg(long, value_name = "NUMBER")]
    approvals: Option<u8>,
    /// Let only administrators create these tags, which then never change. * is any text. Repeat it for more.
    #[arg(long, value_name = "PATTERN")]
    protect_tags: Vec<TagPattern>,
    /// Merge a patch into a protected branch only after its run has succeeded.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    require_run: Option<bool>,
    /// The runs that get secrets and trusted pools. protected: those of protected branches and tags, as in a
    /// new repository. approved: also those of approved patches. all: every run. none: no run.
    #[arg(long, value_name = "RUNS", value_parser = parse_secrets)]
    secrets: Option<SecretsFor>,
}

#[derive(Debug, Args)]
pub(crate) struct TokenArguments {
    /// The name of the person, which pushes and reviews show.
    name: String,
    /// A repository such as team/app, or a team such as team/. Repeat it for more [default: all]
    #[arg(long = "repo", value_name = "SCOPE", value_parser = parse_scope)]
    scopes: Vec<String>,
    /// read: clone. write: also push, comment, approve and merge. admin: also create, configure and remove.
    #[arg(long, default_value = "write", value_parser = parse_role)]
    role: Role,
    /// Let the person's pushes and approvals start pipelines, which run commands on your workers.
    #[arg(long)]
    pipelines: bool,
    /// Time until it expires, like 12h or 30d.
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = parse_life)]
    expires_in: Duration,
}

fn parse_role(text: &str) -> Result<Role, &'static str> {
    Role::ALL.iter().copied().find(|role| role.name() == text).ok_or("write read, write or admin")
}

fn parse_secrets(text: &str) -> Result<SecretsFor, &'static str> {
    let found = SecretsFor::ALL.iter().copied().find(|runs| runs.name() == text);
    found.ok_or("write protected, approved, all or none")
}

fn parse_scope(text: &str) -> Result<String, &'static str> {
    let example = if text.ends_with('/') { format!("{text}a") } else { text.to_owned() };
    let advice = "write a repository such as team/app, or a team such as team/";
    example.parse::<RepoName>().map(|_| text.to_owned()).map_err(|_| advice)
}

impl RepoCommand {
    /// Commands that manage tokens need an administrator, and do not send the saved token.
    pub(crate) fn uses_saved_token(&self) -> bool {
        !matches!(self, Self::Token(_) | Self::Login(_) | Self::Logout)
    }

    /// The ticket in an `aspen://` address.
    pub(crate) fn ticket(&self) -> Option<String> {
        match self {
            Self::RemoteHelper { address, .. } => address.ticket.clone(),
            _ => None,
        }
    }

    /// The token on standard input, if the command says that one is there.
    pub(crate) fn piped_token(&self) -> Result<Option<Token>, Failure> {
        match self {
            Self::Login(arguments) => arguments.piped_token(),
            _ => Ok(None),
        }
    }
}

impl From<Settings> for NewSettings {
    fn from(settings: Settings) -> Self {
        Self {
            description: settings.description,
            default_branch: settings.default_branch,
            protect: settings.protect,
            required_approvals: settings.approvals,
            protect_tags: settings.protect_tags,
            requires_run: settings.require_run,
            secrets: settings.secrets,
            ..Self::default()
        }
    }
}

impl TokenArguments {
    fn request(self) -> IssueToken {
        let Self { name, scopes, role, pipelines, expires_in } = self;
        let scopes = if scopes.is_empty() { vec![String::new()] } else { scopes };
        let roles =
            scopes.into_iter().map(|prefix| NamedRight { scope: Scope::Repos, role, prefix });
        let rights = roles.chain(pipelines.then(|| NamedRight::whole(Scope::Pipelines)));
        let capabilities = rights.map(Capability::from).collect();
        IssueToken { holder: name, capabilities, ttl_seconds: expires_in.as_secs() }
    }
}

pub(super) async fn run(
    client: &Client,
    ticket: &ClusterTicket,
    token: &TokenSource,
    command: RepoCommand,
) -> Result<Outcome, Failure> {
    match command {
        RepoCommand::Create { name, pijul, settings } => {
            create(client, CreateRepo { name, settings: settings.into(), is_pijul: pijul }).await
        }
        RepoCommand::Ls { prefix } => list(client, prefix.unwrap_or_default()).await,
        RepoCommand::Show { name } => {
            let repo = client.send(GetRepo { name: repo_or_origin(name)? }).await?;
            Ok(details(&repo, &addresses(client).await?))
        }
        RepoCommand::PijulUrl { name } => pijul_url(client, name).await,
        RepoCommand::Set { name, settings, unprotect, unprotect_tags } => {
            let settings = NewSettings { unprotect, unprotect_tags, ..settings.into() };
            if settings == NewSettings::default() {
                return Err(Failure::usage("name a setting to change, such as --protect main"));
            }
            let repo = client.send(ConfigureRepo { name: repo_or_origin(name)?, settings }).await?;
            let note = warning(&repo);
            Ok(Outcome { note, ..details(&client.send(GetRepo { name: repo.name }).await?, &[]) })
        }
        RepoCommand::Rm { name, yes } => {
            if !yes {
                let bytes = size(client.send(GetRepo { name: name.clone() }).await?.repo.bytes);
                confirm(&format!(
                    "Remove {name} ({bytes}) with its issues, patches and pipelines?"
                ))?;
            }
            let repo = client.send(RemoveRepo { name }).await?;
            Ok(Outcome::new(json!({ "name": repo.name.as_str(), "was_deleted": true }), "removed"))
        }
        RepoCommand::Clear { name, yes } => {
            if !yes {
                let bytes = size(client.send(GetRepo { name: name.clone() }).await?.repo.bytes);
                confirm(&format!("Remove all commits, branches and tags of {name} ({bytes})?"))?;
            }
            client.send(ClearRepo { name: name.clone() }).await?;
            Ok(details(&client.send(GetRepo { name }).await?, &[]))
        }
        RepoCommand::Token(arguments) => issue(client, arguments.request()).await,
        RepoCommand::Login(arguments) => login::login(client, ticket, token, arguments).await,
        RepoCommand::Logout => login::logout(ticket),
        RepoCommand::RemoteHelper { address, .. } => remote::run(client, address.repo).await,
    }
}

/// A remark about settings that do less than they seem to.
fn warning(Repo { settings, name, .. }: &Repo) -> Option<String> {
    let has_rules = settings.required_approvals > 0 || settings.requires_run;
    (has_rules && settings.protected.is_empty()).then(|| {
        let branch = &settings.default_branch;
        format!("only protected branches need approvals and runs. Run: aspen repo set {name} --protect {branch}")
    })
}

async fn create(client: &Client, request: CreateRepo) -> Result<Outcome, Failure> {
    // The addresses come first, so that a failure leaves no repository behind.
    let addresses = addresses(client).await?;
    let is_pijul = request.is_pijul;
    let repo = client.send(request).await.map_err(taken)?;
    let name = &repo.name;
    let address = addresses.first().map_or("", String::as_str);
    let url = name.clone_url(address, is_pijul);
    let steps = if is_pijul {
        format!(
            "created {name}. Next steps:\n  aspen repo login    once on each machine\n  \
             pijul clone $(aspen repo pijul-url {name})\nor, in a repository that you have:\n  \
             pijul push $(aspen repo pijul-url {name})"
        )
    } else {
        format!(
            "created {name}. Next steps:\n  aspen repo login    once on each machine\n  git clone {url}\n\
             or, in a repository that you have:\n  git remote add aspen {url}\n  \
             git push aspen --all && git push aspen --tags"
        )
    };
    let notes: Vec<_> = [steps].into_iter().chain(warning(&repo)).collect();
    let repo =
        RepoDetails { repo, is_pijul, channels: Vec::new(), maintainer: None, mirror_of: None };
    Ok(Outcome::new(details(&repo, &addresses).json, url).with_note(notes.join("\n")))
}

async fn pijul_url(client: &Client, name: RepoName) -> Result<Outcome, Failure> {
    let password = client.send(CreatePijulPassword { repo: name.clone() }).await?;
    let start = format!("://{}@", password.credentials.expose());
    let url = |address: &String| name.clone_url(&address.replacen("://", &start, 1), true);
    let urls: Vec<_> = addresses(client).await?.iter().map(url).collect();
    let none = || Failure::other("no member has an HTTP port. Start one with --http-port");
    let first = urls.first().ok_or_else(none)?;
    Ok(Outcome::new(json!({ "url": first, "urls": urls }), first.clone()))
}

async fn list(client: &Client, prefix: String) -> Result<Outcome, Failure> {
    let mut pages = client.pages(ListRepos { prefix, after: None });
    let mut repos = Vec::new();
    while let Some(page) = pages.next().await {
        repos.extend(page?.repos);
    }
    Ok(Outcome::list(&REPO, repos, "no repositories"))
}

async fn issue(client: &Client, request: IssueToken) -> Result<Outcome, Failure> {
    let rights: Vec<_> = request.capabilities.iter().map(ToString::to_string).collect();
    let name = request.holder.clone();
    let issued = client.send(request).await?;
    let token = issued.token.expose();
    let expires_ms = issued.listed.expires_ms;
    let json =
        json!({ "token": token, "name": name, "capabilities": rights, "expires_ms": expires_ms });
    Ok(Outcome::new(json, token).with_note(format!(
        "the token of {name} allows \"{}\" until {}. {name} saves it with: aspen repo login --with-token",
        rights.join(" "),
        shown_time(expires_ms)
    )))
}

fn details(
    RepoDetails { repo, is_pijul, channels, maintainer, mirror_of }: &RepoDetails,
    addresses: &[String],
) -> Outcome {
    let name = &repo.name;
    let urls: Vec<_> = addresses.iter().map(|address| name.clone_url(address, *is_pijul)).collect();
    let mut outcome = Outcome::record(&REPO, repo);
    if let Some(maintainer) = maintainer {
        outcome = outcome.with("maintainer", maintainer.as_str());
    }
    let mut hidden = Vec::from_iter(repo.settings.description.is_empty().then_some("description"));
    let mut lines = Vec::new();
    if let Some(source) = mirror_of {
        lines.push(format!("mirror    of the cluster {source}, read-only"));
        outcome = outcome.with("mirror_of", source);
    }
    if *is_pijul {
        let channels: Vec<_> = channels.iter().map(Branch::as_str).collect();
        hidden.extend(["default_branch", "required_approvals", "requires_run", "secrets"]);
        hidden.push("open_patch_count");
        lines.push(format!("channels  {}", channels.join(" ")));
        lines.push(format!("clone     $(aspen repo pijul-url {name})"));
        outcome = outcome.with("channels", channels);
    } else {
        lines.extend(urls.first().map(|url| format!("clone     {url}")));
    }
    if let Some(address) = addresses.first() {
        lines.push(format!("browse    {address}/repos/{name}"));
        outcome = outcome.with("url", urls.first()).with("urls", &urls);
    }
    let kind = if *is_pijul { "pijul" } else { "git" };
    outcome.with_sections(&hidden, [lines.join("\n")]).with("kind", kind)
}
