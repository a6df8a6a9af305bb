//! Transactions for the SDKs: several reads and writes as one atomic step, under conditions.

use aspen_api::kv::{
    Compare, CompareTarget, Item, NumberRange, ReadKey, Relation, Transact, TransactionOperation,
    TransactionOutcome, WriteOperation,
};
use aspen_api::{Key, Revision};
use aspen_blobs::Hold;
use bytes::Bytes;
use net_sdk::{Argument, Error, ErrorKind, Value, record};

use crate::Cluster;
use crate::cluster::{invalid, key};

/// A condition: key, what of it (`value`, `revision`, `version` or `exists`), relation (`==`, `!=`, `>` or `<`)
/// and the right side.
#[derive(Clone, Debug)]
pub struct Condition(Result<Compare, Error>);

/// A step: `set` with key and value, `delete` or `get` with a key, `add` with key and a whole number.
#[derive(Clone, Debug)]
pub struct Step(Result<TransactionOperation, Error>);

/// What a transaction did.
#[derive(Debug)]
pub struct Committed {
    /// Whether all conditions held, so that the first steps were done and not the others.
    pub succeeded: bool,
    /// For each step: nothing for `set`, whether the key was there for `delete`, the entry for `get`, the sum
    /// for `add`.
    pub results: Vec<Value>,
    /// The revision after the transaction.
    pub revision: u64,
}

record! {
    Committed { succeeded, results, revision }
}

fn compare(values: Vec<Value>) -> Result<Compare, Error> {
    let wrong = || invalid("a condition has a key, a field, a relation and a value".to_owned());
    let [name, field, relation, right] = <[Value; 4]>::try_from(values).map_err(|_| wrong())?;
    let [name, field, relation] =
        [name, field, relation].map(|value| String::read(value).ok_or_else(wrong));
    let relation = match &relation?[..] {
        "==" => Relation::Equal,
        "!=" => Relation::NotEqual,
        ">" => Relation::Greater,
        "<" => Relation::Less,
        other => return Err(invalid(format!("no relation {other:?}. Use ==, !=, > or <"))),
    };
    let field = field?;
    let target = match &field[..] {
        "value" => Bytes::read(right).map(|value| CompareTarget::Value { value }),
        "revision" => u64::read(right)
            .map(|revision| CompareTarget::ModRevision { revision: Revision(revision) }),
        "version" => u64::read(right).map(|version| CompareTarget::Version { version }),
        "exists" => bool::read(right).map(|exists| CompareTarget::Exists { exists }),
        other => {
            let message = format!("no field {other:?}. Use value, revision, version or exists");
            return Err(invalid(message));
        }
    };
    let target = target.ok_or_else(|| invalid(format!("the value does not fit to {field}")))?;
    Ok(Compare { key: key(&name?)?, relation, target })
}

fn operation(values: Vec<Value>) -> Result<TransactionOperation, Error> {
    let wrong = || invalid("a step has a name, a key and at most one value".to_owned());
    let mut values = values.into_iter();
    let mut next = || values.next().unwrap_or(Value::Null);
    let name = String::read(next()).ok_or_else(wrong)?;
    let key = key(&String::read(next()).ok_or_else(wrong)?)?;
    Ok(match &name[..] {
        "set" => WriteOperation::set(key, Bytes::read(next()).ok_or_else(wrong)?).into(),
        "delete" => WriteOperation::Delete { key }.into(),
        "get" => TransactionOperation::Read { key },
        "add" => {
            let amount = i64::read(next()).ok_or_else(wrong)?;
            TransactionOperation::Add {
                key,
                amount: amount.unsigned_abs(),
                is_subtraction: amount < 0,
                range: NumberRange::Signed,
            }
        }
        other => return Err(invalid(format!("no step {other:?}. Use set, delete, get or add"))),
    })
}

impl Argument for Condition {
    const EXPECTED: &'static str = "a condition";

    fn read(value: Value) -> Option<Self> {
        match value {
            Value::List(values) => Some(Self(compare(values))),
            _ => None,
        }
    }
}

impl Argument for Step {
    const EXPECTED: &'static str = "a step";

    fn read(value: Value) -> Option<Self> {
        match value {
            Value::List(values) => Some(Self(operation(values))),
            _ => None,
        }
    }
}

/// Whether a step changes a key.
fn changes(step: &TransactionOperation, key: &Key) -> bool {
    match step {
        TransactionOperation::Write { operation, .. } => operation.key() == key,
        TransactionOperation::Add { key: changed, .. } => changed == key,
        TransactionOperation::DeleteRange { range, .. } => range.contains(key.as_bytes()),
        TransactionOperation::Read { .. } | TransactionOperation::ReadRange { .. } => false,
    }
}

