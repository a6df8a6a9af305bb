//! Walks the whole command tree, and checks the rules of the grammar (CONTRIBUTING.md).

use clap::Command;

use super::{ALIASES, for_command, walk, whole};
use crate::systems::entries;

/// Maximum number of commands in `aspen --help`.
const MAX_LISTED: usize = 48;
const VERBS: [&str; 4] = ["ls", "show", "create", "rm"];
/// Verbs that destroy data for good.
const DESTRUCTIVE: [&str; 8] =
    ["rm", "purge", "destroy", "trim", "compact", "clear", "expunge", "recover"];
/// For each group of commands: what it says in place of the verbs that it lacks.
const OTHER_WORDS: &str = include_str!("other-words.txt");
/// Commands with a destructive verb that do not ask, each with its reason.
const NOT_ASKED: &str = include_str!("not-asked.txt");

/// The lines `WORDS: TEXT` of a list.
fn lines(list: &str) -> Vec<(&str, &str)> {
    list.lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(": "))
        .collect()
}

/// Fails with all the faults that `check` finds in any command.
fn check_all(check: impl Fn(&str, &Command) -> Vec<String>) {
    let root = whole(&entries());
    let mut all = Vec::new();
    walk(&root, "", &mut all);
    let faults = all.iter().flat_map(|(path, it)| {
        check(path, it).into_iter().map(move |why| format!("{path}: {why}"))
    });
    let faults: Vec<_> = faults.collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn the_definition_is_consistent_and_the_help_is_short() {
    let entries = entries();
    whole(&entries).debug_assert();
    for entry in &entries {
        let Some((parent, _)) = entry.path.rsplit_once(' ') else {
            for_command(&entries, Some(entry.path)).debug_assert();
            assert!(entry.section.is_some() || entry.path == "man-pages", "{}", entry.path);
            continue;
        };
        assert!(entries.iter().any(|it| it.path == parent), "{} has no parent", entry.path);
    }
    assert!(entries.iter().filter(|entry| entry.section.is_some()).count() <= MAX_LISTED);
}

#[test]
fn every_command_has_an_example_and_every_argument_a_help() {
    check_all(|_, command| {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let silent = command.get_arguments().filter(|it| it.get_help().is_none());
        let mut faults: Vec<_> = silent.map(|it| format!("{} has no help", it.get_id())).collect();
        faults.extend(
            (!command.has_subcommands() && !help.contains("Example"))
                .then(|| "no example".to_owned()),
        );
        faults.extend(command.get_about().is_none().then(|| "no description".to_owned()));
        faults
    });
}

#[test]
fn examples_name_commands_that_exist() {
    let root = whole(&entries());
    check_all(|_, command| {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let is_wrong = |line: &&str| {
            let Some(line) = line.strip_prefix("  aspen ") else { return false };
            let words: Vec<_> =
                line.split("  ").next().unwrap_or(line).split(' ').map(Into::into).collect();
            let mut at = &root;
            for word in &words[super::command_position(&words)..] {
                match at.get_subcommands().find(|it| it.get_name() == word) {
                    Some(next) => at = next,
                    None => {
                        return at.is_subcommand_required_set()
                            && !word.as_encoded_bytes().starts_with(b"-");
                    }
                }
            }
            false
        };
        let old = ["aspen-cli", "aspen-node", "aspen-fuse ", "net-mesh"]
            .into_iter()
            .filter(|it| help.contains(it));
        help.lines().filter(is_wrong).chain(old).map(str::to_owned).collect()
    });
}

#[test]
fn each_kind_of_thing_has_the_four_verbs_or_the_words_of_its_field() {
    let other_words = lines(OTHER_WORDS);
    check_all(|path, command| {
        let has = |word: &str| command.get_subcommands().any(|it| it.get_name() == word);
        let listed =
            other_words.iter().find(|(group, _)| *group == path).map_or("", |(_, words)| *words);
        // A group that names no kind of thing, such as `admin`.
        if !command.has_subcommands() || listed.starts_with('(') {
            return Vec::new();
        }
        let replaced = |verb: &str| {
            listed.split(", ").find_map(|it| it.strip_prefix(verb)?.strip_prefix(" = "))
        };
        let fault = |verb: &str| match replaced(verb) {
            None if has(verb) => None,
            None => Some(format!("no {verb}")),
            Some(_) if has(verb) => Some(format!("other-words.txt replaces {verb}, which exists")),
            Some(word) => (!word.starts_with('(') && !has(word)).then(|| format!("no {word}")),
        };
        VERBS.into_iter().filter_map(fault).collect()
    });
}

#[test]
fn usual_spellings_are_accepted() {
    check_all(|_, command| {
        let used = ALIASES.iter().filter(|(verb, _)| {
            command.find_subcommand(verb).is_some_and(|it| it.get_name() == *verb)
        });
        let missing = used
            .flat_map(|(_, aliases)| *aliases)
            .filter(|it| command.find_subcommand(it).is_none());
        missing.map(|alias| format!("no {alias}")).collect()
    });
}

#[test]
fn commands_that_destroy_data_take_yes() {
    let not_asked = lines(NOT_ASKED);
    check_all(|path, command| {
        let yes =
            command.get_arguments().find(|it| it.get_long() == Some("yes") && !it.is_hide_set());
        let is_exempt = not_asked.iter().any(|(words, _)| *words == path);
        let fault = match yes {
            None if DESTRUCTIVE.contains(&command.get_name()) && !is_exempt => Some("no --yes"),
            Some(_) if is_exempt => Some("it asks, but not-asked.txt has it"),
            Some(yes) if yes.get_short() != Some('y') => Some("--yes lacks -y"),
            _ => None,
        };
        fault.into_iter().map(str::to_owned).collect()
    });
}
