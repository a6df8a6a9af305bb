//! The state against the store's conformance checks, and through crashes at any moment between two
//! checkpoints.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aspen_api::Level;
use aspen_api::kv::{Order, ReadKey, Transact, WriteOperation};
use aspen_kv::conformance::{check_store, check_tables, dump};
use aspen_kv::{Command, Header, MemoryTables, Proposal, ReadTables, TableId, WriteTables};
use net_disk::MemoryDisk;
use net_disk::crash::{CrashDisk, Faults};
use net_log::EntryId;
use net_types::lock;
use openraft::entry::RaftEntry as _;
use openraft::impls::EntryPayload;
use proptest::prelude::*;

use super::checkpoint::StateWriter;
use super::error::StoreError;
use super::progress::Progress;
use super::store::Store;
use super::tables::StoreTables;
use crate::testing::{HeldDisk, HeldFiles};
use crate::types::{Proposed, RaftEntry, log_id};

const CACHE: usize = 4 << 20;

fn open_on(disk: &MemoryDisk) -> Arc<Store> {
    Store::open(Arc::new(disk.clone()), CACHE, Level::TOP).unwrap()
}

fn open() -> (MemoryDisk, Arc<Store>) {
    let disk = MemoryDisk::new();
    let store = open_on(&disk);
    (disk, store)
}

/// Ends a checkpoint of what was written so far.
fn checkpoint(store: &Store) {
    if let Some(frozen) = store.freeze() {
        store.write(&frozen).unwrap();
    }
}

#[test]
fn memory_over_no_files_conforms() {
    check_tables(&mut lock(&open().1.current).state.tables);
    assert!(check_store(&mut lock(&open().1.current).state.tables, 7, 400) > 20);
}

#[derive(Clone, Debug)]
enum Step {
    Insert(TableId, u8, u8),
    Remove(TableId, u8),
    /// Begins a checkpoint, unless one is under way.
    Freeze,
    /// Ends it.
    Write,
    /// Ends it without having written.
    GiveUp,
    /// Forgets it: the task that was to write it is gone.
    Drop,
    /// Replaces everything by these rows, as a snapshot does; not while a checkpoint is written.
    Replace(Vec<(u8, u8)>),
    /// Opens the file again, as after a crash.
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let table = || prop::sample::select(vec![TableId::Live, TableId::Expiry]);
    prop_oneof![
        8 => (table(), 0..12u8, any::<u8>()).prop_map(|(t, k, v)| Step::Insert(t, k, v)),
        8 => (table(), 0..12u8).prop_map(|(t, k)| Step::Remove(t, k)),
        2 => Just(Step::Freeze),
        2 => Just(Step::Write),
        1 => Just(Step::GiveUp),
        1 => Just(Step::Drop),
        1 => prop::collection::vec((0..12u8, any::<u8>()), 0..6).prop_map(Step::Replace),
        1 => Just(Step::Crash),
    ]
}

/// Every way of reading agrees with `model`.
fn check_rows(tables: &StoreTables, model: &MemoryTables) {
    assert_eq!(dump(tables), dump(model));
    for table in [TableId::Live, TableId::Expiry] {
        for key in 0..12u8 {
            let found = tables.get(table, &[key]).unwrap().map(|row| row.as_ref().to_vec());
            assert_eq!(found.as_deref(), model.get(table, &[key]).unwrap());
            let range = |to: Option<&[u8]>, order| {
                let rows = tables.range(table, &[key], to, order).unwrap();
                let keys: Vec<_> = rows.map(|row| row.unwrap().0.as_ref().to_vec()).collect();
                let expected = model.range(table, &[key], to, order).unwrap();
                let expected: Vec<_> = expected.map(|row| row.unwrap().0.to_vec()).collect();
                assert_eq!(keys, expected);
            };
            for order in [Order::Ascending, Order::Descending] {
                range(None, order);
                range(Some(&[key.saturating_add(3)]), order);
            }
        }
    }
}

proptest! {
    #[test]
    fn tables_are_the_same_whatever_is_in_memory_and_what_in_the_file(
        steps in prop::collection::vec(step(), 0..80)
    ) {
        let (disk, mut store) = open();
        let mut model = MemoryTables::new();
        let mut in_file = model.clone();
        let mut in_frozen = model.clone();
        let mut frozen = None;
        for step in steps {
            match step {
                Step::Insert(table, key, value) => {
                    lock(&store.current).state.tables.insert(table, &[key], &[value]).unwrap();
                    model.insert(table, &[key], &[value]).unwrap();
                }
                Step::Remove(table, key) => {
                    lock(&store.current).state.tables.remove(table, &[key]).unwrap();
                    model.remove(table, &[key]).unwrap();
                }
                Step::Freeze if frozen.is_none() => {
                    frozen = store.freeze();
                    in_frozen = model.clone();
                }
                Step::Write => if let Some(frozen) = frozen.take() {
                    store.write(&frozen).unwrap();
                    in_file = in_frozen.clone();
                },
                Step::GiveUp => if frozen.take().is_some() {
                    lock(&store.current).state.tables.thaw();
                },
                Step::Drop => frozen = None,
                Step::Replace(rows) if frozen.is_none() => {
                    model = MemoryTables::new();
                    for (key, value) in &rows {
                        model.insert(TableId::Live, &[*key], &[*value]).unwrap();
                    }
                    let fill = |state: &mut StateWriter<'_, '_>| {
                        for (table, key, value) in dump(&model) {
                            state.put(table, &key, &value)?;
                        }
                        Ok(Header::default())
                    };
                    store.replace(Progress::default(), fill).unwrap();
                    in_file = model.clone();
                }
                Step::Crash => {
                    frozen = None;
                    drop(store);
                    store = open_on(&disk);
                    model = in_file.clone();
                }
                Step::Freeze | Step::Replace(_) => {}
            }
            check_rows(&lock(&store.current).state.tables, &model);
        }
    }
}

