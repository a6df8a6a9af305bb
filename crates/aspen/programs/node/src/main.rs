//! The server: `aspen-node` runs one node, `aspen-node dev` a cluster of them on this machine.
//!
//! Results go to stdout, everything else to stderr. The exit code is 0 after a stop that was asked
//! for, 2 for settings that cannot be used, and 1 for everything else.
#![allow(clippy::print_stdout, reason = "a program whose results are what it prints")]

mod address;
mod arguments;
mod auth;
mod certificates;
mod counter;
mod dev;
mod health;
mod host;
mod http;
mod identity;
mod invitations;
mod joining;
mod machine;
mod maintenance;
mod members;
mod parts;
mod protected;
mod recover;
mod restore;
mod run_error;
mod settings;
mod settings_file;
mod setup;
mod status;
mod systems;
mod tables;
mod ticket_file;

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, Parser};
use net_node::StopSignals;
use sd_notify::NotifyState;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use arguments::{Arguments, Command};
use parts::Parts;
use run_error::RunError;
use settings::Settings;
use setup::Setup;

/// A request allocates many small parts of messages, rows and tasks: the system's allocator
/// takes a tenth of its processor time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(code) = net_host::run_compiler() {
        return code;
    }
    if net_detect::run_helper(std::env::args_os().skip(1)) {
        return ExitCode::SUCCESS;
    }
    let arguments = Arguments::parse();
    // The nodes of a development cluster say what happens; the command shows the results.
    let default = match arguments.command {
        // Each request that is refused is an error to s3s.
        None => "info,openraft=warn,s3s=off,h2=off",
        // What the user must do next is not to drown in the log.
        Some(Command::Init(_) | Command::Join(_)) => "warn,openraft=error,s3s=off,h2=off",
        Some(Command::Dev(_)) => "error",
        Some(Command::Recover(_)) => "info",
        Some(Command::Completions { .. } | Command::ManPages { .. }) => "error",
    };
    net_console::start_logs("ASPEN_LOG", default);
    match arguments.command {
        Some(Command::Dev(arguments)) => {
            return on_one_thread(dev::run(arguments)).unwrap_or(ExitCode::FAILURE);
        }
        Some(Command::Recover(arguments)) => return ended(on_one_thread(recover::run(arguments))),
        Some(Command::Completions { shell }) => {
            let script = net_console::completions(shell, &mut Arguments::command());
            // A reader that has enough is no failure.
            let _ = std::io::stdout().write_all(&script);
            return ExitCode::SUCCESS;
        }
        Some(Command::ManPages { folder }) => return write_man_pages(&folder),
        Some(Command::Init(_)) => return set_up(setup::init()),
        Some(Command::Join(arguments)) => return set_up(setup::join(arguments.invitation)),
        None => {}
    }
    stop_with_parent();
    match Settings::read(std::env::args_os().collect()) {
        Ok(settings) => serve(settings, None),
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::from(2)
        }
    }
}

/// Prepares a node, and has it run: as the machine's service, or in this process.
fn set_up(prepare: impl Future<Output = Result<Setup, RunError>>) -> ExitCode {
    match on_one_thread(prepare) {
        Some(Ok(setup)) if setup.is_service() => ended(on_one_thread(setup.start_service())),
        Some(Ok(setup)) => match setup.settings() {
            Ok(settings) => serve(settings, Some(setup)),
            Err(error) => ended(Some(Err(error))),
        },
        failed => ended(failed.map(|failed| failed.map(drop))),
    }
}

fn serve(settings: Settings, setup: Option<Setup>) -> ExitCode {
    let Some(pool) = runtime(
        Builder::new_multi_thread().worker_threads(pool_threads()).thread_name("aspen-pool"),
    ) else {
        return ExitCode::FAILURE;
    };
    ended(on_one_thread(async move {
        let end = run(settings, setup, pool.handle().clone()).await;
        // It ends first, since its tasks may use sockets and timers of this thread.
        let _ = net_task::spawn_blocking(|| pool.shutdown_timeout(LAST_WORK)).await;
        end
    }))
}

/// Threads for doors and background work: one for each core that consensus leaves, and at least two.
fn pool_threads() -> usize {
    std::thread::available_parallelism().map_or(0, |cores| cores.get() - 1).max(2)
}

fn runtime(builder: &mut Builder) -> Option<Runtime> {
    builder.enable_all().build().inspect_err(|error| tracing::error!("cannot start: {error}")).ok()
}

fn write_man_pages(folder: &Path) -> ExitCode {
    match net_console::write_man_pages(Arguments::command(), folder) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("cannot write man pages to {}: {error}", folder.display());
            ExitCode::from(2)
        }
    }
}

/// Says why the program's work failed, if it did.
fn ended(end: Option<Result<(), RunError>>) -> ExitCode {
    match end {
        Some(Ok(())) => ExitCode::SUCCESS,
        Some(Err(error)) => {
            tracing::error!("{error}{}", error.advice());
            match error {
                RunError::Settings(_) | RunError::Setup(_) => ExitCode::from(2),
                _ => ExitCode::FAILURE,
            }
        }
        None => ExitCode::FAILURE,
    }
}

/// A node of a development cluster does not outlive the command that started it.
fn stop_with_parent() {
    if std::env::var_os(dev::CHILD_VARIABLE).is_some() {
        let signal = Some(rustix::process::Signal::TERM);
        if let Err(error) = rustix::process::set_parent_process_death_signal(signal) {
            tracing::warn!("the node will not stop with its parent: {error}");
        }
    }
}

/// Time for work on other threads to end, once the node has stopped.
const LAST_WORK: Duration = Duration::from_secs(5);

/// Runs the program's work to its end; `None` when the runtime does not start.
fn on_one_thread<T>(work: impl Future<Output = T>) -> Option<T> {
    // One thread: a request of the mesh, its consensus and its answer stay on it, so that none of them costs
    // a wake-up of another thread. The log's syncs and checkpoints have threads of their own.
    let runtime = runtime(&mut Builder::new_current_thread())?;
    let done = runtime.block_on(work);
    // A plugin may still compute. Everything that must be on disk is there.
    runtime.shutdown_timeout(LAST_WORK);
    Some(done)
}

async fn run(settings: Settings, setup: Option<Setup>, pool: Handle) -> Result<(), RunError> {
    // Listened to before anybody can know that the node runs.
    let mut signals = StopSignals::listen_without_hangup().map_err(RunError::Signal)?;
    // SIGHUP asks for the certificates to be read again. The handler stays when this is dropped.
    drop(signal(SignalKind::hangup()).map_err(RunError::Signal)?);
    let parts = tokio::select! {
        biased;
        parts = Parts::start(settings, pool) => parts?,
        // The data written so far is in the same state as after a crash.
        () = signals.recv() => return Ok(()),
    };
    let begin = async {
        parts.join().await?;
        // A service manager waits for this, so that clients find the node once it has started the service.
        if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
            tracing::warn!("cannot tell the service manager that the node is ready: {error}");
        }
        if let Some(setup) = setup {
            setup.finish().await?;
        }
        std::future::pending().await
    };
    let end = tokio::select! {
        biased;
        failed = begin => failed,
        end = parts.wait_for_end(&mut signals) => end,
    };
    parts.stop().await;
    end
}
