//! Validates etcd transactions before they run.
//!
//! Invariant: a key is written at most once, on whichever branches the transaction runs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};

use aspen_api::KeyRange;
use bytes::{Buf, Bytes};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use super::{range, steps};
use crate::limits::{MAX_ETCD_ALL_OPERATIONS, MAX_ETCD_OPERATIONS, MAX_ETCD_PARTS};
use crate::proto::{RequestOp, TxnRequest};
use crate::span::Span;
use crate::status::Status;
use crate::wire::malformed;

/// Counts the comparisons and operations of an encoded transaction. One needs two bytes there, and hundreds
/// once it is decoded.
pub(crate) fn count(transaction: &[u8]) -> Result<(), Status> {
    let mut open = vec![(transaction, true)];
    let mut count = 0;
    while let Some((mut fields, is_transaction)) = open.pop() {
        while fields.has_remaining() {
            let (tag, kind) = decode_key(&mut fields).map_err(malformed)?;
            let is_part = if is_transaction { (1..=3).contains(&tag) } else { tag == 4 };
            if !is_part || kind != WireType::LengthDelimited {
                skip_field(kind, tag, &mut fields, DecodeContext::default()).map_err(malformed)?;
                continue;
            }
            count += 1;
            if count > MAX_ETCD_PARTS {
                return Err(Status::TOO_MANY_OPERATIONS);
            }
            let len = decode_varint(&mut fields).map_err(malformed)?;
            let split = usize::try_from(len).ok().and_then(|len| fields.split_at_checked(len));
            let (part, rest) = split.ok_or_else(|| malformed("the transaction is incomplete"))?;
            fields = rest;
            if !is_transaction || tag != 1 {
                open.push((part, !is_transaction));
            }
        }
    }
    Ok(())
}

/// Rejects an invalid transaction.
pub(crate) fn check(request: &TxnRequest) -> Result<(), Status> {
    let mut left = MAX_ETCD_ALL_OPERATIONS;
    check_within(request, MAX_ETCD_OPERATIONS, &mut left)?;
    writes_of(&request.success)?;
    writes_of(&request.failure)?;
    Ok(())
}

/// `limit` is the number of operations for each list. The lists of a nested transaction share it with the outer
/// lists. `left` is the number for all lists of all levels together.
fn check_within(request: &TxnRequest, limit: usize, left: &mut usize) -> Result<(), Status> {
    let TxnRequest { compare, success, failure } = request;
    let lists = [compare.len(), success.len(), failure.len()];
    let too_many = Status::TOO_MANY_OPERATIONS;
    let longest = lists.into_iter().max().unwrap_or(0);
    let Some(limit) = limit.checked_sub(longest) else { return Err(too_many) };
    *left = left.checked_sub(lists.into_iter().sum()).ok_or(too_many)?;
    if compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(Status::EMPTY_KEY);
    }
    let mut operations = success.iter().chain(failure);
    operations.try_for_each(|operation| check_operation(operation, limit, left))
}

fn check_operation(operation: &RequestOp, limit: usize, left: &mut usize) -> Result<(), Status> {
    match operation {
        RequestOp { request_range: Some(request), .. } => range::check(request),
        RequestOp { request_put: Some(request), .. } => steps::check_put(request),
        RequestOp { request_delete_range: Some(request), .. } if request.key.is_empty() => {
            Err(Status::EMPTY_KEY)
        }
        RequestOp { request_delete_range: Some(_), .. } => Ok(()),
        RequestOp { request_txn: Some(request), .. } => check_within(request, limit, left),
        _ => Err(Status::KEY_NOT_FOUND),
    }
}

/// The keys that a branch can write.
#[derive(Default)]
struct Writes {
    puts: BTreeSet<Bytes>,
    /// Start and end of the deleted ranges, which neither overlap nor touch.
    deletes: BTreeMap<Bytes, Option<Bytes>>,
}

