//! Backups of a real node into a folder.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::io::Cursor;
use std::net::Ipv4Addr;
use std::sync::Arc;

use net_blobs::{BlobHash, BlobStorage, KeepOptions};
use net_node::{EntityKeypair, MeshConfig, MeshNode, MeshSecret};
use net_redex::{Event, Position, Settings, Storage};
use net_types::Progress;
use tempfile::TempDir;

use crate::index::Index;
use crate::{
    Archive, Backup, BackupError, BackupKey, Manifest, Objects, Pruned, RecordReader, Restore,
    Source,
};

/// A mesh of one node.
struct Mesh {
    logs: Storage,
    blobs: BlobStorage,
    _folder: TempDir,
}

fn noise(seed: u8, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    blake3::Hasher::new().update(&[seed]).finalize_xof().fill(&mut bytes);
    bytes
}

impl Mesh {
    async fn start() -> Self {
        let keys = EntityKeypair::from_seed(crate::key::random());
        let folder = TempDir::new().unwrap();
        let config =
            MeshConfig::new(keys, MeshSecret::new([1; 32]), (Ipv4Addr::LOCALHOST, 0).into());
        let node = MeshNode::bind(MeshConfig { discovers: true, ..config }).unwrap();
        let logs = Storage::start_first(&node, folder.path()).await.unwrap();
        Self {
            logs,
            blobs: BlobStorage::start(&node, &folder.path().join("blobs")).await.unwrap(),
            _folder: folder,
        }
    }

    /// Restores the newest backup on a new mesh.
    async fn from(archive: &Archive) -> Self {
        let mesh = Self::start().await;
        let restore = Restore::open(archive, None).await.unwrap();
        // The second time stands for a restore that was interrupted.
        for _ in 0..2 {
            restore.all(mesh.logs.logs(), mesh.blobs.blobs()).await.unwrap();
        }
        mesh
    }

    async fn put(&self, seed: u8, len: usize) -> BlobHash {
        self.blobs
            .blobs()
            .put(Cursor::new(noise(seed, len)), &KeepOptions::named("a"))
            .await
            .unwrap()
            .hash
    }

    async fn append(&self, event: &str) -> u64 {
        let log = self.logs.logs().open_or_create("orders", Settings::default()).await.unwrap();
        log.append(event.to_owned()).await.unwrap()
    }

    async fn events(&self) -> Vec<Event> {
        let log = self.logs.logs().open("orders").await.unwrap();
        let mut tail = log.read(Position::Start).await.unwrap();
        let mut events = Vec::new();
        while let Some(event) = tail.next().await {
            events.push(event.unwrap());
        }
        events
    }

    fn source(&self) -> Source {
        let (era, rows, needed, left_out, is_scheduled) = Default::default();
        let logs = self.logs.logs().clone();
        let blobs = self.blobs.blobs().clone();
        Source {
            logs,
            blobs,
            secret: MeshSecret::new([1; 32]),
            era,
            rows,
            needed,
            left_out,
            is_scheduled,
        }
    }

    async fn back_up(&self, archive: &Archive) -> Manifest {
        let backup = Backup::begin(archive, Arc::default()).await.unwrap();
        let manifest = backup.copy(&self.source()).await.unwrap();
        backup.commit(manifest).await.unwrap()
    }
}

async fn archive() -> (TempDir, Archive) {
    let folder = TempDir::new().unwrap();
    let objects = Objects::from_environment(folder.path().to_str().unwrap()).unwrap();
    (folder, Archive::open_or_create(objects, BackupKey::new(1, [7; 32])).await.unwrap().0)
}

