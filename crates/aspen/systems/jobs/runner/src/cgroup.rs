//! Control groups of version 1 and 2, with which the kernel limits the memory and the processes of a job.
//!
//! The groups of jobs are below the worker's own group, so limits on the worker cover them too. See
//! `Documentation/admin-guide/cgroup-v2.rst` of Linux.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::process::Pid;
use serde::{Deserialize, Serialize};

use crate::paths::random_name;

const ROOT: &str = "/sys/fs/cgroup";

/// One group: its folder for each controller. In version 2 they are the same.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Cgroup {
    pub(crate) version: u8,
    memory: PathBuf,
    pids: PathBuf,
    /// Gives each job the same share of the processors, however many processes it has.
    cpu: Option<PathBuf>,
}

/// The groups that a worker uses.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Cgroups {
    /// The group of the worker and its keepers.
    pub(crate) home: Cgroup,
    /// The group of a job. In the answer of [`Cgroups::find`], the parent of all such groups.
    pub(crate) job: Cgroup,
}

fn write(folder: &Path, file: &str, value: impl ToString) -> io::Result<()> {
    let path = folder.join(file);
    let named = |error| io::Error::other(format!("cannot write {}: {error}", path.display()));
    fs::write(&path, value.to_string()).map_err(named)
}

fn read(folder: &Path, file: &str) -> String {
    fs::read_to_string(folder.join(file)).unwrap_or_default()
}

/// Whether a counter in a file with lines of `NAME NUMBER` is above zero.
fn has_counted(folder: &Path, file: &str, name: &str) -> bool {
    let is_counted = |(found, count)| found == name && count != "0";
    read(folder, file).lines().filter_map(|line| line.split_once(' ')).any(is_counted)
}

/// The path of this process for a controller; the controller of version 2 is empty.
fn own_path(controller: &str) -> Option<PathBuf> {
    let own = fs::read_to_string("/proc/self/cgroup").ok()?;
    let mut lines = own.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, path) = lines.find(|(names, _)| names.split(',').any(|name| name == controller))?;
    Some(Path::new(ROOT).join(controller).join(path.trim_start_matches('/')))
}

fn can_add_to(folder: &Path) -> bool {
    let probe = folder.join(random_name("aspen-probe"));
    folder.join("cgroup.procs").exists()
        && fs::create_dir(&probe).and_then(|()| fs::remove_dir(&probe)).is_ok()
}

impl Cgroups {
    /// The groups that this process may use, if any. It may move into a new group for that.
    pub(crate) fn find() -> Option<Self> {
        let usable = |controller| own_path(controller).filter(|path| can_add_to(path));
        if let Some((memory, pids)) = usable("memory").zip(usable("pids")) {
            let own = Cgroup { version: 1, memory, pids, cpu: usable("cpu") };
            return Some(Self { home: own.clone(), job: own });
        }
        let path = usable("")?;
        let lists = |file| {
            let listed = read(&path, file);
            ["memory", "pids"].iter().all(|name| listed.split_whitespace().any(|it| it == *name))
        };
        let job = Cgroup { version: 2, memory: path.clone(), pids: path.clone(), cpu: None };
        if lists("cgroup.subtree_control") {
            return Some(Self { home: job.clone(), job });
        }
        // A group that passes controllers on cannot have processes. Other processes are not ours to move.
        let is_alone = read(&path, "cgroup.procs").trim() == std::process::id().to_string();
        if !(is_alone && lists("cgroup.controllers")) {
            return None;
        }
        let home = job.child("worker");
        fs::create_dir_all(&home.pids).and_then(|()| home.enter()).ok()?;
        write(&path, "cgroup.subtree_control", "+memory +pids").ok()?;
        let _ = write(&path, "cgroup.subtree_control", "+cpu");
        Some(Self { home, job })
    }

    /// The groups of a job in a virtual machine.
    pub(crate) fn of_guest() -> Self {
        let home = Cgroup { version: 2, memory: ROOT.into(), pids: ROOT.into(), cpu: None };
        Self { job: home.child("job"), home }
    }

    pub(crate) fn for_job(&self, name: &str) -> Self {
        Self { home: self.home.clone(), job: self.job.child(name) }
    }

    /// Starts a process in the job's group. Moving it there afterwards would miss its first children.
    pub(crate) fn spawn<T>(&self, spawn: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let spawned = self.job.enter().and_then(|()| spawn());
        self.home.enter().and(spawned)
    }
}

impl Cgroup {
    fn child(&self, name: &str) -> Self {
        let memory = self.memory.join(name);
        let pids = self.pids.join(name);
        Self { version: self.version, memory, pids, cpu: self.cpu.as_ref().map(|it| it.join(name)) }
    }

    pub(crate) fn folders(&self) -> BTreeSet<&Path> {
        [&self.memory, &self.pids].into_iter().chain(&self.cpu).map(PathBuf::as_path).collect()
    }

    /// A job's group as a `cgroupsPath`. Version 1 has a path for each controller, so it needs a relative one.
    pub(crate) fn oci_path(&self) -> PathBuf {
        match self.pids.strip_prefix(ROOT) {
            Ok(path) if self.version == 2 => Path::new("/").join(path),
            _ => self.pids.file_name().unwrap_or_default().into(),
        }
    }

    /// Creates the group, with limits in bytes and in threads.
    pub(crate) fn create(&self, memory: u64, processes: u64) -> io::Result<()> {
        self.folders().into_iter().try_for_each(fs::create_dir)?;
        let (limit, swap) = match self.version {
            1 => ("memory.limit_in_bytes", ("memory.memsw.limit_in_bytes", memory)),
            _ => ("memory.max", ("memory.swap.max", 0)),
        };
        write(&self.memory, limit, memory)?;
        // The file is missing where the kernel does not count swap.
        let _ = write(&self.memory, swap.0, swap.1);
        if self.version == 1 {
            // A parent may pass on that processes wait for memory and are not killed.
            let _ = write(&self.memory, "memory.oom_control", 0);
            // Version 1 counts the buffers of sockets apart, and only if they have a limit.
            let _ = write(&self.memory, "memory.kmem.tcp.limit_in_bytes", memory / 2);
        }
        write(&self.pids, "pids.max", processes)
    }

    /// Moves the calling thread here, and in version 2 its whole process. One thread moves without a global
    /// lock, which takes several milliseconds.
    fn enter(&self) -> io::Result<()> {
        let file = if self.version == 1 { "tasks" } else { "cgroup.procs" };
        self.folders().into_iter().try_for_each(|folder| write(folder, file, 0))
    }

    pub(crate) fn processes(&self) -> Vec<Pid> {
        let listed = read(&self.pids, "cgroup.procs");
        listed.lines().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)).collect()
    }

    /// Whether the kernel has killed a process for lack of memory.
    pub(crate) fn ran_out_of_memory(&self) -> bool {
        let file = if self.version == 1 { "memory.oom_control" } else { "memory.events" };
        has_counted(&self.memory, file, "oom_kill")
    }

    /// Whether the kernel has refused a new process or thread.
    pub(crate) fn ran_out_of_processes(&self) -> bool {
        has_counted(&self.pids, "pids.events", "max")
    }
}
