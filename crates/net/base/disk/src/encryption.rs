//! Encryption of a data folder: one key file protects all that storage writes below the folder.
//!
//! A folder is encrypted if it has the file [`KEYRING`]. [`FsDisk`](crate::FsDisk), [`read`] and [`write()`]
//! look for that file in the folders above their path. So no storage needs a key as an argument, and none
//! can forget it. `docs/design/encryption.md` gives the reasons and the layouts.
//!
//! Invariants:
//! - Nothing below an encrypted folder is opened without the right key. So a wrong key never looks like damage.
//! - The key file is outside the folder.

mod file;
mod keyring;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use net_types::lock;
use rustix::fs::{FlockOperation, flock};

pub(crate) use self::file::DataKeys;
pub use self::file::is_encrypted;
use self::keyring::{DiskKey, Keyring};

/// The file that marks an encrypted folder. It has the data keys, which the disk key encrypts.
pub const KEYRING: &str = "encryption-keys";
/// The name of the systemd credential that has the disk key; see systemd.exec(5).
pub const CREDENTIAL: &str = "disk-key";

/// The data keys of the folders that this process has unlocked, by the id of their keyring.
static UNLOCKED: Mutex<BTreeMap<[u8; 16], Arc<DataKeys>>> = Mutex::new(BTreeMap::new());

/// How a folder is encrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Where the disk key was last found.
    pub key_file: PathBuf,
    /// How often the key was replaced.
    pub rotations: usize,
    /// Whether the key file is on the file system of the folder, so that a thief gets both.
    pub is_key_on_same_disk: bool,
}

/// How the folder is encrypted; `None` if it is plain. Needs no key.
pub fn status(folder: &Path) -> io::Result<Option<Status>> {
    let Some(keyring) = Keyring::read(folder)? else { return Ok(None) };
    let device = |path: &Path| path.metadata().map(|found| found.dev()).ok();
    Ok(Some(Status {
        is_key_on_same_disk: device(&keyring.key_file) == device(folder),
        rotations: keyring.key_count().saturating_sub(1),
        key_file: keyring.key_file,
    }))
}

/// The disk key that systemd has given this process, if any.
pub fn credential() -> Option<PathBuf> {
    let folder = std::env::var_os("CREDENTIALS_DIRECTORY")?;
    Some(Path::new(&folder).join(CREDENTIAL)).filter(|path| path.exists())
}

/// Encrypts all that is written below a folder from now on. Creates the key file if it is missing.
///
/// Fails if the folder [has stored data](has_stored_data): its plain files would look damaged.
pub fn enable(folder: &Path, key_file: &Path) -> io::Result<()> {
    let _lock = lock_keyring(folder)?;
    if Keyring::read(folder)?.is_some() {
        return Err(io::Error::new(ErrorKind::AlreadyExists, "the folder is encrypted already"));
    }
    if has_stored_data(folder)? {
        return Err(io::Error::other(format!(
            "{} has data that is not encrypted, and only a new folder can be. Start the node with an empty one",
            folder.display()
        )));
    }
    let key_file = outside(folder, key_file)?;
    let key = DiskKey::read_or_create(&key_file, Some(folder))?;
    Keyring::seal(random()?, key_file, &key, &DataKeys::random()?)?.write(folder)
}

