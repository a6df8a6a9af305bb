//! Single sign-on: its rows, its settings and its logins. [`aspen_identity::sso`] has the invariants.

mod accounts;
mod profile;
mod provider;
mod renewal;

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::limits::MAX_TOKEN_CAPABILITIES;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, SecretText, invalid, record};
use aspen_auth::Capability;
use aspen_auth::limits::MAX_HOLDER_NAME_BYTES;
use aspen_auth::rights::role_names;
use aspen_identity::limits::MAX_GROUP_ROLES;
use aspen_identity::sso::{
    BeginSignOn, Challenge, FinishSignOn, GetSso, GroupRole, SetSso, SignOn, SsoSettings, SsoStatus,
};
use aspen_part::TokenPolicy;
use aspen_table::{Column, Only, Table};

use self::profile::Profile;
use self::provider::{Answer, Provider};
use crate::limits::{
    MAX_CONSOLE_SESSION, MAX_ISSUED_TOKEN_SECONDS, MAX_SESSIONS_PER_PERSON, SSO_AUDIT_LIFE,
};
use crate::people::no_logins;
use crate::service::Identities;
use crate::tokens::Terms;

/// Who has issued the token of a session, and who changes roles for it. No person can have this name.
pub(crate) const SSO: &str = "(single sign-on)";

/// The identity provider.
pub(crate) const PROVIDER: Table<Only, Provider> = Table::new("sso_provider", "_sys:access/sso");

/// The names that belong to accounts of the provider.
pub(crate) const ACCOUNTS: Table<String, Account> =
    Table::<String, Account>::new("sso_accounts", "_sys:access/account/{}").key_columns(1).columns(
        &[
            Column::text("name", |name, _| name.clone()),
            Column::optional_text("subject", |_, row| row.subject.clone()),
            Column::optional_text("role", |_, row| role_names(&row.roles)),
        ],
    );

/// The sessions, by the ids of their tokens.
pub(crate) const SESSIONS: Table<String, Session> =
    Table::<String, Session>::new("sso_sessions", "_sys:access/session/{}").key_columns(1).columns(
        &[
            Column::text("id", |id, _| id.clone()),
            Column::text("name", |_, row| row.name.clone()),
            Column::date("renewed_ms", |_, row| Some(row.renewed_ms)),
            Column::flag("is_renewable", |_, row| row.refresh_token.is_some()),
        ],
    );

record! {
    /// Links a name to an account of the provider.
    #[derive(Default)]
    pub struct Account {
        /// The issuer and the claim `sub`; absent until the first login after `aspen sso link`.
        pub subject: Option<String> [8_192],
        /// The roles that the name has because of its groups.
        pub roles: Vec<Capability> [MAX_TOKEN_CAPABILITIES],
        /// The rules that have given these roles.
        pub groups: Vec<GroupRole> [MAX_GROUP_ROLES],
    }

    /// What keeps a token of single sign-on alive. A person's newest row outlasts its token, so that the roles
    /// behind their access keys still follow the groups.
    pub struct Session {
        /// The person.
        pub name: String [MAX_HOLDER_NAME_BYTES],
        /// The hash of the issuer and the client id. No other provider gets the refresh token.
        pub client: String [64],
        /// Absent if the provider has given none.
        pub refresh_token: Option<SecretText>,
        /// Whether the provider has dropped the refresh token for that of a later login.
        pub is_superseded: bool,
        /// When the person has logged in, in Unix milliseconds.
        pub begun_ms: u64,
        /// When the provider has last confirmed the person, in Unix milliseconds.
        pub renewed_ms: u64,
    }
}

/// The roles that the settings name.
fn check(settings: &SsoSettings) -> Result<Vec<Capability>, ApiError> {
    let SsoSettings { renew_ms, session_ms, max_session_ms, .. } = *settings;
    if ![1_000, renew_ms, session_ms, max_session_ms, MAX_ISSUED_TOKEN_SECONDS * 1_000].is_sorted()
    {
        return Err(invalid(
            "the times must rise in this order: 1s, --renew-every, --session, --max-session, five years",
        ));
    }
    if settings.client_id.is_empty() || settings.roles.is_empty() {
        return Err(invalid(
            "single sign-on needs --client-id, and at least one --role GROUP=ROLE",
        ));
    }
    let role =
        |name: &str| Capability::role(name).ok_or_else(|| invalid(format!("{name:?} is no role")));
    settings.roles.iter().map(|rule| role(&rule.role)).collect()
}

/// Runs work that waits for the provider on a thread of its own.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let done = net_task::spawn_blocking(work).await;
    done.map_err(|_| ApiError::new(ErrorCode::ServiceUnavailable, "the node is stopping"))?
}

impl Identities {
    pub(crate) async fn provider(&self) -> Result<Option<Provider>, ApiError> {
        Ok(PROVIDER.get(&self.site.store, &Only).await?.map(|row| row.value))
    }