#[test]
fn a_view_keeps_its_moment_through_later_writes_and_checkpoints() {
    let (_, store) = open();
    let put =
        |key: &[u8]| lock(&store.current).state.tables.insert(TableId::Live, key, b"v").unwrap();
    let renew = || {
        lock(&store.current).view = None;
        store.view().unwrap()
    };
    let empty = renew();
    put(b"a");
    let one = renew();
    checkpoint(&store);
    put(b"b");
    let two = renew();
    checkpoint(&store);
    let counts: Vec<usize> = [empty, one, two].iter().map(|v| dump(v.tables()).len()).collect();
    assert_eq!(counts, [0, 1, 2]);
}

#[test]
fn rows_in_memory_are_counted_until_they_are_in_the_file() {
    let (_, store) = open();
    let bytes = |store: &Store| store.memory_bytes();
    for n in 0..100u32 {
        let mut current = lock(&store.current);
        current.state.tables.insert(TableId::Live, &n.to_be_bytes(), &[0; 1_000]).unwrap();
        current.state.tables.insert(TableId::Live, &n.to_be_bytes(), &[0; 10]).unwrap();
    }
    assert!((1_400..30_000).contains(&bytes(&store)), "{}", bytes(&store));
    for n in 0..100u32 {
        lock(&store.current).state.tables.remove(TableId::Live, &n.to_be_bytes()).unwrap();
    }
    assert_eq!(bytes(&store), 0, "rows that came and went leave nothing to write");
    lock(&store.current).state.tables.insert(TableId::Live, b"k", b"v").unwrap();
    checkpoint(&store);
    assert_eq!(bytes(&store), 0);
    assert!(store.freeze().is_none(), "the file holds everything");
}

#[test]
fn a_checkpoint_merges_nothing_before_files_are_at_their_bound() {
    let (_, store) = open();
    for index in 1..=200 {
        write(&store, index, 40);
        store.note_strain(&lock(&store.current));
        let strain = store.strain();
        let merged = store.file_bytes().1.merged;
        checkpoint(&store);
        assert_eq!(store.file_bytes().1.merged > merged, strain >= 1_000, "entry {index}");
        assert!(store.strain() <= 1_000, "entry {index}");
    }
    store.merge().unwrap();
    assert!(store.strain() < 500, "{}", store.strain());
}

#[test]
fn a_state_above_the_level_of_the_program_replaces_nothing() {
    let (disk, store) = open();
    write(&store, 1, 100);
    checkpoint(&store);
    let before = held(&store);
    let above = Header { level: Level(Level::TOP.0 + 1), ..Header::default() };
    let refused = store.replace(Progress::default(), |_| Ok(above));
    assert!(matches!(refused, Err(StoreError::TooNew { .. })), "{refused:?}");
    assert_eq!(held(&store), before);
    drop(store);
    assert_eq!(held(&open_on(&disk)), before);
}

type Rows = Vec<(TableId, Vec<u8>, Vec<u8>)>;

fn held(store: &Store) -> (Option<EntryId>, Rows) {
    let current = lock(&store.current);
    (current.state.progress.applied, dump(&current.state.tables))
}

/// Sets every `step`th of some keys, as entry `index` would.
fn write(store: &Store, index: u64, step: usize) {
    let mut current = lock(&store.current);
    for n in (0..400u32).step_by(step) {
        let value = [index as u8; 60];
        current.state.tables.insert(TableId::Live, &n.to_be_bytes(), &value).unwrap();
    }
    current.state.progress.applied = Some(EntryId { term: 1, index });
}

