//! The log against a model: every crash point, every fault, every damaged byte.

use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::recover::recover;
use crate::segment::file_name;
use crate::writer::write_batch;
use crate::*;
use net_disk::crash::{CrashDisk, Faults};
use net_disk::{Disk, FsDisk, MemoryDisk};

pub(crate) const ID: [u8; 16] = [7; 16];

#[derive(Clone, Default)]
pub(crate) struct Outcomes(Arc<Mutex<Vec<Outcome>>>);

type Outcome = (u64, Result<(), io::ErrorKind>);

pub(crate) struct Ack(pub(crate) Outcomes, pub(crate) u64);

impl Completion for Ack {
    fn complete(self, result: io::Result<()>) {
        self.0.0.lock().unwrap().push((self.1, result.map_err(|e| e.kind())));
    }
}

impl Outcomes {
    /// Largest step acknowledged as durable.
    fn durable(&self) -> Option<u64> {
        self.0.lock().unwrap().iter().filter(|(_, r)| r.is_ok()).map(|(step, _)| *step).max()
    }
}

fn options() -> LogOptions {
    LogOptions {
        segment_bytes: 2_048,
        first_segment_bytes: 2_048,
        max_segment_bytes: 2_048,
        cache_bytes: 256,
        read_bytes: 1_000,
    }
}

/// A log whose writer only moves when the test says so.
pub(crate) fn open(disk: &Arc<dyn Disk>) -> Result<Log<Ack>, LogError> {
    Log::open_manual(disk.clone(), ID, options())
}

fn entry(term: u64, index: u64, len: usize) -> LogEntry {
    let payload = Bytes::from(vec![(index * 31 + term) as u8; len]);
    let kind = if len == 0 { RecordKind::Blank } else { RecordKind::Command };
    LogEntry { id: EntryId { term, index }, kind, payload }
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Append(Vec<usize>),
    /// As `Append`, without waiting for the medium.
    Buffer(Vec<usize>),
    Vote,
    Truncate(usize),
    Purge(usize),
    Jump,
    Close,
    Turn,
}

pub(crate) fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => prop::collection::vec(0usize..900, 1..4).prop_map(Step::Append),
        3 => prop::collection::vec(0usize..900, 1..4).prop_map(Step::Buffer),
        1 => Just(Step::Vote),
        1 => (1usize..5).prop_map(Step::Truncate),
        1 => (1usize..8).prop_map(Step::Purge),
        1 => Just(Step::Jump),
        2 => Just(Step::Close),
        4 => Just(Step::Turn),
    ];
    prop::collection::vec(step, 1..40)
}

/// What the log must hold.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Model {
    entries: Vec<LogEntry>,
    purged: Option<EntryId>,
    vote: Option<StoredVote>,
    term: u64,
}

impl Model {
    fn last(&self) -> Option<EntryId> {
        self.entries.last().map(|e| e.id).or(self.purged)
    }

    pub(crate) fn of(log: &Log<Ack>) -> Self {
        let entries = log.read(0..u64::MAX, usize::MAX).unwrap();
        Self { entries, purged: log.purged(), vote: log.vote(), term: 0 }
    }

    fn push(&mut self, len: usize) -> LogEntry {
        let next = self.last().map_or(0, |last| last.index + 1);
        let new = entry(self.term, next, len);
        self.entries.push(new.clone());
        new
    }

    /// Whether `found` is this model, but for entries that a lost purge brought back.
    pub(crate) fn admits(&self, found: &Self) -> bool {
        let floor = self.purged.map_or(0, |id| id.index + 1);
        let above: Vec<_> = found.entries.iter().filter(|e| e.id.index >= floor).cloned().collect();
        let last_fits = !above.is_empty() || self.entries.is_empty();
        above == self.entries && found.vote == self.vote && last_fits
    }

