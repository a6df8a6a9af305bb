//! The rules of a volume, on a store in memory and real blobs.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod snapshots;

use std::sync::atomic::Ordering;

use aspen_api::kv::ScanKeys;
use aspen_api::service::{BoxFuture, Caller, Member};
use aspen_api::{KeyValueStore, LogTime, MemberId, Prefix, UnixMillis};
use aspen_kv::{MemoryStore, Store};
use aspen_part::testing::{SingleNode, site};
use aspen_table::Hex;
use aspen_volumes::limits::{CHUNK_BYTES, MAX_CHUNK_EXTENTS};
use aspen_volumes::*;

use super::*;

/// A leader whose log time the test sets.
#[derive(Default)]
struct Clock(AtomicU64);

impl Member for Clock {
    fn id(&self) -> MemberId {
        SingleNode.id()
    }

    fn leader_id(&self) -> Option<MemberId> {
        SingleNode.leader_id()
    }

    fn log_time(&self) -> LogTime {
        LogTime(self.0.load(Ordering::Relaxed))
    }

    fn wall(&self) -> UnixMillis {
        SingleNode.wall()
    }

    fn leadership(&self, known: Option<u64>) -> BoxFuture<'static, Option<u64>> {
        SingleNode.leadership(known)
    }
}

struct Rig {
    volumes: Arc<Volumes>,
    clock: Arc<Clock>,
    id: VolumeId,
    sequence: AtomicU64,
    fence: Option<u64>,
    slot: Option<u64>,
}

fn at(folder: u64, name: &str) -> Entry {
    Entry { folder, name: name.to_owned().into() }
}

impl Rig {
    async fn new(quota_bytes: Option<u64>) -> Self {
        let site =
            site(Store(Arc::new(MemoryStore::new())), tempfile::tempdir().unwrap()).await.unwrap();
        let clock = Arc::<Clock>::default();
        let volumes = Volumes::new(Site { member: clock.clone(), ..site });
        for name in ["a", "b"] {
            let create = CreateVolume { name: name.into(), quota_bytes, uid: 0, gid: 0 };
            volumes::create(volumes.clone(), Caller::process(), create).await.unwrap();
        }
        let info =
            volumes::show(volumes.clone(), Caller::process(), ShowVolume { name: "a".into() })
                .await;
        Self {
            volumes,
            clock,
            id: info.unwrap().volume,
            sequence: 1.into(),
            fence: None,
            slot: None,
        }
    }

    async fn call<R, T>(
        &self,
        handler: impl AsyncFn(Arc<Volumes>, Caller, R) -> Result<T, ApiError>,
        request: R,
    ) -> Result<T, Fault> {
        let result = handler(self.volumes.clone(), Caller::process(), request).await;
        result.map_err(|error| Fault::of(&error).unwrap_or_else(|| panic!("{error}")))
    }

    async fn change(&self, change: Change) -> Result<Inode, Fault> {
        let volume = self.id.clone();
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed);
        let request = ChangeVolume {
            volume,
            change,
            time: Timestamp::default(),
            sequence,
            fence: self.fence,
            slot: self.slot,
        };
        Ok(self.call(transaction::change, request).await?.inode)
    }

    async fn make(&self, entry: Entry, kind: FileKind) -> Result<u64, Fault> {
        Ok(self
            .change(Change::Create { entry, new: NewInode::plain(kind, 0o700, (0, 0)) })
            .await?
            .number)
    }

    async fn edit(&self, inode: u64, edit: Edit) -> Result<u64, Fault> {
        Ok(self
            .change(Change::Update { inode, attributes: Attributes::default(), edit: Some(edit) })
            .await?
            .size)
    }

    async fn write(
        &self,
        inode: u64,
        starts: impl IntoIterator<Item = u64>,
        bytes: &[u8],
    ) -> Result<u64, Fault> {
        let extents =
            starts.into_iter().map(|start| Extent::inline(start, bytes.to_vec().into())).collect();
        self.edit(inode, Edit::Write { extents, is_append: false }).await
    }

    async fn chunk(&self, inode: u64) -> Result<Vec<Extent>, Fault> {
        let request = ReadInode { chunk: Some(0), ..ReadInode::of(self.id.clone(), inode) };
        Ok(self.call(reads::inode, request).await?.chunk.extents)
    }

    async fn mount(&self, session: Option<u64>, open: Vec<u64>) -> u64 {
        let request = RenewMount { volume: self.id.clone(), session, machine: String::new(), open };
        self.call(mounts::renew, request).await.unwrap()
    }

    async fn rows(&self, table: &str) -> usize {
        let scan = ScanKeys::newest(Prefix::new(format!("_sys:volume/{table}")).unwrap());
        self.volumes.site.store.scan(scan).await.unwrap().entries.len()
    }

    async fn reap(&self, since: u64, now: u64) {
        reaper::pass(&self.volumes.site.store, LogTime(since), LogTime(now)).await.unwrap();
    }
}

