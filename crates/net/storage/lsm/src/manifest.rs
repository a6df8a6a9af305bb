//! The manifest: which files make up the map, and the caller's note.
//!
//! ```text
//! manifest  `ASPENLSM` · version u32 = 2 · record · xxh3-64 of all before
//! ```
//!
//! Integers of the frame are little-endian; the record has the encoding of `net_wire::schema`. Invariant:
//! the manifest is replaced as a whole, and names only files that are durable.

use bytes::Bytes;
use net_disk::Disk;
use net_wire::record;
use net_wire::schema::Wire;
use xxhash_rust::xxh3::xxh3_64;

use crate::error::TreeError;
use crate::limits::{MAX_TREE_FILES, MAX_TREE_NOTE_BYTES};
use crate::sst::SstRecord;

pub(crate) const NAME: &str = "manifest";
const NEXT_NAME: &str = "manifest.next";
const MAGIC: &[u8; 8] = b"ASPENLSM";
const VERSION: u32 = 2;
const HEAD_BYTES: usize = 12;

record! {
    /// The files of a run.
    pub struct RunRecord {
        /// The run's level.
        pub level: u32,
        /// Its files, in key order.
        pub files: Vec<SstRecord> [MAX_TREE_FILES],
    }

    /// What the manifest says.
    pub struct Manifest {
        /// No file has this number or a higher one.
        pub next_file: u64,
        /// What the caller wants to know again.
        pub note: Bytes [MAX_TREE_NOTE_BYTES],
        /// The runs, newest first.
        pub runs: Vec<RunRecord> [MAX_TREE_FILES],
    }
}

impl Manifest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD_BYTES + self.size_hint() + 8);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&VERSION.to_le_bytes());
        self.put(&mut out);
        let checksum = xxh3_64(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, TreeError> {
        let damaged = |offset: usize, what| TreeError::Damaged {
            file: NAME.into(),
            offset: offset as u64,
            what,
        };
        let (head, _) =
            bytes.split_first_chunk::<HEAD_BYTES>().ok_or(damaged(bytes.len(), "it is cut"))?;
        if !head.starts_with(MAGIC) {
            return Err(damaged(0, "it is no manifest"));
        }
        let version = u32::from_le_bytes([head[8], head[9], head[10], head[11]]);
        if version != VERSION {
            return Err(TreeError::Version(version));
        }
        let (rest, checksum) =
            bytes.split_last_chunk::<8>().ok_or(damaged(bytes.len(), "it is cut"))?;
        let body = rest.get(HEAD_BYTES..).ok_or(damaged(bytes.len(), "it is cut"))?;
        if xxh3_64(rest).to_le_bytes() != *checksum {
            return Err(damaged(HEAD_BYTES, "a checksum does not match"));
        }
        Self::from_bytes(Bytes::copy_from_slice(body))
            .map_err(|_| damaged(HEAD_BYTES, "it makes no sense"))
    }

    /// The manifest of a folder; `None` if it has none.
    pub(crate) fn read(disk: &dyn Disk) -> Result<Option<Self>, TreeError> {
        let names = disk.list().map_err(TreeError::io(NAME))?;
        if !names.iter().any(|name| name == NAME) {
            return Ok(None);
        }
        let bytes = || {
            let file = disk.open(NAME)?;
            let len = usize::try_from(file.len()?).map_err(std::io::Error::other)?;
            let mut bytes = vec![0; len];
            file.read_at(&mut bytes, 0).map(|()| bytes)
        };
        Self::decode(&bytes().map_err(TreeError::io(NAME))?).map(Some)
    }

    /// Writes the folder's next manifest, which does not count yet, and makes all that it names durable.
    pub(crate) fn write(&self, disk: &dyn Disk) -> Result<(), TreeError> {
        let write = || {
            let file = disk.create(NEXT_NAME, 0)?;
            file.write_at(&self.encode(), 0)?;
            file.sync_data()?;
            disk.sync_dir()
        };
        write().map_err(TreeError::io(NAME))
    }

    /// Replaces the current manifest with the next manifest, durably.
    pub(crate) fn publish(disk: &dyn Disk) -> Result<(), TreeError> {
        disk.rename(NEXT_NAME, NAME).and_then(|()| disk.sync_dir()).map_err(TreeError::io(NAME))
    }
}
