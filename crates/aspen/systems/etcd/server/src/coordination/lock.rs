//! etcd's `Lock` and `Unlock` calls.

use super::wait_queue::QueueSlot;
use crate::kv::delete_range;
use crate::proto::{Answered, DeleteRangeRequest, LockRequest, LockResponse, UnlockRequest};
use crate::session::Session;
use crate::status::Status;

/// Waits for a lock.
pub(crate) async fn lock(session: Session, request: LockRequest) -> Result<LockResponse, Status> {
    let acquire = async {
        let LockRequest { name, lease } = &request;
        let slot = QueueSlot::join(&session, name, *lease, Default::default()).await?;
        slot.wait_until_first(name).await?;
        Ok(slot.keep())
    };
    let (key, _) = acquire.await.map_err(Status::of_coordination)?;
    Ok(LockResponse { header: session.newest_header().await, key })
}

/// Releases a lock by its key.
pub(crate) async fn unlock(session: Session, request: UnlockRequest) -> Result<Answered, Status> {
    let delete = DeleteRangeRequest { key: request.key, ..DeleteRangeRequest::default() };
    let deleted = delete_range(session, delete).await.map_err(Status::of_coordination)?;
    Ok(Answered { header: deleted.header })
}
