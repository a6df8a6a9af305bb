//! The `aspen volume` subcommands that access files without FUSE. Paths do not follow symbolic links.

use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use aspen_client::Client;
use aspen_command::{Columns, Failure, Globals, Outcome, Session, columns, input, list_pages};
use aspen_volumes::limits::CHUNK_BYTES;
use aspen_volumes::*;
use clap::Args;
use net_commands::input::{text_or_base64, unreadable};
use net_commands::{Text, aborted_by_signal};
use net_console::size;
use net_types::Progress;
use serde_json::json;

use super::owner;

const FILE: Columns<Child> = columns!(|Child { name, inode }| {
    kind: inode.kind.name(),
    mode: format!("{:04o}", inode.mode),
    uid: inode.uid,
    gid: inode.gid,
    size_bytes: (!inode.is_folder()).then_some(inode.size),
    modified_at_ms: inode.modified.unix_ms(),
    name: text_or_base64(name),
});

#[derive(Debug, Args)]
pub(crate) struct Transfer {
    /// The volume.
    name: String,
    /// The file in the volume.
    path: PathBuf,
    /// The file on this machine, or - for stdin and stdout.
    #[arg(default_value = "-")]
    file: PathBuf,
}

pub(super) async fn list(client: &Client, name: &str, path: &Path) -> Result<Outcome, Failure> {
    let (volume, _) = VolumeClient::open(client.clone(), name).await?;
    let folder = volume.resolve(path.as_os_str().as_bytes(), None).await?.number;
    let list = ListFolder { volume: volume.id(), folder, after: None };
    list_pages(client, list, usize::MAX, &FILE, "the folder is empty", |page| (page.children, 0))
        .await
}

impl Transfer {
    /// Shows the progress of a transfer, and ends it on Ctrl-C.
    async fn watch(
        &self,
        globals: &Globals,
        progress: &Progress,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<Outcome, Failure> {
        tokio::select! {
            done = net_console::watch(globals.json || globals.quiet, progress, work) => done?,
            aborted = aborted_by_signal() => aborted?,
        }
        let bytes = progress.done.load(Ordering::Relaxed);
        let value =
            json!({ "name": self.name, "path": self.path.to_string_lossy(), "size_bytes": bytes });
        Ok(Outcome::new(value, format!("wrote {}", size(bytes))))
    }

    pub(super) async fn put(&self, session: &Session) -> Result<Outcome, Failure> {
        let client = session.client()?;
        let ends_with_name = !self.path.as_os_str().as_bytes().ends_with(b"/");
        let parts = self.path.parent().zip(self.path.file_name()).filter(|_| ends_with_name);
        let (folder, name) =
            parts.ok_or_else(|| Failure::usage("the path must end with the name of a file"))?;
        let input = input::open(&self.file)?;
        let progress = Progress::default();
        let (volume, _) = VolumeClient::open(client.clone(), &self.name).await?;
        let folder = volume.resolve(folder.as_os_str().as_bytes(), Some(owner())).await?;
        // As with `cp`, a private file stays private.
        let mode = self.file.metadata().map_or(0o644, |it| it.permissions().mode() & 0o755);
        let mut draft =
            volume.draft(Entry::new(folder.number, name.as_bytes())?, mode, owner()).await?;
        let store = async {
            self.write(&volume, &mut draft, input, &progress).await?;
            Ok(volume.publish(&draft, RenameMode::Replace).await?)
        };
        let stored = self.watch(&session.globals, &progress, store).await;
        if stored.is_err() {
            volume.discard(draft).await;
        }
        stored
    }

    async fn write(
        &self,
        volume: &VolumeClient,
        draft: &mut Draft,
        mut input: impl Read + Send + 'static,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let (sender, mut batches) = tokio::sync::mpsc::channel(1);
        // This thread may wait for stdin, and ends with the process.
        std::thread::spawn(move || {
            loop {
                let mut bytes = Vec::new();
                let read = input.by_ref().take(3 * CHUNK_BYTES).read_to_end(&mut bytes);
                if matches!(read, Ok(0)) || sender.blocking_send(read.map(|_| bytes)).is_err() {
                    return;
                }
            }
        });
        while let Some(bytes) = batches.recv().await {
            let bytes = bytes.map_err(|error| unreadable(&input::named(&self.file), &error))?;
            progress.done.store(volume.append(draft, bytes.into()).await?, Ordering::Relaxed);
        }
        Ok(())
    }

    pub(super) async fn get(&self, session: &Session) -> Result<Outcome, Failure> {
        let client = session.client()?;
        let is_stdout = self.file == Path::new("-");
        let progress = &Progress::default();
        if is_stdout && session.globals.json {
            return Err(Failure::usage("with --json, name a file on this machine"));
        }
        let (volume, _) = VolumeClient::open(client.clone(), &self.name).await?;
        let inode = &volume.resolve(self.path.as_os_str().as_bytes(), None).await?;
        if is_stdout {
            let done = self
                .watch(
                    &session.globals,
                    progress,
                    read(&volume, inode, &mut std::io::stdout(), progress),
                )
                .await?;
            return Ok(Outcome { text: Text::Written, ..done });
        }
        let unusable =
            |error| Failure::usage(format!("cannot create {}: {error}", self.file.display()));
        let mut file = std::fs::File::create_new(&self.file).map_err(unusable)?;
        let done =
            self.watch(&session.globals, progress, read(&volume, inode, &mut file, progress)).await;
        done.inspect_err(|_| drop(std::fs::remove_file(&self.file)))
    }
}

async fn read(
    volume: &VolumeClient,
    file: &Inode,
    out: &mut dyn Write,
    progress: &Progress,
) -> Result<(), Failure> {
    progress.total.store(file.size, Ordering::Relaxed);
    let mut done = 0;
    loop {
        let bytes = volume.read(file, done, CHUNK_BYTES).await?;
        done += bytes.len() as u64;
        progress.done.store(done, Ordering::Relaxed);
        match out.write_all(&bytes).and_then(|()| out.flush()) {
            Ok(()) if done < file.size => {}
            Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
                return Err(Failure::output(error));
            }
            _ => return Ok(()),
        }
    }
}
