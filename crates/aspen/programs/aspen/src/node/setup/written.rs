//! Writes the settings file for `aspen init` and `aspen join`, from its previous contents, the given flags and
//! variables, and safe defaults.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::IpAddr;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, CommandFactory};

use super::layout::Layout;
use crate::node::address::AUTO;
use crate::node::restore::RestoreSettings;
use crate::node::run_error::RunError;
use crate::node::settings::{NodeArguments, value};

/// The UDP port of a node, unless another one is asked for.
const MESH_PORT: u16 = 4_700;
/// Flags that would begin or join a cluster in another way.
const REFUSED: [&str; 7] =
    ["config", "cookie", "existing", "peers", "storage-backend", "ticket", "trusted-root-key"];

/// A value in TOML, whose strings are written like those of JSON.
fn literal(text: &str) -> String {
    let is_number = text.parse::<u32>().is_ok_and(|number| number.to_string() == text);
    if is_number || matches!(text, "true" | "false") {
        text.to_owned()
    } else {
        serde_json::Value::from(text).to_string()
    }
}

/// The value of a flag in TOML. Paths become absolute, since later starts are in other folders.
fn typed_value(flag: &Arg, flags: &ArgMatches) -> Option<String> {
    let name = flag.get_value_names().and_then(|names| names.first());
    let is_path = name.is_some_and(|name| *name == "FILE" || *name == "FOLDER");
    let one = |text: &std::ffi::OsStr| match std::path::absolute(text) {
        Ok(path) if is_path => literal(&path.to_string_lossy()),
        _ => literal(&text.to_string_lossy()),
    };
    let values: Vec<_> = flags.get_raw(flag.get_id().as_str())?.map(one).collect();
    Some(match &values[..] {
        [only] => only.clone(),
        all => format!("[{}]", all.join(", ")),
    })
}

/// Rejects a flag whose variable has another value: a variable wins over the file in which the flag is saved.
fn ensure_obeyed(flag: &Arg, flags: &ArgMatches) -> Result<(), RunError> {
    let Some((name, variable)) = flag.get_long().zip(flag.get_env()) else { return Ok(()) };
    let typed: Vec<_> = flags.get_raw(flag.get_id().as_str()).into_iter().flatten().collect();
    match std::env::var_os(variable) {
        Some(set) if set != typed.join(",".as_ref()) => Err(RunError::Setup(format!(
            "the variable {} would override --{name}; unset it, or give both the same value",
            variable.display()
        ))),
        _ => Ok(()),
    }
}

/// A file in which `entries` replace the lines with their keys. Comments stay.
fn merged(old: &str, entries: &BTreeMap<String, String>) -> String {
    let is_kept = |line: &&str| {
        !line.split_once('=').is_some_and(|(key, _)| entries.contains_key(key.trim()))
    };
    let mut text: String = old.lines().filter(is_kept).flat_map(|line| [line, "\n"]).collect();
    text.extend(entries.iter().map(|(key, value)| format!("{key} = {value}\n")));
    text
}

/// The new text of a node's settings file, which is checked. `detected` is the machine's address. The file does
/// not get the flags `of_cluster`, nor those of a restore.
pub(super) fn settings(
    layout: &Layout,
    flags: &ArgMatches,
    detected: Option<IpAddr>,
    of_cluster: &[&str],
) -> Result<String, RunError> {
    let mut entries = BTreeMap::new();
    let restore = RestoreSettings::augment_args(Command::new("restore"));
    for flag in NodeArguments::command().get_arguments() {
        let (Some(name), id) = (flag.get_long(), flag.get_id().as_str()) else { continue };
        let is_given = match flags.value_source(id) {
            Some(ValueSource::CommandLine) => true,
            // Later starts lack the variables of this command. An empty variable counts as unset.
            Some(ValueSource::EnvVariable) => {
                flags.get_raw(id).into_iter().flatten().any(|text| !text.is_empty())
            }
            _ => false,
        };
        if !is_given || name == "data-dir" {
            continue;
        }
        ensure_obeyed(flag, flags)?;
        if REFUSED.contains(&name) || layout.is_service && name == "seal-key-file" {
            return Err(RunError::Setup(format!("--{name} cannot be used with init and join")));
        }
        // The data folder remembers where its key is, also after a rotation.
        if name == "disk-key-file" {
            continue;
        }
        if of_cluster.contains(&name) || restore.get_arguments().any(|it| it.get_id() == id) {
            continue;
        }
        entries.extend(typed_value(flag, flags).map(|text| (name.to_owned(), text)));
    }
    let header = "# Settings of this node. Each key is a flag of `aspen start`: see \"aspen start --help\".\n";
    let old = std::fs::read_to_string(&layout.file).unwrap_or_else(|_| header.to_owned());
    add_defaults(&mut entries, &old, layout);
    let text = merged(&old, &entries);
    let failed = |error| RunError::Unfinished(format!("cannot check the settings: {error}"));
    let mut trial = tempfile::NamedTempFile::with_suffix(".toml").map_err(failed)?;
    // The folder does not name the members yet, so it cannot tell the route to them.
    let host = detected.map_or(AUTO.to_owned(), |ip| ip.to_string());
    trial.write_all(text.replace(&literal(AUTO), &literal(&host)).as_bytes()).map_err(failed)?;
    if !layout.settings(trial.path())?.tokens.is_required {
        return Err(value("--require-token-auth", "init and join need it").into());
    }
    Ok(text)
}

fn add_defaults(entries: &mut BTreeMap<String, String>, old: &str, layout: &Layout) {
    // The check of the whole file reports a fault in it.
    let old: BTreeMap<String, toml::Value> = toml::from_str(old).unwrap_or_default();
    let old_text = |key: &str| old.get(key)?.as_str().map(literal);
    let host = entries.get("host").cloned().or(old_text("host")).unwrap_or_else(|| literal(AUTO));
    // The ports of a machine move together.
    if old_text("http-host").is_some_and(|http| Some(http) == old_text("host")) {
        entries.entry("http-host".to_owned()).or_insert_with(|| host.clone());
    }
    let has_certificate =
        old.contains_key("http-tls-cert") || entries.contains_key("http-tls-cert");
    if has_certificate && old.contains_key("cluster-tls") {
        entries.entry("cluster-tls".to_owned()).or_insert_with(|| "false".to_owned());
    }
    entries.entry("require-token-auth".to_owned()).or_insert_with(|| "true".to_owned());
    let seal_key = literal(&layout.seal_key().to_string_lossy());
    for (key, default) in [
        ("host", Some(host.clone())),
        ("http-host", Some(host)),
        ("bind-port", Some(MESH_PORT.to_string())),
        ("cluster-tls", (!has_certificate).then(|| "true".to_owned())),
        ("existing", layout.is_service.then(|| "true".to_owned())),
        ("seal-key-file", (!layout.is_service).then_some(seal_key)),
    ] {
        if let Some(default) = default.filter(|_| !old.contains_key(key)) {
            entries.entry(key.to_owned()).or_insert(default);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_entries_replace_old_ones_and_comments_stay() {
        let entries = [("host", "::1"), ("zone", "07"), ("bind-port", "7")];
        let entries = entries.map(|(key, text)| (key.to_owned(), literal(text))).into();
        let old = "#host = \"a\"\n host = \"b\"\nhttp-host = \"c\"\n";
        let new =
            "#host = \"a\"\nhttp-host = \"c\"\nbind-port = 7\nhost = \"::1\"\nzone = \"07\"\n";
        assert_eq!(merged(old, &entries), new);
    }
}
