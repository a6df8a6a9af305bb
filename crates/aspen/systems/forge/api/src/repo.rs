//! A repository and its settings.

use aspen_api::{numbers, record};

use crate::limits::{MAX_PROTECTED_BRANCHES, MAX_TITLE_BYTES};
use crate::{Branch, RefName, RepoId, RepoName, TagPattern};

numbers! {
    /// The runs that get the secrets of a repository, and may use trusted pools.
    pub enum SecretsFor {
        /// Runs of protected branches and protected tags.
        Protected = 0 as "protected",
        /// Also runs of patches that have the approvals for a merge into a protected branch.
        Approved = 1 as "approved",
        /// All runs. Everyone who may start a run can read the secrets.
        All = 2 as "all",
        /// No run. A repository begins so unless its creator is an administrator of it.
        None = 3 as "none",
    }
}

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
        /// Tags that only an administrator creates. They cannot be moved or deleted.
        pub protected_tags: Vec<TagPattern> [MAX_PROTECTED_BRANCHES],
        /// Whether a merge into a protected branch needs a successful run of the patch's head.
        pub requires_run: bool,
        /// The runs that get secrets.
        pub secrets: SecretsFor,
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
        /// The size of its packs, or of its Pijul changes.
        pub bytes: u64,
        /// Its open issues.
        pub open_issues: u64,
        /// Its open patches.
        pub open_patches: u64,
    }
}

impl Default for RepoSettings {
    fn default() -> Self {
        Self {
            description: String::new(),
            default_branch: "main".parse().expect("a valid name"),
            protected: Vec::new(),
            required_approvals: 0,
            protected_tags: Vec::new(),
            requires_run: false,
            secrets: SecretsFor::Protected,
        }
    }
}

/// Whether a name is another name, or lies below it.
pub(crate) fn is_within(name: &str, folder: &str) -> bool {
    name.strip_prefix(folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl RepoSettings {
    /// Whether only a merge changes a branch.
    pub fn is_protected(&self, branch: &Branch) -> bool {
        self.protected.iter().any(|own| is_within(branch.as_str(), own.as_str()))
    }

    /// Whether a ref is a protected branch or a protected tag.
    pub fn protects(&self, name: &RefName) -> bool {
        match name.tag() {
            Some(tag) => self.protected_tags.iter().any(|pattern| pattern.matches(tag)),
            None => name.branch().is_some_and(|branch| self.is_protected(&branch)),
        }
    }

    /// Whether a merge into a branch needs a successful run.
    pub fn requires_run_for(&self, base: &Branch) -> bool {
        self.requires_run && self.is_protected(base)
    }
}
