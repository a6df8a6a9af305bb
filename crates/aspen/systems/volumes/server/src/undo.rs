//! Restores whole volumes, or their files and folders, from a backup.
//!
//! Files come back through the same changes that a mount makes, so the volume may stay mounted.
//!
//! Invariant: a file gets its name only when it has all its contents.

use std::sync::{Arc, Weak};

use aspen_api::service::Caller;
use aspen_api::{ApiError, Key, invalid};
use aspen_part::{Live, Undo, copied_id};
use aspen_table::{AnyTable, Hex};
use aspen_volumes::limits::MAX_WRITE_BLOBS;
use aspen_volumes::*;

use crate::rows::{CHUNKS, ENTRIES, INODES, Rows, VOLUMES, VolumeRow, XATTRS};
use crate::volumes::{check_name, unknown};
use crate::{Volumes, transaction};

type Result<T> = core::result::Result<T, ApiError>;

/// A name is `VOLUME`, or `VOLUME:PATH`.
pub(crate) async fn restore(volumes: Weak<Volumes>, undo: Arc<Undo>) -> Result<()> {
    undo.reject_delete()?;
    match (undo.wanted.name.split_once(':'), undo.wanted.new_name.split_once(':')) {
        (None, None) => {
            let rename = |name: &String, row: VolumeRow| {
                check_name(name).map(|()| VolumeRow { id: copied_id(row.id, name), ..row })
            };
            undo.copy_things(&VOLUMES, rename).await
        }
        (Some((name, path)), Some((new_name, new_path))) => {
            let Some(saved) = undo.get(&VOLUMES, &name.to_owned()).await? else { return Ok(()) };
            let live = VOLUMES.get(&undo.site.store, &new_name.to_owned()).await?;
            let live = live.ok_or_else(|| unknown(new_name))?;
            let target = VolumeId { name: live.key, id: live.value.id };
            let files = Files {
                volumes: Undo::upgrade(&volumes)?,
                undo: &undo,
                source: Hex(saved.id),
                target,
            };
            files.restore(path, new_path).await
        }
        _ => Err(invalid("write VOLUME:PATH for both --only and --as, or VOLUME for both")),
    }
}

/// The folders of a path, and its last part.
fn split(path: &str) -> (Vec<&str>, &str) {
    let (folders, last) = path.rsplit_once('/').unwrap_or(("", path));
    (folders.split('/').filter(|name| !name.is_empty()).collect(), last)
}

/// An inode of the backup, and where it goes.
struct Pending {
    inode: u64,
    /// Absent in a dry run, for a folder that does not exist yet.
    folder: Option<u64>,
    path: Vec<u8>,
}

struct Files<'u> {
    volumes: Arc<Volumes>,
    undo: &'u Undo,
    /// The id of the volume in the backup.
    source: Hex,
    target: VolumeId,
}

