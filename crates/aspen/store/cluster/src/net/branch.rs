//! Detects diverged histories after the data folder of a sole voter was copied.
//!
//! Each copy is a majority by itself, and both issue the same terms and indexes. Raft would treat their entries
//! as equal. So a sole voter draws a random number before it adds voters, like a timeline id of PostgreSQL.
//! Every Raft message carries the latest numbers, called the *branch*.
//!
//! Invariant: a node stores its leader's branch durably before it accepts that leader's entries. So no leader
//! or candidate has an older branch than the cluster.

use aspen_api::record;
use bytes::Bytes;

const TAG_BYTES: usize = 4;
/// A node that has missed this many draws cannot be told from a follower of a copy.
const MAX_TAGS: usize = 32;

/// What people are told about a node whose branch diverges.
pub(super) const DIVERGED: &str = "has followed another copy of a member's data folder than this node, or one \
    of the two was down while an only voter got others 32 times: stop the nodes that have followed the old copy \
    or were down so long for good, and replace each of them that is a member";

record! {
    /// Which history a node follows. The default is that of a founder which has never had other voters.
    #[derive(Default)]
    pub struct Branch {
        /// The numbers that were drawn in it.
        pub draws: u64,
        /// The last of them, four bytes each, the newest first.
        pub tags: Bytes [MAX_TAGS * TAG_BYTES],
    }
}

impl Branch {
    /// The branch on which an only voter gets others.
    pub(super) fn grown(&self, tag: [u8; TAG_BYTES]) -> Self {
        let tags = tag.iter().chain(&self.tags).take(MAX_TAGS * TAG_BYTES);
        Self { draws: self.draws.saturating_add(1), tags: tags.copied().collect() }
    }

    /// Whether neither history is known to be a part of the other.
    pub(super) fn diverges_from(&self, other: &Self) -> bool {
        let (older, newer) = if self.draws <= other.draws { (self, other) } else { (other, self) };
        let since = usize::try_from(newer.draws - older.draws).unwrap_or(usize::MAX);
        older.draws > 0 && newer.tags.chunks(TAG_BYTES).nth(since) != older.tags.get(..TAG_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn branch(tags: &[u8]) -> Branch {
        tags.iter().fold(Branch::default(), |branch, tag| branch.grown([*tag; TAG_BYTES]))
    }

    #[test]
    fn a_branch_diverges_unless_it_is_known_to_continue_the_other() {
        let many: Vec<u8> = (1..=MAX_TAGS as u8 + 1).collect();
        for (one, other, diverges) in [
            (&[][..], &[][..], false),
            (&[], &many, false),
            (&[1], &[1], false),
            (&[1], &[1, 2, 3], false),
            (&[1], &[2], true),
            (&[1], &[2, 3], true),
            (&[1, 2], &[1, 3], true),
            (&[1, 2], &[1, 3, 4], true),
            (&[1, 2], &many, false),
            (&[1], &many, true),
        ] {
            let one = branch(one);
            let other = branch(other);
            assert_eq!(one.diverges_from(&other), diverges, "{one:?} {other:?}");
            assert_eq!(other.diverges_from(&one), diverges);
        }
    }
}