    pub(crate) fn apply(&mut self, step: &Step, log: &Log<Ack>, ack: Ack) -> Result<(), LogError> {
        match step {
            Step::Append(lens) => {
                let new: Vec<_> = lens.iter().map(|len| self.push(*len)).collect();
                log.append(new, ack)
            }
            Step::Buffer(lens) => {
                let new: Vec<_> = lens.iter().map(|len| self.push(*len)).collect();
                // What is only written promises nothing after a crash.
                log.append_until(new, Until::Written, Ack(Outcomes::default(), 0))
            }
            Step::Vote => {
                self.term += 1;
                let vote =
                    StoredVote { term: self.term, node: 5, committed: self.term.is_multiple_of(2) };
                self.vote = Some(vote);
                log.save_vote(vote, ack)
            }
            Step::Truncate(count) => {
                let keep = self.entries.len().saturating_sub(*count);
                let Some(from) = self.entries.get(keep).map(|e| e.id.index) else { return Ok(()) };
                self.entries.truncate(keep);
                self.term += 1;
                log.truncate(from)
            }
            Step::Purge(count) => {
                let Some(id) = self.entries.get(count - 1).map(|e| e.id) else { return Ok(()) };
                self.entries.drain(..*count);
                self.purged = Some(id);
                log.purge(id)
            }
            Step::Jump => {
                let index = self.last().map_or(50, |last| last.index + 50);
                let id = EntryId { term: self.term, index };
                self.entries.clear();
                self.purged = Some(id);
                log.purge(id)
            }
            Step::Close => {
                log.close_file();
                Ok(())
            }
            Step::Turn => {
                write_batch(log.shared());
                Ok(())
            }
        }
    }
}

#[test]
fn a_log_starts_with_a_small_segment_and_soon_has_usual_ones() {
    let options = LogOptions { first_segment_bytes: 4 << 10, ..LogOptions::default() };
    let log = Log::open_manual(Arc::new(MemoryDisk::new()), ID, options).unwrap();
    let mut sizes = vec![log.file_bytes() >> 10];
    for index in 0..600 {
        log.append([entry(1, index, 2_000)], Ack(Outcomes::default(), 0)).unwrap();
        sizes.push(log.file_bytes() >> 10);
    }
    sizes.dedup();
    assert_eq!(sizes, [4, 4 + 64, 4 + 64 + 1_024, 4 + 64 + 1_024 + 8_192]);
}

#[test]
fn segments_grow_only_if_the_log_keeps_its_entries() {
    let segments_of = |kept: u64| {
        let options = LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() };
        let log = Log::open_manual(Arc::new(MemoryDisk::new()), ID, options).unwrap();
        for index in 0..2_000 {
            log.append([entry(1, index, 1_000)], Ack(Outcomes::default(), 0)).unwrap();
            if let Some(index) = index.checked_sub(kept) {
                log.purge(EntryId { term: 1, index }).unwrap();
            }
            write_batch(log.shared());
        }
        (log.counters().segments, log.file_bytes())
    };
    let (_, short_bytes) = segments_of(4);
    assert!(short_bytes <= 32 << 10, "{short_bytes}");
    let (long_count, _) = segments_of(u64::MAX);
    assert!(long_count < 16, "{long_count}");
}

proptest! {
    /// Without faults the log is the model at every moment, and reopening changes nothing.
    #[test]
    fn behaves_like_a_vector(steps in steps()) {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
        let mut log = open(&disk).unwrap();
        let mut model = Model::default();
        for step in &steps {
            model.apply(step, &log, Ack(Outcomes::default(), 0)).unwrap();
            prop_assert_eq!(log.last(), model.last());
            prop_assert!(model.admits(&Model::of(&log)));
        }
        write_batch(log.shared());
        drop(log);
        log = open(&disk).unwrap();
        let found = Model::of(&log);
        prop_assert!(model.admits(&found), "{:?} {:?}", model, found);
        prop_assert_eq!(log.purged(), model.purged);
        let mut from = 0;
        while let Some(next) = log.verify(from, 3).unwrap() {
            from = next;
        }
        from = 0;
        while let Some(read) = log.scrub(from).unwrap() {
            prop_assert_eq!(log.damage(), None);
            from = read.next;
        }
    }

    /// Whatever the moment of a crash, the log opens and holds a state between the last one that
    /// was acknowledged and the last one that was requested. It then works on, and crashes again.
    #[test]
    fn survives_a_crash_at_any_moment(
        steps in steps(), seed: u64, cut: Index, again: Index, is_full: bool
    ) {
        let kind = if is_full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
        let outcomes = Outcomes::default();
        let is_plain = seed.is_multiple_of(2);
        let disk = if is_plain { CrashDisk::new(seed) } else { CrashDisk::encrypted(seed).unwrap() };
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let log = open(&shared).unwrap();
        let mut model = Model::default();
        let mut states = vec![(0, model.clone())];
        for (at, step) in steps.iter().enumerate() {
            let number = at as u64 + 1;
            if let Step::Append(lens) | Step::Buffer(lens) = step {
                // A torn write may keep some of the entries of one append.
                let mut part = model.clone();
                for len in lens {
                    part.push(*len);
                    states.push((number - 1, part.clone()));
                }
            }
            model.apply(step, &log, Ack(outcomes.clone(), number)).unwrap();
            states.push((number, model.clone()));
        }
        // The power fails somewhere inside the last turn.
        let allowed = cut.index(6) as u64;
        disk.set_faults(Faults { fail_after: Some((allowed, kind)) });
        write_batch(log.shared());
        let floor = outcomes.durable().unwrap_or(0);
        // It fails again while the log is opened.
        let disk = disk.crash();
        let allowed = again.index(8) as u64;
        disk.set_faults(Faults { fail_after: Some((allowed, io::ErrorKind::Other)) });
        let _ = open(&(Arc::new(disk.clone()) as Arc<dyn Disk>));
        let crashed: Arc<dyn Disk> = Arc::new(disk.crash());
        let log = open(&crashed).unwrap();
        let found = Model::of(&log);
        prop_assert!(
            states.iter().any(|(step, state)| *step >= floor && state.admits(&found)),
            "acknowledged up to step {floor}, found {:?} {:?}", found.last(), found.purged
        );
        // A second life on what was left behind.
        let next = found.last().map_or(0, |last| last.index + 1);
        let added = entry(99, next, 40);
        log.append([added.clone()], Ack(outcomes, 0)).unwrap();
        write_batch(log.shared());
        let log = open(&crashed).unwrap();
        let mut expected = found;
        expected.entries.push(added);
        prop_assert_eq!(Model::of(&log).entries, expected.entries);
    }
}