/// Whether storage has written files below a data folder. Each kind of storage has a folder of its own there.
pub fn has_stored_data(folder: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        // File systems have such folders from the start.
        let is_foreign = name == "lost+found" || name.as_encoded_bytes().starts_with(b".");
        if !is_foreign && entry.path().read_dir().is_ok_and(|mut files| files.next().is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Gives this process the keys of an encrypted folder, and notes where the key file is.
///
/// It tries `key_file`, or else the systemd credential, and then the file that was used last. Other functions
/// try the last two by themselves. So a program needs this call only for a moved key, or to fail early.
pub fn unlock(folder: &Path, key_file: Option<&Path>) -> io::Result<()> {
    let _lock = lock_keyring(folder)?;
    let mut keyring = Keyring::required(folder)?;
    let (found, keys) = find_key(folder, &keyring, key_file)?;
    lock(&UNLOCKED).insert(keyring.id, Arc::new(keys));
    // A pipe is gone after this process.
    if found != keyring.key_file && found.is_file() {
        keyring.key_file = outside(folder, &found)?;
        // The key has worked, so a full disk must not stop the node.
        if let Err(error) = keyring.write(folder) {
            tracing::warn!("cannot note the new place of the disk key: {error}");
        }
    }
    Ok(())
}

/// Fails if the file that was used last no longer opens an encrypted folder.
pub fn check(folder: &Path) -> io::Result<()> {
    let keyring = Keyring::required(folder)?;
    open_with(&keyring, &keyring.key_file).map(drop).map_err(io::Error::other)
}

/// Replaces the disk key. Afterwards the old key no longer opens the folder. A node may run meanwhile.
///
/// The new key is that in the file `to`, which is created if it is missing, or else a new file beside the old
/// one. The old file stays, since other folders may use it too. Files that are created after the next start get
/// a new data key. Returns the old file.
pub fn rotate(folder: &Path, key_file: Option<&Path>, to: Option<&Path>) -> io::Result<PathBuf> {
    let _lock = lock_keyring(folder)?;
    let keyring = Keyring::required(folder)?;
    let (old, mut keys) = find_key(folder, &keyring, key_file)?;
    keys.add()?;
    let to = match to {
        Some(to) => outside(folder, to)?,
        // A link may lead to the other disk.
        None => old.canonicalize()?.with_file_name(new_key_name()?),
    };
    // Root rotates the key of a service, which must be able to read the new file.
    let key = DiskKey::read_or_create(&to, Some(folder))
        .map_err(|error| io::Error::other(format!("{error}. Name another file with --to")))?;
    if keyring.open(&key).is_some() {
        let text = format!("{} has the current key. Name a new file", to.display());
        return Err(io::Error::other(text));
    }
    Keyring::seal(keyring.id, to, &key, &keys)?.write(folder).map(|()| old)
}

/// A random name for a key file.
pub fn new_key_name() -> io::Result<String> {
    Ok(format!("disk-{:08x}.key", u32::from_le_bytes(random()?)))
}

/// Reads a whole file that [`write()`] has written. It accepts a plain file, so a person can put one back.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    decode(path, fs::read(path)?)
}

/// The contents of the file at `path`, which has these bytes.
pub fn decode(path: &Path, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    if !is_encrypted(&bytes) {
        return Ok(bytes);
    }
    let keys = keys_for(path)?.ok_or_else(|| {
        let text = format!("it is encrypted, and no folder above it has the file {KEYRING}");
        io::Error::other(text)
    })?;
    keys.decrypt(bytes)
}

/// The bytes that the file at `path` must have for these contents: encrypted ones below an encrypted folder.
pub fn encode(path: &Path, contents: &[u8]) -> io::Result<Vec<u8>> {
    keys_for(path)?.map_or_else(|| Ok(contents.to_vec()), |keys| keys.encrypt(contents))
}

/// Replaces a whole file, durably and for its owner alone. It is encrypted below an encrypted folder.
pub fn write(path: &Path, contents: &[u8]) -> io::Result<()> {
    replace(path, &encode(path, contents)?, None)
}

/// The keys for a file or folder, if it is below an encrypted folder.
///
/// Links are not resolved, so a part of a data folder that is a link to another disk is encrypted too.
pub(crate) fn keys_for(path: &Path) -> io::Result<Option<Arc<DataKeys>>> {
    for folder in std::path::absolute(path)?.ancestors() {
        let Some(keyring) = Keyring::read(folder)? else {
            // The folders before a `..` are not above the path.
            if folder.ends_with("..") {
                break;
            }
            continue;
        };
        if let Some(keys) = lock(&UNLOCKED).get(&keyring.id) {
            return Ok(Some(keys.clone()));
        }
        let keys = Arc::new(find_key(folder, &keyring, None)?.1);
        lock(&UNLOCKED).insert(keyring.id, keys.clone());
        return Ok(Some(keys));
    }
    Ok(None)
}

/// The key file that opens a keyring, and the data keys.
fn find_key(
    folder: &Path,
    keyring: &Keyring,
    named: Option<&Path>,
) -> io::Result<(PathBuf, DataKeys)> {
    // After a rotation, a flag or a credential may still have the old key.
    let given = named.map(std::path::absolute).transpose()?.or_else(credential);
    let given = given.filter(|file| *file != keyring.key_file);
    let mut reasons = Vec::new();
    for file in given.into_iter().chain([keyring.key_file.clone()]) {
        match open_with(keyring, &file) {
            Ok(keys) => {
                for reason in reasons {
                    tracing::warn!("{reason}; using the disk key {}", file.display());
                }
                return Ok((file, keys));
            }
            Err(reason) => reasons.push(reason),
        }
    }
    Err(io::Error::other(format!(
        "{} is encrypted, and its disk key is missing: {}. Bring the key back, or name its file with \
         --disk-key-file. Nothing was changed",
        folder.display(),
        reasons.join("; ")
    )))
}

fn open_with(keyring: &Keyring, key_file: &Path) -> Result<DataKeys, String> {
    let key = DiskKey::read(key_file).map_err(|error| error.to_string())?;
    keyring.open(&key).ok_or_else(|| format!("{} has another key", key_file.display()))
}

/// The absolute path of a key file, whose folder is created if it is missing. Fails for a file in `folder`.
fn outside(folder: &Path, key_file: &Path) -> io::Result<PathBuf> {
    let key_file = std::path::absolute(key_file)?;
    let real_folder = folder.canonicalize()?;
    let ensure_outside = || {
        let existing = key_file.ancestors().find_map(|path| path.canonicalize().ok());
        if existing.is_some_and(|path| path.starts_with(&real_folder)) {
            return Err(io::Error::other(format!(
                "the disk key {} is in the data folder, so a thief would get both. Put it on another disk",
                key_file.display()
            )));
        }
        Ok(())
    };
    ensure_outside()?;
    if let Some(parent) = key_file.parent() {
        fs::create_dir_all(parent).map_err(|error| about("create", parent, &error))?;
    }
    // A `..` after a folder that was missing leads somewhere only now.
    ensure_outside()?;
    Ok(key_file)
}

/// Keeps other processes from changing the keyring. The node holds the folder's other lock while it runs.
fn lock_keyring(folder: &Path) -> io::Result<File> {
    let file = File::open(folder).map_err(|error| about("open", folder, &error))?;
    flock(&file, FlockOperation::LockExclusive)?;
    Ok(file)
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let bytes = ring::rand::generate(&ring::rand::SystemRandom::new());
    bytes.map(ring::rand::Random::expose).map_err(|_| io::Error::other("no random numbers"))
}

fn about(verb: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {verb} {}: {error}", path.display()))
}

/// Replaces a file whole or not at all. If root calls this, the file gets the owner of `like`.
fn replace(path: &Path, bytes: &[u8], like: Option<&Path>) -> io::Result<()> {
    let mut unfinished = path.as_os_str().to_owned();
    unfinished.push(".tmp");
    match fs::remove_file(&unfinished) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unfinished)?;
    if let Some(like) = like.and_then(|like| like.metadata().ok())
        && rustix::process::geteuid().is_root()
    {
        fchown(&file, Some(like.uid()), Some(like.gid()))?;
    }
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&unfinished, path)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}