impl Files<'_> {
    async fn restore(&self, path: &str, new_path: &str) -> Result<()> {
        let (folders, last) = split(path);
        let mut parent = ROOT;
        for name in folders {
            let Some((_, inode)) = self.saved_entries(parent, name, false).await?.pop() else {
                return Ok(());
            };
            parent = inode;
        }
        let found = self.saved_entries(parent, last, self.undo.wanted.is_prefix).await?;
        if found.is_empty() {
            return Ok(());
        }
        let folder = self.create_parents(new_path, &self.saved_inode(parent).await?).await?;
        let mut stack = Vec::new();
        for (name, inode) in found {
            let path = [new_path.as_bytes(), &name.as_bytes()[last.len()..]].concat();
            stack.push(Pending { inode, folder, path });
        }
        while let Some(next) = stack.pop() {
            stack.extend(self.restore_entry(next).await?);
        }
        Ok(())
    }

    async fn saved_inode(&self, number: u64) -> Result<Inode> {
        Ok(self
            .undo
            .get(&INODES.live, &(self.source, Hex(number)))
            .await?
            .ok_or(Fault::Gone)?
            .value)
    }

    async fn saved_entries(
        &self,
        folder: u64,
        name: &str,
        is_prefix: bool,
    ) -> Result<Vec<(Key, u64)>> {
        let scan = match Key::new(name.to_owned()) {
            Ok(start) => ENTRIES.live.scan().starting_like(&(self.source, Hex(folder), start)),
            Err(_) if name.is_empty() => ENTRIES.live.scan().under(&(self.source, Hex(folder))),
            Err(_) => return Err(Fault::NameTooLong.into()),
        };
        let rows = self
            .undo
            .rows(&ENTRIES.live, scan)
            .await?
            .into_iter()
            .map(|(key, inode)| (key.2, inode.value));
        Ok(rows.filter(|(own, _)| is_prefix || own.as_bytes() == name.as_bytes()).collect())
    }

    async fn find(&self, entry: &Entry) -> Result<Option<Inode>> {
        Rows::open(self.volumes.transactor().begin(), &self.target, None).await?.find(entry).await
    }

    async fn change(&self, change: Change) -> Result<u64> {
        let request = ChangeVolume {
            volume: self.target.clone(),
            change,
            time: Timestamp::now(),
            sequence: random(),
            fence: None,
            slot: None,
        };
        Ok(transaction::change(self.volumes.clone(), Caller::process(), request)
            .await?
            .inode
            .number)
    }

    /// Creates an empty inode with the type, the owner, the mode and the extended attributes of a saved inode.
    async fn create(&self, entry: Entry, saved: &Inode) -> Result<u64> {
        let Inode { kind, mode, uid, gid, device, target, .. } = saved.clone();
        let new = NewInode { kind, mode, uid, gid, device, target };
        let inode = self.change(Change::Create { entry, new }).await?;
        if saved.has_xattrs {
            let xattrs = self.undo.get(&XATTRS.live, &(self.source, Hex(saved.number))).await?;
            for Xattr { name, value } in xattrs.map(|row| row.value.all).unwrap_or_default() {
                self.change(Change::SetXattr { inode, name, value: Some(value), must_exist: None })
                    .await?;
            }
        }
        Ok(inode)
    }

    /// Finds the folder of a path. Missing folders are created like `model`.
    async fn create_parents(&self, path: &str, model: &Inode) -> Result<Option<u64>> {
        let mut folder = ROOT;
        for name in split(path).0 {
            let entry = Entry::new(folder, name.as_bytes())?;
            folder = match self.find(&entry).await? {
                Some(found) => Fault::NotFolder.unless(found.is_folder()).map(|()| found.number)?,
                None if self.undo.wanted.is_dry_run => return Ok(None),
                None => self.create(entry, model).await?,
            };
        }
        Ok(Some(folder))
    }

    /// Restores one inode. Returns the entries of a folder.
    async fn restore_entry(
        &self,
        Pending { inode, folder, path }: Pending,
    ) -> Result<Vec<Pending>> {
        let saved = self.saved_inode(inode).await?;
        let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        let entry = Entry::new(folder.unwrap_or(ROOT), name)?;
        let found = if folder.is_some() { self.find(&entry).await? } else { None };
        // As in rsync, equal sizes and times stand for equal contents.
        let stamp = |it: &Inode| (it.kind, it.size, it.modified);
        let live = match &found {
            Some(found) if found.is_folder() != saved.is_folder() => Live::Protected,
            Some(found) if found.is_folder() => Live::Same,
            found => Live::of(found.as_ref().map(stamp).as_ref(), &stamp(&saved)),
        };
        let should_write = self.undo.admit(&path, live);
        if !saved.is_folder() || live == Live::Protected {
            if should_write {
                self.restore_file(entry, &saved).await?;
            } else if let Some(found) = found.filter(|_| live == Live::Same) {
                let chunks =
                    |volume, inode| format!("{}{volume}/{}/", CHUNKS.live.prefix(), Hex(inode));
                let present = chunks(Hex(self.target.id), found.number);
                self.undo.repair_range((&chunks(self.source, inode), &present)).await?;
            }
            return Ok(Vec::new());
        }
        let folder = if should_write {
            Some(self.create(entry, &saved).await?)
        } else {
            found.map(|it| it.number)
        };
        let child = |(name, inode): (Key, u64)| Pending {
            inode,
            folder,
            path: [&path[..], name.as_bytes()].join(&b'/'),
        };
        Ok(self.saved_entries(inode, "", true).await?.into_iter().map(child).collect())
    }

    async fn restore_file(&self, to: Entry, saved: &Inode) -> Result<()> {
        let from = Entry::new(to.folder, format!(".aspen-restore-{:x}", saved.number).as_bytes())?;
        // An interrupted restore may have left it.
        if self.find(&from).await?.is_some() {
            self.change(Change::Remove { entry: from.clone(), is_folder: false }).await?;
        }
        let inode = self.create(from.clone(), saved).await?;
        let mut rest = CHUNKS.live.scan().under(&(self.source, Hex(saved.number))).range()?;
        while let Some(page) = self.undo.next_page(&mut rest).await? {
            self.undo.saved.bring_blobs(&page, false).await?;
            for row in page {
                let chunk = CHUNKS.live.decode(&row.key, row.item.value)?.value;
                for extents in chunk.extents.chunks(MAX_WRITE_BLOBS) {
                    let edit = Some(Edit::Write { extents: extents.to_vec(), is_append: false });
                    self.change(Change::Update { inode, attributes: Attributes::default(), edit })
                        .await?;
                }
            }
        }
        let attributes = Attributes {
            gid: Some(saved.gid),
            accessed: Some(saved.accessed),
            modified: Some(saved.modified),
            ..Attributes::default()
        };
        // A file may end with a hole.
        let edit = (saved.kind == FileKind::File).then_some(Edit::Truncate { size: saved.size });
        self.change(Change::Update { inode, attributes, edit }).await?;
        let mode =
            if self.undo.wanted.overwrites { RenameMode::Replace } else { RenameMode::NoReplace };
        self.change(Change::Rename { from, to, mode }).await.map(drop)
    }
}
