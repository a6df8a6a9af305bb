//! Encrypted folders on the real file system.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::{Disk, FsDisk};

const TEXT: &[u8] = b"the password is swordfish";

struct Rig {
    _root: tempfile::TempDir,
    data: PathBuf,
    key: PathBuf,
}

impl Rig {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        let key = root.path().join("keys/disk.key");
        fs::create_dir(&data).unwrap();
        enable(&data, &key).unwrap();
        Self { _root: root, data, key }
    }

    fn disk(&self) -> io::Result<FsDisk> {
        FsDisk::open(self.data.join("store"))
    }

    fn put(&self, name: &str) {
        self.disk().unwrap().create(name, 0).unwrap().write_at(TEXT, 0).unwrap();
    }

    fn get(&self, name: &str) -> Vec<u8> {
        let file = self.disk().unwrap().open(name).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        bytes
    }

    fn raw(&self, name: &str) -> Vec<u8> {
        fs::read(self.data.join("store").join(name)).unwrap()
    }

    fn change(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let path = self.data.join(name);
        let mut bytes = fs::read(&path).unwrap();
        change(&mut bytes);
        fs::write(path, bytes).unwrap();
    }

    /// Forgets the keys, as the end of the process does.
    fn restart(&self) {
        lock(&UNLOCKED).remove(&Keyring::required(&self.data).unwrap().id);
    }
}

