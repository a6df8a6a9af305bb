//! Contexts: the clusters and meshes that a user works with, and the rule that chooses one of them.
//!
//! `contexts/NAME` in the user's config folder has a login, or the options of a mesh as a JSON object. The file
//! `context` has the name of the current one. Three contexts need no such file: `dev` is the cluster of `aspen
//! dev`, `local` the installed node of this machine, and `mesh` the mesh of this machine.
//!
//! Invariant: the choice never depends on what is running. If the chosen cluster is down, commands fail.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use aspen_api::ClusterTicket;
use aspen_auth::{LOGIN, Token};
use net_crypto::write_private;
use net_types::{Exit, Failure};

use crate::dev_ticket::{is_missing, read_node_ticket, service_ticket_path};
use crate::{TicketFileError, dev_ticket_path, read_ticket_file, ticket_from, token_from};

/// The folder for this user's settings: `$XDG_CONFIG_HOME/aspen`, or `~/.config/aspen`.
pub fn config_folder() -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
    let config = folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")))?;
    Some(config.join("aspen"))
}

/// A cluster, and the token that came with it.
#[derive(Clone, Debug)]
pub struct Target {
    /// How to reach it.
    pub ticket: ClusterTicket,
    /// The token of a login.
    pub token: Option<Token>,
    /// The context that names the cluster.
    pub context: Option<Context>,
}

impl Target {
    /// The cluster that the user has chosen in the environment, or that of the current context.
    pub fn current() -> Result<Self, Failure> {
        Choice::find(None, None)?.target()
    }
}

/// The cluster or mesh that a program is to use.
#[derive(Clone, Debug)]
pub enum Choice {
    /// A ticket, a login, or a file with one of them.
    Ticket {
        /// The text, or the name of the file.
        given: String,
        /// The option or variable that gave it, for messages.
        source: &'static str,
    },
    /// A context.
    Context(Context),
}

impl Choice {
    /// Takes the first of: `ticket`, `context`, `ASPEN_TICKET`, `ASPEN_LOGIN`, `ASPEN_CONTEXT`, and the current
    /// context. A blank text is an error.
    pub fn find(ticket: Option<&str>, context: Option<&str>) -> Result<Self, Failure> {
        Self::given(ticket, context)?.or_else(|| Context::current().map(Self::Context)).ok_or_else(|| {
            Failure::not_connected(
                "no cluster is chosen. Start one with `aspen dev`, log in with `aspen login`, or choose one with \
                 `aspen context use NAME`, --ticket or ASPEN_TICKET",
            )
        })
    }

    /// As [`Choice::find`], without the current context.
    pub fn given(ticket: Option<&str>, context: Option<&str>) -> Result<Option<Self>, Failure> {
        let variable = |name| std::env::var(name).ok();
        let sources = [
            (ticket.map(str::to_owned), "--ticket", true),
            (context.map(str::to_owned), "--context", false),
            (variable("ASPEN_TICKET"), "ASPEN_TICKET", true),
            (variable("ASPEN_LOGIN"), "ASPEN_LOGIN", true),
            (variable("ASPEN_CONTEXT"), "ASPEN_CONTEXT", false),
        ];
        let first = sources
            .into_iter()
            .find_map(|(given, source, is_ticket)| Some((given?, source, is_ticket)));
        let Some((given, source, is_ticket)) = first else { return Ok(None) };
        // A script's variable was not set, and the current context may be production.
        if given.trim().is_empty() {
            return Err(Failure::usage(format!(
                "{source} is empty. Give it a value, or leave it out"
            )));
        }
        if is_ticket {
            return Ok(Some(Self::Ticket { given, source }));
        }
        let context = Context::existing(&given).map_err(|it| Failure::usage(it.message))?;
        Ok(Some(Self::Context(context)))
    }

    /// The file with the ticket, if a node may have written it.
    pub fn ticket_file(&self) -> Option<PathBuf> {
        match self {
            // It may be the ticket itself.
            Self::Ticket { given, .. } => {
                Some(PathBuf::from(given.trim())).filter(|it| it.is_file())
            }
            Self::Context(context) => (!context.is_saved()).then(|| context.file().to_owned()),
        }
    }

    /// Reads the ticket and the token. Call it again to see changes of their file.
    pub fn target(&self) -> Result<Target, Failure> {
        match self {
            Self::Ticket { given, source } => {
                let ticket = ticket_from(given).map_err(|error| unusable(&error, source))?;
                let token = ticket.is_guest().then(|| token_from(given).ok()).flatten();
                Ok(Target { ticket, token, context: None })
            }
            Self::Context(context) if context.mesh_options().is_some() => Err(Failure::new(
                Exit::Unavailable,
                format!(
                    "this needs a cluster, but the context {} is a mesh. Choose a cluster with `aspen context use NAME`",
                    context.name
                ),
            )),
            Self::Context(context) => {
                let target = context.read().map_err(|error| unusable(&error, "the context"))?;
                target.ok_or_else(|| context.offline())
            }
        }
    }
}

fn unusable(error: &TicketFileError, option: &str) -> Failure {
    match error {
        TicketFileError::Text(_) | TicketFileError::Neither { .. } => {
            Failure::usage(format!("{option}: {error}"))
        }
        TicketFileError::NotInGroup { .. } => {
            Failure { exit: Exit::Denied, code: "FORBIDDEN", message: error.to_string() }
        }
        TicketFileError::Io { .. }
        | TicketFileError::Unsafe { .. }
        | TicketFileError::Malformed { .. } => {
            Failure { exit: Exit::Usage, code: "BAD_TICKET_FILE", message: error.to_string() }
        }
    }
}

