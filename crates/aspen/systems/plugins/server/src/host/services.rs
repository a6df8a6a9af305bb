//! The checks of `service_execute`. `coordination.rs` has its operations.

use net_wasm::Reply;
use serde_json::{Map, Value, json};

use super::{InstanceHost, answer, fault};
use crate::coordination;

impl InstanceHost {
    pub(super) fn allow_service(&self, service: &str) -> Result<(), Reply> {
        if self.context.rights.services.contains(service) {
            return Ok(());
        }
        let text = format!("the plugin's services do not list {service:?}");
        Err(self.refuse(&self.context.counts.permission_denied, "PERMISSION_DENIED", text))
    }

    pub(super) fn use_service(
        &self,
        service: &str,
        op: &str,
        params: &[u8],
    ) -> Result<Reply, Reply> {
        self.allow_service(service)?;
        let mut params: Map<String, Value> = super::json(params)?;
        let Some(Value::String(name)) = params.remove("name") else {
            return Err(fault("INVALID_REQUEST", "add a \"name\" under the plugin's prefixes"));
        };
        let name = self.key(name.as_bytes())?;
        let operation = json!({ service: { op: params } }).to_string();
        let others = &self.context.site.node.others;
        let plugin = &self.context.name;
        answer(&self.wait(coordination::run(others, plugin, name, &operation))?)
    }
}
