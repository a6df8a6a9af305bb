//! SQL. The engine gets only the plugin's keys, so the text of a query needs no check.

use std::time::Duration;

use aspen_api::kv::Consistency;
use aspen_api::limits::MAX_SCAN_LIMIT;
use aspen_api::{ApiError, ErrorCode, Prefix};
use aspen_sql::QueryKeys;
use aspen_wasm_guest_sdk::host::{self, SqlQuery};
use net_wasm::{Host, Reply};
use serde_json::Value;

use super::{HOST_CALL_TIMEOUT, InstanceHost, fault};

/// Time between two checks whether the plugin of a running query was ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

impl InstanceHost {
    pub(super) fn query(&self, query: SqlQuery) -> Result<Reply, Reply> {
        let request = self.request_for(query)?;
        let ended = async {
            while !self.is_ended() {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        let work = async {
            tokio::select! {
                result = self.context.site.node.others.ask(&request) => result,
                () = ended => Err(ApiError::new(ErrorCode::ServiceUnavailable, "the plugin was stopped")),
            }
        };
        let max_wait = Duration::from_millis(request.timeout_ms) + HOST_CALL_TIMEOUT;
        Ok(Reply::Found(self.wait_within(max_wait, work)?.json.into()))
    }

    fn request_for(&self, query: SqlQuery) -> Result<QueryKeys, Reply> {
        let call_ms = self.context.call_time.as_millis() as u64;
        if query.limit > MAX_SCAN_LIMIT || query.timeout_ms > call_ms {
            let text =
                format!("use a limit up to {MAX_SCAN_LIMIT}, and timeout_ms up to {call_ms}");
            return Err(fault("INVALID_REQUEST", text));
        }
        let prefixes = self.context.rights.kv_prefixes.iter().map(|text| text.parse::<Prefix>());
        let prefixes = prefixes.collect::<Result<_, _>>();
        Ok(QueryKeys {
            prefixes: prefixes.map_err(|error| fault("INTERNAL_ERROR", error.to_string()))?,
            text: query.query,
            parameters: Value::Array(query.params).to_string(),
            consistency: match query.consistency {
                host::Consistency::Linearizable => Consistency::Linearizable,
                host::Consistency::Stale => Consistency::Stale,
            },
            max_rows: if query.limit == 0 { 1_000 } else { query.limit },
            timeout_ms: if query.timeout_ms == 0 { call_ms / 2 } else { query.timeout_ms },
        })
    }
}
