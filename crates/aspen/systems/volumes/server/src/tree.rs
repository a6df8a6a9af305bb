//! Creates, links, renames and removes directory entries, with the rules of POSIX.

use std::sync::atomic::Ordering;

use aspen_api::{ApiError, Revision};
use aspen_volumes::limits::MAX_HARD_LINKS;
use aspen_volumes::{Changed, Entry, Fault, FileKind, Inode, Link, NewInode, ROOT, RenameMode};

use crate::limits::MAX_MOVE_DEPTH;
use crate::rows::{ENTRIES, INODES, ORPHANS, Orphan, PARENTS};
use crate::transaction::{Transaction, changed};

const SET_GROUP_ID: u32 = 0o2000;

impl Transaction<'_> {
    pub(crate) async fn create(&self, entry: &Entry, new: NewInode) -> Result<Changed, ApiError> {
        let has_target = !new.target.is_empty();
        Fault::Invalid
            .unless(has_target == (new.kind == FileKind::Symlink) && !new.target.contains(&0))?;
        let number = self.volumes.next_inode.fetch_add(1, Ordering::Relaxed);
        self.rows.txn.expect(&INODES.live, &self.rows.key(number), Revision(0));
        let mut inode = Inode::new(number, new, self.request.time);
        let folder = self.attach(entry, &inode).await?;
        if folder.mode & SET_GROUP_ID != 0 {
            inode.gid = folder.gid;
            inode.mode |= if inode.is_folder() { SET_GROUP_ID } else { 0 };
        }
        self.count(number, 1, inode.size.cast_signed()).await?;
        Ok(changed(self.save(inode).await?, vec![folder]))
    }

    pub(crate) async fn link(&self, link: &Link) -> Result<Changed, ApiError> {
        let inode = self.rows.inode(link.inode).await?;
        Fault::IsFolder.unless(!inode.is_folder())?;
        Fault::NotFound.unless(inode.links > 0)?;
        Fault::TooManyLinks.unless(inode.links < MAX_HARD_LINKS)?;
        let folder = self.attach(&link.entry, &inode).await?;
        Ok(changed(self.save(Inode { links: inode.links + 1, ..inode }).await?, vec![folder]))
    }

    pub(crate) async fn remove(&self, entry: &Entry, is_folder: bool) -> Result<Changed, ApiError> {
        let inode = self.rows.find(entry).await?.ok_or(Fault::NotFound)?;
        let folder = self.detach(entry, &inode).await?;
        self.rows.txn.allow_on_full_disk();
        Ok(changed(self.unlink(inode, is_folder).await?, vec![folder]))
    }

    pub(crate) async fn rename(
        &self,
        from: &Entry,
        to: &Entry,
        mode: RenameMode,
    ) -> Result<Changed, ApiError> {
        let moved = self.rows.find(from).await?.ok_or(Fault::NotFound)?;
        let other = self.rows.find(to).await?;
        Fault::Exists.unless(mode != RenameMode::NoReplace || other.is_none())?;
        Fault::NotFound.unless(mode != RenameMode::Exchange || other.is_some())?;
        if other.as_ref().is_some_and(|other| other.number == moved.number) {
            return Ok(changed(moved, Vec::new()));
        }
        self.check_move(&moved, from, to).await?;
        let mut replaced = None;
        self.detach(from, &moved).await?;
        if let Some(other) = other {
            self.detach(to, &other).await?;
            replaced = Some(if mode == RenameMode::Exchange {
                self.check_move(&other, to, from).await?;
                self.attach(from, &other).await?;
                self.save(other).await?
            } else {
                self.unlink(other, moved.is_folder()).await?
            });
        }
        let folders = vec![self.attach(to, &moved).await?, self.rows.inode(from.folder).await?];
        Ok(Changed { replaced, ..changed(self.save(moved).await?, folders) })
    }

    /// Rejects the move of a folder into itself. The commit fails if one of the ancestors moves meanwhile.
    async fn check_move(&self, moved: &Inode, from: &Entry, to: &Entry) -> Result<(), ApiError> {
        let mut ancestor = to.folder;
        for _ in 0..MAX_MOVE_DEPTH {
            if !moved.is_folder() || ancestor == ROOT || ancestor == from.folder {
                return Ok(());
            }
            Fault::Invalid.unless(ancestor != moved.number)?;
            ancestor =
                self.rows.get(&PARENTS, &self.rows.key(ancestor)).await?.ok_or(Fault::Gone)?;
        }
        Err(Fault::NameTooLong.into())
    }

    /// Adds an entry, and returns its folder.
    async fn attach(&self, entry: &Entry, inode: &Inode) -> Result<Inode, ApiError> {
        let key = self.rows.entry_key(entry)?;
        Fault::Exists.unless(self.rows.get(&ENTRIES, &key).await?.is_none())?;
        self.rows.set(&ENTRIES, &key, inode.number).await?;
        if inode.is_folder() {
            self.rows.set(&PARENTS, &self.rows.key(inode.number), entry.folder).await?;
        }
        self.count_entries(entry.folder, inode, 1).await
    }

    /// Removes an entry, and returns its folder.
    async fn detach(&self, entry: &Entry, inode: &Inode) -> Result<Inode, ApiError> {
        self.rows.delete(&ENTRIES, &self.rows.entry_key(entry)?).await?;
        self.count_entries(entry.folder, inode, -1).await
    }

    async fn count_entries(
        &self,
        folder: u64,
        child: &Inode,
        added: i32,
    ) -> Result<Inode, ApiError> {
        let mut folder = self.rows.inode(folder).await?;
        Fault::NotFolder.unless(folder.is_folder())?;
        Fault::NotFound.unless(folder.links > 0)?;
        folder.size = folder.size.saturating_add_signed(added.into());
        folder.links =
            folder.links.saturating_add_signed(if child.is_folder() { added } else { 0 });
        self.save(Inode { modified: self.request.time, ..folder }).await
    }

    /// Notes that an inode has lost a name. The inode stays, since a mount may have it open.
    async fn unlink(&self, mut inode: Inode, is_folder: bool) -> Result<Inode, ApiError> {
        let fault = if is_folder { Fault::NotFolder } else { Fault::IsFolder };
        fault.unless(inode.is_folder() == is_folder)?;
        Fault::NotEmpty.unless(!is_folder || inode.size == 0)?;
        inode.links = if is_folder { 0 } else { inode.links.saturating_sub(1) };
        if inode.links == 0 {
            let since = self.volumes.site.member.log_time();
            let orphan = Orphan { since, generation: self.rows.volume.generation };
            self.rows.txn.set(&ORPHANS, &self.rows.key(inode.number), &orphan);
            self.count(inode.number, -1, -inode.size.cast_signed()).await?;
        }
        self.save(inode).await
    }
}
