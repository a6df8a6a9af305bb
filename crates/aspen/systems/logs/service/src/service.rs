//! The part of a member that lets clients use logs and daemons.

use std::sync::{Arc, OnceLock};

use aspen_api::cluster::HealthReason;
use aspen_api::service::{Caller, Family, Origin, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, family};

use crate::{Clients, OpenLogs, Opened};

/// Tells what is wrong with the logs of a member. Empty until the member stores some.
pub type Faults = Arc<OnceLock<Box<dyn Fn() -> Vec<String> + Send + Sync>>>;

/// Gives clients access to logs and daemons.
pub struct LogService {
    /// The clients that it lets in.
    pub clients: Clients,
    /// For the health of the member.
    pub faults: Faults,
}

impl Service for LogService {
    fn family(&self) -> Family {
        Family { number: family::LOG, name: "log", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default().on(&Arc::new(self.clients.clone()), open)
    }

    fn health_problems(&self) -> Vec<HealthReason> {
        // Other members have copies of the logs, so the node stays ready.
        let faults = self.faults.get().map(|faults| faults()).unwrap_or_default();
        faults.into_iter().map(|text| HealthReason { prevents: None, text }).collect()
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
