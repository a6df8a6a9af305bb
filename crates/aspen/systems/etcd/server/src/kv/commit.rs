//! Runs each etcd put or delete outside a transaction as one transaction of the store.

use aspen_api::kv::{Consistency, ScanKeys, Transact, TransactResult, TransactionOutcome};
use aspen_api::limits::MAX_DELETED_KEYS;
use aspen_api::{ErrorCode, KeyRange};
use bytes::Bytes;

use super::item::previous;
use super::steps::{delete_answer, put_step};
use super::txn::{self, refusal};
use crate::proto::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RequestOp, TxnRequest,
};
use crate::session::Session;
use crate::span::Span;
use crate::status::{Code, Status};

/// Sets a key.
pub(crate) async fn put(session: Session, request: PutRequest) -> Result<PutResponse, Status> {
    if request.ignore_value || request.ignore_lease {
        return put_over(session, request).await;
    }
    let step = put_step(&request, None)?;
    let result = session.try_ask(&Transact::always([step])).await;
    let TransactResult { outcomes, revision, .. } =
        result.map_err(|error| refusal(&session, error))?;
    let item = match outcomes.into_iter().next() {
        Some(TransactionOutcome::Set { previous }) => previous,
        _ => None,
    };
    let header = session.header(revision).await;
    Ok(PutResponse { header, prev_kv: previous(&request.key, item) })
}

/// Sets a key that keeps its value or its lease.
async fn put_over(session: Session, request: PutRequest) -> Result<PutResponse, Status> {
    let put = RequestOp { request_put: Some(request), ..RequestOp::default() };
    let all = TxnRequest { success: vec![put], ..TxnRequest::default() };
    let answer = txn::txn(session, all).await?;
    let put = answer.responses.into_iter().next().and_then(|response| response.response_put);
    Ok(PutResponse { header: answer.header, ..put.unwrap_or_default() })
}

/// Deletes a key or a range.
pub(crate) async fn delete_range(
    session: Session,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Status> {
    let delete = RequestOp { request_delete_range: Some(request.clone()), ..RequestOp::default() };
    let mut steps = super::steps::Steps::default();
    steps.add(&delete, None)?;
    let result = match session.try_ask(&Transact::always(steps.all)).await {
        Err(error) if error.code == ErrorCode::TooLarge => {
            return delete_in_parts(session, request).await;
        }
        result => result.map_err(|error| refusal(&session, error))?,
    };
    let header = session.header(result.revision).await;
    Ok(DeleteRangeResponse { header, ..delete_answer(&request.key, result.outcomes)? })
}

/// Deletes a range that is too large for one transaction, in several transactions.
async fn delete_in_parts(
    session: Session,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Status> {
    let mut all = DeleteRangeResponse::default();
    let Span::Ranges(ranges) = Span::new(&request.key, &request.range_end)? else {
        return Err(Status::TOO_LARGE);
    };
    for range in ranges {
        // Values may be large, and a transaction that returns them must fit an answer.
        let mut limit = if request.prev_kv { MAX_DELETED_KEYS / 10 } else { MAX_DELETED_KEYS };
        while let Some(part) = first_part(&session, &range, limit).await? {
            let should_return_previous = request.prev_kv;
            let step = aspen_api::kv::TransactionOperation::DeleteRange {
                range: part,
                should_return_previous,
            };
            let result = match session.try_ask(&Transact::always([step])).await {
                Err(error) if error.code == ErrorCode::TooLarge && limit > 1 => {
                    limit /= 4;
                    limit = limit.max(1);
                    continue;
                }
                result => result.map_err(|error| refusal(&session, error))?,
            };
            let done = delete_answer(&request.key, result.outcomes)?;
            // A part is deleted by now, but the answer must not take more memory than there is.
            let bytes = done.prev_kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
            session.reserve(bytes).map_err(|_| partly_deleted(all.deleted + done.deleted))?;
            all.deleted += done.deleted;
            all.prev_kvs.extend(done.prev_kvs);
            all.header = session.header(result.revision).await;
        }
    }
    Ok(all)
}

/// The error of a deletion whose previous values do not fit into memory.
fn partly_deleted(count: i64) -> Status {
    let text = format!(
        "aspen: {count} keys were deleted, and their values are too large to return; delete the rest without prev_kv"
    );
    Status::new(Code::InvalidArgument, text)
}

/// The start of a range with at most `limit` keys; `None` if the range has no keys.
async fn first_part(
    session: &Session,
    range: &KeyRange,
    limit: usize,
) -> Result<Option<KeyRange>, Status> {
    let scan = ScanKeys {
        is_keys_only: true,
        limit: u32::try_from(limit).ok(),
        consistency: Consistency::Linearizable,
        ..ScanKeys::newest(range.clone())
    };
    let page = session.ask(&scan).await?;
    let Some(last) = page.entries.last() else { return Ok(None) };
    let end = KeyRange::from(&last.key).end().map(Bytes::copy_from_slice);
    Ok(Some(KeyRange::new(Bytes::copy_from_slice(range.start()), end)?))
}
