//! Every published number of the project, each beside a peer or a limit of the same run.
//!
//! `bench NAME [--quick]` prints a table for people and a line of JSON for each row of the page.
//! `bench all` collects these lines and writes `docs/performance.md`.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::unwrap_used,
    reason = "a command-line program that stops at the first failure"
)]

mod all;
mod apply;
mod backlog;
mod bigstore;
mod bus;
mod calls;
mod caps;
mod catalog;
mod control;
mod coordination;
mod cores;
mod daemons;
mod dns;
mod git;
mod jobs;
mod kv;
mod limits;
mod logs;
mod measure;
mod nats;
mod objects;
mod paths;
mod peers;
mod plugins;
mod publish;
mod relay;
mod report;
mod router;
mod rpc;
mod sandbox;
mod sdk;
mod secrets;
mod stalls;
mod stream;
mod traffic;
mod wan;

use std::process::{Command, ExitCode};

use catalog::Run;
use clap::{Parser, Subcommand};
use measure::Plan;

/// Load generators and in-process nodes allocate from here, as `aspen` does.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const EXAMPLES: &str = "Examples:
  bench kv-write-64 --quick          measure one thing, and change no document
  bench all                          measure everything, and write docs/performance.md
  bench all --quick --skip slow      leave out long builds and long runs
  bench all store lock               repeat one group and one row

Each measurement builds or installs what it needs. With PROGRAMS_ARE_BUILT=1 it uses the programs beside bench.";

/// Measures one thing beside its limit or peer.
#[derive(Parser)]
#[command(version, about, after_help = EXAMPLES, arg_required_else_help = true)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Role>,
    /// What to measure; see `list`.
    name: Option<String>,
    /// Use fewer and shorter rounds.
    #[arg(long)]
    quick: bool,
    /// Build and install nothing, for example under a profiler.
    #[arg(long)]
    prepared: bool,
}

#[derive(Subcommand)]
enum Role {
    /// List the groups and their measurements.
    List,
    /// Run all measurements or some, and write their results into docs/performance.md.
    #[command(after_help = EXAMPLES)]
    All(all::Options),
    /// Write the tables and the chart of docs/performance.md from bench/results.json.
    Page,
    /// One end of a two-process measurement; started by the measurement itself.
    #[command(hide = true)]
    Peer {
        /// Which end.
        role: String,
    },
}

fn list() {
    for (group, measurements) in catalog::GROUPS {
        println!("{group}");
        for it in *measurements {
            println!("  {:18} {}{}", it.name, it.about, if it.is_slow() { " (slow)" } else { "" });
        }
    }
}

fn run_script(mut script: Command) -> Result<(), String> {
    let name = script.get_program().to_string_lossy().into_owned();
    let status = script.status().map_err(|error| format!("cannot run {name}: {error}"))?;
    match status.code() {
        Some(0) => Ok(()),
        // The script's last line says why.
        Some(code) => std::process::exit(code),
        None => Err(format!("{name} ended with {status}")),
    }
}

fn run_one(name: &str, arguments: &Arguments) -> Result<(), String> {
    let measurement = catalog::find(name)?;
    println!("{name}: {}", measurement.about);
    for need in measurement.needs.iter().filter(|_| !arguments.prepared) {
        run_script(paths::script("bench/prepare", need))?;
    }
    match measurement.run {
        Run::Code(run) => run(&Plan::new(arguments.quick)).print(name),
        Run::With(source) => run_one(source, arguments)?,
        Run::Script(path) => {
            let mut script = paths::script(path, "bench");
            if arguments.quick {
                script.envs([("BENCH_SECONDS", "10"), ("BENCH_MIB", "256")]);
            }
            run_script(script)?;
        }
    }
    Ok(())
}

fn run(arguments: &Arguments) -> Result<(), String> {
    match &arguments.command {
        Some(Role::List) => list(),
        Some(Role::All(options)) => all::run(options)?,
        Some(Role::Page) => all::files::save(&all::files::load()?)?,
        Some(Role::Peer { role }) => limits::run_peer(role),
        None => run_one(arguments.name.as_deref().unwrap_or_default(), arguments)?,
    }
    Ok(())
}

fn main() -> ExitCode {
    if let Some(code) = net_wasm::run_compiler() {
        return code;
    }
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
