//! The part of a member that lets clients use logs and daemons.

use std::sync::Arc;

use aspen_api::service::{Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};

use crate::{AdminKey, Clients, GetAdminKey, OpenLogs, Opened};

/// Gives clients access to logs and daemons.
pub struct LogService {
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
        Routes::default().on(&Arc::new(self.clients.clone()), open).on(
            &self,
            |service, _, _: GetAdminKey| async move {
                Ok(AdminKey { key: (service.admin_key)().to_vec() })
            },
        )
    }
}

async fn open(
    clients: Arc<Clients>,
    caller: Caller,
    request: OpenLogs,
) -> Result<Opened, ApiError> {
    match caller.origin {
        Origin::Mesh(entity) => clients.admit(entity.node_id(), &caller, request.wants),
        Origin::Process | Origin::Door(_) => {
            Err(ApiError::new(ErrorCode::InvalidRequest, "only nodes of the mesh use logs"))
        }
    }
}