/// A name for a cluster or a mesh. Its file need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Context {
    name: String,
    file: PathBuf,
}

impl Context {
    /// The name of the cluster of `aspen dev`.
    pub const DEV: &str = "dev";
    /// The name of the cluster of this machine's installed node.
    pub const LOCAL: &str = "local";
    /// The name of this machine's mesh.
    pub const MESH: &str = "mesh";

    /// `None` if the user has no config folder, or the name has other characters than letters, digits, `-` and
    /// `_`.
    pub fn named(name: &str) -> Option<Self> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
        let is_name = (1..=64).contains(&name.len()) && name.chars().all(is_plain);
        let saved = || Some(config_folder().filter(|_| is_name)?.join("contexts").join(name));
        let file = match name {
            Self::DEV => dev_ticket_path(),
            Self::LOCAL => service_ticket_path(),
            Self::MESH => saved().unwrap_or_default(),
            _ => saved()?,
        };
        Some(Self { name: name.to_owned(), file })
    }

    /// The context with this name, if it is saved or built in.
    pub fn existing(name: &str) -> Result<Self, Failure> {
        let exists = |it: &Self| !it.is_saved() || name == Self::MESH || it.file.exists();
        Self::named(name).filter(exists).ok_or_else(|| {
            Failure::not_found(format!(
                "no context is called {name:?}. List them with `aspen context ls`"
            ))
        })
    }

    /// The context that was chosen last. Before the user's first choice, it is `local` on a machine with an
    /// installed node.
    pub fn current() -> Option<Self> {
        match config_folder().and_then(|folder| fs::read_to_string(folder.join("context")).ok()) {
            Some(name) => Self::named(name.trim()),
            None => Self::named(Self::LOCAL).filter(|local| !is_missing(&local.file)),
        }
    }

    /// The saved contexts, the running clusters of this machine, and the current context, by name.
    pub fn all() -> Vec<Self> {
        let entries = config_folder().and_then(|folder| fs::read_dir(folder.join("contexts")).ok());
        let named =
            |entry: io::Result<fs::DirEntry>| Self::named(entry.ok()?.file_name().to_str()?);
        let mut all: Vec<_> = entries.into_iter().flatten().filter_map(named).collect();
        let built_in = [Self::DEV, Self::LOCAL].into_iter().filter_map(Self::named);
        all.extend(built_in.filter(|it| !is_missing(&it.file)));
        all.extend(Self::current().filter(|it| Self::existing(&it.name).is_ok()));
        all.sort();
        all.dedup();
        all
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The file with its login, its ticket or its options.
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// Whether its file is the user's. A node writes the files of `dev` and `local`.
    pub fn is_saved(&self) -> bool {
        ![Self::DEV, Self::LOCAL].contains(&self.name())
    }

    /// The options as a JSON object, if the context is a mesh.
    pub fn mesh_options(&self) -> Option<String> {
        match self.is_saved().then(|| fs::read_to_string(&self.file))? {
            Ok(text) => Some(text).filter(|text| text.starts_with('{')),
            Err(_) => (self.name == Self::MESH).then(|| "{}".to_owned()),
        }
    }

    /// Its cluster; `None` if it has no file.
    pub fn read(&self) -> Result<Option<Target>, TicketFileError> {
        let ticket = if self.is_saved() {
            read_ticket_file(&self.file)
        } else {
            read_node_ticket(&self.file)
        };
        let Some(ticket) = ticket? else { return Ok(None) };
        let token = token_from(&self.file.to_string_lossy()).ok();
        Ok(Some(Target { ticket, token, context: Some(self.clone()) }))
    }

    /// Why the context has no cluster.
    fn offline(&self) -> Failure {
        let why = match self.name() {
            Self::DEV => "no development cluster runs. Start one with `aspen dev`",
            Self::LOCAL => {
                "the node of this machine does not run. Start it with `sudo systemctl start aspen`"
            }
            _ => "it was removed. Log in with `aspen login`",
        };
        Failure::not_connected(format!(
            "cannot use the context {}: {why}, or choose another with `aspen context use NAME`",
            self.name
        ))
    }

    /// Saves a login.
    pub fn write(&self, ticket: &ClusterTicket, token: &Token) -> io::Result<()> {
        self.save(ticket.with_credential(LOGIN, token.to_text().expose()).expose())
    }

    /// Saves a ticket, a login or the options of a mesh, in a file that only this user can read.
    pub fn save(&self, text: &str) -> io::Result<()> {
        if !self.is_saved() {
            return Err(io::Error::other(format!("the name {} is reserved", self.name)));
        }
        write_with_folder(&self.file, text)
    }

    /// Makes it the current context.
    pub fn select(&self) -> io::Result<()> {
        let folder = config_folder().ok_or_else(|| io::Error::other("HOME is not set"))?;
        write_with_folder(&folder.join("context"), &self.name)
    }
}

pub(crate) fn write_with_folder(file: &Path, line: &str) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(file.with_file_name(""))?;
    write_private(file, &format!("{line}\n"))
}
