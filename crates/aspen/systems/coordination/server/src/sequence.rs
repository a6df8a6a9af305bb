//! What the requests about sequences do. [`aspen_coordination::sequence`] has the requests and their
//! guarantees.

use std::sync::Arc;

use aspen_api::kv::{
    Compare, CompareTarget, NumberRange, Relation, Transact, TransactionOperation,
    TransactionOutcome,
};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_coordination::counter::Counted;
use aspen_coordination::sequence::{Reserved, SequenceCurrent, SequenceNext, SequenceReserve};

use crate::counter::{Width, missing_outcome, read, value_in};
use crate::rows::{Objects, SEQUENCES};

/// The numbers of sequences.
struct Sequences;

impl Width for Sequences {
    const TABLE: Objects = SEQUENCES;
    const RANGE: NumberRange = NumberRange::Unsigned;
    type Counted = Counted;

    fn counted(value: i128) -> Option<Counted> {
        u64::counted(value)
    }
}

pub(crate) async fn next<S: KeyValueStore>(
    store: Arc<S>,
    caller: Caller,
    SequenceNext { name }: SequenceNext,
) -> Result<Reserved, ApiError> {
    reserve(store, caller, SequenceReserve { name, count: 1 }).await
}

pub(crate) async fn reserve<S: KeyValueStore>(
    store: Arc<S>,
    caller: Caller,
    SequenceReserve { name, count }: SequenceReserve,
) -> Result<Reserved, ApiError> {
    if count == 0 {
        let text = "the count is 0; reserve at least 1 number";
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    let key = SEQUENCES.key(&name)?;
    // The addition alone would stop at the end of the range, and give out numbers twice.
    let target = CompareTarget::Number { magnitude: u64::MAX - (count - 1), is_negative: false };
    let amount = count;
    let is_subtraction = false;
    let range = Sequences::RANGE;
    let transaction = Transact {
        compares: vec![Compare { key: key.clone(), relation: Relation::Less, target }],
        then: vec![TransactionOperation::Add { key: key.clone(), amount, is_subtraction, range }],
        otherwise: vec![TransactionOperation::Read { key }],
    };
    let result = store.transact_once(caller.request_id, transaction).await?;
    match result.outcomes.first() {
        Some(TransactionOutcome::Added { magnitude: last, .. }) => {
            let start = last.checked_sub(count - 1).ok_or_else(missing_outcome)?;
            Ok(Reserved { start, count })
        }
        Some(TransactionOutcome::Read { item }) => {
            let left = u64::MAX - value_in::<Sequences>(item.as_ref())?.value;
            let text = format!("the sequence {name} has {left} numbers left, not {count}");
            Err(ApiError::new(ErrorCode::Conflict, text))
        }
        _ => Err(missing_outcome()),
    }
}

pub(crate) async fn current<S: KeyValueStore>(
    store: Arc<S>,
    _: Caller,
    SequenceCurrent { name }: SequenceCurrent,
) -> Result<Counted, ApiError> {
    read::<Sequences>(&*store, &name).await
}
