//! Makes, builds, checks and signs plugins: `cargo aspen-plugin VERB`.
//!
//! stdout has the result alone, stderr everything else. [`Exit`] lists the exit codes.
//!
//! Invariant: every command but `init` and `keygen` works on the project of the current folder, and on the
//! module that cargo builds for it.

mod check;
mod compile;
mod init;
mod keys;
mod project;
mod sdk;

use std::ffi::OsString;
use std::io::{Write, stderr, stdout};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use net_types::{EXIT_CODES, EntityId, Exit, Failure, visible};

use crate::init::Init;

const EXAMPLES: &str = "\
Examples:
  cargo aspen-plugin init my-plugin
  cd my-plugin
  cargo test
  cargo aspen-plugin build --release
  cargo aspen-plugin check";

/// Make, build, check and sign plugins for Aspen clusters.
#[derive(Debug, Parser)]
#[command(
    name = "cargo-aspen-plugin",
    bin_name = "cargo aspen-plugin",
    version,
    max_term_width = 100,
    after_help = format!("{EXAMPLES}\n\n{EXIT_CODES}"),
)]
struct Cli {
    #[command(subcommand)]
    command: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a project for a plugin, in a new folder.
    #[command(after_help = "\
Examples:
  cargo aspen-plugin init my-plugin
  cargo aspen-plugin init visits --template kv --description \"Counts visits\"
  cargo aspen-plugin init visits --output plugins/visits

Templates:
  basic  answers a request
  kv     answers reads and writes of the keys under its prefix
  timer  deletes old keys every minute
  hook   logs the changes of all keys")]
    Init(Init),
    /// Build the module, and print its path, size and hash.
    #[command(after_help = "Example:\n  cargo aspen-plugin build --release")]
    Build {
        /// Optimize the module: it becomes smaller and faster.
        #[arg(long)]
        release: bool,
    },
    /// Find mistakes in plugin.json, Cargo.toml and the module, if it is built.
    #[command(after_help = "Example:\n  cargo aspen-plugin check && git push")]
    Check,
    /// Sign the module and plugin.json, so that clusters that trust you accept them.
    #[command(after_help = "\
Examples:
  cargo aspen-plugin sign
  cargo aspen-plugin sign --key /media/stick/signing-key

The signature is a file beside the module; \"aspen plugin install\" finds it there.")]
    Sign {
        /// The file with your key. By default the key that `keygen` creates.
        #[arg(long, value_name = "FILE")]
        key: Option<PathBuf>,
    },
    /// Check the signature of the module and plugin.json.
    #[command(after_help = "\
Examples:
  cargo aspen-plugin verify
  cargo aspen-plugin verify --key 2f3c...    the public key that the author's `keygen` printed")]
    Verify {
        /// The public key of the author who must have signed.
        #[arg(long, value_name = "HEX")]
        key: Option<EntityId>,
    },
    /// Create a key to sign plugins with, and print its public key.
    #[command(after_help = "\
Examples:
  cargo aspen-plugin keygen
  aspen plugin key create PUBLIC-KEY --name ann    have a cluster trust your plugins")]
    Keygen {
        /// The new file. By default aspen/plugin-signing-key in your configuration folder.
        #[arg(long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
}

fn main() -> ExitCode {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    // Cargo passes the name under which it was asked for this program.
    if arguments.get(1).is_some_and(|first| first == "aspen-plugin") {
        arguments.remove(1);
    }
    let command = match Cli::try_parse_from(arguments) {
        Ok(cli) => cli.command,
        Err(error) => {
            // Nothing can be said if even that fails.
            let _ = error.print();
            return if error.use_stderr() { code(Exit::Usage) } else { code(Exit::Done) };
        }
    };
    match run(command) {
        Ok(text) => {
            // A reader that has seen enough, such as `head`, is no failure.
            let _ = writeln!(stdout(), "{}", visible(&text));
            code(Exit::Done)
        }
        Err(failure) => {
            // A check finds several problems, and gives each a line.
            failure.message.lines().for_each(|problem| say("error", problem));
            code(failure.exit)
        }
    }
}

fn run(command: Verb) -> Result<String, Failure> {
    match command {
        Verb::Init(init) => init.run(),
        Verb::Build { release } => compile::run(release),
        Verb::Check => check::run(),
        Verb::Sign { key } => keys::sign(key),
        Verb::Verify { key } => keys::verify(key),
        Verb::Keygen { output } => keys::generate(output),
    }
}

fn say(kind: &str, text: &str) {
    // There is nowhere left to report that stderr is closed.
    let _ = writeln!(stderr(), "{kind}: {}", visible(text));
}

fn code(exit: Exit) -> ExitCode {
    ExitCode::from(exit.code())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn every_command_has_an_example_and_every_argument_a_help() {
        let mut cli = Cli::command();
        cli.build();
        for command in cli.get_subcommands().filter(|command| command.get_name() != "help") {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Example"), "{}", command.get_name());
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{} {argument}", command.get_name());
            }
        }
    }
}
