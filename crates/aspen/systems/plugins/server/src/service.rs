//! Request handlers of the plugin service.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::service::{BoxFuture, Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_federation::ForwardCall;
use aspen_plugin_api::requests::{
    CallPlugin, GetPluginStates, PluginLog, PluginReply, PluginStates, ReadPluginLog,
};
use aspen_wasm_guest_sdk::Response;
use net_types::lock;
use prometheus::core::Collector;

use crate::admin;
use crate::catalog::INSTALLED;
use crate::plugins::{Plugins, ask, check_lease};
use crate::running::Task;

/// Runs the cluster's plugins on a node, and answers the requests about them.
pub(crate) struct PluginService {
    plugins: Arc<Plugins>,
    following: Mutex<Option<Task>>,
}

impl PluginService {
    pub(crate) fn new(plugins: Arc<Plugins>) -> Self {
        Self { plugins, following: Mutex::default() }
    }
}

fn missing(name: &str) -> ApiError {
    let text = format!("PLUGIN_NOT_FOUND: no plugin is called {name}, or it is disabled");
    ApiError::new(ErrorCode::NotFound, text)
}

/// Sends the call of a plugin that this cluster lacks to another cluster.
async fn forward(
    plugins: &Plugins,
    caller: &Caller,
    call: CallPlugin,
) -> Result<PluginReply, ApiError> {
    let site = &plugins.site;
    let name = call.plugin.to_string();
    // Calls from other clusters come from the process, so none travels twice. A lease has no meaning elsewhere.
    let may_leave = caller.origin != Origin::Process && call.call.lease().is_none();
    INSTALLED.key(&name).map_err(|_| missing(&name))?;
    // The read is linearizable: this node may not have seen the installation yet.
    match INSTALLED.get(&site.own_store, &name).await? {
        Some(row) if row.value.enabled => {
            let text = format!("PLUGIN_LOADING: this node has not started {name} yet; retry");
            return Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
        }
        None if may_leave => {}
        _ => return Err(missing(&name)),
    }
    site.node.others.ask(&ForwardCall { call }).await.map_err(|error| match error.code {
        ErrorCode::NotFound | ErrorCode::Unsupported => missing(&name),
        _ => error,
    })
}

async fn call(
    plugins: Arc<Plugins>,
    caller: Caller,
    request: CallPlugin,
) -> Result<PluginReply, ApiError> {
    check_lease(&request.call, caller.reach.as_ref())?;
    let name = request.plugin.to_string();
    let Some(slot) = plugins.slot(&name) else { return forward(&plugins, &caller, request).await };
    let answer = match ask(&name, &slot, request.call).await? {
        Ok(answer) => String::from_utf8(answer.into()).map_err(|_| {
            ApiError::new(ErrorCode::InternalError, "the answer of the plugin is no text")
        })?,
        // An answer, and no error of the node, so that the client does not ask another node to fail the same
        // way.
        Err(error) => {
            let response = Response::Error { code: error.code.into(), message: error.message };
            serde_json::to_string(&response).unwrap_or_default()
        }
    };
    Ok(PluginReply { response: answer })
}

async fn states(
    plugins: Arc<Plugins>,
    _: Caller,
    _: GetPluginStates,
) -> Result<PluginStates, ApiError> {
    let all = plugins.slots();
    Ok(PluginStates {
        node_id: plugins.site.node.member.id(),
        revision: plugins.revision.load(Ordering::Relaxed),
        plugins: all.iter().map(|(name, slot)| slot.status(name)).collect(),
    })
}

async fn log(
    plugins: Arc<Plugins>,
    _: Caller,
    request: ReadPluginLog,
) -> Result<PluginLog, ApiError> {
    let slot = plugins.slot(&request.name).ok_or_else(|| missing(&request.name))?;
    Ok(PluginLog { lines: slot.log.after(request.after) })
}

impl Service for PluginService {
    fn family(&self) -> Family {
        let number = family::PLUGIN;
        let name = "plugins";
        Family { number, name, tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let stores = Arc::new(admin::Stores::of(&self.plugins.site));
        Routes::default()
            .on(&self.plugins, call)
            .on(&self.plugins, states)
            .on(&self.plugins, log)
            .on(&stores, admin::install)
            .on(&stores, admin::change)
            .on(&stores, admin::list)
            .on(&stores, admin::reload)
            .on(&stores, admin::add_author)
            .on(&stores, admin::remove_author)
            .on(&stores, admin::authors)
    }

    fn start(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async {
            // A node that belongs to no cluster yet has no list of plugins. It is read later then.
            let _ = self.plugins.read().await;
            let following = self.plugins.site.node.pool.spawn(self.plugins.clone().follow());
            *lock(&self.following) = Some(Task(following));
            Ok(())
        })
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let plugins = self.plugins.clone();
        vec![net_metrics::collector("aspen_plugins", move |families| {
            let all: Vec<_> =
                plugins.slots().into_iter().map(|(n, slot)| (n, slot.all_counts())).collect();
            let Some((_, first)) = all.first() else { return };
            for (at, (name, _)) in first.iter().enumerate() {
                let rows = all.iter().map(|(plugin, counts)| (plugin.clone(), counts[at].1));
                let help = "A count of each plugin on this node.";
                families.counters(&format!("aspen_plugin_{name}"), help, "plugin", rows);
            }
        })]
    }

    fn stop(&self, within: Duration) -> BoxFuture<'_, ()> {
        drop(lock(&self.following).take());
        Box::pin(self.plugins.stop(within))
    }
}
