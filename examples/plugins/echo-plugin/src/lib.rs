//! A plugin that answers with what it is asked. It needs no permissions and keeps no keys.
//!
//! `aspen plugin call echo-plugin echo '{"a": 1}'` prints `{"a": 1}`.

use aspen_wasm_guest_sdk::{AspenPlugin, HostError, Request, Response, register_plugin};

struct Echo;

impl AspenPlugin for Echo {
    const MANIFEST: &'static str = include_str!("../plugin.json");

    fn handle(request: Request) -> Result<Response, HostError> {
        match request {
            Request::Ping => Ok(Response::Pong),
            Request::ReadKey { key } => Ok(Response::ReadResult { value: Some(key) }),
            Request::Custom { name, payload } if name == "echo" => Ok(Response::Custom(payload)),
            _ => Err(HostError::unhandled()),
        }
    }
}

register_plugin!(Echo);

#[cfg(test)]
mod tests {
    use aspen_wasm_guest_sdk::json;
    use aspen_wasm_guest_sdk::testing::TestHost;

    use super::*;

    #[test]
    fn answers_repeat_the_request() {
        let host = TestHost::<Echo>::start();
        assert_eq!(host.ask(Request::Ping), Ok(Response::Pong));
        let read = host.ask(Request::ReadKey { key: "a".into() });
        assert_eq!(read, Ok(Response::ReadResult { value: Some("a".into()) }));
        assert_eq!(host.custom("echo", json!([1])), Ok(Response::Custom(json!([1]))));
        assert_eq!(host.custom("other", json!([1])), Err(HostError::unhandled()));
    }
}