#[tokio::test]
async fn names_follow_posix() {
    let rig = Rig::new(None).await;
    let a = rig.make(at(ROOT, "a"), FileKind::Folder).await.unwrap();
    let b = rig.make(at(a, "b"), FileKind::Folder).await.unwrap();
    let file = rig.make(at(b, "f"), FileKind::File).await.unwrap();
    for (entry, fault) in [
        (at(a, "b"), Fault::Exists),
        (at(file, "x"), Fault::NotFolder),
        (at(a, ".."), Fault::Invalid),
    ] {
        assert_eq!(rig.make(entry, FileKind::File).await, Err(fault));
    }
    rig.make(at(ROOT, "c"), FileKind::Folder).await.unwrap();
    for (from, to, mode, fault) in [
        (at(ROOT, "a"), at(b, "a"), RenameMode::Replace, Some(Fault::Invalid)),
        (at(b, "f"), at(ROOT, "a"), RenameMode::Exchange, Some(Fault::Invalid)),
        (at(b, "f"), at(ROOT, "c"), RenameMode::Replace, Some(Fault::IsFolder)),
        (at(ROOT, "c"), at(a, "b"), RenameMode::Replace, Some(Fault::NotEmpty)),
        (at(a, "b"), at(ROOT, "c"), RenameMode::NoReplace, Some(Fault::Exists)),
        (at(a, "b"), at(ROOT, "c"), RenameMode::Replace, None),
        (at(ROOT, "a"), at(b, "a"), RenameMode::Replace, None),
    ] {
        assert_eq!(rig.change(Change::Rename { from, to, mode }).await.err(), fault);
    }
    assert_eq!(rig.volumes.usage(Hex(rig.id.id)).await.unwrap().inodes, 3);
}

#[tokio::test]
async fn the_right_for_one_name_does_not_reach_the_id_of_another() {
    let mut rig = Rig::new(None).await;
    rig.id.name = "b".into();
    assert_eq!(rig.chunk(ROOT).await, Err(Fault::Gone));
    assert_eq!(rig.make(at(ROOT, "f"), FileKind::File).await, Err(Fault::Gone));
}

#[tokio::test]
async fn a_fragmented_chunk_becomes_one_blob_with_the_same_bytes() {
    let rig = Rig::new(None).await;
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    rig.write(file, [0, 30_000], &[1; 20_000]).await.unwrap();
    assert_eq!(rig.chunk(file).await.unwrap().iter().filter_map(Extent::blob).count(), 2);
    let starts = (0..MAX_CHUNK_EXTENTS as u64).map(|n| 40 * n);
    rig.write(file, starts.clone(), &[2]).await.unwrap();
    let mut expected = [&[1; 20_000][..], &[0; 10_000], &[1; 20_000]].concat();
    starts.for_each(|start| expected[start as usize] = 2);
    let [merged] = &rig.chunk(file).await.unwrap()[..] else { panic!("not merged") };
    assert!(
        rig.volumes.site.blobs.get_bytes(merged.blob().unwrap().hash, 1 << 20).await.unwrap()
            == expected
    );
}

#[tokio::test]
async fn a_large_file_shrinks_in_steps() {
    let rig = Rig::new(None).await;
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    for first in (0..160).step_by(16) {
        rig.write(file, (first..first + 16).map(|index| index * CHUNK_BYTES), b"ab").await.unwrap();
    }
    for size in [32 * CHUNK_BYTES, 1] {
        assert_eq!(rig.edit(file, Edit::Truncate { size: 1 }).await, Ok(size));
    }
    assert_eq!(
        (rig.rows("chunk").await, rig.chunk(file).await),
        (1, Ok(vec![Extent::inline(0, "a".into())]))
    );
}

#[tokio::test]
async fn writes_beyond_a_limit_and_delayed_writes_change_nothing() {
    let rig = Rig::new(Some(4)).await;
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    assert_eq!(rig.write(file, [0], b"full").await, Ok(4));
    assert_eq!(rig.write(file, [1], b"full").await, Err(Fault::OverQuota));
    assert_eq!(rig.write(file, [u64::MAX - 1], b"far").await, Err(Fault::TooLarge));
    rig.sequence.store(1, Ordering::Relaxed);
    assert_eq!(rig.write(file, [0], b"late").await, Err(Fault::Superseded));
    assert_eq!(rig.chunk(file).await, Ok(vec![Extent::inline(0, "full".into())]));
}

