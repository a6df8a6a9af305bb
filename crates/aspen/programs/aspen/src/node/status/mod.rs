//! Reports the status of the cluster: to the web console, as JSON, and to clients of the mesh.
//!
//! Invariants: callers must be allowed to read `/metrics`; values of keys are never shown, and names of locks,
//! queues, services, plugins and jobs only to callers that may list them; without viewers, no other member is
//! asked; all viewers share one poll of the cluster ([`poll`]).

mod buckets;
mod history;
mod overview;
mod poll;
mod report;
mod sample;
mod work;

use std::sync::{Arc, OnceLock};

use aspen_api::service::{Family, Routes, Service, Tier};
use aspen_api::status::{
    ClusterStatus, GetHandover, GetRecentLog, GetStatus, GetVerdict, HandoverResult, ListLost,
    LogResult, StatusResult,
};
use aspen_api::{ApiError, ErrorCode, MemberId, family};
use aspen_listener::{Access, Credentials, Refusal, Web, WebServices};
use axum::Router;
use axum::extract::State;
use axum::http::{HeaderName, header};
use axum::response::IntoResponse;
use axum::routing::get;
use net_health::{Handover, Question, Verdict};
pub(crate) use overview::ConsoleService;
pub(crate) use poll::{Cluster, ClusterAccess};
use report::{with_verdict, without_names};

/// Answers about the whole cluster, once the node has given it its cluster.
#[derive(Default)]
pub(crate) struct StatusService(OnceLock<Cluster>);

impl StatusService {
    /// Begins to answer. It needs the node's other services, so that it is made before they run.
    pub(crate) fn begin(&self, cluster: Cluster) {
        // A node begins once.
        let _ = self.0.set(cluster);
    }

    fn cluster(&self) -> Result<&Cluster, ApiError> {
        let starting = || ApiError::new(ErrorCode::ServiceUnavailable, "the node is starting");
        self.0.get().ok_or_else(starting)
    }

    async fn tell(&self, request: &GetStatus) -> Result<StatusResult, ApiError> {
        shown(&*self.cluster()?.poll().await, request.has_names)
    }

    async fn judge(&self, request: GetVerdict) -> Result<StatusResult, ApiError> {
        let cluster = self.cluster()?;
        let GetVerdict { has_names, without, is_for_good } = request;
        if cluster.reach.node.members().is_removed {
            let text = "this node was removed from the cluster. Take a new ticket from a member";
            return Err(ApiError::new(ErrorCode::ServiceUnavailable, text));
        }
        let members = cluster.reach.members();
        let node = |id: &MemberId| {
            let member = members.iter().find(|member| member.node_id == *id);
            let missing =
                || ApiError::new(ErrorCode::NotFound, format!("node {id} is not a member"));
            member.map(|member| member.addr.entity_id.node_id().0).ok_or_else(missing)
        };
        let without = without.iter().map(node).collect::<Result<_, _>>()?;
        let verdict = cluster.monitor.verdict(&Question { without, is_for_good }).await;
        answer(serde_json::to_string(&if has_names { verdict } else { verdict.without_names() }))
    }

    async fn list_lost(&self, request: ListLost) -> Result<StatusResult, ApiError> {
        let after = request.after.map(|cursor| serde_json::from_str(&cursor)).transpose();
        let after = after.map_err(|_| aspen_api::invalid("invalid cursor"))?.unwrap_or_default();
        answer(serde_json::to_string(&self.cluster()?.monitor.lost(after).await))
    }

    async fn handover(&self) -> Result<HandoverResult, ApiError> {
        let Handover { left, bytes, .. } = self.cluster()?.monitor.handovers().await;
        Ok(HandoverResult { left, bytes })
    }
}

/// The result of a poll, as a caller may see it.
fn shown(
    (status, verdict): &(ClusterStatus, Verdict),
    has_names: bool,
) -> Result<StatusResult, ApiError> {
    answer(serde_json::to_string(&if has_names {
        with_verdict(status.clone(), verdict)
    } else {
        with_verdict(without_names(status.clone()), &verdict.clone().without_names())
    }))
}

fn answer(json: serde_json::Result<String>) -> Result<StatusResult, ApiError> {
    let json = json.map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))?;
    Ok(StatusResult { json })
}

impl Service for StatusService {
    fn family(&self) -> Family {
        Family { number: family::STATUS, name: "status", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self, |s, _, request: GetStatus| async move { s.tell(&request).await })
            .on(&self, |s, _, request: GetVerdict| async move { s.judge(request).await })
            .on(&self, |s, _, request: ListLost| async move { s.list_lost(request).await })
            .on(&self, |s, _, _: GetHandover| async move { s.handover().await })
            .on(&self, |_, _, _: GetRecentLog| async {
                Ok(LogResult { text: net_console::recent_log() })
            })
    }
}

/// `/status.json`, for these callers.
pub(crate) fn web(viewers: WebServices) -> Web {
    let routes = Router::new().route("/", get(json)).with_state(Arc::new(viewers));
    Web::new("/status.json", routes).open_to(Access::Machine)
}

/// The status as JSON, as this caller may see it.
async fn status(viewers: &WebServices, caller: &Credentials) -> Result<String, ApiError> {
    let token = caller.token();
    let whole = viewers.callers.call(token, GetStatus { has_names: true }).await;
    let status = match whole {
        Ok(status) => status,
        Err(_) => viewers.machine.call(token, GetStatus { has_names: false }).await?,
    };
    Ok(status.json)
}

/// The answer is of this moment, and of the type that it claims.
const FRESH: [(HeaderName, &str); 2] =
    [(header::CACHE_CONTROL, "no-store"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];

async fn json(
    State(viewers): State<Arc<WebServices>>,
    caller: Credentials,
) -> Result<impl IntoResponse, Refusal> {
    let status = status(&viewers, &caller).await?;
    Ok((FRESH, [(header::CONTENT_TYPE, "application/json")], status + "\n"))
}
