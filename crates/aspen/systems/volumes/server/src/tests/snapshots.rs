//! Snapshots, their schedules, and the rows that they keep.

use std::collections::BTreeMap;

use aspen_volumes::limits::{MAX_LISTED_ENTRIES, MAX_SNAPSHOTS, SNAPSHOT_TAGS};

use super::*;
use crate::rows::VOLUMES;
use crate::snapshots::{create, list, remove, schedules};

/// A time at which all orphans are old.
const LATER: u64 = 100_000;
const HOUR_MS: u64 = 3_600_000;

/// All that readers see of each path, without the inode numbers.
type Tree = BTreeMap<String, (Inode, Vec<Extent>, Xattrs)>;

impl Rig {
    async fn try_snapshot(&self, name: &str) -> Result<Snapshot, ApiError> {
        let request = CreateVolumeSnapshot { volume: "a".into(), name: Some(name.into()) };
        create(self.volumes.clone(), Caller::process(), request).await
    }

    /// Creates a snapshot, and returns its top folder.
    async fn snapshot(&self, name: &str) -> u64 {
        self.try_snapshot(name).await.unwrap();
        self.lookup(SNAPSHOTS_FOLDER, name).await.unwrap()
    }

    async fn remove_snapshot(&self, name: &str) {
        let request = RemoveVolumeSnapshot { volume: "a".into(), name: name.into() };
        self.call(remove, request).await.unwrap();
    }

    async fn snapshot_names(&self) -> Vec<String> {
        let all = self.call(list, ListVolumeSnapshots { volume: "a".into() }).await.unwrap();
        all.snapshots.into_iter().map(|snapshot| snapshot.name).collect()
    }

    async fn schedule(&self, every_s: u64, keep: Option<u32>) -> Result<(), ErrorCode> {
        let request = SetSnapshotSchedule { volume: "a".into(), every_s, keep };
        let result = schedules::set(self.volumes.clone(), Caller::process(), request).await;
        result.map(drop).map_err(|error| error.code)
    }

    async fn lookup(&self, folder: u64, name: &str) -> Option<u64> {
        let name = Some(name.to_owned().into());
        let request = ReadInode { name, ..ReadInode::of(self.id.clone(), folder) };
        self.call(reads::inode, request).await.unwrap().inode.map(|inode| inode.number)
    }

    async fn children(&self, folder: u64) -> Vec<(String, Inode)> {
        let mut all = Vec::new();
        let mut next = Some(ListFolder { volume: self.id.clone(), folder, after: None });
        while let Some(request) = next {
            let page = self.call(reads::folder, request.clone()).await.unwrap();
            next = aspen_api::Request::next(&request, &page);
            for Child { name, inode } in page.children {
                all.push((String::from_utf8(name.to_vec()).unwrap(), inode));
            }
        }
        all
    }

    async fn tree(&self, top: u64) -> Tree {
        let mut tree = Tree::new();
        let mut folders = vec![(String::new(), top)];
        while let Some((path, folder)) = folders.pop() {
            for (name, inode) in self.children(folder).await {
                let path = format!("{path}/{name}");
                let number = inode.number;
                assert_eq!(self.lookup(folder, &name).await, Some(number));
                assert_eq!(is_in_snapshots(number), is_in_snapshots(top));
                folders.extend(inode.is_folder().then(|| (path.clone(), number)));
                let xattrs = ReadXattrs { volume: self.id.clone(), inode: number };
                let xattrs = self.call(reads::xattrs, xattrs).await.unwrap();
                let extents = self.chunk(number).await.unwrap();
                tree.insert(path, (Inode { number: 0, ..inode }, extents, xattrs));
            }
        }
        tree
    }

    async fn unlink(&self, name: &str) {
        self.change(Change::Remove { entry: at(ROOT, name), is_folder: false }).await.unwrap();
    }

