//! Commands to try on a development cluster, as they work where they are read.

use std::env;
use std::ffi::OsStr;
use std::path::Path;

use super::out;
use super::ticket_slot::TicketSlot;

const CLIENT: &str = "aspen-cli";

const COMMANDS: [&str; 6] = [
    "kv set greeting hello",
    "kv get greeting",
    "log append clicks a b",
    "daemon run native:counter --input clicks --output totals",
    "log tail totals --from 0",
    "cluster status",
];

/// Prints commands that reach this cluster, also where the client is not in the path or would take
/// another cluster for it.
pub(crate) fn say(place: &TicketSlot) {
    let is_other_named = env::var_os("ASPEN_TICKET").is_some_and(|ticket| !ticket.is_empty());
    let option = if place.is_found_by_clients() && !is_other_named {
        String::new()
    } else {
        format!(" --ticket {}", quoted(place.path()))
    };
    out::line(format!("ticket: {}", place.path().display()));
    if is_other_named {
        out::line(format!(
            "ASPEN_TICKET is set, so that {CLIENT} means its cluster unless told otherwise."
        ));
    }
    let beside = env::current_exe().ok().map(|program| program.with_file_name(CLIENT));
    // A release build of the client goes beside one of the node, and a development build likewise.
    let folder = beside.as_ref().and_then(|path| path.parent());
    let profile =
        if folder.is_some_and(|path| path.ends_with("release")) { " --release" } else { "" };
    let here = env::current_dir().unwrap_or_default();
    out::line("try, in another terminal:");
    let client = match client(env::var_os("PATH").as_deref(), beside.as_deref(), &here) {
        Some(client) => client,
        None => {
            out::line(format!("  cargo build{profile} --bin {CLIENT}"));
            beside.as_deref().map_or_else(|| CLIENT.to_owned(), |beside| named(beside, &here))
        }
    };
    for command in COMMANDS {
        out::line(format!("  {client}{option} {command}"));
    }
}

/// How the client is called in the folder `here`: by its name if that is in the path, else as the
/// program `beside` this one; `None` if it is in neither place.
fn client(path: Option<&OsStr>, beside: Option<&Path>, here: &Path) -> Option<String> {
    let mut folders = path.into_iter().flat_map(env::split_paths);
    if folders.any(|folder| folder.join(CLIENT).is_file()) {
        return Some(CLIENT.to_owned());
    }
    beside.filter(|client| client.is_file()).map(|client| named(client, here))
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
        let program = built.join(CLIENT);
        let beside = || Some(program.as_path());
        let elsewhere = Path::new("/nonexistent");
        assert_eq!(client(None, beside(), elsewhere), None);
        assert_eq!(named(&program, folder.path()), "target/release/aspen-cli");
        std::fs::write(built.join(CLIENT), "").unwrap();
        let here = client(None, beside(), folder.path());
        assert_eq!(here.as_deref(), Some("target/release/aspen-cli"));
        assert_eq!(client(None, beside(), &built).as_deref(), Some("./aspen-cli"));
        let there = client(Some(elsewhere.as_os_str()), beside(), elsewhere);
        assert_eq!(there, Some(built.join(CLIENT).display().to_string()));
        let installed = client(Some(built.as_os_str()), beside(), elsewhere);
        assert_eq!(installed.as_deref(), Some(CLIENT));
    }
}
