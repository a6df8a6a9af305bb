//! The global options of a command, and its connection to the chosen cluster or mesh.
//!
//! Invariant: a command uses one cluster or mesh from start to end, even if the current context changes.

use std::cell::OnceCell;
use std::path::PathBuf;
use std::time::Duration;

use aspen_api::cluster::{ClusterMember, with_member_names};
use aspen_api::{ClusterTicket, SecretText};
use aspen_auth::{LOGIN, Token};
use aspen_client::{Choice, Client, ClientOptions, Context, Target};
use clap::{ArgAction, Args};
use net_commands::attach::{Attached, Role};
use net_commands::input::parse_time;
use net_commands::paths::{MeshOptions, Paths};
use net_commands::{Mesh, say};
use net_redex::Gate;

use crate::{Failure, Outcome, Printer, TokenFile, dates, members};

/// Maximum time for a command.
const MAX_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Time for the names of the members in an error.
const NAMING_TIMEOUT: Duration = Duration::from_secs(1);

/// The options of all commands that use a context.
#[derive(Debug, Args)]
#[command(next_help_heading = "Global options", about = None, long_about = None)]
pub struct Globals {
    /// Use this context. Default: ASPEN_TICKET, ASPEN_CONTEXT, or else the current context
    #[arg(long, global = true, value_name = "NAME")]
    pub context: Option<String>,
    /// Time limit for the command with all retries. In a mesh, the default is 10s for each answer
    #[arg(long, global = true, default_value = "30s", value_name = "TIME", value_parser = parse_timeout)]
    pub timeout: Duration,
    /// Print JSON; errors are JSON on stderr
    #[arg(long, global = true)]
    pub json: bool,
    /// Print CSV with a header (RFC 4180)
    #[arg(long, global = true, conflicts_with = "json")]
    pub csv: bool,
    /// Log to stderr, and show the ids of nodes; twice for more
    #[arg(short, long, global = true, action = ArgAction::Count, conflicts_with = "quiet")]
    pub verbose: u8,
    /// Print only errors on stderr
    #[arg(short, long, global = true)]
    pub quiet: bool,
}

/// The options that replace the login of a context.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Global options", about = None, long_about = None)]
pub struct ClusterOptions {
    /// Use this cluster in place of a context: a ticket or a login, or a file with one that only you can read
    #[arg(long, global = true)]
    pub ticket: Option<String>,
    /// Token to send with each request: its text, or a file with it that only you can read. Stands before the
    /// command, since some commands have a --token of their own
    #[arg(long, env = "ASPEN_TOKEN", hide_env_values = true)]
    pub token: Option<String>,
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    Some(parse_time(text)?).filter(|time| *time <= MAX_TIMEOUT).ok_or("at most 1h".to_owned())
}

/// Credentials that a command brings itself. They beat the global options.
#[derive(Default)]
pub struct Credentials {
    /// A ticket, or a login. A login also replaces `--token`.
    pub ticket: Option<String>,
    /// A token.
    pub token: Option<Token>,
    /// Whether the token of `repo login` is sent if there is no other.
    pub uses_saved_token: bool,
}

/// The token of a command, and the files that its credentials came from.
#[derive(Debug, Default)]
pub struct TokenSource {
    /// The token of `--token`, `ASPEN_TOKEN` or the login.
    pub token: Option<SecretText>,
    /// The file with that token, if it has one.
    pub token_file: Option<PathBuf>,
    /// The file with the ticket, if a node may have written it.
    pub ticket_file: Option<PathBuf>,
}

/// A connection to a cluster.
pub struct Cluster {
    /// The client.
    pub client: Client,
    /// The ticket, and the context that it came from.
    pub target: Target,
    /// The token.
    pub source: TokenSource,
    /// The context whose token the client sends.
    pub login: Option<Context>,
    /// The file of `repo login`, if the client sends its token.
    saved: Option<TokenFile>,
}

/// What a command runs with.
pub struct Session {
    /// The global options.
    pub globals: Globals,
    /// The options for a cluster.
    pub cluster_options: ClusterOptions,
    /// The options for a mesh.
    pub mesh_options: MeshOptions,
    /// Whether the user has typed `--timeout`.
    has_timeout: bool,
    choice: OnceCell<Choice>,
    cluster: OnceCell<Cluster>,
}

impl Session {
    /// A session that has not connected yet.
    pub fn new(
        globals: Globals,
        cluster_options: ClusterOptions,
        mesh_options: MeshOptions,
        has_timeout: bool,
    ) -> Self {
        Self {
            globals,
            cluster_options,
            mesh_options,
            has_timeout,
            choice: OnceCell::new(),
            cluster: OnceCell::new(),
        }
    }

