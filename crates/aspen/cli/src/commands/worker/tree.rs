//! The processes of a job: all that descend from this process, as `/proc` shows them.
//!
//! Control groups would be exact, but they need rights that a worker often lacks. Resource limits of the kernel
//! count for one process or for a whole user, and not for a job.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group};

/// Looks after which all processes of the machine are read again. Their ids may have been reused.
const FORGET: u32 = 20;

/// See the module.
pub(super) struct Tree {
    /// The process group of the job.
    group: Pid,
    own: Vec<Pid>,
    /// Processes of others. They are not read at each look.
    others: BTreeSet<i32>,
    looks: u32,
}

/// The places of two numbers in `/proc/PID/stat`, after the name.
const PARENT: usize = 1;
const SESSION: usize = 3;

fn all() -> BTreeSet<i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// Kills what is left of a job whose keeper was killed.
pub(super) fn kill_session(keeper: u32) {
    let left = all().into_iter().filter(|pid| stat(*pid, SESSION) == i32::try_from(keeper).ok());
    for pid in left.filter_map(Pid::from_raw) {
        let _ = (kill_process_group(pid, Signal::KILL), kill_process(pid, Signal::KILL));
    }
}

fn stat(pid: i32, place: usize) -> Option<i32> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The name of the program stands in parentheses, and may have any bytes.
    let rest = std::str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    rest.split_whitespace().nth(place)?.parse().ok()
}

/// Bytes of memory that a process has in RAM, without files and shared memory.
fn memory(pid: Pid) -> Option<u64> {
    let statm = fs::read_to_string(format!("/proc/{}/statm", pid.as_raw_nonzero())).ok()?;
    let mut pages = statm.split_whitespace().skip(1).map(str::parse::<u64>);
    let (resident, shared) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(shared) * rustix::param::page_size() as u64)
}

impl Tree {
    pub(super) fn new(group: Pid) -> Self {
        Self { group, own: Vec::new(), others: BTreeSet::new(), looks: 0 }
    }

    /// Finds the processes as they are now.
    pub(super) fn look(&mut self) {
        self.looks += 1;
        if self.looks.is_multiple_of(FORGET) {
            self.others.clear();
        }
        let all = all();
        self.others.retain(|pid| all.contains(pid));
        let mut children = BTreeMap::<i32, Vec<i32>>::new();
        for pid in all.difference(&self.others) {
            if let Some(parent) = stat(*pid, PARENT) {
                children.entry(parent).or_default().push(*pid);
            }
        }
        let mut open = vec![getpid().as_raw_nonzero().get()];
        self.own.clear();
        while let Some(pid) = open.pop() {
            let found = children.remove(&pid).unwrap_or_default();
            self.own.extend(found.iter().copied().filter_map(Pid::from_raw));
            open.extend(found);
        }
        // A process whose parent has just ended may be of the job. The next look decides.
        for (parent, pids) in children {
            if parent == 0 || self.others.contains(&parent) {
                self.others.extend(pids);
            }
        }
    }

    pub(super) fn processes(&self) -> usize {
        self.own.len()
    }

    pub(super) fn memory(&self) -> u64 {
        self.own.iter().copied().filter_map(memory).sum()
    }

    /// Sends a signal to all processes. The group gets it at once, so that its processes cannot outrun it.
    pub(super) fn send(&self, signal: Signal) {
        // Processes may have ended since the last look.
        let _ = kill_process_group(self.group, signal);
        let has_left = |pid: &&Pid| rustix::process::getpgid(Some(**pid)) != Ok(self.group);
        for pid in self.own.iter().filter(has_left) {
            let _ = kill_process(*pid, signal);
        }
    }
}
