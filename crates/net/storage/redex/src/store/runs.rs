//! Detects a data folder that was restored from an old copy, or that two processes use.
//!
//! A restored folder cannot know that it is stale, so peers keep a record. Each start of a node is a *run* with
//! a random id and a counter, which advances after writes. A node stores this [`Mark`] before it sends it to a
//! peer. If a peer has a mark that the folder lacks, the folder is missing writes of the node.
//!
//! Invariant: a node replaces its record of a peer's run only after the peer has checked that record.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use net_node::NodeId;
use net_types::{lock, lock_for_disk};
use rand_core::{OsRng, RngCore};
use serde::{Deserialize, Serialize};

use super::files;
use crate::limits::{MAX_REMEMBERED_PEERS, MAX_REMEMBERED_RUNS};
use crate::protocol::Mark;

/// What a peer's memory of this node says about its folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The folder holds all that the peer knows of.
    Current,
    /// The folder is outdated, and its replicas were told so before.
    Handled,
    /// The folder is outdated.
    Outdated,
}

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Saved {
    /// The last mark of each run on this folder. The last one is the present run.
    own: Vec<Mark>,
    /// Marks of runs on other copies of the folder, for which the replicas have fallen behind.
    handled: Vec<Mark>,
    /// The last mark of each peer, and when its run was first seen, as a count.
    peers: BTreeMap<u64, (Mark, u64)>,
}

fn push(marks: &mut Vec<Mark>, mark: Mark) {
    marks.push(mark);
    marks.drain(..marks.len().saturating_sub(MAX_REMEMBERED_RUNS));
}

impl Saved {
    fn present(&self) -> Mark {
        self.own.last().copied().unwrap_or_default()
    }

    fn begin_run(&mut self) {
        let count = self.present().count.saturating_add(1);
        push(&mut self.own, Mark { run: OsRng.next_u64(), step: 0, count });
    }

    fn judge(&self, memory: Mark) -> Verdict {
        // The folder has had so many runs since that it has forgotten this one.
        if self.own.first().is_some_and(|oldest| (1..oldest.count).contains(&memory.count)) {
            return Verdict::Current;
        }
        let covers = |mark: &Mark| mark.run == memory.run && mark.step >= memory.step;
        match (self.own.iter().any(covers), self.handled.iter().any(covers)) {
            (true, _) => Verdict::Current,
            (false, true) => Verdict::Handled,
            (false, false) => Verdict::Outdated,
        }
    }

    /// Takes a peer's mark, unless the peer has yet to check the memory of another run.
    fn remember(&mut self, peer: u64, mark: Mark, checked: Option<Mark>) {
        match self.peers.get_mut(&peer) {
            Some((known, _)) if known.run == mark.run => known.step = known.step.max(mark.step),
            Some((known, _)) if Some(*known) != checked => {}
            Some(_) | None => {
                let newest = self.peers.values().map(|(_, seen)| *seen).max().unwrap_or(0);
                self.peers.insert(peer, (mark, newest.saturating_add(1)));
            }
        }
        if self.peers.len() > MAX_REMEMBERED_PEERS
            && let Some((&oldest, _)) = self.peers.iter().min_by_key(|(_, (_, seen))| *seen)
        {
            self.peers.remove(&oldest);
        }
    }
}

/// The runs of this node and of its peers.
pub(super) struct Runs {
    file: PathBuf,
    saved: Mutex<Saved>,
    /// The mark that peers may hear.
    told: Mutex<Mark>,
    /// The file's content. `None` once another store may use the folder.
    written: Mutex<Option<Saved>>,
    has_written: AtomicBool,
}

impl Runs {
    /// Begins a run. Waits for the disk.
    pub(super) fn open(folder: &Path) -> Self {
        let file = folder.join("starts");
        let then = "The node replaces it. Its replicas of logs catch up before they vote again";
        let mut saved: Saved = files::read_or_report(&file, then).unwrap_or_default();
        let written = Mutex::new(Some(saved.clone()));
        saved.begin_run();
        let saved = Mutex::new(saved);
        let told = Mutex::default();
        let starts = Self { file, saved, told, written, has_written: AtomicBool::new(false) };
        starts.save();
        starts
    }

