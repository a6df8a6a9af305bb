//! A job sandbox that another runtime builds, such as `runc`. See the OCI Runtime Specification 1.0.2.
//!
//! After `create`, the container's first process is the keeper's child, and has the keeper's pipes.
//!
//! Invariants: only root can change the bundle; its file with the job's secrets is gone before the job starts.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{StatVfsMountFlags, statvfs};
use rustix::process::Pid;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::folder::Folder;
use super::sandbox::{Access, BindMount, SandboxSpec};
use super::watch::{Guest, Watch};
use super::{Launch, Report, seccomp};
use crate::cgroup::Cgroups;
use crate::paths::{SYSTEM_PATH, create_private};
use crate::user::as_user;

/// The init process. As process 1 the job would ignore SIGTERM, and have to wait for orphans.
const INIT: [&str; 3] = ["/dev/init", "-g", "--"];

/// The programs that run a container.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Runtime {
    /// The runtime, with its options.
    pub(crate) words: Vec<String>,
    /// The path of `tini-static`, which needs nothing of an image.
    pub(crate) init: PathBuf,
}

struct Container<'l> {
    runtime: &'l [String],
    id: String,
}

fn id_of(launch: &Launch) -> String {
    launch.folder.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// See [`Launch::removal`].
pub(super) fn removal(runtime: &Runtime, launch: &Launch) -> Vec<String> {
    [&runtime.words[..], &["delete".to_owned(), "--force".to_owned(), id_of(launch)]].concat()
}

impl Container<'_> {
    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(self.runtime.first().map_or("", String::as_str));
        command
            .args(self.runtime.iter().skip(1))
            .args(words)
            .arg(&self.id)
            .env("PATH", SYSTEM_PATH);
        command.stdin(Stdio::null()).stderr(io::stdout());
        command
    }
}

impl Guest for Container<'_> {
    fn terminate(&self) {
        let _ = self.command(&["kill"]).arg("TERM").stderr(Stdio::null()).spawn();
    }
}

fn succeed(command: &mut Command) -> io::Result<()> {
    let failed = || io::Error::other("the runtime cannot start the container");
    command.status()?.success().then_some(()).ok_or_else(failed)
}

/// The janitor removes the container and its bundle.
pub(super) fn run(
    runtime: &Runtime,
    spec: &SandboxSpec,
    launch: &Launch,
    script: File,
    input: File,
) -> io::Result<Report> {
    let groups = launch.cgroups.as_ref().ok_or_else(|| io::Error::other("it has no cgroup"))?;
    let bundle = &launch.folder;
    let container = Container { runtime: &runtime.words, id: id_of(launch) };
    create_private(bundle, None)?;
    fs::set_permissions(bundle, Permissions::from_mode(0o711))?;
    let root = Folder::create_root(&bundle.join("job"), launch.user)?;
    let config = json!({
        "ociVersion": "1.0.2",
        "hostname": "localhost",
        "root": { "path": root.to_string_lossy() },
        "process": process(spec, launch, &script)?,
        "mounts": as_user(launch.user, || mounts(spec, launch, &root, &runtime.init))?,
        "linux": linux(spec, launch, groups),
    });
    let folder = Folder::open(&root)?;
    let path = bundle.join("config.json");
    folder.fill(launch, script)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
    file.write_all(config.to_string().as_bytes())?;
    launch.create_cgroup(1)?;
    succeed(container.command(&["create", "--pid-file", "pid"]).current_dir(bundle).stdin(input))?;
    fs::remove_file(path)?;
    let init = fs::read_to_string(bundle.join("pid"))?.trim().parse().ok().and_then(Pid::from_raw);
    let Some(init) = init.filter(|init| groups.job.processes().contains(init)) else {
        return Err(io::Error::other("the container has died, or its runtime ignores cgroupsPath"));
    };
    succeed(&mut container.command(&["start"]))?;
    let error = Watch::new(launch, &folder, init, Some(init)).until_empty(Some(&container));
    Ok(folder.results(launch, error))
}

