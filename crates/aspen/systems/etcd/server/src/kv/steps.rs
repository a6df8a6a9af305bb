//! Converts etcd operations to steps of the store's transactions, and the steps' outcomes to etcd responses.

use aspen_api::kv::{
    Item, Lifetime, TransactionOperation as Step, TransactionOutcome as Outcome, WriteOperation,
};
use aspen_api::limits::{MAX_BATCH_OPERATIONS, MAX_TRANSACTION_READ_KEYS, MAX_VALUE_BYTES};
use aspen_api::{Key, LeaseId, Revision};
use bytes::Bytes;

use super::item::{entry, key_value, previous};
use super::range::{shape, store_order};
use crate::proto::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    RequestOp, ResponseHeader, ResponseOp,
};
use crate::session::signed;
use crate::span::Span;
use crate::status::{Code, Status};

/// Rejects an invalid put.
pub(super) fn check_put(request: &PutRequest) -> Result<(), Status> {
    match request {
        PutRequest { key, .. } if key.is_empty() => Err(Status::EMPTY_KEY),
        PutRequest { ignore_value: true, value, .. } if !value.is_empty() => {
            Err(Status::VALUE_PROVIDED)
        }
        PutRequest { ignore_lease: true, lease, .. } if *lease != 0 => Err(Status::LEASE_PROVIDED),
        PutRequest { value, .. } if value.len() > MAX_VALUE_BYTES => Err(Status::TOO_LARGE),
        _ => Ok(()),
    }
}

/// The step of a put. `current` is the present item, if the put keeps its value or lease.
pub(crate) fn put_step(request: &PutRequest, current: Option<&Item>) -> Result<Step, Status> {
    check_put(request)?;
    let kept = |is_kept: bool| match (is_kept, current) {
        (true, None) => Err(Status::KEY_NOT_FOUND),
        (true, current) => Ok(current),
        (false, _) => Ok(None),
    };
    let value = kept(request.ignore_value)?.map(|item| item.value.clone());
    let lease = match kept(request.ignore_lease)? {
        Some(item) => item.lease_id,
        None if request.lease == 0 => None,
        // No lease has a negative id.
        None => Some(LeaseId(u64::try_from(request.lease).map_err(|_| Status::LEASE_NOT_FOUND)?)),
    };
    let operation = WriteOperation::Set {
        key: Key::new(request.key.clone())?,
        value: value.unwrap_or_else(|| request.value.clone()),
        lifetime: lease.map_or(Lifetime::Forever {}, |lease_id| Lifetime::Lease { lease_id }),
    };
    Ok(Step::Write { operation, should_return_previous: request.prev_kv })
}

fn delete_steps(request: &DeleteRangeRequest, steps: &mut Vec<Step>) -> Result<(), Status> {
    let should_return_previous = request.prev_kv;
    match Span::new(&request.key, &request.range_end)? {
        Span::Key(key) => {
            let operation = WriteOperation::Delete { key };
            steps.push(Step::Write { operation, should_return_previous });
        }
        Span::Ranges(ranges) => steps.extend(
            ranges.into_iter().map(|range| Step::DeleteRange { range, should_return_previous }),
        ),
    }
    Ok(())
}

/// A range is read whole, since its answer says how many keys it has.
fn range_steps(request: &RangeRequest, steps: &mut Vec<Step>) -> Result<(), Status> {
    let order = store_order(request);
    match Span::new(&request.key, &request.range_end)? {
        Span::Key(key) => steps.push(Step::Read { key }),
        Span::Ranges(ranges) => steps.extend(ranges.into_iter().map(|range| Step::ReadRange {
            range,
            order,
            limit: MAX_TRANSACTION_READ_KEYS as u32,
            is_keys_only: request.count_only,
        })),
    }
    Ok(())
}

/// The steps of a branch, and how many of them belong to each of its operations.
#[derive(Default)]
pub(super) struct Steps {
    pub(super) all: Vec<Step>,
    counts: Vec<usize>,
}

