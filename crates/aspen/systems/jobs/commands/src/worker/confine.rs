//! The flags of `job worker start` for the sandbox and the limits of jobs.

use std::path::PathBuf;
use std::time::Duration;

use aspen_client::Client;
use aspen_command::{Exit, Failure, TokenSource};
use aspen_runner::{Isolation, Limits, Mount, Options, Runner, Sandbox, StartError, User};
use aspen_secrets_commands::secrets_call::root_token_file;
use clap::{Args, ValueEnum};
use net_commands::input::{parse_bytes, parse_time};

/// Where help lists the flags.
const SANDBOX: &str = "Sandbox of --allow-shell";
const LIMITS: &str = "Limits of each job";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Namespaces and seccomp, through the program of the package bubblewrap.
    Bwrap,
    /// A virtual machine for each job, through QEMU. Needs --kernel.
    Vm,
    /// A container for each job. Needs --runtime, and root.
    Oci,
    /// Commands can do everything that their user can.
    None,
}

impl Kind {
    fn needs(self) -> &'static str {
        match self {
            Self::Bwrap | Self::None => {
                "bubblewrap 0.8 or newer (apt install bubblewrap), and user namespaces, which Docker and Ubuntu \
                 24.04 forbid by default. To run commands without a sandbox, pass --sandbox none"
            }
            Self::Vm => {
                "some programs (apt install qemu-system-x86 busybox-static bubblewrap kmod), user namespaces, and a \
                 kernel with virtio and 9p, whose modules are in lib/modules beside it, above it or in /"
            }
            Self::Oci => {
                "root, a cgroup (Delegate=yes in systemd), an OCI runtime and tini (apt install runc tini)"
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Accel {
    Kvm,
    /// Emulation.
    Tcg,
}

#[derive(Debug, Args)]
pub(super) struct Confinement {
    /// Run jobs as this user. Needs root [default: the worker's user; in a sandbox, 65534 in place of root]
    #[arg(long, value_name = "NAME", value_parser = User::find)]
    user: Option<User>,
    /// Keep the folders of jobs on this disk. Otherwise a sandbox has its folder in memory.
    #[arg(long, value_name = "FOLDER", value_parser = parse_folder)]
    work_dir: Option<PathBuf>,
    /// The sandbox of commands [default: bwrap]
    #[arg(long, help_heading = SANDBOX, value_name = "KIND", requires = "allow_shell")]
    sandbox: Option<Kind>,
    /// The Linux kernel of virtual machines.
    #[arg(long, help_heading = SANDBOX, value_name = "FILE", value_parser = |text: &str| std::fs::canonicalize(text))]
    kernel: Option<PathBuf>,
    /// Processors of each virtual machine [default: 1]
    #[arg(long, help_heading = SANDBOX, value_name = "COUNT", requires = "kernel")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=64))]
    cpus: Option<u8>,
    /// How QEMU runs virtual machines [default: kvm if it works, else tcg]
    #[arg(long, help_heading = SANDBOX, requires = "kernel")]
    accel: Option<Accel>,
    /// The OCI runtime of containers, with its options, such as "runc".
    #[arg(long, help_heading = SANDBOX, value_name = "COMMAND")]
    runtime: Option<String>,
    /// Give this machine's network to jobs that ask for it.
    #[arg(long, help_heading = SANDBOX)]
    allow_network: bool,
    /// Show jobs a file or a folder, read-only unless it ends with ":rw"; can be repeated.
    #[arg(long = "mount", help_heading = SANDBOX, value_name = "PATH")]
    mounts: Vec<Mount>,
    /// An unpacked system for jobs that bring no image [default: the programs of this machine]
    #[arg(long, help_heading = SANDBOX, value_name = "FOLDER", value_parser = parse_folder)]
    image: Option<PathBuf>,
    /// Memory of all its processes together. A folder in memory counts too, if there is a cgroup.
    #[arg(long, help_heading = LIMITS, value_name = "SIZE", default_value = "4GiB", value_parser = parse_disk_size)]
    max_memory: u64,
    /// Size of its folder [default: 4GiB in memory, 50GiB on a disk]
    #[arg(long, help_heading = LIMITS, value_name = "SIZE", value_parser = parse_disk_size)]
    max_disk: Option<u64>,
    /// Processes and threads at the same time.
    #[arg(long, help_heading = LIMITS, value_name = "COUNT", default_value_t = 2_048)]
    #[arg(value_parser = clap::value_parser!(u64).range(4..=4_000_000))]
    max_processes: u64,
    /// Time of one attempt, whatever the job asks for.
    #[arg(long, help_heading = LIMITS, value_name = "TIME", default_value = "24h", value_parser = parse_time)]
    max_time: Duration,
    /// Output of one attempt.
    #[arg(long, help_heading = LIMITS, value_name = "SIZE", default_value = "100MiB", value_parser = parse_bytes)]
    max_output: u64,
    /// Its artifacts together, and also its cache.
    #[arg(long, help_heading = LIMITS, value_name = "SIZE", default_value = "2GiB", value_parser = parse_bytes)]
    max_archive: u64,
    /// Its unpacked image. Images that no job uses take as much again.
    #[arg(long, help_heading = LIMITS, value_name = "SIZE", default_value = "8GiB", value_parser = parse_bytes)]
    max_image: u64,
}

fn parse_folder(text: &str) -> Result<PathBuf, String> {
    let path = std::fs::canonicalize(text).map_err(|error| error.to_string())?;
    if path.is_dir() { Ok(path) } else { Err("it is no folder".to_owned()) }
}

/// A size in which a process can start. The kernel would take 0 for "no limit".
fn parse_disk_size(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes >= 4 << 20 { Ok(bytes) } else { Err("jobs need at least 4MiB".to_owned()) }
}

impl Confinement {
    fn isolation(&self) -> Result<Isolation, Failure> {
        match (self.sandbox, self.kernel.clone(), self.runtime.clone()) {
            (None | Some(Kind::Bwrap | Kind::None), None, None) => Ok(Isolation::Bwrap),
            (Some(Kind::Vm), Some(kernel), None) => {
                let uses_kvm = self.accel.map(|accel| accel == Accel::Kvm);
                Ok(Isolation::Vm { kernel, cpus: self.cpus.unwrap_or(1), uses_kvm })
            }
            (Some(Kind::Oci), None, Some(runtime)) => Ok(Isolation::Oci { runtime }),
            (None | Some(Kind::Bwrap | Kind::None | Kind::Vm | Kind::Oci), ..) => {
                Err(Failure::usage(
                    "these flags come in pairs: --sandbox vm --kernel FILE, or --sandbox oci --runtime COMMAND",
                ))
            }
        }
    }

    /// Starts the runner, which tests the sandbox.
    pub(super) async fn runner(
        &self,
        client: &Client,
        token: &TokenSource,
        allows_shell: bool,
        command: &[String],
        tell: &dyn Fn(&str),
    ) -> Result<Runner, Failure> {
        let has_sandbox = allows_shell && self.sandbox != Some(Kind::None);
        if !has_sandbox && (self.allow_network || self.image.is_some() || !self.mounts.is_empty()) {
            return Err(Failure::usage(
                "--allow-network, --image and --mount need the sandbox of --allow-shell",
            ));
        }
        let isolation = self.isolation()?;
        let sandbox = has_sandbox.then(|| Sandbox {
            isolation,
            allows_network: self.allow_network,
            image: self.image.clone(),
            mounts: self.mounts.clone(),
            private: [token.token_file.clone(), token.ticket_file.clone(), root_token_file(token)]
                .into_iter()
                .flatten()
                .collect(),
        });
        let limits = Limits {
            memory: self.max_memory,
            processes: self.max_processes,
            disk: self.max_disk,
            time: self.max_time,
            output: self.max_output,
            archive: self.max_archive,
            image: self.max_image,
        };
        let user = self.user.clone();
        let work_dir = self.work_dir.clone();
        let options = Options { command: command.to_vec(), sandbox, user, work_dir, limits };
        Runner::start(client.clone(), options, tell).await.map_err(|error| match error {
            StartError::Options(text) => Failure::usage(text),
            StartError::Sandbox(_) => Failure {
                exit: Exit::Unavailable,
                code: "NO_SANDBOX",
                message: format!(
                    "{error}. It needs {}",
                    self.sandbox.unwrap_or(Kind::Bwrap).needs()
                ),
            },
        })
    }
}
