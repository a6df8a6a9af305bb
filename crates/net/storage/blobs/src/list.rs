//! The list of entries in a stored folder, and its validation.
//!
//! Invariant: a validated list refers to nothing outside its folder, directly or through symbolic links.

use std::collections::HashMap;

use net_wire::{numbers, record};

use crate::BlobError;
use crate::limits::{MAX_FOLDER_DEPTH, MAX_FOLDER_ENTRIES, MAX_FOLDER_PATH_BYTES};

/// Maximum number of links that the kernel follows for one path.
const MAX_LINKS: usize = 40;

numbers! {
    /// The kind of an entry.
    pub enum EntryKind {
        /// A folder.
        Folder = 1 as "folder",
        /// A file.
        File = 2 as "file",
        /// A symbolic link.
        Link = 3 as "link",
    }
}

record! {
    /// A file, a folder or a link.
    pub struct Entry {
        /// Which of them.
        pub kind: EntryKind,
        /// Its path from the folder on, with slashes.
        pub path: String [MAX_FOLDER_PATH_BYTES],
        /// Who may read, write and execute it, as Unix has it: 9 bits.
        pub mode: u32,
        /// Bytes of a file.
        pub bytes: u64,
        /// Where a link leads.
        pub target: String [MAX_FOLDER_PATH_BYTES],
    }

    /// All entries of a folder. Folders come before what is in them, and files in the order of their contents.
    pub struct List {
        /// The files, folders and links.
        pub entries: Vec<Entry> [MAX_FOLDER_ENTRIES],
    }
}

/// Whether a name can be one part of a path on every system.
fn is_name(part: &str) -> bool {
    let is_drive =
        part.len() == 2 && part.ends_with(':') && part.as_bytes()[0].is_ascii_alphabetic();
    !part.is_empty()
        && part.len() <= 255
        && part != "."
        && part != ".."
        && !part.contains(['\\', '\0'])
        && !is_drive
}

/// Whether a link leads to a location in the folder, also through other links.
fn stays(link: &Entry, links: &HashMap<&str, &Entry>) -> bool {
    if link.target.is_empty() || link.target.starts_with('/') || link.target.contains(['\\', '\0'])
    {
        return false;
    }
    let mut location: Vec<&str> = link.path.split('/').collect();
    location.pop();
    let mut rest: Vec<&str> = link.target.split('/').rev().collect();
    let mut followed = 0;
    while let Some(part) = rest.pop() {
        match part {
            "" | "." => {}
            ".." if location.pop().is_none() => return false,
            ".." => {}
            name => {
                location.push(name);
                if let Some(next) = links.get(&location.join("/")[..]) {
                    followed += 1;
                    if followed > MAX_LINKS {
                        // They lead in a circle, which the kernel refuses to follow.
                        return true;
                    }
                    location.pop();
                    if next.target.starts_with('/') {
                        return false;
                    }
                    rest.extend(next.target.split('/').rev());
                }
            }
        }
    }
    true
}

impl List {
    /// Entries that may not be in a list, with the reason.
    pub(crate) fn faults(&self) -> Vec<(usize, String)> {
        let mut kinds = HashMap::<&str, EntryKind>::new();
        let links = self.entries.iter().filter(|entry| entry.kind == EntryKind::Link);
        let links: HashMap<&str, &Entry> = links.map(|entry| (&entry.path[..], entry)).collect();
        let mut faults = Vec::new();
        for (at, entry) in self.entries.iter().enumerate() {
            let path = &entry.path[..];
            let parent = path.rsplit_once('/').map(|(parent, _)| parent);
            let has_folder =
                parent.is_none_or(|parent| kinds.get(parent) == Some(&EntryKind::Folder));
            let fault = if !path.split('/').all(is_name) {
                "its name is not allowed"
            } else if path.split('/').count() > MAX_FOLDER_DEPTH {
                "it is in too many folders"
            } else if !has_folder {
                "it is not in a folder of the list"
            } else if entry.kind == EntryKind::Link && !stays(entry, &links) {
                "the link leads out of the folder"
            } else if kinds.insert(path, entry.kind).is_some() {
                "it is there twice"
            } else {
                continue;
            };
            faults.push((at, format!("{path}: {fault}")));
        }
        faults
    }

    /// Refuses a list that names anything outside of its folder.
    pub(crate) fn check(&self) -> Result<(), BlobError> {
        match self.faults().into_iter().next() {
            Some((_, fault)) => Err(BlobError::Invalid(format!("unsafe folder: {fault}"))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(kind: EntryKind, path: &str, target: &str) -> Entry {
        Entry { kind, path: path.to_owned(), mode: 0o644, bytes: 0, target: target.to_owned() }
    }

    fn is_safe(entries: &[(EntryKind, &str, &str)]) -> bool {
        let entries = entries.iter().map(|(kind, path, target)| entry(*kind, path, target));
        List { entries: entries.collect() }.check().is_ok()
    }

    #[test]
    fn paths_stay_in_the_folder() {
        use EntryKind::{File, Folder, Link};
        for path in [
            "/etc/passwd",
            "../a",
            "a/../../b",
            "",
            ".",
            "a//b",
            "C:/a",
            "\\\\host\\share",
            "a\\b",
            "a/",
        ] {
            assert!(!is_safe(&[(Folder, "a", ""), (File, path, "")]), "{path:?}");
        }
        assert!(!is_safe(&[(File, "missing/b", "")]));
        assert!(!is_safe(&[(File, "a", ""), (File, "a", "")]));
        assert!(!is_safe(&[(Link, "a", "."), (File, "a/b", "")]));
        assert!(is_safe(&[
            (Folder, "a", ""),
            (File, "a/b", ""),
            (File, "12:30.txt", ""),
            (File, "...", "")
        ]));
    }

    #[test]
    fn links_stay_in_the_folder_also_through_other_links() {
        use EntryKind::{Folder, Link};
        for target in ["/etc", "..", "a/../..", "\\\\host", ""] {
            assert!(!is_safe(&[(Folder, "a", ""), (Link, "link", target)]), "{target:?}");
        }
        assert!(is_safe(&[(Folder, "a", ""), (Link, "a/up", "../a/../b"), (Link, "b", "missing")]));
        // `deep` leads to the top, from where one step up leaves the folder.
        let deep = [(Folder, "a", ""), (Folder, "a/b", ""), (Link, "a/b/deep", "../..")];
        assert!(is_safe(&deep));
        assert!(!is_safe(&[&deep[..], &[(Link, "out", "a/b/deep/..")]].concat()));
        assert!(is_safe(&[(Link, "a", "b"), (Link, "b", "a")]));
    }
}
