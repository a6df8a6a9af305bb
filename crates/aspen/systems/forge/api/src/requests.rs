//! The requests of the forge. The leader answers them. Git itself speaks HTTP, to any member.
//!
//! Roles count also on a node that needs no tokens: a request with a token may do only what the
//! token allows. A request without a token, where the node takes one, may read and administer. Changes of
//! reviews always need a token, since they are signed for its holder (`UNAUTHORIZED`). A missing role is
//! `FORBIDDEN`.

use aspen_api::kv::Consistency;
use aspen_api::{
    Action, Kind, Needs, Over, Role, Scope, SecretText, choice, family, record, request,
};
use aspen_auth::limits::MAX_REPO_NAME_BYTES;
use bytes::Bytes;

use crate::limits::{
    MAX_COMMENT_BYTES, MAX_COMMENT_PATH_BYTES, MAX_DIFF_BYTES, MAX_DIFF_WARNINGS, MAX_FORGE_PAGE,
    MAX_MERGE_OBSTACLES, MAX_NAMED_CONFLICTS, MAX_PIJUL_CHANNELS, MAX_PROTECTED_BRANCHES,
    MAX_REMARK_BYTES, MAX_TITLE_BYTES,
};
use crate::{
    Branch, Holder, Oid, Repo, RepoName, Review, ReviewKind, SecretsFor, State, Strategy, Summary,
    TagPattern,
};

choice! {
    /// What a person does with a review.
    pub enum Step {
        /// Adds a comment.
        Comment {
            /// Markdown.
            text: String [MAX_COMMENT_BYTES],
            /// The line of the patch's head that it is about.
            anchor: Option<FileLine>,
        } = 0,
        /// Closes it.
        Close {} = 1,
        /// Opens it again. A patch gets the commit that its branch has now.
        Reopen {} = 2,
        /// Approves a patch.
        Approve {
            /// The start of the id of the commit that was reviewed. `CONFLICT` if the patch has another head,
            /// if the start also fits an earlier head, or if this is absent and another person has revised the
            /// patch.
            commit: Option<String> [40],
            /// The base that the reviewer saw. `CONFLICT` if the patch has another base, or if this is absent
            /// and its base was changed.
            base: Option<Branch>,
        } = 3,
        /// Merges a patch. `CONFLICT` if [`GetPatchStatus`] names an obstacle.
        Merge {
            /// How.
            strategy: Strategy,
            /// As for an approval.
            commit: Option<String> [40],
            /// The message of the new commit; absent takes title and text of the patch.
            message: Option<String> [MAX_COMMENT_BYTES],
            /// Whether the branch of the patch is deleted, unless it is protected or the default branch.
            should_delete_branch: bool,
            /// The base that the person saw. `CONFLICT` if the patch has another base.
            base: Option<Branch>,
        } = 4,
        /// Changes a review. Absent fields stay. Only its author and administrators may do that.
        Amend {
            /// One line.
            title: Option<String> [MAX_TITLE_BYTES],
            /// Markdown.
            text: Option<String> [MAX_COMMENT_BYTES],
            /// The base of an open patch. Another base ends the approvals.
            base: Option<Branch>,
        } = 5,
        /// Replaces the text of a comment. Only its author and administrators may do that.
        EditComment {
            /// The position of the comment among the comments of the review, from 1.
            comment: u64,
            /// Markdown; absent removes the comment.
            text: Option<String> [MAX_COMMENT_BYTES],
        } = 6,
    }
}

record! {
    /// A line of a file.
    pub struct FileLine {
        /// The file.
        pub path: String [MAX_COMMENT_PATH_BYTES],
        /// The first line is 1.
        pub line: u32,
        /// The commit whose lines were counted. `CONFLICT` if the patch has another head.
        pub commit: Option<Oid>,
    }

    /// Changes of the settings of a repository; see [`RepoSettings`](crate::RepoSettings). Absent ones stay.
    #[derive(Default)]
    pub struct NewSettings {
        /// The description.
        pub description: Option<String> [MAX_TITLE_BYTES],
        /// The default branch.
        pub default_branch: Option<Branch>,
        /// Branches that are protected from now on.
        pub protect: Vec<Branch> [MAX_PROTECTED_BRANCHES],
        /// Branches that are no longer protected.
        pub unprotect: Vec<Branch> [MAX_PROTECTED_BRANCHES],
        /// Approvals that a merge into a protected branch needs.
        pub required_approvals: Option<u8>,
        /// Tags that are protected from now on.
        pub protect_tags: Vec<TagPattern> [MAX_PROTECTED_BRANCHES],
        /// Patterns of tags that are no longer protected.
        pub unprotect_tags: Vec<TagPattern> [MAX_PROTECTED_BRANCHES],
        /// Whether a merge into a protected branch needs a successful run.
        pub requires_run: Option<bool>,
        /// The runs that get secrets.
        pub secrets: Option<SecretsFor>,
    }

