//! Archives of hostile jobs.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::os::unix::fs::{MetadataExt, symlink};

use tempfile::{NamedTempFile, TempDir};

use super::*;

/// A job's folder `work` with a link to the folder `outside`, which has a file.
fn folders() -> (TempDir, PathBuf) {
    let all = tempfile::tempdir().unwrap();
    for file in ["outside/key", "work/out/a.deb", "work/out/deep/b.deb", "work/out/c.txt"] {
        fs::create_dir_all(all.path().join(file).parent().unwrap()).unwrap();
        fs::write(all.path().join(file), "text").unwrap();
    }
    let work = all.path().join("work");
    symlink(all.path().join("outside"), work.join("link")).unwrap();
    (all, work)
}

fn packed(work: &Path, paths: &[&str], max_bytes: u64) -> Result<Vec<String>, String> {
    let file = NamedTempFile::new().unwrap();
    let paths = paths.iter().map(|path| (*path).to_owned()).collect();
    let output = Output { file: file.path().into(), paths, is_cache: false, max_bytes };
    output.pack(work, None, false).map_err(|error| error.to_string())?;
    let name =
        |entry: tar::Entry<'_, _>| format!("{} {}", entry.path().unwrap().display(), entry.size());
    Ok(tar::Archive::new(file).entries().unwrap().map(Result::unwrap).map(name).collect())
}

#[test]
fn only_matching_files_are_packed_and_no_link_is_followed() {
    let (_all, work) = folders();
    symlink("out/c.txt", work.join("near")).unwrap();
    let found = packed(&work, &["**/*.deb", "near"], 1 << 20).unwrap();
    assert_eq!(found, ["near 0", "out/a.deb 4", "out/deep/b.deb 4"]);
    assert!(packed(&work, &["link"], 1 << 20).unwrap_err().ends_with("leads out of the folder"));
    assert!(
        packed(&work, &["link/key"], 1 << 20).unwrap_err().ends_with("no file matches link/key")
    );
    assert!(packed(&work, &["../outside"], 1 << 20).unwrap_err().contains("relative path"));
    assert!(packed(&work, &["out"], 2_000).unwrap_err().contains("--max-archive"));
}

#[test]
fn an_archive_writes_nothing_outside_the_folder() {
    let (all, work) = folders();
    symlink(all.path().join("outside/key"), work.join("file")).unwrap();
    for name in ["link/key", "../outside/key", "file"] {
        let file = NamedTempFile::new().unwrap();
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(4);
        header.set_mode(0o644);
        header.set_cksum();
        tar::Builder::new(&file).append(&header, &b"evil"[..]).unwrap();
        let _ = Input { file: file.path().into(), cache: None }.unpack(&work, None, 1 << 20);
        assert_eq!(fs::read(all.path().join("outside/key")).unwrap(), b"text", "{name}");
    }
    assert_eq!(fs::read(work.join("file")).unwrap(), b"evil");
}

#[test]
fn long_names_and_many_folders_are_bounded() {
    for (name, error) in [("a".repeat(2 << 20), "header"), ("a/".repeat(300) + "a", "--max-image")]
    {
        let file = NamedTempFile::new().unwrap();
        let all = tempfile::tempdir().unwrap();
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        tar::Builder::new(&file).append_data(&mut header, name, io::empty()).unwrap();
        let unpacked =
            unpack_image(&file.reopen().unwrap(), &all.path().join("image"), 1 << 20, &|| false);
        assert!(unpacked.unwrap_err().to_string().contains(error), "{error}");
    }
}

#[test]
fn a_cache_restores_only_its_paths() {
    let file = NamedTempFile::new().unwrap();
    let work = tempfile::tempdir().unwrap();
    let mut archive = tar::Builder::new(&file);
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    header.set_mode(0o644);
    header.set_entry_type(EntryType::Symlink);
    archive.append_link(&mut header, "target/up", "..").unwrap();
    header.set_entry_type(EntryType::Regular);
    for name in ["json.py", "target/up/os.py", "target/kept"] {
        archive.append_data(&mut header, name, io::empty()).unwrap();
    }
    archive.finish().unwrap();
    let cache = Input { file: file.path().into(), cache: Some(vec!["target".to_owned()]) };
    cache.unpack(work.path(), None, 1 << 20).unwrap();
    assert_eq!(fs::read_dir(work.path()).unwrap().count(), 1);
    assert!(work.path().join("target/kept").exists());
    assert!(cache.unpack(work.path(), None, 1_500).unwrap_err().to_string().contains("--max-disk"));
}

#[test]
fn a_cut_or_abandoned_image_is_refused() {
    let (all, work) = folders();
    let file = NamedTempFile::new().unwrap();
    let mut archive = tar::Builder::new(&file);
    archive.append_dir_all("", work).and_then(|()| archive.finish()).unwrap();
    let unpack = |name, is_abandoned: bool| {
        unpack_image(&file.reopen().unwrap(), &all.path().join(name), 1 << 20, &|| is_abandoned)
    };
    assert!(unpack("whole", false).is_ok() && unpack("abandoned", true).is_err());
    file.as_file().set_len(1_024).unwrap();
    assert!(unpack("cut", false).is_err());
}

#[test]
fn links_arrive_as_they_were() {
    let (all, work) = folders();
    fs::hard_link(work.join("out/a.deb"), work.join("out/second")).unwrap();
    let targets = ["x//y/./z/".to_owned(), "long//".repeat(40)];
    for (name, target) in ["out/short", "out/long"].into_iter().zip(&targets) {
        symlink(target, work.join(name)).unwrap();
    }
    let file = NamedTempFile::new().unwrap();
    let paths = vec!["out".to_owned()];
    let output = Output { file: file.path().into(), paths, is_cache: false, max_bytes: 1 << 20 };
    output.pack(&work, None, false).unwrap();
    let image = all.path().join("image");
    unpack_image(file.as_file(), &image, 1 << 20, &|| false).unwrap();
    assert_eq!(image.join("out/second").metadata().unwrap().nlink(), 2);
    let read = |name| fs::read_link(image.join(name)).unwrap().into_os_string();
    assert_eq!(["out/short", "out/long"].map(read), targets.map(std::ffi::OsString::from));
}

#[test]
fn a_hard_link_may_name_a_symbolic_link_or_itself() {
    let all = tempfile::tempdir().unwrap();
    let file = NamedTempFile::new().unwrap();
    let mut archive = tar::Builder::new(&file);
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    let soft = EntryType::Symlink;
    let hard = EntryType::Link;
    for (kind, name, target) in [(soft, "y", "/etc/passwd"), (hard, "z", "y"), (hard, "z", "z")] {
        header.set_entry_type(kind);
        archive.append_link(&mut header, name, target).unwrap();
    }
    archive.finish().unwrap();
    unpack_image(&file.reopen().unwrap(), &all.path().join("image"), 1 << 20, &|| false).unwrap();
    assert_eq!(fs::read_link(all.path().join("image/z")).unwrap(), Path::new("/etc/passwd"));
}
