//! Counters that any number of clients increment at once.
//!
//! `aspen plugin call kv-counter increment '{"name": "visits", "by": 2}'` prints the new value. The plugin
//! also answers `aspen kv get counter:visits`, because `counter:` is its prefix and it handles `ReadKey`.

use aspen_wasm_guest_sdk::{
    AspenPlugin, Data, HostError, Request, Response, Value, host, json, register_plugin,
};

struct Counter;

/// A counter that was never incremented is 0.
fn number(value: Option<&Data>) -> i64 {
    value.and_then(|value| value.as_str()?.parse().ok()).unwrap_or(0)
}

fn invalid(text: &str) -> HostError {
    HostError::new("INVALID_REQUEST", text)
}

/// Adds to a counter. Clients that add at the same time do not overwrite each other's changes, because the
/// store sets the key only if it still has the value that was read.
fn increment(key: &str, by: i64) -> Result<i64, HostError> {
    let value = host::cas_update(key, |old| number(old).saturating_add(by).to_string().into())?;
    Ok(number(Some(&value)))
}

impl AspenPlugin for Counter {
    const MANIFEST: &'static str = include_str!("../plugin.json");

    fn handle(request: Request) -> Result<Response, HostError> {
        let (action, payload) = match request {
            Request::Custom { name, payload } => (name, payload),
            Request::ReadKey { key } => {
                let value = number(host::kv_get_value(key)?.as_ref()).to_string();
                return Ok(Response::ReadResult { value: Some(value.into()) });
            }
            _ => return Err(HostError::unhandled()),
        };
        let name = payload["name"].as_str().ok_or_else(|| invalid("name must be a text"))?;
        let key = format!("counter:{name}");
        let value = match action.as_str() {
            "get" => number(host::kv_get_value(key)?.as_ref()),
            "increment" => {
                let by = payload.get("by").map_or(Some(1), Value::as_i64);
                increment(&key, by.ok_or_else(|| invalid("by must be a whole number"))?)?
            }
            _ => return Err(HostError::unhandled()),
        };
        Ok(Response::Custom(json!(value)))
    }
}

register_plugin!(Counter);

#[cfg(test)]
mod tests {
    use aspen_wasm_guest_sdk::testing::TestHost;

    use super::*;

    #[test]
    fn increments_add_up() {
        let host = TestHost::<Counter>::start();
        let visits = json!({ "name": "visits" });
        assert_eq!(host.custom("get", visits.clone()), Ok(Response::Custom(json!(0))));
        assert_eq!(host.custom("increment", visits.clone()), Ok(Response::Custom(json!(1))));
        let by = json!({ "name": "visits", "by": -5 });
        assert_eq!(host.custom("increment", by), Ok(Response::Custom(json!(-4))));
        assert_eq!(host.custom("get", visits), Ok(Response::Custom(json!(-4))));
        assert_eq!(host.get("counter:visits"), Some("-4".into()));
    }

    #[test]
    fn reads_of_keys_see_the_counters() {
        let host = TestHost::<Counter>::start();
        let read = |key: &str| host.ask(Request::ReadKey { key: key.into() });
        let found = |value: &str| Ok(Response::ReadResult { value: Some(value.into()) });
        assert_eq!(read("counter:new"), found("0"));
        host.set("counter:old", "7").unwrap();
        assert_eq!(read("counter:old"), found("7"));
        assert_eq!(read("other").unwrap_err().code, "KV_PREFIX_DENIED");
    }

    #[test]
    fn wrong_payloads_are_refused() {
        let host = TestHost::<Counter>::start();
        for payload in [json!(null), json!({ "name": 1 }), json!({ "name": "a", "by": "2" })] {
            assert_eq!(host.custom("increment", payload).unwrap_err().code, "INVALID_REQUEST");
        }
    }
}
