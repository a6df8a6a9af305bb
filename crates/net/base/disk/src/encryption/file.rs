//! An encrypted file: a header of 4 KiB, and then the contents in AES-256-CTR (NIST SP 800-38A).
//!
//! ```text
//! at 0 and at 2,048:   "NETCRYP1"  number of the data key (u32)  salt (32)  BLAKE3 of these (16)
//! ```
//!
//! Each file has its own key, which derives from a data key and the random salt. A byte of the contents changes
//! only its own byte on the disk. So torn writes and flipped bits look as they do in a plain file, and the
//! checksums and repairs of the callers work unchanged.
//!
//! Invariants:
//! - Different contents never share a keystream: [`DiskFile::recycle`] draws a new salt, and
//!   [`DiskFile::prepare`] writes no encrypted zeros.
//! - A file without an intact header reads as noise, which the callers treat as damage.

use std::fmt;
use std::io;
use std::sync::{Arc, Mutex};

use aes::Aes256;
use ctr::cipher::{KeyIvInit, StreamCipher, StreamCipherSeek};
use net_types::lock_for_disk;
use zeroize::Zeroizing;

use super::random;
use crate::DiskFile;
use crate::limits::{ENCRYPTION_BUFFER_BYTES, MAX_DATA_KEYS};

pub(super) const KEY_BYTES: usize = 32;
const MAGIC: &[u8; 8] = b"NETCRYP1";
/// A whole block, so that the contents keep their alignment to sectors and pages.
const HEADER_BYTES: usize = 4 << 10;
const CHECKSUM_BYTES: usize = 16;
const RECORD_BYTES: usize = MAGIC.len() + 4 + 32 + CHECKSUM_BYTES;

type Key = Zeroizing<[u8; KEY_BYTES]>;

/// The keys from which the files of a folder derive theirs. New files use the last one.
pub(crate) struct DataKeys(Vec<Key>);

impl fmt::Debug for DataKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DataKeys({})", self.0.len())
    }
}

impl DataKeys {
    /// One random key.
    pub(crate) fn random() -> io::Result<Self> {
        Ok(Self(vec![Zeroizing::new(random()?)]))
    }

    pub(super) fn add(&mut self) -> io::Result<()> {
        // Beyond the limit, a rotation still replaces the disk key.
        if self.0.len() < MAX_DATA_KEYS {
            self.0.push(Zeroizing::new(random()?));
        }
        Ok(())
    }

    /// With space for a tag, so that the caller can encrypt the bytes without leaving a copy in memory.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity((self.0.len() + 1) * KEY_BYTES);
        self.0.iter().for_each(|key| bytes.extend(key.iter()));
        bytes
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (keys, rest) = bytes.as_chunks();
        let keys = keys.iter().copied().map(Zeroizing::new).collect();
        (rest.is_empty() && !bytes.is_empty()).then_some(Self(keys))
    }

    /// Creates an encrypted file of `len` bytes. `create` makes the plain file, of the length that it gets.
    pub(crate) fn create(
        self: &Arc<Self>,
        len: u64,
        create: impl FnOnce(u64) -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.wrap(create(on_disk(len))?, None)?;
        file.key_for_writes()?;
        Ok(Arc::new(file))
    }

    /// Opens an encrypted file. It changes nothing.
    pub(crate) fn open(self: &Arc<Self>, file: Arc<dyn DiskFile>) -> io::Result<Arc<dyn DiskFile>> {
        let mut bytes = [0; HEADER_BYTES];
        let header = match file.read_at(&mut bytes, 0) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            read => read.map(|()| Header::decode(&bytes))?,
        };
        Ok(Arc::new(self.wrap(file, header)?))
    }

    fn wrap(
        self: &Arc<Self>,
        file: Arc<dyn DiskFile>,
        stored: Option<Header>,
    ) -> io::Result<EncryptedFile> {
        Ok(EncryptedFile { file, state: Mutex::new(self.state(stored)?), keys: self.clone() })
    }

    fn state(&self, stored: Option<Header>) -> io::Result<State> {
        let header = stored.map_or_else(|| self.new_header(), Ok)?;
        Ok(State { key: self.key_of(&header)?, unwritten: stored.is_none().then_some(header) })
    }

    fn new_header(&self) -> io::Result<Header> {
        Ok(Header { key_number: self.0.len() as u32 - 1, salt: random()? })
    }

    fn key_of(&self, header: &Header) -> io::Result<Key> {
        let key = self.0.get(header.key_number as usize).ok_or_else(|| {
            io::Error::other("the file is newer than the keys of its folder. Restore them together")
        })?;
        Ok(Zeroizing::new(blake3::keyed_hash(key, &header.salt).into()))
    }

    /// The bytes of a whole file.
    pub(super) fn encrypt(&self, contents: &[u8]) -> io::Result<Vec<u8>> {
        let header = self.new_header()?;
        let mut bytes = [&header.encode()[..], contents].concat();
        apply_keystream(&self.key_of(&header)?, 0, &mut bytes[HEADER_BYTES..]);
        Ok(bytes)
    }

    /// The contents of a whole file.
    pub(super) fn decrypt(&self, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let header = Header::decode(&bytes).ok_or(io::ErrorKind::InvalidData)?;
        bytes.drain(..HEADER_BYTES);
        apply_keystream(&self.key_of(&header)?, 0, &mut bytes);
        Ok(bytes)
    }
}

