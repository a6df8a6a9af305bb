//! The job runner: detects the machine's features at startup, and configures each keeper process.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use aspen_client::Client;
use aspen_jobs::shell::{Network, ShellJob};
use bytes::Bytes;
use tokio::io::AsyncReadExt;
use tokio::process::ChildStdout;

use crate::boot::Boot;
use crate::cgroup::Cgroups;
use crate::images::Images;
use crate::keeper::{Backend, Ending, Launch, Runtime, SandboxSpec, Vm, system_paths};
use crate::limits::{MAX_FOLDER_IN_MEMORY_BYTES, MAX_FOLDER_ON_DISK_BYTES};
use crate::paths::{SYSTEM_PATH, random_name};
use crate::{Isolation, Options, Sandbox, User, keeper_handle};

/// Variables of the worker that a job gets too. Others, such as its token, stay with the worker.
const INHERITED: [&str; 6] = ["PATH", "HOME", "USER", "LANG", "TZ", "TMPDIR"];
/// The test of a sandbox. It needs no program but the shell.
const TEST: &str = r#"
[ "$PWD" = /job/work ] && : >file && [ ! -w /usr ] && [ $$ -le 32 ] || { echo it does not isolate; exit 1; }
[ -x /job/script ] || { echo the folder of jobs is mounted noexec: pass another --work-dir; exit 1; }
while read -r name value; do [ "$name$value" = Seccomp:2 ] && exit; done </proc/self/status
echo it has no seccomp filter; exit 1
"#;

/// Why a runner cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Change the options.
    #[error("{0}")]
    Options(String),
    /// Repair the machine, or do without a sandbox.
    #[error("the sandbox does not work: {0}")]
    Sandbox(String),
}

/// Runs the jobs of a worker.
pub struct Runner {
    pub(crate) client: Client,
    pub(crate) options: Options,
    pub(crate) images: Images,
    cgroups: Option<Cgroups>,
    backend: Option<Backend>,
    boot: Option<Boot>,
    /// The user of jobs in the sandbox.
    sandbox_user: Option<User>,
}

/// The absolute path of a program.
fn find(program: &str) -> Result<PathBuf, String> {
    let folders = std::env::var_os("PATH").unwrap_or_else(|| SYSTEM_PATH.into());
    let mut paths = std::env::split_paths(&folders).map(|folder| folder.join(program));
    let found = if program.contains('/') {
        std::path::absolute(program).ok().filter(|path| path.is_file())
    } else {
        paths.find(|path| path.is_absolute() && path.is_file())
    };
    found.ok_or_else(|| format!("the program {program} is not installed"))
}

/// Fails if jobs could see a private file, or the folders of other jobs.
fn check_privacy(sandbox: &Sandbox, work_dir: &Path) -> Result<(), StartError> {
    let mounts = sandbox.mounts.iter().map(|mount| mount.path.clone());
    let system = sandbox.image.clone().map_or_else(system_paths, |image| vec![image]);
    let visible: Vec<_> = mounts.chain(system).filter_map(|it| it.canonicalize().ok()).collect();
    let private = sandbox.private.iter().map(PathBuf::as_path).chain([work_dir]);
    for path in private.filter_map(|path| path.canonicalize().ok()) {
        if let Some(folder) = visible.iter().find(|folder| path.starts_with(folder)) {
            let path = path.display();
            let folder = folder.display();
            return Err(StartError::Options(format!(
                "jobs must not read {path}, but the sandbox shows them {folder}. Move one of the two"
            )));
        }
    }
    Ok(())
}

/// Fails if a mount is inside another one. It could hide it, or a job could put a link in its path.
fn check_nesting(sandbox: &Sandbox) -> Result<(), StartError> {
    let paths: Vec<_> =
        sandbox.mounts.iter().map(|mount| &mount.path).chain(&sandbox.image).collect();
    for (index, path) in paths.iter().enumerate() {
        let overlaps = |other: &&&PathBuf| path.starts_with(other) || other.starts_with(path);
        if let Some(other) = paths[..index].iter().find(overlaps) {
            let path = path.display();
            let other = other.display();
            return Err(StartError::Options(format!(
                "cannot mount both {other} and {path}: one is inside the other. Mount separate folders"
            )));
        }
    }
    Ok(())
}

