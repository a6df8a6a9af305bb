//! The keeper: a small process between the worker and one job.
//!
//! The worker sends it a [`Launch`] as a line of JSON, then the script and the input, and keeps that pipe open.
//! The job writes to the keeper's standard output. The keeper's [`Report`] goes to its standard error.
//!
//! Invariant: when the keeper ends, no process of the job is left. It ends the job when the pipe closes, and so
//! also when the worker is killed. Running a job twice at once would be worse than running it again.

mod bwrap;
mod folder;
mod oci;
mod sandbox;
mod seccomp;
mod tree;
mod vm;
mod watch;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, Read, Seek, Write};
use std::os::unix::fs::fchown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use rustix::process::{Pid, getpid, set_child_subreaper, setsid};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

use self::folder::Folder;
pub(crate) use self::oci::Runtime;
pub(crate) use self::sandbox::{Backend, SandboxSpec, system_paths};
pub(crate) use self::vm::Vm;
use self::watch::Watch;
pub use self::watch::{GRACE, is_termination};
use crate::archive::{Input, Output};
use crate::cgroup::Cgroups;
use crate::user::Ids;

/// The argument that makes a program a keeper.
pub(crate) const COMMAND: &str = "keep-job";

/// What a keeper is to run.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Launch {
    pub(crate) args: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) script_bytes: u64,
    pub(crate) input_bytes: u64,
    /// Where the keeper creates the job's folder, unless that is in memory.
    pub(crate) folder: PathBuf,
    /// Whether the job starts in that folder, and not in the worker's.
    pub(crate) has_own_folder: bool,
    /// What that folder has at the start.
    pub(crate) inputs: Vec<Input>,
    /// Where in that folder the command starts.
    pub(crate) working_dir: Option<String>,
    /// The files of that folder to keep.
    pub(crate) outputs: Vec<Output>,
    pub(crate) user: Ids,
    pub(crate) cgroups: Option<Cgroups>,
    pub(crate) sandbox: Option<SandboxSpec>,
    pub(crate) max_memory: u64,
    pub(crate) max_processes: u64,
    pub(crate) max_disk: u64,
}

/// How a job has ended, unless it has failed.
#[derive(Serialize, Deserialize)]
pub(crate) enum Ending {
    /// With what it wrote to `$ASPEN_RESULT`.
    Completed(String),
    /// With the time that it wrote to `$ASPEN_RUN_AGAIN`.
    RunAgain(Duration),
    /// Its keeper was killed, and has left no report.
    Lost(String),
}

/// How the job has ended, or why it has failed.
pub(crate) type Report = Result<Ending, String>;

/// Is the keeper of a job, if a [`Runner`](crate::Runner) has started this process for that. Call it first in
/// `main`, and exit with the code 0 if it returns `true`.
pub fn keep_if_asked() -> bool {
    if !std::env::args_os().skip(1).eq([COMMAND]) {
        return false;
    }
    let report: Report = keep().unwrap_or_else(|error| Err(format!("cannot run it: {error}")));
    // If the worker is gone, no process waits for the report.
    let _ = serde_json::to_vec(&report).map(|report| io::stderr().write_all(&report));
    true
}

/// Closes the files that the worker has inherited. In a sandbox they would be a way out.
fn close_inherited() -> io::Result<()> {
    let names = fs::read_dir("/proc/self/fd")?.flatten().map(|entry| entry.file_name());
    let open: Vec<i32> = names.filter_map(|name| name.to_str()?.parse().ok()).collect();
    // One of them was the listing itself, and is closed already.
    open.into_iter().filter(|fd| *fd > 2).for_each(|fd| _ = nix::unistd::close(fd));
    Ok(())
}

fn keep() -> io::Result<Report> {
    close_inherited()?;
    // Without this the job could type into the worker's terminal, and so act as the worker's user.
    setsid()?;
    // Signals are caught and dropped: the worker decides when the job stops. The job would inherit "ignore".
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _context = runtime.enter();
    for kind in [SignalKind::hangup, SignalKind::interrupt, SignalKind::quit, SignalKind::terminate]
    {
        drop(signal(kind())?);
    }
    // Processes whose parent ends come to the keeper, so that none can leave the job.
    set_child_subreaper(Some(getpid()))?;
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    let launch: Launch = serde_json::from_str(&line)?;
    let report = launch.run();
    // The janitor does the rest.
    let _ = crate::user::as_user(launch.user, || fs::remove_dir_all(&launch.folder));
    let _ = fs::remove_dir(&launch.folder);
    let groups = launch.cgroups.iter().flat_map(|groups| groups.job.folders());
    groups.for_each(|group| _ = fs::remove_dir(group));
    report
}

