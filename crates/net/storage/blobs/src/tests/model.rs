//! Five stores with random operations, restarts and lost disks, without a network: copies are made here as the
//! nodes make them.
//!
//! Checked after each step: a store that keeps a blob has all its pieces. Checked after each loss: a blob that
//! was confirmed on n stores is whole on one of them as long as fewer than n were lost since.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use net_node::NodeId;
use tempfile::TempDir;

use crate::BlobHash;
use crate::protocol::{Collect, Release};
use crate::record::{Name, Record};
use crate::records::Kept;
use crate::store::Store;
use crate::tree::{Builder, Part};

const STORES: usize = 5;

/// A random number generator (xorshift64*), so that a seed repeats a run.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) as usize % limit
    }
}

struct Model {
    folder: TempDir,
    stores: Vec<Option<Store>>,
    /// For each confirmed blob that was not released: the stores that had it and were not lost since.
    confirmed: BTreeMap<BlobHash, Vec<usize>>,
    now_ms: u64,
    random: Random,
}

/// The pieces of a blob of small pieces that other blobs have too.
fn blob(random: &mut Random) -> (Part, Vec<(Part, Vec<u8>)>) {
    let mut builder = Builder::default();
    let mut pieces = Vec::new();
    for _ in 0..=random.below(4) {
        let bytes = vec![random.below(40) as u8; 20];
        let part = Part { hash: BlobHash::of(&bytes, false), bytes: 20, is_node: false };
        pieces.push((part, bytes));
        pieces.extend(builder.add(part).into_iter().map(|(node, bytes)| (node, bytes.to_vec())));
    }
    let (root, nodes) = builder.finish();
    pieces.extend(nodes.into_iter().map(|(node, bytes)| (node, bytes.to_vec())));
    (root.unwrap(), pieces)
}

impl Model {
    fn new(seed: u64) -> Self {
        // In memory where the system has such a folder: each piece is synced.
        let memory = Path::new("/dev/shm");
        let folder = if memory.is_dir() { TempDir::new_in(memory) } else { TempDir::new() };
        let stores = (0..STORES).map(|_| None).collect();
        let random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let confirmed = BTreeMap::new();
        let mut model = Self { folder: folder.unwrap(), stores, confirmed, now_ms: 1_000, random };
        (0..STORES).for_each(|at| model.open(at));
        model
    }

    fn data_dir(&self, at: usize) -> PathBuf {
        self.folder.path().join(at.to_string())
    }

    fn open(&mut self, at: usize) {
        self.stores[at] = None;
        self.stores[at] = Some(
            Store::open(NodeId(at as u64), &self.data_dir(at), &crate::StorageOptions::default())
                .unwrap(),
        );
    }

    fn store(&self, at: usize) -> &Store {
        self.stores[at].as_ref().unwrap()
    }

    fn is_whole(&self, at: usize, blob: BlobHash) -> bool {
        let store = self.store(at);
        let record = self.store(at).record(&blob).unwrap().unwrap();
        store.walk(&record, &mut |hash| Ok(store.pieces.get(hash)?.is_some())).unwrap().is_empty()
    }

    /// Copies what is missing from any other store, as [`crate::peers::Peers::complete`] does.
    fn hold(&self, at: usize, record: &Record) -> bool {
        loop {
            let Kept::Missing(missing) = self.store(at).keep(record).unwrap() else { return true };
            for piece in missing {
                let found = (0..STORES).filter(|other| *other != at);
                let found = found.filter_map(|other| self.store(other).get(&piece).unwrap()).next();
                let Some(found) = found else { return false };
                self.store(at).put(&found.bytes, found.is_node, None).unwrap();
            }
        }
    }

