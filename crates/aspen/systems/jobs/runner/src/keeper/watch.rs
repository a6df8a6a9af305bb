//! Watches a running job: its end, its limits, and the worker's order to stop it.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use aspen_jobs::shell::EXIT_CODE;
use net_console::size;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpgid, kill_process, kill_process_group, wait};

use super::Launch;
use super::folder::{Folder, bytes_in};
use super::tree::{self, Tree};

/// Time between SIGTERM and SIGKILL.
pub const GRACE: Duration = Duration::from_secs(5);
/// Time between two looks at the limits of a job.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The error of a job that the worker has stopped.
pub(super) const STOPPED: &str = "it was stopped";

/// Whether the error of a job says that SIGTERM has ended it, or a program of its script.
pub fn is_termination(error: &str) -> bool {
    let signal = Signal::TERM.as_raw();
    [signal, (128 + signal) << 8]
        .iter()
        .any(|status| failure(ExitStatus::from_raw(*status)).as_deref() == Some(error))
}

fn failure(status: ExitStatus) -> Option<String> {
    match (status.code(), status.signal()) {
        (Some(0), _) => None,
        (Some(code), _) => Some(format!("{EXIT_CODE}{code}")),
        (None, signal) => Some(format!("killed by signal {}", signal.unwrap_or_default())),
    }
}

/// Ends a sandbox whose command has not started. Its processes are still in one group.
pub(super) fn abort(group: Pid) {
    let _ = kill_process_group(group, Signal::KILL);
    while matches!(wait(WaitOptions::empty()), Ok(_) | Err(Errno::INTR)) {}
}

/// A sandbox whose job may be out of the reach of the keeper's signals.
pub(super) trait Guest {
    /// Has the job's processes sent SIGTERM. Must not wait for a child.
    fn terminate(&self);

    /// Whether the sandbox has no more use, and is to be killed.
    fn is_over(&self) -> bool {
        false
    }
}

/// What happens to a job.
enum Event {
    /// Its first process has ended.
    Ended(ExitStatus),
    /// The worker wants it stopped, or is gone.
    Stop,
    /// None of its processes is left.
    Empty,
}

/// Waits until a job ends, passes a limit or must stop.
pub(super) struct Watch<'l> {
    launch: &'l Launch,
    folder: &'l Folder,
    /// The keeper's child, which leads a process group.
    first: Pid,
    /// The init process of the sandbox.
    init: Option<Pid>,
    /// Whether the last look has found it. Afterwards its id may be another process's.
    has_init: bool,
    tree: Tree,
    /// The job's processes at the last scan, without the processes of `bwrap`.
    processes: Vec<Pid>,
    measure_at: Instant,
}

impl<'l> Watch<'l> {
    pub(super) fn new(
        launch: &'l Launch,
        folder: &'l Folder,
        first: Pid,
        init: Option<Pid>,
    ) -> Self {
        let tree = Tree::default();
        let measure_at = Instant::now() + POLL_INTERVAL;
        Self {
            launch,
            folder,
            first,
            init,
            has_init: false,
            tree,
            processes: Vec::new(),
            measure_at,
        }
    }

    /// Waits until no process of the job is left. Returns why the job has failed, if it has.
    pub(super) fn until_empty(&mut self, guest: Option<&dyn Guest>) -> Option<String> {
        let events = events(self.first);
        let mut error = None;
        let mut exceeded = None;
        let mut kill_at = None;
        loop {
            let event = events.recv_timeout(POLL_INTERVAL);
            match event {
                Ok(Event::Empty) | Err(RecvTimeoutError::Disconnected) => break,
                Ok(Event::Ended(status)) => error = error.or_else(|| failure(status)),
                // A job that ends well after SIGTERM has still not done its work.
                Ok(Event::Stop) if kill_at.is_none() => {
                    error = error.or_else(|| Some(STOPPED.to_owned()));
                }
                Ok(Event::Stop) | Err(RecvTimeoutError::Timeout) => {}
            }
            self.scan();
            exceeded = exceeded.or_else(|| self.exceeded());
            let is_over = exceeded.is_some() || guest.is_some_and(Guest::is_over);
            if is_over || kill_at.is_some_and(|at| at <= Instant::now()) {
                self.send(Signal::KILL);
            } else if kill_at.is_none() && event.is_ok() {
                match guest {
                    Some(guest) => guest.terminate(),
                    // A suspended process does not notice SIGTERM.
                    None => [Signal::TERM, Signal::CONT].into_iter().for_each(|it| self.send(it)),
                }
                kill_at = Some(Instant::now() + GRACE);
            }
        }
        self.processes.clear();
        if error.as_deref().is_some_and(|error| error != STOPPED) {
            // A job that reaches the size of its disk or of a file fails before the next measurement.
            self.measure_at = Instant::now();
        }
        let is_full = error.is_some() && self.is_in_memory() && self.folder.is_full();
        exceeded
            .or_else(|| self.exceeded())
            .or_else(|| is_full.then(|| self.disk_full_error()))
            .or(error)
    }

