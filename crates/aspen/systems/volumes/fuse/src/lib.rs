//! Mounts keys and volumes of a cluster as file systems.
//!
//! `args` and `fstab` read the command line, `connection` finds the cluster, and `session` serves the kernel
//! until the folder is unmounted. `keys` is the file system of keys; that of volumes is the crate
//! `aspen-volumes-mount`.

mod args;
mod background;
mod connection;
mod fstab;
mod keys;
mod limits;
mod log;
mod mount_point;
mod session;

use std::process::ExitCode;

use aspen_command::{Entry, Section};
use aspen_volumes_mount::MountedVolume;
use clap::FromArgMatches;
use net_commands::{Printer, Text, usage_failure};
use net_types::Failure;
use serde_json::json;

use crate::args::{Cli, Settings, Source};
pub use crate::fstab::{HELPER, from_helper};
use crate::keys::MountedKeys;
use crate::log::Log;
use crate::session::{End, Session};

/// The command `mount`.
pub fn entries() -> Vec<Entry> {
    let mount = Entry::process::<Cli>("mount", "Mount a volume, or keys as files", |matches, _| {
        let printer = Printer::new(matches.get_flag("json"));
        let cli = Cli::from_arg_matches(&matches).map_err(|error| usage_failure(&error));
        cli.and_then(|cli| run(cli, &printer)).unwrap_or_else(|failure| printer.failure(&failure))
    });
    vec![mount.section(Section::Data)]
}

fn run(cli: Cli, printer: &Printer) -> Result<ExitCode, Failure> {
    if cli.dry_run {
        return cli.settings().map(|_| ExitCode::SUCCESS);
    }
    if !cli.foreground && !background::is_child() {
        return background::start();
    }
    let runtime = tokio::runtime::Runtime::new()
        .map_err(|error| Failure::other(format!("cannot start: {error}")))?;
    let served = runtime.block_on(serve(&cli.settings()?, printer));
    // The threads of a busy mount end only with the process.
    runtime.shutdown_background();
    served.map(|()| ExitCode::SUCCESS)
}

/// Mounts the file system, and returns when it is unmounted.
async fn serve(settings: &Settings, printer: &Printer) -> Result<(), Failure> {
    let folder = mount_point::prepare(&settings.mount_point)?;
    let client = connection::connect(settings, &folder)?;
    let log = Log::open(settings, &folder)?;
    let announce = || {
        let document = json!({
            "source": settings.source.to_string(),
            "mount_point": folder.to_string_lossy(),
            "pid": std::process::id(),
            "log_file": log.path().map(|path| path.to_string_lossy()),
        });
        printer.result(&document, &Text::Nothing)?;
        log.start()?;
        tracing::info!("mounted {} at {}", settings.source, folder.display());
        background::detach()
    };
    let is_unlimited = settings.timeout.is_none();
    let end = match &settings.source {
        Source::Keys(prefix) => {
            let keys = MountedKeys::open(
                client.clone(),
                prefix,
                &folder,
                settings.is_read_only,
                is_unlimited,
            )
            .await?;
            keys.warning().iter().for_each(|warning| printer.note(warning));
            let end = Session::mount(keys.clone(), &folder, settings)?.serve(announce).await;
            keys.close(end == Ok(End::Idle)).await;
            end
        }
        Source::Volume(name) => {
            let volume =
                MountedVolume::open(client.clone(), name, settings.is_read_only, is_unlimited)
                    .await?;
            let served = async {
                let session = Session::mount(volume.clone(), &folder, settings)?;
                volume.set_notifier(session.notifier());
                session.serve(announce).await
            };
            let end = served.await;
            volume.close().await;
            end
        }
    };
    client.shutdown().await;
    end.map(|_| tracing::info!("unmounted {}", folder.display()))
}
