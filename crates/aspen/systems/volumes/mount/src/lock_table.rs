//! The locks that the processes of one machine hold on one file.
//!
//! Invariant: the locks of an owner do not overlap, and equal neighbours are one lock.

use aspen_volumes::FileLock;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) lock: FileLock,
    /// The kernel's number for a process or an open file.
    pub(crate) owner: u64,
    pub(crate) pid: u32,
    /// The open file that has taken it. The lock ends with that file at the latest.
    pub(crate) handle: u64,
}

impl Held {
    fn has_owner_of(&self, other: &Self) -> bool {
        (self.owner, self.lock.is_flock) == (other.owner, other.lock.is_flock)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LockTable(pub(crate) Vec<Held>);

impl LockTable {
    pub(crate) fn conflict(&self, wanted: &Held) -> Option<Held> {
        self.0
            .iter()
            .find(|held| !held.has_owner_of(wanted) && held.lock.conflicts_with(&wanted.lock))
            .copied()
    }

    /// Releases the owner's locks within the range.
    pub(crate) fn unlock(&mut self, freed: &Held) {
        let FileLock { first, last, .. } = freed.lock;
        let overlaps = |held: &mut Held| {
            held.has_owner_of(freed) && held.lock.first <= last && first <= held.lock.last
        };
        for held in self.0.extract_if(.., overlaps).collect::<Vec<_>>() {
            let before =
                (held.lock.first < first).then(|| FileLock { last: first - 1, ..held.lock });
            let after = (held.lock.last > last).then(|| FileLock { first: last + 1, ..held.lock });
            self.0.extend(before.into_iter().chain(after).map(|lock| Held { lock, ..held }));
        }
    }

    pub(crate) fn lock(&mut self, mut new: Held) {
        self.unlock(&new);
        self.0.retain(|held| {
            let old = held.lock;
            let lock = new.lock;
            let touches = old.first <= lock.last.saturating_add(1)
                && lock.first <= old.last.saturating_add(1);
            let joins = touches && held.has_owner_of(&new) && old.is_exclusive == lock.is_exclusive;
            if joins {
                new.lock = FileLock {
                    first: lock.first.min(old.first),
                    last: lock.last.max(old.last),
                    ..lock
                };
            }
            !joins
        });
        self.0.push(new);
    }

    /// The locks as other machines meet them.
    pub(crate) fn distinct(&self) -> Vec<FileLock> {
        let mut locks: Vec<_> = self.0.iter().map(|held| held.lock).collect();
        locks.sort_by_key(|it| (it.first, it.last, it.is_exclusive, it.is_flock));
        locks.dedup();
        locks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(owner: u64, first: u64, last: u64, is_exclusive: bool) -> Held {
        Held {
            lock: FileLock { first, last, is_exclusive, is_flock: false },
            owner,
            pid: 0,
            handle: 0,
        }
    }

    #[test]
    fn ranges_split_and_join() {
        let mut table = LockTable::default();
        table.lock(held(1, 0, 9, true));
        table.lock(held(1, 3, 5, false));
        assert_eq!(table.conflict(&held(2, 3, 5, false)), None);
        assert_eq!(table.conflict(&held(2, 3, 6, false)), Some(held(1, 6, 9, true)));
        table.lock(held(1, 3, 5, true));
        table.unlock(&held(2, 0, 9, false));
        assert_eq!(table.0, [held(1, 0, 9, true)]);
        table.unlock(&held(1, 1, u64::MAX, false));
        assert_eq!(table.0, [held(1, 0, 0, true)]);
    }
}
