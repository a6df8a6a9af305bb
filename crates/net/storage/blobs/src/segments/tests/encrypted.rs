//! The map with a key.

use super::*;

fn open_with(disk: &CrashDisk, key: &BlobKey) -> io::Result<Segments> {
    let seeds = Seeds { salt: 7, first_number: 0 };
    Segments::open(Arc::new(disk.clone()), SIZES, seeds, Some(key.clone()))
}

fn right() -> BlobKey {
    BlobKey::new(&[1; 32])
}

fn body(number: u64) -> Vec<u8> {
    format!("plain text {number}. ").repeat(40).into_bytes()
}

fn fill(map: &Segments) -> Model {
    (0..KEYS).for_each(|number| set(map, number, &body(number)).unwrap());
    set(map, KEYS, b"").and_then(|()| map.delete(&name(3))).and_then(|()| map.sync()).unwrap();
    contents(map)
}

/// The files with their bytes.
fn files(disk: &CrashDisk) -> BTreeMap<String, Vec<u8>> {
    let read = |name: String| {
        let file = disk.open(&name).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        (name, bytes)
    };
    disk.list().unwrap().into_iter().map(read).collect()
}

fn first_segment(disk: &CrashDisk) -> String {
    files(disk).into_keys().find(|name| parse_name(name).is_some()).unwrap()
}

fn has_plain_text(disk: &CrashDisk) -> bool {
    files(disk).values().any(|bytes| bytes.windows(10).any(|part| part == b"plain text"))
}

fn encrypt(map: &Segments) -> io::Result<()> {
    let mut from = 0;
    while let Some((number, _)) = map.encrypt_next(from)? {
        from = number + 1;
    }
    Ok(())
}

#[test]
fn the_name_of_a_segment_and_the_key_of_its_bodies_are_pinned() {
    let disk = CrashDisk::new(1);
    let map = open_with(&disk, &right()).unwrap();
    map.set(b"k", b"v", b"text").unwrap();
    let (file, bytes) = files(&disk).pop_first().unwrap();
    assert_eq!(file, "0000000000001-a6b5aa3eef10acc4-3ce0ab622891896e.seg");
    assert_eq!((&bytes[30..32], bytes.len()), (&b"kv"[..], 32 + 4 + 40));
    let old = data_encoding::HEXLOWER.decode(b"43b8783ed79af4eeef543503fc917f392446a13b").unwrap();
    let old = [old, vec![2; 24]].concat();
    assert_eq!(map.unseal(b"k", old).unwrap().unwrap(), b"text");
}

#[test]
fn bodies_stay_encrypted_through_a_compaction_and_a_rebuild_and_count_as_before() {
    let disk = CrashDisk::new(1);
    let plain = open(&CrashDisk::new(2)).unwrap();
    let map = open_with(&disk, &right()).unwrap();
    let model = fill(&map);
    assert_eq!(model, fill(&plain));
    assert!(!has_plain_text(&disk));
    // The first frame is found only through the index.
    disk.damage(&first_segment(&disk), |bytes| bytes[3] ^= 1);
    map.compact_one(map.first_number().unwrap()).unwrap();
    map.maintain(CompactionLevel::Tight).unwrap();
    map.index.damaged(&"a test");
    map.maintain(CompactionLevel::Light).unwrap();
    assert_eq!(contents(&map), model);
    assert_eq!(map.totals(Totals::clone), plain.totals(Totals::clone));
    assert!(!has_plain_text(&disk) && map.plain_bytes() == Some(0));
}

#[test]
fn a_crash_at_any_write_of_the_encryption_loses_nothing_and_leaves_no_plain_text() {
    for allowed in 0.. {
        let disk = CrashDisk::new(allowed);
        let model = fill(&open(&disk).unwrap());
        let map = open_with(&disk, &right()).unwrap();
        assert!(has_plain_text(&disk) && map.plain_bytes() > Some(KEYS * 500));
        disk.set_faults(Faults { fail_after: Some((allowed, ErrorKind::Other)) });
        let is_done = encrypt(&map).is_ok();
        let disk = disk.crash();
        let map = open_with(&disk, &right()).unwrap();
        assert_eq!(contents(&map), model, "{allowed} writes");
        encrypt(&map).unwrap();
        assert_eq!((contents(&map), map.plain_bytes()), (model, Some(0)), "{allowed} writes");
        assert!(!has_plain_text(&disk.crash()), "{allowed} writes");
        if is_done {
            assert!(allowed > 20, "only {allowed} writes");
            break;
        }
    }
}

#[test]
fn a_missing_or_wrong_key_is_refused_and_changes_nothing() {
    let disk = CrashDisk::new(1);
    let model = fill(&open_with(&disk, &right()).unwrap());
    drop(open_with(&disk, &right()));
    let before = files(&disk);
    let refusal = |opened: io::Result<Segments>| opened.err().unwrap().to_string();
    assert!(refusal(open(&disk)).contains("has no key"));
    assert!(refusal(open_with(&disk, &BlobKey::new(&[2; 32]))).contains("another key"));

    let late = BlobKey::pending("it is late");
    late.offer(&[2; 32]);
    let map = open_with(&disk, &late).unwrap();
    for expected in ["it is late", "another key"] {
        let read = map.read(&name(0)).map(drop);
        for failed in [read, set(&map, 0, b"new"), map.delete(&name(0))] {
            assert!(failed.unwrap_err().to_string().contains(expected));
        }
        late.set(&[2; 32]);
    }
    assert!(!map.take_loss() && files(&disk) == before);

    let offered = BlobKey::pending("it is late");
    offered.offer(&[1; 32]);
    assert_eq!(contents(&open_with(&disk, &offered).unwrap()), model);
}

#[test]
fn a_plain_map_takes_no_offered_key_and_writes_nothing_until_the_key_is_set() {
    let disk = CrashDisk::new(1);
    let key = BlobKey::pending("it is late");
    key.offer(&[2; 32]);
    let map = open_with(&disk, &key).unwrap();
    assert!(set(&map, 0, &body(0)).is_err() && map.first_number().is_none());
    key.set(&[1; 32]);
    let model = fill(&map);
    assert_eq!(contents(&open_with(&disk, &right()).unwrap()), model);
}

#[test]
fn a_damaged_body_is_unreadable_and_the_others_are_not() {
    let disk = CrashDisk::new(1);
    let map = open_with(&disk, &right()).unwrap();
    fill(&map);
    disk.damage(&first_segment(&disk), |bytes| bytes[100] ^= 1);
    let bodies = [0, 1].map(|number| map.read(&name(number)).unwrap().unwrap().1);
    assert_eq!(bodies, [None, Some(body(1).into())]);
}
