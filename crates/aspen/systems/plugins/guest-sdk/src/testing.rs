//! Test a plugin natively, without a module and a node.
//!
//! The host of a test keeps keys in memory and refuses what a node would refuse: permissions that the manifest
//! lacks, and keys of others. Each thread has one, so tests do not disturb each other.

mod mocks;
mod store;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::marker::PhantomData;
use std::ops::RangeInclusive;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::functions::{FUNCTIONS, Reply};
use crate::host::TimerConfig;
use crate::{
    AspenPlugin, Data, Event, HostError, PLUGIN_API_VERSION, Request, Response, check_pattern,
    matches,
};
use store::Store;

/// How long a timer can wait.
const INTERVALS_MS: RangeInclusive<u64> = 1_000..=86_400_000;

thread_local! {
    static HOST: RefCell<State> = RefCell::default();
}

/// What a manifest says about rights.
#[derive(Default, Deserialize)]
struct Rights {
    name: String,
    #[serde(default)]
    kv_prefixes: Vec<String>,
    #[serde(default)]
    permissions: BTreeMap<String, bool>,
    #[serde(default)]
    services: Vec<String>,
}

#[derive(Default)]
struct State {
    rights: Rights,
    store: Store,
    blobs: BTreeMap<String, Vec<u8>>,
    timers: BTreeMap<String, TimerConfig>,
    subscriptions: BTreeSet<String>,
    log: Vec<String>,
    mocks: BTreeMap<String, mocks::Mock>,
}

fn denied(code: &str, text: String) -> Reply {
    Reply::Error(HostError::new(code, text))
}

fn flag(is_so: bool) -> Reply {
    Reply::Found(vec![is_so.into()])
}

fn number(number: u64) -> Reply {
    Reply::Found(number.to_le_bytes().into())
}

/// Bytes that differ in each call. They are good enough for tests only.
fn random(count: &[u8]) -> Reply {
    let Ok(count @ ..=4_096) = count.try_into().map(u32::from_le_bytes) else {
        return denied("INVALID_REQUEST", "at most 4096 bytes are possible".into());
    };
    let source = RandomState::new();
    Reply::Found((0..count).map(|at| source.hash_one(at) as u8).collect())
}

fn json<T>(bytes: &[u8], act: impl FnOnce(T) -> Reply) -> Reply
where
    T: for<'de> Deserialize<'de>,
{
    serde_json::from_slice(bytes).map_or_else(|error| Reply::Error(error.into()), act)
}

pub(crate) fn log(_: i32, text: &str) {
    HOST.with_borrow_mut(|host| host.log.push(text.to_owned()));
}

/// Carries out a function of the host.
pub(crate) fn call(function: &'static str, arguments: &[&[u8]]) -> Reply {
    HOST.with_borrow_mut(|host| host.call(function, arguments))
}

impl State {
    fn call(&mut self, function: &'static str, arguments: &[&[u8]]) -> Reply {
        let own = FUNCTIONS.iter().find(|own| own.name == function);
        let permission = own.map_or("", |own| own.permission);
        if let Err(error) = self.rights.allow(permission) {
            return Reply::Error(error);
        }
        let text = |at: usize| String::from_utf8_lossy(arguments[at]).into_owned();
        match function {
            "now_ms" | "hlc_now" => number(self.store.now_ms),
            "node_id" | "leader_id" => number(1),
            "is_leader" => flag(true),
            "query_host_api_version" => Reply::Found(PLUGIN_API_VERSION.into()),
            "host_capabilities" => {
                let mut names: Vec<_> = FUNCTIONS.iter().map(|own| own.name).collect();
                names.retain(|name| !mocks::NAMES.contains(name) || self.mocks.contains_key(*name));
                Reply::Found(json!(names).to_string().into())
            }
            "blob_has" => flag(self.blobs.contains_key(&text(0))),
            "blob_get" => self.blobs.get(&text(0)).cloned().map_or(Reply::NotFound, Reply::Found),
            "blob_put" => {
                // Any name does that is the same for the same bytes.
                let hash = arguments[0].iter().fold(0xcbf2_9ce4_8422_2325u64, |hash, byte| {
                    (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
                });
                let name = format!("{hash:064x}");
                self.blobs.insert(name.clone(), arguments[0].into());
                Reply::Found(name.into())
            }
            "schedule_timer" => json(arguments[0], |timer: TimerConfig| {
                if !INTERVALS_MS.contains(&timer.interval_ms) {
                    let text = format!("interval_ms is not in {INTERVALS_MS:?}");
                    return denied("TIMER_INVALID", text);
                }
                self.timers.insert(timer.name.clone(), timer);
                Reply::Found(Vec::new())
            }),
            "cancel_timer" => {
                self.timers.remove(&text(0));
                Reply::Found(Vec::new())
            }
            "hook_subscribe" => match check_pattern(&text(0)) {
                Ok(()) => {
                    self.subscriptions.insert(text(0));
                    Reply::Found(Vec::new())
                }
                Err(text) => denied("PATTERN_INVALID", text),
            },
            "hook_unsubscribe" => {
                self.subscriptions.remove(&text(0));
                Reply::Found(Vec::new())
            }
            "random_bytes" => random(arguments[0]),
            _ if mocks::NAMES.contains(&function) => {
                self.call_mock(function, arguments).map_or_else(Reply::Error, Reply::Found)
            }
            "sign" | "verify" | "public_key_hex" => {
                let text = format!("the host of tests has no keys: {function}");
                denied("CAPABILITY_UNAVAILABLE", text)
            }
            // The host of tests follows no cluster, so all keys are local.
            "federation_sources" => Reply::Found("[]".into()),
            "federation_key_origin" => {
                let found = self.call("kv_get", arguments).value();
                found.map_or_else(Reply::Error, |_| Reply::Found("null".into()))
            }
            _ if function.starts_with("doc_") => {
                let text = format!("the host of tests has no documents: {function}");
                denied("CAPABILITY_UNAVAILABLE", text)
            }
            _ => self.store.call(&self.rights, function, arguments),
        }
    }
}

impl Rights {
    fn allow(&self, permission: &str) -> Result<(), HostError> {
        if permission.is_empty() || self.permissions.get(permission).is_some_and(|given| *given) {
            return Ok(());
        }
        let text = format!("the manifest does not have the permission {permission}");
        Err(HostError::new("PERMISSION_DENIED", text))
    }

