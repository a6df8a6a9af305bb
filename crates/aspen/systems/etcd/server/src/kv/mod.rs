//! etcd's `KV` service: reads, writes and transactions.

mod check;
mod commit;
mod compare;
mod item;
mod large_range;
mod pages;
mod range;
mod steps;
mod txn;

use aspen_api::kv::{Compact, ReadKey};
use aspen_api::{ErrorCode, Key, Revision};

use crate::proto::{Answered, CompactionRequest};
use crate::session::{Session, revision};
use crate::status::Status;

pub(crate) use check::{check as check_transaction, count};
pub(crate) use commit::{delete_range, put};
pub(crate) use item::{key_value, previous};
pub(crate) use range::{answer_range, range};
pub(crate) use steps::put_step;
pub(crate) use txn::{refusal, txn};

/// Deletes the history before a revision.
pub(crate) async fn compact(
    session: Session,
    request: CompactionRequest,
) -> Result<Answered, Status> {
    let oldest = revision(request.revision);
    if oldest == Revision(0) {
        return Err(Status::COMPACTED);
    }
    // The store takes a repeated compaction for granted; clients of etcd expect an error.
    let probe = Key::new("compaction")?;
    let newest = session.ask(&ReadKey::newest(probe.clone())).await?.revision;
    if oldest > newest {
        return Err(Status::FUTURE);
    }
    if oldest > Revision(1) {
        let before = Some(Revision(oldest.0 - 1));
        session.ask(&ReadKey { revision: before, ..ReadKey::newest(probe) }).await?;
    }
    let done = session.try_ask(&Compact { revision: oldest }).await;
    done.map_err(|error| match error.code {
        ErrorCode::InvalidRequest => Status::FUTURE,
        _ => session.refusal(error),
    })?;
    Ok(Answered { header: session.header(newest).await })
}
