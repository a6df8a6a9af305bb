//! etcd's calls for members, node status, maintenance and authentication.

use aspen_api::cluster::{
    GetClusterState, GetHealth, GetLeader, GetMetrics, HealthCheck, TransferLeader, TriggerSnapshot,
};
use aspen_api::kv::{HashKeys, ScanKeys};
use aspen_api::{ErrorCode, KeyRange, MemberId, Prefix, Revision};
use aspen_listener::Credentials;
use aspen_part::TokenPolicy;
use aspen_table::{AnyTable, Table};
use bytes::Bytes;

use crate::proto::{
    AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType, Answered, AuthStatusResponse,
    AuthenticateRequest, AuthenticateResponse, Empty, HashKvRequest, HashKvResponse, HashResponse,
    HealthCheckResponse, Member, MemberListResponse, MoveLeaderRequest, ResponseHeader,
    ServingStatus, StatusResponse,
};
use crate::session::{Session, revision, signed};
use crate::status::Status;

/// The version of etcd that the server reports. Clients choose their calls by it.
///
/// kubeadm 1.34 needs 3.5.24. From 3.5.13 on, kube-apiserver relies on progress notices. Later patches add no
/// call, but fix watches from a compacted, a future or a negative revision. See `tests/it/watches.rs`.
pub(crate) const VERSION: &str = "3.5.24";

/// The URLs of the servers, by the numbers of their members.
pub(crate) const URLS: Table<String, Bytes> = Table::raw("etcd_urls", "_sys:etcd:{}");

/// What `aspen import etcd` has written, and from where. The command writes these rows.
pub(crate) const IMPORTS: Table<String, Bytes> = Table::raw("etcd_imports", "_sys:etcd-import:{}");

/// Lists the members with the URLs of their servers.
pub(crate) async fn member_list(session: Session, _: Empty) -> Result<MemberListResponse, Status> {
    let state = session.ask(&GetClusterState {}).await?;
    let mut scan = ScanKeys::newest(KeyRange::from(Prefix::new(URLS.prefix())?));
    // Clients need the members most when there is no leader.
    scan.consistency = aspen_api::kv::Consistency::Stale;
    let urls = session.node.own.call(None, scan).await.map_err(|error| session.refusal(error))?;
    let url = |member: MemberId| {
        let key = URLS.key(&member.to_string()).ok()?;
        let row = urls.entries.iter().find(|entry| entry.key == key)?;
        String::from_utf8(row.item.value.to_vec()).ok()
    };
    let members = state.nodes.iter().map(|node| Member {
        id: node.node_id.0,
        name: format!("aspen-{}", node.node_id),
        peer_urls: node.addr.addrs.iter().map(|addr| format!("udp://{addr}")).collect(),
        client_urls: url(node.node_id).into_iter().collect(),
        is_learner: node.is_learner,
    });
    let header = session.node.header(Revision(0)).await;
    Ok(MemberListResponse { header: Some(header), members: members.collect() })
}

/// Bytes of the state, on disk and in memory, from the node's metrics.
async fn size_of_state(session: &Session) -> i64 {
    let metrics = session.node.own.call(None, GetMetrics {}).await;
    let value = |line: &str| {
        let (name, value) = line.split_once(' ')?;
        let counts = ["aspen_state_file_bytes", "aspen_state_memory_bytes"].contains(&name);
        value.parse::<f64>().ok().filter(|_| counts)
    };
    metrics.map_or(0, |metrics| metrics.text.lines().filter_map(value).sum::<f64>() as i64)
}

/// Reports the state of the node.
pub(crate) async fn status(session: Session, _: Empty) -> Result<StatusResponse, Status> {
    let state = session.ask(&GetClusterState {}).await?;
    let metrics = session.node.metrics().await.ok_or(Status::STOPPED)?;
    let own = metrics.node_id;
    let health = session.ask(&GetHealth {}).await?;
    let applied = metrics.last_applied_index.unwrap_or(0);
    let db_size = size_of_state(&session).await;
    Ok(StatusResponse {
        header: session.header(Revision(applied)).await,
        version: VERSION.to_owned(),
        db_size,
        db_size_in_use: db_size,
        leader: metrics.leader.map_or(0, |leader| leader.0),
        raft_index: metrics.last_log_index.unwrap_or(0),
        raft_term: metrics.term,
        raft_applied_index: applied,
        errors: health.obstacles(HealthCheck::Writable).map(|reason| reason.text.clone()).collect(),
        is_learner: state.nodes.iter().any(|node| node.node_id == own && node.is_learner),
    })
}

