//! Runs etcd transactions on the store.
//!
//! Most are one transaction of the store. The store has no nested transactions, and it cannot keep a part of an
//! item. Where a transaction needs those, the server reads what they depend on at one revision, chooses the
//! branches, and writes on the condition that the keys and ranges it has read have not changed. It repeats all
//! of that if they have.
//!
//! Invariants: what a transaction writes is one revision; nested comparisons see the state before the whole
//! transaction.

use std::collections::BTreeMap;

use aspen_api::kv::{
    BatchRead, Compare as Condition, CompareTarget, Consistency, Item, RangeTarget, Relation,
    Transact, TransactResult,
};
use aspen_api::{ApiError, ErrorCode, Key, Revision};
use bytes::Bytes;

use super::steps::{Steps, inner_header};
use super::{check, compare, item, range};
use crate::limits::MAX_ETCD_ATTEMPTS;
use crate::proto::{
    Compare, KeyValue, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};
use crate::session::{Session, revision, signed};
use crate::span::Span;
use crate::status::Status;

/// Converts an error of a write. `NOT_FOUND` means that the lease is missing.
pub(crate) fn refusal(session: &Session, error: ApiError) -> Status {
    match error.code {
        ErrorCode::NotFound => Status::LEASE_NOT_FOUND,
        _ => session.refusal(error),
    }
}

/// Runs a transaction.
pub(crate) async fn txn(session: Session, request: TxnRequest) -> Result<TxnResponse, Status> {
    check::check(&request)?;
    if let Some(flat) = FlatTxn::of(&request)? {
        return flat.run(&session, &request).await;
    }
    for _ in 0..MAX_ETCD_ATTEMPTS {
        let known = ReadSet::read(&session, &request).await?;
        if let Some(response) = known.run(&session, &request).await? {
            return Ok(response);
        }
        drop(session.take_permits());
    }
    Err(Status::TOO_MANY_REQUESTS)
}

fn is_write(operation: &RequestOp) -> bool {
    operation.request_put.is_some() || operation.request_delete_range.is_some()
}

/// Whether the store supports an operation.
fn is_plain(operation: &RequestOp) -> bool {
    match operation {
        RequestOp { request_put: Some(put), .. } => !put.ignore_value && !put.ignore_lease,
        RequestOp { request_range: Some(range), .. } => range.revision <= 0,
        RequestOp { request_txn, .. } => request_txn.is_none(),
    }
}

/// A transaction that the store supports.
struct FlatTxn {
    compares: Vec<Condition>,
    then: Steps,
    otherwise: Steps,
}

impl FlatTxn {
    /// `None` if the store does not support the transaction, or if it only reads and needs no log entry.
    fn of(request: &TxnRequest) -> Result<Option<Self>, Status> {
        let TxnRequest { compare, success, failure } = request;
        let mut all = success.iter().chain(failure);
        if !all.clone().any(is_write) || !all.all(is_plain) {
            return Ok(None);
        }
        let compares: Option<Vec<_>> =
            compare.iter().map(compare::conditions).collect::<Result<_, _>>()?;
        let Some(compares) = compares else { return Ok(None) };
        let steps = |operations: &[RequestOp]| {
            let mut steps = Steps::default();
            operations.iter().try_for_each(|operation| steps.add(operation, None))?;
            Ok::<_, Status>(steps)
        };
        Ok(Some(Self {
            compares: compares.concat(),
            then: steps(success)?,
            otherwise: steps(failure)?,
        }))
    }

    async fn run(mut self, session: &Session, request: &TxnRequest) -> Result<TxnResponse, Status> {
        let transaction = Transact {
            compares: self.compares,
            then: core::mem::take(&mut self.then.all),
            otherwise: core::mem::take(&mut self.otherwise.all),
        };
        let result =
            session.try_ask(&transaction).await.map_err(|error| refusal(session, error))?;
        let succeeded = result.is_success();
        let (steps, operations) = if succeeded {
            (self.then, &request.success)
        } else {
            (self.otherwise, &request.failure)
        };
        let responses = steps.answers(operations, result.outcomes, result.revision)?;
        Ok(TxnResponse { header: session.header(result.revision).await, succeeded, responses })
    }
}

/// The fields `key` and `range_end` of a request.
type Named = (Bytes, Bytes);

