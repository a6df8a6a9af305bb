//! Requests to the servers that login methods trust.
//!
//! Invariant: unauthenticated clients cause these requests, so their number, their time and their answers have
//! limits. Each mount has its own permits: a server that hangs does not stop other logins.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use net_types::lock;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use ureq::http::Response;
use ureq::{Agent, Body};

use super::KeyCache;
use crate::Failure;
use crate::failure::internal;
use crate::limits::{ISSUER_TIME, MAX_ISSUER_BYTES, MAX_LOGIN_REQUESTS};
use crate::mounts::{Mount, Mounts};

/// What a node keeps in memory about the server of one mount.
pub(crate) struct Remote {
    pub(crate) keys: Arc<KeyCache>,
    permits: Arc<Semaphore>,
    /// When the log last got a failure.
    logged: Mutex<Option<Instant>>,
}

/// The servers by the ids of their mounts.
#[derive(Default)]
pub(crate) struct Remotes(Mutex<HashMap<String, Arc<Remote>>>);

impl Remotes {
    /// The server of a mount. A new entry replaces the entries of disabled mounts.
    pub(crate) fn of(&self, mount: &Mount, mounts: &Mounts) -> Arc<Remote> {
        let mut all = lock(&self.0);
        if let Some(remote) = all.get(&mount.id) {
            return remote.clone();
        }
        all.retain(|id, _| mounts.has_id(id));
        let permits = Arc::new(Semaphore::new(MAX_LOGIN_REQUESTS));
        let remote = Arc::new(Remote { keys: Arc::default(), permits, logged: Mutex::default() });
        all.insert(mount.id.clone(), remote.clone());
        remote
    }
}

impl Remote {
    /// Runs blocking requests. Their error may name internal addresses, so only the log gets it.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        server: &str,
        requests: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, Failure> {
        let unavailable = |text| Failure { status: 503, text };
        let permit = tokio::time::timeout(ISSUER_TIME, self.permits.clone().acquire_owned()).await;
        let permit = permit
            .map_err(|_| unavailable(format!("too many logins wait for {server}: try again")))?;
        // The thread holds the permit, since it continues if the caller hangs up.
        let work = move || {
            let _permit = permit;
            requests()
        };
        let answer = net_task::spawn_blocking(work).await;
        answer.map_err(|_| internal("the node is stopping"))?.map_err(|error| {
            let mut logged = lock(&self.logged);
            if logged.is_none_or(|at| at.elapsed() >= ISSUER_TIME) {
                *logged = Some(Instant::now());
                tracing::warn!(%error, server, "cannot check a login");
            }
            unavailable(format!("cannot ask {server}. The node's log has the reason"))
        })
    }
}

/// A client that trusts the authorities in `ca_pem`, or those of the machine if it is empty.
pub(crate) fn agent(ca_pem: &str) -> Result<Agent, String> {
    let blocks = pem::parse_many(ca_pem).unwrap_or_default();
    if blocks.is_empty() != ca_pem.is_empty() || blocks.iter().any(|it| it.tag() != "CERTIFICATE") {
        return Err("the CA must be certificates in PEM".to_owned());
    }
    let roots =
        (!blocks.is_empty()).then(|| blocks.into_iter().map(pem::Pem::into_contents).collect());
    let config = Agent::config_builder().tls_config(net_objects::client_tls(roots));
    let config = config.http_status_as_error(false);
    Ok(config.https_only(true).max_redirects(0).timeout_global(Some(ISSUER_TIME)).build().into())
}

/// The status of an answer, and its JSON or else `null`.
pub(crate) fn read_answer(
    url: &str,
    answer: Result<Response<Body>, ureq::Error>,
) -> Result<(u16, Value), String> {
    let failed = |error: ureq::Error| format!("{url:?}: {error}");
    let mut answer = answer.map_err(failed)?;
    let body = answer.body_mut().with_config().limit(MAX_ISSUER_BYTES).read_to_vec();
    Ok((
        answer.status().as_u16(),
        serde_json::from_slice(&body.map_err(failed)?).unwrap_or_default(),
    ))
}
