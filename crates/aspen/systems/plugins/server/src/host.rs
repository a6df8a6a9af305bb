//! The functions that a plugin may call, for one instance.
//!
//! Invariants: permission, prefix and size are checked before anything happens; errors are replies, never
//! traps; timers and subscriptions take effect once the call has ended well.

mod documents;
mod federation;
mod full;
mod hooks;
mod kv;
mod services;
mod sql;

use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::service::Others;
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode, Kind, LeaseId, Request};
use aspen_plugin_api::Rights;
use aspen_wasm_guest_sdk::host::TimerConfig;
use aspen_wasm_guest_sdk::{FUNCTIONS, PLUGIN_API_VERSION, check_pattern};
use bytes::Bytes;
use net_blobs::BlobError;
use net_crypto::{SIGNATURE_BYTES, verify};
use net_types::{EntityId, lock};
use net_wasm::{Host, Level, Reply};
use rand_core::{OsRng, RngCore};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::runtime::Handle;

use crate::blobs;
use crate::counts::{Counts, Log};
use crate::events::TOPICS;
use crate::limits::{
    MAX_PLUGIN_RANDOM_BYTES, MAX_PLUGIN_REGISTRATIONS, MAX_PLUGIN_TEXT_BYTES, MAX_TIMER_INTERVAL,
    MAX_TIMER_NAME_BYTES, MIN_TIMER_INTERVAL,
};
use crate::site::Shared;

/// Longest time that a function waits for the store or a blob.
const HOST_CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two attempts while the cluster has no leader.
const ELECTION_PAUSE: Duration = Duration::from_millis(100);
/// What a node signs for plugins begins like this, so that it is no statement of the node itself.
const SIGN_DOMAIN: &[u8] = b"aspen-plugin-sign-v1";

/// What all instances of a plugin share.
pub(crate) struct Context {
    pub(crate) name: String,
    pub(crate) rights: Rights,
    pub(crate) call_time: Duration,
    pub(crate) site: Arc<Shared>,
    pub(crate) counts: Arc<Counts>,
    pub(crate) log: Arc<Log>,
    /// Whether calls that still run are to end.
    pub(crate) is_ended: AtomicBool,
}

/// A change of timers or subscriptions that a call asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Registration {
    Schedule(TimerConfig),
    Cancel(String),
    Subscribe(String),
    Unsubscribe(String),
}

/// The host functions of one instance.
pub(crate) struct InstanceHost {
    context: Arc<Context>,
    runtime: Handle,
    /// What the present call asks for.
    registrations: Mutex<Vec<Registration>>,
    /// The lease in the request that the present call answers. Its sender may use it, and the plugin no other.
    lease: Mutex<Option<LeaseId>>,
}

/// The team whose quotas a plugin uses.
pub(crate) fn team_of(plugin: &str) -> String {
    format!("of the plugin {plugin}")
}

/// Sends a request for the current team, and repeats it during an election if that is safe. Limit its time.
pub(crate) async fn ask_leader<R: Request>(
    others: &Others,
    request: &R,
) -> Result<R::Reply, ApiError> {
    let is_read = matches!(request.kind(), Kind::Read(_));
    let had_no_effect =
        |code| code == ErrorCode::NotLeader || is_read && code == ErrorCode::Timeout;
    loop {
        match others.ask_for_team(request).await {
            Err(error) if had_no_effect(error.code) => tokio::time::sleep(ELECTION_PAUSE).await,
            answer => return answer,
        }
    }
}

pub(crate) fn fault(code: &str, message: impl Into<String>) -> Reply {
    Reply::Error { code: code.into(), message: message.into() }
}

fn refused(error: &ApiError) -> Reply {
    fault(error.code.name(), error.message.clone())
}

/// Why a blob was not stored. A retry does not help against a full quota.
fn unstored(error: &BlobError) -> Reply {
    let is_full = matches!(error, BlobError::QuotaExceeded(_));
    fault(if is_full { "QUOTA_EXCEEDED" } else { "SERVICE_UNAVAILABLE" }, error.to_string())
}