impl Runner {
    /// Looks for control groups, and runs a test job in the sandbox, if there is one. `tell` gets news of a
    /// slow start.
    pub async fn start(
        client: Client,
        options: Options,
        tell: &dyn Fn(&str),
    ) -> Result<Self, StartError> {
        let sandbox_user = options.user.clone().or_else(User::in_place_of_root);
        let images = options.disk();
        if let Some(sandbox) = &options.sandbox {
            if sandbox_user.as_ref().is_some_and(|user| user.ids.0 == 0) {
                let text = "jobs in a sandbox cannot run as root. Choose another user";
                return Err(StartError::Options(text.to_owned()));
            }
            check_privacy(sandbox, &images)?;
            check_nesting(sandbox)?;
        }
        let ids = sandbox_user.as_ref().map(|user| user.ids);
        let images = Images::new(&images, ids, options.limits.image);
        let cgroups = Cgroups::find();
        let mut runner =
            Self { client, options, images, cgroups, backend: None, boot: None, sandbox_user };
        let started = match runner.options.sandbox.as_ref().map(|it| it.isolation.clone()) {
            None => Ok(()),
            Some(Isolation::Bwrap) => {
                runner.test(Backend::Bwrap(find("bwrap").map_err(StartError::Sandbox)?)).await
            }
            Some(Isolation::Vm { kernel, cpus, uses_kvm }) => {
                runner.start_vm(&kernel, cpus, uses_kvm, tell).await
            }
            Some(Isolation::Oci { runtime }) => runner.start_oci(&runtime).await,
        };
        started.map(|()| runner).map_err(StartError::Sandbox)
    }

    async fn start_oci(&mut self, runtime: &str) -> Result<(), String> {
        if self.sandbox_user.is_none() || self.cgroups.is_none() {
            return Err("the worker is not root, or has no cgroup".to_owned());
        }
        let mut words = runtime.split_whitespace().map(str::to_owned);
        let program = find(&words.next().unwrap_or_default())?.to_string_lossy().into_owned();
        let words = [program].into_iter().chain(words).collect();
        self.test(Backend::Oci(Runtime { words, init: find("tini-static")? })).await
    }

    async fn start_vm(
        &mut self,
        kernel: &Path,
        cpus: u8,
        uses_kvm: Option<bool>,
        tell: &dyn Fn(&str),
    ) -> Result<(), String> {
        if !cfg!(target_arch = "x86_64") {
            return Err("QEMU has its microvm only for x86-64".to_owned());
        }
        let bwrap = find("bwrap")?;
        let qemu = find("qemu-system-x86_64")?;
        let mut drivers = Vec::new();
        drivers.extend(self.options.work_dir.iter().flat_map(|_| ["virtio_blk", "ext4"]));
        drivers.extend(self.options.allows_network().then_some("virtio_net"));
        let boot = Boot::prepare(&self.options.disk(), kernel, &drivers).await;
        let boot = self.boot.insert(boot.map_err(|error| error.to_string())?);
        let vm = Vm { bwrap, qemu, boot: boot.folder.clone(), kvm: None, cpus };
        tell("booting a virtual machine as a test");
        if uses_kvm != Some(false) {
            let tested = match boot.kvm(self.sandbox_user.as_ref().map(|user| user.ids)) {
                Ok(kvm) => self.test(Backend::Vm(Vm { kvm: Some(kvm), ..vm.clone() })).await,
                Err(error) => Err(format!("cannot use /dev/kvm: {error}")),
            };
            match tested {
                Err(why) if uses_kvm.is_none() => tell(&format!(
                    "the test fails with KVM: {why}. Trying emulation, which is far slower"
                )),
                tested => return tested,
            }
        }
        self.test(Backend::Vm(vm)).await
    }

    /// Uses a sandbox from now on, and runs a test job in it.
    async fn test(&mut self, backend: Backend) -> Result<(), String> {
        self.backend = Some(backend);
        let args = ["/bin/sh", "-c", TEST].map(str::to_owned).into();
        let launch = self.launch(ShellJob { args, ..ShellJob::default() }, true, None);
        let mut said = String::new();
        let log =
            async |output: ChildStdout| drop(output.take(4_096).read_to_string(&mut said).await);
        let report =
            keeper_handle::run(&launch, (Bytes::new(), Bytes::new()), log, std::future::pending());
        let report = report.await.unwrap_or_else(|error: io::Error| Err(error.to_string()));
        match report {
            Ok(Ending::Completed(_) | Ending::RunAgain(_)) => Ok(()),
            Ok(Ending::Lost(error)) => {
                Err(said.lines().take(2).fold(error, |all, line| format!("{all}: {line}")))
            }
            Err(error) => Err(said.lines().last().map_or(error, str::to_owned)),
        }
    }