    /// Tries one change of a few names, which often meet. `pick` gives a number below its argument.
    async fn change_anything(&self, folders: &mut Vec<u64>, pick: &mut impl FnMut(usize) -> usize) {
        // These names have another order with a slash after them.
        let mut place = || (folders[pick(folders.len())], ["a", "a.b", "a-", "b"][pick(4)]);
        let (folder, name) = place();
        let (other_folder, other_name) = place();
        let entry = at(folder, name);
        let other = at(other_folder, other_name);
        let Some(inode) = self.lookup(folder, name).await else {
            let kind = if pick(4) == 0 { FileKind::Folder } else { FileKind::File };
            let created = self.make(entry, kind).await.ok();
            folders.extend(created.filter(|_| kind == FileKind::Folder));
            return;
        };
        let bytes = bytes::Bytes::from(pick(1_000).to_string());
        let update =
            |edit| Change::Update { inode, attributes: Attributes::default(), edit: Some(edit) };
        let change = match pick(8) {
            0 | 1 => Change::Remove { entry, is_folder: folders.contains(&inode) },
            2 => Change::Rename { from: entry, to: other, mode: RenameMode::Replace },
            3 => Change::Link { link: Link { entry: other, inode } },
            4 => {
                let value = Some(bytes).filter(|_| pick(2) == 0);
                Change::SetXattr { inode, name: "user.a".into(), value, must_exist: None }
            }
            5 => update(Edit::Truncate { size: pick(3) as u64 }),
            _ => update(Edit::Write { extents: vec![Extent::inline(0, bytes)], is_append: true }),
        };
        // Many of the changes break a rule of POSIX.
        let _ = self.change(change).await;
    }
}

#[tokio::test]
async fn snapshots_keep_their_state_through_any_changes_and_removals() {
    for seed in 1..=3_u64 {
        let rig = Rig::new(None).await;
        let mut state = seed;
        let mut pick = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % below
        };
        let mut folders = vec![ROOT];
        let mut kept = Vec::new();
        for round in 0..30 {
            for _ in 0..pick(30) {
                rig.change_anything(&mut folders, &mut pick).await;
            }
            let name = format!("s{round}");
            kept.push((rig.snapshot(&name).await, name, rig.tree(ROOT).await));
            while kept.len() > 1 + pick(8) {
                rig.remove_snapshot(&kept.remove(pick(kept.len())).1).await;
            }
            if pick(2) == 0 {
                rig.reap(0, LATER).await;
            }
            for (top, name, tree) in &kept {
                assert_eq!(&rig.tree(*top).await, tree, "seed {seed}: {name} in round {round}");
            }
        }
        for (_, name, _) in kept {
            rig.remove_snapshot(&name).await;
        }
        rig.reap(0, LATER).await;
        assert_eq!((rig.rows("old").await, rig.rows("retained").await), (0, 0));
        let mut files = BTreeMap::new();
        for folder in folders {
            if rig.chunk(folder).await.is_ok() {
                files.extend(rig.children(folder).await.into_iter().map(|(_, it)| (it.number, it)));
            }
        }
        let with_xattrs = files.values().filter(|inode| inode.has_xattrs).count();
        assert_eq!(rig.rows("xattr").await, with_xattrs);
    }
}

#[tokio::test]
async fn a_snapshot_is_one_point_in_time_while_a_writer_continues() {
    let rig = Rig::new(None).await;
    let first = rig.make(at(ROOT, "first"), FileKind::File).await.unwrap();
    let second = rig.make(at(ROOT, "second"), FileKind::File).await.unwrap();
    let write = async {
        for offset in 0..200 {
            rig.write(first, [offset], b"x").await.unwrap();
            tokio::task::yield_now().await;
            rig.write(second, [offset], b"x").await.unwrap();
        }
    };
    let take = async {
        let mut tops = Vec::new();
        for round in 0..40 {
            tops.push(rig.snapshot(&format!("s{round}")).await);
            tokio::task::yield_now().await;
        }
        tops
    };
    let ((), tops) = tokio::join!(write, take);
    for top in tops {
        let tree = rig.tree(top).await;
        let sizes = ["/first", "/second"].map(|path| tree[path].0.size);
        assert!(sizes[0] == sizes[1] || sizes[0] == sizes[1] + 1, "{sizes:?}");
        assert_eq!(tree["/first"].1.iter().map(Extent::length).sum::<u64>(), sizes[0]);
    }
}

