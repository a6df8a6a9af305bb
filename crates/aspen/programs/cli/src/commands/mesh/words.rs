//! The texts of shared commands. They name `net-mesh`, which people do not have here.

use clap::builder::{Resettable, StyledStr};

/// A text with the commands of this program.
pub(crate) fn own(text: &str) -> String {
    let text = text.replace("net-mesh graph", "aspen-cli cluster status");
    let text = text.replace("net-mesh --identity alice ", "aspen-cli --operator-key alice.key ");
    let text = text.replace("net-mesh --identity bob ", "aspen-cli --operator-key bob.key ");
    text.replace("net-mesh ", "aspen-cli ")
}

/// A command whose help names this program, and that of its subcommands.
pub(crate) fn help(command: clap::Command) -> clap::Command {
    let text = |text: Option<&StyledStr>| {
        Resettable::from(text.map(|text| StyledStr::from(own(&text.to_string()))))
    };
    let about = text(command.get_about());
    let long = text(command.get_long_about());
    let after = text(command.get_after_help());
    let command = command.about(about).long_about(long).after_help(after);
    let command = command.mut_args(|argument| {
        let help = text(argument.get_help());
        argument.help(help)
    });
    command.mut_subcommands(help)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn no_help_names_another_program() {
        fn check(command: &mut clap::Command) {
            let help = command.render_long_help().to_string();
            assert!(!help.contains("net-mesh"), "{help}");
            command.get_subcommands_mut().for_each(check);
        }
        check(&mut help(Cli::command()));
    }

    #[test]
    fn errors_name_the_commands_of_this_program() {
        let text = "no log \"net-mesh\". List logs with: net-mesh log ls";
        assert_eq!(own(text), "no log \"net-mesh\". List logs with: aspen-cli log ls");
    }
}
