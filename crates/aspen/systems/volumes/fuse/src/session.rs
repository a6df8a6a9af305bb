//! The FUSE session with the kernel, from mounting until `umount` or a signal ends it.

use std::io;
use std::path::Path;

use fuser::asynchronous::{AsyncAdapter, AsyncFilesystem};
use fuser::{Config, MountOption, Notifier, SessionACL};
use net_node::StopSignals;
use net_types::{Exit, Failure};
use tokio::runtime::Handle;
use tokio::task::{block_in_place, spawn_blocking};

use crate::args::Settings;
use crate::limits::{BUSY_GRACE, SESSION_THREADS};

/// How a session ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// All files were closed.
    Idle,
    /// Programs still use the file system. Their calls fail once this process ends.
    Busy,
}

pub(crate) struct Session<F: AsyncFilesystem> {
    kernel: fuser::Session<AsyncAdapter<F>>,
    signals: StopSignals,
}

impl<F: AsyncFilesystem> Session<F> {
    pub(crate) fn mount(files: F, folder: &Path, settings: &Settings) -> Result<Self, Failure> {
        let failed = |error| mount_failure(&error, folder);
        let signals = StopSignals::listen().map_err(failed)?;
        let adapter = AsyncAdapter::with_runtime(files, Handle::current());
        let kernel = block_in_place(|| fuser::Session::new(adapter, folder, &config(settings)));
        Ok(Self { kernel: kernel.map_err(failed)?, signals })
    }

    pub(crate) fn notifier(&self) -> Notifier {
        self.kernel.notifier()
    }

    /// Answers the kernel until the folder is unmounted. Calls `announce` once programs can use the files.
    pub(crate) async fn serve(
        self,
        announce: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<End, Failure> {
        let Self { mut kernel, mut signals } = self;
        let mut unmounter = kernel.unmount_callable();
        let running = spawn_blocking(move || kernel.run());
        let mut ended = std::pin::pin!(async {
            let result = running.await.unwrap_or_else(|error| Err(error.into()));
            result.map_err(|error| Failure::other(format!("the mount has failed: {error}")))?;
            Ok(End::Idle)
        });
        let announced = announce();
        if announced.is_ok() {
            tokio::select! {
                end = &mut ended => return end,
                () = signals.recv() => {}
            }
        }
        block_in_place(|| unmounter.unmount())
            .map_err(|error| Failure::other(format!("cannot unmount: {error}")))?;
        announced?;
        tokio::time::timeout(BUSY_GRACE, ended).await.unwrap_or_else(|_| {
            tracing::warn!("programs still use the mount; their calls will fail");
            Ok(End::Busy)
        })
    }
}

/// fuser adds `nosuid` and `nodev` unless the options say otherwise.
fn config(settings: &Settings) -> Config {
    let mut config = Config::default();
    config.n_threads = Some(SESSION_THREADS);
    config.acl = if settings.allows_others { SessionACL::All } else { SessionACL::Owner };
    config.mount_options = vec![
        MountOption::FSName(settings.source.to_string()),
        // fuser passes `Subtype` only to fusermount3, and not to the kernel.
        MountOption::CUSTOM("subtype=aspen".to_owned()),
        MountOption::DefaultPermissions,
        MountOption::NoAtime,
        if settings.is_read_only { MountOption::RO } else { MountOption::RW },
    ];
    config.mount_options.extend(settings.kernel.iter().cloned());
    config
}

fn mount_failure(error: &io::Error, folder: &Path) -> Failure {
    let (exit, advice) = match error.kind() {
        io::ErrorKind::NotFound => {
            (Exit::Failed, ". Install the package fuse3; a container also needs /dev/fuse")
        }
        io::ErrorKind::PermissionDenied => {
            (Exit::Denied, ". You need to own the folder, and to have access to /dev/fuse")
        }
        _ => (Exit::Failed, ""),
    };
    let why = error.to_string();
    Failure::new(exit, format!("cannot mount at {}: {}{advice}", folder.display(), why.trim()))
}