impl Steps {
    /// Adds an operation. `current` is the present item, if a put keeps its value or lease.
    pub(super) fn add(&mut self, of: &RequestOp, current: Option<&Item>) -> Result<(), Status> {
        let begun = self.all.len();
        match of {
            RequestOp { request_range: Some(request), .. } => range_steps(request, &mut self.all)?,
            RequestOp { request_put: Some(request), .. } => {
                self.all.push(put_step(request, current)?);
            }
            RequestOp { request_delete_range: Some(request), .. } => {
                delete_steps(request, &mut self.all)?;
            }
            _ => return Err(Status::KEY_NOT_FOUND),
        }
        if self.all.len() > MAX_BATCH_OPERATIONS {
            return Err(Status::TOO_MANY_OPERATIONS);
        }
        self.counts.push(self.all.len() - begun);
        Ok(())
    }

    /// The answers to the operations that were added, from what their steps did.
    pub(super) fn answers<'o>(
        &self,
        operations: impl IntoIterator<Item = &'o RequestOp>,
        outcomes: Vec<Outcome>,
        revision: Revision,
    ) -> Result<Vec<ResponseOp>, Status> {
        let mut outcomes = outcomes.into_iter();
        let each = operations.into_iter().zip(&self.counts).map(|(operation, count)| {
            let own: Vec<_> = outcomes.by_ref().take(*count).collect();
            answer(operation, own, revision)
        });
        each.collect()
    }
}

fn unexpected() -> Status {
    Status::new(Code::Internal, "the outcomes do not fit the transaction")
}

/// The header of an answer within a transaction.
pub(super) fn inner_header(revision: Revision) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision: signed(revision.0), ..ResponseHeader::default() })
}

fn answer(
    operation: &RequestOp,
    outcomes: Vec<Outcome>,
    revision: Revision,
) -> Result<ResponseOp, Status> {
    let header = inner_header(revision);
    Ok(match operation {
        RequestOp { request_range: Some(request), .. } => {
            let response = RangeResponse { header, ..range_answer(request, outcomes)? };
            ResponseOp { response_range: Some(response), ..ResponseOp::default() }
        }
        RequestOp { request_put: Some(request), .. } => {
            let response = PutResponse { header, prev_kv: put_answer(&request.key, outcomes)? };
            ResponseOp { response_put: Some(response), ..ResponseOp::default() }
        }
        RequestOp { request_delete_range: Some(request), .. } => {
            let response = DeleteRangeResponse { header, ..delete_answer(&request.key, outcomes)? };
            ResponseOp { response_delete_range: Some(response), ..ResponseOp::default() }
        }
        _ => return Err(unexpected()),
    })
}

fn put_answer(
    key: &Bytes,
    outcomes: Vec<Outcome>,
) -> Result<Option<crate::proto::KeyValue>, Status> {
    match outcomes.into_iter().next() {
        Some(Outcome::Set { previous: item }) => Ok(previous(key, item)),
        _ => Err(unexpected()),
    }
}

/// The answer to a deletion, without a header.
pub(super) fn delete_answer(
    key: &Bytes,
    outcomes: Vec<Outcome>,
) -> Result<DeleteRangeResponse, Status> {
    let mut response = DeleteRangeResponse::default();
    for outcome in outcomes {
        match outcome {
            Outcome::Deleted { was_deleted, previous: item } => {
                response.deleted += i64::from(was_deleted);
                response.prev_kvs.extend(previous(key, item));
            }
            Outcome::RangeDeleted { count, previous } => {
                response.deleted += signed(count);
                response.prev_kvs.extend(previous.into_iter().map(entry));
            }
            _ => return Err(unexpected()),
        }
    }
    Ok(response)
}

fn range_answer(request: &RangeRequest, outcomes: Vec<Outcome>) -> Result<RangeResponse, Status> {
    let mut response = RangeResponse::default();
    for outcome in outcomes {
        match outcome {
            Outcome::Read { item } => {
                response.kvs.extend(item.map(|item| key_value(request.key.clone(), item)));
            }
            Outcome::Range { entries, is_truncated } => {
                response.kvs.extend(entries.into_iter().map(entry));
                response.more |= is_truncated;
            }
            _ => return Err(unexpected()),
        }
    }
    response.count = response.kvs.len() as i64;
    response.more |= shape(request, &mut response.kvs)?;
    if request.count_only {
        (response.kvs, response.more) = (Vec::new(), false);
    }
    Ok(response)
}
