//! Filter and sort helpers for the queries of all collections.

use std::sync::Arc;

/// The order of rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Order {
    /// The oldest first.
    #[default]
    Created,
    /// The newest first.
    CreatedDown,
    /// The one that changed last first.
    Updated,
}

/// Whether a text has another one in it, in any case of its letters.
pub(crate) fn contains(text: &str, part: &str) -> bool {
    if part.is_ascii() {
        let text = text.as_bytes();
        let part = part.as_bytes();
        return part.is_empty()
            || text.windows(part.len()).any(|window| window.eq_ignore_ascii_case(part));
    }
    text.to_lowercase().contains(&part.to_lowercase())
}

/// Orders rows and takes a part of them. `updated` is the time of a row's last change.
pub(crate) fn arrange<T>(
    rows: impl DoubleEndedIterator<Item = Arc<T>>,
    order: Order,
    updated: impl Fn(&T) -> u64,
    offset: usize,
    limit: Option<usize>,
) -> Vec<Arc<T>> {
    let limit = limit.unwrap_or(usize::MAX);
    match order {
        Order::Created => rows.skip(offset).take(limit).collect(),
        Order::CreatedDown => rows.rev().skip(offset).take(limit).collect(),
        Order::Updated => {
            let mut rows: Vec<_> = rows.collect();
            rows.sort_by_key(|row| std::cmp::Reverse(updated(row)));
            rows.into_iter().skip(offset).take(limit).collect()
        }
    }
}
