//! The state of an issue or a patch, as the fold of its changes.
//!
//! Changes name their parents, so they form a graph. The fold takes parents before children, and the smaller id
//! first where that leaves a choice (Kahn's algorithm).
//!
//! Invariant: the same changes give the same state, in any order and however often each one is repeated.

use std::collections::{BTreeMap, BTreeSet};

use aspen_api::codec::Wire;
use aspen_api::{numbers, record};

use crate::limits::{MAX_APPROVALS, MAX_COMMENT_BYTES, MAX_REVIEW_CHANGES, MAX_TITLE_BYTES};
use crate::{
    Action, Branch, Change, ChangeId, Credential, Holder, Oid, RepoId, SignedChange, Strategy,
};

numbers! {
    /// Issues and patches share the numbers of their repository.
    pub enum ReviewKind {
        /// A report or a task.
        Issue = 0 as "issue",
        /// A branch that is to be merged.
        Patch = 1 as "patch",
    }

    /// Where a review stands.
    pub enum State {
        /// People work on it.
        Open = 0 as "open",
        /// It ended without a merge.
        Closed = 1 as "closed",
        /// The patch is in its base.
        Merged = 2 as "merged",
    }
}

record! {
    /// How a patch was merged.
    pub struct Merged {
        /// The strategy.
        pub strategy: Strategy,
        /// The commit of the base before the merge.
        pub onto: Oid,
        /// The commit of the base after the merge.
        pub commit: Oid,
    }

    /// A person's approval of the head of a patch.
    pub struct Approval {
        /// Who gave it.
        pub reviewer: Holder,
        /// The token that they used.
        pub credential: Credential,
        /// Whether that token is revoked or expired. The node sets this when it reads an open patch.
        pub is_lapsed: bool,
    }

    /// What a patch has beside an issue.
    pub struct Patch {
        /// The branch that is to get the commits.
        pub base: Branch,
        /// The branch that has them. A push to it revises the open patch.
        pub branch: Branch,
        /// The newest commit.
        pub head: Oid,
        /// Who pushed that commit.
        pub pusher: Holder,
        /// The approvals of that commit.
        pub approvals: Vec<Approval> [MAX_APPROVALS + 2],
        /// How it was merged.
        pub merged: Option<Merged>,
    }

    /// A review without its texts, as lists show it.
    pub struct Summary {
        /// Its number in the repository, from 1.
        pub number: u64,
        /// One line.
        pub title: String [MAX_TITLE_BYTES],
        /// Who opened it.
        pub author: Holder,
        /// Where it stands.
        pub state: State,
        /// When it was opened, in Unix milliseconds.
        pub created_ms: u64,
        /// When it last changed.
        pub updated_ms: u64,
        /// Its comments.
        pub comment_count: u64,
        /// Absent for an issue.
        pub patch: Option<Patch>,
    }

    /// A change after the first one that had an effect.
    pub struct Entry {
        /// Who made it.
        pub author: Holder,
        /// When, in Unix milliseconds.
        pub time_ms: u64,
        /// What it did.
        pub action: Action,
        /// The change.
        pub id: ChangeId,
        /// Who edited or removed its text.
        pub editor: Option<Holder>,
    }

    /// A head and a base that a patch has had.
    pub struct Version {
        /// The head.
        pub head: Oid,
        /// The base.
        pub base: Branch,
        /// The commit of the base when the patch first had both, if that branch existed.
        pub onto: Option<Oid>,
    }

    /// An issue or a patch.
    pub struct Review {
        /// Its state.
        pub summary: Summary,
        /// The text that it was opened with, in Markdown.
        pub text: String [MAX_COMMENT_BYTES],
        /// What happened since, oldest first.
        pub timeline: Vec<Entry> [MAX_REVIEW_CHANGES],
        /// The changes without children: the parents of the next change.
        pub tips: Vec<ChangeId> [MAX_REVIEW_CHANGES],
        /// The change that opened it.
        pub first: ChangeId,
        /// All that reviewers of a patch may have seen, oldest first and each once.
        pub versions: Vec<Version> [MAX_REVIEW_CHANGES],
    }
}

impl Patch {
    /// The people whose approvals have lapsed, or the others.
    pub fn approvers(&self, is_lapsed: bool) -> impl Iterator<Item = &Holder> {
        self.approvals.iter().filter(move |own| own.is_lapsed == is_lapsed).map(|own| &own.reviewer)
    }

    /// Replaces a person's approval. Lapsed approvals must not fill the list, so the oldest one makes space.
    fn approve(&mut self, reviewer: Holder, credential: Credential) {
        self.approvals.retain(|other| other.reviewer.person() != reviewer.person());
        if self.approvals.len() >= MAX_APPROVALS + 2 {
            self.approvals.remove(0);
        }
        self.approvals.push(Approval { reviewer, credential, is_lapsed: false });
    }
}

impl Summary {
    /// Whether it is an issue or a patch.
    pub fn kind(&self) -> ReviewKind {
        if self.patch.is_some() { ReviewKind::Patch } else { ReviewKind::Issue }
    }

    /// Approvals of people who have neither opened the patch nor pushed its head, unless they have lapsed.
    pub fn independent_approvals(&self) -> usize {
        let Some(patch) = &self.patch else { return 0 };
        let own = [self.author.person(), patch.pusher.person()];
        patch.approvers(false).filter(|approver| !own.contains(&approver.person())).count()
    }

