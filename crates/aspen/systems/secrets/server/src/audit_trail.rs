//! The lines of one call in the audit log, without tokens and values.
//!
//! Invariants: a call with valid credentials has a line `request` before any work, and fails if that line
//! cannot be written. From then on the call runs to its end, also if its caller hangs up, and a line `response`
//! has its status. All other calls have one line `response` in the log of refused calls.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use aspen_api::service::{BoxFuture, Origin};
use aspen_secrets::{Operation, SecretsCall, SecretsReply};
use net_types::lock;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

use crate::Failure;
use crate::accesses::{Accesses, Group};
use crate::arguments::moment;
use crate::audit::{self, Audit};
use crate::limits::MAX_RUNNING_CALLS;
use crate::random::uuid;
use crate::reply::failed;

/// The audit logs of a node.
pub(crate) struct Logs {
    pub(crate) audit: Audit,
    /// For callers without valid credentials, so that unauthenticated clients do not push out the lines of
    /// others.
    refused: Audit,
    pub(crate) accesses: Accesses,
    member: u64,
    running: Arc<Semaphore>,
}

impl Logs {
    pub(crate) fn start(folder: &Path, member: u64, bytes: Option<u64>) -> io::Result<Self> {
        Ok(Self {
            audit: Audit::start(folder, audit::FILE, bytes)?,
            refused: Audit::start(folder, audit::REFUSED_FILE, bytes)?,
            accesses: Accesses::default(),
            member,
            running: Arc::new(Semaphore::new(MAX_RUNNING_CALLS)),
        })
    }

    /// Whether the audit log takes lines. Writes a line `open` to find out, unless the last line was written.
    pub(crate) async fn probe(&self, now_ms: u64) -> bool {
        let line =
            || serde_json::json!({ "type": "open", "time": moment(now_ms), "member": self.member });
        self.audit.is_writable() == Some(true) || self.audit.note(&line()).await.is_ok()
    }
}

/// The audited fields of a call.
#[derive(Clone, Serialize)]
struct AuditFields {
    /// The same in both lines of a call.
    id: String,
    /// The member that answers.
    member: u64,
    /// The address of an HTTP client, or `node:` and the identity of a client in the mesh.
    client: Option<String>,
    /// The accessor of the token, or the id of a capability token.
    token: Option<String>,
    /// The holder of a capability token.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The first policy of another token.
    #[serde(skip)]
    policy: Option<String>,
    operation: &'static str,
    path: String,
    /// The role of a login.
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<String>,
    /// The user that a JWT names.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// The accessor of the token that the call has created.
    #[serde(skip_serializing_if = "Option::is_none")]
    new_token: Option<String>,
}

impl AuditFields {
    /// Notes who has done what for the cluster's audit.
    fn count(&self, status: u32, accesses: &Accesses) {
        // Pages ask this to choose their buttons. It changes nothing, and reads no secret.
        if self.path == "sys/capabilities-self" {
            return;
        }
        let token = self.token.as_ref().or(self.new_token.as_ref());
        let by =
            self.name.clone().or_else(|| Some(format!("token:{}", token?))).unwrap_or_default();
        let name = match (&self.name, &self.policy, &self.role) {
            // The holder of a token chooses the names of its delegates.
            (Some(name), ..) => name.split('/').next().unwrap_or_default().to_owned(),
            (None, Some(policy), _) => format!("policy:{policy}"),
            (None, None, Some(role)) if status < 400 => format!("role:{role}"),
            (None, None, _) => "(other tokens)".to_owned(),
        };
        let path = &self.path[..self.path.floor_char_boundary(256)];
        let is_administrative = ["auth/", "sys/"]
            .iter()
            .any(|start| path.trim_start_matches('/').to_lowercase().starts_with(start));
        let failure = if status < 400 { String::new() } else { format!(": status {status}") };
        let user = self.user.as_ref().map(|user| format!(" as {user:?}")).unwrap_or_default();
        let group = Group { name, reaches_secrets: status < 400 && !is_administrative };
        accesses.count(
            group,
            by,
            format!("{} {path:?}{user}{failure}", self.operation),
            status < 400,
        );
    }
}

#[derive(Serialize)]
struct Line {
    #[serde(rename = "type")]
    kind: &'static str,
    time: String,
    #[serde(flatten)]
    facts: AuditFields,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u32>,
}

/// Writes the audit lines of one call.
pub(crate) struct AuditTrail {
    logs: Arc<Logs>,
    facts: Mutex<AuditFields>,
    /// When the call arrived.
    pub(crate) now_ms: u64,
    pub(crate) origin: Origin,
    /// The address of an HTTP client.
    pub(crate) address: Option<IpAddr>,
    /// Whether the line `request` was sent to the log. It may not be written yet.
    has_begun: AtomicBool,
    /// Set once that line is written.
    running: OnceCell<OwnedSemaphorePermit>,
}