impl Writes {
    fn len(&self) -> usize {
        self.puts.len() + self.deletes.len()
    }

    /// Whether a range to delete has the key.
    fn deletes(&self, key: &Bytes) -> bool {
        let before = self.deletes.range::<Bytes, _>((Unbounded, Included(key))).next_back();
        before.is_some_and(|(_, end)| end.as_ref().is_none_or(|end| key < end))
    }

    /// Whether it puts a key of a range.
    fn puts_within(&self, start: &Bytes, end: Option<&Bytes>) -> bool {
        let first = self.puts.range::<Bytes, _>((Included(start), Unbounded)).next();
        first.is_some_and(|key| end.is_none_or(|end| key < end))
    }

    /// Adds a range to delete, and merges it with the ranges that it touches.
    fn delete(&mut self, mut start: Bytes, mut end: Option<Bytes>) {
        loop {
            let below = end.as_ref().map_or(Unbounded, Included);
            let last = self.deletes.range::<Bytes, _>((Unbounded, below)).next_back();
            let Some((from, to)) = last else { break };
            if to.as_ref().is_some_and(|to| *to < start) {
                break;
            }
            let from = from.clone();
            let to = to.clone();
            self.deletes.remove(&from);
            start = start.min(from);
            end = end.zip(to).map(|(end, to)| end.max(to));
        }
        self.deletes.insert(start, end);
    }

    fn delete_range(&mut self, range: &KeyRange) {
        let end = range.end().map(Bytes::copy_from_slice);
        self.delete(Bytes::copy_from_slice(range.start()), end);
    }

    /// Adds the writes of another branch that may write the same keys.
    fn join(&mut self, mut other: Self) {
        if other.len() > self.len() {
            core::mem::swap(self, &mut other);
        }
        self.puts.extend(other.puts);
        other.deletes.into_iter().for_each(|(start, end)| self.delete(start, end));
    }

    /// Adds the writes of another operation of the same branch. The smaller side is compared with the larger
    /// one, so that the time for n operations in any nesting is within n log² n.
    fn add(&mut self, mut other: Self) -> Result<(), Status> {
        if other.len() > self.len() {
            core::mem::swap(self, &mut other);
        }
        let is_double = other.puts.iter().any(|key| self.puts.contains(key) || self.deletes(key))
            || other.deletes.iter().any(|(start, end)| self.puts_within(start, end.as_ref()));
        if is_double {
            return Err(Status::DUPLICATE_KEY);
        }
        self.join(other);
        Ok(())
    }
}

