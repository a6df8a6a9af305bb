//! The log service: grants clients access to a member's logs and daemons.

use std::sync::Arc;

use aspen_api::service::{Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};
use aspen_logs::{AdminKey, GetAdminKey, Intent, OpenLogs, Opened};
use aspen_part::{PassHolder, Site};

use crate::Clients;

/// Gives clients access to logs and daemons.
pub struct LogService {
    /// The node.
    pub site: Site,
    /// The clients that it lets in.
    pub clients: Clients,
    /// Gives the key of [`GetAdminKey`].
    pub admin_key: Box<dyn Fn() -> [u8; 32] + Send + Sync>,
}

impl Service for LogService {
    fn family(&self) -> Family {
        Family { number: family::LOG, name: "log", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&self, open).on(&self, |service, _, _: GetAdminKey| async move {
            Ok(AdminKey { key: (service.admin_key)().to_vec() })
        })
    }
}

async fn open(
    service: Arc<LogService>,
    caller: Caller,
    request: OpenLogs,
) -> Result<Opened, ApiError> {
    match caller.origin {
        Origin::Mesh(entity) => {
            let holder = PassHolder::named(&service.site, &caller).await?;
            let asks_for_rights = !request.wants.is_empty();
            let wants: Vec<Intent> =
                request.wants.into_iter().flat_map(|want| want.resolve(&caller)).collect();
            if asks_for_rights && wants.is_empty() {
                let text = "the token has no right for logs or daemons, such as log-read:NAME";
                return Err(ApiError::new(ErrorCode::Forbidden, text));
            }
            service.clients.admit(entity.node_id(), holder, wants)
        }
        Origin::Process | Origin::Listener(_) => {
            Err(ApiError::new(ErrorCode::InvalidRequest, "only nodes of the mesh use logs"))
        }
    }
}