impl Cluster {
    /// Does the steps of `then` if all conditions hold, and otherwise the steps of `otherwise`, as one change.
    #[net_task::boxed]
    pub async fn transact(
        &self,
        conditions: Vec<Condition>,
        then: Vec<Step>,
        otherwise: Vec<Step>,
    ) -> Result<Committed, Error> {
        let steps = |steps: Vec<Step>| steps.into_iter().map(|step| step.0).collect();
        let compares = conditions.into_iter().map(|condition| condition.0).collect();
        let compares: Result<Vec<_>, _> = compares;
        let then: Result<Vec<_>, _> = steps(then);
        let otherwise: Result<Vec<_>, _> = steps(otherwise);
        let mut compares = compares?;
        let mut then = then?;
        let mut otherwise = otherwise?;
        let hold = self.store_values(&mut compares, then.iter_mut().chain(&mut otherwise)).await?;
        let request = Transact { compares, then: then.clone(), otherwise: otherwise.clone() };
        let done = self.answer(self.client().send(request)).await?;
        hold.end().await;
        let succeeded = done.is_success();
        let steps = if succeeded { then } else { otherwise };
        let mut results = Vec::new();
        for (at, outcome) in done.outcomes.into_iter().enumerate() {
            results.push(self.result(&steps[at..], outcome, done.revision).await?);
        }
        Ok(Committed { succeeded, results, revision: done.revision.0 })
    }

    /// Replaces large values by references.
    async fn store_values(
        &self,
        compares: &mut [Compare],
        steps: impl Iterator<Item = &mut TransactionOperation>,
    ) -> Result<Hold, Error> {
        let compared = compares.iter_mut().filter_map(|compare| match &mut compare.target {
            CompareTarget::Value { value } => Some(value),
            CompareTarget::Version { .. }
            | CompareTarget::CreateRevision { .. }
            | CompareTarget::ModRevision { .. }
            | CompareTarget::Exists { .. }
            | CompareTarget::Number { .. }
            | CompareTarget::Lease { .. }
            | CompareTarget::Range { .. } => None,
        });
        let written = steps.filter_map(|step| match step {
            TransactionOperation::Write {
                operation: WriteOperation::Set { value, .. }, ..
            } => Some(value),
            TransactionOperation::Write { operation: WriteOperation::Delete { .. }, .. }
            | TransactionOperation::Read { .. }
            | TransactionOperation::Add { .. }
            | TransactionOperation::ReadRange { .. }
            | TransactionOperation::DeleteRange { .. } => None,
        });
        let mut hold = Hold::default();
        for value in compared.chain(written) {
            *value = self.stored(std::mem::take(value), &mut hold).await?;
        }
        Ok(hold)
    }

    /// The result of the first of these steps.
    async fn result(
        &self,
        steps: &[TransactionOperation],
        outcome: TransactionOutcome,
        revision: Revision,
    ) -> Result<Value, Error> {
        let entry = async |item: Option<Item>| match (steps.first(), item) {
            (Some(TransactionOperation::Read { key }), Some(item)) => {
                self.entry(key, item).await.map(Value::from)
            }
            _ => Ok(Value::Null),
        };
        match outcome {
            TransactionOutcome::Set { .. } => Ok(Value::Null),
            TransactionOutcome::Deleted { was_deleted, .. } => Ok(was_deleted.into()),
            TransactionOutcome::Read { item } => entry(item).await,
            TransactionOutcome::Added { magnitude, is_negative } => {
                let sum = if is_negative { -i128::from(magnitude) } else { magnitude.into() };
                Ok(i64::try_from(sum).unwrap_or_default().into())
            }
            // The first answer was lost, and the cluster keeps no large values for a second one.
            TransactionOutcome::NotKept {} => match steps {
                [TransactionOperation::Read { key }, later @ ..]
                    if !later.iter().any(|step| changes(step, key)) =>
                {
                    let read = ReadKey { revision: Some(revision), ..ReadKey::newest(key.clone()) };
                    entry(self.answer(self.client().send(read)).await?.item).await
                }
                _ => {
                    let message = "the transaction is done, but its answer was lost";
                    Err(Error::new(ErrorKind::TimedOut, message).with_hint("Read the keys"))
                }
            },
            TransactionOutcome::Range { .. } | TransactionOutcome::RangeDeleted { .. } => {
                Err(Error::new(ErrorKind::Internal, "the outcomes do not fit the transaction"))
            }
        }
    }
}
