//! Decides which runs get secrets and trusted worker pools. Every way to start a run uses this check.
//!
//! Invariant: by default, a run is trusted only for a commit that a ref had while the ref was protected. An
//! administrator can change that.

use aspen_api::{ApiError, ErrorCode};
use aspen_forge::SecretsFor;
use aspen_forge_server::ApiResult;

use crate::create::NewRun;
use crate::service::resolve;
use crate::{Pipelines, if_found};

impl NewRun {
    /// Whether the ref was protected when it had the commit, and still is.
    pub(crate) fn is_protected(&self) -> bool {
        self.was_protected && self.patch.is_none() && self.repo.settings.protects(&self.ref_name)
    }
}

impl Pipelines {
    /// Refuses an old commit of a protected ref. It would deploy last, and get secrets that are newer than it.
    pub(crate) async fn ensure_tip(&self, new: &NewRun) -> ApiResult<()> {
        if !new.needs_tip || !new.is_protected() {
            return Ok(());
        }
        let repo = &new.repo.name;
        let name = &new.ref_name;
        let git = self.forge.open(repo).await?.git;
        if if_found(resolve(&git, repo, name.as_str()).await)? == Some((name.clone(), new.commit)) {
            return Ok(());
        }
        let text = format!(
            "{name} is protected and no longer at {:.8}, so only an administrator of the repository can rerun \
             that commit. Run the newest one with: aspen ci run {repo} {name}",
            new.commit
        );
        Err(ApiError::new(ErrorCode::Forbidden, text))
    }

    pub(crate) async fn trusts(&self, new: &NewRun) -> ApiResult<bool> {
        match (new.repo.settings.secrets, new.patch, new.ref_name.branch()) {
            _ if !new.may_run_commands => Ok(false),
            (SecretsFor::None, ..) => Ok(false),
            (SecretsFor::All, ..) => Ok(true),
            (SecretsFor::Approved, Some(patch), Some(base)) => {
                let is_approved =
                    self.forge.is_approved(&new.repo.name, patch, (new.commit, &base));
                match if_found(is_approved.await) {
                    // Git cannot merge such a patch, so no reviewer has seen its diff.
                    Err(error) if error.code == ErrorCode::TooLarge => Ok(false),
                    answer => Ok(answer? == Some(true)),
                }
            }
            (SecretsFor::Protected | SecretsFor::Approved, ..) => Ok(new.is_protected()),
        }
    }
}