/// Lets the power fail after `cut` operations of what makes a state durable, a checkpoint or a
/// snapshot; whether that was after its end.
fn fail_during(is_snapshot: bool, cut: u64) -> bool {
    let disk = CrashDisk::new(cut + 1);
    let store = Store::open(Arc::new(disk.clone()), CACHE, Level::TOP).unwrap();
    write(&store, 1, 1);
    checkpoint(&store);
    let before = held(&store);
    write(&store, 2, 3);
    let mut after = held(&store);
    disk.set_faults(Faults { fail_after: Some((cut, io::ErrorKind::Other)) });
    let is_done = if is_snapshot {
        let applied = Some(EntryId { term: 2, index: 9 });
        after = (applied, vec![(TableId::Live, b"k".to_vec(), b"v".to_vec())]);
        let progress = Progress { applied, ..Progress::default() };
        let fill = |state: &mut StateWriter<'_, '_>| {
            state.put(TableId::Live, b"k", b"v")?;
            Ok(Header::default())
        };
        store.replace(progress, fill).is_ok()
    } else {
        let frozen = store.freeze().unwrap();
        store.write(&frozen).is_ok()
    };
    let left = Store::open(Arc::new(disk.crash()), CACHE, Level::TOP).unwrap();
    let found = held(&left);
    assert!(found == after || (!is_done && found == before), "cut {cut}, snapshot {is_snapshot}");
    is_done
}

#[test]
fn a_power_failure_at_any_moment_leaves_the_state_before_or_the_one_after() {
    for is_snapshot in [false, true] {
        let operations = (0..).find(|cut| fail_during(is_snapshot, *cut)).unwrap();
        assert!(operations > 3, "{operations}");
    }
}

fn entry(index: u64, value: Vec<u8>) -> RaftEntry {
    let set = WriteOperation::set("k".parse().unwrap(), value);
    let command = Command::Transact { request: Transact::always([set]) };
    let proposal = Proposal {
        wall: None,
        log_time_ms: 0,
        request_id: None,
        reach: None,
        quota: None,
        command,
    };
    let payload = EntryPayload::Normal(Proposed(proposal.encode()));
    openraft::impls::Entry::new(log_id(EntryId { term: 1, index }), payload)
}

#[test]
fn what_gathers_during_a_checkpoint_is_told_once_it_is_written() {
    let (_, store) = open();
    let told = Arc::new(AtomicUsize::new(0));
    let heard = told.clone();
    store.listen(move |_, batch| heard.store(batch.memory_bytes, Ordering::Relaxed));
    let told_after = |index| {
        let batch = store.decode(vec![entry(index, vec![0; 9_000])]).unwrap();
        store.apply(&batch, 0).unwrap();
        told.load(Ordering::Relaxed)
    };
    assert!(told_after(1) > 9_000);
    let frozen = store.freeze().unwrap();
    assert_eq!(told_after(2), 0, "no other can begin");
    store.write(&frozen).unwrap();
    assert!(told_after(3) > 9_000);
}

#[test]
fn readers_see_the_state_before_a_batch_that_waits_for_the_disk() {
    let files = HeldFiles::default();
    let disk = Arc::new(HeldDisk::new(files.clone()));
    let store = Store::open(disk.clone(), CACHE, Level::TOP).unwrap();
    let first = store.decode(vec![entry(1, vec![1; 8_000])]).unwrap();
    assert!(store.is_quick(&first, 0), "an empty state is in memory");
    store.apply(&first, 0).unwrap();
    checkpoint(&store);
    drop(store);

    // Of the files only the header's block is in memory after a start.
    let store = Store::open(disk, CACHE, Level::TOP).unwrap();
    let value = |store: &Store| {
        let read = ReadKey::newest("k".parse().unwrap());
        store.view().unwrap().view().read(&read).unwrap().item.unwrap().value
    };
    let second = store.decode(vec![entry(2, vec![2])]).unwrap();
    assert!(!store.is_quick(&second, 0));
    files.hold(true);
    std::thread::scope(|scope| {
        let applying = scope.spawn(|| store.apply_to_copy(&second, 0).unwrap());
        assert_eq!(store.view().unwrap().header().applied_revision.0, 1);
        files.hold(false);
        assert_eq!(applying.join().unwrap().len(), 1);
    });
    assert_eq!(value(&store)[..], [2]);
}

#[test]
fn a_table_is_small_unless_a_walk_would_pass_many_rows_even_removed_ones() {
    let (_, store) = open();
    let is_small = || {
        let tables = lock(&store.current).state.tables.clone();
        // The walk brings the blocks into memory.
        tables.range(TableId::Expiry, &[], None, Order::Ascending).unwrap().next();
        tables.is_small(TableId::Expiry)
    };
    let change = |rows: u32, is_set: bool| {
        let tables = &mut lock(&store.current).state.tables;
        for key in (0..rows).map(u32::to_be_bytes) {
            let done = if is_set {
                tables.insert(TableId::Expiry, &key, &[])
            } else {
                tables.remove(TableId::Expiry, &key)
            };
            done.unwrap();
        }
    };
    // A table at the very end of a file never counts as small. Real stores have later tables.
    lock(&store.current).state.tables.insert(TableId::Replies, b"later", &[]).unwrap();
    for (index, (rows, is_set)) in (1..).zip([(3, true), (5_000, true), (5_000, false)]) {
        store.apply(&store.decode(vec![entry(index, vec![1])]).unwrap(), 0).unwrap();
        change(rows, is_set);
        assert_eq!(is_small(), rows == 3);
        checkpoint(&store);
        assert_eq!(is_small(), rows == 3);
    }
}
