//! Receipts, with which a member detects that it runs on an old copy of its own data folder.
//!
//! An old copy may know none of the current members. It cannot trust unknown nodes, or a former member could
//! stop every node. So each greeting carries a receipt: a membership's log index with a keyed hash that only
//! the sender's folder can compute. Voters keep the newest receipt and send it back.
//!
//! Invariant: a receipt is issued only after the file `member` stores its index. So only an older copy of that
//! file ever sees a higher index.

use aspen_api::record;

use crate::member_file::MemberRecord;

record! {
    /// Proves to a member that its folder has known a membership.
    #[derive(Copy)]
    pub struct Receipt {
        /// Log index of that membership.
        pub members_at: u64,
        /// Keyed BLAKE3 of the cluster and that index. It can be guessed only with one message for each try.
        pub tag: u64,
    }
}

impl Receipt {
    /// The receipt for the last membership that `record` has noted.
    pub(super) fn of(record: &MemberRecord) -> Self {
        Self::new(record, record.members_at)
    }

    fn new(record: &MemberRecord, members_at: u64) -> Self {
        let key = blake3::derive_key("aspen member receipt 1", &record.secret);
        let text = [record.cluster.to_le_bytes(), members_at.to_le_bytes()].concat();
        let mut tag = [0; 8];
        tag.copy_from_slice(&blake3::keyed_hash(&key, &text).as_bytes()[..8]);
        Self { members_at, tag: u64::from_le_bytes(tag) }
    }

    /// Whether a later state of the same folder has made it.
    pub(super) fn outdates(self, record: &MemberRecord) -> bool {
        self.members_at > record.members_at && self == Self::new(record, self.members_at)
    }
}

#[cfg(test)]
mod tests {
    use aspen_api::MemberId;

    use super::*;
    use crate::testing::entity;

    #[test]
    fn only_a_later_receipt_of_the_same_folder_and_cluster_outdates_a_record() {
        let folder = || MemberRecord { cluster: 7, ..MemberRecord::new(MemberId(1), entity(1)) };
        let old = MemberRecord { members_at: 3, ..folder() };
        let new = MemberRecord { members_at: 9, ..old.clone() };
        assert!(Receipt::of(&new).outdates(&old));
        assert!(!Receipt::of(&new).outdates(&new) && !Receipt::of(&old).outdates(&new));
        assert!(!Receipt { members_at: 9, ..Receipt::of(&old) }.outdates(&old));
        assert!(!Receipt::of(&MemberRecord { members_at: 9, ..folder() }).outdates(&old));
        assert!(!Receipt::of(&new).outdates(&MemberRecord { cluster: 8, ..old }));
    }
}
