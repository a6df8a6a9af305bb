//! The child process that a CLI command runs while it holds a resource, such as a lock.

mod job;
mod signals;

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::{Pid, Signal, test_kill_process_group};
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{Instant, sleep, timeout_at};

use self::job::Job;
pub use self::signals::Signals;
use crate::Failure;

/// Time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(10);
/// Time between two looks whether something of a command still runs.
const LOOK: Duration = Duration::from_millis(50);

/// A running command, and the process group of everything that it starts.
pub struct Process {
    child: Child,
    group: Pid,
    job: Job,
}

impl Process {
    /// Starts a command in a process group of its own.
    pub fn spawn(mut command: Command) -> Result<Self, Failure> {
        let program = command.as_std().get_program().to_owned();
        let failed = |error: std::io::Error| {
            Failure::usage(format!("cannot run {}: {error}", program.display()))
        };
        let job = Job::listen().map_err(failed)?;
        let child = command.process_group(0).spawn().map_err(failed)?;
        let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let group = group.ok_or_else(|| failed(std::io::ErrorKind::NotFound.into()))?;
        Ok(Self { child, group, job: job(group) })
    }

    /// The standard input of the command, if it was to be a pipe.
    pub fn take_stdin(&mut self) -> Option<ChildStdin> {
        self.child.stdin.take()
    }

    /// Waits for the end of the command, which gets the signals that this process gets.
    #[net_task::boxed(?Send)]
    pub async fn end(&mut self, signals: &mut Signals) -> Result<u8, Failure> {
        loop {
            tokio::select! {
                status = self.child.wait() => {
                    self.job.take_terminal_back();
                    let failed = |error| Failure::not_connected(format!("cannot wait for the command: {error}"));
                    return status.map(exit_code).map_err(failed);
                }
                kind = signals.next() => {
                    if let Some(signal) = Signal::from_named_raw(kind.as_raw_value()) {
                        self.job.send(signal);
                    }
                }
                () = self.job.follow() => {}
            }
        }
    }

    /// Asks the command to end, and kills what is left of it after ten seconds.
    #[net_task::boxed(?Send)]
    pub async fn stop(mut self, signals: &mut Signals) -> Result<u8, Failure> {
        let last = Instant::now() + GRACE;
        self.job.send(Signal::TERM);
        // A suspended process does not notice.
        self.job.send(Signal::CONT);
        let code = match timeout_at(last, self.end(signals)).await {
            Ok(code) => code?,
            Err(_) => {
                self.job.send(Signal::KILL);
                self.end(signals).await?
            }
        };
        while test_kill_process_group(self.group).is_ok() {
            if Instant::now() >= last {
                self.job.send(Signal::KILL);
                break;
            }
            sleep(LOOK).await;
        }
        Ok(code)
    }
}

/// The exit code as shells tell it: the end by a signal is 128 and the signal's number.
fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| Some(128 + status.signal()?));
    code.and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX)
}
