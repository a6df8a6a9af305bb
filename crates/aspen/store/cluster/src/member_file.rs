//! The file `member` in a data folder. It names the node that owns the folder, and ties the log and the state
//! to that node.
//!
//! ```text
//! magic "ASPENMBR" · `ROWS_VERSION` u32 · record · CRC-32 of everything before it
//! ```
//!
//! Invariant: the file is replaced as a whole, and is durable once [`MemberFile::write`] returns.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use aspen_api::codec::{DecodeError, Input, Wire};
use aspen_api::limits::MAX_CLUSTER_PEERS;
use aspen_api::{MemberId, record};
use bytes::Bytes;
use net_disk::Disk;
use net_types::{EntityId, PeerAddr, lock, lock_for_disk};

use crate::limits::MAX_WITNESSES;
use crate::net::{Branch, KnownStart, MAX_BOOTS};
use crate::runtime::random;
use crate::snapshot::ROWS_VERSION;

/// Its name.
pub(crate) const NAME: &str = "member";
/// A member file that is still being written.
const UNFINISHED: &str = "member.new";
const MAGIC: [u8; 8] = *b"ASPENMBR";

record! {
    /// What the file says.
    pub struct MemberRecord {
        /// The node's number.
        pub node: MemberId,
        /// Its identity.
        pub entity: EntityId,
        /// How often the log has been opened. The log counts as well, one ahead after a crash
        /// between the two.
        pub opening: u64,
        /// The cluster that it belongs to; 0 for none.
        pub cluster: u64,
        /// Index after the last entry that the node surely had.
        pub settled: u64,
        /// Whether another member has found that the node once had more than the folder holds.
        pub is_outdated: bool,
        /// The last starts of other members.
        pub starts: Vec<KnownStart> [MAX_CLUSTER_PEERS],
        /// A time that the members have agreed on, in Unix milliseconds; 0 for none.
        pub agreed_ms: u64,
        /// The highest log index of a membership with other voters that the node has known.
        pub members_at: u64,
        /// Random bytes for the node's receipts. They never leave the folder.
        pub secret: Bytes [32],
        /// The random numbers of the node's last starts. That of the running process comes first.
        pub boots: Vec<u64> [MAX_BOOTS],
        /// The voters at the node's join. They say who leads until its log lists the node itself, since the
        /// members of earlier entries may all be gone.
        pub witnesses: Vec<PeerAddr> [MAX_WITNESSES],
        /// The history of the cluster that the node follows.
        pub branch: Branch,
    }
}

impl MemberRecord {
    /// What a node that has promised nothing knows of itself.
    pub(crate) fn new(node: MemberId, entity: EntityId) -> Self {
        let opening = 0;
        let cluster = 0;
        let settled = 0;
        let is_outdated = false;
        Self {
            node,
            entity,
            opening,
            cluster,
            settled,
            is_outdated,
            starts: Vec::new(),
            agreed_ms: 0,
            members_at: 0,
            secret: (0..4).flat_map(|_| random().to_le_bytes()).collect(),
            boots: Vec::new(),
            witnesses: Vec::new(),
            branch: Branch::default(),
        }
    }

    /// Notes a start, at which the log was opened for the `opening`th time.
    pub(crate) fn note_start(&mut self, opening: u64) {
        self.opening = opening;
        self.boots.truncate(MAX_BOOTS - 1);
        self.boots.insert(0, random());
    }
}

fn encode(record: &MemberRecord) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    out.extend_from_slice(&ROWS_VERSION.to_le_bytes());
    record.put(&mut out);
    let crc = crc32fast::hash(&out);
    out.extend_from_slice(&crc.to_le_bytes());
    out
}

fn decode(bytes: Bytes) -> Result<MemberRecord, DecodeError> {
    let covered = bytes.len().checked_sub(4).ok_or(DecodeError::BadValue("length"))?;
    if bytes[covered..] != crc32fast::hash(&bytes[..covered]).to_le_bytes() {
        return Err(DecodeError::BadValue("checksum"));
    }
    let mut input = Input::new(bytes.slice(..covered));
    if input.array::<8>()? != MAGIC {
        return Err(DecodeError::BadValue("magic"));
    }
    let version = u32::from_le_bytes(input.array()?);
    if version != ROWS_VERSION {
        return Err(DecodeError::UnknownVersion(u8::try_from(version).unwrap_or(u8::MAX)));
    }
    let record = MemberRecord::take(&mut input)?;
    input.finish()?;
    Ok(record)
}

