//! The repository events that hooks receive.
//!
//! The transaction that changes a repository also writes the row `forge:news/TEAM/NAME`. Hooks read these
//! writes in the history of the store, so they miss none when the leader changes. The row itself expires.

use aspen_api::kv::Lifetime;
use aspen_api::{choice, numbers, record};
use aspen_table::{Table, Txn};

use crate::limits::{MAX_NOTICE_TEXT_BYTES, MAX_NOTICES, MAX_TITLE_BYTES};
use crate::{Holder, Oid, RefName, RepoName, Summary};

/// The latest news of each repository.
pub const NEWS: Table<RepoName, News> = Table::new("repo_news", "forge:news/{}");
/// The life of the row. Only its history is read.
const ROW_MS: u64 = 60_000;

numbers! {
    /// What a person did with an issue or a patch.
    pub enum ReviewAction {
        /// Opened it, or opened it again.
        Opened = 0 as "opened",
        /// Gave the patch another head or base.
        Updated = 1 as "updated",
        /// Approved the patch.
        Approved = 2 as "approved",
        /// Merged the patch.
        Merged = 3 as "merged",
        /// Closed it.
        Closed = 4 as "closed",
        /// Added a comment.
        Commented = 5 as "commented",
    }
}

choice! {
    /// Something that happened in a repository.
    pub enum Notice {
        /// A push or a merge changed a ref.
        Pushed {
            /// Who.
            actor: Holder,
            /// The ref.
            ref_name: RefName,
            /// Its old object; absent for a new ref.
            before: Option<Oid>,
            /// Its new object; absent if it was deleted.
            after: Option<Oid>,
        } = 0,
        /// An issue or a patch changed.
        Reviewed {
            /// Who.
            actor: Holder,
            /// How.
            deed: ReviewAction,
            /// Its state afterwards.
            review: Summary,
            /// The text of a comment, unless it is long.
            text: Option<String> [MAX_NOTICE_TEXT_BYTES],
        } = 1,
        /// A run of the pipeline ended.
        RunFinished {
            /// Who started it.
            actor: Holder,
            /// The run.
            number: u64,
            /// The name of its status, such as `success`.
            status: String [MAX_TITLE_BYTES],
            /// The branch or the tag; for a patch, its base.
            ref_name: RefName,
            /// The commit.
            commit: Oid,
            /// The patch that it tested.
            patch: Option<u64>,
        } = 2,
    }
}

record! {
    /// The notices of one transaction.
    pub struct News {
        /// The repository.
        pub repo: RepoName,
        /// What happened, in order.
        pub notices: Vec<Notice> [MAX_NOTICES],
    }
}

impl News {
    /// Tells hooks once the transaction commits.
    pub fn write(&self, txn: &Txn) {
        txn.set_with_lifetime(&NEWS, &self.repo, self, Lifetime::Ttl { ttl_ms: ROW_MS });
    }
}