fn done() -> Reply {
    Reply::Found(Bytes::new())
}

fn flag(is_so: bool) -> Reply {
    Reply::Found(Bytes::copy_from_slice(&[is_so.into()]))
}

fn number(number: u64) -> Reply {
    Reply::Found(Bytes::copy_from_slice(&number.to_le_bytes()))
}

fn answer(result: &impl Serialize) -> Result<Reply, Reply> {
    let json = serde_json::to_vec(result);
    json.map(|json| Reply::Found(json.into()))
        .map_err(|error| fault("INTERNAL_ERROR", error.to_string()))
}

fn json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Reply> {
    crate::json::read(bytes).map_err(|error| fault("INVALID_REQUEST", error))
}

fn text(bytes: &Bytes) -> Result<String, Reply> {
    text_within(bytes, MAX_PLUGIN_TEXT_BYTES)
}

fn text_within(bytes: &Bytes, limit: usize) -> Result<String, Reply> {
    if bytes.len() > limit {
        let text = format!("the text has {} bytes; at most {limit} are possible", bytes.len());
        return Err(fault("TOO_LARGE", text));
    }
    let text = String::from_utf8(bytes.to_vec());
    text.map_err(|_| fault("INVALID_REQUEST", "expected text in UTF-8"))
}

fn u32_of(bytes: &Bytes) -> Result<u32, Reply> {
    let bytes = bytes[..].try_into().map_err(|_| fault("INVALID_REQUEST", "expected 4 bytes"));
    bytes.map(u32::from_le_bytes)
}

impl Host for InstanceHost {
    fn log(&self, level: Level, text: &str) {
        self.context.log.write(level, text);
        let plugin = &self.context.name;
        match level {
            Level::Error | Level::Warn => tracing::warn!(plugin, "{}", text.escape_debug()),
            Level::Info | Level::Debug => tracing::debug!(plugin, "{}", text.escape_debug()),
        }
    }

    fn call(&self, function: &str, arguments: &[Bytes]) -> Reply {
        let Some(own) = FUNCTIONS.iter().find(|own| own.name == function) else {
            return Reply::unknown(function);
        };
        if own.arguments != arguments.len() {
            let text = format!("{function} takes {} arguments", own.arguments);
            return fault("ABI_MISMATCH", text);
        }
        let done = self.allow(own.permission).and_then(|()| self.carry_out(function, arguments));
        done.unwrap_or_else(|refusal| refusal)
    }

    fn is_ended(&self) -> bool {
        self.context.is_ended.load(Ordering::Relaxed)
    }
}

