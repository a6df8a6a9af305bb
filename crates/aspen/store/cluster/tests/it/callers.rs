//! What a node makes of who asks.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::kv::{Lifetime, NumberRange, Transact, TransactResult, TransactionOperation};
use aspen_api::lease::{LeaseGrant, LeaseKeepalive};
use aspen_api::service::{Family, Origin, Routes, Service, Tier};
use aspen_api::{
    ApiError, ErrorCode, KeySet, KeyValueStore, Kind, LeaseId, Needs, Request, RequestFrame,
    RequestId, Response, family, request,
};
use aspen_cluster::disk::MemoryDisk;
use aspen_cluster::limits::DEFAULT_MAX_CLIENTS;
use aspen_cluster::{
    AuthContext, Authorizer, ClusterConfig, ClusterNode, Permit, RequestServer, core_services,
};
use bytes::Bytes;

use crate::client::{answer, get, key, put, request_id, set, swap};
use crate::mesh::{TestCluster, config, entity};

/// Lets entity `n` touch the keys of leases that begin with `n`, and entity 99 all.
struct ByNumber;

impl Authorizer for ByNumber {
    fn authorize<'r>(
        &self,
        call: &AuthContext<'_>,
        _: &dyn Fn() -> Needs<'r>,
    ) -> Result<Permit, ApiError> {
        let reach = match call.origin {
            Origin::Mesh(caller) if caller != entity(99) => {
                Some(KeySet::under([caller.0[0].to_string().parse().unwrap()]))
            }
            _ => None,
        };
        Ok(Permit { reach, ..Permit::default() })
    }

    fn trusts_mesh(&self) -> bool {
        false
    }
}

async fn send_as<R: Request>(
    node: &ClusterNode,
    caller: u64,
    id: RequestId,
    request: R,
) -> Result<R::Reply, ApiError> {
    let frame = RequestFrame::of(&request, id, None);
    let answer = answer(node, entity(caller), frame).await;
    Response::<R::Reply>::decode(answer).unwrap().result
}

#[tokio::test(start_paused = true)]
async fn keepalives_that_come_together_are_judged_by_their_own_callers() {
    let cluster = TestCluster::unformed(0).await;
    let guarded =
        ClusterConfig { authorizer: Arc::new(ByNumber), ..config(1, Arc::new(MemoryDisk::new())) };
    let node = ClusterNode::start(guarded, cluster.mesh.end(1)).await.unwrap();
    node.init().await.unwrap();
    for id in [7, 8] {
        let grant = LeaseGrant { lease_id: Some(LeaseId(id)), ttl_seconds: 60 };
        send_as(&node, 99, RequestId::NONE, grant).await.unwrap();
        let lifetime = Lifetime::Lease { lease_id: LeaseId(id) };
        let write = set(key(&format!("{id}/x")), "v".into(), lifetime);
        send_as(&node, 99, RequestId::NONE, write).await.unwrap();
    }
    let renew = |caller, id| {
        let renewal = LeaseKeepalive { lease_id: LeaseId(id) };
        send_as(&node, caller, RequestId::NONE, renewal)
    };
    let before = node.applied().unwrap().index;
    let (own, foreign, gone, other, any) =
        tokio::join!(renew(7, 7), renew(7, 8), renew(7, 9), renew(8, 8), renew(99, 8));
    assert_eq!(own.unwrap().ttl_seconds, 60);
    assert_eq!(foreign.unwrap_err().code, ErrorCode::Forbidden);
    assert_eq!(gone.unwrap_err().code, ErrorCode::NotFound);
    assert!(other.is_ok() && any.is_ok());
    assert_eq!(node.applied().unwrap().index - before, 3, "an entry for each set of keys");
}

#[tokio::test(start_paused = true)]
async fn a_recorded_answer_is_for_its_caller_alone() {
    let cluster = TestCluster::formed(1).await;
    let node = &cluster.nodes[&1];
    put(node, "secret", "s").await.unwrap();
    let look = || swap(key("secret"), Some("guess".into()), "new".into());
    let shown = send_as(node, 7, request_id(1), look()).await.unwrap();
    assert_eq!(send_as(node, 7, request_id(1), look()).await, Ok(shown.clone()));
    let other = set(key("own"), "v".into(), Lifetime::Forever {});
    let written = send_as(node, 8, request_id(1), other).await.unwrap();
    assert_ne!(written, shown, "a client's id is worth nothing to others");
    assert_eq!(get(node, "own").await.unwrap().as_deref(), Some("v"));
}