/// Whether the bytes of a whole file are encrypted.
pub fn is_encrypted(bytes: &[u8]) -> bool {
    Header::decode(bytes).is_some()
}

#[derive(Clone, Copy)]
struct Header {
    key_number: u32,
    salt: [u8; 32],
}

impl Header {
    fn record(&self) -> Vec<u8> {
        let mut record = [&MAGIC[..], &self.key_number.to_le_bytes(), &self.salt].concat();
        record.extend(&blake3::hash(&record).as_bytes()[..CHECKSUM_BYTES]);
        record
    }

    fn encode(&self) -> Vec<u8> {
        let mut half = self.record();
        half.resize(HEADER_BYTES / 2, 0);
        half.repeat(2)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.get(..HEADER_BYTES)?.chunks(HEADER_BYTES / 2).find_map(|half| {
            let (key_number, rest) = half[MAGIC.len()..].split_first_chunk()?;
            let salt = *rest.first_chunk()?;
            let header = Self { key_number: u32::from_le_bytes(*key_number), salt };
            (header.record() == half[..RECORD_BYTES]).then_some(header)
        })
    }
}

/// Encrypts or decrypts the bytes at an offset of the contents.
fn apply_keystream(key: &Key, offset: u64, bytes: &mut [u8]) {
    let mut cipher = ctr::Ctr64BE::<Aes256>::new(&(**key).into(), &[0; 16].into());
    cipher.seek(offset);
    cipher.apply_keystream(bytes);
}

/// The position on the disk of an offset in the contents.
fn on_disk(offset: u64) -> u64 {
    offset.saturating_add(HEADER_BYTES as u64)
}

struct State {
    key: Key,
    /// The header that the first write must store. A crash may have left the file without one.
    unwritten: Option<Header>,
}

struct EncryptedFile {
    file: Arc<dyn DiskFile>,
    keys: Arc<DataKeys>,
    state: Mutex<State>,
}

impl fmt::Debug for EncryptedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EncryptedFile").field(&self.file).finish()
    }
}

impl EncryptedFile {
    fn key_for_writes(&self) -> io::Result<Key> {
        let mut state = lock_for_disk(&self.state);
        if let Some(header) = state.unwritten {
            self.file.write_at(&header.encode(), 0)?;
            state.unwritten = None;
        }
        Ok(state.key.clone())
    }
}

impl DiskFile for EncryptedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.len()?.saturating_sub(HEADER_BYTES as u64))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        if buf.is_empty() {
            return Ok(());
        }
        self.file.read_at(buf, on_disk(offset))?;
        let key = lock_for_disk(&self.state).key.clone();
        apply_keystream(&key, offset, buf);
        Ok(())
    }

    fn write_at(&self, buf: &[u8], mut offset: u64) -> io::Result<()> {
        let key = self.key_for_writes()?;
        let mut encrypted = Vec::new();
        for part in buf.chunks(ENCRYPTION_BUFFER_BYTES) {
            encrypted.clear();
            encrypted.extend_from_slice(part);
            apply_keystream(&key, offset, &mut encrypted);
            self.file.write_at(&encrypted, on_disk(offset))?;
            offset += part.len() as u64;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(on_disk(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn release(&self, offset: u64) -> io::Result<()> {
        self.file.release(on_disk(offset))
    }

    /// Encrypted zeros would be the keystream itself, and a disk may keep overwritten blocks.
    fn prepare(&self, offset: u64, len: usize) -> io::Result<()> {
        self.file.prepare(on_disk(offset), len)
    }

    fn recycle(&self) -> io::Result<()> {
        *lock_for_disk(&self.state) = self.keys.state(None)?;
        self.key_for_writes().map(drop)
    }
}
