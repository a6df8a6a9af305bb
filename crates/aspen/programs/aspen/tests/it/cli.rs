//! The command line under test.

use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use aspen_api::ClusterTicket;
use serde_json::Value;

use crate::process::{Node, ticket_path};
use crate::ran::{Ran, isolated};

/// The path of `aspen`.
pub(crate) fn program() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_aspen"))
}

/// A program of another package. `cargo test` builds it, but `cargo test -p aspen` does not.
pub(crate) fn beside_node(name: &str) -> PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_aspen")).with_file_name(name);
    let advice = format!("Add `-p {name}` to `cargo test`, or run `cargo build -p {name}`");
    let modified = |path: &Path| path.metadata().and_then(|file| file.modified()).ok();
    let Some(built) = modified(&program) else { panic!("{name} is missing. {advice}") };
    // `cargo build` lists the sources of a program in this file.
    let sources = std::fs::read_to_string(program.with_extension("d")).unwrap_or_default();
    let mut sources = sources.split_whitespace().skip(1);
    if let Some(source) = sources.find(|source| modified(Path::new(source)) > Some(built)) {
        panic!("{name} is older than {source}. {advice}");
    }
    program
}

/// The command line with a ticket.
pub(crate) struct Cli {
    ticket: String,
}

impl Cli {
    /// With the ticket in a node's data folder, given as a file.
    pub(crate) fn of(node: &Node) -> Self {
        Self { ticket: ticket_path(node.folder()).display().to_string() }
    }

    /// With a ticket as text.
    pub(crate) fn with(ticket: &ClusterTicket) -> Self {
        Self { ticket: ticket.to_text().expose().to_owned() }
    }

    pub(crate) fn run(&self, args: &[&str]) -> Ran {
        self.run_with(args, b"")
    }

    pub(crate) fn run_with(&self, args: &[&str], stdin: &[u8]) -> Ran {
        let mut command = isolated(program());
        command.env("ASPEN_TICKET", &self.ticket).args(args);
        Ran::finish(command, stdin)
    }

    /// Starts the program and leaves it running.
    pub(crate) fn start(&self, args: &[&str]) -> Child {
        let mut command = isolated(program());
        command.env("ASPEN_TICKET", &self.ticket).args(args);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    /// Runs with `--json`.
    pub(crate) fn json(&self, args: &[&str]) -> Ran {
        self.run(&[&["--json"], args].concat())
    }
}

impl Ran {
    /// The one document on stdout of a run that succeeded.
    pub(crate) fn json(&self) -> Value {
        assert_eq!(self.code, 0, "{}", self.stderr);
        self.document()
    }

    /// The one document on stdout.
    pub(crate) fn document(&self) -> Value {
        assert_eq!(self.text().lines().count(), 1, "{}{}", self.text(), self.stderr);
        serde_json::from_slice(&self.stdout).unwrap()
    }
}