    /// The answer to [`GetRepo`].
    pub struct RepoDetails {
        /// The repository.
        pub repo: Repo,
        /// Whether it is for Pijul, and not for git.
        pub is_pijul: bool = false,
        /// Its Pijul channels, by name.
        pub channels: Vec<Branch> [MAX_PIJUL_CHANNELS] = Vec::<Branch>::new(),
        /// Its creator, who may change its settings and create its protected refs with only the role `write`.
        /// That ends when an administrator sets more than the description, so such a repository has no secrets.
        pub maintainer: Option<Holder> = None::<Holder>,
        /// The cluster that alone changes it, if it is a mirror.
        pub mirror_of: Option<String> [crate::limits::MAX_SOURCE_NAME_BYTES] = None::<String>,
    }

    /// The answer to [`CreatePijulPassword`].
    pub struct PijulPassword {
        /// `USER:PASSWORD`, as a URL has them.
        pub credentials: SecretText,
    }

    /// A page of repositories.
    pub struct RepoList {
        /// The repositories, by name.
        pub repos: Vec<Repo> [MAX_FORGE_PAGE],
        /// Where the next page starts; absent on the last page.
        pub after: Option<RepoName>,
    }

    /// A page of reviews.
    pub struct ReviewList {
        /// The reviews, newest first.
        pub reviews: Vec<Summary> [MAX_FORGE_PAGE],
        /// Where the next page starts; absent on the last page.
        pub before: Option<u64>,
    }

    /// A line for people. It may have text from the repository.
    pub struct Remark {
        /// The line.
        pub text: String [MAX_REMARK_BYTES],
    }

    /// The answer to [`GetPatchDiff`].
    pub struct PatchDiff {
        /// The commit of the patch.
        pub head: Oid,
        /// The branch that it is compared with.
        pub base: Branch,
        /// What `git diff` prints. It also has the lines of binary files that are mostly text.
        pub diff: Bytes [MAX_DIFF_BYTES],
        /// Whether the diff was cut at 4 MiB.
        pub is_truncated: bool,
        /// Files that conflict. The diff has git's markers in them.
        pub conflicts: Vec<Remark> [MAX_NAMED_CONFLICTS],
        /// Files whose new content the diff does not show, each with the reason.
        pub warnings: Vec<Remark> [MAX_DIFF_WARNINGS],
    }

    /// The answer to [`GetPatchStatus`].
    pub struct PatchStatus {
        /// The commit of the patch that was judged.
        pub head: Oid,
        /// Why a merge would be refused now, each with what to do. Empty if the patch is ready.
        pub obstacles: Vec<Remark> [MAX_MERGE_OBSTACLES],
        /// Files that conflict with the base.
        pub conflicts: Vec<Remark> [MAX_NAMED_CONFLICTS],
    }

    /// The answer to [`OpenGit`].
    pub struct GitOpened {
        /// Time in which the call must begin, in milliseconds.
        pub ttl_ms: u64,
    }
}

impl From<String> for Remark {
    /// Cuts a long text.
    fn from(mut text: String) -> Self {
        text.truncate(text.floor_char_boundary(MAX_REMARK_BYTES));
        Self { text }
    }
}

/// The service of the mesh that carries git's protocol; see [`OpenGit`].
pub const GIT_SERVICE: &str = "aspen.git";
/// Its duplex method. Messages are bytes: first the encoded [`OpenGit`], and an empty one at the end of the
/// input.
pub const GIT_METHOD: &str = "connect";

const READ: Kind = Kind::Read(Consistency::Linearizable);

