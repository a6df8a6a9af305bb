//! The service: which request means what, and which role it needs.

use std::sync::Arc;

use aspen_api::service::{Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_auth::{Audience, Claims, Token};
use aspen_forge::limits::MAX_ISSUED_TOKEN_SECONDS;
use aspen_forge::requests::{
    ChangeReview, ConfigureRepo, CreateRepo, GetPatchDiff, GetRepo, GetReview, Identity,
    IssueToken, IssuedToken, ListRepos, ListReviews, OpenIssue, OpenPatch, RemoveRepo, WhoAmI,
};
use aspen_forge::{RepoName, Role};

use crate::{Answer, Forge, Person, invalid, random};

pub(crate) struct ForgeService(pub(crate) Arc<Forge>);

/// Names a request in all of its attempts.
fn nonce(caller: &Caller) -> u64 {
    let Some(id) = caller.request_id else { return random() };
    let mut bytes = [0; 8];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&id.client.0).update(&id.counter.to_le_bytes()).finalize_xof().fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

impl Forge {
    /// The caller of a request, who must have a role in a repository.
    pub async fn admit(&self, caller: &Caller, role: Role, repo: &RepoName) -> Answer<Person> {
        let person = self.caller(caller).await?;
        person.ensure(role, repo)?;
        Ok(person)
    }

    async fn issue_token(&self, caller: &Caller, request: IssueToken) -> Answer<IssuedToken> {
        // A node that checks no tokens has let the request pass, whatever its token allows.
        if matches!(self.caller(caller).await?, Person::Holder(_, grant) if !grant.is_admin()) {
            return Err(ApiError::new(
                ErrorCode::Forbidden,
                "only the capability admin creates tokens",
            ));
        }
        if !(1..=MAX_ISSUED_TOKEN_SECONDS).contains(&request.ttl_seconds) {
            return Err(invalid("a token is valid for at least one second and at most ten years"));
        }
        let (issuer, now) = (self.site.mesh.entity_id(), self.site.member.wall_ms() / 1_000);
        let end = now + request.ttl_seconds;
        let claims = Claims::root(issuer, Audience::Bearer {}, request.capabilities, now, end);
        let nonce = Some([random(), random()].map(u64::to_le_bytes).concat().into());
        let token = Claims { nonce, ..claims }
            .named(&request.holder)
            .and_then(|claims| Token::sign_with(claims, &*self.site.sign))
            .map_err(|error| invalid(error.to_string()))?;
        match (self.site.check_token)(Origin::Process, token.record().clone()).await {
            Ok(_) => Ok(IssuedToken { token: token.to_text(), expires_ms: end * 1_000 }),
            Err(error) if error.code == ErrorCode::Unauthorized => {
                let text = "the cluster trusts only the keys of --trusted-root-key; create the token with \
                            \"aspen-cli token create --name NAME\" and one of these keys";
                Err(ApiError::new(ErrorCode::FeatureDisabled, text))
            }
            Err(error) => Err(error),
        }
    }
}

impl Service for ForgeService {
    fn family(&self) -> Family {
        Family { number: family::FORGE, name: "forge", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        review_routes(repo_routes(&self.0), &self.0)
            .on(&self.0, |forge, caller, request: IssueToken| async move {
                forge.issue_token(&caller, request).await
            })
            .on(&self.0, |forge, caller, _: WhoAmI| async move {
                Ok(Identity { holder: forge.caller(&caller).await?.holder().ok().cloned() })
            })
    }
}

fn repo_routes(forge: &Arc<Forge>) -> Routes {
    Routes::default()
        .on(forge, |forge, caller, request: CreateRepo| async move {
            forge.admit(&caller, Role::Admin, &request.name).await?;
            forge.create(&request.name, &request.settings, nonce(&caller)).await
        })
        .on(forge, |forge, caller, request: ConfigureRepo| async move {
            forge.admit(&caller, Role::Admin, &request.name).await?;
            forge.configure(&request.name, &request.settings, nonce(&caller)).await
        })
        .on(forge, |forge, caller, request: RemoveRepo| async move {
            forge.admit(&caller, Role::Admin, &request.name).await?;
            forge.remove(&request.name).await
        })
        .on(forge, |forge, caller, request: GetRepo| async move {
            forge.admit(&caller, Role::Read, &request.name).await?;
            forge.repo(&request.name).await
        })
        .on(forge, |forge, caller, request: ListRepos| async move {
            forge.repos(&forge.caller(&caller).await?, &request).await
        })
}

fn review_routes(routes: Routes, forge: &Arc<Forge>) -> Routes {
    routes
        .on(forge, |forge, caller, request: OpenIssue| async move {
            let person = forge.admit(&caller, Role::Write, &request.repo).await?;
            forge.open_issue(&person, &request, nonce(&caller)).await
        })
        .on(forge, |forge, caller, request: OpenPatch| async move {
            let person = forge.admit(&caller, Role::Write, &request.repo).await?;
            forge.open_patch(&person, &request, nonce(&caller)).await
        })
        .on(forge, |forge, caller, request: ChangeReview| async move {
            let person = forge.admit(&caller, Role::Write, &request.repo).await?;
            forge.change_review(&person, &request, nonce(&caller)).await
        })
        .on(forge, |forge, caller, request: GetReview| async move {
            forge.admit(&caller, Role::Read, &request.repo).await?;
            forge.review(&forge.repo(&request.repo).await?, request.kind, request.number).await
        })
        .on(forge, |forge, caller, request: ListReviews| async move {
            forge.admit(&caller, Role::Read, &request.repo).await?;
            forge.reviews(&forge.repo(&request.repo).await?, &request).await
        })
        .on(forge, |forge, caller, request: GetPatchDiff| async move {
            forge.admit(&caller, Role::Read, &request.repo).await?;
            forge.patch_diff(&request).await
        })
}
