//! Builds the command line from the entries of all systems.
//!
//! Only the command that the user has typed is built. Help, completion and errors build the whole tree.

#[cfg(test)]
mod rules;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::fmt::Write;

use aspen_command::{ClusterOptions, Entry, Globals, Scope};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Args, Command};
use net_commands::paths::MeshOptions;
use net_types::EXIT_CODES;

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The usual other spellings of a verb. Each is accepted unless it is a command of its own.
const ALIASES: [(&str, &[&str]); 9] = [
    ("ls", &["list"]),
    ("show", &["inspect", "describe", "info", "view", "status", "get"]),
    ("status", &["show"]),
    ("create", &["add", "new"]),
    ("add", &["create"]),
    ("rm", &["remove", "delete", "del"]),
    ("delete", &["del"]),
    ("set", &["put"]),
    ("put", &["set"]),
];
/// First words that other programs have, and our commands for them.
const GUESSES: [(&str, &str); 8] = [
    ("status", "cluster status"),
    ("health", "cluster health"),
    ("member", "cluster status"),
    ("node", "cluster status"),
    ("version", "--version"),
    ("logout", "context rm"),
    ("config", "context"),
    ("server", "start"),
];
/// The options by which kubectl, aws, vault and etcdctl choose a format.
const FORMAT_OPTIONS: [&str; 4] = ["-o", "--output", "--format", "-w"];
/// Maximum number of commands that an error suggests.
const MAX_SUGGESTIONS: usize = 4;

const EXAMPLES: &str = "\
Examples:
  aspen dev                       start a cluster on this machine, as the current context
  aspen login aspen-login-...     or use a cluster that you have a login for
  aspen kv set greeting hello
  aspen kv ls
  aspen cluster status --json

Most things have the commands ls, show, create and rm. Results go to stdout, notes and errors to stderr.";

/// The program with the global options of a scope, and without commands.
fn root(scope: Scope) -> Command {
    let mut root = Globals::augment_args(Command::new("aspen"));
    if scope != Scope::Mesh {
        root = ClusterOptions::augment_args(root);
    }
    if scope != Scope::Cluster {
        root = MeshOptions::augment_args(root);
    }
    root.about(
        "Keys, locks, logs, files, secrets, jobs and git for distributed systems, in one program",
    )
    .version(VERSION)
    .max_term_width(100)
    .subcommand_required(true)
    .arg_required_else_help(true)
}

/// The index of the first word that is neither a global option nor its value.
pub(crate) fn command_position(words: &[OsString]) -> usize {
    let mut root = None;
    let mut index = 0;
    while let Some(option) = words.get(index).and_then(|word| word.to_str()?.strip_prefix('-')) {
        let root = root.get_or_insert_with(|| self::root(Scope::Both));
        let known = root.get_arguments().find(|it| it.get_long() == option.strip_prefix('-'));
        index += 1 + usize::from(known.is_some_and(|it| it.get_action().takes_values()));
    }
    index
}

/// The scope of the command with this first word.
pub(crate) fn scope_of(entries: &[Entry], word: Option<&str>) -> Option<Scope> {
    entries.iter().find(|entry| Some(entry.path) == word).map(|entry| entry.scope)
}

/// The program with only the command of this first word, or with all commands if there is no such command.
pub(crate) fn for_command(entries: &[Entry], word: Option<&str>) -> Command {
    match entries.iter().find(|entry| Some(entry.path) == word) {
        Some(entry) => {
            // A link such as `net-mesh` has no word before its options.
            let command = with_aliases(branch(entries, entry));
            root(entry.scope).subcommand(if entry.scope == Scope::Mesh {
                command.version(VERSION).display_name("aspen")
            } else {
                command
            })
        }
        None => whole(entries),
    }
}

/// The program with all commands, and with sections in its help.
pub(crate) fn whole(entries: &[Entry]) -> Command {
    let mut root = root(Scope::Cluster).after_help(format!("{EXAMPLES}\n\n{EXIT_CODES}"));
    let style = *root.get_styles().get_header();
    let mut first: Vec<_> = entries.iter().filter(|entry| !entry.path.contains(' ')).collect();
    first.sort_by_key(|entry| entry.section);
    let mut lists = String::new();
    let mut section = None;
    for entry in first {
        let mut command = with_aliases(branch(entries, entry)).hide(entry.section.is_none());
        if entry.scope != Scope::Cluster {
            command = MeshOptions::augment_args(command).about(entry.about);
        }
        root = root.subcommand(command);
        let Some(own) = entry.section else { continue };
        // Writing to a string cannot fail.
        if section.replace(own) != Some(own) {
            let _ = writeln!(lists, "\n{style}{own:?}:{style:#}");
        }
        let _ = writeln!(lists, "  {:<14} {}", entry.path, entry.about);
    }
    let options = format!("{style}Options:{style:#}\n{{options}}");
    root.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{lists}\n{options}{{after-help}}"
    ))
}

