//! Damage at any position is fixed, or refused without a write.

use std::sync::Arc;

use net_disk::MemoryDisk;
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;
use crate::tests::{Ack, ID, Model, Outcomes, Step, filled, open, steps};
use crate::writer::write_batch;

type Files = Vec<(String, Vec<u8>)>;

fn files(disk: &dyn Disk) -> Files {
    let mut names = disk.list().unwrap();
    names.retain(|name| name.ends_with(".seg"));
    names.sort();
    let read = |name: String| {
        let file = disk.open(&name).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        (name, bytes)
    };
    names.into_iter().map(read).collect()
}

fn disk_of(files: &Files) -> Arc<dyn Disk> {
    let disk = MemoryDisk::new();
    for (name, bytes) in files {
        disk.create(name, 0).unwrap().write_at(bytes, 0).unwrap();
    }
    Arc::new(disk)
}

/// Where the records of a segment end.
fn end(files: &Files, at: usize) -> usize {
    match files.get(at + 1) {
        Some((_, next)) => SegmentHeader::decode(next).unwrap().previous_end as usize,
        None => {
            let (name, bytes) = &files[at];
            let seed = Seed::new(&ID, crate::segment::parse_name(name).unwrap());
            let mut end = SEGMENT_HEADER_BYTES;
            while let Some((_, payload)) = RecordHeader::decode(&bytes[end..], seed) {
                end += record_bytes(payload.len());
            }
            end
        }
    }
}

/// What is known of a log that was closed in order.
fn known(files: &Files) -> Known {
    let log = recover_from(&*disk_of(files), &ID, 0).unwrap().unwrap();
    Known { opening: log.opening, next: log.index.next().unwrap_or(0) }
}

fn log_after(steps: &[Step]) -> Files {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    let log = open(&disk).unwrap();
    let mut model = Model::default();
    for step in steps {
        model.apply(step, &log, Ack(Outcomes::default(), 0)).unwrap();
    }
    write_batch(log.shared());
    files(&*disk)
}

#[test]
fn each_flipped_bit_is_restored_without_another_replica() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    let log = filled(&disk, 14);
    log.save_vote(crate::StoredVote { term: 3, node: 9, committed: true }, ack()).unwrap();
    log.truncate(12).unwrap();
    log.purge(EntryId { term: 1, index: 3 }).unwrap();
    log.append([LogEntry { id: EntryId { term: 3, index: 12 }, ..entry_of(&log) }], ack()).unwrap();
    write_batch(log.shared());
    let whole = files(&*disk);
    let known = known(&whole);
    for at in 0..whole.len() {
        for byte in 0..end(&whole, at) {
            let mut damaged = whole.clone();
            damaged[at].1[byte] ^= 1 << (byte % 8);
            let disk = disk_of(&damaged);
            let result = repair(&*disk, &ID, known, None);
            assert!(matches!(result, Ok(None)), "byte {byte} of {at}: {result:?}");
            // Padding carries nothing.
            assert!(files(&*disk) == whole || open(&disk_of(&damaged)).is_ok(), "{byte} of {at}");
        }
    }
}

fn ack() -> Ack {
    Ack(Outcomes::default(), 0)
}

fn entry_of(log: &crate::Log<Ack>) -> LogEntry {
    log.read(5..6, 0).unwrap().remove(0)
}

#[test]
fn entries_of_other_replicas_fill_holes_and_wrong_ones_are_refused() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    drop(filled(&disk, 30));
    let whole = files(&*disk);
    let known = known(&whole);
    // Three replicas, each damaged in two places, none of which all have.
    let damage = |position: usize| {
        let mut files = whole.clone();
        for at in [0, 1] {
            files[at].1[200 + position * 400..600 + position * 400].fill(0xee);
        }
        disk_of(&files)
    };
    let disks = [damage(0), damage(1), damage(2)];
    for disk in &disks {
        let mut filled = None;
        let mut holes = 0;
        while let Some(hole) = repair(&**disk, &ID, known, filled.as_ref()).unwrap() {
            holes += 1;
            let mut entries = Vec::new();
            while let Some(missing) = hole.missing(&entries) {
                let of_others =
                    disks.iter().map(|disk| read_damaged(&**disk, &ID, missing.clone(), 150));
                let next =
                    of_others.flat_map(Result::unwrap).find(|it| it.id.index == missing.start);
                entries.push(next.unwrap());
            }
            let before = files(&**disk);
            let mut wrong = entries.clone();
            wrong[0].payload = vec![!wrong[0].payload[0]; wrong[0].payload.len()].into();
            for wrong in [&wrong[..], &entries[1..], &entries[..entries.len() - 1]] {
                assert!(fill(&**disk, &ID, &hole, wrong).is_err());
            }
            assert!(files(&**disk) == before);
            fill(&**disk, &ID, &hole, &entries).unwrap();
            filled = Some(hole);
        }
        assert_eq!(holes, 2);
        assert_eq!(Model::of(&open(disk).unwrap()), Model::of(&open(&disk_of(&whole)).unwrap()));
    }
}

