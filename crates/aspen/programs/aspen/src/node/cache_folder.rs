//! The folder for files that other programs read, such as the repositories of git. They are never encrypted.
//!
//! The node can fetch all of them again, so the folder may be in memory. The file `cache-dir` of the data
//! folder names it for `aspen cluster disk-key status`.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use aspen_part::write_private;
use net_types::EntityId;

const FILE: &str = "cache-dir";
/// The folders that systems create in it.
const CACHES: [&str; 2] = ["forge", "federation"];

/// Creates a node's folder in `wanted`, or else uses the data folder. Deletes the caches of the former place.
pub(crate) fn open(data: &Path, wanted: Option<&Path>, node: &EntityId) -> io::Result<PathBuf> {
    // Systems delete what they do not know, so each node has a folder of its own.
    let own = |wanted: &Path| {
        std::path::absolute(wanted.join(format!("aspen-{:016x}", node.node_id().0)))
    };
    let folder = wanted.map_or_else(|| Ok(data.to_owned()), own)?;
    if wanted.is_some() {
        aspen_cluster::disk::private_folder(&folder)?;
    }
    let former = noted(data);
    if former == folder {
        return Ok(folder);
    }
    // A copy of a data folder has the note of its original, whose node may run.
    if former == data || former.file_name() == own(data)?.file_name() {
        for name in CACHES {
            match fs::remove_dir_all(former.join(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
    }
    match wanted {
        Some(_) => write_private(&data.join(FILE), &folder.to_string_lossy())?,
        None => fs::remove_file(data.join(FILE))?,
    }
    Ok(folder)
}

fn noted(data: &Path) -> PathBuf {
    fs::read_to_string(data.join(FILE)).map_or_else(|_| data.to_owned(), PathBuf::from)
}

/// The caches of the node of a data folder, as of its last start. The node of a mesh has none.
pub(crate) fn used_by(data: &Path) -> Vec<PathBuf> {
    let is_of_cluster = data.join(crate::node::identity::KEY_FILE).exists();
    CACHES.iter().filter(|_| is_of_cluster).map(|name| noted(data).join(name)).collect()
}