impl InstanceHost {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        let (registrations, lease) = Default::default();
        Self { context, runtime: Handle::current(), registrations, lease }
    }

    /// Begins a call that may use a lease, and forgets the requests of a failed call.
    pub(crate) fn begin(&self, lease: Option<LeaseId>) {
        lock(&self.registrations).clear();
        *lock(&self.lease) = lease;
    }

    /// What the call asked for.
    pub(crate) fn finish(&self) -> Vec<Registration> {
        std::mem::take(&mut lock(&self.registrations))
    }

    fn refuse(&self, counter: &AtomicU64, code: &str, text: String) -> Reply {
        // A plugin may do it again and again: the log has the first, second, fourth and so on.
        let earlier = counter.fetch_add(1, Ordering::Relaxed);
        if (earlier + 1).is_power_of_two() {
            tracing::warn!(plugin = self.context.name, "{code}: {text}");
        }
        fault(code, text)
    }

    fn allow(&self, permission: &str) -> Result<(), Reply> {
        if permission.is_empty() || self.context.rights.permissions.has(permission) {
            return Ok(());
        }
        let text = format!("the plugin does not have the permission {permission}");
        Err(self.refuse(&self.context.counts.permission_denied, "PERMISSION_DENIED", text))
    }

    fn team(&self) -> String {
        team_of(&self.context.name)
    }

    /// Waits for something, as a thread that may block.
    fn wait<T>(&self, work: impl Future<Output = Result<T, ApiError>>) -> Result<T, Reply> {
        self.wait_within(HOST_CALL_TIMEOUT, work)
    }

    fn wait_within<T>(
        &self,
        time: Duration,
        work: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, Reply> {
        let work = std::pin::pin!(work);
        let work = team::scope(Some(TeamName::new(&self.team())), work);
        let limited = async { tokio::time::timeout(time, work).await };
        match self.runtime.block_on(limited) {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(error)) => Err(refused(&error)),
            Err(_) => Err(fault(
                "TIMEOUT",
                format!("the cluster did not answer within {} s; retry", time.as_secs()),
            )),
        }
    }

    /// The same for blobs.
    fn wait_for_blob<T>(&self, work: impl Future<Output = Result<T, String>>) -> Result<T, Reply> {
        let limited = async { tokio::time::timeout(HOST_CALL_TIMEOUT, work).await };
        match self.runtime.block_on(limited) {
            Ok(done) => done.map_err(|error| fault("SERVICE_UNAVAILABLE", error)),
            Err(_) => Err(fault("TIMEOUT", "the nodes did not answer within 5 s; retry")),
        }
    }

    /// Asks another system, with all rights and the plugin's quotas. Check the plugin's rights first.
    fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, Reply> {
        self.wait(ask_leader(&self.context.site.node.others, request))
    }

    fn carry_out(&self, function: &str, arguments: &[Bytes]) -> Result<Reply, Reply> {
        let node = &self.context.site.node;
        let member = &node.member;
        Ok(match (function, arguments) {
            ("now_ms", _) => number(member.wall().0),
            ("hlc_now", _) => number(member.log_time().0),
            ("node_id", _) => number(member.id().0),
            ("is_leader", _) => flag(member.is_leader()),
            ("leader_id", _) => number(member.leader_id().map_or(0, |id| id.0)),
            ("query_host_api_version", _) => Reply::Found(PLUGIN_API_VERSION.into()),
            ("host_capabilities", _) => {
                let mut names: Vec<_> = FUNCTIONS.iter().map(|own| own.name).collect();
                names.retain(|name| *name != "sql_query" || aspen_sql::find_engine().is_ok());
                Reply::Found(json!(names).to_string().into())
            }
            ("blob_has", [hash]) => {
                flag(self.wait_for_blob(blobs::has(&node.blobs, &text(hash)?))?)
            }
            ("blob_get", [hash]) => {
                match self.wait_for_blob(blobs::read(&node.blobs, &text(hash)?))? {
                    Some(data) => Reply::Found(data),
                    None => Reply::NotFound,
                }
            }
            ("blob_put", [data]) => {
                let name = format!("plugin-data:{}", self.context.name);
                let own = node.blobs.for_team(Some(&self.team()));
                let stored = async { Ok(blobs::store(&own, &name, data.clone()).await) };
                Reply::Found(self.wait_for_blob(stored)?.map_err(|error| unstored(&error))?.into())
            }
            ("random_bytes", [count]) => {
                let count = u32_of(count)? as usize;
                if count > MAX_PLUGIN_RANDOM_BYTES {
                    let text = format!("at most {MAX_PLUGIN_RANDOM_BYTES} bytes are possible");
                    return Err(fault("INVALID_REQUEST", text));
                }
                let mut bytes = vec![0; count];
                let filled = OsRng.try_fill_bytes(&mut bytes);
                filled.map_err(|error| fault("INTERNAL_ERROR", error.to_string()))?;
                Reply::Found(bytes.into())
            }
            ("public_key_hex", _) => Reply::Found(node.mesh.entity_id().to_string().into()),
            ("sign", [data]) => Reply::Found(Bytes::copy_from_slice(&(node.sign)(
                SIGN_DOMAIN,
                &self.statement(data),
            ))),
            ("verify", [key, data, signature]) => flag(self.is_signed(key, data, signature)),
            (
                "schedule_timer" | "cancel_timer" | "hook_subscribe" | "hook_unsubscribe",
                [about],
            ) => {
                let registration = registration(function, about)?;
                let mut asked = lock(&self.registrations);
                if asked.len() >= MAX_PLUGIN_REGISTRATIONS {
                    let text = format!(
                        "one call changes at most {MAX_PLUGIN_REGISTRATIONS} timers and subscriptions"
                    );
                    return Err(fault("REGISTRATION_LIMIT", text));
                }
                asked.push(registration);
                done()
            }
            ("hook_list", _) => self.list_hooks()?,
            ("hook_metrics", [name]) => self.hook_metrics(&text(name)?)?,
            ("hook_trigger", [name, payload]) => self.trigger_hook(&text(name)?, payload)?,
            ("sql_query", [query]) => self.query(json(query)?)?,
            ("service_execute", [service, op, params]) => {
                self.use_service(&text(service)?, &text(op)?, params)?
            }
            ("federation_key_origin", [key]) => self.key_origin(key)?,
            ("federation_sources", _) => self.sources()?,
            (_, [name, rest @ ..]) if function.starts_with("doc_") => {
                self.about_documents(function, name, rest)?
            }
            _ => self.about_keys(function, arguments)?,
        })
    }

    /// What the node signs: whose statement it is, and the statement.
    fn statement(&self, data: &[u8]) -> Vec<u8> {
        let name = self.context.name.as_bytes();
        [&(name.len() as u32).to_le_bytes(), name, data].concat()
    }

    fn is_signed(&self, key: &[u8], data: &[u8], signature: &[u8]) -> bool {
        let key = std::str::from_utf8(key).ok().and_then(|text| text.parse::<EntityId>().ok());
        let signature = <[u8; SIGNATURE_BYTES]>::try_from(signature);
        let (Some(key), Ok(signature)) = (key, signature) else { return false };
        verify(&key, SIGN_DOMAIN, &self.statement(data), &signature).is_ok()
    }
}

