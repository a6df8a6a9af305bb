//! Folders that are sent and received.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::time::Duration;

use net_blobs::BlobError;
use tokio::time::timeout;

use crate::mesh::{Mesh, noise};

/// What is in a folder: rights, and contents or targets.
fn contents(root: &Path) -> BTreeMap<String, (u32, Vec<u8>)> {
    let mut found = BTreeMap::new();
    let mut rest = vec![root.to_owned()];
    while let Some(path) = rest.pop() {
        let kind = path.symlink_metadata().unwrap();
        let bytes = if kind.is_symlink() {
            fs::read_link(&path).unwrap().into_os_string().into_encoded_bytes()
        } else if kind.is_dir() {
            rest.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            Vec::new()
        } else {
            fs::read(&path).unwrap()
        };
        if path != root {
            let name = path.strip_prefix(root).unwrap().to_str().unwrap().to_owned();
            found.insert(name, (kind.permissions().mode() & 0o777, bytes));
        }
    }
    found
}

fn fill(root: &Path) {
    fs::create_dir_all(root.join("photos/2026/empty")).unwrap();
    fs::write(root.join("photos/2026/large.raw"), noise(1, 12_000_000)).unwrap();
    for number in 0..200 {
        fs::write(root.join(format!("photos/{number}.txt")), number.to_string()).unwrap();
    }
    fs::write(root.join("none"), "").unwrap();
    fs::write(root.join("run"), "#!/bin/sh").unwrap();
    fs::set_permissions(root.join("run"), fs::Permissions::from_mode(0o555)).unwrap();
    symlink("photos/2026", root.join("newest")).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_arrives_as_it_was_also_after_an_interruption() {
    let mesh = Mesh::start(2).await;
    let here = mesh.folder.path().join("here");
    let there = mesh.folder.path().join("there");
    fill(&here);
    let sent = mesh.blobs(0).put_folder(&here, None).await.unwrap();
    assert_eq!((sent.files, sent.nodes.len()), (203, 0));
    for time in [0, 5, 20, 50] {
        let _ = timeout(
            Duration::from_millis(time),
            mesh.blobs(1).get_folder(sent.hash, &there, false),
        )
        .await;
        // All or nothing.
        assert!(!there.exists() || contents(&there) == contents(&here));
    }
    match mesh.blobs(1).get_folder(sent.hash, &there, false).await {
        Ok(_) | Err(BlobError::Exists(_)) => {}
        Err(error) => panic!("{error}"),
    }
    assert!(contents(&there) == contents(&here));
    assert_eq!(fs::read_dir(mesh.folder.path()).unwrap().count(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn scenario_25_a_folder_is_replaced_only_if_told_and_links_do_not_leave_it() {
    let mesh = Mesh::start(1).await;
    let here = mesh.folder.path().join("here");
    let there = mesh.folder.path().join("there");
    fs::create_dir(&here).unwrap();
    fs::write(here.join("new"), "new").unwrap();
    fs::create_dir(&there).unwrap();
    fs::write(there.join("old"), "old").unwrap();
    let blobs = mesh.blobs(0);
    let sent = blobs.put_folder(&here, None).await.unwrap();
    let refused = blobs.get_folder(sent.hash, &there, false).await;
    assert!(matches!(refused, Err(BlobError::Exists(_))), "{refused:?}");
    assert!(there.join("old").exists());
    blobs.get_folder(sent.hash, &there, true).await.unwrap();
    assert!(contents(&there) == contents(&here));
    symlink("/etc", here.join("etc")).unwrap();
    let refused = blobs.put_folder(&here, None).await;
    assert!(matches!(refused, Err(BlobError::Invalid(_))), "{refused:?}");
}

/// A replaced folder can remain under the name of the unfinished one if the process ended before it was
/// removed.
#[tokio::test(flavor = "multi_thread")]
async fn what_an_earlier_call_left_is_neither_followed_nor_kept() {
    let mesh = Mesh::start(1).await;
    let data_dir = |name: &str| mesh.folder.path().join(name);
    let here = data_dir("here");
    let there = data_dir("there");
    let outside = data_dir("outside");
    fs::create_dir_all(here.join("logs")).unwrap();
    fs::write(here.join("app.log"), "new").unwrap();
    fs::write(here.join("logs/1"), "1").unwrap();
    let sent = mesh.blobs(0).put_folder(&here, None).await.unwrap();
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "mine").unwrap();
    let left = data_dir(&format!(".there.{}.partial", &sent.hash.to_string()[..16]));
    fs::create_dir_all(left.join("old/deep")).unwrap();
    symlink(outside.join("file"), left.join("app.log")).unwrap();
    symlink(&outside, left.join("logs")).unwrap();
    fs::set_permissions(left.join("old"), fs::Permissions::from_mode(0o500)).unwrap();
    mesh.blobs(0).get_folder(sent.hash, &there, true).await.unwrap();
    assert!(contents(&there) == contents(&here));
    assert_eq!(fs::read(outside.join("file")).unwrap(), b"mine");
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 1);
}