async fn assert_sound(archive: &Archive, backups: usize) {
    let verified = archive.verify(&Progress::default()).await.unwrap();
    assert_eq!(
        (&verified.damage[..], verified.backups.iter().filter(|it| it.1).count()),
        (&[][..], backups)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn events_keep_their_numbers_and_times_through_trims_and_restores() {
    let (_folder, archive) = archive().await;
    let mesh = Mesh::start().await;
    for event in ["a", "b", "c"] {
        mesh.append(event).await;
    }
    mesh.back_up(&archive).await;
    mesh.append("d").await;
    mesh.logs.logs().open("orders").await.unwrap().trim(2).await.unwrap();
    mesh.back_up(&archive).await;
    let [one, other] = [Mesh::from(&archive).await, Mesh::from(&archive).await];
    assert_eq!((one.events().await, one.events().await[0].seq), (mesh.events().await, 2));

    // Both continue with the same numbers, so no backup of one may stand in for the other.
    assert_eq!([one.append("e").await, other.append("f").await], [2_000_000; 2]);
    one.back_up(&archive).await;
    other.back_up(&archive).await;
    assert_eq!(Mesh::from(&archive).await.events().await, other.events().await);
    other.logs.logs().open("orders").await.unwrap().trim(2_000_001).await.unwrap();
    other.back_up(&archive).await;
    assert!(Mesh::from(&archive).await.append("g").await > 2_000_001);
}

#[tokio::test(flavor = "multi_thread")]
async fn later_backups_add_only_changes_and_a_removal_frees_the_rest() {
    let (_folder, archive) = archive().await;
    let mesh = Mesh::start().await;
    let kept = mesh.put(1, 3 << 20).await;
    let released = mesh.put(2, 2 << 20).await;
    let first = mesh.back_up(&archive).await;
    assert_eq!((first.added_bytes >> 20, mesh.back_up(&archive).await.added_bytes), (5, 0));
    mesh.blobs.blobs().release(released, None).await.unwrap();
    let running = Backup::begin(&archive, Arc::default()).await.unwrap();
    let manifest = running.copy(&mesh.source()).await.unwrap();
    archive.remove(&archive.ids().await.unwrap()).await.unwrap();
    assert_eq!(archive.prune().await.unwrap(), Pruned::Busy);
    running.commit(manifest).await.unwrap();
    assert!(matches!(archive.prune().await.unwrap(), Pruned::Freed(bytes) if bytes >> 20 == 2));
    assert_sound(&archive, 1).await;
    assert_eq!(
        Mesh::from(&archive).await.blobs.blobs().get_bytes(kept, u64::MAX).await.unwrap(),
        noise(1, 3 << 20)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn files_and_events_are_compressed() {
    let (_folder, archive) = archive().await;
    let mesh = Mesh::start().await;
    let text = data_encoding::HEXLOWER.encode(&noise(1, 1 << 20));
    let options = KeepOptions::named("a");
    let blob = mesh.blobs.blobs().put(Cursor::new(text.clone()), &options).await.unwrap().hash;
    mesh.append(&"event ".repeat(100_000)).await;
    let added_bytes = mesh.back_up(&archive).await.added_bytes;
    assert!(added_bytes < text.len() as u64 * 6 / 10, "{added_bytes}");
    assert_sound(&archive, 1).await;
    let restored = Mesh::from(&archive).await;
    assert!(restored.blobs.blobs().get_bytes(blob, u64::MAX).await.unwrap() == text.as_bytes());
    assert!(restored.events().await == mesh.events().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_whose_lock_was_broken_does_not_appear() {
    let (folder, archive) = archive().await;
    let mesh = Mesh::start().await;
    mesh.put(1, 100).await;
    let first = mesh.back_up(&archive).await;
    let slow = Backup::begin(&archive, Arc::default()).await.unwrap();
    let manifest = slow.copy(&mesh.source()).await.unwrap();
    std::fs::remove_dir_all(folder.path().join("locks")).unwrap();
    archive.remove(&[first.id]).await.unwrap();
    archive.prune().await.unwrap();
    assert!(matches!(slow.commit(manifest).await, Err(BackupError::Interrupted(_))));
    assert_sound(&archive, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_damaged_or_missing_file_is_named_and_the_next_backup_is_whole() {
    let mesh = Mesh::start().await;
    mesh.put(1, 5_000).await;
    mesh.append("a").await;
    for (file, harm) in (0..5).flat_map(|file| (0..5).map(move |harm| (file, harm))) {
        let (folder, archive) = archive().await;
        mesh.back_up(&archive).await;
        let files = archive.objects.list("").await.unwrap();
        let name = &files[file].name;
        let path = folder.path().join(&files[file].name);
        let mut bytes = std::fs::read(&path).unwrap();
        let last = bytes.len() - 1;
        match harm {
            0..3 => bytes[[0, last / 2, last][harm]] ^= 1,
            _ => bytes.truncate(last),
        }
        if harm == 4 { std::fs::remove_file(path) } else { std::fs::write(path, bytes) }.unwrap();
        let archive = Archive::open(archive.objects.clone(), archive.key.clone()).await.unwrap();
        let verified = archive.repair(&Progress::default()).await.unwrap();
        assert_eq!(
            (files.len(), verified.damage.iter().map(|it| &it.file).collect()),
            (5, vec![name]),
            "{harm}"
        );
        // Only packs have no second copy.
        assert!(verified.backups[0].1 || name.starts_with("packs/"), "{name} {harm}");
        mesh.back_up(&archive).await;
        assert_sound(&archive, 2).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_keeps_a_pack_without_lists_while_a_backup_lacks_data() {
    let mesh = Mesh::start().await;
    let progress = Progress::default();
    mesh.put(1, 5_000).await;
    for has_copy in [true, false] {
        let (folder, archive) = archive().await;
        mesh.back_up(&archive).await;
        let pack = Index::load(&archive).await.unwrap().packs.remove(0);
        let [_, (index, sound)] = [pack.name(), pack.index_name()].map(|name| {
            let path = folder.path().join(name);
            let sound = std::fs::read(&path).unwrap();
            std::fs::write(&path, &sound[..sound.len() - 1]).unwrap();
            (path, sound)
        });
        assert!(!archive.repair(&progress).await.unwrap().backups[0].1);
        if has_copy {
            std::fs::write(index, sound).unwrap();
        } else {
            let _ = mesh.back_up(&archive).await;
        }
        archive.repair(&progress).await.unwrap();
        assert_sound(&archive, if has_copy { 1 } else { 2 }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blob_that_rows_need_is_named_if_it_is_lost() {
    let (_folder, archive) = archive().await;
    let mesh = Mesh::start().await;
    let needed =
        BTreeSet::from([mesh.put(1, 9).await, BlobHash([5; 32])].map(|it| (it, "kv".to_owned())));
    mesh.put(2, 9).await;
    let backup = Backup::begin(&archive, Arc::default()).await.unwrap();
    let made = backup
        .copy(&Source { rows: Some(crate::Rows::default()), needed, ..mesh.source() })
        .await
        .unwrap();
    assert_eq!((made.blob_count, made.gap_count), (1, 1), "{:?}", made.gaps);
}

#[tokio::test]
async fn a_long_list_with_one_more_record_adds_a_few_chunks() {
    let (_folder, archive) = archive().await;
    let mut added = Vec::new();
    for left_out in [7_000, u32::MAX] {
        let writer =
            Arc::new(crate::writer::Writer::new(Arc::new(Index::load(&archive).await.unwrap())));
        let mut list = crate::RecordWriter::new(writer.clone());
        let numbers: Vec<u32> = (0..20_000).filter(|it| *it != left_out).collect();
        for number in &numbers {
            let text = blake3::hash(&number.to_le_bytes()).to_hex().repeat(3);
            list.push(&number.to_le_bytes(), &crate::manifest::encode(&(number, text)))
                .await
                .unwrap();
        }
        let tree = list.finish().await.unwrap();
        writer.flush().await.unwrap();
        let read =
            RecordReader::new(Arc::new(Index::load(&archive).await.unwrap()), &tree)
                .all::<(u32, String)>();
        assert!(read.await.unwrap().iter().map(|(number, _)| number).eq(&numbers));
        added.push(writer.added_bytes.load(std::sync::atomic::Ordering::Relaxed));
    }
    assert!(added[1] * 20 < added[0], "{added:?}");
}

#[test]
fn only_complete_backups_of_the_same_origin_push_older_ones_out() {
    let backup = |id: &str, origin: &str, gap_count| Manifest {
        id: id.into(),
        origin: origin.into(),
        gap_count,
        ..Manifest::default()
    };
    let all = vec![
        backup("new", "a", 1),
        backup("1", "a", 0),
        backup("2", "b", 0),
        backup("3", "a", 0),
        backup("4", "a", 1),
    ];
    let surplus = |new: &Manifest, count| crate::prune::surplus(all.clone(), new, count);
    assert!(surplus(&all[0], 1).is_empty());
    assert_eq!(surplus(&backup("new", "a", 0), 1), ["4", "3", "1"]);
    assert_eq!(surplus(&backup("new", "a", 0), 2), ["1"]);
}
