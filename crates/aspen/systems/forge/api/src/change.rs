//! Signed changes of issues and patches.
//!
//! A node signs a change for the holder of a token: Ed25519 (RFC 8032) over `aspen-review-v1` and the encoded
//! change. The id of a change is the BLAKE3 hash of the same bytes. A change names its repository and its
//! review, so it counts nowhere else.
//!
//! An edited change takes the id and the position of the original, so that the store can forget the old text.

use core::fmt;

use aspen_api::codec::Wire;
use aspen_api::codec::{DecodeError, Input};
use aspen_api::{choice, numbers, record};
use aspen_auth::limits::MAX_CHAIN_IDS;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use net_crypto::{SIGNATURE_BYTES, verify};
use net_types::EntityId;

use crate::limits::{
    MAX_CHANGE_PARENTS, MAX_COMMENT_BYTES, MAX_COMMENT_PATH_BYTES, MAX_TITLE_BYTES,
};
use crate::{Branch, Holder, Oid, RepoId};

const DOMAIN: &[u8] = b"aspen-review-v1";

numbers! {
    /// How a patch joins its base.
    pub enum Strategy {
        /// A merge commit with two parents.
        Merge = 0 as "merge",
        /// One new commit with all changes of the patch.
        Squash = 1 as "squash",
        /// The base moves to the head of the patch, which must contain it.
        FastForward = 2 as "fast-forward",
    }
}

choice! {
    /// The effect of a change.
    pub enum Action {
        /// Opens an issue.
        OpenIssue {
            /// One line.
            title: String [MAX_TITLE_BYTES],
            /// Markdown.
            text: String [MAX_COMMENT_BYTES],
        } = 0,
        /// Opens a patch.
        OpenPatch {
            /// One line.
            title: String [MAX_TITLE_BYTES],
            /// Markdown.
            text: String [MAX_COMMENT_BYTES],
            /// The branch that is to get the commits.
            base: Branch,
            /// The branch that has them.
            branch: Branch,
            /// Its newest commit.
            head: Oid,
            /// Who pushed that commit.
            pusher: Holder,
            /// The commit of the base.
            onto: Oid,
        } = 1,
        /// Adds a comment, also to a review that is closed or merged.
        Comment {
            /// Markdown; empty if the comment was removed.
            text: String [MAX_COMMENT_BYTES],
            /// The line of a patch that it is about.
            line: Option<Line>,
        } = 2,
        /// Gives an open patch another head, and ends its approvals. Its author is who pushed that commit.
        Revise {
            /// The new head.
            head: Oid,
            /// The commit of the base, if that branch exists.
            onto: Option<Oid>,
        } = 3,
        /// Approves an open patch. It counts only if the patch has this head.
        Approve {
            /// The commit that was reviewed.
            head: Oid,
            /// The token that gave the reviewer the role.
            credential: Credential,
        } = 4,
        /// Closes an open review.
        Close {} = 5,
        /// Opens a closed review again.
        Reopen {} = 6,
        /// Records that a patch was merged. Nothing reverts that.
        Merge {
            /// How.
            strategy: Strategy,
            /// The head of the patch.
            head: Oid,
            /// The commit of the base before the merge.
            onto: Oid,
            /// The commit of the base after the merge.
            commit: Oid,
        } = 7,
        /// Gives an open patch another base, and ends its approvals.
        Retarget {
            /// The new base.
            base: Branch,
            /// Its commit.
            onto: Oid,
        } = 8,
    }
}

record! {
    /// Enough of a token to tell whether it is still valid. It has no secret.
    #[derive(Default)]
    pub struct Credential {
        /// The ids of the token, of the tokens that it was delegated from, and of its issuer; 32 bytes each.
        pub chain: Bytes [32 * MAX_CHAIN_IDS],
        /// When the first of them expires, in Unix milliseconds.
        pub expires_ms: u64,
        /// The keys behind the caller for whom a member has signed the token.
        pub sponsors: aspen_api::Lineage,
    }

    /// A line of a file in a patch.
    pub struct Line {
        /// The head of the patch that has the line.
        pub commit: Oid,
        /// The file.
        pub path: String [MAX_COMMENT_PATH_BYTES],
        /// The first line is 1.
        pub number: u32,
    }

    /// Says that a change has other texts than at first.
    pub struct Correction {
        /// The id of the original change.
        pub of: ChangeId,
        /// Who edited it last.
        pub editor: Holder,
        /// How often it was edited.
        pub count: u64,
    }

    /// One step in the life of a review.
    pub struct Change {
        /// The repository.
        pub repo: RepoId,
        /// The review.
        pub number: u64,
        /// The newest changes that its author knew. Only the first change has none.
        pub parents: Vec<ChangeId> [MAX_CHANGE_PARENTS],
        /// Who made it.
        pub author: Holder,
        /// When, in Unix milliseconds. It does not decide the order.
        pub time_ms: u64,
        /// The node that checked the author's token, and signed.
        pub signer: EntityId,
        /// Its effect.
        pub action: Action,
        /// Present if it was edited.
        pub correction: Option<Correction>,
    }

    /// A change with the signature of its signer.
    pub struct SignedChange {
        /// The change.
        pub change: Change,
        /// 64 bytes.
        pub signature: Bytes [SIGNATURE_BYTES],
    }
}

/// Names a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangeId(pub [u8; 32]);

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&HEXLOWER.encode(&self.0))
    }
}

impl Wire for ChangeId {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        input.array().map(Self)
    }
}

impl Change {
    /// Its id.
    pub fn id(&self) -> ChangeId {
        match &self.correction {
            Some(correction) => correction.of,
            None => ChangeId(blake3::hash(&self.to_bytes()).into()),
        }
    }

    /// Signs it with a function that has the key of its signer, and takes a domain and a statement.
    pub fn sign(
        self,
        sign: impl FnOnce(&'static [u8], &[u8]) -> [u8; SIGNATURE_BYTES],
    ) -> SignedChange {
        let signature = Bytes::copy_from_slice(&sign(DOMAIN, &self.to_bytes()));
        SignedChange { change: self, signature }
    }
}

impl SignedChange {
    /// Whether its signer has signed it.
    pub fn is_authentic(&self) -> bool {
        <&[u8; SIGNATURE_BYTES]>::try_from(&self.signature[..]).is_ok_and(|signature| {
            verify(&self.change.signer, DOMAIN, &self.change.to_bytes(), signature).is_ok()
        })
    }
}