/// A file in memory that no process can change.
fn sealed(mut content: impl Read) -> io::Result<File> {
    let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
    let mut file = File::from(memfd_create("job", flags)?);
    io::copy(&mut content, &mut file)?;
    fcntl_add_seals(&file, SealFlags::GROW | SealFlags::SHRINK | SealFlags::WRITE)?;
    file.rewind().map(|()| file)
}

/// The next bytes from the worker.
fn receive(bytes: u64) -> io::Result<File> {
    let file = sealed(io::stdin().lock().take(bytes))?;
    let is_whole = file.metadata()?.len() == bytes;
    if is_whole { Ok(file) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

impl Launch {
    fn run(&self) -> io::Result<Report> {
        let script = receive(self.script_bytes)?;
        let input = receive(self.input_bytes)?;
        if let Some((user, group)) = self.user {
            // Scripts open /dev/stdout and /dev/stderr again.
            fchown(io::stdout(), Some(user), Some(group))?;
        }
        match &self.sandbox {
            Some(sandbox) => sandbox.run(self, script, input),
            None => self.run_without_sandbox(script, input),
        }
    }

    /// Creates the job's control group, with space for the processes of its sandbox.
    fn create_cgroup(&self, own: u64) -> io::Result<()> {
        self.cgroups
            .iter()
            .try_for_each(|it| it.job.create(self.max_memory, self.max_processes + own))
    }

    /// The command that removes the job's container; empty if it has none.
    pub(crate) fn removal(&self) -> Vec<String> {
        match self.sandbox.as_ref().map(|sandbox| &sandbox.backend) {
            Some(Backend::Oci(runtime)) => oci::removal(runtime, self),
            Some(Backend::Bwrap(_) | Backend::Vm(_)) | None => Vec::new(),
        }
    }

    fn run_without_sandbox(&self, script: File, input: File) -> io::Result<Report> {
        self.create_cgroup(0)?;
        let root = Folder::create_root(&self.folder, self.user)?;
        let folder = Folder::open(&root)?;
        let job = root.join("job");
        let (program, args) = self.words(&script, &job)?;
        folder.fill(self, script)?;
        let mut command = Command::new(program);
        command.args(args).env_clear().envs(self.variables(&job));
        if self.has_own_folder {
            command.current_dir(self.start_folder(&job));
        }
        let child = self.spawn(&mut command, input).map_err(|error| self.not_started(error))?;
        let error = Watch::new(self, &folder, Pid::from_child(&child), None).until_empty(None);
        Ok(folder.results(self, error))
    }

    fn variables(&self, job: &Path) -> BTreeMap<&str, OsString> {
        let files = [("ASPEN_RESULT", "result"), ("ASPEN_RUN_AGAIN", "again")];
        let own = self.env.iter().map(|(name, value)| (name.as_str(), value.into()));
        own.chain(files.map(|(name, file)| (name, job.join(file).into()))).collect()
    }

    /// The program and its arguments. `job` is the path of the folder with the script, as the job sees it.
    fn words(&self, mut script: &File, job: &Path) -> io::Result<(OsString, Vec<OsString>)> {
        let mut start = Vec::new();
        let path = job.join("script").into_os_string();
        script.take(4).read_to_end(&mut start)?;
        script.rewind()?;
        let program = match &start[..] {
            [] => Vec::new(),
            [b'#', b'!', ..] | b"\x7fELF" => vec![path],
            _ => vec!["/bin/sh".into(), path],
        };
        let mut words = program.into_iter().chain(self.args.iter().map(Into::into));
        let program =
            words.next().ok_or_else(|| io::Error::other("it has no script and no command"))?;
        Ok((program, words.collect()))
    }

    fn start_folder(&self, job: &Path) -> PathBuf {
        job.join("work").join(self.working_dir.as_deref().unwrap_or(".")).components().collect()
    }

    fn not_started(&self, why: impl std::fmt::Display) -> io::Error {
        let program = self.args.first().filter(|_| self.script_bytes == 0);
        let program = program.map_or("the interpreter of the script", String::as_str);
        io::Error::other(format!("{program}: {why}"))
    }

    /// Starts the first process of the job, as its user and in its control group.
    fn spawn(&self, command: &mut Command, input: File) -> io::Result<Child> {
        command.stdin(input).stderr(io::stdout()).process_group(0);
        if let Some((user, group)) = self.user {
            command.uid(user).gid(group);
        }
        // If the machine runs out of memory, the kernel is to kill the job and not a node.
        let _ = fs::write("/proc/self/oom_score_adj", "1000");
        match &self.cgroups {
            Some(groups) => groups.spawn(|| command.spawn()),
            None => command.spawn(),
        }
    }
}
