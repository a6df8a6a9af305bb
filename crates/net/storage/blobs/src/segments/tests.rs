//! The map against a model, through crashes, failed writes and damage.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::ErrorKind;

use net_disk::MemoryDisk;
use net_disk::crash::{CrashDisk, Faults};

use super::*;
use crate::BlobHash;
use crate::pieces::PieceMeta;
use crate::totals::{Change, PIECE, key};

const SIZES: Sizes = Sizes { segment_bytes: 2_000, unindexed_changes: 5 };
const KEYS: u64 = 12;

/// The body of each key.
type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn name(number: u64) -> Vec<u8> {
    key(PIECE, &BlobHash([number as u8; 32]))
}

fn open(disk: &(impl Disk + Clone)) -> io::Result<Segments> {
    open_at(disk, 0)
}

fn open_at(disk: &(impl Disk + Clone), first_number: u64) -> io::Result<Segments> {
    Segments::open(Arc::new(disk.clone()), SIZES, Seeds { salt: 7, first_number })
}

fn set(map: &Segments, number: u64, body: &[u8]) -> io::Result<()> {
    use net_wire::schema::Wire;
    map.set(
        &name(number),
        &PieceMeta { stored_ns: number, quota_id: None, is_compressed: false }.to_bytes(),
        body,
    )
}

/// All that the map has. Checks its sums too.
fn contents(map: &Segments) -> Model {
    let entries = map.scan(&[1], &[u8::MAX], usize::MAX).unwrap();
    let mut totals = Totals::default();
    let mut live = BTreeMap::<u64, u64>::new();
    for (key, entry) in &entries {
        totals.count(key, entry, Change::Added);
        *live.entry(entry.segment).or_default() += entry.frame_bytes(key);
    }
    assert_eq!(map.totals(Totals::clone), totals);
    let fills = lock_for_disk(&map.writer).fills.clone().into_values();
    let fills = fills.filter(|fill| fill.live_bytes > 0).map(|fill| (fill.number, fill.live_bytes));
    assert_eq!(fills.collect::<BTreeMap<_, _>>(), live);
    let body = |key: &[u8]| map.read(key).unwrap().unwrap().1.unwrap().to_vec();
    entries.into_iter().map(|(key, _)| (key.clone(), body(&key))).collect()
}

/// Runs 120 random steps, or until one fails. Returns the states since the last sync: a crash must leave one.
fn work(disk: &CrashDisk, seed: u64) -> (Vec<Model>, bool) {
    let mut states = vec![Model::new()];
    let Ok(map) = open(disk) else { return (states, false) };
    for step in 0..120_u64 {
        let random = xxhash_rust::xxh3::xxh3_64_with_seed(&step.to_le_bytes(), seed);
        let number = (random >> 8) % KEYS;
        let mut model = states[states.len() - 1].clone();
        let done = match random % 10 {
            0..5 => {
                let body = vec![step as u8; (random >> 16) as usize % 900];
                model.insert(name(number), body.clone());
                set(&map, number, &body)
            }
            5..7 => {
                model.remove(&name(number));
                map.delete(&name(number))
            }
            7..9 => map.sync().map(|()| states.clear()),
            _ => map.maintain(CompactionLevel::Usual),
        };
        states.push(model);
        if done.is_err() {
            return (states, false);
        }
    }
    assert_eq!(states.last(), Some(&contents(&map)));
    (states, true)
}

#[test]
fn a_crash_at_any_write_keeps_a_state_since_the_last_sync() {
    for seed in 0..2 {
        for allowed in 0.. {
            let disk = match seed {
                0 => CrashDisk::new(allowed),
                _ => CrashDisk::encrypted(seed * 10_000 + allowed).unwrap(),
            };
            disk.set_faults(Faults { fail_after: Some((allowed, ErrorKind::Other)) });
            let (states, is_done) = work(&disk, seed);
            let after = disk.crash();
            let map = open(&after).unwrap();
            let found = contents(&map);
            assert!(states.contains(&found), "seed {seed}, {allowed} writes");
            // A second crash loses nothing that the first start has shown.
            assert_eq!(contents(&open(&after.crash()).unwrap()), found);
            if is_done {
                assert!(allowed > 200, "only {allowed} writes");
                break;
            }
        }
    }
}

/// A map in which each key has been written once, and whose index has all of them.
fn filled(disk: &CrashDisk) -> (Segments, Model) {
    let map = open(disk).unwrap();
    (0..KEYS).for_each(|number| set(&map, number, &[number as u8; 700]).unwrap());
    map.checkpoint(&mut lock_for_disk(&map.writer)).unwrap();
    let model = contents(&map);
    (map, model)
}

#[test]
fn a_damaged_or_missing_file_of_the_index_loses_nothing() {
    let disk = CrashDisk::new(1);
    let (_, model) = filled(&disk);
    for file in disk.list().unwrap().iter().filter(|name| parse_name(name).is_none()) {
        for is_missing in [false, true] {
            let disk = disk.crash();
            if is_missing {
                disk.remove(file).unwrap();
            } else {
                disk.damage(file, |bytes| bytes[9] ^= 1);
            }
            let map = open(&disk).unwrap();
            if map.scan(&[1], &[u8::MAX], usize::MAX).is_err() {
                assert!(map.get(&name(0)).is_err() && map.take_due());
                map.maintain(CompactionLevel::Light).unwrap();
            }
            assert_eq!(contents(&map), model, "{file}");
        }
    }
}

