//! Try functions of the host from the command line, on a cluster for development.
//!
//! `aspen plugin call host-calls service '["counter", "add", {"name": "try:a", "amount": 1}]'` counts.
//! `random` fails, because the manifest lacks its permission.

use aspen_wasm_guest_sdk::serde_json::from_value;
use aspen_wasm_guest_sdk::{
    AspenPlugin, Data, HostError, Request, Response, Value, host, json, register_plugin,
};

struct HostCalls;

/// A slow request: it lasts until a key exists, or until the time for a call is over.
fn wait(key: &str) -> Result<Data, HostError> {
    host::log_info_msg(&format!("waiting for {key}"));
    loop {
        if let Some(value) = host::kv_get_value(key)? {
            return Ok(value);
        }
    }
}

impl AspenPlugin for HostCalls {
    const MANIFEST: &'static str = include_str!("../plugin.json");

    fn handle(request: Request) -> Result<Response, HostError> {
        let Request::Custom { name, payload } = request else { return Err(HostError::unhandled()) };
        let text = from_value::<String>;
        Ok(Response::Custom(match name.as_str() {
            "get" => json!(host::kv_get_value(text(payload)?)?),
            "wait" => json!(wait(&text(payload)?)?),
            "random" => json!(host::get_random_bytes(from_value(payload)?)?),
            "timer" => json!(host::schedule_timer_on_host(&from_value(payload)?)?),
            "subscribe" => json!(host::subscribe_hook_events(&text(payload)?)?),
            "hooks" => json!(host::list_hooks()?),
            "metrics" => json!(host::get_hook_metrics(&text(payload)?)?),
            "trigger" => {
                let (hook, data): (String, Value) = from_value(payload)?;
                json!(host::trigger_hook(&hook, &data)?)
            }
            "service" => {
                let (service, op, params): (String, String, Value) = from_value(payload)?;
                host::execute_service(&service, &op, &params)?
            }
            "sql" => json!(host::execute_sql(&from_value(payload)?)?),
            "capabilities" => json!(host::get_host_capabilities()?),
            _ => return Err(HostError::unhandled()),
        }))
    }
}

register_plugin!(HostCalls);