    /// Adds a line about the past to the audit.
    pub(crate) async fn note(&self, by: &str, what: String, is_done: bool) {
        let line = (by.to_owned(), what, is_done);
        if let Err(error) = self.site.member.audit(vec![line.clone()], SSO_AUDIT_LIFE).await {
            tracing::warn!(?line, %error, "cannot write this line of the audit");
        }
    }

    /// Asks the provider for a caller that is not authenticated yet.
    async fn ask_provider<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&Provider) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<(T, Provider), ApiError> {
        let busy =
            |_| ApiError::new(ErrorCode::RateLimited, "too many people are logging in; try again");
        let permit = self.provider_calls.clone().try_acquire_owned().map_err(busy)?;
        let provider = self.provider().await?.ok_or_else(|| {
            let text = "this cluster has no single sign-on. Ask an administrator for an invitation";
            ApiError::new(ErrorCode::FeatureDisabled, text)
        })?;
        run_blocking(move || {
            let _permit = permit;
            Ok((ask(&provider)?, provider))
        })
        .await
    }

    pub(crate) async fn get_sso(
        self: Arc<Self>,
        _: Caller,
        request: GetSso,
    ) -> Result<SsoStatus, ApiError> {
        let row = PROVIDER.get_with(&self.site.store, &Only, request.consistency).await?;
        Ok(SsoStatus { settings: row.map(|row| row.value.settings) })
    }

    pub(crate) async fn set_sso(
        self: Arc<Self>,
        _: Caller,
        SetSso { settings, client_secret }: SetSso,
    ) -> Result<Done, ApiError> {
        let Some(settings) = settings else {
            return self.site.store.write(vec![PROVIDER.delete(&Only)?]).await.map(|_| Done {});
        };
        if self.site.ports.tokens != TokenPolicy::Required {
            return Err(no_logins());
        }
        self.ensure_roles_exist(&check(&settings)?).await?;
        let found = run_blocking(move || Provider::discover(settings)).await;
        let mut provider = found.map_err(|error| invalid(error.message))?;
        let old = self.provider().await?.filter(|old| old.id() == provider.id());
        provider.secret =
            client_secret.or_else(|| old?.secret).filter(|it| !it.expose().is_empty());
        self.site.store.write(vec![PROVIDER.set(&Only, &provider)?]).await?;
        self.follow_rules(&provider.settings).await.map(|()| Done {})
    }

    pub(crate) async fn begin_sign_on(
        self: Arc<Self>,
        _: Caller,
        request: BeginSignOn,
    ) -> Result<Challenge, ApiError> {
        let begin = |provider: &Provider| match request.redirect_uri {
            Some(uri) => provider.code_challenge(uri),
            None => provider.device_challenge(),
        };
        Ok(self.ask_provider(begin).await?.0)
    }

    pub(crate) async fn finish_sign_on(
        self: Arc<Self>,
        _: Caller,
        FinishSignOn { proof, address }: FinishSignOn,
    ) -> Result<SignOn, ApiError> {
        let now_ms = self.site.member.wall().0;
        let (answer, provider) = self.ask_provider(move |it| it.redeem(proof, now_ms)).await?;
        let (profile, refresh_token) = match answer {
            Answer::Pending { slower_ms } => return Ok(SignOn::Pending { slower_ms }),
            Answer::Person(profile, refresh_token) => (profile, refresh_token),
        };
        let begun = self.begin_session(&provider, &profile, refresh_token, &address).await;
        if let Err(error) = &begun {
            self.note(
                SSO,
                format!("log in the account {}: {}", profile.subject, error.message),
                false,
            )
            .await;
        }
        begun
    }

    async fn begin_session(
        &self,
        provider: &Provider,
        profile: &Profile,
        refresh_token: Option<SecretText>,
        address: &str,
    ) -> Result<SignOn, ApiError> {
        let settings = &provider.settings;
        let _adding = self.adding.lock().await;
        let name = self.name_of(profile, settings).await?;
        let owner = self.follow_groups(&name, profile, settings).await?;
        let mut own = self.tokens().await?;
        own.retain(|token| token.holder == name && token.issued_by == SSO);
        for oldest in own.iter().rev().skip(MAX_SESSIONS_PER_PERSON - 1) {
            self.end_token(oldest).await?;
        }
        let is_renewable = refresh_token.is_some();
        let mut seconds =
            if is_renewable { settings.max_session_ms } else { settings.session_ms } / 1_000;
        if address.is_empty() {
            seconds = seconds.min(MAX_CONSOLE_SESSION.as_secs());
        }
        let renewed_ms = self.site.member.wall().0;
        let session = Session {
            name,
            client: provider.id(),
            refresh_token,
            is_superseded: false,
            begun_ms: renewed_ms,
            renewed_ms,
        };
        let terms = Terms::Session(address, &session);
        let issued = self.issue(&Caller::process(), (&owner, false), terms, seconds).await?;
        self.note(
            &owner.name,
            format!("begin the session {:.12} by single sign-on", issued.listed.id),
            true,
        )
        .await;
        Ok(SignOn::Done { login: issued.login.ok_or_else(no_logins)?, is_renewable })
    }
}
