//! Telling apart the histories that have grown from two copies of an only voter's data folder.
//!
//! Each copy is a majority by itself, and both give out the same terms and indexes, so consensus takes their
//! entries for the same. An only voter therefore draws a number before it lets others vote, like a timeline of
//! PostgreSQL, and every message carries it. Invariant: a node has its leader's branch durably before it takes
//! that leader's entries, so no leader or candidate has an older branch than the cluster.

use aspen_api::record;

/// What people are told about a node whose branch diverges.
pub(super) const DIVERGED: &str = "has followed another copy of a member's data folder than this node: stop the \
    nodes that have followed the old copy for good, and replace those that are members here";

record! {
    /// Which history a node follows. The default is that of a founder which has never had other voters.
    #[derive(Copy, Default)]
    pub struct Branch {
        /// Rises each time that an only voter gets others; 0 before the first time.
        pub era: u64,
        /// The random number of this era.
        pub tag: u32,
        /// The random number of the first era. It tells histories apart whose eras differ.
        pub root: u32,
    }
}

impl Branch {
    /// The branch on which an only voter gets others. `members_at` is the log index of its last membership with
    /// other voters, so a second try stays on the branch that learners may know already.
    pub(super) fn grown(self, members_at: u64, tag: u32) -> Self {
        match members_at.saturating_add(1) {
            era if era <= self.era => self,
            era => Self { era, tag, root: if self.era == 0 { tag } else { self.root } },
        }
    }

    /// Whether neither history can be a part of the other.
    pub(super) fn diverges_from(self, other: Self) -> bool {
        match self.era == other.era {
            true => self != other,
            false => self.era.min(other.era) > 0 && self.root != other.root,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_branches_of_two_copies_diverge() {
        let founder = Branch::default();
        let (first, copy) = (founder.grown(0, 1), founder.grown(0, 2));
        let (second, later_copy) = (first.grown(9, 3), first.grown(9, 4));
        assert_eq!(first.grown(0, 5), first);
        for (one, other, diverges) in [
            (founder, founder, false),
            (founder, second, false),
            (first, second, false),
            (first, copy, true),
            (second, later_copy, true),
            (first, copy.grown(7, 6), true),
        ] {
            assert_eq!((one.diverges_from(other), other.diverges_from(one)), (diverges, diverges));
        }
    }
}
