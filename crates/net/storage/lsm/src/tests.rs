//! The tree against a map in memory, through merges, crashes and damage.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use crate::Order;
use bytes::Bytes;
use net_disk::crash::{CrashDisk, Faults};
use net_disk::{Disk, MemoryDisk};
use proptest::prelude::*;

use crate::view::Run;
use crate::{Row, Tree, TreeError, TreeOptions, View, Writer, WrittenBytes};

type Map = BTreeMap<Vec<u8>, Vec<u8>>;
type Change = (u8, Option<u8>);
type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// So small that a few rows need several files and levels.
const SMALL: TreeOptions = TreeOptions { cache_bytes: 8_192, file_bytes: 150, level_bytes: 300 };

fn open(disk: &(impl Disk + Clone)) -> Tree {
    Tree::open(Arc::new(disk.clone()), SMALL).unwrap()
}

fn key(n: u8) -> Vec<u8> {
    vec![b'k'; usize::from(n % 3) + 1].into_iter().chain([n]).collect()
}

fn fill(
    changes: &BTreeMap<Vec<u8>, Option<u8>>,
) -> impl FnOnce(&mut Writer<'_>) -> Result<(), TreeError> {
    move |writer| {
        changes.iter().try_for_each(|(key, value)| {
            let value = value.map(|value| vec![value; 20]);
            writer.put(key, value.as_deref())
        })
    }
}

fn sorted(changes: &[Change]) -> BTreeMap<Vec<u8>, Option<u8>> {
    changes.iter().map(|(n, value)| (key(*n), *value)).collect()
}

fn apply(map: &mut Map, changes: &BTreeMap<Vec<u8>, Option<u8>>) {
    for (key, value) in changes {
        match value {
            Some(value) => drop(map.insert(key.clone(), vec![*value; 20])),
            None => drop(map.remove(key)),
        }
    }
}

fn rows(view: &View, from: &[u8], to: Option<&[u8]>, order: Order) -> Result<Pairs, TreeError> {
    let rows = view.rows(from, to, order)?;
    let pair = |row: Row| Some((row.key().to_vec(), row.value()?.to_vec()));
    rows.filter_map(|row| row.map(pair).transpose()).collect()
}