    /// Applies a change after the first one. Returns whether it had an effect.
    fn apply(&mut self, change: &Change) -> bool {
        let author = &change.author;
        let is_open = self.state == State::Open;
        match (&change.action, &mut self.patch) {
            (Action::Comment { text, .. }, _) => self.comment_count += u64::from(!text.is_empty()),
            (Action::Close {}, _) if is_open => self.state = State::Closed,
            (Action::Reopen {}, _) if self.state == State::Closed => self.state = State::Open,
            (Action::Revise { head, .. }, Some(patch)) if is_open && *head != patch.head => {
                (patch.head, patch.pusher, patch.approvals) = (*head, author.clone(), Vec::new());
            }
            (Action::Retarget { base, .. }, Some(patch)) if is_open && *base != patch.base => {
                (patch.base, patch.approvals) = (base.clone(), Vec::new());
            }
            (Action::Approve { head, credential }, Some(patch))
                if is_open
                    && *head == patch.head
                    && patch
                        .approvals
                        .iter()
                        .all(|own| (&own.reviewer, &own.credential) != (author, credential)) =>
            {
                patch.approve(author.clone(), credential.clone());
            }
            // The base has the commits, whatever happened to the patch at the same time.
            (&Action::Merge { strategy, head, onto, commit }, Some(patch))
                if patch.merged.is_none() =>
            {
                (patch.head, patch.merged) = (head, Some(Merged { strategy, onto, commit }));
                self.state = State::Merged;
            }
            _ => return false,
        }
        self.updated_ms = self.updated_ms.max(change.time_ms);
        true
    }
}

impl Review {
    /// The state that changes give the review `number` of a repository; `None` if no change opens it.
    ///
    /// Ignores changes with a wrong signature, changes of other reviews, and changes whose parents are missing.
    pub fn fold(repo: RepoId, number: u64, changes: &[SignedChange]) -> Option<Self> {
        // The hashes of their parents bind later changes to the review, also in a copy of the repository.
        let is_own = |change: &Change| {
            change.number == number && (change.repo == repo || !change.parents.is_empty())
        };
        let valid = changes.iter().filter(|signed| is_own(&signed.change) && signed.is_authentic());
        let mut valid: Vec<_> = valid.map(|signed| &signed.change).collect();
        // Of the forms of one change, the last edit stays in the map.
        valid.sort_by_key(|own| own.correction.as_ref().map(|edit| (edit.count, own.to_bytes())));
        let mut changes = BTreeMap::new();
        changes.extend(valid.into_iter().map(|own| (own.id(), own)));
        let (first, mut review) =
            changes.iter().find_map(|(id, own)| Some((*id, Self::open(own)?)))?;
        let mut children: BTreeMap<ChangeId, BTreeSet<ChangeId>> = BTreeMap::new();
        for (id, change) in &changes {
            for parent in &change.parents {
                children.entry(*parent).or_default().insert(*id);
            }
        }
        let mut ready = BTreeSet::from([first]);
        let mut done = BTreeSet::new();
        while let Some(id) = ready.pop_first() {
            if id != first {
                review.apply(changes[&id]);
            }
            done.insert(id);
            let is_ready =
                |child: &&ChangeId| changes[child].parents.iter().all(|id| done.contains(id));
            ready.extend(children.get(&id).into_iter().flatten().filter(is_ready));
        }
        Some(review)
    }

    /// The state after a first change; `None` if it has parents or opens nothing.
    pub fn open(change: &Change) -> Option<Self> {
        let mut versions = Vec::new();
        let (title, text, patch) = match change.action.clone() {
            _ if !change.parents.is_empty() => return None,
            Action::OpenIssue { title, text } => (title, text, None),
            Action::OpenPatch { title, text, base, branch, head, pusher, onto } => {
                versions.push(Version { head, base: base.clone(), onto: Some(onto) });
                let approvals = Vec::new();
                (title, text, Some(Patch { base, branch, head, pusher, approvals, merged: None }))
            }
            _ => return None,
        };
        let summary = Summary {
            number: change.number,
            title,
            author: change.author.clone(),
            state: State::Open,
            created_ms: change.time_ms,
            updated_ms: change.time_ms,
            comment_count: 0,
            patch,
        };
        let first = change.id();
        Some(Self { summary, text, timeline: Vec::new(), tips: vec![first], first, versions })
    }

    /// The head and the base that a patch has now.
    pub fn version(&self) -> Option<&Version> {
        let patch = self.summary.patch.as_ref()?;
        self.versions.iter().find(|known| known.head == patch.head && known.base == patch.base)
    }

    /// Whether a patch has had another base.
    pub fn was_retargeted(&self) -> bool {
        self.timeline.iter().any(|entry| matches!(entry.action, Action::Retarget { .. }))
    }

    /// The comments, also the removed ones. Users name a comment by its position here, from 1.
    pub fn comments(&self) -> impl Iterator<Item = &Entry> {
        self.timeline.iter().filter(|entry| matches!(entry.action, Action::Comment { .. }))
    }

    /// One step of the fold, for a change whose parents are applied. Returns whether it had an effect.
    pub fn apply(&mut self, change: &Change) -> bool {
        self.tips.retain(|tip| !change.parents.contains(tip));
        self.tips.push(change.id());
        if !self.summary.apply(change) {
            return false;
        }
        let onto = match change.action {
            Action::Revise { onto, .. } => Some(onto),
            Action::Retarget { onto, .. } => Some(Some(onto)),
            _ => None,
        };
        if let (Some(onto), Some(patch), None) = (onto, &self.summary.patch, self.version()) {
            self.versions.push(Version { head: patch.head, base: patch.base.clone(), onto });
        }
        let Change { author, time_ms, action, correction, .. } = change.clone();
        let editor = correction.map(|correction| correction.editor);
        self.timeline.push(Entry { author, time_ms, action, id: change.id(), editor });
        true
    }
}
