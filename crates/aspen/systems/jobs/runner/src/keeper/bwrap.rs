//! The usual sandbox for jobs: `bwrap`, with new namespaces and a seccomp filter.
//!
//! `bwrap` builds the sandbox and then waits. Meanwhile the keeper opens the root through `/proc`, and fills
//! it. The open folder outlives the sandbox, so the keeper packs the results when no process is left to
//! interfere.
//!
//! Invariant: `bwrap` itself gets none of the job's variables.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use aspen_jobs::shell::exit_code_in;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use serde::Deserialize;

use super::folder::{FOLDERS, Folder};
use super::sandbox::{Access, BindMount, SandboxSpec};
use super::watch::Watch;
use super::{Launch, Report, sealed, seccomp};
use crate::user::as_user;

/// The processes of `bwrap`: one outside, and the init process inside.
const OWN_PROCESSES: u64 = 2;
/// Time for `bwrap` to build a sandbox, and between two looks at it.
const SETUP: (Duration, Duration) = (Duration::from_secs(60), Duration::from_micros(250));
const ISOLATION: &str = "--unshare-all --unshare-user --disable-userns --die-with-parent --new-session \
    --clearenv --cap-drop ALL --hostname localhost";

/// Options of `bwrap`, each followed by a zero byte. A file keeps secrets out of the list of processes.
#[derive(Default)]
struct Args(Vec<u8>);

impl Args {
    fn add(&mut self, words: &[&dyn AsRef<OsStr>]) {
        words.iter().for_each(|word| self.0.extend(word.as_ref().as_bytes().iter().chain(&[0])));
    }

    fn of(spec: &SandboxSpec, launch: &Launch, view: &[BindMount]) -> io::Result<Self> {
        let mut args = Self::default();
        ISOLATION.split(' ').for_each(|word| args.add(&[&word]));
        if spec.has_network {
            args.add(&[&"--share-net"]);
        }
        if spec.is_in_memory {
            args.add(&[&"--size", &launch.max_disk.to_string(), &"--tmpfs", &"/"]);
        } else {
            args.add(&[&"--bind", &Folder::create_root(&launch.folder, launch.user)?, &"/"]);
        }
        args.add(&[&"--proc", &"/proc", &"--dev", &"/dev"]);
        args.add(&[&"--size", &(launch.max_memory / 2).to_string(), &"--tmpfs", &"/dev/shm"]);
        if spec.image.is_none() {
            args.add(&[&"--dir", &"/var/tmp"]);
        }
        for BindMount { access, source, target } in view {
            let verb = match access {
                Access::Link => "--symlink",
                Access::Read => "--ro-bind",
                Access::Write => "--bind",
                Access::Device => "--dev-bind",
            };
            args.add(&[&verb, source, target]);
        }
        args.add(&[&"--remount-ro", &"/dev"]);
        FOLDERS.iter().for_each(|folder| args.add(&[&"--dir", &Path::new("/").join(folder)]));
        for (name, value) in launch.variables(Path::new("/job")) {
            args.add(&[&"--setenv", &name, &value]);
        }
        args.add(&[&"--chdir", &launch.start_folder(Path::new("/job"))]);
        Ok(args)
    }
}

/// Lets the next child inherit a file, and returns its number.
pub(super) fn pass(file: &impl AsFd) -> io::Result<String> {
    fcntl_setfd(file, FdFlags::empty())?;
    Ok(file.as_fd().as_raw_fd().to_string())
}

/// A line of `--json-status-fd`.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Status {
    child_pid: Option<i32>,
    exit_code: Option<i32>,
}

fn next_status(lines: &mut BufReader<PipeReader>) -> Option<Status> {
    serde_json::from_str(&lines.lines().next()?.ok()?).ok()
}

/// A sandbox whose command waits for [`PreparedSandbox::start`]. Dropping it before that ends the sandbox.
pub(super) struct PreparedSandbox {
    pub(super) folder: Folder,
    first: Pid,
    init: Pid,
    block: Option<PipeWriter>,
    status: BufReader<PipeReader>,
}

impl Drop for PreparedSandbox {
    fn drop(&mut self) {
        if self.block.is_some() {
            super::watch::abort(self.first);
        }
    }
}

