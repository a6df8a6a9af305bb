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

use aspen_volumes_mount::MountedVolume;
use clap::CommandFactory;
use net_commands::{Printer, Text, usage_failure};
use net_types::Failure;
use serde_json::json;

use crate::args::{Cli, Command, Settings, Source};
use crate::keys::MountedKeys;
use crate::log::Log;
use crate::session::{End, Session};

fn main() -> ExitCode {
    let words: Vec<_> = std::env::args_os().collect();
    let is_json = words.iter().any(|word| word == "--json");
    let printer = Printer::new(is_json);
    let outcome = match Cli::read(words) {
        Ok(cli) => run(cli, &printer),
        Err(error) if is_json && error.use_stderr() => Err(usage_failure(&error)),
        Err(error) => error.exit(),
    };
    outcome.unwrap_or_else(|failure| printer.failure(&failure))
}

fn run(cli: Cli, printer: &Printer) -> Result<ExitCode, Failure> {
    match &cli.command {
        Some(Command::Completions { shell }) => {
            let script = net_console::completions(*shell, &mut Cli::command());
            printer.result(&json!({}), &Text::Raw(script))?;
        }
        Some(Command::ManPages { folder }) => {
            net_console::write_man_pages(Cli::command(), folder).map_err(Failure::output)?;
        }
        None if cli.dry_run => drop(cli.settings()?),
        None if !cli.foreground && !background::is_child() => return background::start(),
        None => {
            let runtime = tokio::runtime::Runtime::new()
                .map_err(|error| Failure::other(format!("cannot start: {error}")))?;
            let served = runtime.block_on(serve(&cli.settings()?, printer));
            // The threads of a busy mount end only with the process.
            runtime.shutdown_background();
            served?;
        }
    }
    Ok(ExitCode::SUCCESS)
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
    let end = match &settings.source {
        Source::Keys(prefix) => {
            let keys =
                MountedKeys::open(client.clone(), prefix, &folder, settings.is_read_only).await?;
            keys.warning().iter().for_each(|warning| printer.note(warning));
            let end = Session::mount(keys.clone(), &folder, settings)?.serve(announce).await;
            keys.close(end == Ok(End::Idle)).await;
            end
        }
        Source::Volume(name) => {
            let volume = MountedVolume::open(client.clone(), name, settings.is_read_only).await?;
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