fn check(view: &View, map: &Map) {
    for n in 0..24 {
        let key = key(n);
        let found = view.get(&key).unwrap().map(|row| row.value().unwrap().to_vec());
        assert_eq!(found.as_ref(), map.get(&key));
        assert!(found.is_none() || view.may_hold(&key).unwrap());
        if n % 7 != 0 {
            continue;
        }
        for to in [None, Some(&b"kkk"[..])] {
            let expected = map.range(key.clone()..).map(|(k, v)| (k.clone(), v.clone()));
            let mut expected: Vec<_> =
                expected.filter(|(k, _)| to.is_none_or(|to| &k[..] < to)).collect();
            assert_eq!(rows(view, &key, to, Order::Ascending).unwrap(), expected);
            expected.reverse();
            assert_eq!(rows(view, &key, to, Order::Descending).unwrap(), expected);
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Add(Vec<Change>),
    Merge,
    Shrink,
    Replace(Vec<Change>),
    Open,
}

fn step() -> impl Strategy<Value = Step> {
    let changes = || prop::collection::vec((0..24u8, any::<Option<u8>>()), 0..12);
    prop_oneof![
        8 => changes().prop_map(Step::Add),
        6 => Just(Step::Merge),
        2 => Just(Step::Shrink),
        1 => changes().prop_map(Step::Replace),
        1 => Just(Step::Open),
    ]
}

proptest! {
    #[test]
    fn the_tree_is_a_map(steps in prop::collection::vec(step(), 0..40), is_small: bool) {
        // A small disk has space for what is added, and seldom for a merge.
        let disk = if is_small { MemoryDisk::of_size(20_000) } else { MemoryDisk::new() };
        let _rest = is_small.then(|| disk.create("other", 12_000).unwrap());
        let mut tree = open(&disk);
        let mut map = Map::new();
        let mut kept = (tree.view(), map.clone());
        for (at, step) in steps.into_iter().enumerate() {
            match step {
                Step::Add(changes) => {
                    let changes = sorted(&changes);
                    tree.add(Bytes::from(vec![at as u8]), fill(&changes)).unwrap();
                    apply(&mut map, &changes);
                    prop_assert_eq!(&tree.note()[..], [at as u8]);
                }
                Step::Merge => drop(tree.merge().unwrap()),
                Step::Shrink => while tree.shrink().unwrap() {},
                Step::Replace(changes) => {
                    let mut changes = sorted(&changes);
                    changes.retain(|_, value| value.is_some());
                    tree.replace(Bytes::new(), fill(&changes)).unwrap();
                    map.clear();
                    apply(&mut map, &changes);
                }
                Step::Open => tree = open(&disk),
            }
            check(&tree.view(), &map);
            check(&kept.0, &kept.1);
            if at % 7 == 0 {
                kept = (tree.view(), map.clone());
            }
        }
        while tree.merge().unwrap() {}
        check(&tree.view(), &map);
        let files = disk.list().unwrap().len();
        open(&disk).tidy().unwrap();
        prop_assert_eq!(disk.list().unwrap().len(), files, "nothing is left behind");
    }
}

#[test]
fn what_a_reader_was_the_last_to_need_is_freed_by_the_tree() {
    let disk = MemoryDisk::of_size(20_000);
    let available = || disk.usage().unwrap().available_bytes;
    let tree = open(&disk);
    tree.add(Bytes::new(), fill(&sorted(&[(1, Some(1)), (2, Some(2))]))).unwrap();
    let view = tree.view();
    tree.replace(Bytes::new(), |_| Ok::<_, TreeError>(())).unwrap();
    tree.free_retired();
    let full = available();
    assert_eq!(view.get(&key(1)).unwrap().unwrap().value(), Some(&[1; 20][..]));
    drop(view);
    assert_eq!(available(), full, "dropping a view must not wait for the disk");
    tree.free_retired();
    assert!(available() > full);
}

/// A tree with files on several levels, removed keys included, and what it holds.
fn filled(disk: &(impl Disk + Clone)) -> Map {
    let tree = open(disk);
    let mut map = Map::new();
    for round in 0..9u8 {
        let changes: Vec<_> = (0..24).map(|n| (n, (n % 5 != round % 5).then_some(round))).collect();
        let changes = sorted(&changes[usize::from(round)..]);
        tree.add(Bytes::from(vec![round]), fill(&changes)).unwrap();
        apply(&mut map, &changes);
        tree.merge().unwrap();
    }
    map
}

/// Lets the power fail after `cut` operations; whether everything was done by then.
fn fail_after(cut: u64) -> bool {
    let disk = CrashDisk::new(cut + 1);
    let before = filled(&disk);
    let tree = open(&disk);
    let changes = sorted(&(0..20).map(|n| (n, (n % 2 == 0).then_some(99))).collect::<Vec<_>>());
    let mut after = before.clone();
    apply(&mut after, &changes);
    disk.set_faults(Faults { fail_after: Some((cut, io::ErrorKind::Other)) });
    let added = tree.add(Bytes::from_static(b"new"), fill(&changes));
    let merged = added.as_ref().is_ok_and(|_| tree.merge().is_ok());
    check(&tree.view(), if added.is_ok() { &after } else { &before });
    let left = open(&disk.crash());
    let is_new = left.note() == "new";
    assert!(is_new || added.is_err(), "an addition is lost");
    check(&left.view(), if is_new { &after } else { &before });
    merged
}

#[test]
fn a_power_failure_at_any_moment_leaves_the_map_before_or_the_one_after() {
    let operations = (0..).find(|cut| fail_after(*cut)).unwrap();
    assert!(operations > 20, "{operations}");
}

#[test]
fn a_failed_addition_leaves_no_file_and_the_next_one_works() {
    let disk = CrashDisk::new(3);
    let map = filled(&disk);
    let tree = open(&disk);
    let files = disk.list().unwrap().len();
    let refuse = |writer: &mut Writer<'_>| {
        writer.put(b"a", Some(&[0; 200]))?;
        writer.put(b"b", None)?;
        Err(TreeError::Version(0))
    };
    assert!(tree.add(Bytes::new(), refuse).is_err());
    assert_eq!(disk.list().unwrap().len(), files);
    check(&tree.view(), &map);
    tree.add(Bytes::new(), |writer| writer.put(b"a", Some(b"b"))).unwrap();
    assert_eq!(tree.view().get(b"a").unwrap().unwrap().value(), Some(&b"b"[..]));
}

#[test]
fn a_disk_without_space_for_a_merge_is_freed_file_by_file() {
    let disk = MemoryDisk::of_size(300_000);
    let options = TreeOptions { cache_bytes: 8_192, file_bytes: 30_000, level_bytes: 100_000 };
    let tree = Tree::open(Arc::new(disk.clone()), options).unwrap();
    let available = || disk.usage().unwrap().available_bytes;
    let mut next = 0..;
    let mut added = 0;
    while available() > 40_000 {
        let first: u32 = next.next().unwrap() * 100;
        added = first + 100;
        let rows = |writer: &mut Writer<'_>| {
            (first..added).try_for_each(|n| writer.put(&n.to_be_bytes(), Some(&[1; 80])))
        };
        tree.add(Bytes::new(), rows).unwrap();
        while tree.merge().unwrap() {}
    }
    assert!(!tree.shrink().unwrap(), "nothing is hidden");
    let removed = |writer: &mut Writer<'_>| {
        (0..added).step_by(2).try_for_each(|n| writer.put(&n.to_be_bytes(), None))
    };
    tree.add(Bytes::new(), removed).unwrap();
    assert!(tree.merge().unwrap(), "less than a merge");
    while tree.shrink().unwrap() {}
    assert!(available() > 100_000, "{}", available());
    let left = rows(&tree.view(), &[], None, Order::Ascending).unwrap();
    assert_eq!(left.len() as u32, added / 2);
    while tree.merge().unwrap() {}
    assert_eq!(rows(&tree.view(), &[], None, Order::Ascending).unwrap(), left);
}

