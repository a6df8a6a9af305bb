//! A virtual machine as the sandbox of a job.
//!
//! ```text
//! keeper ── bwrap ── QEMU ┆ guest kernel ── init.sh ── keeper ── bwrap ── the job's processes
//! ```
//!
//! The guest runs a second keeper with the same [`Launch`], so the job has the same folders, limits and errors.
//! Three serial ports stand in for that keeper's pipes. QEMU is itself a job in `bwrap`: its working folder is
//! the guest's root, over 9p, and has the archives in it.
//!
//! Invariants: the keeper trusts the guest no more than a job; the guest cannot see QEMU's `/proc`; the job's
//! variables reach no disk.

mod ports;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use aspen_jobs::shell::exit_code_in;
use rustix::process::{getegid, geteuid};
use serde::{Deserialize, Serialize};

use self::ports::Ports;
use super::bwrap::{PreparedSandbox, pass};
use super::folder::Folder;
use super::sandbox::{Access, Backend, BindMount, SandboxSpec};
use super::watch::STOPPED;
use super::{Ending, Launch, Report, sealed};
use crate::cgroup::Cgroups;
use crate::limits::{
    GUEST_KERNEL_BYTES, MAX_EMULATED_BOOT_TIME, MAX_KVM_BOOT_TIME, MAX_QEMU_THREADS, QEMU_BYTES,
    VM_FILES_BYTES,
};
use crate::paths::SYSTEM_PATH;

/// How a worker starts its virtual machines.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Vm {
    pub(crate) bwrap: PathBuf,
    pub(crate) qemu: PathBuf,
    /// The folder that `boot.sh` has filled.
    pub(crate) boot: PathBuf,
    /// The device of KVM. Without it, QEMU emulates.
    pub(crate) kvm: Option<PathBuf>,
    pub(crate) cpus: u8,
}

/// The job as the guest's keeper gets it.
fn launch_in_guest(spec: &SandboxSpec, launch: &Launch) -> Launch {
    let mut inner = Launch {
        folder: "/job/disk/job".into(),
        user: launch.user.or_else(|| Some((geteuid().as_raw(), getegid().as_raw()))),
        cgroups: Some(Cgroups::of_guest()),
        sandbox: Some(SandboxSpec {
            backend: Backend::Bwrap("/job/bwrap".into()),
            image: spec.image.as_ref().map(|_| "/job/image".into()),
            ..spec.clone()
        }),
        ..launch.clone()
    };
    let inputs = inner.inputs.iter_mut().map(|input| &mut input.file);
    for (number, file) in inputs.chain(inner.outputs.iter_mut().map(|it| &mut it.file)).enumerate()
    {
        *file = format!("/job/archive-{number}").into();
    }
    inner
}

/// Bytes of the guest's disk, with space for the file system. A job in memory has no disk.
fn disk_bytes(spec: &SandboxSpec, launch: &Launch) -> u64 {
    if spec.is_in_memory {
        0
    } else {
        launch.max_disk.saturating_add(launch.max_disk / 8 + (16 << 20))
    }
}

/// Creates the files that the guest reads and writes. Returns the archives that it is to fill.
fn fill(folder: &Folder, spec: &SandboxSpec, launch: &Launch) -> io::Result<Vec<File>> {
    folder.create(launch.user, "disk")?.set_len(disk_bytes(spec, launch))?;
    let mut writable = folder.create(launch.user, "work/job/writable")?;
    for mount in spec.mounts.iter().filter(|mount| mount.is_writable) {
        writable.write_all(&[mount.path.as_os_str().as_bytes(), b"\0"].concat())?;
    }
    let mut archives =
        (0..).map(|number| folder.create(launch.user, &format!("work/job/archive-{number}")));
    for (input, archive) in launch.inputs.iter().zip(&mut archives) {
        io::copy(&mut File::open(&input.file)?, &mut archive?)?;
    }
    archives.take(launch.outputs.len()).collect()
}