#[tokio::test]
async fn only_the_first_change_after_a_snapshot_copies_rows() {
    let rig = Rig::new(None).await;
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    rig.write(file, [0], b"a").await.unwrap();
    let before = rig.rows("").await;
    for name in ["one", "two", "three"] {
        rig.snapshot(name).await;
    }
    assert_eq!(rig.rows("").await, before + 3 * 2);
    for _ in 0..3 {
        rig.write(file, [0], b"b").await.unwrap();
    }
    assert_eq!(rig.rows("old").await, 2, "the inode and the chunk");
    let new = rig.make(at(ROOT, "new"), FileKind::File).await.unwrap();
    rig.write(new, [0], b"c").await.unwrap();
    rig.unlink("new").await;
    rig.reap(0, LATER).await;
    assert_eq!(rig.rows("old").await, 3, "also the top folder");
    assert_eq!((rig.rows("chunk").await, rig.rows("retained").await), (1, 0));
}

#[tokio::test]
async fn a_deleted_file_stays_until_its_last_snapshot_is_removed() {
    let rig = Rig::new(None).await;
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    rig.write(file, [0], b"early").await.unwrap();
    let early = rig.snapshot("early").await;
    rig.write(file, [CHUNK_BYTES], b"late").await.unwrap();
    rig.snapshot("late").await;
    rig.write(file, [2 * CHUNK_BYTES], b"unseen").await.unwrap();
    rig.unlink("f").await;
    let after = rig.snapshot("after").await;
    assert_eq!(rig.lookup(after, "f").await, None);
    rig.reap(0, LATER).await;
    assert_eq!(rig.rows("chunk").await, 2);
    rig.remove_snapshot("late").await;
    rig.reap(0, LATER).await;
    assert_eq!(rig.rows("chunk").await, 1);
    let saved = rig.lookup(early, "f").await.unwrap();
    assert_eq!(rig.chunk(saved).await, Ok(vec![Extent::inline(0, "early".into())]));
    rig.remove_snapshot("early").await;
    assert_eq!(rig.chunk(saved).await, Err(Fault::Gone));
    rig.reap(0, LATER).await;
    assert_eq!((rig.rows("chunk").await, rig.rows("old").await), (0, 0));
}

#[tokio::test]
async fn an_unfinished_restore_loses_no_rows_and_a_removed_volume_loses_all() {
    let rig = Rig::new(None).await;
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    rig.write(file, [0], b"a").await.unwrap();
    rig.snapshot("s").await;
    rig.unlink("f").await;
    let store = &rig.volumes.site.store;
    let name = &"a".to_owned();
    let row = VOLUMES.get(store, name).await.unwrap().unwrap().value;
    store.delete(VOLUMES.key(name).unwrap()).await.unwrap();
    rig.reap(0, LATER).await;
    assert_eq!(rig.rows("orphan").await, 1);
    let restore = aspen_api::kv::Transact::always([VOLUMES.set(name, &row).unwrap()]);
    store.transact(restore).await.unwrap();
    rig.reap(0, LATER).await;
    for name in ["a", "b"] {
        let request = RemoveVolume { name: name.into(), is_forced: true };
        rig.call(volumes::remove, request).await.unwrap();
    }
    rig.reap(0, 0).await;
    assert_eq!(rig.rows("").await, 0);
}

#[tokio::test]
async fn a_large_folder_lists_its_old_and_its_unchanged_names_in_order() {
    let rig = Rig::new(None).await;
    let names: Vec<_> = (0..3 * MAX_LISTED_ENTRIES).map(|n| format!("{n:04}")).collect();
    for name in &names {
        rig.make(at(ROOT, name), FileKind::File).await.unwrap();
    }
    let top = rig.snapshot("s").await;
    // A page of new names comes first, then a page of deleted names, and then both kinds take turns.
    for (index, name) in names.iter().enumerate() {
        if index < MAX_LISTED_ENTRIES + 9 {
            rig.make(at(ROOT, &format!("+{name}")), FileKind::File).await.unwrap();
        }
        if index < MAX_LISTED_ENTRIES + 9 || index % 2 == 0 {
            rig.unlink(name).await;
        }
    }
    let listed: Vec<_> = rig.children(top).await.into_iter().map(|(name, _)| name).collect();
    assert_eq!(listed, names);
}