    /// Prints as the global options say.
    pub fn printer(&self) -> Printer {
        let Globals { json, csv, quiet, verbose, .. } = self.globals;
        Printer::new(json).csv(csv).quiet(quiet).verbose(verbose > 0)
    }

    /// What the options or the environment choose; `None` if the current context decides.
    pub fn given(&self) -> Result<Option<Choice>, Failure> {
        let ticket = self.cluster_options.ticket.as_deref();
        let context = self.globals.context.as_deref();
        if ticket.is_some() && context.is_some() {
            return Err(Failure::usage("give --context or --ticket, not both"));
        }
        Choice::given(ticket, context)
    }

    fn choice(&self) -> Result<&Choice, Failure> {
        if let Some(choice) = self.choice.get() {
            return Ok(choice);
        }
        let choice = self.given()?.map_or_else(|| Choice::find(None, None), Ok)?;
        if let Choice::Context(context) = &choice {
            net_commands::input::CONTEXT.get_or_init(|| context.name().to_owned());
        }
        Ok(self.choice.get_or_init(|| choice))
    }

    /// The client of the chosen cluster.
    pub fn client(&self) -> Result<&Client, Failure> {
        Ok(&self.cluster()?.client)
    }

    /// The client, for a command that shows when keys, locks or items expire.
    pub async fn client_with_dates(&self) -> Result<&Client, Failure> {
        dates::read_clocks(self.client()?).await?;
        self.client()
    }

    /// The connection to the chosen cluster.
    pub fn cluster(&self) -> Result<&Cluster, Failure> {
        self.cluster_with(Credentials::default())
    }

    /// The connection, if the command has made one.
    pub fn connected(&self) -> Option<&Cluster> {
        self.cluster.get()
    }

    /// Connects with credentials of the command, unless the session is connected.
    pub fn cluster_with(&self, own: Credentials) -> Result<&Cluster, Failure> {
        if let Some(cluster) = self.cluster.get() {
            return Ok(cluster);
        }
        let is_login =
            own.ticket.as_ref().is_some_and(|text| ClusterTicket::split(LOGIN, text).is_some());
        let typed = self.cluster_options.token.as_deref().map(str::trim);
        let typed = typed.filter(|given| !given.is_empty() && !is_login);
        let token = typed.map(aspen_client::token_from).transpose();
        let token =
            own.token.or(token.map_err(|error| Failure::usage(format!("--token: {error}")))?);
        let choice = match own.ticket {
            Some(given) => Choice::Ticket { given, source: "the ticket" },
            None => self.choice()?.clone(),
        };
        let target = choice.target()?;
        let login = target.context.clone().filter(|_| token.is_none() && target.token.is_some());
        let token = token.or(target.token.clone());
        let context_file = target.context.as_ref().map(|context| context.file().to_owned());
        let source = TokenSource {
            token: token.as_ref().map(Token::to_text),
            token_file: typed.map(PathBuf::from).or(context_file),
            ticket_file: choice.ticket_file(),
        };
        let file = TokenFile::of(&target.ticket.cluster_id)
            .filter(|_| token.is_none() && own.uses_saved_token);
        let saved_token = file.as_ref().map(TokenFile::read).transpose()?.flatten();
        let saved = file.filter(|_| saved_token.is_some());
        let token = token.or(saved_token).map(|token| token.record().clone());
        let options =
            ClientOptions { deadline: self.globals.timeout, token, ..ClientOptions::default() };
        let client = Client::connect(&target.ticket, options)
            .map_err(|error| Failure::not_connected(error.to_string()))?;
        client.follow_ticket(&target.ticket, move || Some(choice.target().ok()?.ticket));
        Ok(self.cluster.get_or_init(|| Cluster { client, target, source, login, saved }))
    }

    /// The settings of the chosen mesh; `None` if a cluster is chosen. Fails if a cluster is chosen and the
    /// user has typed options for a mesh. `--node` is allowed if it `names_member`.
    pub fn mesh(&self, names_member: bool) -> Result<Option<Paths>, Failure> {
        let node = self.mesh_options.node.clone().filter(|_| !names_member);
        let is_for_mesh =
            MeshOptions { node, ..self.mesh_options.clone() } != MeshOptions::default();
        let hint = "--node, --identity, --member, --config-dir and --secret-file are for a mesh, but no mesh is \
                    chosen. Add --context mesh, or run `aspen context use mesh`";
        match self.choice() {
            Ok(Choice::Context(context)) if context.mesh_options().is_some() => {
                self.paths(context).map(Some)
            }
            _ if is_for_mesh => self.given().and(Err(Failure::usage(hint))),
            choice => choice.map(|_| None),
        }
    }

