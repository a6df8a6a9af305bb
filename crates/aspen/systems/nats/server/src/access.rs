//! What the token of a connection allows.
//!
//! A right is a prefix of subjects. As for channels, its case does not matter. A slash counts as a dot, since
//! the channel `heat/roof` has the subject `heat.roof`.

use std::time::Duration;

use aspen_api::service::Origin;
use aspen_api::{ApiError, ErrorCode, Needs, Scope};
use aspen_auth::Verified;
use aspen_listener::Credentials;
use aspen_part::{Site, TokenPolicy};
use bytes::Bytes;

use crate::index::id_of;
use crate::protocol::literal_prefix;

pub(crate) const ORIGIN: Origin = Origin::Listener("nats");
/// Time between two checks of the token of an application's user, whose grants change without notice.
const GRANT_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Each service of the clients' framework `micro` answers questions about itself below this prefix.
const SERVICE_DISCOVERY: &str = "$SRV.";

/// The rights of a client. Without a token, they cover everything.
#[derive(Default)]
pub(crate) struct Access {
    token: Option<(Bytes, Verified)>,
    /// `None` for all subjects.
    prefixes: Option<Vec<(Scope, Box<[u8]>)>>,
    /// Stands for the token's holder, who owns the client's inboxes.
    pub(crate) owner: u64,
}

fn folded(byte: u8) -> u8 {
    if byte == b'/' { b'.' } else { byte.to_ascii_lowercase() }
}

impl Access {
    /// The rights of a client that shows a text as its token, or none.
    pub(crate) async fn of(
        site: &Site,
        policy: TokenPolicy,
        shown: Option<&str>,
    ) -> Result<Self, ApiError> {
        match (policy, shown) {
            (TokenPolicy::Ignored, _) | (TokenPolicy::Optional, None) => Ok(Self::default()),
            (TokenPolicy::Required, None) => {
                Err(ApiError::new(ErrorCode::Unauthorized, "the client shows no token"))
            }
            (TokenPolicy::Optional | TokenPolicy::Required, Some(text)) => {
                let record = text.parse::<Credentials>()?.token().cloned().unwrap_or_default();
                Self::verify(site, record).await
            }
        }
    }

    pub(crate) async fn verify(site: &Site, record: Bytes) -> Result<Self, ApiError> {
        let token = (site.check_token)(ORIGIN, record.clone()).await?;
        let prefixes = token.grant.named_rights().map(|rights| {
            rights.iter().map(|it| (it.scope, it.prefix.bytes().map(folded).collect())).collect()
        });
        Ok(Self { owner: id_of(&token.holder), prefixes, token: Some((record, token)) })
    }

    pub(crate) fn record(&self) -> Option<&Bytes> {
        self.token.as_ref().map(|(record, _)| record)
    }

    pub(crate) fn verified(&self) -> Option<&Verified> {
        self.token.as_ref().map(|(_, token)| token)
    }

    pub(crate) fn team(&self) -> Option<&str> {
        self.verified()?.team.as_deref()
    }

    /// Whether its grants may have changed although no right of the cluster has.
    pub(crate) fn has_grants(&self) -> bool {
        self.verified().is_some_and(|token| token.app_user.is_some())
    }

    /// The time after which the token must be checked again, unless rights change before.
    pub(crate) fn time_left(&self, now_ms: u64) -> Option<Duration> {
        let end_ms = self.verified()?.valid.1.saturating_add(1).saturating_mul(1_000);
        let left = Duration::from_millis(end_ms.saturating_sub(now_ms));
        Some(if self.has_grants() { left.min(GRANT_CHECK_INTERVAL) } else { left })
    }

    pub(crate) fn has_lost(&self, earlier: &Self) -> bool {
        self.verified()
            .zip(earlier.verified())
            .is_some_and(|(now, then)| now.grant.has_lost(&then.grant))
    }

    fn covers(&self, scope: Scope, text: &str) -> bool {
        let Some(prefixes) = &self.prefixes else { return true };
        let begins =
            |prefix: &[u8]| text.bytes().take(prefix.len()).map(folded).eq(prefix.iter().copied());
        prefixes.iter().any(|(own, prefix)| *own == scope && begins(prefix))
    }

    pub(crate) fn may_publish(&self, subject: &str) -> bool {
        self.covers(Scope::Publish, subject)
    }

    /// A member of a queue group takes messages from the others, which needs the stronger right.
    pub(crate) fn may_subscribe(&self, filter: &str, is_in_group: bool) -> bool {
        let prefix = literal_prefix(filter);
        self.covers(Scope::Consume, prefix)
            || (!is_in_group && self.covers(Scope::Subscribe, prefix))
            || (prefix.starts_with(SERVICE_DISCOVERY) && self.may_serve())
    }

    /// Whether it is a program that may get requests.
    fn may_serve(&self) -> bool {
        let mut scopes = self.prefixes.iter().flatten().map(|(scope, _)| scope);
        !self.has_grants() && scopes.any(|scope| matches!(scope, Scope::Subscribe | Scope::Consume))
    }

    /// `FORBIDDEN`, with the missing capability, unless the token covers `needs`.
    pub(crate) fn check(&self, needs: &Needs<'_>) -> Result<(), ApiError> {
        let Some(token) = self.verified() else { return Ok(()) };
        let denied = token.grant.permits(needs).err();
        denied.map_or(Ok(()), |denied| Err(ApiError::new(ErrorCode::Forbidden, denied.to_string())))
    }
}