    fn scan(&mut self) {
        self.processes = match &self.launch.cgroups {
            Some(groups) => groups.job.processes(),
            None => self.tree.scan(),
        };
        self.has_init = self.init.is_some_and(|init| self.processes.contains(&init));
        if let Some(init) = self.init {
            self.processes.retain(|pid| ![self.first, init].contains(pid));
        }
    }

    fn is_in_memory(&self) -> bool {
        self.launch.sandbox.as_ref().is_some_and(|sandbox| sandbox.is_in_memory)
    }

    fn disk_full_error(&self) -> String {
        format!("its files need more than {} (--max-disk)", size(self.launch.max_disk))
    }

    fn exceeded(&mut self) -> Option<String> {
        let Launch { max_memory, max_processes, .. } = *self.launch;
        let (lacks_processes, lacks_memory) = match &self.launch.cgroups {
            Some(groups) => (groups.job.ran_out_of_processes(), groups.job.ran_out_of_memory()),
            None => (
                self.processes.len() as u64 > max_processes,
                tree::holds_more_than(&self.processes, max_memory),
            ),
        };
        if lacks_processes {
            return Some(format!(
                "it had more than {max_processes} processes and threads (--max-processes)"
            ));
        }
        if lacks_memory {
            let counts_files = self.is_in_memory() && self.launch.cgroups.is_some();
            let files = if counts_files { ", with its files" } else { "" };
            return Some(format!(
                "it used more than {} of memory{files} (--max-memory)",
                size(max_memory)
            ));
        }
        let begun = Instant::now();
        if self.is_in_memory() || begun < self.measure_at {
            return None;
        }
        let bytes = bytes_in(&self.launch.folder);
        // Measuring a large folder takes at most a tenth of the time.
        self.measure_at = Instant::now() + 9 * begun.elapsed();
        (bytes >= self.launch.max_disk).then(|| self.disk_full_error())
    }

    /// Sends a signal to all processes, which may have ended since the last look.
    fn send(&self, signal: Signal) {
        // The end of `bwrap` kills the whole sandbox at once, so it gets no other signal.
        let is_for_group = self.init.is_none() || signal == Signal::KILL;
        if is_for_group {
            // The group gets it at once, so that its processes cannot outrun it.
            let _ = kill_process_group(self.first, signal);
        }
        let lacks_it = |pid: &&Pid| !is_for_group || getpgid(Some(**pid)) != Ok(self.first);
        // A job can take over the init process, and keep it from ending with `bwrap`.
        let init = self.init.iter().filter(|_| self.has_init && signal == Signal::KILL);
        for pid in self.processes.iter().filter(lacks_it).chain(init) {
            let _ = kill_process(*pid, signal);
        }
    }
}

/// Starts the threads that wait for the worker and for the processes of the job.
fn events(first: Pid) -> mpsc::Receiver<Event> {
    let (sender, events) = mpsc::channel();
    let stop = sender.clone();
    std::thread::spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        stop.send(Event::Stop)
    });
    std::thread::spawn(move || {
        loop {
            match wait(WaitOptions::empty()) {
                Ok(Some((pid, status))) if pid == first => {
                    sender.send(Event::Ended(ExitStatus::from_raw(status.as_raw())))?;
                }
                Ok(_) | Err(Errno::INTR) => {}
                Err(_) => return sender.send(Event::Empty),
            }
        }
    });
    events
}