#[test]
fn without_space_for_a_merge_reads_still_look_at_few_files() {
    let disk = MemoryDisk::of_size(100_000);
    let options = TreeOptions { cache_bytes: 8_192, file_bytes: 30_000, level_bytes: 80_000 };
    let tree = Tree::open(Arc::new(disk), options).unwrap();
    let put = |n: u32| move |writer: &mut Writer<'_>| writer.put(&n.to_be_bytes(), Some(&[1; 20]));
    let base = |writer: &mut Writer<'_>| {
        (0..700).try_for_each(|n: u32| writer.put(&n.to_be_bytes(), Some(&[1; 80])))
    };
    tree.replace(Bytes::new(), base).unwrap();
    for n in 0..100 {
        tree.add(Bytes::new(), put(n * 7)).unwrap();
        while tree.merge().unwrap() {}
        assert!(tree.view().unmerged_runs() < 12, "{n}");
    }
    assert_eq!(rows(&tree.view(), &[], None, Order::Ascending).unwrap().len(), 700);
}

#[test]
fn keys_that_were_removed_together_go_with_what_they_hide() {
    let options = TreeOptions { cache_bytes: 8_192, file_bytes: 10_000, level_bytes: 100_000 };
    let tree = Tree::open(Arc::new(MemoryDisk::new()), options).unwrap();
    let put = |keys: Range<u32>, value: Option<&'static [u8]>| {
        move |writer: &mut Writer<'_>| {
            keys.into_iter().try_for_each(|n| writer.put(&n.to_be_bytes(), value))
        }
    };
    tree.replace::<TreeError>(Bytes::new(), put(0..3_000, Some(&[1; 100]))).unwrap();
    for part in [0..1, 500..1_500, 1_500..2_500, 2_999..3_000] {
        let value = (part.len() == 1).then_some(&[2][..]);
        tree.add(Bytes::new(), put(part, value)).unwrap();
    }
    while tree.merge().unwrap() {}
    assert_eq!(rows(&tree.view(), &[], None, Order::Ascending).unwrap().len(), 1_000);
    let passed = tree.view().rows(&[], None, Order::Ascending).unwrap().count() - 1_000;
    assert!(passed < 100, "{passed} of the keys that were removed are still passed");
    let left = tree.view().bytes();
    assert!(left < 150_000, "{left}");
}

/// A tree whose first merged level is full, of keys below 1,000.
fn full_level(level_bytes: u64) -> Tree {
    let options = TreeOptions { cache_bytes: 8_192, file_bytes: level_bytes / 8, level_bytes };
    let tree = Tree::open(Arc::new(MemoryDisk::new()), options).unwrap();
    let value = vec![0; level_bytes as usize / 1_000 - 30];
    let fill = |writer: &mut Writer<'_>| {
        (0..1_000u32).try_for_each(|n| writer.put(&n.to_be_bytes(), Some(&value)))
    };
    tree.replace::<TreeError>(Bytes::new(), fill).unwrap();
    assert_eq!(tree.view().0[0].level, 1);
    tree
}

