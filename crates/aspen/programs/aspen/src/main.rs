//! `aspen`: the one program. It runs nodes, and it is the command line of clusters and meshes.
//!
//! `systems` lists what the program consists of, `tree` builds the command line from that list, and `node` is
//! the node of a cluster. A build without the feature `server` has neither that node nor `mount`.

mod manual;
mod mesh;
#[cfg(feature = "server")]
mod node;
mod systems;
mod tree;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use aspen_command::{
    Action, ClusterOptions, Entry, Failure, Globals, Outcome, Printer, Scope, Session,
};
use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches};
use net_commands::paths::MeshOptions;

/// A request allocates many small parts of messages, rows and tasks: the system's allocator takes a tenth of a
/// node's processor time.
#[cfg(feature = "server")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Other names of the program, and the command that each one chooses.
const LINKS: [(&str, &str); 3] =
    [("aspen-node", "start"), ("aspen-fuse", "mount"), ("net-mesh", "mesh")];

fn main() -> ExitCode {
    // The program starts itself again to compile WebAssembly, to detect GPUs, and to guard the command of a
    // job.
    if let Some(code) = net_host::run_compiler() {
        return code;
    }
    if net_detect::run_helper(std::env::args_os().skip(1)) || aspen_jobs_commands::run_keeper() {
        return ExitCode::SUCCESS;
    }
    let is_json = std::env::args_os().any(|word| word == "--json");
    words().and_then(dispatch).unwrap_or_else(|error| {
        // Help and the version are results too.
        if is_json && error.use_stderr() {
            return Printer::new(true).failure(&net_commands::usage_failure(&error));
        }
        error.exit()
    })
}

/// The words after `aspen`. A link adds the command that it stands for.
fn words() -> Result<Vec<OsString>, clap::Error> {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    let program = if words.is_empty() { OsString::new() } else { words.remove(0) };
    let is_called = |name: &str| Path::new(&program).ends_with(name);
    #[cfg(feature = "server")]
    if is_called(aspen_fuse::HELPER) {
        return aspen_fuse::from_helper(words);
    }
    words
        .splice(..0, LINKS.iter().filter(|(name, _)| is_called(name)).map(|(_, word)| word.into()));
    Ok(words)
}

fn dispatch(mut words: Vec<OsString>) -> Result<ExitCode, clap::Error> {
    let mut entries = systems::entries();
    let start = tree::command_position(&words);
    for entry in &entries {
        let Action::Process(main) = entry.action else { continue };
        let end = start + entry.path.split(' ').count();
        if words.get(start..end).is_some_and(|typed| typed.iter().eq(entry.path.split(' '))) {
            words.drain(start..end);
            let name = format!("aspen {}", entry.path);
            words.insert(0, name.clone().into());
            let command =
                entry.define().bin_name(name).version(tree::VERSION).display_name("aspen");
            return Ok(main(command.try_get_matches_from(&words)?, words));
        }
    }
    let first = words.get(start).and_then(|word| word.to_str()).map(str::to_owned);
    let root = tree::for_command(&entries, first.as_deref());
    let line = std::iter::once("aspen".into()).chain(words.clone());
    let matches = match root.try_get_matches_from(line) {
        Ok(matches) => matches,
        Err(error) => {
            return match tree::respell_format(words, &error) {
                Some(words) => dispatch(words),
                None => Err(tree::suggest(&entries, first.as_deref(), error)),
            };
        }
    };
    let (index, own) = tree::find(&entries, &matches)?;
    let session = session(
        &matches,
        tree::scope_of(&entries, matches.subcommand_name()).unwrap_or(Scope::Cluster),
    )?;
    let entry = entries.swap_remove(index);
    let printer = session.printer();
    Ok(match run(entry, &session, own) {
        Ok(outcome) => outcome.print(&printer),
        Err(failure) => printer.failure(&failure),
    })
}

fn session(matches: &ArgMatches, scope: Scope) -> Result<Session, clap::Error> {
    // A command has only the options of its scope.
    let cluster = (scope != Scope::Mesh).then(|| ClusterOptions::from_arg_matches(matches));
    let mesh = (scope != Scope::Cluster).then(|| MeshOptions::from_arg_matches(matches));
    Ok(Session::new(
        Globals::from_arg_matches(matches)?,
        cluster.transpose()?.unwrap_or_default(),
        mesh.transpose()?.unwrap_or_default(),
        matches.value_source("timeout") == Some(ValueSource::CommandLine),
    ))
}

fn run(entry: Entry, session: &Session, matches: &ArgMatches) -> Result<Outcome, Failure> {
    let Action::Request(request) = entry.action else {
        return Err(Failure::usage(format!("write options after `aspen {}`", entry.path)));
    };
    if entry.scope == Scope::Cluster && session.mesh_options != MeshOptions::default() {
        return Err(Failure::usage(format!(
            "`aspen {}` needs a cluster, and takes no options of a mesh",
            entry.path
        )));
    }
    let filter = match session.globals.verbose {
        0 if entry.scope == Scope::Cluster => None,
        0 => Some("net=warn"),
        1 => Some("aspen_client=debug,net=info,warn"),
        _ => Some("aspen_client=trace,debug"),
    };
    filter.into_iter().for_each(|filter| net_console::start_logs("ASPEN_LOG", filter));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::other(format!("cannot start: {error}")))?;
    runtime.block_on(async {
        let result = request(session, matches).await;
        if let Some(cluster) = session.connected().filter(|_| result.is_ok()) {
            aspen_identity_commands::context::refresh(cluster, entry.path == "cluster").await;
        }
        session.close(result).await
    })
}
