//! Reads and writes whole files by their paths, without a mount. Paths do not follow symbolic links.

use aspen_api::{ApiError, ErrorCode, invalid};
use bytes::Bytes;

use crate::limits::CHUNK_BYTES;
use crate::*;

/// A file that has a hidden name until it is complete.
pub struct Draft {
    hidden: Entry,
    name: Entry,
    inode: u64,
    bytes: u64,
}

impl<C: Transport> VolumeClient<C> {
    /// The inode with a name.
    pub async fn find(&self, entry: &Entry) -> Result<Option<Inode>, ApiError> {
        let name = Some(entry.name.clone());
        Ok(self.send(ReadInode { name, ..ReadInode::of(self.id(), entry.folder) }).await?.inode)
    }

    /// The inode at a path. With the user and the group of a `creator`, missing folders are created.
    pub async fn resolve(
        &self,
        path: &[u8],
        creator: Option<(u32, u32)>,
    ) -> Result<Inode, ApiError> {
        let mut inode =
            self.send(ReadInode::of(self.id(), ROOT)).await?.inode.ok_or(Fault::Gone)?;
        let names: Vec<_> =
            path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b".")).collect();
        for name in names {
            Fault::NotFolder.unless(inode.is_folder())?;
            let entry = Entry::new(inode.number, name)?;
            if let Some(owner) = creator {
                let new = NewInode::plain(FileKind::Folder, 0o755, owner);
                let error = self.change(Change::Create { entry: entry.clone(), new }).await.err();
                error.filter(|it| Fault::of(it) != Some(Fault::Exists)).map_or(Ok(()), Err)?;
            }
            inode = self.find(&entry).await?.ok_or(Fault::NotFound)?;
        }
        Ok(inode)
    }

    /// Up to `most` bytes from an offset, and none of the next chunk. `CONFLICT` if the file has changed.
    pub async fn read(&self, file: &Inode, start: u64, most: u64) -> Result<Bytes, ApiError> {
        if file.kind != FileKind::File {
            return Err(invalid("the path names no regular file"));
        }
        let index = start / CHUNK_BYTES;
        let found = self
            .send(ReadInode { chunk: Some(index), ..ReadInode::of(self.id(), file.number) })
            .await?;
        if found.inode.is_none_or(|now| now.version != file.version) {
            let text = "the file has changed while it was read; try again";
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        let range = start..chunk_range(index).end.min(file.size).min(start.saturating_add(most));
        let extents = found.chunk.extents.iter().filter_map(|it| it.within(&range)).collect();
        Ok(assemble(&self.download(extents).await?, &range))
    }

    /// Begins a file. As with `cp`, it keeps the mode and the owner of a file that it replaces.
    pub async fn draft(
        &self,
        name: Entry,
        mode: u32,
        owner: (u32, u32),
    ) -> Result<Draft, ApiError> {
        let hidden = Entry::new(name.folder, format!(".put-{:016x}", random()).as_bytes())?;
        let new = match self.find(&name).await?.filter(|old| old.kind == FileKind::File) {
            Some(old) => NewInode::plain(FileKind::File, old.mode & 0o777, (old.uid, old.gid)),
            None => NewInode::plain(FileKind::File, mode, owner),
        };
        let inode = self.change(Change::Create { entry: hidden.clone(), new }).await?.inode.number;
        Ok(Draft { hidden, name, inode, bytes: 0 })
    }

    /// Adds bytes to a draft, and returns its size.
    pub async fn append(&self, draft: &mut Draft, bytes: Bytes) -> Result<u64, ApiError> {
        let end = draft.bytes + bytes.len() as u64;
        let data = Extents::from_iter([Extent::inline(draft.bytes, bytes)]);
        let Upload { writes, hold } = self.upload(&data).await?;
        for extents in writes {
            let edit = Some(Edit::Write { extents, is_append: false });
            let attributes = Attributes::default();
            self.change(Change::Update { inode: draft.inode, attributes, edit }).await?;
        }
        hold.end().await;
        draft.bytes = end;
        Ok(end)
    }

    /// Gives a draft its name.
    pub async fn publish(&self, draft: &Draft, mode: RenameMode) -> Result<(), ApiError> {
        let rename = Change::Rename { from: draft.hidden.clone(), to: draft.name.clone(), mode };
        self.change(rename).await.map(drop)
    }

    /// Tries to remove a draft after an error, which matters more than a second one.
    pub async fn discard(&self, draft: Draft) {
        let _ = self.change(Change::Remove { entry: draft.hidden, is_folder: false }).await;
    }
}