#[test]
fn any_range_is_read_as_it_was_written() {
    let rig = Rig::new();
    let contents: Vec<u8> = (0..700_001u32).map(|at| (at % 251) as u8).collect();
    let file = rig.disk().unwrap().create("a", 0).unwrap();
    for range in [0..1, 1..17, 17..4_099, 4_099..contents.len()] {
        file.write_at(&contents[range.clone()], range.start as u64).unwrap();
    }
    rig.restart();
    assert_eq!(rig.get("a"), contents);
    let mut part = [0; 33];
    file.read_at(&mut part, 300_007).unwrap();
    assert_eq!(part, contents[300_007..][..33]);
    assert_eq!(file.read_at(&mut part, 700_000).unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

/// The ciphertext is that of `openssl enc -aes-256-ctr -iv 0`, with the key that BLAKE3 derives.
#[test]
fn the_layout_is_pinned() {
    let keys = DataKeys::from_bytes(&[7; 32]).unwrap();
    let mut bytes = [&b"NETCRYP1\0\0\0\0"[..], &[9; 32]].concat();
    bytes.extend(&blake3::hash(&bytes).as_bytes()[..16]);
    bytes.resize(4_096, 0);
    bytes.extend(b"\xc8\xb7\x3d\x8e\x98\x2d\xeb\xd2\x1e\x24\x06\xe9\xfd\x87\x50\x9b");
    bytes.extend(b"\x26\xea\xca\xac\xfe\x7d\xc1\x65\x38");
    assert_eq!(keys.decrypt(bytes).unwrap(), TEXT);
}

#[test]
fn no_keystream_is_used_twice_or_written() {
    let rig = Rig::new();
    rig.put("a");
    rig.put("b");
    let first = rig.raw("a").split_off(4_096);
    assert!(first != TEXT && first != rig.raw("b")[4_096..]);
    let file = rig.disk().unwrap().open("a").unwrap();
    file.recycle().unwrap();
    file.write_at(TEXT, 0).unwrap();
    assert_ne!(rig.raw("a")[4_096..], first);
    assert_eq!(rig.get("a"), TEXT);
    file.prepare(4_096, 4_096).unwrap();
    assert_eq!(rig.raw("a")[8_192..], [0; 4_096]);
}

#[test]
fn damage_stays_where_it_is_and_one_copy_of_a_header_suffices() {
    let rig = Rig::new();
    rig.put("a");
    rig.change("store/a", |bytes| bytes[..512].fill(1));
    rig.change(KEYRING, |bytes| bytes[..4_096].fill(1));
    rig.change("store/a", |bytes| bytes[4_096] ^= 0x20);
    rig.restart();
    assert_eq!(rig.get("a"), b"The password is swordfish");
    rig.change(KEYRING, |bytes| bytes[4_200] ^= 1);
    assert!(rig.disk().unwrap_err().to_string().contains("is damaged"));
}

#[test]
fn a_file_that_has_lost_its_header_gets_a_new_one_with_the_next_write() {
    let rig = Rig::new();
    for length in [0, 4_096 + TEXT.len()] {
        rig.put("a");
        rig.change("store/a", |bytes| *bytes = vec![0; length]);
        assert_ne!(rig.get("a"), TEXT);
        rig.disk().unwrap().open("a").unwrap().write_at(TEXT, 0).unwrap();
        assert_eq!(rig.get("a"), TEXT);
        assert!(!rig.raw("a").ends_with(TEXT));
    }
}

#[test]
fn nothing_opens_without_the_key_and_a_moved_key_is_remembered() {
    let rig = Rig::new();
    rig.put("a");
    let small = rig.data.join("small");
    write(&small, TEXT).unwrap();
    assert!(!fs::read(&small).unwrap().ends_with(TEXT));
    let moved = rig.key.with_file_name("moved");
    fs::rename(&rig.key, &moved).unwrap();
    rig.restart();
    assert!(rig.disk().unwrap_err().to_string().contains("No such file"));
    assert!(read(&small).is_err() && write(&small, b"").is_err());
    fs::write(&rig.key, "ab".repeat(32)).unwrap();
    assert!(rig.disk().unwrap_err().to_string().contains("has another key"));
    unlock(&rig.data, Some(&moved)).unwrap();
    rig.restart();
    assert_eq!((rig.get("a"), read(&small).unwrap()), (TEXT.to_vec(), TEXT.to_vec()));
}

#[test]
fn a_key_in_the_folder_or_a_short_one_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    fs::create_dir(&data).unwrap();
    std::os::unix::fs::symlink(&data, root.path().join("link")).unwrap();
    let error = enable(&data, &root.path().join("link/sub/key")).unwrap_err();
    assert!(error.to_string().contains("is in the data folder"));
    fs::write(root.path().join("key"), "secret").unwrap();
    assert!(enable(&data, &root.path().join("key")).is_err());
    assert_eq!(fs::read_dir(&data).unwrap().count(), 0);
}

#[test]
fn a_folder_with_plain_data_stays_plain() {
    let rig = Rig::new();
    let plain = rig.data.join("../plain");
    FsDisk::open(plain.join("store")).unwrap().create("a", 0).unwrap().write_at(TEXT, 0).unwrap();
    assert_eq!(fs::read(plain.join("store/a")).unwrap(), TEXT);
    assert!(enable(&plain, &rig.key).unwrap_err().to_string().contains("not encrypted"));
}

#[test]
fn after_a_rotation_only_the_new_key_opens_the_folder() {
    let rig = Rig::new();
    rig.put("old");
    let old_keyring = fs::read(rig.data.join(KEYRING)).unwrap();
    let opens =
        |key_file: &Path| open_with(&Keyring::required(&rig.data).unwrap(), key_file).is_ok();
    assert_eq!(rotate(&rig.data, None, None).unwrap(), rig.key);
    assert!(!opens(&rig.key));
    // A flag may still name the old file.
    unlock(&rig.data, Some(&rig.key)).unwrap();
    let other = rig.key.with_file_name("other");
    rotate(&rig.data, None, Some(&other)).unwrap();
    assert!(rotate(&rig.data, None, Some(&other)).is_err());
    assert!(opens(&other));
    rig.restart();
    rig.put("new");
    assert_eq!((rig.get("old"), rig.get("new")), (TEXT.to_vec(), TEXT.to_vec()));
    assert_eq!(status(&rig.data).unwrap().unwrap().rotations, 2);
    // A thief with the old key and an old copy of the folder cannot read newer files.
    fs::write(rig.data.join(KEYRING), old_keyring).unwrap();
    unlock(&rig.data, Some(&rig.key)).unwrap();
    assert!(rig.disk().unwrap().open("new").is_err());
}

#[test]
fn a_rotation_does_not_harm_a_folder_that_shares_the_key_file() {
    let rig = Rig::new();
    let other = rig.data.with_file_name("other");
    fs::create_dir(&other).unwrap();
    enable(&other, &rig.key).unwrap();
    rotate(&rig.data, None, None).unwrap();
    check(&other).and_then(|()| check(&rig.data)).unwrap();
    fs::remove_file(&rig.key).unwrap();
    assert!(check(&other).is_err() && check(&rig.data).is_ok());
}
