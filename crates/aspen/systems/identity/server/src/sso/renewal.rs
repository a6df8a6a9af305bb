//! The leader renews the sessions of single sign-on, and ends those that the provider no longer confirms.
//!
//! Invariants: a new refresh token is stored before anything else can fail; a session that has ended never
//! comes back; a restored copy of the cluster uses no refresh token before its release.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_table::Txn;
use futures_util::{StreamExt, stream};
use net_types::lock;

use super::provider::{Provider, refresh_token};
use super::{ACCOUNTS, SESSIONS, SSO, Session, run_blocking};
use crate::limits::MAX_PROVIDER_CALLS;
use crate::rows::TOKENS;
use crate::service::Identities;

/// Time between two looks at the sessions.
const INTERVAL: Duration = Duration::from_secs(5);
/// The pause after the provider has failed.
const RETRY: Duration = Duration::from_secs(20);

fn ended(why: &str) -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, why)
}

impl Identities {
    pub(crate) async fn renew_sessions(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            // A round is not cut off when the lead moves, since it may hold new refresh tokens.
            if !self.site.member.is_leader() {
                continue;
            }
            let Ok(problem) = self.renew_due().await else { continue };
            let has_failed = problem.is_some();
            *lock(&self.provider_problem) = problem.map(|error| {
                format!(
                    "sessions of single sign-on are not renewed, and will end: {}",
                    error.message
                )
            });
            if has_failed {
                tokio::time::sleep(RETRY).await;
            }
        }
    }

    /// Returns a failure of the provider, if there was one.
    async fn renew_due(&self) -> Result<Option<ApiError>, ApiError> {
        let scan = SESSIONS.scan().consistency(Consistency::Stale);
        let mut rows = scan.all(&self.site.store).await?.complete()?;
        if rows.is_empty() {
            return Ok(None);
        }
        rows.sort_by_key(|row| row.value.begun_ms);
        let newest: BTreeMap<_, _> =
            rows.iter().map(|row| (row.value.name.clone(), row.value.begun_ms)).collect();
        let provider = self.provider().await?.map(Arc::new);
        let now_ms = self.site.member.wall().0;
        if let Some(provider) = &provider {
            let id = provider.id();
            rows.retain(|row| {
                let Session { client, refresh_token, renewed_ms, .. } = &row.value;
                let settings = &provider.settings;
                let wait_ms =
                    if refresh_token.is_some() { settings.renew_ms } else { settings.session_ms };
                // A clock that was ahead must not postpone the renewal.
                *client != id || now_ms.abs_diff(*renewed_ms) >= wait_ms
            });
        }
        let checks: Vec<_> = rows
            .into_iter()
            .map(|row| {
                self.check_session(
                    row.key,
                    newest.get(&row.value.name) == Some(&row.value.begun_ms),
                    provider.clone(),
                )
            })
            .collect();
        let results: Vec<_> =
            stream::iter(checks).buffer_unordered(MAX_PROVIDER_CALLS).collect().await;
        Ok(results
            .into_iter()
            .filter_map(Result::err)
            .find(|error| error.code == ErrorCode::InternalError))
    }

    /// Renews a session, or ends it.
    async fn check_session(
        &self,
        id: String,
        is_newest: bool,
        provider: Option<Arc<Provider>>,
    ) -> Result<(), ApiError> {
        let store = &self.site.store;
        let row = SESSIONS.get(store, &id).await?.filter(|_| self.site.member.is_leader());
        let Some(session) = row.map(|row| row.value) else { return Ok(()) };
        let now_ms = self.site.member.wall().0;
        let mut token = TOKENS.get(store, &id).await?.map(|row| row.value);
        // Nodes would take it a little longer, since they allow for wrong clocks.
        if let Some(expired) = token.take_if(|it| it.expires_ms <= now_ms) {
            self.end_token(&expired).await?;
        }
        let delete = vec![SESSIONS.delete(&id)?];
        if token.is_none() && !is_newest {
            return store.write(delete).await.map(drop);
        }
        let provider = provider.filter(|it| it.id() == session.client);
        let is_overdue = provider
            .as_ref()
            .is_none_or(|it| now_ms.abs_diff(session.renewed_ms) >= it.settings.session_ms);
        let renewed = match provider {
            Some(provider) => self.renew(&id, session, provider).await,
            None => Err(ended("the cluster no longer uses its identity provider")),
        };
        match renewed {
            Err(error)
                if is_overdue
                    || matches!(error.code, ErrorCode::Unauthorized | ErrorCode::Forbidden) =>
            {
                if let Some(token) = &token {
                    self.end_token(token).await?;
                    self.note(
                        SSO,
                        format!("end the session {id:.12} of {}: {}", token.holder, error.message),
                        true,
                    )
                    .await;
                }
                store.write(delete).await.map(drop)
            }
            other => other,
        }
    }

    async fn renew(
        &self,
        id: &String,
        mut session: Session,
        provider: Arc<Provider>,
    ) -> Result<(), ApiError> {
        if self.site.is_quiet().await? {
            return Err(ApiError::new(
                ErrorCode::Conflict,
                "the cluster is restored, and not released",
            ));
        }
        let old = session.refresh_token.clone().ok_or_else(|| ended("it has no refresh token"))?;
        let asked = provider.clone();
        let Some(tokens) = run_blocking(move || asked.refresh(&old)).await? else {
            return self.follow_later_session(id, session).await;
        };
        if let Some(new) =
            refresh_token(&tokens).filter(|new| Some(new) != session.refresh_token.as_ref())
        {
            session.refresh_token = Some(new);
            self.update_session(id, &session).await?;
        }
        let renewed_ms = self.site.member.wall().0;
        let asked = provider.clone();
        let profile = run_blocking(move || asked.profile(&tokens, None, renewed_ms)).await?;
        let adding = self.adding.lock().await;
        // Only a login adds a name, or claims one.
        let account = ACCOUNTS.get(&self.site.store, &session.name).await?;
        if account.and_then(|row| row.value.subject).as_ref() != Some(&profile.subject) {
            return Err(ended("the name no longer belongs to the account"));
        }
        self.follow_groups(&session.name, &profile, &provider.settings).await?;
        drop(adding);
        self.update_session(id, &Session { renewed_ms, is_superseded: false, ..session }).await
    }

    /// Some providers keep one refresh token for each person. The session that has it keeps the others alive.
    async fn follow_later_session(&self, id: &String, session: Session) -> Result<(), ApiError> {
        let all = SESSIONS.scan().all(&self.site.store).await?.complete()?;
        let mut own = all.iter().filter(|row| row.key != *id && row.value.name == session.name);
        if !own.any(|row| !row.value.is_superseded && row.value.refresh_token.is_some()) {
            return Err(ended("the identity provider does not know its refresh token"));
        }
        let renewed_ms = self.site.member.wall().0;
        self.update_session(id, &Session { renewed_ms, is_superseded: true, ..session }).await
    }

    async fn update_session(&self, id: &String, session: &Session) -> Result<(), ApiError> {
        let update = |txn: Txn| async move {
            if txn.get(&SESSIONS, id).await?.is_some() {
                txn.allow_on_full_disk();
                txn.set(&SESSIONS, id, session);
            }
            Ok(())
        };
        self.site.transactor().run(update).await
    }
}
