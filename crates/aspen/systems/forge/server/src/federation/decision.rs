//! Decides how an import from another cluster updates one ref.
//!
//! Invariants: only the source that gave a ref all its values rewinds or deletes it; a value that the source
//! got from this copy never undoes a local change.

use aspen_forge::Oid;

use crate::rows::SourceRefRow;
use crate::{ApiResult, Git};

/// One ref, here and at the source.
pub(super) struct RefState {
    pub(super) name: String,
    pub(super) local: Option<Oid>,
    pub(super) remote: Option<Oid>,
    /// What earlier imports from this source have recorded.
    pub(super) known: Option<SourceRefRow>,
    /// Whether this source made the last change of the local ref.
    pub(super) is_from_source: bool,
    /// Whether the source got its value from this copy.
    pub(super) is_echo: bool,
}

pub(super) enum Decision {
    /// Change and record nothing.
    Ignore,
    /// Keep the local ref, and record that the source's value needs no further work.
    Keep,
    /// Take the source's value, if a push could do that.
    Follow,
    /// Keep the local ref, and report the reason.
    Conflict(String),
}

impl RefState {
    pub(super) fn has_other_commits(&self) -> bool {
        self.local.is_some()
            && (!self.is_from_source
                || self.known.as_ref().is_some_and(|row| row.has_other_commits))
    }

    pub(super) async fn decide(&self, git: &Git) -> ApiResult<Decision> {
        let conflict = |why: &str| Decision::Conflict(why.to_owned());
        // After a restore, each of two clusters can have its value from the other. Their histories decide then.
        Ok(match (self.local, self.remote) {
            _ if self.is_echo && !self.is_from_source => Decision::Ignore,
            (local, remote) if local == remote => Decision::Keep,
            _ if !self.has_other_commits() && !self.is_echo => Decision::Follow,
            (None, _) => Decision::Follow,
            (Some(_), None) => conflict("it was changed here"),
            _ if self.name.starts_with("refs/tags/") => conflict("the local tag differs"),
            (Some(local), Some(remote)) => match git.merge_bases(local, remote).await?[..] {
                [base] if base == local => Decision::Follow,
                [base] if base == remote => Decision::Keep,
                _ => conflict("the branches have diverged; fetch that commit and merge it"),
            },
        })
    }

    /// The sentence about a change that was left out.
    pub(super) fn describe_conflict(&self, why: &str) -> String {
        match self.remote {
            Some(oid) => format!("{} was not set to {oid}: {why}", self.name),
            None => format!("{} was not deleted: {why}", self.name),
        }
    }
}
