//! The node of a cluster, and the commands that start one: `start`, `init`, `join`, `dev` and `cluster
//! recover`.
//!
//! Results go to stdout, everything else to stderr. The exit code is 0 after a requested stop, 2 for invalid
//! settings, and 1 for everything else.
#![allow(clippy::print_stdout, reason = "a program whose results are what it prints")]

mod address;
pub(crate) mod agents;
mod auth;
mod cache_folder;
mod certificates;
mod cluster_identity;
mod cluster_settings;
mod dev;
mod disk_key;
mod health;
pub(crate) mod host;
pub(crate) mod http;
mod identity;
mod invitations;
mod joining;
mod machine;
mod maintenance;
mod member_log;
mod members;
pub(crate) mod parts;
mod protected;
mod recover;
mod restore;
mod run_error;
pub(crate) mod settings;
mod settings_file;
mod setup;
mod status;
mod superseded;
pub(crate) mod tables;
mod ticket_file;
mod upgrade;

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use agents::process::{AgentProcess, is_agent};
use aspen_command::{Entry, Section};
use clap::{ArgMatches, FromArgMatches};
use net_node::StopSignals;
use parts::Parts;
use run_error::RunError;
use sd_notify::NotifyState;
use settings::{NodeArguments, Settings, SettingsError};
use setup::{InitArguments, JoinArguments, Setup};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};

const START_EXAMPLES: &str = "\
Examples:
  aspen start                         start the node of `aspen init` or `aspen join` again
  aspen start --data-dir ./node-1     a cluster of one node, without tokens

Flags win over environment variables, variables over the settings file. Exit codes: 0 stopped
normally, 2 invalid settings, 1 any other error.";

/// The commands that run a node.
pub(crate) fn entries() -> Vec<Entry> {
    let dev = Entry::process::<dev::DevArguments>(
        "dev",
        "Run a cluster on this machine until Ctrl-C",
        |matches, _| {
            // Its nodes log what happens; the command shows the results.
            net_console::start_logs("ASPEN_LOG", "error");
            on_one_thread(dev::run(parsed(&matches))).unwrap_or(ExitCode::FAILURE)
        },
    );
    let about = "Begin a cluster with tokens and TLS. Prints your login and the recovery key";
    let init =
        Entry::process::<InitArguments>("init", about, |flags, _| set_up(setup::init(flags)));
    let about = "Join a cluster with an invitation";
    let join =
        Entry::process::<JoinArguments>("join", about, |flags, _| set_up(setup::join(flags)));
    let start = Entry::process::<NodeArguments>("start", "Run a node of a cluster", |_, words| {
        start(words)
    });
    let about =
        "Continue from this machine, after most voters are lost or machines went back in time";
    let recover =
        Entry::process::<recover::RecoverArguments>("cluster recover", about, |matches, _| {
            net_console::start_logs("ASPEN_LOG", "info");
            ended(on_one_thread(recover::run(parsed(&matches))))
        });
    let listed = [dev, init, join, start.examples(START_EXAMPLES)];
    listed
        .map(|entry| entry.section(Section::Nodes))
        .into_iter()
        .chain([disk_key::entry(), recover])
        .collect()
}

fn parsed<T: FromArgMatches>(matches: &ArgMatches) -> T {
    T::from_arg_matches(matches).unwrap_or_else(|error| error.exit())
}

fn start(words: Vec<OsString>) -> ExitCode {
    // s3s logs each rejected request as an error.
    net_console::start_logs("ASPEN_LOG", member_log::FILTER);
    stop_with_parent();
    match Settings::read(words) {
        Ok(settings) => serve(settings, None),
        Err(error) => ended(Some(Err(error.into()))),
    }
}

/// Prepares a node, and has it run: as the machine's service, or in this process.
fn set_up(prepare: impl Future<Output = Result<Setup, RunError>>) -> ExitCode {
    // The log must not hide what the user has to do next.
    net_console::start_logs("ASPEN_LOG", "warn,openraft=error,s3s=off,h2=off");
    match on_one_thread(prepare) {
        Some(Ok(setup)) if !setup.runs_here() => ended(on_one_thread(setup.finish())),
        Some(Ok(setup)) => match setup.settings() {
            Ok(settings) if setup.is_service() => restore_for_service(settings, setup),
            Ok(settings) => serve(settings, Some(setup)),
            Err(error) => ended(Some(Err(error))),
        },
        failed => ended(failed.map(|failed| failed.map(drop))),
    }
}

