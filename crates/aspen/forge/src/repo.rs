//! A repository and its settings.

use aspen_api::record;

use crate::limits::{MAX_PROTECTED_BRANCHES, MAX_TITLE_BYTES};
use crate::{Branch, RepoId, RepoName};

record! {
    /// What administrators of a repository choose.
    pub struct RepoSettings {
        /// One line for people.
        pub description: String [MAX_TITLE_BYTES],
        /// The branch that a clone checks out, and the base of patches that name none.
        pub default_branch: Branch,
        /// Branches that only a merge changes. `release` also protects `release/1.0` and all others below it.
        pub protected: Vec<Branch> [MAX_PROTECTED_BRANCHES],
        /// Approvals of other people that a merge into a protected branch needs.
        pub required_approvals: u8,
    }

    /// A repository.
    pub struct Repo {
        /// Its name.
        pub name: RepoName,
        /// Its id.
        pub id: RepoId,
        /// Names its refs and objects. It changes when the repository is cleared.
        pub content_id: RepoId,
        /// Its settings.
        pub settings: RepoSettings,
        /// When it was created, in Unix milliseconds.
        pub created_ms: u64,
        /// When a ref last changed.
        pub pushed_ms: Option<u64>,
        /// The size of its packs.
        pub bytes: u64,
        /// Its open issues.
        pub open_issues: u64,
        /// Its open patches.
        pub open_patches: u64,
    }
}

impl RepoSettings {
    /// Whether only a merge changes a branch.
    pub fn is_protected(&self, branch: &Branch) -> bool {
        let rests =
            self.protected.iter().filter_map(|own| branch.as_str().strip_prefix(own.as_str()));
        rests.into_iter().any(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}
