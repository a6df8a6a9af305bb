//! The keys that a node has fetched from the issuer.
//!
//! Invariants: one fetch runs at a time, with a pause between two; a fetch ends also if its caller hangs up; a
//! token with a fresh key waits for no fetch.

use std::sync::{Arc, Mutex};

use net_types::lock;

use super::Issuer;
use super::keys::Key;
use crate::Failure;
use crate::limits::{JWT_FETCH_PAUSE_MS, JWT_KEYS_FRESH_MS, JWT_KEYS_LIFE_MS};

/// Gets the keys of an issuer, and blocks meanwhile.
type Fetch = fn(&Issuer) -> Result<Vec<Key>, String>;

struct Fetched {
    issuer: Issuer,
    at_ms: u64,
    keys: Arc<[Key]>,
}

/// The keys of a mount's last issuer.
#[derive(Default)]
pub(crate) struct KeyCache {
    fetched: Mutex<Option<Fetched>>,
    /// The last attempt: its issuer, its time, and whether it has worked. A fetch holds this lock.
    tried: Arc<tokio::sync::Mutex<Option<(Issuer, u64, bool)>>>,
}

impl KeyCache {
    /// Tries `check` with the known keys, and with new keys if it finds nothing.
    pub(super) async fn find<T>(
        self: &Arc<Self>,
        issuer: &Issuer,
        fetch: Fetch,
        now_ms: u64,
        check: impl Fn(&[Key]) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        let within = |age_ms| {
            let fetched = lock(&self.fetched);
            let is_usable =
                |it: &&Fetched| it.issuer == *issuer && it.at_ms.abs_diff(now_ms) < age_ms;
            fetched.as_ref().filter(is_usable).map(|it| it.keys.clone())
        };
        if let Some(found) = within(JWT_KEYS_FRESH_MS).and_then(|keys| check(&keys)) {
            return Ok(Some(found));
        }
        let is_current = self.refresh(issuer, fetch, now_ms).await;
        let found = within(JWT_KEYS_LIFE_MS).and_then(|keys| check(&keys));
        if found.is_none() && !is_current {
            let text = "cannot fetch the keys of the issuer. The node's log has the reason";
            return Err(Failure { status: 503, text: text.to_owned() });
        }
        Ok(found)
    }

    /// Fetches the keys unless that was tried a moment ago. Returns whether the last attempt has worked.
    async fn refresh(self: &Arc<Self>, issuer: &Issuer, fetch: Fetch, now_ms: u64) -> bool {
        let (mut tried, has_waited) = match self.tried.clone().try_lock_owned() {
            Ok(tried) => (tried, false),
            Err(_) => (self.tried.clone().lock_owned().await, true),
        };
        // Callers that have waited share the result, so a slow issuer builds no queue.
        if let Some((last, at_ms, has_worked)) = &*tried
            && last == issuer
            && (has_waited || at_ms.abs_diff(now_ms) < JWT_FETCH_PAUSE_MS)
        {
            return *has_worked;
        }
        let cache = self.clone();
        let issuer = issuer.clone();
        let work = move || {
            let keys = fetch(&issuer);
            let has_worked = keys.is_ok();
            *tried = Some((issuer.clone(), now_ms, has_worked));
            match keys {
                Ok(keys) => {
                    *lock(&cache.fetched) =
                        Some(Fetched { issuer, at_ms: now_ms, keys: keys.into() });
                }
                Err(error) => tracing::warn!(%error, "cannot fetch the keys of the issuer of JWTs"),
            }
            has_worked
        };
        net_task::spawn_blocking(work).await.unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Fetch = |_| {
        let key = serde_json::json!({ "kty": "OKP", "crv": "Ed25519", "x": "A".repeat(43) });
        Ok(Vec::from_iter(Key::from_jwk(&key)))
    };
    const NONE: Fetch = |_| Ok(Vec::new());
    const DOWN: Fetch = |_| Err("down".to_owned());

    #[tokio::test]
    async fn keys_are_fetched_rarely_and_outlast_only_a_short_outage() {
        let cache = Arc::<KeyCache>::default();
        let mut issuer = Issuer::default();
        let mut now_ms = 0;
        for (later_ms, url, fetch, expected) in [
            (0, "a", NONE, Ok(false)),
            (JWT_FETCH_PAUSE_MS - 1, "a", ONE, Ok(false)),
            (1, "a", ONE, Ok(true)),
            (JWT_KEYS_FRESH_MS - 1, "a", NONE, Ok(true)),
            (1, "a", NONE, Ok(false)),
            (0, "b", ONE, Ok(true)),
            (0, "c", DOWN, Err(503)),
            (JWT_KEYS_LIFE_MS - 1, "b", DOWN, Ok(true)),
            (1, "b", ONE, Err(503)),
        ] {
            (now_ms, issuer.jwks_url) = (now_ms + later_ms, url.to_owned());
            let found = cache.find(&issuer, fetch, now_ms, |keys| keys.first().map(drop)).await;
            assert_eq!(
                found.map(|it| it.is_some()).map_err(|it| it.status),
                expected,
                "{now_ms} {url}"
            );
        }
    }
}
