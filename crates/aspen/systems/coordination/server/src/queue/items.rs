//! The items of a queue, and which of them is next.
//!
//! Invariant: [`Items::put`] and [`Items::take`] keep all indexes in step with the rows. To change an item,
//! take it out and put it back; both take logarithmic time.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::item::Row;
use aspen_api::LogTime;
use aspen_coordination::queue::ItemState;

/// The items of a queue in the order of delivery.
#[derive(Default)]
pub(super) struct Items {
    rows: BTreeMap<u64, Row>,
    /// What consumers get, in this order: ready items, of each group the first one.
    next: BTreeSet<u64>,
    dead: BTreeSet<u64>,
    groups: HashMap<String, Group>,
    /// When time changes an item.
    changes: BTreeSet<(LogTime, u64)>,
    delayed: usize,
    in_flight: usize,
}

/// The items of a group that are no dead letters.
#[derive(Default)]
struct Group {
    items: BTreeSet<u64>,
    /// After a change of leader these may be several, until time has done to the old ones what is due.
    in_flight: usize,
    /// The item that consumers can get next.
    next: Option<u64>,
}

impl Items {
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn dead(&self) -> &BTreeSet<u64> {
        &self.dead
    }

    pub(super) fn delayed(&self) -> usize {
        self.delayed
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    pub(super) fn rows(&self) -> &BTreeMap<u64, Row> {
        &self.rows
    }

    /// What consumers get, in this order.
    pub(super) fn next(&self) -> &BTreeSet<u64> {
        &self.next
    }

    pub(super) fn next_change_ms(&self) -> Option<LogTime> {
        self.changes.first().map(|(at_ms, _)| *at_ms)
    }

    pub(super) fn put(&mut self, id: u64, row: Row) {
        self.changes.extend(row.next_change_ms().map(|at_ms| (at_ms, id)));
        let group = row.info.group.clone();
        let mut is_in_flight = false;
        let mut is_ready = false;
        match row.info.state {
            ItemState::Ready {} => is_ready = true,
            ItemState::Delayed { .. } => self.delayed += 1,
            ItemState::InFlight { .. } => {
                self.in_flight += 1;
                is_in_flight = true;
            }
            ItemState::Dead { .. } => {
                self.dead.insert(id);
                self.rows.insert(id, row);
                return;
            }
        }
        self.rows.insert(id, row);
        match group {
            Some(name) => {
                let group = self.groups.entry(name.clone()).or_default();
                group.items.insert(id);
                group.in_flight += usize::from(is_in_flight);
                self.choose_next(&name);
            }
            None if is_ready => {
                self.next.insert(id);
            }
            None => {}
        }
    }

    pub(super) fn take(&mut self, id: u64) -> Option<Row> {
        let row = self.rows.remove(&id)?;
        if let Some(at_ms) = row.next_change_ms() {
            self.changes.remove(&(at_ms, id));
        }
        let is_in_flight = matches!(row.info.state, ItemState::InFlight { .. });
        match row.info.state {
            ItemState::Ready {} => {}
            ItemState::Delayed { .. } => self.delayed -= 1,
            ItemState::InFlight { .. } => self.in_flight -= 1,
            ItemState::Dead { .. } => {
                self.dead.remove(&id);
                return Some(row);
            }
        }
        match &row.info.group {
            Some(name) => {
                if let Some(group) = self.groups.get_mut(name) {
                    group.items.remove(&id);
                    group.in_flight -= usize::from(is_in_flight);
                }
                self.choose_next(name);
            }
            None => {
                self.next.remove(&id);
            }
        }
        Some(row)
    }

    /// Takes out the next item that time has changed.
    pub(super) fn take_due(&mut self, now_ms: LogTime) -> Option<(u64, Row)> {
        let (_, id) = *self.changes.first().filter(|(at_ms, _)| *at_ms <= now_ms)?;
        Some((id, self.take(id)?))
    }

    /// Offers the first item of a group to consumers, if it is ready and none of the group is in flight.
    fn choose_next(&mut self, name: &str) {
        let Some(group) = self.groups.get_mut(name) else { return };
        let is_ready =
            |id: &u64| self.rows.get(id).is_some_and(|row| row.info.state == ItemState::Ready {});
        let next = group.items.first().copied().filter(is_ready).filter(|_| group.in_flight == 0);
        if group.next != next {
            if let Some(old) = group.next {
                self.next.remove(&old);
            }
            self.next.extend(next);
            group.next = next;
        }
        if group.items.is_empty() {
            self.groups.remove(name);
        }
    }
}
