//! A marker file that says that a mesh is new. It exists from the creation of the secret until a node creates
//! the name list.
//!
//! The marker is stored beside the secret and contains its hash. A secret that is copied to another machine has
//! no marker, so that machine does not create a second list.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

fn mark(secret: &Path) -> PathBuf {
    secret.with_extension("new")
}

fn hash(secret: &Path) -> io::Result<String> {
    Ok(blake3::hash(&fs::read(secret)?).to_hex().to_string())
}

/// Notes that a file with a secret was created just now.
pub fn mark_new_mesh(secret: &Path) -> io::Result<()> {
    fs::write(mark(secret), hash(secret)?)
}

/// Whether the mesh of a secret is new.
pub fn is_new_mesh(secret: &Path) -> bool {
    let marked = fs::read_to_string(mark(secret));
    let hash = hash(secret);
    matches!((marked, hash), (Ok(marked), Ok(hash)) if marked == hash)
}

/// Takes the right to begin the list of logs of a new mesh. Of several processes, one gets it.
pub fn claim_new_mesh(secret: &Path) -> io::Result<bool> {
    let is_new = is_new_mesh(secret);
    match fs::remove_file(mark(secret)) {
        Ok(()) => Ok(is_new),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_secret_that_came_from_elsewhere_begins_no_mesh() {
        let folder = tempfile::tempdir().unwrap();
        let secret = folder.path().join("secret");
        fs::write(&secret, "a").unwrap();
        assert!(!is_new_mesh(&secret));
        mark_new_mesh(&secret).unwrap();
        assert!(is_new_mesh(&secret));
        fs::write(&secret, "b").unwrap();
        assert!(!is_new_mesh(&secret));
        fs::write(&secret, "a").unwrap();
        assert!(claim_new_mesh(&secret).unwrap());
        assert!(!claim_new_mesh(&secret).unwrap());
        assert!(!is_new_mesh(&secret));
    }
}