fn restore_for_service(settings: Settings, setup: Setup) -> ExitCode {
    let folder = settings.data_dir.clone();
    match serve(settings, Some(setup)) {
        code if code != ExitCode::SUCCESS => code,
        _ if setup::is_unfinished(&folder) => {
            let text = "the restore was interrupted. Repeat the command to continue it";
            ended(Some(Err(RunError::Unfinished(text.to_owned()))))
        }
        _ => ended(Some(setup::hand_to_service())),
    }
}

fn serve(settings: Settings, setup: Option<Setup>) -> ExitCode {
    net_commands::otlp::start();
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

/// Threads for listeners and background work: one for each core that consensus leaves, and at least two.
fn pool_threads() -> usize {
    std::thread::available_parallelism().map_or(0, |cores| cores.get() - 1).max(2)
}

/// Time after which an idle thread for blocking work ends. Tokio wakes these threads in turn, so with its ten
/// seconds a light load keeps all threads of the largest burst. Each holds 2 to 3 MiB of freed memory.
const IDLE_THREAD_LIFE: Duration = Duration::from_millis(100);

fn runtime(builder: &mut Builder) -> Option<Runtime> {
    builder.enable_all().thread_keep_alive(IDLE_THREAD_LIFE);
    builder.build().inspect_err(|error| tracing::error!("cannot start: {error}")).ok()
}

/// Says why the program's work failed, if it did.
fn ended(end: Option<Result<(), RunError>>) -> ExitCode {
    match end {
        Some(Ok(())) => ExitCode::SUCCESS,
        Some(Err(RunError::Rejoins)) => {
            // Only a new process can open the data folder again.
            let mut words = std::env::args_os();
            let error = Command::new(words.next().unwrap_or_default()).args(words).exec();
            tracing::error!(%error, "{}", RunError::Rejoins);
            ExitCode::FAILURE
        }
        Some(Err(error)) => {
            for line in format!("{error}{}", error.advice()).lines() {
                tracing::error!("{line}");
            }
            match error {
                // A service manager tries again after this code.
                RunError::Settings(SettingsError::Address(..)) => ExitCode::FAILURE,
                RunError::Settings(_)
                | RunError::Setup(_)
                | RunError::Superseded
                | RunError::AgentTooOld
                | RunError::AgentRemoved => ExitCode::from(2),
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

/// Says that the node runs. Returns only if the process is to end after its setup.
async fn announce(setup: Option<Setup>) -> Result<(), RunError> {
    // A service manager waits for this, so that clients find the node once it has started the service.
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!("cannot tell the service manager that the node is ready: {error}");
    }
    if let Some(setup) = setup {
        setup.finish().await?;
        if setup.exits() {
            return Ok(());
        }
    }
    std::future::pending().await
}

async fn run(settings: Settings, setup: Option<Setup>, pool: Handle) -> Result<(), RunError> {
    // Listened to before anybody can know that the node runs. During an import, Ctrl-C is for the import.
    let listens = !setup.as_ref().is_some_and(Setup::imports);
    let mut signals =
        listens.then(StopSignals::listen_without_hangup).transpose().map_err(RunError::Signal)?;
    let mut stop = async || match &mut signals {
        Some(signals) => signals.recv().await,
        None => std::future::pending().await,
    };
    // SIGHUP asks for the certificates to be read again. The handler stays when this is dropped.
    drop(signal(SignalKind::hangup()).map_err(RunError::Signal)?);
    let folder = settings.data_dir.clone();
    disk_key::unlock(&folder, settings.disk_key.key_file.as_deref())?;
    superseded::check(&folder).await?;
    if is_agent(&folder) {
        let mut agent = tokio::select! {
            biased;
            agent = AgentProcess::start(settings, pool) => agent?,
            () = stop() => return Ok(()),
        };
        let end = tokio::select! {
            biased;
            failed = announce(setup) => failed,
            () = stop() => Ok(()),
            end = agent.follow() => Err(end),
        };
        agent.stop().await;
        return end;
    }
    let parts = tokio::select! {
        biased;
        parts = Parts::start(settings, pool) => {
            parts.map_err(|error| cluster_settings::after_failed_start(&folder, error))?
        }
        // The data written so far is in the same state as after a crash.
        () = stop() => return Ok(()),
    };
    let begin = async {
        parts.join().await?;
        announce(setup).await
    };
    let end = tokio::select! {
        biased;
        failed = begin => failed,
        end = parts.wait_for_end(stop()) => end,
    };
    parts.stop().await;
    end
}
