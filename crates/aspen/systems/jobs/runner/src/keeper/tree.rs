//! The processes of a job without a control group: all that descend from this process, as `/proc` shows them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rustix::process::{Pid, getpid};

/// Looks after which all processes of the machine are read again. Their ids may have been reused.
const FULL_RESCAN_POLLS: u32 = 20;

/// The descendants of this process.
#[derive(Default)]
pub(super) struct Tree {
    /// Processes of others. They are not read at each look.
    others: BTreeSet<i32>,
    looks: u32,
}

fn all() -> BTreeSet<i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

fn parent(pid: i32) -> Option<i32> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The name of the program stands in parentheses, and may have any bytes.
    let rest = std::str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    rest.split_whitespace().nth(1)?.parse().ok()
}

/// The sum of two amounts in a file of `/proc`, in bytes.
fn sum(pid: Pid, file: &str, names: [&str; 2]) -> Option<u64> {
    // The name of the program may have any bytes.
    let text = fs::read(format!("/proc/{}/{file}", pid.as_raw_nonzero())).ok()?;
    let text = String::from_utf8_lossy(&text);
    let kib = |name: &str| {
        let amount = text.lines().find_map(|line| line.strip_prefix(name))?;
        amount.split_whitespace().next()?.parse::<u64>().ok()
    };
    Some((kib(names[0])? + kib(names[1])?) << 10)
}

/// Bytes that a process has in RAM and that no file on a disk backs, also if it shares them.
fn resident(pid: Pid) -> Option<u64> {
    sum(pid, "status", ["RssAnon:", "RssShmem:"])
}

/// The same, but each page is divided among the processes that share it. The kernel walks all pages for this.
fn proportional(pid: Pid) -> Option<u64> {
    sum(pid, "smaps_rollup", ["Pss_Anon:", "Pss_Shmem:"])
}

/// Whether processes hold more than some bytes of memory together.
pub(super) fn holds_more_than(processes: &[Pid], limit: u64) -> bool {
    let exceeds = |bytes: fn(Pid) -> Option<u64>| {
        processes.iter().copied().filter_map(bytes).sum::<u64>() > limit
    };
    let exact = |pid| proportional(pid).or_else(|| resident(pid));
    // If a process ends during a pass, its pages count twice. So two passes must agree.
    exceeds(resident) && exceeds(exact) && exceeds(exact)
}

impl Tree {
    /// Finds the processes as they are now.
    pub(super) fn scan(&mut self) -> Vec<Pid> {
        self.looks += 1;
        if self.looks.is_multiple_of(FULL_RESCAN_POLLS) {
            self.others.clear();
        }
        let all = all();
        self.others.retain(|pid| all.contains(pid));
        let mut children = BTreeMap::<i32, Vec<i32>>::new();
        for pid in all.difference(&self.others) {
            if let Some(parent) = parent(*pid) {
                children.entry(parent).or_default().push(*pid);
            }
        }
        let mut open = vec![getpid().as_raw_nonzero().get()];
        let mut own = Vec::new();
        while let Some(pid) = open.pop() {
            let found = children.remove(&pid).unwrap_or_default();
            own.extend(found.iter().copied().filter_map(Pid::from_raw));
            open.extend(found);
        }
        // A process whose parent has just ended may be of the job. The next look decides.
        for (parent, pids) in children {
            if parent == 0 || self.others.contains(&parent) {
                self.others.extend(pids);
            }
        }
        own
    }
}
