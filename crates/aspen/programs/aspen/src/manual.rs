//! The `aspen completions` and `aspen man-pages` commands: generate shell completions and manual pages from the
//! command tree.

use std::path::PathBuf;

use aspen_command::{Entry, Failure, Outcome, Section, Text};
use clap::Args;
use clap_complete::Shell;
use serde_json::json;

use crate::{systems, tree};

#[derive(Args)]
#[command(after_help = "\
Examples, each a line for the file that the shell reads when it starts:
  source <(aspen completions bash)                               ~/.bashrc
  source <(aspen completions zsh)                                ~/.zshrc, after compinit
  aspen completions fish | source                                ~/.config/fish/config.fish
  aspen completions powershell | Out-String | Invoke-Expression  $PROFILE
  eval (aspen completions elvish | slurp)                        ~/.config/elvish/rc.elv")]
struct Completions {
    /// The shell.
    shell: Shell,
}

#[derive(Args)]
#[command(after_help = "Example:\n  aspen man-pages ./man && man ./man/aspen-kv.1")]
struct ManPages {
    /// The folder. It is created if it does not exist.
    folder: PathBuf,
}

pub(crate) fn entries() -> Vec<Entry> {
    let completions = Entry::arguments(
        "completions",
        "Print a completion script for your shell",
        async |_, Completions { shell }| {
            let mut script = Vec::new();
            clap_complete::generate(
                shell,
                &mut tree::whole(&systems::entries()),
                "aspen",
                &mut script,
            );
            let script = with_contexts(shell, &String::from_utf8_lossy(&script));
            let json = json!({ "shell": shell.to_string(), "script": script });
            Ok(Outcome { text: Text::Raw(script.into_bytes()), ..Outcome::new(json, "") })
        },
    );
    let pages = Entry::arguments(
        "man-pages",
        "Write a man page for each command",
        async |_, ManPages { folder }| {
            let written = std::fs::create_dir_all(&folder)
                .and_then(|()| clap_mangen::generate_to(tree::whole(&systems::entries()), &folder));
            let folder = folder.display().to_string();
            written.map_err(|error| {
                Failure::usage(format!("cannot write man pages to {folder}: {error}"))
            })?;
            Ok(Outcome { text: Text::Nothing, ..Outcome::new(json!({ "folder": folder }), "") })
        },
    );
    vec![completions.section(Section::Operation), pages]
}

/// Adds the names of contexts to a script. They change, so the script asks the program for them.
fn with_contexts(shell: Shell, script: &str) -> String {
    const NAMES: &str = "aspen context ls --csv 2>/dev/null | tail -n +2 | cut -d, -f2";
    match shell {
        Shell::Bash => format!(
            r#"{script}
_aspen_with_contexts() {{
    if [[ $3 == --context || ${{COMP_WORDS[*]:0:COMP_CWORD}} =~ \ context\ (use|show|rename|rm)$ ]]; then
        COMPREPLY=($(compgen -W "$({NAMES})" -- "$2"))
    else
        _aspen "$@"
    fi
}}
complete -F _aspen_with_contexts -o bashdefault -o default aspen
"#
        ),
        Shell::Zsh => {
            let is_context = |line: &str| {
                line.starts_with("'--context=") || line.contains(":name -- The context")
            };
            let line = |line: &str| {
                if is_context(line) {
                    line.replace(":_default", ":_aspen_contexts")
                } else {
                    line.to_owned()
                }
            };
            let (first, rest) = script.split_once('\n').unwrap_or_default();
            let rest: Vec<_> = rest.lines().map(line).collect();
            format!("{first}\n_aspen_contexts() {{ compadd -- $({NAMES}) }}\n{}\n", rest.join("\n"))
        }
        Shell::Fish => format!(
            "{script}complete -c aspen -l context -x -a '({NAMES})'\n\
             complete -c aspen -n '__fish_seen_subcommand_from context; and __fish_seen_subcommand_from use show \
             rename rm' -f -a '({NAMES})'\n"
        ),
        _ => script.to_owned(),
    }
}