impl Vm {
    pub(super) fn run(
        &self,
        spec: &SandboxSpec,
        launch: &Launch,
        script: File,
        input: File,
    ) -> io::Result<Report> {
        let line = [serde_json::to_vec(&launch_in_guest(spec, launch))?, b"\n".to_vec()].concat();
        let (ports, ends) = Ports::new()?;
        let numbers = ends.iter().map(pass).collect::<io::Result<Vec<_>>>()?;
        let jail = SandboxSpec { image: None, is_in_memory: false, ..spec.clone() };
        let outer =
            Launch { sandbox: Some(jail.clone()), ..self.launch_of_qemu(spec, launch, &numbers)? };
        let pipes = (sealed(include_bytes!("vm/qemu.sh").as_slice())?, sealed(io::empty())?);
        let mut built =
            PreparedSandbox::new(&self.bwrap, (&jail, &self.view(spec, &jail)?), &outer, pipes)?;
        drop(ends);
        let archives = fill(&built.folder, spec, launch)?;
        let console = built.folder.create(launch.user, "console")?;
        let boot_time = if self.kvm.is_some() { MAX_KVM_BOOT_TIME } else { MAX_EMULATED_BOOT_TIME };
        let guest = ports.connect(io::Cursor::new(line).chain(script).chain(input), boot_time)?;
        let error = built.start(&outer)?.until_empty(Some(&guest));
        let report = match guest.report() {
            Ok(report) => report,
            Err(_) if error.as_deref() == Some(STOPPED) => Err(STOPPED.to_owned()),
            Err(why) => {
                let _ = io::copy(&mut console.take(4 << 10), &mut io::stdout());
                let qemu = error.map(|error| format!(" (QEMU: {error})")).unwrap_or_default();
                Ok(Ending::Lost(format!("its virtual machine {why}{qemu}")))
            }
        };
        let has_exit_code = report.as_ref().is_err_and(|error| exit_code_in(error).is_some());
        if has_exit_code || matches!(report, Ok(Ending::Completed(_))) {
            for (output, archive) in launch.outputs.iter().zip(archives) {
                io::copy(&mut archive.take(output.max_bytes), &mut File::create(&output.file)?)?;
            }
        }
        Ok(report)
    }

    /// What QEMU sees, and in its working folder what the guest sees.
    fn view(&self, spec: &SandboxSpec, jail: &SandboxSpec) -> io::Result<Vec<BindMount>> {
        let mut guest = SandboxSpec { has_network: false, ..jail.clone() }.view()?;
        guest.push(BindMount::new(Access::Read, &self.bwrap, "/job/bwrap"));
        guest.push(BindMount::new(Access::Read, self.boot.join("keeper"), "/job/keeper"));
        guest.push(BindMount::new(Access::Read, self.boot.join("files"), "/job/tools"));
        guest.extend(
            spec.image.iter().map(|image| BindMount::new(Access::Read, image, "/job/image")),
        );
        for BindMount { target, .. } in &mut guest {
            *target = Path::new("/job/work").join(target.strip_prefix("/").unwrap_or(target));
        }
        let mut view = jail.view()?;
        view.push(BindMount::new(Access::Read, &self.boot, "/job/boot"));
        view.extend(self.kvm.iter().map(|kvm| BindMount::new(Access::Device, kvm, "/dev/kvm")));
        view.extend(guest);
        Ok(view)
    }

    /// The job that runs `qemu.sh`. Its limits bind a job that has taken over the guest's kernel.
    fn launch_of_qemu(
        &self,
        spec: &SandboxSpec,
        launch: &Launch,
        ports: &[String],
    ) -> io::Result<Launch> {
        // The kernel has a record for each page.
        let memory = launch.max_memory.saturating_add(launch.max_memory / 32 + GUEST_KERNEL_BYTES);
        let mut files = vec![disk_bytes(spec, launch), VM_FILES_BYTES];
        files.extend(launch.outputs.iter().map(|output| output.max_bytes));
        for input in &launch.inputs {
            files.push(fs::metadata(&input.file)?.len());
        }
        let env = [
            ("PATH", SYSTEM_PATH.to_owned()),
            ("QEMU", self.qemu.to_string_lossy().into_owned()),
            ("MEMORY_MIB", (memory >> 20).to_string()),
            ("CPUS", self.cpus.to_string()),
            ("HAS_NETWORK", spec.has_network.to_string()),
            ("PORTS", ports.join(" ")),
        ];
        Ok(Launch {
            args: Vec::new(),
            env: BTreeMap::from(env.map(|(name, value)| (name.to_owned(), value))),
            inputs: Vec::new(),
            working_dir: None,
            max_memory: memory.saturating_add(QEMU_BYTES),
            max_processes: MAX_QEMU_THREADS,
            max_disk: files.into_iter().fold(0, u64::saturating_add),
            ..launch.clone()
        })
    }
}
