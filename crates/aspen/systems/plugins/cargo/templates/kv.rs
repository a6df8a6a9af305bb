//! Answers for the keys under its prefix, in place of the store: `aspen kv set` and `kv get` ask this
//! plugin.

use aspen_wasm_guest_sdk::{
    AspenPlugin, Data, HostError, Request, Response, host, register_plugin,
};

/// Also stands in plugin.json.
const PREFIX: &str = "my-plugin:";

struct Plugin;

/// The key in the store. `aspen plugin call` may leave the prefix out.
fn full(key: Data) -> Data {
    if key.starts_with(PREFIX.as_bytes()) {
        return key;
    }
    [PREFIX.as_bytes(), &key].concat().into()
}

impl AspenPlugin for Plugin {
    const MANIFEST: &'static str = include_str!("../plugin.json");

    fn handle(request: Request) -> Result<Response, HostError> {
        match request {
            Request::ReadKey { key } => {
                let value = host::kv_get_value(full(key))?;
                Ok(Response::ReadResult { value })
            }
            Request::WriteKey {
                key,
                value,
                ttl_ms,
                lease_id,
            } => {
                host::kv_write_full(full(key), value, ttl_ms, lease_id)?;
                Ok(Response::WriteResult {})
            }
            Request::DeleteKey { key } => {
                let key = full(key);
                let was_deleted = host::kv_get_value(&key)?.is_some();
                host::kv_delete_key(&key)?;
                Ok(Response::DeleteResult { was_deleted })
            }
            Request::CompareAndSwapKey {
                key,
                expected,
                new_value,
            } => {
                let result = host::kv_cas_full(full(key), expected, new_value)?;
                Ok(Response::CompareAndSwapResult {
                    is_success: result.is_success,
                    actual_value: result.actual_value,
                })
            }
            _ => Err(HostError::unhandled()),
        }
    }
}

register_plugin!(Plugin);

#[cfg(test)]
mod tests {
    use aspen_wasm_guest_sdk::testing::TestHost;

    use super::*;

    fn write(key: &str, value: &str) -> Request {
        Request::WriteKey {
            key: key.into(),
            value: value.into(),
            ttl_ms: None,
            lease_id: None,
        }
    }

    #[test]
    fn a_key_has_one_value_with_and_without_the_prefix() {
        let host = TestHost::<Plugin>::start();
        assert_eq!(host.ask(write("a", "1")), Ok(Response::WriteResult {}));
        for key in ["a".to_owned(), format!("{PREFIX}a")] {
            let value = Some("1".into());
            let read = host.ask(Request::ReadKey { key: key.into() });
            assert_eq!(read, Ok(Response::ReadResult { value }));
        }
    }

    #[test]
    fn a_deleted_key_is_absent() {
        let host = TestHost::<Plugin>::start();
        host.ask(write("a", "1")).unwrap();
        for was_deleted in [true, false] {
            let deleted = host.ask(Request::DeleteKey { key: "a".into() });
            assert_eq!(deleted, Ok(Response::DeleteResult { was_deleted }));
        }
    }

    #[test]
    fn a_swap_needs_the_expected_value() {
        let host = TestHost::<Plugin>::start();
        let swap = |expected: Option<&str>, new_value: &str| {
            host.ask(Request::CompareAndSwapKey {
                key: "a".into(),
                expected: expected.map(Data::from),
                new_value: new_value.into(),
            })
        };
        let result = |is_success, actual: Option<&str>| {
            Ok(Response::CompareAndSwapResult {
                is_success,
                actual_value: actual.map(Data::from),
            })
        };
        assert_eq!(swap(None, "1"), result(true, None));
        assert_eq!(swap(Some("0"), "2"), result(false, Some("1")));
        assert_eq!(swap(Some("1"), "2"), result(true, None));
    }
}
