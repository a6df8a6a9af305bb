//! The key that encrypts a node's pieces on its disk.
//!
//! Invariant: once a key is known, it never changes.

use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::{Arc, Mutex};

use data_encoding::HEXLOWER_PERMISSIVE;
use net_disk::sync_folder;
use net_types::lock;
use tokio::sync::watch;
use zeroize::Zeroizing;

use crate::BlobError;
use crate::cipher::{Cipher, random};
use crate::segments::is_encrypted;

/// Bytes of a key file that are read: its digits, and some white space.
const FILE_BYTES: u64 = 128;

/// What a store derives from a secret.
pub(crate) struct Derived {
    pub(crate) cipher: Cipher,
    /// Names the key, and reveals nothing about it.
    pub(crate) id: u64,
}

impl Derived {
    fn of(secret: &[u8; 32]) -> Arc<Self> {
        let key = Zeroizing::new(blake3::derive_key("net-blobs-v1 key of pieces", secret));
        let [a, b, c, d, e, f, g, h, ..] = blake3::derive_key("net-blobs-v1 id of the key", secret);
        let id = u64::from_be_bytes([a, b, c, d, e, f, g, h]);
        Arc::new(Self { cipher: Cipher::new(key), id })
    }
}

/// The key that encrypts a node's pieces on its disk. It may arrive after the start; until then, the node
/// neither stores nor serves blobs. Clones are handles of the same key.
#[derive(Clone)]
pub struct BlobKey {
    /// The key, or why it is missing.
    state: watch::Sender<Result<Arc<Derived>, String>>,
    candidate: Arc<Mutex<Option<Arc<Derived>>>>,
}

impl BlobKey {
    /// The key that derives from 32 random bytes. They may be another key too.
    pub fn new(secret: &[u8; 32]) -> Self {
        Self { state: watch::Sender::new(Ok(Derived::of(secret))), candidate: Arc::default() }
    }

    /// A key that [`Self::set`] gives later. Errors and health show `why` meanwhile.
    pub fn pending(why: &str) -> Self {
        Self { state: watch::Sender::new(Err(why.to_owned())), candidate: Arc::default() }
    }

    /// The key in a file of 64 hexadecimal digits that only its owner reads. A missing file is created, unless
    /// the blobs in `folder` are encrypted already.
    pub fn from_file(path: &Path, folder: &Path) -> Result<Self, BlobError> {
        let secret = match read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => create(path, folder),
            read => read,
        };
        secret.map(|secret| Self::new(&secret)).map_err(|error| {
            BlobError::Storage(format!("cannot use the key file {}: {error}", path.display()))
        })
    }

    /// Gives a pending key its secret.
    pub fn set(&self, secret: &[u8; 32]) {
        self.replace_pending(Ok(Derived::of(secret)));
    }

    /// Tells why a pending key is still missing.
    pub fn explain(&self, why: &str) {
        self.replace_pending(Err(why.to_owned()));
    }

    /// Offers a secret that may be the wrong one, before the store starts. The store takes it only if its
    /// folder is encrypted with it already.
    pub fn offer(&self, secret: &[u8; 32]) {
        *lock(&self.candidate) = Some(Derived::of(secret));
    }

    /// Takes the offered secret if its key has this id.
    pub(crate) fn accept_offer(&self, id: u64) {
        if let Some(key) = lock(&self.candidate).take().filter(|key| key.id == id) {
            self.replace_pending(Ok(key));
        }
    }

    fn replace_pending(&self, new: Result<Arc<Derived>, String>) {
        self.state.send_modify(|state| {
            if state.is_err() {
                *state = new;
            }
        });
    }

    /// Whether the key has not arrived yet.
    pub fn is_pending(&self) -> bool {
        self.state.borrow().is_err()
    }

    /// The key, or why it is missing.
    pub(crate) fn get(&self) -> Result<Arc<Derived>, String> {
        self.state.borrow().clone()
    }

    /// Returns once the key is known.
    pub(crate) async fn known(&self) {
        // It cannot fail, since `self` is a sender.
        let _ = self.state.subscribe().wait_for(Result::is_ok).await;
    }
}

fn read(path: &Path) -> io::Result<Zeroizing<[u8; 32]>> {
    let file = File::open(path)?;
    let is_exposed = file.metadata()?.permissions().mode() & 0o077 != 0;
    let mut text = Zeroizing::new(Vec::with_capacity(2 * FILE_BYTES as usize));
    file.take(FILE_BYTES).read_to_end(&mut text)?;
    let digits = text.trim_ascii();
    let mut secret = Zeroizing::new([0; 32]);
    if digits.len() != 64 || HEXLOWER_PERMISSIVE.decode_mut(digits, &mut *secret).is_err() {
        return Err(io::Error::other("expected 64 hexadecimal digits. Restore it from a copy"));
    }
    if is_exposed {
        Err(io::Error::other("other users can read it. Run chmod 600 on it"))
    } else {
        Ok(secret)
    }
}

fn create(path: &Path, folder: &Path) -> io::Result<Zeroizing<[u8; 32]>> {
    if is_encrypted(folder)? {
        return Err(io::Error::other(format!(
            "it is missing, and the blobs in {} are encrypted. Restore it from a copy",
            folder.display()
        )));
    }
    let path = std::path::absolute(path)?;
    let parent = path.parent().ok_or(ErrorKind::InvalidInput)?;
    let new_folders = parent.ancestors().take_while(|folder| !folder.exists()).count();
    DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    let secret = random()?;
    // Never replaces a file, since another node may have created and used it meanwhile.
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
    let digits = Zeroizing::new(HEXLOWER_PERMISSIVE.encode(&*secret));
    let written = writeln!(file, "{}", *digits).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(std::fs::remove_file(&path)))?;
    parent.ancestors().take(new_folders + 1).try_for_each(sync_folder)?;
    tracing::warn!(target: "net::blobs", path = %path.display(), "created the key of blobs; keep a copy of it");
    Ok(secret)
}
