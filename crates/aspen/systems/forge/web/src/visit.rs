//! An HTTP request for a repository's web page, from a user who may read the repository.
//!
//! Invariant: rights are checked before anything is read, so a refusal does not tell whether a repository
//! exists.

use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode};
use aspen_console_ui::Page;
use aspen_forge::requests::RepoDetails;
use aspen_forge::{Branch, Holder, Repo, RepoName, Role};
use aspen_forge_server::{ApiResult, Forge, OpenRepo, Person};
use axum::response::{IntoResponse, Response};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::limits::{
    MAX_ARTIFACT_DOWNLOADS, MAX_LIVE_LOGS, MAX_PAGE_RENDERERS, MAX_PAGES_AT_ONCE, PAGE_QUEUE_TIME,
};
use crate::url::{Links, Query};

/// What all requests share.
pub(crate) struct Pages {
    pub(crate) forge: Arc<Forge>,
    builders: Arc<Semaphore>,
    renderers: Arc<Semaphore>,
    logs: Arc<Semaphore>,
    artifacts: Arc<Semaphore>,
}

impl Pages {
    pub(crate) fn new(forge: Arc<Forge>) -> Self {
        let permits = |count| Arc::new(Semaphore::new(count));
        Self {
            forge,
            builders: permits(MAX_PAGES_AT_ONCE),
            renderers: permits(MAX_PAGE_RENDERERS),
            logs: permits(MAX_LIVE_LOGS),
            artifacts: permits(MAX_ARTIFACT_DOWNLOADS),
        }
    }

    /// The right to send a log. Others may keep theirs for long, so this does not wait.
    pub(crate) fn log_permit(&self) -> ApiResult<OwnedSemaphorePermit> {
        self.logs.clone().try_acquire_owned().map_err(|_| busy())
    }

    /// The same for an artifact.
    pub(crate) fn artifact_permit(&self) -> ApiResult<OwnedSemaphorePermit> {
        self.artifacts.clone().try_acquire_owned().map_err(|_| busy())
    }

    /// Does work on a thread that may be busy for long.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> ApiResult<T> {
        let permit = permit(&self.renderers).await?;
        let done = net_task::spawn_blocking(move || {
            // The thread has the permit, since it continues if the browser leaves.
            let _permit = permit;
            work()
        });
        done.await
            .map_err(|_| ApiError::new(ErrorCode::InternalError, "the node cannot write this page"))
    }

    /// Writes a page on such a thread.
    pub(crate) async fn render(
        &self,
        write: impl FnOnce() -> Page + Send + 'static,
    ) -> ApiResult<Response> {
        Ok(self.compute(write).await?.into_response())
    }
}

async fn permit(permits: &Arc<Semaphore>) -> ApiResult<OwnedSemaphorePermit> {
    let permit = timeout(PAGE_QUEUE_TIME, permits.clone().acquire_owned()).await;
    permit.ok().and_then(Result::ok).ok_or_else(busy)
}

fn busy() -> ApiError {
    let text = "this node is busy with other pages; try again, or use another member";
    ApiError::new(ErrorCode::AtCapacity, text)
}

pub(crate) fn not_found(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::NotFound, text)
}

/// A request whose sender may read the repository.
pub(crate) struct Visit {
    pub(crate) pages: Arc<Pages>,
    pub(crate) console: aspen_console_ui::Visit,
    pub(crate) repo: Repo,
    pub(crate) is_pijul: bool,
    pub(crate) channels: Vec<Branch>,
    pub(crate) maintainer: Option<Holder>,
    is_maintainer: bool,
    pub(crate) links: Links,
    pub(crate) query: Query,
    /// The node as the browser names it, such as `http://127.0.0.1:7080`.
    origin: String,
    pub(crate) now_ms: u64,
    permit: Option<OwnedSemaphorePermit>,
}

impl Visit {
    /// Checks the rights of a person, and reads the repository.
    pub(crate) async fn admit(
        pages: Arc<Pages>,
        person: &Person,
        team: &str,
        name: &str,
        console: aspen_console_ui::Visit,
        origin: String,
    ) -> ApiResult<Self> {
        let name = format!("{team}/{}", name.strip_suffix(".git").unwrap_or(name));
        let name = name.parse::<RepoName>().map_err(|error| not_found(error.to_string()))?;
        person.ensure(Role::Read, &name)?;
        let RepoDetails { repo, is_pijul, channels, maintainer, .. } =
            pages.forge.details(&name).await?;
        Ok(Self {
            repo,
            is_pijul,
            channels,
            is_maintainer: person.holder().is_ok_and(|own| Some(own) == maintainer.as_ref()),
            maintainer,
            links: Links::of(&name),
            query: Query(console.query.clone()),
            console,
            origin,
            now_ms: pages.forge.site.member.wall().0,
            permit: Some(permit(&pages.builders).await?),
            pages,
        })
    }

    pub(crate) fn may_write(&self) -> bool {
        self.console.person.require(&self.repo.name.needs(Role::Write)).is_ok()
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.console.person.require(&self.repo.name.needs(Role::Admin)).is_ok()
    }

    pub(crate) fn may_configure(&self) -> bool {
        self.is_admin() || self.is_maintainer && self.may_write()
    }

    pub(crate) fn forge(&self) -> &Arc<Forge> {
        &self.pages.forge
    }

    /// Brings the node's cache of the repository up to date. That can take minutes, so other pages get the
    /// permit.
    pub(crate) async fn open(&mut self) -> ApiResult<OpenRepo> {
        self.permit = None;
        let open = self.pages.forge.open(&self.repo.name).await?;
        if open.repo.id != self.repo.id {
            return Err(not_found(format!("{} was just removed", self.repo.name)));
        }
        (self.repo, self.permit) = (open.repo.clone(), Some(permit(&self.pages.builders).await?));
        Ok(open)
    }

    /// See [`Pages::render`].
    pub(crate) async fn render(
        self,
        write: impl FnOnce(&Self) -> Page + Send + 'static,
    ) -> ApiResult<Response> {
        self.pages.clone().render(move || write(&self)).await
    }

    /// The address that git or Pijul clones.
    pub(crate) fn clone_url(&self) -> String {
        self.repo.name.clone_url(&self.origin, self.is_pijul)
    }
}
