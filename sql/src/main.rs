//! `net-sql`: DataFusion in a process of its own. Nodes start it; see docs/design/queries.md.
//!
//! Standard input is a socket to the node, which `net-sql-wire` describes.
//!
//! Invariants: the process has its limits before it reads a task; one thread does all work, so an answered ping
//! proves that time limits and cancellation work.

mod answer;
mod catalog;
mod conditions;
mod dialect;
mod error;
mod fragment;
mod functions;
mod guards;
mod link;
mod logs;
mod newest;
mod numeric;
mod postgres;
mod session;
mod settings;
mod source;
mod statement;
mod tables;
mod translate;

use std::io;
use std::os::fd::AsFd;
use std::process::ExitCode;

use net_sql_wire::limits::MAX_ENGINE_BYTES;
use net_sql_wire::{Call, PROTOCOL, Task, read_frame};
use rustix::process::{Resource, Rlimit, Signal, set_parent_process_death_signal, setrlimit};
use tokio::net::UnixStream;

use crate::link::Link;
use crate::session::Session;

type Fatal = Box<dyn std::error::Error>;

fn main() -> ExitCode {
    if std::env::args_os().nth(1).is_none_or(|argument| argument != PROTOCOL) {
        eprintln!(
            "net-sql {} is the SQL engine of aspen. Install it beside a node of the same \
             version, and ask with `aspen sql`",
            env!("CARGO_PKG_VERSION")
        );
        return ExitCode::from(2);
    }
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run() -> Result<(), Fatal> {
    let mut node = socket(io::stdin())?;
    let client = socket(io::stdout())?;
    confine()?;
    let task = read_frame(&mut node).await?;
    let link = Link::start(node);
    let last = match task {
        Task::Query(tables, query) => answer::run(&Session::new(&link, tables)?, query).await,
        Task::Fragment(fragment) => fragment::run(&link, fragment).await,
        Task::Connection(tables, key) => {
            return Ok(postgres::serve(Session::new(&link, tables)?, client, key).await?);
        }
    };
    link.call(Call::Send(last.map_err(error::explain))).await?;
    Ok(())
}

fn socket(descriptor: impl AsFd) -> io::Result<UnixStream> {
    let socket = std::os::unix::net::UnixStream::from(descriptor.as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

/// Afterwards the process can open no file and no socket, and gives way to its node.
fn confine() -> io::Result<()> {
    // The first call reads a file. Without its result, DataFusion maps a new stack for each walk through a
    // plan.
    stacker::remaining_stack();
    // Some containers and service units forbid these two. The limits below hold without them.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let _ = rustix::process::nice(5);
    set_parent_process_death_signal(Some(Signal::KILL))?;
    for (resource, most) in
        [(Resource::Data, MAX_ENGINE_BYTES), (Resource::Core, 0), (Resource::Nofile, 0)]
    {
        let most =
            Some(rustix::process::getrlimit(resource).maximum.map_or(most, |it| it.min(most)));
        setrlimit(resource, Rlimit { current: most, maximum: most })?;
    }
    Ok(())
}

/// Locks data that a panic cannot leave half changed.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
