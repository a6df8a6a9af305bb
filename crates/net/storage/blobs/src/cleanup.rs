//! Deletes the files that an interrupted download left in a folder.
//!
//! Invariant: symbolic links are removed, and never followed.

use std::collections::HashMap;
use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::list::{EntryKind, List};

fn kind_of(found: &Metadata) -> Option<EntryKind> {
    let kind = found.file_type();
    match (kind.is_dir(), kind.is_file(), kind.is_symlink()) {
        (true, ..) => Some(EntryKind::Folder),
        (_, true, _) => Some(EntryKind::File),
        (.., true) => Some(EntryKind::Link),
        _ => None,
    }
}

/// Removes a file, a link, or a folder with all that is in it, also from folders that are not writable.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    if !path.symlink_metadata()?.is_dir() {
        return fs::remove_file(path);
    }
    fs::set_permissions(path, Permissions::from_mode(0o700))?;
    for entry in fs::read_dir(path)? {
        remove(&entry?.path())?;
    }
    fs::remove_dir(path)
}

/// Removes all from a folder that is not in the list, or is something else there.
pub(crate) fn keep_listed(root: &Path, list: &List) -> io::Result<()> {
    let kinds: HashMap<&str, EntryKind> =
        list.entries.iter().map(|entry| (&*entry.path, entry.kind)).collect();
    let mut rest = vec![String::new()];
    while let Some(folder) = rest.pop() {
        let location = root.join(&folder);
        fs::set_permissions(&location, Permissions::from_mode(0o700))?;
        for entry in fs::read_dir(&location)? {
            let entry = entry?;
            let name = entry.file_name().into_string().unwrap_or_default();
            let path = if folder.is_empty() { name } else { format!("{folder}/{name}") };
            let kind = kind_of(&entry.path().symlink_metadata()?);
            match kinds.get(&*path) {
                Some(listed) if kind == Some(*listed) => {
                    if kind == Some(EntryKind::Folder) {
                        rest.push(path);
                    }
                }
                _ => remove(&entry.path())?,
            }
        }
    }
    Ok(())
}
