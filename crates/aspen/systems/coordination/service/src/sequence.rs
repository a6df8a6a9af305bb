//! Sequences: numbers that are given out once, in increasing order, to all nodes and clients.
//!
//! A sequence starts at 1. Its state is the last number that was given out. The numbers increase in real time:
//! a request that begins after another one was answered gets larger numbers.

use std::sync::Arc;

use aspen_api::kv::{
    Compare, CompareTarget, Consistency, NumberRange, Relation, Transact, TransactionOperation,
    TransactionOutcome,
};
use aspen_api::service::Caller;
use aspen_api::{
    Action, ApiError, ErrorCode, Key, KeyValueStore, Kind, Needs, Over, family, record, request,
};

use crate::counter::{Counted, Width, missing_outcome, read, value_in};
use crate::rows::{Objects, SEQUENCES};

record! {
    /// Numbers that belong to the caller alone.
    pub struct Reserved {
        /// The first number.
        pub start: u64,
        /// How many there are.
        pub count: u64,
    }
}

request! {
    /// Takes the next number of a sequence.
    pub struct SequenceNext {
        /// The sequence's name.
        pub name: Key,
    }
    number: family::COORDINATION, 23;
    reply: Reserved;
    kind: |_| Kind::Write;
    needs: |sequence| Needs::right(Action::Write, Over::Name(&sequence.name));

    /// Takes several numbers in a row. `CONFLICT` if fewer are left below 2^64.
    pub struct SequenceReserve {
        /// The sequence's name.
        pub name: Key,
        /// How many, at least 1.
        pub count: u64,
    }
    number: family::COORDINATION, 24;
    reply: Reserved;
    kind: |_| Kind::Write;
    needs: |sequence| Needs::right(Action::Write, Over::Name(&sequence.name));

    /// Tells the last number that was taken, 0 if none was.
    pub struct SequenceCurrent {
        /// The sequence's name.
        pub name: Key,
    }
    number: family::COORDINATION, 25;
    reply: Counted;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |sequence| Needs::right(Action::Read, Over::Name(&sequence.name));
}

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