pub(crate) fn filled(disk: &Arc<dyn Disk>, batches: u64) -> Log<Ack> {
    let log = open(disk).unwrap();
    for index in 0..batches {
        log.append([entry(1, index, 100)], Ack(Outcomes::default(), 0)).unwrap();
        write_batch(log.shared());
    }
    log
}

#[test]
fn every_damaged_byte_of_durable_records_is_found() {
    let disk = CrashDisk::new(3);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    drop(filled(&shared, 12));
    let last = shared.list().unwrap().into_iter().filter(|n| n.ends_with(".seg")).max().unwrap();
    for name in shared.list().unwrap() {
        let end = if name == last {
            // The newest segment's last record has no successor that vouches for it.
            192 + 172usize.next_multiple_of(8) * (12 % 10)
        } else {
            192 + 172usize.next_multiple_of(8) * 10
        };
        for at in (0..end).step_by(7) {
            let copy = disk.crash();
            copy.damage(&name, |bytes| bytes[at] ^= 0x10);
            let opened = open(&(Arc::new(copy) as Arc<dyn Disk>));
            let is_last_record = name == last && at >= end - 176;
            match opened {
                Ok(log) if is_last_record => assert_eq!(log.last().unwrap().index, 10),
                Ok(_) => {
                    // Padding after a payload is not covered and carries nothing.
                    let within = (at.saturating_sub(192)) % 176;
                    assert!(at >= 192 && within >= 172, "{name} byte {at} went unnoticed");
                }
                Err(LogError::Corrupt { .. } | LogError::BadSegmentHeader { .. }) => {}
                Err(other) => panic!("{other}"),
            }
        }
    }
}

#[test]
fn a_missing_segment_and_a_foreign_log_are_refused() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    drop(filled(&disk, 30));
    assert!(matches!(recover(&*disk, &[8; 16]), Err(LogError::Foreign)));
    disk.remove(&file_name(1)).unwrap();
    assert!(matches!(open(&disk), Err(LogError::Corrupt { what: "segment missing", .. })));
}

#[test]
fn a_failed_write_closes_the_log_and_fails_every_completion() {
    // The first call writes, the second syncs: after that even a disk without space is a failure.
    for kind in [io::ErrorKind::StorageFull, io::ErrorKind::Other] {
        let disk = CrashDisk::new(1);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let log = filled(&shared, 2);
        disk.set_faults(Faults { fail_after: Some((1, kind)) });
        let outcomes = Outcomes::default();
        log.append([entry(1, 2, 10)], Ack(outcomes.clone(), 1)).unwrap();
        log.append([entry(1, 3, 10)], Ack(outcomes.clone(), 2)).unwrap();
        write_batch(log.shared());
        assert_eq!(*outcomes.0.lock().unwrap(), [(1, Err(kind)), (2, Err(kind))]);
        let refused = log.append([entry(1, 4, 10)], Ack(outcomes.clone(), 3));
        assert!(matches!(refused, Err(LogError::Closed)));
        assert!(log.has_failed());
    }
}