request! {
    /// Creates an empty repository. Needs the role `write` for its name, and `admin` to give its runs secrets.
    /// `CONFLICT` if it exists.
    pub struct CreateRepo {
        /// Its name.
        pub name: RepoName,
        /// What differs from the defaults: the branch `main`, which is not protected.
        pub settings: NewSettings,
        /// Whether it is for Pijul. Its only setting is then the description.
        pub is_pijul: bool = false,
    }
    number: family::FORGE, 0;
    reply: Repo;
    kind: |_| Kind::Write;
    needs: |request| match request.settings.secrets {
        None | Some(SecretsFor::None) => request.name.needs(Role::Write),
        Some(_) => request.name.needs(Role::Admin),
    };

    /// Changes settings. Needs the role `admin`, except for the [maintainer](RepoDetails::maintainer).
    pub struct ConfigureRepo {
        /// The repository.
        pub name: RepoName,
        /// The changes.
        pub settings: NewSettings,
    }
    number: family::FORGE, 1;
    reply: Repo;
    kind: |_| Kind::Write;
    needs: |request| request.name.needs(request.settings.secrets.map_or(Role::Write, |_| Role::Admin));
    audit: |it| format!("change the settings of the repository {}", it.name);

    /// Removes a repository with its reviews and pipelines, and returns it. Needs the role `admin`.
    pub struct RemoveRepo {
        /// The repository.
        pub name: RepoName,
    }
    number: family::FORGE, 2;
    reply: Repo;
    kind: |_| Kind::Write;
    needs: |request| request.name.needs(Role::Admin);
    audit: |it| format!("remove the repository {}", it.name);

    /// Reads one repository.
    pub struct GetRepo {
        /// The repository.
        pub name: RepoName,
    }
    number: family::FORGE, 3;
    reply: RepoDetails;
    kind: |_| READ;
    needs: |request| request.name.needs(Role::Read);

    /// Lists the repositories that the caller may read.
    pub struct ListRepos {
        /// The start of their names.
        pub prefix: String [MAX_REPO_NAME_BYTES],
        /// Where the page before ended.
        pub after: Option<RepoName>,
    }
    number: family::FORGE, 4;
    reply: RepoList;
    kind: |_| READ;
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::Repos));
    next: |list, page| page.after.clone().map(|after| Self { after: Some(after), ..list.clone() });

    /// Opens an issue. Needs the role `write`.
    pub struct OpenIssue {
        /// The repository.
        pub repo: RepoName,
        /// One line.
        pub title: String [MAX_TITLE_BYTES],
        /// Markdown.
        pub text: String [MAX_COMMENT_BYTES],
    }
    number: family::FORGE, 5;
    reply: Summary;
    kind: |_| Kind::Write;
    needs: |request| request.repo.needs(Role::Write);

    /// Opens a patch for a branch that was pushed. Needs the role `write`. `CONFLICT` if the branch has an open
    /// patch.
    pub struct OpenPatch {
        /// The repository.
        pub repo: RepoName,
        /// One line.
        pub title: String [MAX_TITLE_BYTES],
        /// Markdown.
        pub text: String [MAX_COMMENT_BYTES],
        /// The branch with the commits.
        pub branch: Branch,
        /// The branch that is to get them; absent is the default branch.
        pub base: Option<Branch>,
    }
    number: family::FORGE, 6;
    reply: Summary;
    kind: |_| Kind::Write;
    needs: |request| request.repo.needs(Role::Write);

    /// Changes a review. Needs the role `write`. A step that is done already changes nothing, and succeeds.
    pub struct ChangeReview {
        /// The repository.
        pub repo: RepoName,
        /// `NOT_FOUND` if the review is of the other kind.
        pub kind: ReviewKind,
        /// The review.
        pub number: u64,
        /// What to do.
        pub step: Step,
    }
    number: family::FORGE, 7;
    reply: Summary;
    kind: |_| Kind::Write;
    needs: |request| request.repo.needs(Role::Write);

    /// Reads a review with its timeline.
    pub struct GetReview {
        /// The repository.
        pub repo: RepoName,
        /// `NOT_FOUND` if the review is of the other kind.
        pub kind: ReviewKind,
        /// The review.
        pub number: u64,
    }
    number: family::FORGE, 8;
    reply: Review;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);

    /// Lists issues or patches.
    pub struct ListReviews {
        /// The repository.
        pub repo: RepoName,
        /// Issues or patches.
        pub kind: ReviewKind,
        /// Their state; absent lists all.
        pub state: Option<State>,
        /// Only smaller numbers.
        pub before: Option<u64>,
        /// Reviews of the page, 1 to 500.
        pub limit: u32,
    }
    number: family::FORGE, 9;
    reply: ReviewList;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);
    next: |list, page| page.before.map(|before| Self { before: Some(before), ..list.clone() });

    /// Reads what a merge of a patch would change in its base now, or what its merge has changed.
    pub struct GetPatchDiff {
        /// The repository.
        pub repo: RepoName,
        /// The patch.
        pub number: u64,
    }
    number: family::FORGE, 10;
    reply: PatchDiff;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);

    /// Asks a member to let the caller's node fetch or push through the mesh, by a call of [`GIT_SERVICE`].
    pub struct OpenGit {
        /// The repository.
        pub repo: RepoName,
        /// Whether git pushes, which needs a token with the role `write`.
        pub is_push: bool,
    }
    number: family::FORGE, 13;
    reply: GitOpened;
    kind: |_| Kind::Node;
    needs: |open| open.repo.needs(if open.is_push { Role::Write } else { Role::Read });

    /// Removes all refs and objects of a repository, and keeps its settings and reviews. It needs no pack, so
    /// it also works after packs were lost. Needs the role `admin`.
    pub struct ClearRepo {
        /// The repository.
        pub name: RepoName,
    }
    number: family::FORGE, 14;
    reply: Repo;
    kind: |_| Kind::Write;
    needs: |request| request.name.needs(Role::Admin);
    audit: |it| format!("clear the repository {}", it.name);

    /// Tells whether a patch can be merged. `CONFLICT` unless it is open.
    pub struct GetPatchStatus {
        /// The repository.
        pub repo: RepoName,
        /// The patch.
        pub number: u64,
    }
    number: family::FORGE, 17;
    reply: PatchStatus;
    kind: |_| READ;
    needs: |request| request.repo.needs(Role::Read);

    /// Creates a short password that stands for the caller's token in the address of a Pijul repository. A
    /// token always gets the same password.
    pub struct CreatePijulPassword {
        /// The repository.
        pub repo: RepoName,
    }
    number: family::FORGE, 18;
    reply: PijulPassword;
    kind: |_| Kind::Write;
    needs: |request| request.repo.needs(Role::Read);
}
