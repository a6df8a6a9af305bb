//! The events that stop a CLI command: Ctrl-C, other signals, and the exit of the program that reads its
//! output.

use std::future::pending;
use std::io::stdout;

use net_node::StopSignals;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use tokio::sync::oneshot;

use crate::Failure;

/// Listens for the signals that stop a process.
pub fn stop_signals() -> Result<StopSignals, Failure> {
    StopSignals::listen()
        .map_err(|error| Failure::other(format!("cannot listen for signals: {error}")))
}

/// Waits until the process is told to stop. From then on, a second Ctrl-C ends it at once.
#[net_task::boxed(?Send)]
pub async fn stop_signal() -> Result<(), Failure> {
    stop_signals()?.recv().await;
    Ok(())
}

/// Waits until no program reads stdout any more, as after `| head -1`. A command that follows events would
/// otherwise hear of it with its next output.
#[net_task::boxed(?Send)]
pub async fn output_closed() {
    let (closed, hears) = oneshot::channel();
    let watch = move || {
        let out = stdout();
        // Errors are reported always, and nothing else is asked for.
        let mut watched = [PollFd::new(&out, PollFlags::empty())];
        let ended = loop {
            match poll(&mut watched, None) {
                Err(Errno::INTR) => {}
                ended => break ended,
            }
        };
        if ended.is_ok() {
            // The command may have ended.
            let _ = closed.send(());
        }
    };
    // The thread ends with the process.
    let is_watched = std::thread::Builder::new().spawn(watch).is_ok();
    if !is_watched || hears.await.is_err() {
        pending::<()>().await;
    }
}

/// Waits until a command that follows events is to end: it is told to stop, or its output is not read any more.
#[net_task::boxed(?Send)]
pub async fn until_stopped() -> Result<(), Failure> {
    tokio::select! {
        stopped = stop_signal() => stopped,
        () = output_closed() => Ok(()),
    }
}

/// Waits until the process is told to stop, which is a failure: the command has not finished. The caller then
/// drops its calls, so that nodes stop working on them.
#[net_task::boxed(?Send)]
pub async fn aborted_by_signal() -> Result<(), Failure> {
    stop_signal().await?;
    Err(Failure::other("stopped before the command finished"))
}
