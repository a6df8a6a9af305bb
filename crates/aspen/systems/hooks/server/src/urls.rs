//! URLs that trigger a hook: `POST /hooks/NAME/SECRET` at the HTTP port of every node.
//!
//! Invariants: the store has only a hash of the secret; a revoked or expired URL fails on every node at once; a
//! caller without a valid URL causes no write, and uses up no hook's rate.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::kv::{Consistency, Lifetime};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, SecretText};
use aspen_hooks::limits::{MAX_HOOK_DATA_BYTES, MAX_HOOK_URL_LIFETIME, MAX_HOOK_URLS};
use aspen_hooks::requests::{CreateHookUrl, HookUrl, NewHookUrl};
use aspen_hooks::{EventType, HookName};
use aspen_jobs::requests::GetJobStats;
use aspen_jobs_server::NodeLink;
use aspen_listener::{Access, Refusal, Web};
use aspen_part::{Site, has_ended};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Path};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use net_types::lock;
use serde_json::json;
use tokio::time::Instant;

use crate::event::{Event, Origin, text_or_base64};
use crate::feed::backlog;
use crate::limits::{MAX_HOOK_URL_BACKLOG, MAX_HOOK_URL_BURST};
use crate::rows::{HOOKS, URLS, Url};
use crate::{ApiResult, invalid, random, rows, unavailable};

const PATH: &str = "/hooks";
/// Time between two requests after a burst.
const INTERVAL: Duration = Duration::from_secs(1);

/// The hash of a URL's secret, and the URL's id: the start of the hash.
fn digest(secret: &str) -> (blake3::Hash, String) {
    let hash = blake3::Hash::from(blake3::derive_key("aspen hook url v1", secret.as_bytes()));
    (hash, hash.to_hex()[..16].to_owned())
}

/// The URLs of a hook.
pub(crate) async fn list(site: &Site, name: &HookName) -> ApiResult<Vec<HookUrl>> {
    let found = URLS.scan().under(name).all(&site.store).await?.rows.into_iter();
    let urls = found.map(|row| HookUrl { id: row.key.1, expires_ms: row.value.expires_ms });
    let now = site.member.latest_wall().0;
    Ok(urls.filter(|url| now < url.expires_ms).take(MAX_HOOK_URLS).collect())
}

pub(crate) async fn create(
    site: &Site,
    caller: &Caller,
    create: CreateHookUrl,
) -> ApiResult<NewHookUrl> {
    let CreateHookUrl { name, ttl_ms } = create;
    if ttl_ms == 0 || Duration::from_millis(ttl_ms) > MAX_HOOK_URL_LIFETIME {
        return Err(invalid("the lifetime of a URL must be more than zero and at most five years"));
    }
    if list(site, &name).await?.len() >= MAX_HOOK_URLS {
        let text =
            format!("the hook has {MAX_HOOK_URLS} URLs; revoke one with \"aspen hook revoke-url\"");
        return Err(ApiError::new(ErrorCode::TooLarge, text));
    }
    let secret = HEXLOWER.encode(&random::<24>());
    let (hash, id) = digest(&secret);
    let expires_ms = site.member.wall().0.saturating_add(ttl_ms);
    let key = &(name.clone(), id.clone());
    let lineage = site.lineage(caller).await?;
    let url = &Url { hash: hash.as_bytes().to_vec().into(), expires_ms, lineage };
    let add = |txn: aspen_table::Txn| async move {
        txn.set_with_lifetime(&URLS, key, url, Lifetime::Ttl { ttl_ms });
        txn.get(&HOOKS, &key.0).await?.ok_or_else(|| rows::no_hook(&key.0))
    };
    site.transactor().run(add).await?;
    let path = SecretText::new(format!("{PATH}/{name}/{secret}"));
    Ok(NewHookUrl { url: HookUrl { id, expires_ms }, path })
}

/// A token bucket for each hook, and one for URLs that this node does not know. A bucket is the time at which
/// it is full again, so full buckets take no memory.
#[derive(Default)]
struct Rates(BTreeMap<Option<HookName>, Instant>);

impl Rates {
    fn take(&mut self, hook: Option<HookName>, now: Instant) -> bool {
        self.0.retain(|_, full| *full > now);
        let full = self.0.entry(hook).or_insert(now);
        let has_token = *full + INTERVAL <= now + MAX_HOOK_URL_BURST * INTERVAL;
        if has_token {
            *full += INTERVAL;
        }
        has_token
    }
}