    /// Writes the file if it has changed, and lets peers hear the present mark. Waits for the disk.
    pub(super) fn save(&self) {
        let mut written = lock_for_disk(&self.written);
        let saved = lock(&self.saved).clone();
        if written.as_ref().is_none_or(|written| *written == saved) {
            return;
        }
        let bytes = serde_json::to_vec(&saved).map_err(std::io::Error::from);
        let result = bytes.and_then(|bytes| files::write_whole(&self.file, &bytes));
        let mut told = lock(&self.told);
        // A node with a full disk must still take part. Its next start then looks like an old copy.
        if result.is_ok() || told.run != saved.present().run {
            *told = saved.present();
        }
        match result {
            Ok(()) => *written = Some(saved),
            Err(error) => {
                tracing::debug!(target: "net::logs", file = %self.file.display(), %error, "cannot write a file");
            }
        }
    }

    /// Writes the file no more.
    pub(super) fn close(&self) {
        lock_for_disk(&self.written).take();
    }

    /// The mark that peers may hear.
    pub(super) fn own(&self) -> Mark {
        *lock(&self.told)
    }

    /// A replica has stored something that others may rely on.
    pub(super) fn note_write(&self) {
        self.has_written.store(true, Ordering::Relaxed);
    }

    /// Takes a step if a replica has written, or if a step `is_due` anyway.
    pub(super) fn step(&self, is_due: bool) {
        if (self.has_written.swap(false, Ordering::Relaxed) || is_due)
            && let Some(mark) = lock(&self.saved).own.last_mut()
        {
            mark.step += 1;
        }
    }

    pub(super) fn judge(&self, memory: Mark) -> Verdict {
        lock(&self.saved).judge(memory)
    }

    /// Notes that the replicas have fallen behind because of a mark. A new run begins, which the other copy of
    /// the folder cannot know.
    pub(super) fn note_handled(&self, memory: Mark) {
        let mut saved = lock(&self.saved);
        push(&mut saved.handled, memory);
        saved.begin_run();
    }

    /// The last mark of a peer.
    pub(super) fn of(&self, peer: NodeId) -> Option<Mark> {
        lock(&self.saved).peers.get(&peer.0).map(|(mark, _)| *mark)
    }

    /// Takes a peer's mark. `checked` is the memory that the peer has compared with its folder.
    pub(super) fn remember(&self, peer: NodeId, mark: Mark, checked: Option<Mark>) {
        lock(&self.saved).remember(peer.0, mark, checked);
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Current, Handled, Outdated};
    use super::*;

    fn mark(run: u64, step: u64) -> Mark {
        Mark { run, step, count: 0 }
    }

    #[test]
    fn a_folder_is_current_only_if_it_has_the_run_and_the_step() {
        let own = vec![mark(1, 5), mark(2, 0)];
        let handled = vec![mark(1, 8)];
        let saved = Saved { own, handled, peers: BTreeMap::new() };
        let verdicts = [mark(1, 4), mark(2, 0), mark(1, 7), mark(1, 9), mark(3, 0)];
        assert_eq!(
            verdicts.map(|memory| saved.judge(memory)),
            [Current, Current, Handled, Outdated, Outdated]
        );
    }

    #[test]
    fn a_run_that_is_too_old_to_remember_is_no_sign_of_an_old_folder() {
        let folder = tempfile::tempdir().unwrap();
        let first = Runs::open(folder.path()).own();
        (0..MAX_REMEMBERED_RUNS).for_each(|_| drop(Runs::open(folder.path())));
        let backup = std::fs::read(folder.path().join("starts")).unwrap();
        let newer = Runs::open(folder.path()).own();
        std::fs::write(folder.path().join("starts"), backup).unwrap();
        let restored = Runs::open(folder.path());
        assert_eq!([restored.judge(first), restored.judge(newer)], [Current, Outdated]);
    }

    #[test]
    fn another_run_is_remembered_only_after_the_peer_has_checked_the_last_one() {
        let mut saved = Saved::default();
        let mut remember = |mark, checked| {
            saved.remember(7, mark, checked);
            saved.peers[&7].0
        };
        assert_eq!(remember(mark(1, 5), None), mark(1, 5));
        assert_eq!(remember(mark(1, 4), None), mark(1, 5));
        assert_eq!(remember(mark(2, 0), None), mark(1, 5));
        assert_eq!(remember(mark(2, 0), Some(mark(1, 4))), mark(1, 5));
        assert_eq!(remember(mark(2, 0), Some(mark(1, 5))), mark(2, 0));
        (10..1_100).for_each(|peer| saved.remember(peer, mark(1, 0), None));
        assert!(saved.peers.len() == MAX_REMEMBERED_PEERS && saved.peers.contains_key(&1_099));
    }
}
