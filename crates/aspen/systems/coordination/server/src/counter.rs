//! What the requests about counters do. [`aspen_coordination::counter`] has the requests and their guarantees.

use std::sync::Arc;

use aspen_api::kv::{
    Compare, CompareTarget, Item, NumberRange, Relation, Transact, TransactionOperation,
    TransactionOutcome, WriteOperation,
};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, RequestId};
use aspen_coordination::counter::{
    Counted, CounterAdd, CounterCompareAndSet, CounterCompared, CounterDelete, CounterDeleted,
    CounterGet, CounterSet, CounterSubtract, SignedCounted, SignedCounterAdd, SignedCounterGet,
};

use crate::rows::{COUNTERS, Objects, SIGNED_COUNTERS};

/// The numbers that a counter holds.
pub(crate) trait Width: Send + Sync + 'static {
    /// The table for counters of this width.
    const TABLE: Objects;
    /// Their range.
    const RANGE: NumberRange;
    /// How a value is told.
    type Counted: Send;

    /// Tells a value; `None` if it is outside the range.
    fn counted(value: i128) -> Option<Self::Counted>;
}

/// Unsigned counters.
impl Width for u64 {
    const TABLE: Objects = COUNTERS;
    const RANGE: NumberRange = NumberRange::Unsigned;
    type Counted = Counted;

    fn counted(value: i128) -> Option<Counted> {
        Some(Counted { value: value.try_into().ok()? })
    }
}

/// Signed counters.
impl Width for i64 {
    const TABLE: Objects = SIGNED_COUNTERS;
    const RANGE: NumberRange = NumberRange::Signed;
    type Counted = SignedCounted;

    fn counted(value: i128) -> Option<SignedCounted> {
        let value = i64::try_from(value).ok()?;
        Some(SignedCounted { magnitude: value.unsigned_abs(), is_negative: value < 0 })
    }
}

/// The value in a counter's state; `CONFLICT` for state that no counter of the width has written.
pub(crate) fn value_in<W: Width>(item: Option<&Item>) -> Result<W::Counted, ApiError> {
    let value = match item {
        None => Some(0),
        Some(item) => str::from_utf8(&item.value).ok().and_then(|text| text.parse().ok()),
    };
    let no_number = "the counter's state is no number of its range";
    value.and_then(W::counted).ok_or_else(|| ApiError::new(ErrorCode::Conflict, no_number))
}

pub(crate) fn missing_outcome() -> ApiError {
    ApiError::new(ErrorCode::InternalError, "the outcome is missing")
}

pub(crate) async fn read<W: Width>(
    store: &impl KeyValueStore,
    name: &Key,
) -> Result<W::Counted, ApiError> {
    value_in::<W>(store.get(W::TABLE.key(name)?).await?.item.as_ref())
}

/// Adds in one transaction and tells the sum.
async fn sum<W: Width>(
    store: &impl KeyValueStore,
    id: Option<RequestId>,
    name: &Key,
    (amount, is_subtraction): (u64, bool),
) -> Result<W::Counted, ApiError> {
    let key = W::TABLE.key(name)?;
    let range = W::RANGE;
    let step = TransactionOperation::Add { key, amount, is_subtraction, range };
    let result = store.transact_once(id, Transact::always([step])).await?;
    let sum = match result.outcomes.first() {
        Some(TransactionOutcome::Added { magnitude, is_negative: false }) => i128::from(*magnitude),
        Some(TransactionOutcome::Added { magnitude, is_negative: true }) => -i128::from(*magnitude),
        _ => return Err(missing_outcome()),
    };
    W::counted(sum).ok_or_else(missing_outcome)
}

pub(crate) async fn get<S: KeyValueStore>(
    store: Arc<S>,
    _: Caller,
    request: CounterGet,
) -> Result<Counted, ApiError> {
    read::<u64>(&*store, &request.name).await
}

pub(crate) async fn add<S: KeyValueStore>(
    store: Arc<S>,
    caller: Caller,
    request: CounterAdd,
) -> Result<Counted, ApiError> {
    sum::<u64>(&*store, caller.request_id, &request.name, (request.amount, false)).await
}

pub(crate) async fn subtract<S: KeyValueStore>(
    store: Arc<S>,
    caller: Caller,
    request: CounterSubtract,
) -> Result<Counted, ApiError> {
    sum::<u64>(&*store, caller.request_id, &request.name, (request.amount, true)).await
}

pub(crate) async fn set<S: KeyValueStore>(
    store: Arc<S>,
    caller: Caller,
    request: CounterSet,
) -> Result<Counted, ApiError> {
    let set = WriteOperation::set(COUNTERS.key(&request.name)?, request.value.to_string());
    store.transact_once(caller.request_id, Transact::always([set])).await?;
    Ok(Counted { value: request.value })
}

pub(crate) async fn compare_and_set<S: KeyValueStore>(
    store: Arc<S>,
    caller: Caller,
    request: CounterCompareAndSet,
) -> Result<CounterCompared, ApiError> {
    let key = COUNTERS.key(&request.name)?;
    let target = CompareTarget::Number { magnitude: request.expected, is_negative: false };
    let transaction = Transact {
        compares: vec![Compare { key: key.clone(), relation: Relation::Equal, target }],
        then: vec![WriteOperation::set(key.clone(), request.new_value.to_string()).into()],
        otherwise: vec![TransactionOperation::Read { key }],
    };
    let result = store.transact_once(caller.request_id, transaction).await?;
    match result.outcomes.first() {
        Some(TransactionOutcome::Set { .. }) => {
            Ok(CounterCompared { is_success: true, value: request.new_value })
        }
        Some(TransactionOutcome::Read { item }) => {
            let value = value_in::<u64>(item.as_ref())?.value;
            Ok(CounterCompared { is_success: false, value })
        }
        _ => Err(missing_outcome()),
    }
}

pub(crate) async fn get_signed<S: KeyValueStore>(
    store: Arc<S>,
    _: Caller,
    request: SignedCounterGet,
) -> Result<SignedCounted, ApiError> {
    read::<i64>(&*store, &request.name).await
}

pub(crate) async fn add_signed<S: KeyValueStore>(
    store: Arc<S>,
    caller: Caller,
    request: SignedCounterAdd,
) -> Result<SignedCounted, ApiError> {
    let SignedCounterAdd { name, amount, is_subtraction } = request;
    sum::<i64>(&*store, caller.request_id, &name, (amount, is_subtraction)).await
}

pub(crate) async fn delete<S: KeyValueStore>(
    store: Arc<S>,
    caller: Caller,
    request: CounterDelete,
) -> Result<CounterDeleted, ApiError> {
    let key = if request.is_signed {
        SIGNED_COUNTERS.key(&request.name)?
    } else {
        COUNTERS.key(&request.name)?
    };
    let delete = Transact::always([WriteOperation::Delete { key }]);
    let result = store.transact_once(caller.request_id, delete).await?;
    match result.outcomes.first() {
        Some(TransactionOutcome::Deleted { was_deleted, .. }) => {
            Ok(CounterDeleted { was_deleted: *was_deleted })
        }
        _ => Err(missing_outcome()),
    }
}