    fn own(&self, key: &[u8]) -> Result<(), HostError> {
        let usual = [format!("__plugin:{}:", self.name)];
        let own = if self.kv_prefixes.is_empty() { &usual[..] } else { &self.kv_prefixes };
        if own.iter().any(|prefix| key.starts_with(prefix.as_bytes())) {
            Ok(())
        } else {
            let key = String::from_utf8_lossy(key);
            let text = format!("the key {key:?} is not under the plugin's prefixes");
            Err(HostError::new("KV_PREFIX_DENIED", text))
        }
    }
}

/// Runs a plugin as a node would, in the memory of a test.
pub struct TestHost<P> {
    // The state is that of the thread.
    plugin: PhantomData<*const P>,
}

impl<P: AspenPlugin> TestHost<P> {
    /// Starts a plugin with an empty store. Panics if the manifest is wrong or the plugin does not start.
    #[expect(clippy::expect_used, reason = "a test fails by panicking")]
    pub fn start() -> Self {
        let rights = serde_json::from_str(P::MANIFEST).expect("the manifest must be JSON");
        let mut state = State { rights, ..State::default() };
        state.store.advance(1_700_000_000_000);
        HOST.with_borrow_mut(|host| *host = state);
        P::init().expect("the plugin must start");
        Self { plugin: PhantomData }
    }

    /// Gives the answers of a function that needs a cluster. Without a mock, the function is unavailable, as
    /// during `init`. Panics for other functions, and if `answer` calls the host.
    ///
    /// | Function | Input of `answer` |
    /// |---|---|
    /// | `hook_list` | `null` |
    /// | `hook_metrics` | `{"name"}` |
    /// | `hook_trigger` | `{"name", "payload"}` |
    /// | `service_execute` | `{"service", "op", "params"}` |
    /// | `sql_query` | a [`SqlQuery`](crate::host::SqlQuery) |
    pub fn mock(
        &self,
        function: &str,
        answer: impl FnMut(Value) -> Result<Value, HostError> + 'static,
    ) {
        assert!(mocks::NAMES.contains(&function), "only {:?} can have a mock", mocks::NAMES);
        HOST.with_borrow_mut(|host| host.mocks.insert(function.to_owned(), Box::new(answer)));
    }

    /// Asks the plugin.
    pub fn ask(&self, request: Request) -> Result<Response, HostError> {
        P::handle(request)
    }

    /// Sends a custom request.
    pub fn custom(&self, name: &str, payload: Value) -> Result<Response, HostError> {
        P::handle(Request::Custom { name: name.into(), payload })
    }

    /// Reads any key of the store, as a client does.
    pub fn get(&self, key: &str) -> Option<Data> {
        HOST.with_borrow(|host| host.store.get(key.as_bytes()))
    }

    /// Sets any key of the store, as a client does, and tells the plugin if it has subscribed to it.
    pub fn set(&self, key: &str, value: &str) -> Result<(), HostError> {
        let event = HOST.with_borrow_mut(|host| {
            let is_create = host.store.get(key.as_bytes()).is_none();
            let revision = host.store.set(key.into(), value.into());
            let payload =
                json!({ "key": key, "size": value.len(), "is_create": is_create, "value": value });
            let topic = "hooks.kv.write_committed".to_owned();
            let timestamp_ms = host.store.now_ms;
            Event { topic, revision: Some(revision), timestamp_ms, node_id: 1, payload }
        });
        let is_told = HOST.with_borrow(|host| {
            host.rights.own(key.as_bytes()).is_err()
                && host.subscriptions.iter().any(|pattern| matches(pattern, &event.topic))
        });
        if is_told { P::on_hook_event(&event) } else { Ok(()) }
    }

    /// Lets time pass, so that keys expire. Timers fire only with [`fire`](Self::fire).
    pub fn advance(&self, ms: u64) {
        HOST.with_borrow_mut(|host| host.store.advance(ms));
    }

    /// Lets a timer fire. Fails if the plugin has not scheduled it.
    pub fn fire(&self, timer: &str) -> Result<(), HostError> {
        let found = HOST.with_borrow_mut(|host| {
            let found = host.timers.get(timer).cloned();
            if found.as_ref().is_some_and(|timer| !timer.repeating) {
                host.timers.remove(timer);
            }
            found
        });
        found
            .ok_or_else(|| HostError::new("TIMER_INVALID", format!("there is no timer {timer}")))?;
        P::on_timer(timer)
    }

    /// What the plugin has logged.
    pub fn log(&self) -> Vec<String> {
        HOST.with_borrow(|host| host.log.clone())
    }
}