impl InstanceHost {
    /// The lease that a value is to live with, if the plugin may use it.
    fn lease(&self, id: u64) -> Result<LeaseId, Reply> {
        let lease = LeaseId(id);
        let text =
            "a plugin can use a lease only for the WriteKey request that names it; use ttl_ms";
        (*lock(&self.lease) == Some(lease)).then_some(lease).ok_or_else(|| fault("FORBIDDEN", text))
    }
}

/// Reads and checks a change of timers and subscriptions.
fn registration(function: &str, about: &Bytes) -> Result<Registration, Reply> {
    match function {
        "schedule_timer" => {
            let timer: TimerConfig = json(about)?;
            let allowed = MIN_TIMER_INTERVAL.as_millis()..=MAX_TIMER_INTERVAL.as_millis();
            if !(1..=MAX_TIMER_NAME_BYTES).contains(&timer.name.len()) {
                let text = format!("the name of a timer has 1 to {MAX_TIMER_NAME_BYTES} bytes");
                return Err(fault("TIMER_INVALID", text));
            }
            if !allowed.contains(&timer.interval_ms.into()) {
                let text =
                    format!("interval_ms is not between {} and {}", allowed.start(), allowed.end());
                return Err(fault("TIMER_INVALID", text));
            }
            Ok(Registration::Schedule(timer))
        }
        "cancel_timer" => Ok(Registration::Cancel(text(about)?)),
        "hook_unsubscribe" => Ok(Registration::Unsubscribe(text(about)?)),
        _ => {
            let pattern = text(about)?;
            check_pattern(&pattern).map_err(|text| fault("PATTERN_INVALID", text))?;
            if !TOPICS.iter().any(|topic| aspen_wasm_guest_sdk::matches(&pattern, topic)) {
                let topics = TOPICS.join(", ");
                let text = format!("{pattern:?} names none of the events that exist: {topics}");
                return Err(fault("PATTERN_INVALID", text));
            }
            Ok(Registration::Subscribe(pattern))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_quota_is_no_outage() {
        let full = BlobError::QuotaExceeded(String::new());
        assert!(matches!(unstored(&full), Reply::Error { code, .. } if code == "QUOTA_EXCEEDED"));
    }
}
