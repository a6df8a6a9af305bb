//! Evaluates the conditions (comparisons) of a transaction.
//!
//! Invariants: comparisons change nothing; a range comparison visits a bounded number of rows, the same on
//! every member.

use std::cmp::Ordering;

use aspen_api::kv::{Compare, CompareTarget, RangeTarget, Relation};
use aspen_api::{ApiError, ErrorCode, Key, KeyRange, LeaseId};

use crate::applier::Applier;
use crate::layout::ItemMeta;
use crate::lifetime::end_of;
use crate::limits::{MAX_COMPARED_BYTES, MAX_COMPARED_KEYS};
use crate::{Fault, Rows, TableId, WriteTables};

/// The rows that the range comparisons of a transaction have visited.
#[derive(Default)]
struct Visited {
    keys: usize,
    bytes: usize,
}

impl Visited {
    fn add(&mut self, bytes: usize) -> Result<(), ApiError> {
        self.keys += 1;
        self.bytes += bytes;
        if self.keys <= MAX_COMPARED_KEYS && self.bytes <= MAX_COMPARED_BYTES {
            return Ok(());
        }
        let text = format!(
            "a transaction compares at most {MAX_COMPARED_KEYS} keys and {} MiB by range; compare a smaller range",
            MAX_COMPARED_BYTES >> 20
        );
        Err(ApiError::new(ErrorCode::TooLarge, text))
    }
}

impl<T: WriteTables> Applier<'_, T> {
    /// The first comparison that does not hold, or why the transaction is refused.
    pub(crate) fn first_failed(
        &self,
        compares: &[Compare],
    ) -> Result<Result<Option<u32>, ApiError>, Fault<T>> {
        let mut visited = Visited::default();
        for (at, compare) in compares.iter().enumerate() {
            let holds = if let CompareTarget::Range { range, target } = &compare.target {
                self.range_holds(compare, (range, target), &mut visited)?
            } else {
                let order =
                    self.with_value(&compare.key, |found| order(found.as_ref(), &compare.target))?;
                Ok(is_related(order, compare.relation))
            };
            if holds != Ok(true) {
                return Ok(holds.map(|_| Some(at as u32)));
            }
        }
        Ok(Ok(None))
    }

    /// Compares a range. Stops at the first key that decides the result.
    fn range_holds(
        &self,
        compare: &Compare,
        (range, target): (&KeyRange, &RangeTarget),
        visited: &mut Visited,
    ) -> Result<Result<bool, ApiError>, Fault<T>> {
        let start = range.start().max(compare.key.as_bytes());
        let field = field_of(target);
        let wanted = if let RangeTarget::Count { count } = target { Some(*count) } else { None };
        let mut count = 0;
        for row in self.tables.rows(TableId::Live, start, range.end())? {
            let (key, row) = row?;
            let (meta, value) = ItemMeta::split(row.as_ref(), TableId::Live)?;
            if let Err(error) = visited.add(key.as_ref().len() + value.len()) {
                return Ok(Err(error));
            }
            if end_of(&*self.tables, &meta, self.header.log_time_ms, self.revision)?.is_some() {
                continue;
            }
            let found = Visible { meta, value };
            if field
                .as_ref()
                .is_some_and(|field| !is_related(order(Some(&found), field), compare.relation))
            {
                return Ok(Ok(false));
            }
            count += 1;
            if wanted.is_some_and(|wanted| count > wanted) {
                break;
            }
        }
        Ok(Ok(wanted.is_none_or(|wanted| is_related(Some(count.cmp(&wanted)), compare.relation))))
    }

    /// Looks at the value of `key` where it stands.
    pub(crate) fn with_value<R>(
        &self,
        key: &Key,
        look: impl FnOnce(Option<Visible<'_>>) -> R,
    ) -> Result<R, Fault<T>> {
        let Some(row) = self.tables.row(TableId::Live, key.as_bytes())? else {
            return Ok(look(None));
        };
        let (meta, value) = ItemMeta::split(row.as_ref(), TableId::Live)?;
        let ended = end_of(&*self.tables, &meta, self.header.log_time_ms, self.revision)?;
        Ok(look(ended.is_none().then_some(Visible { meta, value })))
    }
}

/// The field that a range comparison reads of each key. A count reads none.
fn field_of(target: &RangeTarget) -> Option<CompareTarget> {
    Some(match target.clone() {
        RangeTarget::Count { .. } => return None,
        RangeTarget::Value { value } => CompareTarget::Value { value },
        RangeTarget::Version { version } => CompareTarget::Version { version },
        RangeTarget::CreateRevision { revision } => CompareTarget::CreateRevision { revision },
        RangeTarget::ModRevision { revision } => CompareTarget::ModRevision { revision },
        RangeTarget::Lease { lease_id } => CompareTarget::Lease { lease_id },
    })
}

fn is_related(order: Option<Ordering>, relation: Relation) -> bool {
    order.is_some_and(|order| match relation {
        Relation::Equal => order == Ordering::Equal,
        Relation::NotEqual => order != Ordering::Equal,
        Relation::Greater => order == Ordering::Greater,
        Relation::Less => order == Ordering::Less,
    })
}

/// A key's value as comparisons see it.
pub(crate) struct Visible<'a> {
    pub(crate) meta: ItemMeta,
    value: &'a [u8],
}

/// How what a key has compares to what a transaction names; `None` if the key has no such thing.
fn order(found: Option<&Visible<'_>>, target: &CompareTarget) -> Option<Ordering> {
    let meta = found.map(|found| found.meta);
    Some(match target {
        CompareTarget::Value { value } => found?.value.cmp(value),
        CompareTarget::Version { version } => meta.map_or(0, |m| m.version).cmp(version),
        CompareTarget::CreateRevision { revision } => {
            meta.map(|m| m.create_revision).unwrap_or_default().cmp(revision)
        }
        CompareTarget::ModRevision { revision } => {
            meta.map(|m| m.mod_revision).unwrap_or_default().cmp(revision)
        }
        CompareTarget::Exists { exists } => found.is_some().cmp(exists),
        CompareTarget::Number { magnitude, is_negative } => {
            number_of(found)?.cmp(&signed(*magnitude, *is_negative))
        }
        CompareTarget::Lease { lease_id } => {
            meta.and_then(|m| m.lease_id).unwrap_or(LeaseId(0)).cmp(lease_id)
        }
        CompareTarget::Range { .. } => return None,
    })
}

/// The number that a key holds; `None` if it holds something else.
pub(crate) fn number_of(found: Option<&Visible<'_>>) -> Option<i128> {
    let Some(found) = found else { return Some(0) };
    let number = core::str::from_utf8(found.value).ok()?.parse().ok()?;
    (i128::from(i64::MIN)..=i128::from(u64::MAX)).contains(&number).then_some(number)
}

pub(crate) fn signed(magnitude: u64, is_negative: bool) -> i128 {
    if is_negative { -i128::from(magnitude) } else { i128::from(magnitude) }
}
