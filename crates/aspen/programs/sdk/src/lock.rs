//! The SDK's distributed locks, which a program can hold for as long as it runs.
//!
//! Invariants:
//! - The SDK renews a lock until the lock is released or lost.
//! - [`Lock::lost`] returns before another program can hold the lock.
//! - If the program drops a lock or stops waiting for it, the lock is released soon.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aspen_api::Key;
use aspen_client::{Client, Renewal};
use aspen_coordination::limits::MAX_COORDINATION_WAIT;
use aspen_coordination::lock::{LockAcquire, LockRelease, LockRenew};
use net_sdk::{Error, ErrorKind};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::Cluster;
use crate::cluster::key;

/// How a lock is held and waited for.
#[derive(Clone, Copy, Debug)]
pub struct LockOptions {
    /// Time after which others get the lock if this program dies, 1 ms to an hour.
    pub ttl: Duration,
    /// Longest time to wait for the lock; without it, there is no limit.
    pub timeout: Option<Duration>,
}

impl Default for LockOptions {
    fn default() -> Self {
        Self { ttl: Duration::from_secs(15), timeout: None }
    }
}

/// Gives back what it holds, or may hold, when it is dropped.
struct Claim {
    cluster: Cluster,
    name: Key,
    holder: String,
    /// The fencing token, once the lock is acquired.
    token: Option<u64>,
    is_released: bool,
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.is_released {
            return;
        }
        let cluster = self.cluster.clone();
        let name = self.name.clone();
        let holder = self.holder.clone();
        let token = self.token;
        self.cluster.runtime().spawn(async move {
            let client = cluster.client();
            let fencing_token = match token {
                Some(token) => token,
                // The cluster may have granted the lock before it heard that it is no longer wanted. A holder
                // that asks again gets its token.
                None => match client.send(once(&name, &holder)).await.ok()?.held {
                    Some(held) if held.holder == holder => held.fencing_token,
                    _ => return None,
                },
            };
            // If this fails, the lock ends by itself.
            client.send(LockRelease { name, fencing_token }).await.ok()
        });
    }
}

/// A lock that this program holds. Dropping it releases it.
pub struct Lock {
    claim: Claim,
    renewing: AbortHandle,
    /// Why it is lost.
    lost: watch::Receiver<Option<String>>,
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.renewing.abort();
    }
}

/// Asks for a lock without waiting, and for no longer than it takes to release it.
fn once(name: &Key, holder: &str) -> LockAcquire {
    let name = name.clone();
    let holder = holder.to_owned();
    let note = String::new();
    LockAcquire { name, holder, note, ttl_ms: 1_000, timeout_ms: 0 }
}

/// A name that no other holder has.
pub(crate) fn holder_name(client: &Client) -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let process = std::process::id();
    let node = client.node().node_id();
    format!("{}.{process}.{node}.{}", net_node::host_name(), NEXT.fetch_add(1, Ordering::Relaxed))
}

async fn renew(
    client: Client,
    renew: LockRenew,
    within: Duration,
) -> Result<bool, aspen_api::ApiError> {
    Ok(client.send_within(renew, within).await?.is_success)
}

impl Cluster {
    /// Waits for a lock, and holds it until it is released or dropped.
    #[net_task::boxed]
    pub async fn lock(&self, name: &str, options: LockOptions) -> Result<Lock, Error> {
        let cluster = self.clone();
        let name = key(name)?;
        let holder = holder_name(self.client());
        let ttl_ms = options.ttl.as_millis() as u64;
        let mut claim = Claim { cluster, name, holder, token: None, is_released: false };
        let end = options.timeout.map(|timeout| Instant::now() + timeout);
        let (token, asked) = loop {
            let asked = Instant::now();
            let wait =
                end.map_or(MAX_COORDINATION_WAIT, |end| end.saturating_duration_since(asked));
            let name = claim.name.clone();
            let holder = claim.holder.clone();
            let timeout_ms = wait.min(MAX_COORDINATION_WAIT).as_millis() as u64;
            let acquire = LockAcquire { name, holder, note: String::new(), ttl_ms, timeout_ms };
            let result = self.answer(self.client().send(acquire)).await?;
            match result.held {
                Some(held) if result.is_success => break (held.fencing_token, asked),
                held if end.is_some_and(|end| Instant::now() >= end) => {
                    // The cluster has answered that it grants nothing. To ask again could take the lock for
                    // a moment.
                    claim.is_released = true;
                    let holder =
                        held.map_or_else(String::new, |held| format!(" by {}", held.holder));
                    let message = format!("the lock {} is still held{holder}", claim.name);
                    return Err(Error::new(ErrorKind::TimedOut, message));
                }
                _ => {}
            }
        };
        claim.token = Some(token);
        claim.hold(token, options.ttl, asked).await
    }
}

impl Claim {
    /// Renews the lock from now on. It was acquired by a request that left at `asked`.
    async fn hold(self, token: u64, ttl: Duration, asked: Instant) -> Result<Lock, Error> {
        let client = self.cluster.client().clone();
        let name = self.name.clone();
        let ttl_ms = ttl.as_millis() as u64;
        let renew = move |within| {
            let request = LockRenew { name: name.clone(), fencing_token: token, ttl_ms };
            renew(client.clone(), request, within)
        };
        let mut renewal = Renewal::new(ttl, asked);
        if asked.elapsed() >= ttl / 3 {
            // The lock may be as old as the request. Only a renewal says how long it lives.
            let renewed = renewal.renew(Instant::now() + ttl, &renew).await;
            renewed.map_err(|why| lost_lock(&self.name, &why))?;
        }
        let (tell, lost) = watch::channel(None);
        let renewing = net_task::spawn(async move {
            let why = renewal.keep(renew).await;
            tell.send_replace(Some(why));
        });
        Ok(Lock { claim: self, renewing: renewing.abort_handle(), lost })
    }
}

fn lost_lock(name: &Key, why: &str) -> Error {
    Error::new(ErrorKind::Conflict, format!("lost the lock {name}: {why}"))
        .with_code("LEASE_LOST")
        .with_hint("Another program may hold it now: stop what it protects")
}

impl Lock {
    /// A number that is larger for each later holder. Systems that the lock protects can refuse smaller ones.
    pub fn fencing_token(&self) -> u64 {
        self.claim.token.unwrap_or_default()
    }

    /// Waits until the lock is lost, and says why. Another program may hold it a moment later.
    pub fn lost(&self) -> impl Future<Output = Error> + Send + 'static {
        let mut lost = self.lost.clone();
        let name = self.claim.name.clone();
        async move {
            let why = lost.wait_for(Option::is_some).await;
            let why = why.ok().and_then(|why| why.clone());
            lost_lock(&name, &why.unwrap_or_else(|| "it was released".to_owned()))
        }
    }

    /// Releases the lock. Fails if it was lost before.
    #[net_task::boxed]
    pub async fn release(mut self) -> Result<(), Error> {
        self.renewing.abort();
        let name = self.claim.name.clone();
        let fencing_token = self.fencing_token();
        let cluster = &self.claim.cluster;
        let released = cluster.client().send(LockRelease { name, fencing_token });
        let released = cluster.answer(released).await?;
        self.claim.is_released = true;
        if released.is_success { Ok(()) } else { Err(lost_lock(&self.claim.name, "it had ended")) }
    }
}

impl std::fmt::Debug for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = &self.claim.name;
        let token = self.claim.token;
        f.debug_struct("Lock").field("name", name).field("token", &token).finish_non_exhaustive()
    }
}
