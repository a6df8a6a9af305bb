//! Warns of tokens that end soon and have no successor.

use std::sync::Arc;
use std::time::Duration;

use aspen_identity::ListedToken;
use aspen_identity::limits::EXPIRY_WARNING;
use net_types::lock;

use crate::limits::MIN_WATCHED_LIFE;
use crate::service::Identities;
use crate::sso::SSO;

/// Time between two looks at the tokens.
const INTERVAL: Duration = Duration::from_secs(20);
/// Maximum number of warnings that name their tokens; one more counts the others.
const MAX_NAMED_WARNINGS: usize = 10;
const HOUR_MS: u64 = 3_600_000;

fn warnings(tokens: &[ListedToken], now_ms: u64) -> Vec<String> {
    let ends_soon = |token: &&ListedToken| {
        let life = Duration::from_millis(token.expires_ms.saturating_sub(token.issued_ms));
        let left = Duration::from_millis(token.expires_ms.saturating_sub(now_ms));
        token.issued_by != SSO
            && life >= MIN_WATCHED_LIFE
            && !left.is_zero()
            && left < EXPIRY_WARNING.min(life / 3)
    };
    let is_last = |token: &&ListedToken| {
        let same = |other: &&ListedToken| {
            other.holder == token.holder && other.capabilities == token.capabilities
        };
        tokens
            .iter()
            .filter(same)
            .all(|other| (other.expires_ms, &other.id) <= (token.expires_ms, &token.id))
    };
    let warn = |ListedToken { holder, id, expires_ms, .. }: &ListedToken| {
        let left = match (expires_ms - now_ms).div_ceil(HOUR_MS) {
            hours @ ..48 => format!("{hours} h"),
            hours => format!("{} days", hours / 24),
        };
        format!(
            "a token of {holder} expires in {left}. Run `aspen token renew {holder}`, or end it with \
             `aspen token revoke {holder} --id {id:.12}`"
        )
    };
    let mut all: Vec<_> = tokens.iter().filter(ends_soon).filter(is_last).map(warn).collect();
    if let more @ 1.. = all.len().saturating_sub(MAX_NAMED_WARNINGS) {
        all.truncate(MAX_NAMED_WARNINGS);
        all.push(format!("{more} more tokens expire soon. See `aspen token ls`"));
    }
    all
}

impl Identities {
    /// The leader looks. Its last findings stay while the store does not answer.
    pub(crate) async fn watch_expiry(self: Arc<Self>) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !self.site.member.is_leader() {
                lock(&self.warnings).clear();
            } else if let Ok(tokens) = self.tokens().await {
                *lock(&self.warnings) = warnings(&tokens, self.site.member.wall().0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use aspen_api::Lineage;

    use super::*;

    const DAY_MS: u64 = 24 * HOUR_MS;

    fn token(holder: &str, issued_ms: u64, expires_ms: u64) -> ListedToken {
        let id = expires_ms.to_string();
        let holder = holder.to_owned();
        let issued_by = String::new();
        ListedToken {
            id,
            lineage: Lineage::default(),
            holder,
            capabilities: Vec::new(),
            expires_ms,
            issued_ms,
            issued_by,
            follows_name: true,
        }
    }

    #[test]
    fn a_token_is_a_warning_from_two_weeks_before_its_end_until_it_is_renewed_or_has_ended() {
        let old = || token("billing", 0, 365 * DAY_MS);
        let count = |tokens: &[ListedToken], day: u64| warnings(tokens, day * DAY_MS).len();
        assert_eq!([351, 352, 364, 365].map(|day| count(&[old()], day)), [0, 1, 1, 0]);
        assert_eq!(count(&[old(), token("billing", 360 * DAY_MS, 700 * DAY_MS)], 361), 0);
        assert_eq!(count(&[old(), token("other", 360 * DAY_MS, 700 * DAY_MS)], 361), 1);
        assert_eq!(warnings(&[token("short", 0, HOUR_MS)], HOUR_MS - 1), [""; 0]);
        assert!(warnings(&[old()], 360 * DAY_MS)[0].contains("billing expires in 5 days"));
    }
}