#[test]
fn a_few_changes_now_and_then_do_not_write_a_level_again_each_time() {
    let tree = full_level(1_000_000);
    let before = tree.written();
    for n in 0..1_000u32 {
        let put = |key: u32| move |writer: &mut Writer<'_>| writer.put(&key.to_be_bytes(), None);
        tree.add(Bytes::new(), put(n.wrapping_mul(577) % 1_000)).unwrap();
        while tree.merge().unwrap() {}
        let runs = tree.view().0.len();
        assert!(runs <= 7, "a read looks at {runs} runs");
    }
    let WrittenBytes { added, merged } = tree.written();
    let changes = added - before.added;
    assert!(merged < 12 * changes, "{merged} bytes written for {changes}");
}

#[test]
fn no_level_waits_for_another_however_much_is_added() {
    let tree = full_level(100_000);
    let mut random = 1u32;
    for round in 0..600 {
        // More is added than one merge takes.
        for _ in 0..4 {
            let mut keys: Vec<u32> = Vec::new();
            for _ in 0..10 {
                random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                keys.push(random);
            }
            keys.sort_unstable();
            let fill = |writer: &mut Writer<'_>| {
                keys.iter().try_for_each(|n| writer.put(&n.to_be_bytes(), Some(&[1; 70])))
            };
            tree.add::<TreeError>(Bytes::new(), fill).unwrap();
        }
        tree.merge().unwrap();
        let view = tree.view();
        let first: u64 = view.0.iter().filter(|run| run.level == 1).map(Run::bytes).sum();
        assert!(first < 400_000, "round {round}: {first} bytes in the first level");
        assert!(view.0.len() < 30, "round {round}: {} runs", view.0.len());
    }
}

#[test]
fn a_closed_tree_merges_nothing() {
    let disk = MemoryDisk::new();
    let tree = open(&disk);
    for n in 0..4 {
        tree.add(Bytes::new(), fill(&sorted(&[(n, Some(1))]))).unwrap();
    }
    tree.close();
    assert!(!tree.merge().unwrap() && !tree.shrink().unwrap());
    assert!(open(&disk).merge().unwrap());
}

#[test]
fn damage_is_named_or_does_no_harm() {
    let disk = CrashDisk::new(5);
    let map = filled(&disk);
    let mut refused = 0;
    for name in disk.list().unwrap() {
        let len = disk.open(&name).unwrap().len().unwrap() as usize;
        for at in (0..len).step_by(11) {
            let copy = disk.crash();
            copy.damage(&name, |bytes| bytes[at] ^= 0x21);
            let read = Tree::open(Arc::new(copy), SMALL)
                .and_then(|tree| rows(&tree.view(), &[], None, Order::Ascending));
            match read {
                Ok(rows) => assert!(rows.into_iter().eq(map.clone()), "{name}, byte {at}"),
                Err(TreeError::Damaged { file, .. }) => {
                    assert_eq!(file, name);
                    refused += 1;
                }
                Err(TreeError::Version(_)) => assert_eq!(name, "manifest"),
                Err(other) => panic!("{name}, byte {at}: {other}"),
            }
        }
    }
    assert!(refused > 50, "{refused}");
}

#[test]
fn a_file_that_is_cut_or_gone_is_named_when_the_tree_is_opened() {
    let disk = MemoryDisk::new();
    filled(&disk);
    let name = disk.list().unwrap().into_iter().find(|name| name.ends_with(".sst")).unwrap();
    let file = disk.open(&name).unwrap();
    file.set_len(file.len().unwrap() - 1).unwrap();
    let error = Tree::open(Arc::new(disk.clone()), SMALL).err().unwrap();
    assert!(matches!(&error, TreeError::Damaged { file, .. } if *file == name), "{error}");
    disk.remove(&name).unwrap();
    let error = Tree::open(Arc::new(disk), SMALL).err().unwrap();
    assert!(matches!(&error, TreeError::Io { file, .. } if *file == name), "{error}");
}

#[test]
fn the_manifest_is_pinned() {
    let disk = MemoryDisk::new();
    let tree = open(&disk);
    tree.add(Bytes::from_static(b"note"), |writer| writer.put(b"a", Some(b"b"))).unwrap();
    let file = disk.open("manifest").unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_at(&mut bytes, 0).unwrap();
    let record = [0, 75, 24, 59, 1, 0, 1, b'a', 1, b'a'];
    let expected = [&b"ASPENLSM\x02\0\0\0"[..], &[1, 4], b"note", &[1, 0, 1], &record].concat();
    assert_eq!(bytes[..bytes.len() - 8], expected);
}