fn process(spec: &SandboxSpec, launch: &Launch, script: &File) -> io::Result<Value> {
    let job = Path::new("/job");
    let (user, group) = launch.user.ok_or_else(|| io::Error::other("it would run as root"))?;
    let (program, words) = launch.words(script, job)?;
    let words = std::iter::once(&program).chain(&words).map(|word| word.to_string_lossy());
    let env = launch
        .variables(job)
        .into_iter()
        .map(|(name, value)| format!("{name}={}", value.display()));
    let limit = |name: &str, limit: u64| json!({ "type": name, "hard": limit, "soft": limit });
    let mut limits = vec![limit("RLIMIT_CORE", 0)];
    limits.extend(spec.max_file(launch).map(|bytes| limit("RLIMIT_FSIZE", bytes)));
    Ok(json!({
        "args": INIT.map(Into::into).into_iter().chain(words).collect::<Vec<_>>(),
        "env": env.collect::<Vec<_>>(),
        "cwd": launch.start_folder(job).to_string_lossy(),
        "user": { "uid": user, "gid": group },
        "capabilities": { "bounding": [] },
        "noNewPrivileges": true,
        "oomScoreAdj": 1000,
        "rlimits": limits,
    }))
}

/// Lists the mounts, and creates the links in the root.
fn mounts(spec: &SandboxSpec, launch: &Launch, root: &Path, init: &Path) -> io::Result<Vec<Value>> {
    let mount = |kind: &str, source: &str, target: &str, options: &str| {
        let options: Vec<_> = options.split(',').chain(["nosuid"]).collect();
        json!({ "type": kind, "source": source, "destination": target, "options": options })
    };
    let mut mounts = vec![
        mount("proc", "proc", "/proc", "nodev"),
        mount("tmpfs", "tmpfs", "/dev", "mode=755,size=64k"),
        mount("devpts", "devpts", "/dev/pts", "newinstance,ptmxmode=0666"),
        mount(
            "tmpfs",
            "shm",
            "/dev/shm",
            &format!("nodev,mode=1777,size={}", launch.max_memory / 2),
        ),
    ];
    if spec.image.is_none() {
        fs::create_dir_all(root.join("var/tmp"))?;
    }
    for BindMount { access, source, target } in
        spec.view()?.into_iter().chain([BindMount::new(Access::Read, init, INIT[0])])
    {
        if access == Access::Link {
            symlink(source, root.join(target.file_name().unwrap_or_default()))?;
            continue;
        }
        // A changed name could be the name of a link, which the runtime would follow as root.
        let paths = source.to_str().zip(target.to_str());
        let (source, target) =
            paths.ok_or_else(|| io::Error::other("a mount's path is not UTF-8"))?;
        // The runtime is root, and would clear the flags that the source has.
        let flags = statvfs(source)?.f_flag;
        let is_read_only = access != Access::Write || flags.contains(StatVfsMountFlags::RDONLY);
        let mut options = "rbind,nodev,rnodev,rnosuid".to_owned();
        options.extend(is_read_only.then_some(",ro,rro"));
        options.extend(flags.contains(StatVfsMountFlags::NOEXEC).then_some(",noexec"));
        mounts.push(mount("bind", source, target, &options));
    }
    Ok(mounts)
}

fn linux(spec: &SandboxSpec, launch: &Launch, groups: &Cgroups) -> Value {
    let kinds = ["pid", "ipc", "uts", "mount", "cgroup"].into_iter();
    let kinds = kinds.chain((!spec.has_network).then_some("network"));
    json!({
        "namespaces": kinds.map(|kind| json!({ "type": kind })).collect::<Vec<_>>(),
        "cgroupsPath": groups.job.oci_path().to_string_lossy(),
        "resources": {
            "devices": [{ "allow": false, "access": "rwm" }],
            "memory": { "limit": launch.max_memory },
        },
        "maskedPaths": ["/proc/keys", "/proc/key-users"],
        "seccomp": seccomp::profile(),
    })
}