#[test]
fn a_lost_vote_is_not_overlooked() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    let log = filled(&disk, 3);
    log.save_vote(crate::StoredVote { term: 3, node: 9, committed: true }, ack()).unwrap();
    let entries: Vec<LogEntry> =
        (3..6).map(|index| LogEntry { id: EntryId { term: 3, index }, ..entry(100) }).collect();
    for entry in &entries {
        log.append([entry.clone()], ack()).unwrap();
        write_batch(log.shared());
    }
    let mut damaged = files(&*disk);
    let vote = SEGMENT_HEADER_BYTES + 3 * record_bytes(100);
    damaged[0].1[vote + 20..vote + 100].fill(0xee);
    let disk = disk_of(&damaged);
    let hole = repair(&*disk, &ID, Known::default(), None).unwrap().unwrap();
    assert!(fill(&*disk, &ID, &hole, &entries).is_err());
    damaged[0].1[vote + 80..vote + 100]
        .copy_from_slice(&files(&*log.shared().disk)[0].1[vote + 80..vote + 100]);
    let alone = repair(&*disk_of(&damaged), &ID, Known::default(), None);
    assert!(matches!(alone, Err(LogError::Corrupt { .. })), "{alone:?}");
}

fn entry(len: usize) -> LogEntry {
    let id = EntryId { term: 1, index: 0 };
    LogEntry { id, kind: RecordKind::Command, payload: vec![7; len].into() }
}

#[test]
fn missing_and_cut_files_are_not_fixed() {
    let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::new());
    drop(filled(&disk, 30));
    let whole = files(&*disk);
    let mut missing = whole.clone();
    missing.remove(1);
    let mut cut = whole.clone();
    cut[1].1.truncate(1_000);
    for damaged in [missing, cut, whole[1..].to_vec()] {
        let disk = disk_of(&damaged);
        let refused = repair(&*disk, &ID, Known::default(), None);
        assert!(matches!(refused, Err(LogError::Corrupt { .. })), "{refused:?}");
        assert!(files(&*disk) == damaged);
    }
    let older = repair(&*disk_of(&whole), &ID, Known { opening: 2, next: 0 }, None);
    assert!(matches!(older, Err(LogError::Outdated { .. })), "{older:?}");
}

proptest! {
    /// Whatever a log went through and wherever a run of bytes is damaged, it is fixed with what another
    /// replica has, or refused without a write.
    #[test]
    fn damage_is_fixed_or_refused(steps in steps(), segment: Index, from: Index, len in 1usize..300) {
        let whole = log_after(&steps);
        let known = known(&whole);
        let at = segment.index(whole.len());
        let end = end(&whole, at);
        let from = from.index(end);
        let mut damaged = whole.clone();
        damaged[at].1[from..(from + len).min(end)].iter_mut().for_each(|byte| *byte ^= 0x55);
        let disk = disk_of(&damaged);
        let other = disk_of(&whole);
        if recover_from(&*disk, &ID, 0).is_ok_and(|log| check_known(log.as_ref(), known).is_ok()) {
            // Padding, or the last vote, which cannot be told from a torn write.
            return Ok(());
        }
        let mut is_whole = false;
        if let Ok(hole) = repair(&*disk, &ID, known, None) {
            is_whole = hole.is_none();
            if let Some(hole) = hole {
                let missing = hole.missing(&[]).unwrap();
                let entries = read_damaged(&*other, &ID, missing, usize::MAX).unwrap();
                is_whole = fill(&*disk, &ID, &hole, &entries).is_ok();
            }
        }
        if is_whole {
            prop_assert!(matches!(repair(&*disk, &ID, known, None), Ok(None)));
            prop_assert_eq!(Model::of(&open(&disk).unwrap()), Model::of(&open(&other).unwrap()));
        } else {
            prop_assert!(files(&*disk) == damaged);
        }
    }

    /// The files say the same as the log, for any part of it.
    #[test]
    fn files_are_read_like_the_log(steps in steps(), from in 0u64..60, count in 1u64..40, max in 0usize..3_000) {
        let files = log_after(&steps);
        let log = open(&disk_of(&files)).unwrap();
        let found = read_damaged(&*disk_of(&files), &ID, from..from + count, max).unwrap();
        let first = log.purged().map_or(0, |id| id.index + 1);
        let expected = log.read(from..from + count, max).unwrap();
        // Purged entries may still be there, and take their part of the space, as truncated ones do.
        if from >= first {
            prop_assert!(expected.starts_with(&found), "{:?} {:?}", found, expected);
            prop_assert_eq!(found.is_empty(), expected.is_empty());
        }
    }
}
