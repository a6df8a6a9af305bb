//! Routes the forge's requests to their handlers.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::family;
use aspen_api::service::{BoxFuture, Caller, Family, Routes, Service, Tier};
use aspen_api::{Role, Scope};
use aspen_forge::requests::{
    ChangeReview, ClearRepo, ConfigureRepo, CreatePijulPassword, CreateRepo, GetPatchDiff,
    GetPatchStatus, GetRepo, GetReview, ListRepos, ListReviews, OpenIssue, OpenPatch, RemoveRepo,
};
use aspen_forge::{Holder, RepoName, SecretsFor};
use net_node::Served;
use net_types::lock;
use prometheus::core::Collector;

use crate::{ApiResult, Forge, mesh, random};

pub(crate) struct ForgeService {
    forge: Arc<Forge>,
    /// Git through the mesh.
    served: Mutex<Option<Served>>,
}

impl ForgeService {
    pub(crate) fn new(forge: Arc<Forge>) -> Self {
        Self { forge, served: Mutex::default() }
    }
}

/// Names a request in all of its attempts.
fn nonce(caller: &Caller) -> u64 {
    let Some(id) = caller.request_id else { return random() };
    let mut bytes = [0; 8];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&id.client.0).update(&id.counter.to_le_bytes()).finalize_xof().fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

impl Service for ForgeService {
    fn family(&self) -> Family {
        Family { number: family::FORGE, name: "forge", tier: Tier::Native }
    }

    fn start(&self) -> BoxFuture<'_, ApiResult<()>> {
        Box::pin(async {
            mesh::serve(&self.forge).map(|served| *lock(&self.served) = Some(served))
        })
    }

    fn stop(&self, _: Duration) -> BoxFuture<'_, ()> {
        let served = lock(&self.served).take();
        Box::pin(async move { drop(served) })
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        vec![self.forge.program.clone().collector()]
    }

    fn routes(self: Arc<Self>) -> Routes {
        review_routes(repo_routes(&self.forge), &self.forge).on(&self.forge, mesh::open)
    }
}

/// The name of a caller who is no administrator of a repository.
async fn writer(forge: &Forge, caller: &Caller, repo: &RepoName) -> ApiResult<Option<Holder>> {
    let person = forge.caller(caller).await?;
    if person.may(Role::Admin, repo) && caller.may(Role::Admin, Scope::Repos, repo.as_str()) {
        return Ok(None);
    }
    person.holder().cloned().map(Some)
}

fn repo_routes(forge: &Arc<Forge>) -> Routes {
    Routes::default()
        .on(forge, |forge, caller, mut request: CreateRepo| async move {
            let writer = writer(&forge, &caller, &request.name).await?;
            // Otherwise a writer could reach trusted workers, and the secrets that are stored for this name.
            if !request.is_pijul && writer.is_some() {
                request.settings.secrets = Some(SecretsFor::None);
            }
            forge
                .create(
                    &request.name,
                    &request.settings,
                    request.is_pijul,
                    (writer, None),
                    nonce(&caller),
                )
                .await
        })
        .on(forge, |forge, caller, request: ConfigureRepo| async move {
            let writer = writer(&forge, &caller, &request.name).await?;
            forge.configure(&request.name, &request.settings, writer, nonce(&caller)).await
        })
        .on(forge, |forge, _, request: RemoveRepo| async move { forge.remove(&request.name).await })
        .on(forge, |forge, caller, request: ClearRepo| async move {
            forge.clear(&request.name, nonce(&caller)).await
        })
        .on(forge, |forge, _, request: GetRepo| async move { forge.details(&request.name).await })
        .on(forge, |forge, caller, request: CreatePijulPassword| async move {
            forge.create_password(&caller, &request.repo).await
        })
        .on(forge, |forge, caller, request: ListRepos| async move {
            forge.repos(&forge.caller(&caller).await?, &request).await
        })
}

fn review_routes(routes: Routes, forge: &Arc<Forge>) -> Routes {
    routes
        .on(forge, |forge, caller, request: OpenIssue| async move {
            let person = forge.caller(&caller).await?;
            forge.open_issue(&person.actor()?, &request, nonce(&caller)).await
        })
        .on(forge, |forge, caller, request: OpenPatch| async move {
            let person = forge.caller(&caller).await?;
            forge.open_patch(&person.actor()?, &request, nonce(&caller)).await
        })
        .on(forge, |forge, caller, request: ChangeReview| async move {
            let person = forge.caller(&caller).await?;
            forge.change_review(&person, &request, nonce(&caller)).await
        })
        .on(forge, |forge, _, request: GetReview| async move {
            forge.review(&forge.repo(&request.repo).await?, request.kind, request.number).await
        })
        .on(forge, |forge, _, request: ListReviews| async move {
            forge.reviews(&forge.repo(&request.repo).await?, &request).await
        })
        .on(
            forge,
            |forge, _, request: GetPatchDiff| async move { forge.patch_diff(&request).await },
        )
        .on(
            forge,
            |forge, _, request: GetPatchStatus| async move { forge.patch_status(&request).await },
        )
}