struct Page {
    site: Site,
    rates: Mutex<Rates>,
}

/// The page with the URLs of all hooks.
pub(crate) fn page(site: Site) -> Web {
    let page = Arc::new(Page { site, rates: Mutex::default() });
    let handler = move |Path((name, secret)): Path<(String, String)>, body: Bytes| async move {
        page.trigger(&name, &secret, &body).await.map_err(|error| match error.code {
            ErrorCode::NotFound
            | ErrorCode::RateLimited
            | ErrorCode::QuotaExceeded
            | ErrorCode::TooLarge
            | ErrorCode::InvalidRequest => Refusal(error),
            // Other errors name members and their addresses.
            _ => Refusal(unavailable("the cluster cannot store the event; try again")),
        })
    };
    let routes = Router::new().route("/{name}/{secret}", post(handler));
    Web::new(PATH, routes.layer(DefaultBodyLimit::max(MAX_HOOK_DATA_BYTES)))
        .open_to(Access::Everyone)
}

fn unknown() -> ApiError {
    ApiError::new(ErrorCode::NotFound, "this URL does not exist, has expired or was revoked")
}

fn too_many(text: &str) -> ApiError {
    ApiError::new(ErrorCode::RateLimited, format!("{text}; try again later"))
}

impl Page {
    /// Checks a URL, and the rate of its hook.
    async fn admit(&self, name: &HookName, secret: &str) -> ApiResult<()> {
        let (hash, id) = digest(secret);
        let store = &self.site.store;
        let key = &(name.clone(), id);
        let is_valid = |consistency| async move {
            let url = URLS.get_with(store, key, consistency).await?.map(|row| row.value);
            let now_ms = self.site.member.latest_wall().0;
            // Hashes compare in constant time.
            match url.filter(|url| hash == *url.hash && now_ms < url.expires_ms) {
                Some(url) => has_ended(&url.lineage, store, consistency).await.map(|has| !has),
                None => Ok(false),
            }
        };
        // Unauthenticated clients cost only a local read once their bucket is empty. Until then the leader is
        // asked, because this node may not have applied a new URL yet.
        let is_known = is_valid(Consistency::Stale).await?;
        if !lock(&self.rates).take(is_known.then(|| name.clone()), Instant::now()) {
            return Err(if is_known { too_many("too many requests") } else { unknown() });
        }
        if is_valid(Consistency::Linearizable).await? { Ok(()) } else { Err(unknown()) }
    }

    async fn trigger(&self, name: &str, secret: &str, body: &[u8]) -> ApiResult<Response> {
        let site = &self.site;
        let name = name.parse().map_err(|_| unknown())?;
        self.admit(&name, secret).await?;
        // The URLs of a removed hook are deleted some seconds later.
        let stored = HOOKS.get(&site.store, &name).await?.ok_or_else(unknown)?.value;
        let stats = site.others.ask(&GetJobStats {}).await?;
        if backlog(&stats, &stored.hook.job_type()) >= MAX_HOOK_URL_BACKLOG {
            return Err(too_many("the hook has too many unfinished jobs"));
        }
        let data = if body.is_empty() {
            json!({})
        } else {
            serde_json::from_slice(body).unwrap_or_else(|_| json!({ "body": text_or_base64(body) }))
        };
        let job = stored.job(Event {
            kind: EventType::Triggered,
            origin: Origin::Url,
            position: format!("u{}", HEXLOWER.encode(&random::<16>())),
            subject: None,
            time_ms: site.member.wall().0,
            data,
        });
        let answer = format!("{}\n", json!({ "id": job.idempotency_key }));
        aspen_worker::submit(&NodeLink(site.clone()), job).await?;
        Ok((StatusCode::ACCEPTED, [(header::CONTENT_TYPE, "application/json")], answer)
            .into_response())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hook_gets_a_burst_and_then_one_request_each_second_whatever_outsiders_do() {
        let mut rates = Rates::default();
        let start = Instant::now();
        let mut admitted = |hook: &str, seconds| {
            let now = start + Duration::from_secs(seconds);
            (0..100).filter(|_| rates.take(hook.parse().ok(), now)).count()
        };
        assert_eq!([admitted("", 0), admitted("a", 0), admitted("b", 0)], [60; 3]);
        assert_eq!([admitted("a", 0), admitted("a", 1), admitted("a", 4)], [0, 1, 3]);
        assert_eq!(admitted("a", 1_000), 60);
        assert_eq!(rates.0.len(), 1);
    }
}
