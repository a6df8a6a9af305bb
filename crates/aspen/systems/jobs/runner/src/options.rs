//! The job runner's configuration: sandbox, mounts and resource limits.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::User;

/// How a [`Runner`](crate::Runner) runs jobs.
#[derive(Clone, Debug)]
pub struct Options {
    /// The operator's own command, for jobs that bring none. It runs in the worker's folder, without a sandbox.
    pub command: Vec<String>,
    /// The sandbox of submitted commands. Without one, they can do everything that their user can.
    pub sandbox: Option<Sandbox>,
    /// The user of all jobs. Default: the worker's user, but user 65534 in the sandbox of a worker that is
    /// root.
    pub user: Option<User>,
    /// The parent folder of job folders and unpacked images. Default: a sandbox has its folder in memory, and
    /// the rest is in the system's temporary folders.
    pub work_dir: Option<PathBuf>,
    /// The limits of each job.
    pub limits: Limits,
}

impl Options {
    /// The parent folder of large files.
    pub(crate) fn disk(&self) -> PathBuf {
        self.work_dir.clone().unwrap_or_else(|| "/var/tmp".into())
    }

    /// Whether submitted jobs have their folders in memory. The keeper could not fill a runtime's tmpfs.
    pub(crate) fn is_in_memory(&self) -> bool {
        let can_be = |sandbox: &Sandbox| !matches!(sandbox.isolation, Isolation::Oci { .. });
        self.work_dir.is_none() && self.sandbox.as_ref().is_some_and(can_be)
    }

    pub(crate) fn allows_network(&self) -> bool {
        self.sandbox.as_ref().is_some_and(|sandbox| sandbox.allows_network)
    }
}

/// What a job in the sandbox may reach beside its own folder.
#[derive(Clone, Debug, Default)]
pub struct Sandbox {
    /// What separates the job from the machine.
    pub isolation: Isolation,
    /// Whether jobs can ask for the network of this machine.
    pub allows_network: bool,
    /// A folder with the system for jobs that bring no image. Default: the programs of this machine.
    pub image: Option<PathBuf>,
    /// Files and folders of this machine that all jobs see.
    pub mounts: Vec<Mount>,
    /// Files such as the worker's token. The runner refuses to start if jobs could see one.
    pub private: Vec<PathBuf>,
}

/// The kinds of sandboxes.
#[derive(Clone, Debug, Default)]
pub enum Isolation {
    /// Namespaces and seccomp.
    #[default]
    Bwrap,
    /// A virtual machine for each job, on x86-64.
    Vm {
        /// The absolute path of a Linux kernel, as a bzImage.
        kernel: PathBuf,
        /// Processors of each machine.
        cpus: u8,
        /// Whether to use KVM or emulation. Default: KVM if the kernel boots with it.
        uses_kvm: Option<bool>,
    },
    /// A container for each job. The worker must be root.
    Oci {
        /// An OCI runtime and its options, separated by spaces.
        runtime: String,
    },
}

/// A file or folder that jobs see at the same path. As text: `PATH`, or `PATH:rw`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Mount {
    /// An absolute path without links.
    pub path: PathBuf,
    /// Whether jobs can write there. No limit covers these files.
    pub is_writable: bool,
}

impl FromStr for Mount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let writable = text.strip_suffix(":rw");
        let path = std::fs::canonicalize(writable.unwrap_or(text))
            .map_err(|error| format!("{error}. Pass PATH or PATH:rw"))?;
        if path.parent().is_none()
            || ["/job", "/proc", "/dev"].iter().any(|own| path.starts_with(own))
        {
            return Err("the sandbox needs this path itself".to_owned());
        }
        Ok(Self { path, is_writable: writable.is_some() })
    }
}

/// The limits of one attempt. A job that exceeds one fails.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Limits {
    /// Bytes of memory of all its processes. With a cgroup, a folder in memory counts too.
    pub memory: u64,
    /// Processes and threads at the same time.
    pub processes: u64,
    /// Bytes of its folder. Default: see [`limits`](crate::limits).
    pub disk: Option<u64>,
    /// Its time, whatever the job asks for.
    pub time: Duration,
    /// Bytes of its output.
    pub output: u64,
    /// Bytes of its artifacts together, and also of its cache.
    pub archive: u64,
    /// Bytes of its unpacked image.
    pub image: u64,
}
