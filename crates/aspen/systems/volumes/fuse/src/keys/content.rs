//! The content of an open file in a mount of keys. All handles of the file share it.

use aspen_api::Revision;
use aspen_blobs::limits::MAX_VALUE_IN_MEMORY;
use bytes::Bytes;
use fuser::Errno;
use fuser::asynchronous::Result;

use super::attributes::{Attributes, now_ns};

/// The unsaved changes. They decide what happens if another client has changed the key meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unsaved {
    /// The whole value is new, and replaces the other client's value.
    Replaced,
    /// The bytes from this offset on follow the other client's value.
    Appended(usize),
    /// The changes depend on the old value, so saving fails.
    Edited,
}

#[derive(Clone, Debug)]
pub(super) struct Content {
    pub(super) data: Bytes,
    pub(super) attributes: Attributes,
    /// The revision of the value that it started from; 0 for a new key.
    pub(super) revision: Revision,
    pub(super) unsaved: Option<Unsaved>,
    /// Counts the changes, to notice a change during a save.
    pub(super) edits: u64,
    /// Nothing has happened since `open` created or emptied the file.
    pub(super) is_blank: bool,
    /// The last save has failed, and nothing has changed since.
    pub(super) has_failed: bool,
    /// The file was deleted or replaced through this mount, and is never saved.
    pub(super) is_removed: bool,
}

impl Content {
    pub(super) fn new(data: Bytes, attributes: Attributes, revision: Revision) -> Self {
        let is_blank = false;
        let has_failed = false;
        let is_removed = false;
        Self {
            data,
            attributes,
            revision,
            unsaved: None,
            edits: 0,
            is_blank,
            has_failed,
            is_removed,
        }
    }

    /// Whether this mount shows it instead of the cluster's value.
    pub(super) fn is_pending(&self) -> bool {
        self.unsaved.is_some() && !self.has_failed && !self.is_removed
    }

    pub(super) fn read(&self, offset: u64, size: u32) -> Vec<u8> {
        let rest =
            usize::try_from(offset).ok().and_then(|at| self.data.get(at..)).unwrap_or_default();
        rest[..rest.len().min(size as usize)].to_vec()
    }

    /// Writes at an offset, or appends. The file may grow by `remaining` bytes.
    pub(super) fn write(
        &mut self,
        offset: Option<u64>,
        bytes: &[u8],
        remaining: usize,
    ) -> Result<()> {
        let size = self.data.len();
        let end = self
            .check(offset.unwrap_or(size as u64).saturating_add(bytes.len() as u64), remaining)?;
        self.change(offset.map_or(Unsaved::Appended(size), |_| Unsaved::Edited), |data| {
            data.resize(size.max(end), 0);
            data[end - bytes.len()..end].copy_from_slice(bytes);
        });
        Ok(())
    }

    pub(super) fn resize(&mut self, size: u64, remaining: usize) -> Result<()> {
        let size = self.check(size, remaining)?;
        self.change(if size == 0 { Unsaved::Replaced } else { Unsaved::Edited }, |data| {
            data.resize(size, 0);
            data.shrink_to_fit();
        });
        Ok(())
    }

    fn check(&self, size: u64, remaining: usize) -> Result<usize> {
        match size as usize {
            _ if size > MAX_VALUE_IN_MEMORY => Err(Errno::EFBIG),
            size if size.saturating_sub(self.data.len()) > remaining => Err(Errno::ENOMEM),
            size => Ok(size),
        }
    }

    fn change(&mut self, kind: Unsaved, edit: impl FnOnce(&mut Vec<u8>)) {
        // This copies only while the cache or a save shares the bytes.
        let mut data = Vec::from(std::mem::take(&mut self.data));
        edit(&mut data);
        self.data = data.into();
        self.unsaved = Some(match (self.unsaved, kind) {
            (Some(earlier @ Unsaved::Replaced), _) | (Some(earlier), Unsaved::Appended(_)) => {
                earlier
            }
            _ => kind,
        });
        self.attributes.touch(now_ns());
        self.count_edit();
    }

    pub(super) fn count_edit(&mut self) {
        self.edits += 1;
        (self.is_blank, self.has_failed) = (false, false);
    }

    /// Notes that `copy` was saved. After a merge, pass the copy's own revision: the key has more than the
    /// copy.
    pub(super) fn saved(&mut self, copy: &Self, revision: Revision) {
        (self.revision, self.has_failed) = (revision, false);
        self.unsaved = match self.unsaved {
            _ if self.edits == copy.edits => None,
            Some(Unsaved::Appended(_)) => Some(Unsaved::Appended(copy.data.len())),
            other => other,
        };
    }

    /// Notes that saving `copy` has failed. It may still be applied, so a retry must not append again.
    pub(super) fn failed(&mut self, copy: &Self) {
        self.has_failed = self.edits == copy.edits;
        if let Some(Unsaved::Appended(_)) = self.unsaved {
            self.unsaved = Some(Unsaved::Edited);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> Content {
        Content::new("old".into(), Attributes::plain(false), Revision(1))
    }

    #[test]
    fn bytes_are_appended_once() {
        let mut file = file();
        file.write(None, b"1", 9).unwrap();
        let copy = file.clone();
        file.write(None, b"2", 9).unwrap();
        assert_eq!(file.unsaved, Some(Unsaved::Appended(3)));
        file.saved(&copy, Revision(2));
        assert_eq!(file.unsaved, Some(Unsaved::Appended(4)));
        file.failed(&file.clone());
        assert_eq!((file.unsaved, file.is_pending()), (Some(Unsaved::Edited), false));
    }

    #[test]
    fn holes_are_zeros_and_sizes_are_limited() {
        let mut file = file();
        file.write(Some(4), b"x", 2).unwrap();
        assert_eq!(file.write(Some(u64::MAX), b"x", 9), Err(Errno::EFBIG));
        assert_eq!(file.resize(8, 2), Err(Errno::ENOMEM));
        assert_eq!((file.read(2, 9), file.read(u64::MAX, 9)), (b"d\0x".to_vec(), Vec::new()));
    }
}
