//! Job control: the CLI and its child process share the terminal, as a shell and its jobs do.
//!
//! The child has a process group of its own, so that all of it can be stopped. It gets the terminal when it
//! first reads from it, and it is suspended (Ctrl-Z) and resumed together with this process.

use std::fs::File;
use std::io;

use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getpgrp, getpid, getsid, kill_process, kill_process_group,
    waitid,
};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use tokio::signal::unix::{self, SignalKind, signal};

/// The process group of a command.
pub(super) struct Job {
    group: Pid,
    /// Come when the command is suspended.
    changes: unix::Signal,
    /// Come when a person suspends this process.
    suspensions: unix::Signal,
}

/// Whether a process group has the terminal, if there is one.
fn is_foreground(group: Pid) -> bool {
    File::open("/dev/tty").is_ok_and(|terminal| tcgetpgrp(terminal) == Ok(group))
}

/// Gives the terminal to a process group.
fn give_terminal(group: Pid) {
    // The system suspends a process that does this from the background, unless it blocks the signal.
    let mut blocked = SigSet::empty();
    blocked.add(nix::sys::signal::Signal::SIGTTOU);
    let Ok(before) = blocked.thread_swap_mask(SigmaskHow::SIG_BLOCK) else { return };
    if let Ok(terminal) = File::open("/dev/tty") {
        // The group or the terminal may be gone, and then none needs the other.
        let _ = tcsetpgrp(terminal, group);
    }
    // The old mask is a valid one.
    let _ = before.thread_set_mask();
}

impl Job {
    /// Listens for signals about a process group that starts soon; `group` is known once it has.
    pub(super) fn listen() -> io::Result<impl FnOnce(Pid) -> Self> {
        let changes = signal(SignalKind::child())?;
        let suspensions = signal(SignalKind::from_raw(Signal::TSTP.as_raw()))?;
        Ok(move |group| Self { group, changes, suspensions })
    }

    /// Sends a signal to the command and to everything that it started.
    pub(super) fn send(&self, signal: Signal) {
        // They may have ended already.
        let _ = kill_process_group(self.group, signal);
    }

    /// Waits until the command is suspended, and has it resumed with this process.
    pub(super) async fn follow(&mut self) {
        tokio::select! {
            _ = self.changes.recv() => self.on_change(),
            _ = self.suspensions.recv() => self.send(Signal::TSTP),
        }
    }

    fn on_change(&self) {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
        let status = waitid(WaitId::Pid(self.group), options).ok().flatten();
        let Some(signal) = status.and_then(|status| status.stopping_signal()) else { return };
        let wants_terminal = [Signal::TTIN, Signal::TTOU].map(Signal::as_raw).contains(&signal);
        let had_terminal = is_foreground(self.group);
        // A shell with job control gives each job a group. Without one, nothing would resume this process.
        let is_job = getsid(None).is_ok_and(|session| session != getpgrp());
        if is_job && !(wants_terminal && is_foreground(getpgrp())) {
            self.take_terminal_back();
            // This returns when the shell resumes the process.
            let _ = kill_process(getpid(), Signal::STOP);
        }
        if (wants_terminal || had_terminal) && is_foreground(getpgrp()) {
            give_terminal(self.group);
        }
        self.send(Signal::CONT);
    }

    /// Takes the terminal from the command, if that has it.
    pub(super) fn take_terminal_back(&self) {
        if is_foreground(self.group) {
            give_terminal(getpgrp());
        }
    }
}