/// Lists the members whose disks are full. The alarms clear themselves once there is space.
pub(crate) async fn alarm(
    session: Session,
    request: AlarmRequest,
) -> Result<AlarmResponse, Status> {
    match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => {}
        Ok(AlarmAction::Deactivate) => return Ok(AlarmResponse::default()),
        _ => return Err(Status::unimplemented("aspen cluster health")),
    }
    let state = session.ask(&GetClusterState {}).await?;
    let full = state.nodes.iter().filter(|node| node.is_disk_full);
    let alarms = full
        .map(|node| AlarmMember { member_id: node.node_id.0, alarm: AlarmType::NoSpace as i32 })
        .collect();
    Ok(AlarmResponse { header: None, alarms })
}

/// The hash of all keys on this member, and its revision.
async fn hash_of(session: &Session, at: Option<Revision>) -> Result<(u32, Revision), Status> {
    let mut hash = 0u64;
    let mut after = None;
    let mut revision = at;
    loop {
        let page = session.ask(&HashKeys { range: KeyRange::ALL, after, revision }).await?;
        hash = hash.wrapping_add(page.hash);
        revision = Some(page.revision);
        after = page.last_key;
        if after.is_none() {
            return Ok(((hash ^ (hash >> 32)) as u32, page.revision));
        }
    }
}

/// Hashes the keys at a revision, 0 being the newest.
pub(crate) async fn hash_kv(
    session: Session,
    request: HashKvRequest,
) -> Result<HashKvResponse, Status> {
    let at = Some(revision(request.revision)).filter(|at| *at > Revision(0));
    if at > Some(session.node.applied().await) {
        return Err(Status::FUTURE);
    }
    let (hash, at) = hash_of(&session, at).await?;
    let hash_revision = signed(at.0);
    Ok(HashKvResponse {
        header: session.header(at).await,
        hash,
        hash_revision,
        ..Default::default()
    })
}

/// Hashes all keys.
pub(crate) async fn hash(session: Session, _: Empty) -> Result<HashResponse, Status> {
    let (hash, at) = hash_of(&session, None).await?;
    Ok(HashResponse { header: session.header(at).await, hash })
}

/// Writes a snapshot and shortens the log.
pub(crate) async fn defragment(session: Session, _: Empty) -> Result<Answered, Status> {
    session.ask(&TriggerSnapshot {}).await?;
    Ok(Answered { header: session.newest_header().await })
}

/// Lets another member lead.
pub(crate) async fn move_leader(
    session: Session,
    request: MoveLeaderRequest,
) -> Result<Answered, Status> {
    let transfer = TransferLeader { target: Some(MemberId(request.target_id)) };
    session.try_ask(&transfer).await.map_err(|error| match error.code {
        ErrorCode::NotFound | ErrorCode::InvalidRequest | ErrorCode::Conflict => {
            Status::BAD_TRANSFEREE
        }
        _ => session.refusal(error),
    })?;
    Ok(Answered { header: session.newest_header().await })
}

/// Says whether tokens are checked.
pub(crate) async fn auth_status(session: Session, _: Empty) -> Result<AuthStatusResponse, Status> {
    let enabled = session.node.tokens != TokenPolicy::Ignored;
    Ok(AuthStatusResponse { header: session.newest_header().await, enabled, auth_revision: 0 })
}

/// Accepts a capability token as the password, and returns it as the token for further calls.
pub(crate) async fn authenticate(
    session: Session,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Status> {
    if session.node.tokens == TokenPolicy::Ignored {
        return Err(Status::AUTH_DISABLED);
    }
    let shown: Credentials = request.password.parse().map_err(|_| Status::WRONG_PASSWORD)?;
    let caller = Session::new(session.node.clone(), shown.token().cloned(), false);
    caller.try_ask(&GetLeader {}).await.map_err(|error| match error.code {
        ErrorCode::Unauthorized | ErrorCode::Forbidden => Status::WRONG_PASSWORD,
        _ => caller.refusal(error),
    })?;
    let header: Option<ResponseHeader> = session.newest_header().await;
    Ok(AuthenticateResponse { header, token: request.password.trim().to_owned() })
}

/// Whether the node can do something; otherwise why not.
pub(crate) async fn can(session: &Session, health_check: HealthCheck) -> Result<(), String> {
    match session.node.own.call(None, GetHealth {}).await {
        Ok(health) if health.can(health_check) => Ok(()),
        Ok(health) => {
            let why: Vec<_> = health.obstacles(health_check).map(|reason| &*reason.text).collect();
            Err(why.join("; "))
        }
        Err(error) => Err(error.message),
    }
}

/// Says whether the node takes requests.
pub(crate) async fn check_health(
    session: Session,
    _: Empty,
) -> Result<HealthCheckResponse, Status> {
    let status = match can(&session, HealthCheck::Readable).await {
        Ok(()) => ServingStatus::Serving,
        Err(_) => ServingStatus::NotServing,
    };
    Ok(HealthCheckResponse { status: status as i32 })
}