/// The keys that a transaction depends on, at one revision.
struct ReadSet {
    revision: Revision,
    items: BTreeMap<Bytes, Option<Item>>,
    ranges: BTreeMap<Named, Vec<KeyValue>>,
}

/// Calls `see` for each comparison and each put that keeps a part of its key, on all levels.
fn dependencies<'r>(request: &'r TxnRequest, see: &mut impl FnMut(&'r Bytes, &'r Bytes)) {
    static NO_END: Bytes = Bytes::new();
    request.compare.iter().for_each(|compare| see(&compare.key, &compare.range_end));
    for operation in request.success.iter().chain(&request.failure) {
        match operation {
            RequestOp { request_put: Some(put), .. } if !is_plain(operation) => {
                see(&put.key, &NO_END);
            }
            RequestOp { request_txn: Some(nested), .. } => dependencies(nested, see),
            _ => {}
        }
    }
}

/// A chosen branch, with the transactions that are nested in it.
struct Branch<'r> {
    succeeded: bool,
    operations: Vec<Chosen<'r>>,
}

enum Chosen<'r> {
    Operation(&'r RequestOp),
    Nested(Branch<'r>),
}

impl<'r> Branch<'r> {
    /// Its operations in order, including the operations of nested branches.
    fn flatten(&self, all: &mut Vec<&'r RequestOp>) {
        for chosen in &self.operations {
            match chosen {
                Chosen::Operation(operation) => all.push(operation),
                Chosen::Nested(branch) => branch.flatten(all),
            }
        }
    }

    /// The answer, from the answers to the operations in order.
    fn answer(
        self,
        header: Option<ResponseHeader>,
        answers: &mut impl Iterator<Item = ResponseOp>,
    ) -> TxnResponse {
        let mut responses = Vec::with_capacity(self.operations.len());
        for chosen in self.operations {
            responses.extend(match chosen {
                Chosen::Operation(_) => answers.next(),
                Chosen::Nested(branch) => {
                    let nested = branch.answer(Some(ResponseHeader::default()), answers);
                    Some(ResponseOp { response_txn: Some(nested), ..ResponseOp::default() })
                }
            });
        }
        TxnResponse { header, succeeded: self.succeeded, responses }
    }
}

impl ReadSet {
    async fn read(session: &Session, request: &TxnRequest) -> Result<Self, Status> {
        let mut items = BTreeMap::new();
        let mut ranges = BTreeMap::new();
        dependencies(request, &mut |key, end| {
            if end.is_empty() {
                items.insert(key.clone(), None);
            } else {
                ranges.insert((key.clone(), end.clone()), Vec::new());
            }
        });
        let keys = items.keys().cloned().map(Key::new).collect::<Result<_, _>>()?;
        let read = BatchRead { keys, consistency: Consistency::Linearizable, revision: None };
        let found = session.ask(&read).await?;
        items.values_mut().zip(found.items).for_each(|(known, item)| *known = item);
        let revision = found.revision;
        for ((key, end), known) in &mut ranges {
            let key = key.clone();
            let range_end = end.clone();
            let all = RangeRequest { key, range_end, ..RangeRequest::default() };
            *known = range::read(session, &all, Some(revision)).await?.response.kvs;
        }
        Ok(Self { revision, items, ranges })
    }

    fn holds(&self, compare: &Compare) -> Result<bool, Status> {
        let key = &compare.key;
        if compare.range_end.is_empty() {
            let item = self.items.get(key).cloned().flatten();
            return compare::holds(compare, item::previous(key, item).as_slice());
        }
        let found = self.ranges.get(&(key.clone(), compare.range_end.clone()));
        compare::holds(compare, found.map_or(&[], Vec::as_slice))
    }

    fn choose<'r>(&self, request: &'r TxnRequest) -> Result<Branch<'r>, Status> {
        let mut succeeded = true;
        for compare in &request.compare {
            succeeded &= self.holds(compare)?;
        }
        let operations = if succeeded { &request.success } else { &request.failure };
        let choose = |operation: &'r RequestOp| match &operation.request_txn {
            Some(nested) => self.choose(nested).map(Chosen::Nested),
            None => Ok(Chosen::Operation(operation)),
        };
        Ok(Branch {
            succeeded,
            operations: operations.iter().map(choose).collect::<Result<_, _>>()?,
        })
    }

    /// The conditions under which every key and range is unchanged.
    fn unchanged(&self) -> Result<Vec<Condition>, Status> {
        let mut all = Vec::new();
        for (key, item) in &self.items {
            let revision = item.as_ref().map_or(Revision(0), |item| item.mod_revision);
            let target = CompareTarget::ModRevision { revision };
            all.push(Condition { key: Key::new(key.clone())?, relation: Relation::Equal, target });
        }
        for ((key, end), kvs) in &self.ranges {
            let Span::Ranges(ranges) = Span::new(key, end)? else { continue };
            let key = Key::new(key.clone())?;
            let revision = Revision(self.revision.0 + 1);
            for range in &ranges {
                // No key was written, and none was deleted.
                let count = kvs.iter().filter(|kv| range.contains(&kv.key)).count() as u64;
                all.push(compare::of_range(
                    &key,
                    range,
                    Relation::Less,
                    RangeTarget::ModRevision { revision },
                ));
                all.push(compare::of_range(
                    &key,
                    range,
                    Relation::Equal,
                    RangeTarget::Count { count },
                ));
            }
        }
        Ok(all)
    }

    /// Runs the transaction. `None` if a key has changed meanwhile.
    async fn run(
        &self,
        session: &Session,
        request: &TxnRequest,
    ) -> Result<Option<TxnResponse>, Status> {
        let branch = self.choose(request)?;
        let mut operations = Vec::new();
        branch.flatten(&mut operations);
        let answered = if operations.iter().copied().any(is_write) {
            self.write(session, &operations).await?
        } else {
            Some((self.revision, self.answer_reads(session, &operations).await?))
        };
        let Some((revision, answers)) = answered else { return Ok(None) };
        let header = session.header(revision).await;
        Ok(Some(branch.answer(header, &mut answers.into_iter())))
    }

    async fn answer_reads(
        &self,
        session: &Session,
        operations: &[&RequestOp],
    ) -> Result<Vec<ResponseOp>, Status> {
        let mut answers = Vec::with_capacity(operations.len());
        for request in operations.iter().filter_map(|operation| operation.request_range.as_ref()) {
            answers.push(self.answer_read(session, request).await?);
        }
        Ok(answers)
    }

    async fn answer_read(
        &self,
        session: &Session,
        request: &RangeRequest,
    ) -> Result<ResponseOp, Status> {
        if request.revision > signed(self.revision.0) {
            return Err(Status::FUTURE);
        }
        let at = if request.revision > 0 { revision(request.revision) } else { self.revision };
        let found = range::read(session, request, Some(at)).await?;
        let header = inner_header(self.revision);
        let response = RangeResponse { header, ..found.response };
        Ok(ResponseOp { response_range: Some(response), ..ResponseOp::default() })
    }

    /// Writes if every key is unchanged. `None` if a key has changed.
    async fn write(
        &self,
        session: &Session,
        operations: &[&RequestOp],
    ) -> Result<Option<(Revision, Vec<ResponseOp>)>, Status> {
        let mut steps = Steps::default();
        let mut of_store = Vec::new();
        let mut of_past = BTreeMap::new();
        for (at, operation) in operations.iter().enumerate() {
            match &operation.request_range {
                Some(request) if request.revision > 0 => {
                    of_past.insert(at, self.answer_read(session, request).await?);
                }
                _ => {
                    let put = operation.request_put.as_ref();
                    let current = put.and_then(|put| self.items.get(&put.key)?.as_ref());
                    steps.add(operation, current)?;
                    of_store.push(*operation);
                }
            }
        }
        let then = core::mem::take(&mut steps.all);
        let transaction = Transact { compares: self.unchanged()?, then, otherwise: Vec::new() };
        let result =
            session.try_ask(&transaction).await.map_err(|error| refusal(session, error))?;
        let TransactResult { failed_compare: None, outcomes, revision } = result else {
            return Ok(None);
        };
        let mut answers = steps.answers(of_store, outcomes, revision)?;
        // They come in ascending order, so each position exists.
        of_past.into_iter().for_each(|(at, answer)| answers.insert(at, answer));
        Ok(Some((revision, answers)))
    }
}
