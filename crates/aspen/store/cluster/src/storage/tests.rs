//! Log and state against openraft's storage suite, and the bound of what memory holds.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aspen_api::Level;
use aspen_api::kv::{Transact, WriteOperation};
use aspen_api::limits::MAX_VALUE_BYTES;
use aspen_kv::{Command, Proposal};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use net_disk::{Disk, FsDisk, MemoryDisk, is_full};
use net_log::{EntryId, Log, LogOptions, StoredVote, WriterDrive};
use openraft::StorageError;
use openraft::entry::RaftEntry as _;
use openraft::impls::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};

use super::log::LogStore;
use super::machine::StateMachine;
use crate::limits::MAX_STATE_MEMORY_BYTES;
use crate::runtime::Blocking;
use crate::snapshot::Spool;
use crate::state::Store;
use crate::testing::{HeldDisk, HeldFiles};
use crate::types::{Proposed, RaftEntry, Types, log_id, raft_vote};

const CACHE: usize = 4 << 20;

fn write_at_once() -> WriterDrive {
    WriterDrive::Task(Arc::new(|| std::time::Duration::ZERO))
}

/// Log and state machine in the folder `disk`.
fn open(disk: &dyn Disk, drive: WriterDrive, blocking: Blocking) -> (LogStore, StateMachine) {
    let store = Store::open(disk.folder("state").unwrap(), CACHE, Level::TOP).unwrap();
    // Small segments, so that the suite crosses them, and nothing in memory, so that it reads them.
    let options = LogOptions {
        segment_bytes: 1_024,
        max_segment_bytes: 1_024,
        cache_bytes: 0,
        ..LogOptions::default()
    };
    let log = Log::open(disk.folder("log").unwrap(), [1; 16], options, drive).unwrap();
    let spool = Arc::new(Spool::open(disk.folder("snapshots").unwrap()).unwrap());
    let machine = StateMachine::new(store, log.clone(), spool, blocking);
    (LogStore::new(log, 1 << 20, machine.clone(), blocking), machine)
}