fn writes_of(operations: &[RequestOp]) -> Result<Writes, Status> {
    let mut all = Writes::default();
    for operation in operations {
        let mut own = Writes::default();
        if let Some(put) = &operation.request_put {
            own.puts.insert(put.key.clone());
        } else if let Some(delete) = &operation.request_delete_range {
            match Span::new(&delete.key, &delete.range_end)? {
                Span::Key(key) => own.delete_range(&KeyRange::from(&key)),
                Span::Ranges(ranges) => ranges.iter().for_each(|range| own.delete_range(range)),
            }
        } else if let Some(nested) = &operation.request_txn {
            // One of the two branches runs, so they may write the same keys.
            own = writes_of(&nested.success)?;
            own.join(writes_of(&nested.failure)?);
        }
        all.add(own)?;
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::proto::{DeleteRangeRequest, PutRequest};

    fn put(key: &'static str) -> RequestOp {
        let put = PutRequest { key: key.into(), ..PutRequest::default() };
        RequestOp { request_put: Some(put), ..RequestOp::default() }
    }

    fn delete(key: &'static str, end: &'static str) -> RequestOp {
        let delete = DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false };
        RequestOp { request_delete_range: Some(delete), ..RequestOp::default() }
    }

    fn nested(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
        let txn = TxnRequest { compare: Vec::new(), success, failure };
        RequestOp { request_txn: Some(txn), ..RequestOp::default() }
    }

    fn checked(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> Result<(), Status> {
        check(&TxnRequest { compare: Vec::new(), success, failure })
    }

    #[test]
    fn a_key_is_written_once_on_every_way_through_a_transaction() {
        let double = Err(Status::DUPLICATE_KEY);
        assert_eq!(checked(vec![put("a"), put("a")], vec![]), double);
        assert_eq!(checked(vec![], vec![put("a"), put("a")]), double, "the branch not taken");
        assert_eq!(checked(vec![put("b"), delete("a", "c")], vec![]), double);
        assert_eq!(checked(vec![delete("b", ""), put("b")], vec![]), double);
        assert_eq!(checked(vec![put("a"), nested(vec![], vec![put("a")])], vec![]), double);
        assert_eq!(checked(vec![put("a")], vec![put("a")]), Ok(()));
        assert_eq!(checked(vec![nested(vec![put("a")], vec![put("a")])], vec![]), Ok(()));
        assert_eq!(checked(vec![delete("a", "c"), delete("b", "d")], vec![]), Ok(()));
        let joined = [delete("a", "c"), delete("m", "n"), delete("b", "k"), delete("x", "\0")];
        for (key, expected) in [("j", &double), ("k", &Ok(())), ("m", &double), ("y", &double)] {
            assert_eq!(checked([&joined[..], &[put(key)]].concat(), vec![]), *expected, "{key}");
            assert_eq!(checked([&[put(key)], &joined[..]].concat(), vec![]), *expected, "{key}");
        }
    }

    #[test]
    fn lists_are_bounded_through_all_levels() {
        let gets = |count| vec![delete("a", ""); count];
        assert_eq!(checked(gets(128), vec![]), Ok(()));
        assert_eq!(checked(gets(129), vec![]), Err(Status::TOO_MANY_OPERATIONS));
        let outer = |inner| [gets(99), vec![nested(gets(inner), vec![])]].concat();
        assert_eq!(checked(outer(28), vec![]), Ok(()));
        assert_eq!(checked(outer(29), vec![]), Err(Status::TOO_MANY_OPERATIONS));
        let wide = |count| vec![nested(gets(99), vec![]); count];
        assert_eq!(checked(wide(10), vec![]), Ok(()));
        assert_eq!(checked(wide(11), vec![]), Err(Status::TOO_MANY_OPERATIONS));
    }

    #[test]
    fn a_transaction_with_too_many_parts_is_never_decoded() {
        let request = TxnRequest {
            success: vec![nested(vec![put("a")], vec![put("b")])],
            ..Default::default()
        };
        assert_eq!(count(&request.encode_to_vec()), Ok(()));
        let empty = |tag: u8, count: usize| [tag << 3 | 2, 0].repeat(count);
        for tag in 1..=3 {
            assert_eq!(count(&empty(tag, MAX_ETCD_PARTS)), Ok(()));
            assert_eq!(count(&empty(tag, MAX_ETCD_PARTS + 1)), Err(Status::TOO_MANY_OPERATIONS));
        }
        // Transactions within transactions, deeper than any stack.
        let mut deep = Vec::new();
        for _ in 0..2_000 {
            for tag in [4u32, 2] {
                let mut outer = Vec::new();
                prost::encoding::encode_key(tag, WireType::LengthDelimited, &mut outer);
                prost::encoding::encode_varint(deep.len() as u64, &mut outer);
                deep = [outer, deep].concat();
            }
        }
        assert_eq!(count(&deep), Ok(()));
        assert!(count(&deep[..deep.len() - 2]).is_err());
    }

    #[test]
    fn operations_name_what_they_do() {
        assert_eq!(checked(vec![RequestOp::default()], vec![]), Err(Status::KEY_NOT_FOUND));
        assert_eq!(checked(vec![put("")], vec![]), Err(Status::EMPTY_KEY));
    }
}
