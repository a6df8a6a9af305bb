//! Reports invalid CLI arguments as a failure, for `--json`.

use crate::Failure;

/// What is wrong with the arguments in one line, without the reminder of how the command is used.
pub fn usage_failure(error: &clap::Error) -> Failure {
    let text = error.to_string();
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    let what = text.split("\n\nUsage:").next().unwrap_or(text);
    let what = what.split("\n\nFor more information").next().unwrap_or(what);
    Failure::usage(what.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use clap::Subcommand;

    use super::*;
    use crate::logs::LogCommand;

    #[test]
    fn a_usage_error_in_one_line_says_what_is_missing() {
        let fail = |args: &[&str]| {
            let command = LogCommand::augment_subcommands(clap::Command::new("log"));
            usage_failure(&command.try_get_matches_from(args).unwrap_err()).message
        };
        let missing = "the following required arguments were not provided: <LOG>";
        assert_eq!(fail(&["log", "create"]), missing);
        let text = fail(&["log", "creat", "a"]);
        assert!(text.starts_with("unrecognized subcommand 'creat'"), "{text}");
        assert!(text.contains("'create'") && !text.contains("Usage"), "{text}");
    }
}
