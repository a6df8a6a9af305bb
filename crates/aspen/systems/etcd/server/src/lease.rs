//! etcd's `Lease` service. Lease ids are 1 to 2^63 - 1, and a lease lives at least two seconds, as in etcd.

use std::sync::Arc;

use aspen_api::lease::{LeaseGrant, LeaseKeepalive, LeaseList, LeaseRevoke, LeaseTimeToLive};
use aspen_api::limits::{MAX_KEPT_ALIVE, MAX_TIME_TO_LIVE};
use aspen_api::{ErrorCode, LeaseId};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;

use crate::answer::ResponseSender;
use crate::kv::refusal;
use crate::proto::{
    Answered, Empty, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRequest, LeaseStatus, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse,
};
use crate::routes::End;
use crate::session::{Session, signed};
use crate::status::{Code, Status};
use crate::wire::Messages;

/// The shortest life of a lease, in seconds.
const LEAST_TTL: i64 = 2;

/// A lease that a client names. No lease has a negative id.
pub(crate) fn lease_id(id: i64) -> Result<LeaseId, Status> {
    match u64::try_from(id) {
        Ok(id) if id > 0 => Ok(LeaseId(id)),
        _ => Err(Status::LEASE_NOT_FOUND),
    }
}

/// Grants a lease.
pub(crate) async fn grant(
    session: Session,
    request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse, Status> {
    let Ok(id) = u64::try_from(request.id) else {
        let text = "etcdserver: negative lease ids are not supported; use 0 for a generated id";
        return Err(Status::new(Code::InvalidArgument, text));
    };
    let ttl_seconds = request.ttl.max(LEAST_TTL).unsigned_abs();
    if ttl_seconds > MAX_TIME_TO_LIVE.as_secs() {
        return Err(Status::TTL_TOO_LARGE);
    }
    let grant = LeaseGrant { lease_id: (id > 0).then_some(LeaseId(id)), ttl_seconds };
    let granted = session.try_ask(&grant).await.map_err(|error| match error.code {
        ErrorCode::Conflict => Status::LEASE_EXISTS,
        _ => session.refusal(error),
    })?;
    Ok(LeaseGrantResponse {
        header: session.newest_header().await,
        id: signed(granted.lease_id.0),
        ttl: signed(granted.ttl_seconds),
        error: String::new(),
    })
}

/// Ends a lease and deletes its keys.
pub(crate) async fn revoke(session: Session, request: LeaseRequest) -> Result<Answered, Status> {
    let revoke = LeaseRevoke { lease_id: lease_id(request.id)? };
    session.try_ask(&revoke).await.map_err(|error| refusal(&session, error))?;
    Ok(Answered { header: session.newest_header().await })
}

async fn renew(session: Session, id: i64) -> Result<LeaseKeepAliveResponse, Status> {
    let renewed = match lease_id(id) {
        Ok(lease_id) => session.try_ask(&LeaseKeepalive { lease_id }).await,
        Err(status) => Err(aspen_api::ApiError::new(ErrorCode::NotFound, status.message)),
    };
    let ttl = match renewed {
        Ok(renewed) => signed(renewed.ttl_seconds),
        // The client sees by the 0 that the lease has ended.
        Err(error) if error.code == ErrorCode::NotFound => 0,
        Err(error) => return Err(session.refusal(error)),
    };
    Ok(LeaseKeepAliveResponse { header: session.newest_header().await, id, ttl })
}

/// Renews leases as the client asks for it, and answers in the order of the requests.
pub(crate) async fn keep_alive(
    session: Session,
    mut requests: Messages<LeaseRequest>,
    answers: Arc<ResponseSender>,
) -> Result<(), End> {
    // The node renews leases in groups. One after the other, each renewal would wait for its own group.
    let mut pending = FuturesOrdered::new();
    let mut is_open = true;
    while is_open || !pending.is_empty() {
        tokio::select! {
            request = requests.next(), if is_open && pending.len() < MAX_KEPT_ALIVE => {
                match request? {
                    Some(request) => pending.push_back(renew(session.clone(), request.id)),
                    None => is_open = false,
                }
            }
            Some(renewed) = pending.next() => answers.send(&renewed?).await?,
        }
    }
    Ok(())
}

/// Tells how long a lease lives.
pub(crate) async fn time_to_live(
    session: Session,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Status> {
    let header = session.newest_header().await;
    let ended = LeaseTimeToLiveResponse { header, id: request.id, ttl: -1, ..Default::default() };
    let Ok(lease_id) = lease_id(request.id) else { return Ok(ended) };
    let of = LeaseTimeToLive { lease_id, should_include_keys: request.keys };
    let found = match session.try_ask(&of).await {
        Ok(found) => found,
        Err(error) if error.code == ErrorCode::NotFound => return Ok(ended),
        Err(error) => return Err(session.refusal(error)),
    };
    Ok(LeaseTimeToLiveResponse {
        ttl: signed(found.remaining_ms / 1_000),
        granted_ttl: signed(found.granted_ttl_seconds),
        keys: found.keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect(),
        ..ended
    })
}

/// Lists all leases.
pub(crate) async fn leases(session: Session, _: Empty) -> Result<LeaseLeasesResponse, Status> {
    let mut leases = Vec::new();
    let mut after = None;
    loop {
        let page = session.ask(&LeaseList { after, limit: None }).await?;
        after = page.leases.last().map(|lease| lease.lease_id);
        leases.extend(page.leases.iter().map(|lease| LeaseStatus { id: signed(lease.lease_id.0) }));
        if !page.is_truncated {
            return Ok(LeaseLeasesResponse { header: session.newest_header().await, leases });
        }
    }
}