#[tokio::test]
async fn a_change_in_a_slot_applies_once() {
    let mut rig = Rig::new(None).await;
    rig.slot = Some(7);
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    rig.sequence.store(1, Ordering::Relaxed);
    assert_eq!(rig.make(at(ROOT, "f"), FileKind::File).await, Ok(file));
    let append = Edit::Write { extents: vec![Extent::inline(0, "a".into())], is_append: true };
    assert_eq!(rig.edit(file, append.clone()).await, Ok(1));
    // The write of another machine hides the sequence number in the inode.
    rig.slot = None;
    rig.sequence.store(1 << 40, Ordering::Relaxed);
    assert_eq!(rig.edit(file, append.clone()).await, Ok(2));
    rig.slot = Some(7);
    rig.sequence.store(2, Ordering::Relaxed);
    assert_eq!(rig.edit(file, append.clone()).await, Ok(1));
    assert_eq!(rig.edit(file, append.clone()).await, Ok(3));
    rig.sequence.store(1, Ordering::Relaxed);
    assert_eq!(rig.make(at(ROOT, "g"), FileKind::File).await, Err(Fault::Superseded));
    assert_eq!(rig.rows("reply").await, 1);
}

#[tokio::test]
async fn an_outage_does_not_count_as_the_silence_of_a_mount() {
    let rig = Rig::new(None).await;
    rig.mount(None, Vec::new()).await;
    let hour = 3_600_000;
    let uptime = reaper::Uptime { since: LogTime(0), confirmed: LogTime(0) };
    *rig.volumes.uptime.lock().unwrap() = Some(uptime);
    rig.clock.0.store(hour, Ordering::Relaxed);
    assert_eq!(rig.volumes.serving_since(), None);
    rig.reap(hour, hour + 599_000).await;
    assert_eq!(rig.rows("mount").await, 1);
    rig.reap(hour, hour + 601_000).await;
    assert_eq!(rig.rows("mount").await, 0);
}

#[tokio::test]
async fn a_file_without_a_name_stays_while_it_may_be_open() {
    let rig = Rig::new(None).await;
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    rig.write(file, [0, CHUNK_BYTES], b"a").await.unwrap();
    rig.change(Change::Remove { entry: at(ROOT, "f"), is_folder: false }).await.unwrap();
    rig.reap(0, 50_000).await;
    rig.reap(50_000, 100_000).await;
    let session = rig.mount(None, vec![file]).await;
    rig.reap(0, 100_000).await;
    assert_eq!(rig.rows("chunk").await, 2);
    rig.mount(Some(session), Vec::new()).await;
    rig.reap(0, 100_000).await;
    assert_eq!((rig.rows("chunk").await, rig.chunk(file).await), (0, Err(Fault::Gone)));
    for name in ["a", "b"] {
        rig.call(volumes::remove, RemoveVolume { name: name.into(), is_forced: true })
            .await
            .unwrap();
    }
    rig.reap(0, 0).await;
    assert_eq!(rig.rows("").await, 0);
}

#[tokio::test]
async fn a_silent_mount_loses_a_wanted_lock_and_cannot_write_afterwards() {
    let mut rig = Rig::new(None).await;
    let inode = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    let first = rig.mount(None, Vec::new()).await;
    let second = rig.mount(None, Vec::new()).await;
    rig.fence = Some(first);
    let gets_lock = async |session, serving_since, now| {
        rig.clock.0.store(now, Ordering::Relaxed);
        let uptime = reaper::Uptime { since: LogTime(serving_since), confirmed: LogTime(now) };
        *rig.volumes.uptime.lock().unwrap() = Some(uptime);
        let locks = vec![FileLock { first: 0, last: 0, is_exclusive: true, is_flock: false }];
        let volume = rig.id.clone();
        let request = SetFileLocks {
            volume,
            inode,
            session,
            sequence: 1,
            locks,
            follows_failure: false,
            is_test: false,
        };
        rig.call(mounts::set_locks, request).await.unwrap().conflict.is_none()
    };
    assert!(gets_lock(first, 0, 0).await && !gets_lock(second, 0, 29_000).await);
    assert!(!gets_lock(second, 50_000, 60_000).await, "a new leader waits for renewals");
    assert_eq!(rig.write(inode, [0], b"a").await, Ok(1));
    assert!(gets_lock(second, 50_000, 81_000).await);
    assert_ne!(rig.mount(Some(first), Vec::new()).await, first);
    assert_eq!(rig.write(inode, [0], b"b").await, Err(Fault::SessionEnded));
}