#[tokio::test]
async fn snapshots_are_hidden_and_read_only() {
    let rig = Rig::new(None).await;
    let file = rig.make(at(ROOT, "f"), FileKind::File).await.unwrap();
    let top = rig.snapshot("s").await;
    let saved = rig.lookup(top, "f").await.unwrap();
    assert_eq!(rig.lookup(ROOT, SNAPSHOTS_NAME).await, Some(SNAPSHOTS_FOLDER));
    assert_eq!(rig.children(ROOT).await.len(), 1);
    let mode = RenameMode::Replace;
    for change in [
        Change::Remove { entry: at(top, "f"), is_folder: false },
        Change::Remove { entry: at(SNAPSHOTS_FOLDER, "s"), is_folder: true },
        Change::Rename { from: at(top, "f"), to: at(ROOT, "g"), mode },
        Change::Rename { from: at(ROOT, "f"), to: at(ROOT, SNAPSHOTS_NAME), mode },
        Change::Link { link: Link { entry: at(ROOT, "g"), inode: saved } },
        Change::Link { link: Link { entry: at(top, "g"), inode: file } },
        Change::SetXattr { inode: saved, name: "user.a".into(), value: None, must_exist: None },
    ] {
        assert_eq!(rig.change(change).await, Err(Fault::ReadOnly));
    }
    assert_eq!(rig.write(saved, [0], b"a").await, Err(Fault::ReadOnly));
    assert_eq!(rig.make(at(top, "g"), FileKind::File).await, Err(Fault::ReadOnly));
    assert_eq!(rig.chunk(u64::MAX).await, Err(Fault::Gone));
}

#[tokio::test]
async fn names_and_the_number_of_snapshots_are_limited() {
    let rig = Rig::new(None).await;
    for name in ["", "..", "a/b", "-a"] {
        assert_eq!(rig.try_snapshot(name).await.unwrap_err().code, ErrorCode::InvalidRequest);
    }
    let first = rig.snapshot("0").await;
    assert_eq!(rig.try_snapshot("0").await.unwrap_err().code, ErrorCode::Conflict);
    // After all tags were used once, the next snapshot skips the tag of the first.
    let name = &"a".to_owned();
    let txn = rig.volumes.transactor().begin();
    let mut row = txn.get(&VOLUMES, name).await.unwrap().unwrap();
    row.generation = 1 + SNAPSHOT_TAGS;
    txn.set(&VOLUMES, name, &row);
    assert!(txn.commit().await.unwrap());
    assert_ne!(rig.snapshot("1").await, first);
    for number in 2..MAX_SNAPSHOTS {
        rig.try_snapshot(&number.to_string()).await.unwrap();
    }
    assert_eq!(rig.try_snapshot("more").await.unwrap_err().code, ErrorCode::QuotaExceeded);
    assert_eq!(rig.children(SNAPSHOTS_FOLDER).await.len(), MAX_SNAPSHOTS);
}

#[tokio::test]
async fn a_schedule_expires_only_its_own_snapshots() {
    let rig = Rig::new(None).await;
    rig.snapshot("manual").await;
    for (every_s, keep) in [(0, 1), (u64::MAX, 1), (3_600, 0), (3_600, u32::MAX)] {
        assert_eq!(rig.schedule(every_s, Some(keep)).await, Err(ErrorCode::InvalidRequest));
    }
    rig.schedule(3_600, Some(2)).await.unwrap();
    rig.schedule(86_400, Some(2)).await.unwrap();
    // The clock of a new leader is a little behind, and an outage skips an hour.
    for now_ms in [5, HOUR_MS, HOUR_MS - 9, HOUR_MS + 9, 3 * HOUR_MS] {
        assert!(rig.volumes.run_due_schedules(now_ms).await.unwrap().is_empty());
    }
    let expected = [
        "manual",
        "1970-01-01T00-00-00Z-every-1d",
        "1970-01-01T01-00-00Z-every-1h",
        "1970-01-01T03-00-00Z-every-1h",
    ];
    assert_eq!(rig.snapshot_names().await, expected);
    rig.schedule(3_600, None).await.unwrap();
    assert_eq!(rig.schedule(3_600, None).await, Err(ErrorCode::NotFound));
    rig.volumes.run_due_schedules(9 * HOUR_MS).await.unwrap();
    assert_eq!(rig.snapshot_names().await, expected);
}
