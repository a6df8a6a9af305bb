//! The `aspen mesh identity` command: the identities on this machine.

use std::fs;
use std::io::ErrorKind;

use net_commands::input::confirm;
use net_commands::paths::Paths;
use net_crypto::{KeyFile, load_key_file};
use net_host::machine::check_name;
use serde_json::{Value, json};

use crate::args::IdentityCommand;
use crate::failure::{Exit, Failure};
use crate::print::{IDENTITY_COLUMNS, Printer};

pub(crate) fn run(
    paths: &Paths,
    command: &IdentityCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    match command {
        IdentityCommand::Create { name } => {
            check_name(name)?;
            let found = paths.load_identity(name)?;
            if !found.was_created {
                let message = format!(
                    "the identity {name} already exists. To replace its key, run `aspen mesh identity rotate {name}`"
                );
                return Err(Failure::new(Exit::Exists, message));
            }
            printer.record(&row(name, &found))
        }
        IdentityCommand::Ls => printer.table(&list(paths, printer), IDENTITY_COLUMNS),
        IdentityCommand::Show { name } => {
            let found = load(paths, name)?;
            let mut shown = row(name, &found);
            shown["file"] = json!(paths.key_file(name).display().to_string());
            shown["running"] = json!(paths.is_running(name));
            printer.record(&shown)
        }
        IdentityCommand::Rm { name, yes } => remove(paths, name, *yes, printer),
        IdentityCommand::Rotate { name } => {
            check_name(name)?;
            // A key that is damaged can be replaced as well.
            paths.check_identity(name)?;
            let path = paths.key_file(name);
            let unix = net_clock::now().seconds();
            let kept = path.with_extension(format!("key.{unix}"));
            fs::rename(&path, &kept).map_err(|error| {
                Failure::other(format!("cannot move {}: {error}", path.display()))
            })?;
            printer.note(&format!("the old key is now in {}", kept.display()));
            if paths.is_running(name) {
                printer.note(&format!("restart the node {name} to use the new key"));
            }
            printer.record(&row(name, &paths.load_identity(name)?))
        }
    }
}

/// An identity that exists.
fn load(paths: &Paths, name: &str) -> Result<KeyFile, Failure> {
    check_name(name)?;
    paths.check_identity(name)?;
    Ok(paths.load_identity(name)?)
}

fn remove(paths: &Paths, name: &str, is_sure: bool, printer: &Printer) -> Result<(), Failure> {
    check_name(name)?;
    paths.check_identity(name)?;
    // A key that is damaged can be removed as well.
    let found = load_key_file(&paths.key_file(name)).ok().flatten();
    let in_use =
        || Failure::new(Exit::Denied, format!("{name} is in use. Stop its node or command first"));
    let mut paths = paths.clone();
    name.clone_into(&mut paths.identity);
    if paths.is_running(&paths.identity) {
        return Err(in_use());
    }
    if !is_sure {
        let entity = found.as_ref().map(|found| found.keypair.entity_id().to_string());
        let entity = entity.unwrap_or_else(|| "it".to_owned());
        confirm(&format!("Delete {name} and its key? You cannot restore {entity}."))?;
    }
    // No node begins to run as it meanwhile, and that one did is forgotten.
    let claimed = paths.claim_node();
    let _claimed = claimed.map_err(|e| if e.exit == Exit::Exists { in_use() } else { e })?;
    let files =
        [paths.key_file(name), paths.tags_file(name), paths.peers_file(), paths.port_file()];
    for file in files {
        match fs::remove_file(&file) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                let message = format!("cannot remove {}: {error}", file.display());
                return Err(Failure::other(message));
            }
            Ok(()) | Err(_) => {}
        }
    }
    let mut removed = found.map_or_else(|| json!({ "name": name }), |found| row(name, &found));
    removed["removed"] = json!(true);
    printer.record(&removed)
}

fn row(name: &str, found: &KeyFile) -> Value {
    let entity = found.keypair.entity_id();
    json!({ "name": name, "identity": entity.to_string(), "node": entity.node_id().to_string() })
}

fn list(paths: &Paths, printer: &Printer) -> Value {
    let files = fs::read_dir(paths.folder().join("operator")).into_iter().flatten().flatten();
    let mut paths: Vec<_> = files.map(|file| file.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "key"));
    paths.sort();
    let rows = paths.iter().filter_map(|path| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        match load_key_file(path) {
            Ok(found) => found.map(|found| row(&name, &found)),
            // The others can be used all the same.
            Err(error) => {
                printer.note(&error.to_string());
                Some(json!({ "name": name, "error": error.to_string() }))
            }
        }
    });
    rows.collect()
}
