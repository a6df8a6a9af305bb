//! Reads the key of a node, which is encrypted if its data folder is.

use std::path::Path;

use data_encoding::HEXLOWER;
use net_crypto::{EntityKeypair, KeyFile, KeyFileError, load_key_file};
use net_disk::encryption;

/// Reads a key file as [`load_key_file`] does, and decrypts it with the disk key of its data folder if needed.
pub fn read_node_key(path: &Path) -> Result<Option<KeyFile>, KeyFileError> {
    let damaged = match load_key_file(path) {
        Err(damaged @ KeyFileError::Damaged { .. }) if path.is_file() => damaged,
        plain => return plain,
    };
    let text = encryption::read(path)
        .map_err(|source| KeyFileError::Read { path: path.to_owned(), source })?;
    let seed = HEXLOWER.decode(text.trim_ascii_end()).ok().and_then(|seed| seed.try_into().ok());
    let keypair = EntityKeypair::from_seed(seed.ok_or(damaged)?);
    Ok(Some(KeyFile { keypair, was_created: false, is_readable_by_others: false }))
}