request! {
    /// Adds 1 to a number, whichever member is asked.
    pub struct Count {}
    number: family::FIRST_PLUGIN, 0;
    reply: Done;
    kind: |_| Kind::Local;
    needs: |_| Needs::Open;

    /// Succeeds for services of members.
    pub struct AreYouService {}
    number: family::FIRST_PLUGIN, 1;
    reply: Done;
    kind: |_| Kind::Local;
    needs: |_| Needs::Open;
}

struct Counting(ClusterNode);

impl Service for Counting {
    fn family(&self) -> Family {
        let number = family::FIRST_PLUGIN;
        Family { number, name: "counting", tier: Tier::Plugin }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let routes = Routes::default().on(&self, |_, caller, _: AreYouService| async move {
            let refuse = || Err(ApiError::new(ErrorCode::Forbidden, "for services"));
            if caller.is_service { Ok(Done {}) } else { refuse() }
        });
        routes.on(&self, |s, caller, _: Count| async move {
            let add = TransactionOperation::Add {
                key: key("count"),
                amount: 1,
                is_subtraction: false,
                range: NumberRange::Unsigned,
            };
            s.0.store().transact_once(caller.request_id, Transact::always([add])).await?;
            Ok(Done {})
        })
    }
}

/// Sends a frame to a node that has the service.
async fn ask(node: &ClusterNode, caller: u64, frame: Bytes) -> Result<Done, ApiError> {
    let services =
        core_services(node, node.state(), &prometheus::Registry::new(), Vec::new()).unwrap();
    let services = services.with(Counting(node.clone())).unwrap();
    let server = RequestServer::new(node.clone(), services, DEFAULT_MAX_CLIENTS);
    let answer = server.handle(entity(caller), frame).await;
    Response::<Done>::decode(answer).unwrap().result
}

/// Has client 7 count on a node.
async fn count_on(node: &ClusterNode, id: RequestId) {
    ask(node, 7, RequestFrame::of(&Count {}, id, None)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn services_of_members_are_told_from_clients_also_without_a_request_id() {
    let cluster = TestCluster::formed(1).await;
    let node = &cluster.nodes[&1];
    let ours = RequestFrame::passed_on(&AreYouService {}, RequestId::NONE);
    let clients = RequestFrame::of(&AreYouService {}, RequestId::NONE, None);
    assert_eq!(ask(node, 1, ours.clone()).await, Ok(Done {}));
    assert_eq!(ask(node, 1, clients.clone()).await.unwrap_err().code, ErrorCode::Forbidden);
    assert_eq!(ask(node, 7, clients).await.unwrap_err().code, ErrorCode::Forbidden);
    assert_eq!(ask(node, 7, ours).await.unwrap_err().code, ErrorCode::ServiceUnavailable);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_request_is_applied_once_whichever_member_passes_it_on() {
    let cluster = TestCluster::formed(3).await;
    let leader = &cluster.nodes[&1];
    for (counter, way) in [[1, 2, 3], [2, 1, 3], [3, 2, 1]].into_iter().enumerate() {
        for n in way {
            count_on(&cluster.nodes[&n], request_id(counter as u64 + 1)).await;
        }
        assert_eq!(get(leader, "count").await.unwrap(), Some((counter + 1).to_string()));
    }
}

#[tokio::test(start_paused = true)]
async fn only_members_pass_requests_on() {
    let cluster = TestCluster::formed(1).await;
    let node = &cluster.nodes[&1];
    let write = set(key("k"), "v".into(), Lifetime::Forever {});
    let frame = RequestFrame::passed_on(&write, request_id(1));
    let decode = |answer| Response::<TransactResult>::decode(answer).unwrap().result;
    let refused = decode(answer(node, entity(7), frame.clone()).await).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ServiceUnavailable, "{refused}");
    assert_eq!(get(node, "k").await.unwrap(), None);
    assert!(decode(answer(node, entity(1), frame).await).is_ok());
}
