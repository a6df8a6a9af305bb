//! The first page of the help, with the commands in groups.

use std::fmt::Write;

use clap::{Command, CommandFactory};

use crate::args::Cli;
use crate::commands::mesh::words;

/// A test checks that each command is in one group.
const GROUPS: [(&str, &str); 8] = [
    ("Access", "login context whoami user token audit"),
    ("Data", "kv lease log doc volume blob transfer s3 table sql index"),
    ("Coordination", "lock rwlock semaphore election barrier counter sequence ratelimit queue"),
    ("Work", "job worker hook daemon plugin plugin-keys"),
    ("Code", "repo patch issue ci nix"),
    ("Secrets", "secret transit pki run"),
    ("Network", "pub sub rpc reserve reservations programs service dns proxy federation"),
    ("Operation", "cluster console top deck backup admin ice operator completions"),
];

/// The command line with all its help.
pub(crate) fn command() -> Command {
    let command = words::help(Cli::command());
    let mut lists = String::new();
    let style = command.get_styles().get_header();
    for (title, names) in GROUPS {
        // Writing to a string cannot fail.
        let _ = writeln!(lists, "{style}{title}:{style:#}");
        for one in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            let about = one.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(lists, "  {:<12} {about}", one.get_name());
        }
        lists.push('\n');
    }
    let options = format!("{style}Options:{style:#}\n{{options}}");
    command.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{lists}{options}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        let command = Cli::command();
        let shown = command.get_subcommands().filter(|one| !one.is_hide_set());
        let mut all: Vec<_> = shown.map(Command::get_name).collect();
        grouped.sort_unstable();
        all.sort_unstable();
        assert_eq!(grouped, all);
    }
}