#[test]
fn what_finds_no_space_waits_in_order_and_is_acknowledged_once_there_is_some() {
    let (disk, log) = full_with_two_segments();
    let outcomes = Outcomes::default();
    for index in 20..24 {
        log.append([entry(1, index, 100)], Ack(outcomes.clone(), index)).unwrap();
        log.retry();
        write_batch(log.shared());
    }
    assert!(log.is_waiting() && !log.has_failed());
    assert_eq!(outcomes.durable(), None);
    assert_eq!(log.read(20..24, usize::MAX).unwrap().len(), 4, "readable, but not acknowledged");
    let crashed = open(&(Arc::new(copy_of(&disk)) as Arc<dyn Disk>)).unwrap();
    assert_eq!(crashed.last().unwrap().index, 19);
    // What waits is tried when it is asked for, and not before.
    log.purge(EntryId { term: 1, index: 15 }).unwrap();
    write_batch(log.shared());
    assert!(log.is_waiting());
    disk.remove(FILLER).unwrap();
    drop(crashed);
    log.retry();
    write_batch(log.shared());
    write_batch(log.shared());
    assert!(!log.is_waiting());
    assert_eq!(outcomes.durable(), Some(23));
}

#[test]
fn what_waits_for_space_fails_when_the_log_is_closed() {
    let (_disk, log) = full_with_two_segments();
    let outcomes = Outcomes::default();
    log.append([entry(1, 20, 100)], Ack(outcomes.clone(), 20)).unwrap();
    write_batch(log.shared());
    assert!(log.is_waiting());
    log.stop_waiting_for_space();
    write_batch(log.shared());
    assert_eq!(*outcomes.0.lock().unwrap(), [(20, Err(io::ErrorKind::StorageFull))]);
    assert!(log.has_failed());
}

const FILLER: &str = "filler";

/// A log that needs a third segment for its next entry, on a disk without space.
fn full_with_two_segments() -> (MemoryDisk, Log<Ack>) {
    let disk = MemoryDisk::of_size(16 * options().segment_bytes);
    let log = filled(&(Arc::new(disk.clone()) as Arc<dyn Disk>), 20);
    disk.create(FILLER, disk.usage().unwrap().available_bytes).unwrap();
    (disk, log)
}

/// The files of `disk` on one that has space.
fn copy_of(disk: &MemoryDisk) -> MemoryDisk {
    let copy = MemoryDisk::new();
    for name in disk.list().unwrap() {
        let file = disk.open(&name).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        copy.create(&name, 0).unwrap().write_at(&bytes, 0).unwrap();
    }
    copy
}

#[test]
fn entries_of_a_failed_sync_are_durable_once_a_process_has_started_with_them() {
    for seed in 0..50 {
        let disk = CrashDisk::new(seed);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let log = filled(&shared, 3);
        disk.set_faults(Faults { fail_after: Some((1, io::ErrorKind::Other)) });
        for index in 3..7 {
            log.append([entry(1, index, 100)], Ack(Outcomes::default(), 0)).unwrap();
        }
        write_batch(log.shared());
        assert!(log.has_failed());
        drop(log);
        // The process starts again, and the machine keeps running: what the sync has lost is still shown.
        disk.set_faults(Faults::default());
        let last = open(&shared).unwrap().last();
        let after = open(&(Arc::new(disk.crash()) as Arc<dyn Disk>)).unwrap();
        assert_eq!(after.last(), last, "seed {seed}");
    }
}

#[test]
fn appends_that_wait_share_one_sync() {
    let disk = CrashDisk::new(1);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let log = open(&shared).unwrap();
    let before = disk.syncs();
    let outcomes = Outcomes::default();
    for index in 0..5 {
        log.append([entry(1, index, 50)], Ack(outcomes.clone(), index)).unwrap();
    }
    write_batch(log.shared());
    assert_eq!(disk.syncs() - before, 1);
    assert_eq!(outcomes.0.lock().unwrap().len(), 5);
}