impl PreparedSandbox {
    pub(super) fn new(
        bwrap: &Path,
        (spec, view): (&SandboxSpec, &[BindMount]),
        launch: &Launch,
        (script, input): (File, File),
    ) -> io::Result<Self> {
        let (program, words) = launch.words(&script, Path::new("/job"))?;
        let args = sealed(&Args::of(spec, launch, view)?.0[..])?;
        let filter = sealed(&seccomp::filter()?[..])?;
        let (status, status_end) = io::pipe()?;
        let (block_end, block) = io::pipe()?;
        // `bwrap` takes a closed pipe for the signal to start. With this copy, the keeper's death is no signal.
        pass(&block)?;
        let mut command = Command::new(bwrap);
        command.env_clear().current_dir("/").args(["--args", &pass(&args)?]);
        command.args(["--seccomp", &pass(&filter)?, "--block-fd", &pass(&block_end)?]);
        command.args(["--json-status-fd", &pass(&status_end)?, "--"]).arg(program).args(words);
        launch.create_cgroup(OWN_PROCESSES)?;
        let mut bwrap = launch.spawn(&mut command, input)?;
        drop(status_end);
        let mut status = BufReader::new(status);
        let init = next_status(&mut status).and_then(|status| Pid::from_raw(status.child_pid?));
        let first = Pid::from_child(&bwrap);
        let found = init
            .ok_or_else(not_built)
            .and_then(|init| Ok((init, wait_for_root(&mut bwrap, init)?)));
        let (init, folder) = found.inspect_err(|_| super::watch::abort(first))?;
        let built = Self { folder, first, init, block: Some(block), status };
        as_user(launch.user, || set_rlimits(spec, launch, init))?;
        built.folder.fill(launch, script)?;
        Ok(built)
    }

    pub(super) fn start<'l>(&'l mut self, launch: &'l Launch) -> io::Result<Watch<'l>> {
        self.block.iter().try_for_each(|mut block| block.write_all(b"\n"))?;
        self.block = None;
        Ok(Watch::new(launch, &self.folder, self.first, Some(self.init)))
    }
}

pub(super) fn run(
    bwrap: &Path,
    spec: &SandboxSpec,
    launch: &Launch,
    script: File,
    input: File,
) -> io::Result<Report> {
    let mut built = PreparedSandbox::new(bwrap, (spec, &spec.view()?), launch, (script, input))?;
    let error = built.start(launch)?.until_empty(None);
    // `bwrap` reports an exit code only if it has started the command.
    let has_run = next_status(&mut built.status).is_some_and(|status| status.exit_code.is_some());
    if !has_run && error.as_deref().and_then(exit_code_in) == Some(1) {
        return Err(launch.not_started("the sandbox has no such program, or cannot execute it"));
    }
    Ok(built.folder.results(launch, error))
}

/// Limits the init process, from which the job inherits.
fn set_rlimits(spec: &SandboxSpec, launch: &Launch, init: Pid) -> io::Result<()> {
    let mut limits = vec![(Resource::Core, 0)];
    limits.extend(spec.max_file(launch).map(|bytes| (Resource::Fsize, bytes)));
    if launch.cgroups.is_none() {
        // Since Linux 5.14, each user namespace has its own count. One more lets the keeper see an excess.
        limits.push((Resource::Nproc, launch.max_processes + OWN_PROCESSES));
        // This counts for one process, and also memory that it never touches. The keeper checks the sum.
        limits.push((Resource::Data, launch.max_memory.saturating_mul(2).max(1 << 30)));
    }
    limits.into_iter().try_for_each(|(resource, limit)| {
        let limit = Some(limit.min(getrlimit(resource).maximum.unwrap_or(u64::MAX)));
        prlimit(Some(init), resource, Rlimit { current: limit, maximum: limit })?;
        Ok(())
    })
}

fn not_built() -> io::Error {
    io::Error::other("bwrap cannot build the sandbox; the log says why")
}

/// Waits until the init process has changed its root. `bwrap` does not announce that.
fn wait_for_root(bwrap: &mut Child, init: Pid) -> io::Result<Folder> {
    let root = format!("/proc/{}/root", init.as_raw_nonzero());
    let begun = Instant::now();
    loop {
        match Folder::open(Path::new(&root)) {
            Ok(folder) if !folder.is_of_machine()? => return Ok(folder),
            _ if bwrap.try_wait()?.is_some() => return Err(not_built()),
            _ if begun.elapsed() > SETUP.0 => return Err(io::Error::other("bwrap hangs")),
            _ => std::thread::sleep(SETUP.1),
        }
    }
}
