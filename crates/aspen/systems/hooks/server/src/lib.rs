//! The server side of hooks, which start a webhook, a job or a plugin for each event.
//!
//! The leader runs each hook (`supervisor.rs`). It follows the hook's source from a cursor in the store
//! (`sources.rs`), submits one job for each event, and then moves the cursor (`feed.rs`). Jobs do the rest:
//! they store the event, keep the order of each key, retry, and end as dead letters. A worker in the leader
//! takes the jobs of webhooks and plugins (`delivery.rs`).
//!
//! Invariants: the cursor passes an event only after its job is stored; an event has the same idempotency key
//! on every leader, so it becomes one job; events that a source has dropped are counted as a gap; a hook waits
//! only for its own source and target.

mod addresses;
mod delivery;
mod event;
mod feed;
pub mod limits;
mod metrics;
mod rows;
mod service;
mod sources;
mod supervisor;
#[cfg(test)]
mod tests;
mod urls;
mod webhook;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_hooks::HookName;
use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Part, Site};
use clap::Args;
use net_types::Backoff;
use rand_core::{OsRng, RngCore};

pub use addresses::Allowed;

use crate::service::HookService;
use crate::supervisor::Health;
use crate::webhook::Webhooks;

/// Where webhooks may go, and how long they are retried. The settings of the leader count.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub struct Settings {
    /// Private addresses that webhooks may connect to: networks such as 10.0.0.0/8, addresses, host names or
    /// "loopback", separated by commas. Give all nodes the same list. [default: only public addresses]
    #[arg(long, env = "ASPEN_WEBHOOK_ALLOW", value_name = "LIST", value_delimiter = ',')]
    pub webhook_allow: Vec<Allowed>,
    /// How long a hook retries a webhook or a plugin before the event becomes a dead letter.
    #[arg(long, env = "ASPEN_HOOK_RETRY_TIME", value_name = "TIME", default_value = "1day")]
    #[arg(value_parser = humantime::parse_duration)]
    pub hook_retry_time: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self { webhook_allow: Vec::new(), hook_retry_time: Duration::from_secs(86_400) }
    }
}

/// What the service, the page and the leader's tasks share.
struct Hooks {
    site: Site,
    webhooks: Webhooks,
    retry_time: Duration,
    /// The hooks that this node runs.
    health: Mutex<BTreeMap<HookName, Arc<Health>>>,
}

/// Hooks as a part of a node.
pub fn part(site: &Site, settings: Settings) -> Result<WebPart, InvalidSetting> {
    let hooks = Arc::new(Hooks {
        site: site.clone(),
        webhooks: Webhooks::new(
            settings.webhook_allow,
            aspen_listener::certificate_clock(site.member.clone()),
        ),
        retry_time: settings.hook_retry_time,
        health: Mutex::default(),
    });
    let part = Part::service(HookService::new(hooks.clone()))
        .tables(rows::TABLES)
        .work(async move { hooks.site.while_active(|_| supervisor::run(&hooks)).await });
    Ok(WebPart::from(part).page(urls::page(site.clone())))
}

type ApiResult<T> = Result<T, ApiError>;

fn unavailable(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, text)
}

fn random<const BYTES: usize>() -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    OsRng.fill_bytes(&mut bytes);
    bytes
}

/// Pauses after failures: 100 ms, and then twice as long each time, up to five seconds.
const BACKOFF: Backoff = Backoff::new((Duration::from_millis(100), Duration::from_secs(5)));
