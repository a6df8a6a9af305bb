//! Detects ref names that git could confuse with protected refs.
//!
//! Git looks for a short name below `refs/`, `refs/tags/`, `refs/heads/` and `refs/remotes/`, in this order
//! (`gitrevisions`). Clones store refs as files, and the file systems of macOS and Windows treat several
//! spellings as one name. So all names are compared in their folded form.

use std::collections::BTreeSet;

use unicode_normalization::UnicodeNormalization;

use crate::names::matches_pattern;
use crate::repo::is_within;
use crate::{Branch, Oid, RefName, RepoSettings, is_hidden_in_code};

/// The names that clones usually give their remote.
const REMOTES: [&str; 3] = ["origin", "upstream", "aspen"];
/// The names that git keeps for itself in a clone, in small letters. A ref can stand in for them.
const OWN_NAMES: [&str; 10] = [
    "head",
    "fetch_head",
    "orig_head",
    "merge_head",
    "cherry_pick_head",
    "revert_head",
    "rebase_head",
    "bisect_head",
    "auto_merge",
    "merge_autostash",
];
/// Digits of the shortest id that git prints.
const SHORT_ID_DIGITS: usize = 7;

/// A name in small letters and in Unicode's form NFKD, without the invisible characters that HFS+ ignores.
fn fold(name: &str) -> String {
    if name.is_ascii() {
        return name.to_ascii_lowercase();
    }
    let letters = name.nfkd().filter(|c| !is_hidden_in_code(*c)).flat_map(char::to_lowercase);
    // Only their capitals show that `ß` is `ss`, and that `ς` is `σ`.
    letters.flat_map(char::to_uppercase).flat_map(char::to_lowercase).nfkd().collect()
}

/// The folded names of the branches and the protected tags of a repository.
#[derive(Debug, Default)]
pub struct FoldedRefs {
    branches: BTreeSet<String>,
    protected_tags: BTreeSet<String>,
}

impl FoldedRefs {
    /// Adds a ref.
    pub fn add(&mut self, settings: &RepoSettings, name: &RefName) {
        match name.tag() {
            Some(tag) => self.protected_tags.extend(settings.protects(name).then(|| fold(tag))),
            None => self.branches.extend(name.branch().map(|branch| fold(branch.as_str()))),
        }
    }

    /// Whether a branch has this name, in any spelling.
    pub fn has_branch(&self, name: &str) -> bool {
        self.branches.contains(&fold(name))
    }
}

impl RepoSettings {
    /// Whether any branch or tag is protected.
    pub fn has_protection(&self) -> bool {
        !self.protected.is_empty() || !self.protected_tags.is_empty()
    }

    fn names_branch(&self, folded: &str) -> bool {
        self.protected.iter().any(|own| is_within(folded, &fold(own.as_str())))
    }

    /// Whether a branch such as `github/main` hides a protected branch in clones that have such a remote.
    pub fn hides_remote_branch(&self, branch: &Branch) -> bool {
        fold(branch.as_str()).split_once('/').is_some_and(|(_, rest)| self.names_branch(rest))
    }

    /// Whether git could take a ref for a protected one, in a repository with these refs.
    pub fn is_lookalike(&self, name: &RefName, refs: &FoldedRefs) -> bool {
        let branch = name.branch();
        if !self.has_protection() || branch.as_ref().is_some_and(|branch| self.is_protected(branch))
        {
            return false;
        }
        let short = name.tag().or(branch.as_ref().map(Branch::as_str));
        let short = short.unwrap_or(&name.as_str()["refs/".len()..]);
        let small = fold(short);
        let (first, rest) = small.split_once('/').unwrap_or((&small, ""));
        let is_in_remote = name.tag().is_some() || REMOTES.contains(&first);
        // `git clone --branch v1` prefers a branch to the tag.
        let hides_tag = branch.is_some() && refs.protected_tags.contains(&small);
        let respells_tag = name.tag().is_some()
            && !self.protects(name)
            && self
                .protected_tags
                .iter()
                .any(|pattern| matches_pattern(&fold(pattern.as_str()), &small));
        // Git prefers a ref to the start of an id. Protected tags may be dates: administrators make them.
        let hides_commit = (SHORT_ID_DIGITS..=40).contains(&small.len())
            && small.bytes().all(|byte| byte.is_ascii_hexdigit())
            && !self.protects(name);
        // `repo patch checkout` makes such branches.
        let hides_patch = name.tag().is_some() && first == "patch" && rest.parse::<u64>().is_ok();
        // `git ls-remote` matches the ends of names.
        let has_full_name =
            ["/refs/heads/", "/refs/tags/"].iter().any(|start| small.contains(start));
        self.names_branch(&small)
            || is_in_remote && (self.names_branch(rest) || rest == "head")
            || name.tag().is_some() && REMOTES.contains(&small.as_str())
            || OWN_NAMES.contains(&small.as_str())
            || ["refs", "heads", "tags", "remotes"].contains(&first) && !rest.is_empty()
            || small.parse::<Oid>().is_ok()
            || hides_commit
            || hides_patch
            || has_full_name
            || hides_tag
            || respells_tag
    }
}