#[test]
fn purged_segments_are_recycled_and_idle_restarts_add_none() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    let mut log = filled(&disk, 60);
    log.purge(EntryId { term: 1, index: 55 }).unwrap();
    write_batch(log.shared());
    let files = disk.list().unwrap();
    assert!(files.contains(&"spare".to_owned()), "{files:?}");
    for _ in 0..5 {
        drop(log);
        log = open(&disk).unwrap();
        assert_eq!(log.last().unwrap().index, 59);
    }
    assert!(disk.list().unwrap().len() <= 4, "{:?}", disk.list());
}

#[test]
fn a_gap_is_refused() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    let log = filled(&disk, 2);
    let gap = log.append([entry(1, 5, 1)], Ack(Outcomes::default(), 0));
    assert!(matches!(gap, Err(LogError::Gap { expected: 2, found: 5 })));
}

struct Heard(std::sync::mpsc::Sender<bool>);

impl Completion for Heard {
    fn complete(self, result: io::Result<()>) {
        let _ = self.0.send(result.is_ok());
    }
}

#[test]
fn the_thread_writes_and_ends_with_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(FsDisk::open(dir.path()).unwrap());
    let (tx, rx) = std::sync::mpsc::channel();
    let log = Log::open(disk.clone(), ID, LogOptions::default(), WriterDrive::Thread).unwrap();
    for index in 0..100 {
        log.append([entry(1, index, 1_000)], Heard(tx.clone())).unwrap();
    }
    assert!((0..100).all(|_| rx.recv().unwrap()));
    drop(log);
    let log: Log<Heard> = Log::open(disk, ID, LogOptions::default(), WriterDrive::Thread).unwrap();
    assert_eq!(log.last(), Some(EntryId { term: 1, index: 99 }));
    assert_eq!(log.read(98..200, 1).unwrap(), [entry(1, 98, 1_000)]);
}

/// The files of segments, oldest first.
fn segments(disk: &dyn Disk) -> Vec<String> {
    let mut names = disk.list().unwrap();
    names.retain(|name| name.ends_with(".seg"));
    names.sort();
    names
}

#[test]
fn a_segment_that_was_cut_short_is_refused_wherever_it_ends() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    drop(filled(&disk, 25));
    for name in segments(&*disk) {
        let file = disk.open(&name).unwrap();
        let mut whole = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut whole, 0).unwrap();
        for len in (0..whole.len()).rev().step_by(97) {
            file.set_len(len as u64).unwrap();
            let refused = open(&disk).err().unwrap_or_else(|| panic!("{name} of {len} bytes"));
            assert!(refused.to_string().contains(&name), "{refused}");
        }
        file.write_at(&whole, 0).unwrap();
    }
    assert_eq!(open(&disk).unwrap().last().unwrap().index, 24);
}

#[test]
fn a_log_whose_oldest_segment_is_lost_is_refused() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    drop(filled(&disk, 25));
    disk.remove(&segments(&*disk)[0]).unwrap();
    let refused = open(&disk).err().expect("entries are missing that were never dropped");
    assert!(matches!(refused, LogError::Corrupt { .. }), "{refused}");
}

/// Appends another entry as soon as one is durable.
struct Busy(Arc<std::sync::OnceLock<Log<Either>>>, u64);

enum Either {
    Busy(Busy),
    Flag(std::sync::mpsc::Sender<()>),
}

impl Completion for Either {
    fn complete(self, _: io::Result<()>) {
        match self {
            Self::Flag(done) => done.send(()).unwrap(),
            Self::Busy(Busy(log, index)) => {
                // Until its log is closed.
                let _ = log
                    .get()
                    .unwrap()
                    .append([entry(1, index, 10)], Self::Busy(Busy(log.clone(), index + 1)));
            }
        }
    }
}

#[test]
fn a_busy_log_leaves_the_others_of_its_pool_their_turn() {
    let pool = WriterPool::start(1).unwrap();
    let disk = || Arc::new(MemoryDisk::new());
    let open = |disk: Arc<MemoryDisk>, id| {
        Log::<Either>::open(disk, [id; 16], options(), WriterDrive::Pool(pool.clone())).unwrap()
    };
    let busy = open(disk(), 1);
    let quiet = open(disk(), 2);
    let cell = Arc::new(std::sync::OnceLock::new());
    assert!(cell.set(busy.clone()).is_ok());
    busy.append([entry(1, 0, 10)], Either::Busy(Busy(cell, 1))).unwrap();
    let (done, heard) = std::sync::mpsc::channel();
    quiet.append([entry(1, 0, 10)], Either::Flag(done)).unwrap();
    heard.recv().unwrap();
}
