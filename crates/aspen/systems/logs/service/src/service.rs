//! The part of a member that lets clients use logs and daemons.

use std::sync::Arc;

use aspen_api::service::{Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};

use crate::{Clients, OpenLogs, Opened};

/// Gives clients access to logs and daemons.
pub struct LogService {
    /// The clients that it lets in.
    pub clients: Clients,
}

impl Service for LogService {
    fn family(&self) -> Family {
        Family { number: family::LOG, name: "log", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&Arc::new(self.clients.clone()), open)
    }
}

async fn open(
    clients: Arc<Clients>,
    caller: Caller,
    request: OpenLogs,
) -> Result<Opened, ApiError> {
    match caller.origin {
        Origin::Mesh(entity) => {
            clients.admit(entity.node_id(), caller.team.as_deref(), request.wants)
        }
        Origin::Process | Origin::Door(_) => {
            Err(ApiError::new(ErrorCode::InvalidRequest, "only nodes of the mesh use logs"))
        }
    }
}
