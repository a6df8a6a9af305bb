//! Encrypts the bodies of frames.
//!
//! A segment has plain bodies or encrypted ones, and its name has the id of the key. So neither damage nor a
//! lost index can make a wrong key look like the right one.
//!
//! Invariants: a map that is to be encrypted writes no plain body, and no frame before it has the right key; a
//! missing or wrong key is an error, and never a damaged body.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex};

use net_disk::Disk;
use net_types::{lock, lock_for_disk};

use super::{Name, Segments, file_name, parse_name};
use crate::BlobKey;
use crate::key::Derived;

const NO_KEY: &str = "they are encrypted, and this node has no key. Pass --blob-key-file to `aspen mesh start`, or \
                      --encrypt-blobs to `aspen start`";
const WRONG_KEY: &str = "the blobs of this node are encrypted with another key. Start the node with that key. If \
                         it is lost, move the folder of the blobs away, and wait for new copies";
const TWO_KEYS: &str =
    "its segments are encrypted with different keys. Move those of another node away";

/// Whether a folder has encrypted segments.
pub(crate) fn is_encrypted(folder: &Path) -> io::Result<bool> {
    let files = match folder.read_dir() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        files => files?,
    };
    for file in files {
        let name = file?.file_name().to_str().and_then(parse_name);
        if name.is_some_and(|(_, name)| name.key_id.is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The state of a map that is encrypted, or is becoming so.
pub(super) struct Encryption {
    key: BlobKey,
    /// The id of the key that earlier processes have used.
    used_id: Option<u64>,
    /// The bytes of each plain segment, by its number.
    plain: Mutex<BTreeMap<u64, u64>>,
}

impl Encryption {
    /// Fails if the segments need a key other than this one, as far as it is known.
    pub(super) fn open(
        disk: &dyn Disk,
        names: &BTreeMap<u64, Name>,
        key: Option<BlobKey>,
    ) -> io::Result<Option<Self>> {
        let mut ids = names.values().filter_map(|name| name.key_id);
        let used_id = ids.next();
        if ids.any(|id| Some(id) != used_id) {
            return Err(io::Error::other(TWO_KEYS));
        }
        let Some(key) = key else {
            return used_id.map_or(Ok(None), |_| Err(io::Error::other(NO_KEY)));
        };
        if let Some(id) = used_id {
            key.accept_offer(id);
            if key.get().is_ok_and(|key| key.id != id) {
                return Err(io::Error::other(WRONG_KEY));
            }
        }
        let mut plain = BTreeMap::new();
        for (number, name) in names.iter().filter(|(_, name)| name.key_id.is_none()) {
            plain.insert(*number, disk.open(&file_name(*number, *name))?.len()?);
        }
        Ok(Some(Self { key, used_id, plain: Mutex::new(plain) }))
    }

    fn key(&self) -> io::Result<Arc<Derived>> {
        match self.key.get() {
            Ok(key) if self.used_id.is_none_or(|id| id == key.id) => Ok(key),
            Ok(_) => Err(io::Error::other(WRONG_KEY)),
            Err(why) => Err(io::Error::other(format!(
                "this node neither stores nor serves blobs until it has their key: {why}"
            ))),
        }
    }

    pub(super) fn note_removal(&self, number: u64) {
        lock(&self.plain).remove(&number);
    }
}

impl Segments {
    /// The key, if the map is encrypted. Fails, with advice, while the right key is missing.
    pub(crate) fn key(&self) -> io::Result<Option<Arc<Derived>>> {
        self.encryption.as_ref().map(Encryption::key).transpose()
    }

    /// Returns once the key is known, even if it is the wrong one.
    pub(crate) async fn key_known(&self) {
        if let Some(encryption) = &self.encryption {
            encryption.key.known().await;
        }
    }

    /// Bytes of the segments that are not encrypted yet. `None` if the map is not to be encrypted.
    pub(crate) fn plain_bytes(&self) -> Option<u64> {
        self.encryption.as_ref().map(|encryption| lock(&encryption.plain).values().sum())
    }

    /// A body as a new frame has it.
    pub(super) fn seal<'b>(&self, key: &[u8], body: &'b [u8]) -> io::Result<Cow<'b, [u8]>> {
        match self.key()?.filter(|_| !body.is_empty()) {
            Some(derived) => derived.cipher.seal(key, body).map(Cow::Owned),
            None => Ok(Cow::Borrowed(body)),
        }
    }

    /// The text of an encrypted body; `None` if it is damaged.
    pub(super) fn unseal(&self, key: &[u8], body: Vec<u8>) -> io::Result<Option<Vec<u8>>> {
        let derived = self.key()?.ok_or_else(|| io::Error::other(NO_KEY))?;
        Ok(derived.cipher.open(key, body))
    }

    /// Compacts the first plain segment from a number on, so that deleted bodies leave the disk too. Returns
    /// its number and its bytes. The segment stays while it has live bodies that cannot be read.
    pub(crate) fn encrypt_next(&self, from: u64) -> io::Result<Option<(u64, u64)>> {
        let Some(Encryption { plain, .. }) = &self.encryption else { return Ok(None) };
        let _guard = lock_for_disk(&self.maintaining);
        let next = lock(plain).range(from..).next().map(|(number, bytes)| (*number, *bytes));
        next.map(|next| self.compact_one(next.0).map(|()| next)).transpose()
    }
}
