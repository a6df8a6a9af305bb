//! What all sandboxes share: the job's folder is the root, and has a read-only system in it.
//!
//! Invariant: no mount follows a link of an image.

use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::oci::Runtime;
use super::vm::Vm;
use super::{Launch, Report, bwrap, oci};
use crate::Mount;
use crate::limits::MAX_IMAGE_TOP_ENTRIES;
use crate::paths::resolve;

/// The programs of this machine.
const SYSTEM: &str = "usr bin sbin lib lib32 lib64 libx32";
/// The files of `/etc` that programs need and that have no secrets. All of `/etc` would show tokens.
const ETC: &str = "alternatives crypto-policies debian_version fonts group hosts ld.so.cache localtime \
    mime.types nsswitch.conf os-release passwd perl pki/ca-trust pki/tls/certs protocols services ssl/cert.pem \
    ssl/certs ssl/openssl.cnf ca-certificates/extracted";
/// The files with which a job on the network finds names.
const RESOLVER: [&str; 2] = ["/etc/resolv.conf", "/etc/hosts"];
/// Folders that the sandbox does not take from an image.
const OWN: [&str; 5] = ["dev", "job", "proc", "sys", "tmp"];

/// The program that builds a sandbox.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Backend {
    Bwrap(PathBuf),
    Vm(Vm),
    Oci(Runtime),
}

/// The sandbox of one job.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SandboxSpec {
    pub(crate) backend: Backend,
    pub(crate) image: Option<PathBuf>,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) has_network: bool,
    /// Whether the folder is a tmpfs, whose size the kernel limits.
    pub(crate) is_in_memory: bool,
}

/// What a job without an image sees of this machine, as far as it exists.
pub(crate) fn system_paths() -> Vec<PathBuf> {
    let system = SYSTEM.split(' ').map(|name| Path::new("/").join(name));
    let etc = ETC.split(' ').map(|name| Path::new("/etc").join(name));
    let all = fs::read_dir("/etc").into_iter().flatten().flatten();
    let java = all.filter(|entry| entry.file_name().as_bytes().starts_with(b"java"));
    system.chain(etc).chain(java.map(|entry| entry.path())).filter(|path| path.exists()).collect()
}

/// How a path appears in a sandbox.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// As a link to the source.
    Link,
    Read,
    Write,
    Device,
}

/// A file or folder that a sandbox shows.
pub(super) struct BindMount {
    pub(super) access: Access,
    pub(super) source: PathBuf,
    pub(super) target: PathBuf,
}

impl BindMount {
    pub(super) fn new(access: Access, source: impl AsRef<Path>, target: impl AsRef<Path>) -> Self {
        Self { access, source: source.as_ref().into(), target: target.as_ref().into() }
    }

    /// A link at the top stays a link.
    fn of_system(source: &Path, target: &Path) -> Self {
        match fs::read_link(source).ok().filter(|_| target.parent() == Some(Path::new("/"))) {
            Some(link) => Self::new(Access::Link, link, target),
            None => Self::new(Access::Read, source, target),
        }
    }
}

fn view_of_image(image: &Path) -> io::Result<Vec<BindMount>> {
    let names = fs::read_dir(image)?.take(MAX_IMAGE_TOP_ENTRIES + 1).map(|it| Ok(it?.file_name()));
    let names = names.collect::<io::Result<Vec<_>>>()?;
    if names.len() > MAX_IMAGE_TOP_ENTRIES {
        let text = format!("the image has more than {MAX_IMAGE_TOP_ENTRIES} entries at its top");
        return Err(io::Error::other(text));
    }
    let names = names.iter().filter(|name| !OWN.iter().any(|own| name == own));
    Ok(names
        .map(|name| BindMount::of_system(&image.join(name), &Path::new("/").join(name)))
        .collect())
}

impl SandboxSpec {
    pub(super) fn run(&self, launch: &Launch, script: File, input: File) -> io::Result<Report> {
        // For `bwrap` it would end a word, and begin an option of the job's choice.
        let mut texts = launch.env.keys().chain(launch.env.values()).chain(&launch.working_dir);
        if texts.any(|text| text.contains('\0')) {
            return Err(io::Error::other("a variable or a path has a zero byte"));
        }
        match &self.backend {
            Backend::Bwrap(program) => bwrap::run(program, self, launch, script, input),
            Backend::Vm(vm) => vm.run(self, launch, script, input),
            Backend::Oci(runtime) => oci::run(runtime, self, launch, script, input),
        }
    }

    /// The limit on the size of one file. The kernel would also apply it in mounts, which have no limit.
    pub(super) fn max_file(&self, launch: &Launch) -> Option<u64> {
        let has_mount = self.mounts.iter().any(|mount| mount.is_writable);
        (!self.is_in_memory && !has_mount).then_some(launch.max_disk)
    }

    /// All that the job sees of this machine, in the order of mounting.
    pub(super) fn view(&self) -> io::Result<Vec<BindMount>> {
        let mut view = match &self.image {
            Some(image) => view_of_image(image)?,
            None => system_paths().iter().map(|path| BindMount::of_system(path, path)).collect(),
        };
        let is_needed =
            |file: &&Path| self.has_network && file.exists() && self.has_mount_point_for(file);
        let resolver = RESOLVER.map(Path::new).into_iter().filter(is_needed);
        view.extend(resolver.map(|file| BindMount::new(Access::Read, file, file)));
        for Mount { path, is_writable } in &self.mounts {
            if !self.has_mount_point_for(path) {
                let text = format!("the image lacks {}, which the worker mounts", path.display());
                return Err(io::Error::other(text));
            }
            view.push(BindMount::new(
                if *is_writable { Access::Write } else { Access::Read },
                path,
                path,
            ));
        }
        Ok(view)
    }

    /// Whether something can be mounted at an absolute path. The image is read-only, so it must have the path,
    /// or nothing of it.
    fn has_mount_point_for(&self, path: &Path) -> bool {
        let (Some(image), Ok(below)) = (&self.image, path.strip_prefix("/")) else { return true };
        let Some(top) = below.iter().next() else { return false };
        let is_free =
            OWN.iter().any(|own| top == *own) || image.join(top).symlink_metadata().is_err();
        is_free || (resolve(image, below).as_deref() == Some(below) && image.join(below).exists())
    }
}