/// A command with the entries below it.
fn branch(entries: &[Entry], entry: &Entry) -> Command {
    let is_child =
        |it: &&Entry| it.path.rsplit_once(' ').is_some_and(|(parent, _)| parent == entry.path);
    entries.iter().filter(is_child).fold(entry.define(), |command, child| {
        command.subcommand(branch(entries, child)).subcommand_negates_reqs(true)
    })
}

fn with_aliases(command: Command) -> Command {
    let spellings = |it: &Command| {
        it.get_all_aliases().chain([it.get_name()]).map(str::to_owned).collect::<Vec<_>>()
    };
    let mut taken: Vec<String> = command.get_subcommands().flat_map(spellings).collect();
    // Where `delete` can be undone and `rm` cannot, `del` means `delete`.
    let has_delete = command.get_subcommands().any(|it| it.get_name() == "delete");
    command.mut_subcommands(|mut child| {
        let name = child.get_name().to_owned();
        for alias in ALIASES.iter().filter(|(verb, _)| *verb == name).flat_map(|(_, all)| *all) {
            let is_ambiguous = name == "rm" && *alias == "del" && has_delete;
            if !is_ambiguous && taken.iter().all(|it| it != alias) {
                taken.push((*alias).to_owned());
                child = child.alias(alias);
            }
        }
        // Scripts may pass --yes to each `rm`, even if that command never asks.
        if name == "rm" && child.get_arguments().all(|it| it.get_long() != Some("yes")) {
            let yes = Arg::new("yes").long("yes").short('y').action(ArgAction::SetTrue);
            child = child.arg(yes.help("Has no effect").hide(true));
        }
        // As with rm(1), -f skips the question. Beside --force, which does more, it would be ambiguous.
        if name == "rm" && child.get_arguments().all(|it| it.get_long() != Some("force")) {
            child = child
                .mut_args(|it| if it.get_long() == Some("yes") { it.short_alias('f') } else { it });
        }
        with_aliases(child)
    })
}

/// The index of the entry with the longest path that was typed, and its arguments.
pub(crate) fn find<'m>(
    entries: &[Entry],
    mut matches: &'m ArgMatches,
) -> Result<(usize, &'m ArgMatches), clap::Error> {
    let mut words = Vec::new();
    let mut found = None;
    while let Some((word, below)) = matches.subcommand() {
        words.push(word);
        matches = below;
        let index =
            entries.iter().position(|entry| entry.path.split(' ').eq(words.iter().copied()));
        found = index.map(|index| (index, below)).or(found);
    }
    found.ok_or_else(|| clap::Error::new(ErrorKind::MissingSubcommand))
}

/// Each command of the tree with its words, parents first.
fn walk<'c>(command: &'c Command, path: &str, found: &mut Vec<(String, &'c Command)>) {
    for child in command.get_subcommands().filter(|child| !child.is_hide_set()) {
        let path = format!("{path} {}", child.get_name()).trim_start().to_owned();
        found.push((path.clone(), child));
        walk(child, &path, found);
    }
}

/// The words with `--json` in place of `-o json`, if the command has rejected that option; the same for CSV.
/// It is no global option, because some commands use `-o` and `--output` for a file or a log.
pub(crate) fn respell_format(
    mut words: Vec<OsString>,
    error: &clap::Error,
) -> Option<Vec<OsString>> {
    let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else {
        return None;
    };
    if error.kind() != ErrorKind::UnknownArgument || !FORMAT_OPTIONS.contains(&option.as_str()) {
        return None;
    }
    let mut texts = words.iter().map(|word| word.to_str()).enumerate();
    let (index, rest) =
        texts.find_map(|(index, word)| Some((index, word?.strip_prefix(option.as_str())?)))?;
    let (format, last) = match rest.trim_start_matches('=') {
        "" => (words.get(index + 1)?.to_str()?, index + 1),
        joined => (joined, index),
    };
    let flag = ["--json", "--csv"].into_iter().find(|flag| &flag[2..] == format)?;
    words.splice(index..=last, [flag.into()]);
    Some(words)
}

/// Names the commands that end with an unknown first word, such as `coord semaphore` for `semaphore`.
pub(crate) fn suggest(
    entries: &[Entry],
    first: Option<&str>,
    mut error: clap::Error,
) -> clap::Error {
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let is_in_mesh = first == Some("mesh") && scope_of(entries, Some(typed)) == Some(Scope::Both);
    let meant = if is_in_mesh {
        vec![format!("aspen --context mesh {typed}")]
    } else if first != Some(typed) {
        return error;
    } else if let Some((_, command)) = GUESSES.iter().find(|(word, _)| word == typed) {
        vec![format!("aspen {command}")]
    } else {
        let root = whole(entries);
        let mut all = Vec::new();
        walk(&root, "", &mut all);
        let meant = all.into_iter().filter(|(_, command)| command.get_name() == typed);
        meant.map(|(path, _)| format!("aspen {path}")).collect()
    };
    if (1..=MAX_SUGGESTIONS).contains(&meant.len()) {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(meant));
    }
    error
}
