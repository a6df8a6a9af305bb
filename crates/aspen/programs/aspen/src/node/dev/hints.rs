//! The example commands that `aspen dev` suggests for its development cluster.

use std::env;
use std::ffi::OsStr;
use std::path::Path;

use aspen_client::Context;
use aspen_command::select_context;
use aspen_secrets::ROOT_TOKEN_FILE;

use super::out;
use super::ticket_slot::TicketSlot;

const PROGRAM: &str = "aspen";

const COMMANDS: [&str; 6] = [
    "kv set greeting hello",
    "kv get greeting",
    "log append clicks a b",
    "daemon run native:counter --input clicks --output totals",
    "log tail totals --from 0",
    "cluster status",
];

/// Makes the cluster the current context, and prints commands that reach it.
pub(crate) fn say(slot: &TicketSlot) {
    out::line(format!("ticket: {}", slot.path().display()));
    out::line(format!(
        "token for secrets: {}",
        slot.path().with_file_name(ROOT_TOKEN_FILE).display()
    ));
    let selected = slot.is_found_by_clients().then(|| select_context(Context::DEV)).flatten();
    let is_set = |name: &&str| env::var_os(name).is_some_and(|value| !value.is_empty());
    let variable = ["ASPEN_TICKET", "ASPEN_LOGIN", "ASPEN_CONTEXT"].into_iter().find(is_set);
    let option = if !slot.is_found_by_clients() {
        format!(" --ticket {}", quoted(slot.path()))
    } else if selected.is_none() || variable.is_some() {
        format!(" --context {}", Context::DEV)
    } else {
        String::new()
    };
    selected.into_iter().for_each(out::line);
    if let Some(variable) = variable {
        out::line(format!(
            "{variable} is set, so commands use its cluster unless an option names another."
        ));
    }
    let own = env::current_exe().unwrap_or_else(|_| PROGRAM.into());
    let program =
        program(env::var_os("PATH").as_deref(), &own, &env::current_dir().unwrap_or_default());
    out::line("try, in another terminal:");
    for command in COMMANDS {
        out::line(format!("  {program}{option} {command}"));
    }
}

/// How a shell in the folder `here` calls this program: by its name if that is in the path, else as the file
/// `own`.
fn program(path: Option<&OsStr>, own: &Path, here: &Path) -> String {
    let mut folders = path.into_iter().flat_map(env::split_paths);
    if folders.any(|folder| folder.join(PROGRAM).is_file()) {
        PROGRAM.to_owned()
    } else {
        named(own, here)
    }
}

/// A program as a shell in the folder `here` calls it.
fn named(program: &Path, here: &Path) -> String {
    match program.strip_prefix(here) {
        // A bare name would be looked for in the path.
        Ok(below) if below.components().count() == 1 => format!("./{}", quoted(below)),
        Ok(below) => quoted(below),
        Err(_) => quoted(program),
    }
}

/// A path as a shell takes it for one word.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+".contains(c);
    if text.chars().all(is_plain) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_one_word_for_a_shell() {
        assert_eq!(quoted(Path::new("/run/user/7/t.txt")), "/run/user/7/t.txt");
        assert_eq!(quoted(Path::new("/a b/it's")), r"'/a b/it'\''s'");
    }

    #[test]
    fn the_client_is_called_as_the_shell_finds_it() {
        let folder = tempfile::tempdir().unwrap();
        let built = folder.path().join("target/release");
        std::fs::create_dir_all(&built).unwrap();
        let own = built.join(PROGRAM);
        let elsewhere = Path::new("/nonexistent");
        std::fs::write(&own, "").unwrap();
        assert_eq!(program(None, &own, folder.path()), "target/release/aspen");
        assert_eq!(program(None, &own, &built), "./aspen");
        assert_eq!(
            program(Some(elsewhere.as_os_str()), &own, elsewhere),
            own.display().to_string()
        );
        assert_eq!(program(Some(built.as_os_str()), &own, elsewhere), PROGRAM);
    }
}