    /// The settings of a mesh: the typed options, and those that the context has saved.
    pub fn paths(&self, context: &Context) -> Result<Paths, Failure> {
        let name = context.name();
        let saved = context.mesh_options().ok_or_else(|| {
            Failure::usage(format!("this needs a mesh, but the context {name} is a cluster"))
        })?;
        if self
            .cluster_options
            .token
            .as_ref()
            .is_some_and(|it| std::env::var("ASPEN_TOKEN").as_ref() != Ok(it))
        {
            return Err(Failure::usage(format!(
                "--token is for a cluster, but the context {name} is a mesh"
            )));
        }
        let saved = serde_json::from_str(&saved)
            .map_err(|error| Failure::usage(format!("{}: {error}", context.file().display())))?;
        let timeout = self.has_timeout.then_some(self.globals.timeout);
        let paths = Paths::find(self.mesh_options.clone().over(saved), timeout)?;
        for file in paths.exposed() {
            let file = file.display();
            self.printer()
                .note(&format!("warning: other users can read {file}. Run: chmod 600 {file}"));
        }
        Ok(paths)
    }

    /// Runs `work` in a mesh. It prints its results itself.
    pub async fn in_mesh(
        &self,
        paths: &Paths,
        role: Role,
        work: impl AsyncFnOnce(&Mesh, &Printer) -> Result<(), Failure>,
    ) -> Result<Outcome, Failure> {
        let work = async |attached: &Attached| work(&attached.mesh, &attached.printer).await;
        Attached::run(paths, role, &self.printer(), work).await.map(|()| Outcome::written())
    }

    /// The mesh of the cluster, through a member that has given the client access. Nodes have the names of the
    /// members.
    #[net_task::boxed(?Send)]
    pub async fn through(&self, gate: Gate) -> Result<(Mesh, Printer), Failure> {
        let client = self.client()?;
        let mut mesh = Mesh::new(client.node().clone(), gate, None);
        mesh.timeout = self.globals.timeout;
        mesh.work_time = Some(self.globals.timeout);
        let told = members::servers_and_agents(client).await?;
        let numbers = |member: &ClusterMember| {
            let number = member.node_id;
            [number.to_string(), format!("node-{number}")].map(|word| (word, member.addr.clone()))
        };
        let name = |member: &ClusterMember| (told.name(member.node_id), member.addr.clone());
        let all = &told.state.nodes;
        mesh.names = all.iter().flat_map(numbers).chain(all.iter().map(name)).collect();
        Ok((mesh, self.printer().names(members::names(&told))))
    }

    /// Closes the connection. A failure gets the names of members, and says where its token came from.
    #[net_task::boxed(?Send)]
    pub async fn close(&self, mut result: Result<Outcome, Failure>) -> Result<Outcome, Failure> {
        let Some(Cluster { client, login, saved, .. }) = self.cluster.get() else { return result };
        if let Err(failure) = &mut result
            && names_node(&failure.message)
            && let Ok(Ok(told)) =
                tokio::time::timeout(NAMING_TIMEOUT, members::servers_and_agents(client)).await
        {
            let message = with_member_names(&failure.message, &told.machines);
            failure.message = members::names(&told).apply(&message);
        }
        client.shutdown().await;
        result.map(Outcome::of_named).map_err(|failure| match (saved, login) {
            (Some(file), _) => file.explain(failure),
            (None, Some(context)) => explain(context, failure),
            (None, None) => failure,
        })
    }
}

/// Whether a text has the id of a node, or the number of a member.
fn names_node(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_hexdigit()).any(|word| word.len() == 16)
        || text.split("node ").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
}

/// Names the context in a refusal, since the user did not type the token.
fn explain(context: &Context, failure: Failure) -> Failure {
    if failure.code != "UNAUTHORIZED" {
        return failure;
    }
    let why = failure.message.trim_end_matches("; pass a token with --token or ASPEN_TOKEN");
    let name = context.name();
    let token = context.read().ok().flatten().and_then(|target| target.token);
    let message = match token.as_ref().and_then(|token| token.claims().session()) {
        Some(address) => {
            format!("your session in the context {name} has ended. Run: aspen login {address}")
        }
        None => format!(
            "{why}. It is the token of your context {name}. Ask an administrator for a new login"
        ),
    };
    Failure { message, ..failure }
}

/// Makes the context of a node that has just started the current one. Returns a line that tells the user, or
/// `None` after a warning.
pub fn select_context(name: &str) -> Option<String> {
    let before = Context::current().filter(|before| before.name() != name);
    if let Err(error) = Context::named(name)?.select() {
        say(&format!(
            "warning: cannot make {name} the current context: {error}. Pass --context {name} to commands"
        ));
        return None;
    }
    let back = before.map(|it| format!(". To go back, run: aspen context use {}", it.name()));
    Some(format!("the current context is now {name}{}", back.unwrap_or_default()))
}
