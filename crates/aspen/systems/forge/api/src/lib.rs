//! The client API of the forge: repositories, and their issues and patches. `aspen-forge-server` answers the
//! requests.
//!
//! An issue or a patch is a review. Its state is the fold of its signed changes ([`Review::fold`]).
//!
//! Invariants: nothing here performs I/O or reads a clock; a name that exists as a value is valid, and is safe
//! as a part of a key, a path, a URL or an argument of git.

mod change;
mod hidden;
pub mod limits;
mod lookalikes;
mod names;
mod news;
mod repo;
pub mod requests;
mod review;

pub use aspen_api::Role;
pub use change::{Action, Change, ChangeId, Correction, Credential, Line, SignedChange, Strategy};
pub use hidden::{is_hidden_in_code, visible, visible_code};
pub use lookalikes::FoldedRefs;
pub use names::{
    Branch, Holder, InvalidName, Oid, PijulHash, RefName, RepoId, RepoName, TagPattern,
};
pub use news::{NEWS, News, Notice, ReviewAction};
pub use repo::{Repo, RepoSettings, SecretsFor};
pub use review::{Approval, Entry, Merged, Patch, Review, ReviewKind, State, Summary, Version};