    /// How jobs are confined, such as `bwrap, seccomp, cgroup v2`. After a semicolon follow the limits that
    /// only the keeper checks, so that a hostile job can exceed them.
    pub fn description(&self) -> String {
        let has_sandbox = self.backend.is_some();
        let is_vm = self.boot.is_some();
        let mut parts = vec![match &self.backend {
            None => "none".to_owned(),
            Some(Backend::Bwrap(_)) => "bwrap, seccomp".to_owned(),
            Some(Backend::Vm(vm)) => {
                format!("vm ({})", if vm.kvm.is_some() { "KVM" } else { "emulated" })
            }
            Some(Backend::Oci(runtime)) => {
                let program = runtime.words.first().and_then(|path| path.rsplit('/').next());
                format!("{:.32}, seccomp", program.unwrap_or_default())
            }
        }];
        let mut missing = Vec::new();
        match &self.cgroups {
            Some(groups) => parts.push(format!("cgroup v{}", groups.job.version)),
            None if has_sandbox => parts.push("rlimits".to_owned()),
            None => {}
        }
        if self.options.allows_network() {
            parts.push("network on request".to_owned());
        }
        missing.extend(self.cgroups.is_none().then_some("memory"));
        missing.extend((self.cgroups.is_none() && !has_sandbox).then_some("processes"));
        missing.extend((!self.options.is_in_memory()).then_some("disk"));
        if missing.is_empty() || is_vm {
            parts.join(", ")
        } else {
            format!("{}; no hard limit on {}", parts.join(", "), missing.join(", "))
        }
    }

    /// Says why this worker cannot do what a job asks for, if it cannot.
    pub(crate) fn check(&self, job: &ShellJob) -> Result<(), &'static str> {
        match (&self.options.sandbox, job.network) {
            (Some(sandbox), Some(Network::Host)) if !sandbox.allows_network => {
                Err("it asks for the network, but its worker was started without --allow-network")
            }
            (None, Some(Network::None)) => {
                Err("it asks to run without a network, but its worker has no sandbox")
            }
            (None, _) if job.image.is_some() => {
                Err("it has an image, but its worker has no sandbox")
            }
            _ => Ok(()),
        }
    }

    /// Bytes of a job's folder.
    pub(crate) fn max_disk(&self) -> u64 {
        let is_in_memory = self.options.is_in_memory();
        let usual =
            if is_in_memory { MAX_FOLDER_IN_MEMORY_BYTES } else { MAX_FOLDER_ON_DISK_BYTES };
        self.options.limits.disk.unwrap_or(usual)
    }

    /// The orders for a keeper, without archives, script and input. `is_submitted` tells the command of a job
    /// from the operator's own.
    pub(crate) fn launch(&self, job: ShellJob, is_submitted: bool, image: Option<&Path>) -> Launch {
        let Options { sandbox, work_dir, limits, .. } = &self.options;
        let sandbox = sandbox.as_ref().filter(|_| is_submitted).zip(self.backend.clone());
        let sandbox = sandbox.map(|(sandbox, backend)| SandboxSpec {
            backend,
            image: image.map(Path::to_owned).or_else(|| sandbox.image.clone()),
            mounts: sandbox.mounts.clone(),
            has_network: job.network == Some(Network::Host),
            is_in_memory: self.options.is_in_memory(),
        });
        let user = if sandbox.is_some() { &self.sandbox_user } else { &self.options.user };
        let mut env = variables(user.as_ref(), sandbox.as_ref());
        env.extend(job.env);
        let parent = match sandbox {
            Some(_) => self.options.disk(),
            None => work_dir.clone().unwrap_or_else(std::env::temp_dir),
        };
        let name = random_name("aspen-job");
        Launch {
            args: job.args,
            env,
            script_bytes: 0,
            input_bytes: 0,
            folder: parent.join(&name),
            has_own_folder: is_submitted,
            inputs: Vec::new(),
            working_dir: job.working_dir,
            outputs: Vec::new(),
            user: user.as_ref().map(|user| user.ids),
            cgroups: self.cgroups.as_ref().map(|groups| groups.for_job(&name)),
            sandbox,
            max_memory: limits.memory,
            max_processes: limits.processes,
            max_disk: self.max_disk(),
        }
    }
}

/// The variables that a job has unless it sets them.
fn variables(user: Option<&User>, sandbox: Option<&SandboxSpec>) -> BTreeMap<String, String> {
    let inherited = INHERITED.iter().filter_map(|name| Some((*name, std::env::var(name).ok()?)));
    let mut env: BTreeMap<&str, String> = inherited.collect();
    if let Some(user) = user {
        env.extend([("USER", user.name.clone()), ("HOME", user.home.clone())]);
    }
    if let Some(sandbox) = sandbox {
        env.remove("TMPDIR");
        env.insert("HOME", "/job/home".to_owned());
        env.extend(sandbox.image.as_ref().map(|_| ("PATH", SYSTEM_PATH.to_owned())));
    }
    env.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
