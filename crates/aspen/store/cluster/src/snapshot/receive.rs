//! Receives a snapshot from the leader, one transfer at a time.
//!
//! The file is named by the snapshot's hash, and stays until the snapshot is installed. So an interrupted
//! transfer resumes at its last offset, even after the receiver restarts.

use std::io;
use std::sync::Arc;

use thiserror::Error;

use super::file::{SnapshotFile, SnapshotId, hash_file};
use crate::limits::{MAX_SNAPSHOT_BYTES, SNAPSHOT_PART_BYTES};
use crate::state::Progress;
use net_disk::{Disk, DiskFile};

/// Why a part of a snapshot was not taken.
#[derive(Debug, Error)]
pub(crate) enum ReceiveError {
    /// The medium failed or is full.
    #[error("cannot store the snapshot: {0}")]
    Io(#[from] io::Error),
    /// The part does not belong to the transfer under way; offer it again.
    #[error("no such transfer")]
    Unknown,
    /// The part's checksum is wrong or it goes past the end.
    #[error("the part is damaged")]
    Damaged,
    /// The whole file is not what was offered; it was thrown away.
    #[error("the snapshot does not match its hash")]
    Mismatch,
    /// It is larger than this node accepts.
    #[error("the snapshot is too large")]
    TooLarge,
}

/// Bytes after which a transfer is synced. After a crash, what follows the last sync is sent again.
const SYNC_BYTES: u64 = 16 << 20;

struct Transfer {
    id: SnapshotId,
    len: u64,
    received: u64,
    /// How much of it is durable.
    synced: u64,
    file: Arc<dyn DiskFile>,
}

/// Takes snapshots from leaders.
pub(crate) struct Receiver {
    disk: Arc<dyn Disk>,
    transfer: Option<Transfer>,
    /// The last snapshot that was installed: its sender may not have heard of it.
    installed: Option<SnapshotId>,
    /// The transfer at the last look, and how far it was.
    seen: Option<(SnapshotId, u64)>,
}

fn part_name(id: &SnapshotId) -> String {
    format!("{id}.part")
}

impl Receiver {
    /// A receiver whose files are in `disk`.
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, transfer: None, installed: None, seen: None }
    }

    /// Begins or resumes the transfer of `len` bytes named `id`; returns the offset to continue from.
    pub(crate) fn offer(&mut self, id: SnapshotId, len: u64) -> Result<u64, ReceiveError> {
        if len > MAX_SNAPSHOT_BYTES {
            return Err(ReceiveError::TooLarge);
        }
        if self.installed == Some(id) {
            return Ok(len);
        }
        if let Some(transfer) = &self.transfer
            && transfer.id == id
            && transfer.len == len
        {
            return Ok(transfer.received);
        }
        self.transfer = None;
        let name = part_name(&id);
        self.remove_parts(|other| other != name)?;
        let (file, received) = match self.disk.open(&name) {
            Ok(file) => {
                let unsynced = SYNC_BYTES + SNAPSHOT_PART_BYTES as u64;
                (file.clone(), file.len()?.min(len).saturating_sub(unsynced))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let file = self.disk.create(&name, 0)?;
                self.disk.sync_dir()?;
                (file, 0)
            }
            Err(error) => return Err(error.into()),
        };
        // The installed state takes as much space again, beside the state that it replaces.
        let needed = (len - received).saturating_add(len);
        if let Err(error) = self.disk.usage().and_then(|usage| usage.check_disk_space(needed)) {
            self.disk.remove(&name)?;
            return Err(error.into());
        }
        self.transfer = Some(Transfer { id, len, received, synced: received, file });
        Ok(received)
    }

    fn remove_parts(&self, is_needless: impl Fn(&str) -> bool) -> io::Result<()> {
        let mut names = self.disk.list()?;
        names.retain(|name| name.ends_with(".part") && is_needless(name));
        names.iter().try_for_each(|name| self.disk.remove(name))
    }

    /// Removes what was received if nothing was added to it since the last call.
    pub(crate) fn tidy(&mut self) -> io::Result<()> {
        let now = self.transfer.as_ref().map(|transfer| (transfer.id, transfer.received));
        if std::mem::replace(&mut self.seen, now) != now {
            return Ok(());
        }
        self.transfer = None;
        self.remove_parts(|_| true)
    }

    /// Takes bytes at `offset`; returns the offset expected next. Bytes that are there already are
    /// passed over, bytes ahead of the end are not taken.
    pub(crate) fn part(
        &mut self,
        id: SnapshotId,
        offset: u64,
        crc: u32,
        bytes: &[u8],
    ) -> Result<u64, ReceiveError> {
        let transfer = self.transfer.as_mut().ok_or(ReceiveError::Unknown)?;
        if transfer.id != id {
            return Err(ReceiveError::Unknown);
        }
        let end = offset.checked_add(bytes.len() as u64).ok_or(ReceiveError::Damaged)?;
        if end > transfer.len || crc32fast::hash(bytes) != crc {
            return Err(ReceiveError::Damaged);
        }
        if offset == transfer.received {
            transfer.file.write_at(bytes, offset)?;
            if end - transfer.synced >= SYNC_BYTES {
                transfer.file.sync_data()?;
                transfer.synced = end;
            }
            transfer.received = end;
        }
        Ok(transfer.received)
    }

    /// Checks the whole file, to be installed. Blocks while it is read and synced.
    pub(crate) fn finish(
        &mut self,
        id: SnapshotId,
        progress: Progress,
    ) -> Result<SnapshotFile, ReceiveError> {
        let is_whole =
            |transfer: &&Transfer| transfer.id == id && transfer.received == transfer.len;
        let transfer = self.transfer.as_ref().filter(is_whole).ok_or(ReceiveError::Unknown)?;
        let len = transfer.len;
        let file = transfer.file.clone();
        file.sync_data()?;
        if hash_file(&*file, len)? != id {
            self.transfer = None;
            self.disk.remove(&part_name(&id))?;
            return Err(ReceiveError::Mismatch);
        }
        Ok(SnapshotFile { progress, id, len, file, holders: Arc::default() })
    }

    /// Removes the file of a snapshot that is installed.
    pub(crate) fn note_installed(&mut self, id: SnapshotId) -> io::Result<()> {
        self.installed = Some(id);
        self.transfer = None;
        self.remove_parts(|_| true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use net_disk::MemoryDisk;
    use net_disk::crash::CrashDisk;

    fn id_of(bytes: &[u8]) -> SnapshotId {
        SnapshotId(*blake3::hash(bytes).as_bytes())
    }

    fn send(receiver: &mut Receiver, id: SnapshotId, all: &[u8], from: usize, to: usize) -> u64 {
        let part = &all[from..to];
        receiver.part(id, from as u64, crc32fast::hash(part), part).unwrap()
    }

    #[test]
    fn a_transfer_resumes_where_it_stopped_and_is_over_once_it_is_installed() {
        let disk = Arc::new(MemoryDisk::new());
        let all: Vec<u8> = (0..1_000u32).map(|n| n as u8).collect();
        let id = id_of(&all);
        let mut receiver = Receiver::new(disk.clone());
        assert_eq!(receiver.offer(id, 1_000).unwrap(), 0);
        assert_eq!(send(&mut receiver, id, &all, 0, 300), 300);
        assert_eq!(send(&mut receiver, id, &all, 0, 300), 300, "a repeated part changes nothing");
        assert_eq!(send(&mut receiver, id, &all, 600, 700), 300, "a part ahead is not taken");
        assert_eq!(receiver.offer(id, 1_000).unwrap(), 300);
        assert_eq!(send(&mut receiver, id, &all, 300, 1_000), 1_000);
        for _ in 0..2 {
            let file = receiver.finish(id, Progress::default()).unwrap();
            assert_eq!(hash_file(&*file.file, file.len).unwrap(), id);
            assert_eq!(receiver.offer(id, 1_000).unwrap(), 1_000, "until it is installed");
        }
        receiver.note_installed(id).unwrap();
        assert_eq!(disk.list().unwrap(), [] as [&str; 0]);
        assert_eq!(receiver.offer(id, 1_000).unwrap(), 1_000, "nothing of it is needed again");
    }

    #[test]
    fn after_a_power_failure_a_transfer_continues_with_what_is_durable() {
        let disk = CrashDisk::new(7);
        let all: Vec<u8> = (0..40u32 << 20).map(|n| (n / 251) as u8).collect();
        let id = id_of(&all);
        let len = all.len() as u64;
        let send_from = |receiver: &mut Receiver, from: u64, to: usize| {
            for at in (from as usize..to).step_by(SNAPSHOT_PART_BYTES) {
                send(receiver, id, &all, at, (at + SNAPSHOT_PART_BYTES).min(to));
            }
        };
        let mut receiver = Receiver::new(Arc::new(disk.clone()));
        assert_eq!(receiver.offer(id, len).unwrap(), 0);
        send_from(&mut receiver, 0, 39 << 20);
        let mut receiver = Receiver::new(Arc::new(disk.crash()));
        let reached = receiver.offer(id, len).unwrap();
        assert!(reached >= 10 << 20, "{reached}");
        send_from(&mut receiver, reached, all.len());
        receiver.finish(id, Progress::default()).unwrap();
    }

    #[test]
    fn a_transfer_that_does_not_continue_takes_no_space() {
        let disk = Arc::new(MemoryDisk::of_size(10_000));
        let id = id_of(&[1; 100]);
        let mut receiver = Receiver::new(disk.clone());
        assert!(matches!(receiver.offer(id, 5_000), Err(ReceiveError::Io(_))), "too large");
        assert_eq!(disk.list().unwrap().len(), 0);
        receiver.offer(id, 100).unwrap();
        receiver.tidy().unwrap();
        send(&mut receiver, id, &[1; 100], 0, 50);
        receiver.tidy().unwrap();
        assert_eq!(disk.list().unwrap().len(), 1, "it continues");
        receiver.tidy().unwrap();
        assert_eq!(disk.list().unwrap().len(), 0);
        assert_eq!(receiver.offer(id, 100).unwrap(), 0);
    }

    #[test]
    fn damage_is_noticed_in_a_part_and_in_the_whole() {
        let disk = Arc::new(MemoryDisk::new());
        let mut receiver = Receiver::new(disk);
        let all = [5u8; 100];
        let id = id_of(&all);
        receiver.offer(id, 100).unwrap();
        assert!(matches!(receiver.part(id, 0, 1, &all), Err(ReceiveError::Damaged)));
        assert!(matches!(receiver.part(id, 90, 1, &all), Err(ReceiveError::Damaged)));
        assert!(matches!(receiver.finish(id, Progress::default()), Err(ReceiveError::Unknown)));
        let other = [6u8; 100];
        assert_eq!(receiver.part(id, 0, crc32fast::hash(&other), &other).unwrap(), 100);
        assert!(matches!(receiver.finish(id, Progress::default()), Err(ReceiveError::Mismatch)));
        assert_eq!(receiver.offer(id, 100).unwrap(), 0, "it can start again");
    }

    #[test]
    fn another_offer_replaces_the_transfer_and_a_huge_one_is_refused() {
        let disk = Arc::new(MemoryDisk::new());
        let mut receiver = Receiver::new(disk.clone());
        receiver.offer(id_of(b"a"), 1).unwrap();
        receiver.offer(id_of(b"b"), 1).unwrap();
        assert_eq!(disk.list().unwrap().len(), 1);
        assert!(matches!(receiver.part(id_of(b"a"), 0, 0, b""), Err(ReceiveError::Unknown)));
        let huge = receiver.offer(id_of(b"c"), MAX_SNAPSHOT_BYTES + 1);
        assert!(matches!(huge, Err(ReceiveError::TooLarge)));
    }
}
