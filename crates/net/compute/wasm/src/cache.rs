//! Compiled modules in files, so that a restarted node does not compile them again.
//!
//! ```text
//! NAME      keyed BLAKE3 of name and code [32] · code
//! key       random [32]
//! ```
//!
//! The name is BLAKE3 over the engine's settings and version, and the module.
//!
//! Invariants: compiled code runs with all rights of this process, so none is loaded that this cache did not
//! write. Its folder and files are open to their owner alone, and each file is checked with the key. A file
//! that fails the check is replaced. A cache that cannot be written costs time and never an error.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::hash::{Hash, Hasher};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use net_disk::{DiskUsage, encryption};
use rand_core::{OsRng, RngCore};
use wasmtime::Engine;

use crate::WasmError;
use crate::engine::Code;
use crate::limits::{MAX_WASM_CACHE_BYTES, MAX_WASM_CACHED_MODULES, WASM_CACHE_DISK_PARTS};

#[cfg(test)]
mod tests;

const KEY: &str = "key";
const UNFINISHED: &str = "tmp";

pub(crate) struct Cache {
    folder: PathBuf,
    key: [u8; 32],
    /// Hash of the engine's settings and version.
    settings: [u8; 32],
}

impl Cache {
    /// Opens the cache in a folder, which is made if it does not exist.
    pub(crate) fn open(folder: PathBuf, engine: &Engine) -> Result<Self, WasmError> {
        let key = private_folder(&folder).and_then(|()| read_key(&folder)).map_err(|error| {
            WasmError::Cache { folder: folder.clone(), reason: error.to_string() }
        })?;
        let mut settings = Settings(blake3::Hasher::new());
        engine.precompile_compatibility_hash().hash(&mut settings);
        Ok(Self { folder, key, settings: *settings.0.finalize().as_bytes() })
    }

    fn name(&self, module: &[u8]) -> String {
        blake3::Hasher::new().update(&self.settings).update(module).finalize().to_string()
    }

    fn tag(&self, name: &str, code: &[u8]) -> blake3::Hash {
        let mut tag = blake3::Hasher::new_keyed(&self.key);
        tag.update(name.as_bytes()).update(code).finalize()
    }

    /// Returns the compiled form of a module, if the cache has it.
    pub(crate) fn get(&self, module: &[u8]) -> Option<Code> {
        let name = self.name(module);
        let path = self.folder.join(&name);
        let mut file = encryption::read(&path).ok()?;
        let (tag, code) = file.split_first_chunk::<32>()?;
        // Only `put` writes tags. Hashes compare in constant time.
        if self.tag(&name, code) != *tag {
            return None;
        }
        // The time says which modules are in use. If it cannot be set, this one may be dropped early.
        let _ = File::open(&path).and_then(|file| file.set_modified(SystemTime::now()));
        file.drain(..32);
        Some(Code::trusted(file))
    }

    /// Keeps the compiled form of a module.
    pub(crate) fn put(&self, module: &[u8], code: &Code) {
        let name = self.name(module);
        let tag = self.tag(&name, code.bytes());
        if write_private(&self.folder, &name, &[tag.as_bytes(), code.bytes()]).is_ok() {
            // Files that cannot be removed now are removed after the next module.
            let _ = self.drop_oldest();
        }
    }

    fn drop_oldest(&self) -> io::Result<()> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            if entry.file_name() != KEY {
                let found = entry.metadata()?;
                files.push((found.modified()?, found.len(), entry.path()));
            }
        }
        files.sort_unstable();
        let disk = DiskUsage::of(&self.folder)?;
        let mut bytes = 0;
        let most = MAX_WASM_CACHE_BYTES.min(disk.total_bytes / WASM_CACHE_DISK_PARTS);
        for (newer, (_, len, path)) in files.iter().rev().enumerate() {
            bytes += len;
            if newer >= MAX_WASM_CACHED_MODULES || bytes > most {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

/// Hashes what tells two engines apart.
struct Settings(blake3::Hasher);

impl Hasher for Settings {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Not used: the whole hash is.
    fn finish(&self) -> u64 {
        0
    }
}

/// Makes the folder, or checks that no other user has a part in an existing one.
fn private_folder(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let found = fs::metadata(folder)?;
    let is_ours = found.uid() == rustix::process::geteuid().as_raw();
    if !is_ours || found.mode() & 0o077 != 0 {
        let text =
            "other users may open the folder; make it yours with `chmod 700`, or name another one";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    Ok(())
}

/// Reads the key, or makes one. With a new key all older files fail their check.
fn read_key(folder: &Path) -> io::Result<[u8; 32]> {
    let read = || encryption::read(&folder.join(KEY)).ok().and_then(|key| key.try_into().ok());
    if let Some(key) = read() {
        return Ok(key);
    }
    let mut key = [0; 32];
    OsRng.fill_bytes(&mut key);
    write_private(folder, KEY, &[&key])?;
    // Another process may have made one at the same time.
    Ok(read().unwrap_or(key))
}

/// Writes a file that only its owner reads, whole or not at all.
fn write_private(folder: &Path, name: &str, parts: &[&[u8]]) -> io::Result<()> {
    let bytes = encryption::encode(folder, &parts.concat())?;
    let unfinished = folder.join(format!("{:016x}.{UNFINISHED}", OsRng.next_u64()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&unfinished)?;
    let written = file.write_all(&bytes).and_then(|()| fs::rename(&unfinished, folder.join(name)));
    if written.is_err() {
        // What remains is removed with the oldest modules.
        let _ = fs::remove_file(&unfinished);
    }
    written
}
