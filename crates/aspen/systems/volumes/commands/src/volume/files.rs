//! The `aspen volume` subcommands that access files without FUSE. Paths do not follow symbolic links.

use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::Ordering;

use aspen_api::ApiError;
use aspen_client::Client;
use aspen_command::{Columns, Failure, Globals, Outcome, Session, columns, input, list_pages};
use aspen_volumes::limits::CHUNK_BYTES;
use aspen_volumes::*;
use clap::Args;
use net_commands::input::{text_or_base64, unreadable};
use net_commands::{Exit, Text, aborted_by_signal};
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

async fn find(volume: &VolumeClient, entry: &Entry) -> Result<Option<Inode>, ApiError> {
    let name = Some(entry.name.clone());
    Ok(volume.send(ReadInode { name, ..ReadInode::of(volume.id(), entry.folder) }).await?.inode)
}

/// The inode at a path. With `creates`, missing folders are created.
async fn resolve(volume: &VolumeClient, path: &Path, creates: bool) -> Result<u64, ApiError> {
    let mut number = ROOT;
    let mut is_folder = true;
    for name in path.components().filter(|it| !matches!(it, Component::RootDir | Component::CurDir))
    {
        Fault::NotFolder.unless(is_folder)?;
        let entry = Entry::new(number, name.as_os_str().as_bytes())?;
        if creates {
            let new = NewInode::plain(FileKind::Folder, 0o755, owner());
            let created = volume.change(Change::Create { entry: entry.clone(), new }).await;
            created
                .err()
                .filter(|error| Fault::of(error) != Some(Fault::Exists))
                .map_or(Ok(()), Err)?;
        }
        let inode = find(volume, &entry).await?.ok_or(Fault::NotFound)?;
        (number, is_folder) = (inode.number, inode.is_folder());
    }
    Ok(number)
}

pub(super) async fn list(client: &Client, name: &str, path: &Path) -> Result<Outcome, Failure> {
    let (volume, _) = VolumeClient::open(client.clone(), name).await?;
    let folder = resolve(&volume, path, false).await?;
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
        let to = Entry::new(resolve(&volume, folder, true).await?, name.as_bytes())?;
        let from = Entry::new(to.folder, format!(".put-{:016x}", random()).as_bytes())?;
        // As with `cp`, a private file stays private.
        let new = match find(&volume, &to).await?.filter(|old| old.kind == FileKind::File) {
            Some(old) => NewInode::plain(FileKind::File, old.mode & 0o777, (old.uid, old.gid)),
            None => {
                let mode = self.file.metadata().map_or(0o644, |it| it.permissions().mode() & 0o755);
                NewInode::plain(FileKind::File, mode, owner())
            }
        };
        let store = async {
            let inode =
                volume.change(Change::Create { entry: from.clone(), new }).await?.inode.number;
            self.write(&volume, inode, input, &progress).await?;
            volume
                .change(Change::Rename { from: from.clone(), to, mode: RenameMode::Replace })
                .await?;
            Ok(())
        };
        let stored = self.watch(&session.globals, &progress, store).await;
        if stored.is_err() {
            // The first error matters more.
            let _ = volume.change(Change::Remove { entry: from, is_folder: false }).await;
        }
        stored
    }

    async fn write(
        &self,
        volume: &VolumeClient,
        inode: u64,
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
            let data = Extents::from_iter([Extent::inline(
                progress.done.load(Ordering::Relaxed),
                bytes.into(),
            )]);
            let Upload { writes, hold } = volume.upload(&data).await?;
            for extents in writes {
                let edit = Some(Edit::Write { extents, is_append: false });
                volume
                    .change(Change::Update { inode, attributes: Attributes::default(), edit })
                    .await?;
            }
            hold.end().await;
            progress.done.store(data.end(), Ordering::Relaxed);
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
        let inode = resolve(&volume, &self.path, false).await?;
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
    inode: u64,
    out: &mut dyn Write,
    progress: &Progress,
) -> Result<(), Failure> {
    let mut index = 0;
    let mut version = None;
    loop {
        let found = volume
            .send(ReadInode { chunk: Some(index), ..ReadInode::of(volume.id(), inode) })
            .await?;
        let file = found.inode.filter(|it| it.kind == FileKind::File);
        let file = file.ok_or_else(|| Failure::usage("the path names no regular file"))?;
        if *version.get_or_insert(file.version) != file.version {
            return Err(Failure::new(
                Exit::Failed,
                "the file has changed while it was read; try again",
            ));
        }
        let range = chunk_range(index).start..chunk_range(index).end.min(file.size);
        let bytes = assemble(&volume.download(found.chunk.extents).await?, &range);
        progress.total.store(file.size, Ordering::Relaxed);
        progress.done.store(range.end, Ordering::Relaxed);
        match out.write_all(&bytes).and_then(|()| out.flush()) {
            Ok(()) if range.end < file.size => index += 1,
            Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
                return Err(Failure::output(error));
            }
            _ => return Ok(()),
        }
    }
}