impl AuditTrail {
    pub(crate) fn new(logs: Arc<Logs>, call: &SecretsCall, origin: Origin, now_ms: u64) -> Self {
        let (address, client) = match origin {
            // Only the listeners of this process know an address. A client could claim any.
            Origin::Mesh(entity) => (None, Some(format!("node:{entity}"))),
            Origin::Process | Origin::Listener(_) => {
                let address = call.client.as_deref().and_then(|text| text.parse().ok());
                (address.map(|at: SocketAddr| at.ip().to_canonical()), call.client.clone())
            }
        };
        let facts = Mutex::new(AuditFields {
            id: uuid(),
            member: logs.member,
            client,
            token: None,
            name: None,
            policy: None,
            operation: name(call.operation),
            path: shown(&call.path),
            role: None,
            user: None,
            new_token: None,
        });
        let (has_begun, running) = Default::default();
        Self { logs, facts, now_ms, origin, address, has_begun, running }
    }

    pub(crate) fn name_token(&self, accessor: &str) {
        lock(&self.facts).token = Some(accessor.to_owned());
    }

    pub(crate) fn name_holder(&self, name: &str) {
        lock(&self.facts).name = Some(name.to_owned());
    }

    pub(crate) fn name_policy(&self, policy: &str) {
        lock(&self.facts).policy = Some(policy.to_owned());
    }

    pub(crate) fn name_role(&self, role: &str) {
        lock(&self.facts).role = Some(role.to_owned());
    }

    pub(crate) fn name_user(&self, user: &str) {
        lock(&self.facts).user = Some(user.to_owned());
    }

    pub(crate) fn name_new_token(&self, accessor: &str) {
        lock(&self.facts).new_token = Some(accessor.to_owned());
    }

    /// Whether the caller has shown a valid token, or has logged in.
    pub(crate) fn is_authenticated(&self) -> bool {
        let facts = lock(&self.facts);
        facts.token.is_some() || facts.new_token.is_some()
    }

    /// Writes the line `request`, unless it is written already.
    pub(crate) async fn begin(&self) -> Result<(), Failure> {
        let write = || async {
            let permit = self.logs.running.clone().acquire_owned().await;
            let permit = permit.map_err(|_| audit::failure())?;
            self.has_begun.store(true, Ordering::Relaxed);
            self.logs.audit.note(&self.line("request", self.now_ms, None)).await.map(|()| permit)
        };
        self.running.get_or_try_init(write).await.map(drop)
    }

    /// Runs a call, and writes the line `response` with the time of `now_ms`.
    pub(crate) async fn record(
        self: Arc<Self>,
        work: impl Future<Output = Result<SecretsReply, Failure>> + Send + 'static,
        now_ms: impl FnOnce() -> u64 + Send + 'static,
    ) -> SecretsReply {
        let trail = self.clone();
        let whole = async move {
            let reply = work.await.unwrap_or_else(|failure| failed(&failure));
            let reply = trail.end(reply, now_ms()).await;
            SecretsReply { is_authenticated: trail.is_authenticated(), ..reply }
        };
        let mut running = Running { trail: self, work: None };
        let reply = running.work.insert(Box::pin(whole)).await;
        running.work = None;
        reply
    }

    async fn end(&self, reply: SecretsReply, now_ms: u64) -> SecretsReply {
        let line = self.line("response", now_ms, Some(reply.status));
        if self.has_begun.load(Ordering::Relaxed) {
            line.facts.count(reply.status, &self.logs.accesses);
            // Work that was done has its first line. An error now would tell the caller that nothing happened.
            let _ = self.logs.audit.note(&line).await;
            return reply;
        }
        self.logs.refused.note(&line).await.map_or_else(|failure| failed(&failure), |()| reply)
    }

    fn line(&self, kind: &'static str, now_ms: u64, status: Option<u32>) -> Line {
        Line { kind, time: moment(now_ms), facts: lock(&self.facts).clone(), status }
    }
}

/// Moves a call that has begun to a task of its own if its caller hangs up.
struct Running {
    trail: Arc<AuditTrail>,
    work: Option<BoxFuture<'static, SecretsReply>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(work) = self.work.take()
            && self.trail.has_begun.load(Ordering::Relaxed)
            && !std::thread::panicking()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(work);
        }
    }
}

fn name(operation: Operation) -> &'static str {
    match operation {
        Operation::Read => "read",
        Operation::Write => "write",
        Operation::Patch => "patch",
        Operation::Delete => "delete",
        Operation::List => "list",
    }
}

/// A path as the log shows it. A user may have typed a token into it.
fn shown(path: &str) -> String {
    let is_token = |part: &&str| ["hvs.", "aspentoken"].iter().any(|start| part.contains(start));
    let parts = path.split('/').map(|part| if is_token(&part) { "<token>" } else { part });
    parts.collect::<Vec<_>>().join("/")
}