/// Entry `index`, which sets a key of its own to a value of so many bytes.
fn large_entry(index: u64, bytes: usize) -> RaftEntry {
    let key = format!("k{index}").parse().unwrap();
    let command =
        Command::Transact { request: Transact::always([WriteOperation::set(key, vec![0; bytes])]) };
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

#[tokio::test]
async fn a_snapshot_file_stays_only_while_it_is_read() {
    let disk = MemoryDisk::new();
    let (_, machine) = open(&disk, write_at_once(), Blocking::Inline);
    machine.apply_batch(vec![large_entry(1, 9)], vec![None]).await.unwrap();
    let names = || disk.folder("snapshots").unwrap().list().unwrap().len();
    let file = machine.snapshot_file().await.unwrap();
    machine.spool().tidy().unwrap();
    machine.spool().tidy().unwrap();
    assert_eq!(names(), 1);
    drop(file);
    let again = machine.spool().newest().unwrap();
    drop(again);
    machine.spool().tidy().unwrap();
    assert_eq!(names(), 1, "a transfer that was cut off may continue");
    machine.spool().tidy().unwrap();
    assert_eq!(names(), 0);
    machine.snapshot_file().await.unwrap();
}

#[tokio::test]
async fn a_snapshot_that_the_disk_has_no_space_for_is_not_begun() {
    let disk = MemoryDisk::of_size(4 << 20);
    let (_, machine) = open(&disk, write_at_once(), Blocking::Inline);
    let entries = (1..=4).map(|index| large_entry(index, MAX_VALUE_BYTES)).collect();
    machine.apply_batch(entries, vec![]).await.unwrap();
    // The first step of writing one replaces this file.
    let folder = disk.folder("snapshots").unwrap();
    folder.create("outgoing.tmp", 0).unwrap();
    let refused = machine.snapshot_file().await.unwrap_err();
    assert!(is_full(&refused), "{refused}");
    assert_eq!(folder.list().unwrap(), ["outgoing.tmp"]);
}

#[tokio::test]
async fn rows_in_memory_are_written_out_before_they_pass_the_bound() {
    let (_, mut machine) = open(&MemoryDisk::new(), write_at_once(), Blocking::Inline);
    let store = machine.store().clone();
    let most = Arc::new(AtomicUsize::new(0));
    let seen = most.clone();
    let looking = Arc::downgrade(&store);
    store.listen(move |_, _| {
        let bytes = looking.upgrade().unwrap().memory_bytes();
        seen.fetch_max(bytes, Ordering::Relaxed);
    });
    let entries = (1..=300).map(|index| Ok((large_entry(index, MAX_VALUE_BYTES), None)));
    machine.apply(futures_util::stream::iter(entries)).await.unwrap();
    assert_eq!(store.applied().unwrap().index, 300);
    assert!(store.durable_next() > 0, "there was a checkpoint");
    let most = most.load(Ordering::Relaxed);
    let bound = MAX_STATE_MEMORY_BYTES + 2 * MAX_VALUE_BYTES;
    assert!((MAX_STATE_MEMORY_BYTES / 2..bound).contains(&most), "{most}");
}

#[tokio::test]
async fn a_follower_that_needs_old_entries_has_no_other_wait_for_the_disk() {
    let files = HeldFiles::default();
    let disk = HeldDisk::new(files.clone());
    let (mut log, _) = open(&disk, WriterDrive::Thread, Blocking::Pool);
    log.append([large_entry(0, 10)], IOFlushed::noop()).await.unwrap();
    // Once a later record is durable, the entry is no longer in memory.
    let vote = StoredVote { term: 1, node: 1, committed: true };
    log.save_vote(&raft_vote(vote)).await.unwrap();
    files.hold(true);
    let mut read = pin!(log.limited_get_log_entries(0, 1));
    assert!(read.as_mut().now_or_never().is_none(), "the thread is free meanwhile");
    files.hold(false);
    assert_eq!(read.await.unwrap().len(), 1);
}

#[tokio::test]
async fn dropping_old_entries_has_no_other_task_wait_for_the_disk() {
    let files = HeldFiles::default();
    let disk = HeldDisk::new(files.clone());
    let (mut log, machine) = open(&disk, WriterDrive::Thread, Blocking::Pool);
    let entries: Vec<_> = (1..=4).map(|index| large_entry(index, 10)).collect();
    log.append(entries.clone(), IOFlushed::noop()).await.unwrap();
    machine.apply_batch(entries, vec![]).await.unwrap();
    machine.checkpoint().await.unwrap();
    let vote = StoredVote { term: 1, node: 1, committed: true };
    log.save_vote(&raft_vote(vote)).await.unwrap();
    let id = |index| log_id(EntryId { term: 1, index });
    let mut other = log.clone();
    let changes = [
        Box::pin(log.truncate_after(Some(id(3)))) as BoxFuture<'_, io::Result<()>>,
        Box::pin(other.purge(id(1))),
    ];
    for mut change in changes {
        files.hold(true);
        assert!((&mut change).now_or_never().is_none(), "the thread is free meanwhile");
        files.hold(false);
        change.await.unwrap();
    }
}

struct Builder {
    drive: fn() -> WriterDrive,
    on_disk: bool,
}

impl StoreBuilder<Types, LogStore, StateMachine, Option<tempfile::TempDir>> for Builder {
    async fn build(
        &self,
    ) -> Result<(Option<tempfile::TempDir>, LogStore, StateMachine), StorageError<Types>> {
        let dir = self.on_disk.then(|| tempfile::tempdir().unwrap());
        let disk: Arc<dyn Disk> = match &dir {
            Some(dir) => Arc::new(FsDisk::open(dir.path()).unwrap()),
            None => Arc::new(MemoryDisk::new()),
        };
        let (log, machine) = open(&*disk, (self.drive)(), Blocking::Pool);
        Ok((dir, log, machine))
    }
}

fn run_suite(builder: Builder) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(Suite::test_all(builder)).unwrap();
}

#[test]
fn passes_the_storage_suite_of_openraft_in_memory() {
    run_suite(Builder { drive: write_at_once, on_disk: false });
}

#[test]
fn passes_the_storage_suite_of_openraft_on_disk() {
    run_suite(Builder { drive: || WriterDrive::Thread, on_disk: true });
}