/// Whether a data folder has rows that this version no longer reads. Changes no file.
pub fn has_older_rows(folder: &Path) -> bool {
    // The start reports a file that cannot be read.
    let read = net_disk::encryption::read(&folder.join(NAME)).map(|bytes| decode(bytes.into()));
    matches!(read, Ok(Err(DecodeError::UnknownVersion(found))) if u32::from(found) < ROWS_VERSION)
}

/// The number of a cluster that begins; clusters of one secret are told apart by it.
pub(crate) fn new_cluster() -> u64 {
    // 0 is no cluster.
    random().max(1)
}

/// The file and what it says.
pub(crate) struct MemberFile {
    disk: Arc<dyn Disk>,
    record: Mutex<MemberRecord>,
    /// Held while the file is written; readers of the record do not wait for the medium.
    writing: Mutex<()>,
}

impl MemberFile {
    /// What the file of a folder says; `None` if there is none, `InvalidData` if it is damaged.
    pub(crate) fn read(disk: &dyn Disk) -> io::Result<Option<MemberRecord>> {
        let file = match disk.open(NAME) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        file.read_at(&mut bytes, 0)?;
        let record = decode(bytes.into());
        record.map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// A file that is to say `record`, not written yet.
    pub(crate) fn new(disk: Arc<dyn Disk>, record: MemberRecord) -> Self {
        Self { disk, record: Mutex::new(record), writing: Mutex::default() }
    }

    /// What the record says.
    pub(crate) fn inspect<T>(&self, look: impl FnOnce(&MemberRecord) -> T) -> T {
        look(&lock(&self.record))
    }

    /// Changes the record in memory.
    pub(crate) fn change(&self, change: impl FnOnce(&mut MemberRecord)) {
        change(&mut lock(&self.record));
    }

    /// Writes what the record says by now. Blocks on the medium.
    pub(crate) fn write(&self) -> io::Result<()> {
        let _writing = lock_for_disk(&self.writing);
        let bytes = encode(&lock(&self.record));
        let file = self.disk.create(UNFINISHED, 0)?;
        file.write_at(&bytes, 0)?;
        file.sync_data()?;
        self.disk.rename(UNFINISHED, NAME)?;
        self.disk.sync_dir()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use net_disk::MemoryDisk;

    use super::*;
    use crate::net::Start;
    use crate::testing::{addr, entity};

    fn sample() -> MemberRecord {
        let start = Start { opening: 2, boot: 9, addr: addr(1) };
        let starts = vec![KnownStart { node: 4, start, settled: 8, receipt: None }];
        let node = MemberId(3);
        let entity = entity(5);
        MemberRecord {
            node,
            entity,
            opening: 300,
            cluster: 6,
            settled: 7,
            is_outdated: true,
            starts,
            agreed_ms: 10,
            members_at: 11,
            secret: Bytes::from_static(&[12]),
            boots: vec![13],
            witnesses: Vec::new(),
            branch: Branch::default(),
        }
    }

    #[test]
    fn the_bytes_are_pinned_and_damage_is_found() {
        let bytes = encode(&sample());
        let zeros = "00".repeat(31);
        let expected = format!(
            "415350454e4d42520a00000003 05{zeros} ac02 06 07 01 01 04 02 09 01{zeros} 01047f000001010000 08 00 0a 0b 010c 010d 00 0000"
        );
        let expected = expected.replace(' ', "");
        let hex = data_encoding::HEXLOWER.encode(&bytes);
        assert_eq!(hex[..hex.len() - 8], expected);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(decode(damaged.into()).is_err(), "byte {at}");
            assert!(decode(bytes[..at].to_vec().into()).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn a_folder_says_what_was_written_last() {
        let disk = MemoryDisk::new();
        assert_eq!(MemberFile::read(&disk).unwrap(), None);
        let file = MemberFile::new(Arc::new(disk.clone()), sample());
        file.write().unwrap();
        file.write().unwrap();
        assert_eq!(MemberFile::read(&disk).unwrap(), Some(sample()));
        disk.open(NAME).unwrap().write_at(b"x", 20).unwrap();
        assert_eq!(MemberFile::read(&disk).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
