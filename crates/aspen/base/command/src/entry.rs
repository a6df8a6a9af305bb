//! A command of `aspen`: its words, its help, and the function that runs it.
//!
//! Arguments are defined on demand, so the program starts quickly however many commands it has.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use futures_util::future::LocalBoxFuture;

use crate::{Failure, Outcome, Session};

/// The headings of `aspen --help`, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "each name is the heading")]
pub enum Section {
    Nodes,
    Access,
    Data,
    Coordination,
    Work,
    Code,
    Network,
    Operation,
}

/// The kinds of contexts in which a command works. They decide which global options it takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Clusters.
    Cluster,
    /// Meshes.
    Mesh,
    /// Clusters and meshes.
    Both,
}

type Request = Box<
    dyn for<'a> FnOnce(&'a Session, &'a ArgMatches) -> LocalBoxFuture<'a, Result<Outcome, Failure>>,
>;

/// How a command runs.
pub enum Action {
    /// It only has the commands of other entries.
    Group,
    /// It runs with a session and the parsed arguments.
    Request(Request),
    /// It takes over the process, and has no global options. It gets its arguments, parsed and as typed.
    Process(fn(ArgMatches, Vec<OsString>) -> ExitCode),
}

/// A command.
pub struct Entry {
    /// Its words, such as `volume` or `kv lease`. The words before the last name another entry.
    pub path: &'static str,
    /// One line for the help.
    pub about: &'static str,
    /// Its heading in `aspen --help`, if it has one word.
    pub section: Option<Section>,
    /// Where it works.
    pub scope: Scope,
    /// How it runs.
    pub action: Action,
    examples: Option<&'static str>,
    arguments: fn(Command) -> Command,
}

impl Entry {
    /// A command that only has the commands of other entries.
    pub fn group(path: &'static str, about: &'static str) -> Self {
        let arguments = with_subcommand;
        Self {
            path,
            about,
            section: None,
            scope: Scope::Cluster,
            action: Action::Group,
            examples: None,
            arguments,
        }
    }

    /// A command with the subcommands `T`.
    pub fn subcommands<T: Subcommand + 'static>(
        path: &'static str,
        about: &'static str,
        run: impl AsyncFnOnce(&Session, T) -> Result<Outcome, Failure> + 'static,
    ) -> Self {
        let arguments = |command| with_subcommand(T::augment_subcommands(command));
        Self { action: request(run), arguments, ..Self::group(path, about) }
    }

    /// A command with the arguments `T`.
    pub fn arguments<T: Args + 'static>(
        path: &'static str,
        about: &'static str,
        run: impl AsyncFnOnce(&Session, T) -> Result<Outcome, Failure> + 'static,
    ) -> Self {
        Self { action: request(run), arguments: T::augment_args, ..Self::group(path, about) }
    }

    /// A command with the arguments `T` that takes over the process, such as a node.
    pub fn process<T: Args>(
        path: &'static str,
        about: &'static str,
        main: fn(ArgMatches, Vec<OsString>) -> ExitCode,
    ) -> Self {
        Self {
            action: Action::Process(main),
            arguments: T::augment_args,
            ..Self::group(path, about)
        }
    }

    /// Lists the command under a heading of `aspen --help`.
    #[must_use]
    pub fn section(self, section: Section) -> Self {
        Self { section: Some(section), ..self }
    }

    /// Sets where the command works. The default is in clusters.
    #[must_use]
    pub fn scope(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// Ends the help with this text.
    #[must_use]
    pub fn examples(self, examples: &'static str) -> Self {
        Self { examples: Some(examples), ..self }
    }

    /// The definition of the command for the parser.
    pub fn define(&self) -> Command {
        let name = self.path.rsplit(' ').next().unwrap_or(self.path);
        let command = (self.arguments)(Command::new(name)).about(self.about);
        match self.examples {
            Some(examples) => command.after_help(examples),
            None => command,
        }
    }
}

fn with_subcommand(command: Command) -> Command {
    command.subcommand_required(true).arg_required_else_help(true)
}

fn request<T: FromArgMatches + 'static>(
    run: impl AsyncFnOnce(&Session, T) -> Result<Outcome, Failure> + 'static,
) -> Action {
    Action::Request(Box::new(move |session, matches| {
        Box::pin(async move {
            let arguments = T::from_arg_matches(matches);
            run(session, arguments.map_err(|error| net_commands::usage_failure(&error))?).await
        })
    }))
}