#[test]
fn a_compaction_moves_damaged_frames_too() {
    let disk = CrashDisk::new(1);
    let (map, mut model) = filled(&disk);
    let first = disk.list().unwrap().into_iter().find(|name| parse_name(name).is_some()).unwrap();
    disk.damage(&first, |bytes| bytes[3] ^= 1);
    map.delete(&name(1)).unwrap();
    model.remove(&name(1));
    map.maintain(CompactionLevel::Usual).unwrap();
    assert!(disk.open(&first).is_err());
    assert_eq!(contents(&map), model);
}

#[test]
fn a_repaired_frame_survives_a_rebuild() {
    // Bytes of the head, the key and the value of the first frame, which has no body, and of the second.
    for at in [3, 12, 40, 65, 66 + 3, 66 + 40] {
        let disk = CrashDisk::new(1);
        let map = open(&disk).unwrap();
        set(&map, 0, b"").and_then(|()| set(&map, 1, b"body")).and_then(|()| map.sync()).unwrap();
        let model = contents(&map);
        let file = disk.list().unwrap().remove(0);
        let locations = || [0, 1].map(|number| map.get(&name(number)).unwrap().unwrap().offset);
        assert_eq!(locations(), [0, 66]);
        disk.damage(&file, |bytes| bytes[at] ^= 1);
        (0..3).for_each(|number| map.repair_frame(&name(number)).unwrap());
        assert_eq!([locations()[0] == 0, locations()[1] == 66], [at >= 66, at < 66]);
        map.index.damaged(&"a test");
        map.maintain(CompactionLevel::Light).unwrap();
        assert_eq!(contents(&map), model, "{at}");
    }
}

#[test]
fn damage_in_the_last_sync_costs_only_its_frame() {
    let disk = CrashDisk::new(1);
    let map = open(&disk).unwrap();
    (0..3).for_each(|number| set(&map, number, &[1; 100]).unwrap());
    map.sync().unwrap();
    disk.damage(&disk.list().unwrap()[0], |bytes| bytes[100] ^= 1);
    let map = open(&disk).unwrap();
    assert_eq!(contents(&map).into_keys().collect::<Vec<_>>(), [name(1), name(2)]);
    assert!(map.take_loss());
}

#[test]
fn a_segment_that_was_missing_for_a_while_loses_nothing() {
    for is_indexed in [true, false] {
        let disk = CrashDisk::new(1);
        let map = open_at(&disk, 100).unwrap();
        (0..2).for_each(|number| set(&map, number, &[1; 300]).unwrap());
        let file = disk.list().unwrap().remove(0);
        map.sync().unwrap();
        if is_indexed {
            map.delete(&name(1)).unwrap();
            map.checkpoint(&mut lock_for_disk(&map.writer)).unwrap();
        }
        disk.rename(&file, "away").unwrap();
        let map = open_at(&disk, 200).unwrap();
        assert_eq!(map.take_loss(), is_indexed);
        set(&map, 2, b"new").unwrap();
        map.maintain(CompactionLevel::Tight).unwrap();
        map.checkpoint(&mut lock_for_disk(&map.writer)).unwrap();
        disk.rename("away", &file).unwrap();
        let map = open_at(&disk, 300).unwrap();
        map.maintain(CompactionLevel::Tight).unwrap();
        let found = contents(&map);
        assert_eq!((&found[&name(0)][..], &found[&name(2)][..]), (&[1; 300][..], &b"new"[..]));
    }
}

#[test]
fn a_rebuild_that_has_failed_is_tried_again() {
    let disk = CrashDisk::new(1);
    let (map, model) = filled(&disk);
    map.index.damaged(&"a test");
    disk.set_faults(Faults { fail_after: Some((0, ErrorKind::StorageFull)) });
    assert!(map.take_due() && map.maintain(CompactionLevel::Light).is_err());
    disk.set_faults(Faults::default());
    map.rest().unwrap();
    assert!(map.take_due() && map.maintain(CompactionLevel::Light).is_ok());
    assert_eq!(contents(&map), model);
}

#[test]
fn nothing_is_written_after_a_failed_sync() {
    let disk = CrashDisk::new(1);
    let (map, _) = filled(&disk);
    set(&map, 0, b"new").unwrap();
    disk.set_faults(Faults { fail_after: Some((0, ErrorKind::Other)) });
    assert!(map.sync().is_err());
    disk.set_faults(Faults::default());
    assert!(map.sync().is_err() && set(&map, 1, b"").is_err());
    assert!(map.read(&name(2)).unwrap().is_some());
}

#[test]
fn a_full_disk_loses_nothing_and_deletions_make_space() {
    let disk = MemoryDisk::of_size(40_000);
    let map = open(&disk).unwrap();
    set(&map, 0, b"").and_then(|()| map.rest()).unwrap();
    let count = (0..).take_while(|number| set(&map, *number, &[1; 900]).is_ok()).count() as u64;
    map.sync().unwrap();
    drop(map);
    let map = open(&disk).unwrap();
    assert_eq!(contents(&map).len() as u64, count);
    disk.create("other", disk.usage().unwrap().available_bytes).unwrap();
    map.release_reserve().unwrap();
    for number in 0..count {
        map.delete(&name(number)).unwrap();
        if number % 6 == 5 {
            map.maintain(CompactionLevel::Tight).unwrap();
        }
    }
    map.maintain(CompactionLevel::Tight).unwrap();
    assert!(disk.usage().unwrap().available_bytes > 25_000);
}

#[test]
fn one_sync_serves_all_changes_before_it() {
    let disk = CrashDisk::new(1);
    let map = open(&disk).unwrap();
    (0..3).for_each(|number| set(&map, number, b"").unwrap());
    let before = disk.syncs();
    (0..3).for_each(|_| map.sync().unwrap());
    assert_eq!(disk.syncs(), before + 1);
}
