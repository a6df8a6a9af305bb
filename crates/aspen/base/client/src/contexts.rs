//! The clusters that a user has logged in to, and which cluster a program uses if it is told of none.
//!
//! `contexts/NAME` in the user's config folder has a login, and `context` the name of the current one.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use aspen_api::ClusterTicket;
use aspen_auth::{LOGIN, Token};
use net_crypto::write_private;
use net_types::{Exit, Failure};

use crate::{TicketFileError, read_local_ticket, read_ticket_file, ticket_from, token_from};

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
    /// The context that has the login.
    pub context: Option<Context>,
}

impl Target {
    /// The cluster of `ticket`, which is a ticket, a login, or a file with one of them. Else that of the named
    /// context. Else the cluster that runs on this machine, or that of the current context. A context is
    /// preferred for its own cluster, since it has a token.
    pub fn find(
        ticket: Option<&str>,
        context: Option<&str>,
    ) -> Result<Option<Self>, TicketFileError> {
        let given = |text: &&str| !text.trim().is_empty();
        if let Some(given) = ticket.filter(given) {
            let ticket = ticket_from(given)?;
            let token = ticket.is_guest().then(|| token_from(given).ok()).flatten();
            return Ok(Some(Self { ticket, token, context: None }));
        }
        if let Some(name) = context.filter(given) {
            let found = Context::named(name).map(|context| context.read()).transpose()?.flatten();
            return found
                .map(Some)
                .ok_or_else(|| TicketFileError::NoContext { name: name.to_owned() });
        }
        let current = || Context::current().map(|it| it.read()).transpose().map(Option::flatten);
        match read_local_ticket() {
            Ok(Some(ticket)) => {
                let all = Context::current().into_iter().chain(Context::all());
                let mut logins = all.filter_map(|context| context.read().ok().flatten());
                let login = logins.find(|login| login.ticket.cluster_id == ticket.cluster_id);
                Ok(login.or(Some(Self { ticket, token: None, context: None })))
            }
            Ok(None) => current(),
            Err(error @ TicketFileError::NotInGroup { .. }) => current()?.map(Some).ok_or(error),
            Err(error) => Err(error),
        }
    }

    /// As [`Target::find`], for a command line: it fails without a cluster. Messages call the source of
    /// `ticket` by the name `option`.
    pub fn require(
        ticket: Option<&str>,
        context: Option<&str>,
        option: &str,
    ) -> Result<Self, Failure> {
        Self::find(ticket, context).map_err(|error| unusable(&error, option))?.ok_or_else(|| {
            Failure::not_connected(
                "no cluster to talk to: no node runs on this machine. Log in with \"aspen-cli login\", start a \
                 development cluster with \"aspen-node dev\" or the installed node with \"sudo systemctl start aspen\", \
                 or name a cluster with --ticket or ASPEN_TICKET",
            )
        })
    }
}

fn unusable(error: &TicketFileError, option: &str) -> Failure {
    match error {
        TicketFileError::Text(_) | TicketFileError::Neither { .. } => {
            Failure::usage(format!("{option}: {error}"))
        }
        TicketFileError::NoContext { .. } => Failure::usage(error.to_string()),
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

/// The place of a saved login. It need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Context {
    name: String,
    file: PathBuf,
}

impl Context {
    /// `None` if the user has no config folder, or the name has other characters than letters, digits, `-` and
    /// `_`.
    pub fn named(name: &str) -> Option<Self> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
        let is_name = (1..=64).contains(&name.len()) && name.chars().all(is_plain);
        let file = config_folder().filter(|_| is_name)?.join("contexts").join(name);
        Some(Self { name: name.to_owned(), file })
    }

    /// The context that was chosen last.
    pub fn current() -> Option<Self> {
        Self::named(fs::read_to_string(config_folder()?.join("context")).ok()?.trim())
    }

    /// All contexts, by name.
    pub fn all() -> Vec<Self> {
        let entries = config_folder().and_then(|folder| fs::read_dir(folder.join("contexts")).ok());
        let named =
            |entry: io::Result<fs::DirEntry>| Self::named(entry.ok()?.file_name().to_str()?);
        let mut all: Vec<_> = entries.into_iter().flatten().filter_map(named).collect();
        all.sort();
        all
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The file with its login.
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// Its login; `None` if it has none.
    pub fn read(&self) -> Result<Option<Target>, TicketFileError> {
        let Some(ticket) = read_ticket_file(&self.file)? else { return Ok(None) };
        let token = token_from(&self.file.to_string_lossy()).ok();
        Ok(Some(Target { ticket, token, context: Some(self.clone()) }))
    }

    /// Saves a login, in a file that only this user can read.
    pub fn write(&self, ticket: &ClusterTicket, token: &Token) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.file.with_file_name(""))?;
        let login = ticket.with_credential(LOGIN, token.to_text().expose());
        write_private(&self.file, &format!("{}\n", login.expose()))
    }

    /// Makes it the current context.
    pub fn select(&self) -> io::Result<()> {
        let folder = config_folder().ok_or(io::ErrorKind::NotFound)?;
        write_private(&folder.join("context"), &format!("{}\n", self.name))
    }
}