    fn put(&mut self) {
        let at = self.random.below(STORES);
        let wanted = 1 + self.random.below(3);
        let (root, pieces) = blob(&mut self.random);
        for (part, bytes) in &pieces {
            self.store(at).put(bytes, part.is_node, None).unwrap();
        }
        let state = Name { replicas: wanted, changed_ms: self.now_ms };
        let name = format!("n{}", self.random.below(3));
        let names = BTreeMap::from([(name, state)]);
        let record = Record::new(root.hash, root.bytes, names);
        assert!(self.hold(at, &record));
        let mut held = vec![at];
        for other in (0..STORES).filter(|other| *other != at).take(wanted - 1) {
            assert!(self.hold(other, &record));
            held.push(other);
        }
        let known = self.confirmed.entry(root.hash).or_default();
        known.extend(held);
        known.sort_unstable();
        known.dedup();
    }

    fn release(&mut self) {
        let Some(blob) = self.any() else { return };
        let release = Release { blob, name: None, before_ms: None, now_ms: self.now_ms };
        for at in 0..STORES {
            self.store(at).release(&release, &|_| false).unwrap();
        }
        self.confirmed.remove(&blob);
    }

    fn any(&mut self) -> Option<BlobHash> {
        let at = self.random.below(self.confirmed.len().max(1));
        self.confirmed.keys().nth(at).copied()
    }

    /// Moves a copy to a store that lacks it, as an overflow does.
    fn move_copy(&mut self) {
        let Some(blob) = self.any() else { return };
        let holders = self.confirmed[&blob].clone();
        let target = (0..STORES).find(|at| self.store(*at).record(&blob).unwrap().is_none());
        let Some((target, from)) = target.zip(holders.first().copied()) else { return };
        let record = self.store(from).record(&blob).unwrap().unwrap();
        assert!(self.hold(target, &record));
        assert!(self.store(from).depart(&record, None).unwrap());
        let holders = self.confirmed.get_mut(&blob).unwrap();
        holders[0] = target;
        holders.sort_unstable();
    }

    fn lose(&mut self) {
        let at = self.random.below(STORES);
        self.stores[at] = None;
        std::fs::remove_dir_all(self.data_dir(at)).unwrap();
        self.open(at);
        let mut repaired = Vec::new();
        for (blob, holders) in &mut self.confirmed {
            let had = holders.len();
            holders.retain(|holder| *holder != at);
            if holders.len() < had {
                repaired.push((*blob, holders.clone()));
            }
        }
        for (blob, holders) in repaired {
            // Of the only copy nothing is left.
            let Some(holder) = holders.first() else {
                self.confirmed.remove(&blob);
                continue;
            };
            let record = self.store(*holder).record(&blob).unwrap().unwrap();
            assert!(self.hold(at, &record), "{blob} was on {holders:?} too");
            self.confirmed.get_mut(&blob).unwrap().push(at);
        }
    }

    fn step(&mut self) {
        self.now_ms += 1;
        let at = self.random.below(STORES);
        match self.random.below(100) {
            0..50 => self.put(),
            50..70 => self.release(),
            70..82 => self.move_copy(),
            82..94 => {
                let collect = Collect { age_ms: 0, is_dry: false };
                self.store(at).collect(collect, self.now_ms).unwrap();
            }
            94..97 => self.open(at),
            _ => self.lose(),
        }
        if let Some(blob) = self.any() {
            for holder in &self.confirmed[&blob] {
                assert!(self.is_whole(*holder, blob), "{blob} on {holder}");
            }
        }
    }
}

fn run(seed: u64, steps: usize) {
    let mut model = Model::new(seed);
    (0..steps).for_each(|_| model.step());
    for (blob, holders) in &model.confirmed {
        assert!(holders.iter().all(|at| model.is_whole(*at, *blob)));
    }
}

#[test]
fn what_is_kept_is_whole_whatever_is_collected_moved_and_lost() {
    (0..4).for_each(|seed| run(seed, 500));
}

#[test]
#[ignore = "cargo xtask test mesh-storms"]
fn what_is_kept_is_whole_after_50_000_operations() {
    (100..110).for_each(|seed| run(seed, 5_000));
}
