//! The state of a queue, and the transitions of its items.
//!
//! The record has the settings and totals, each item a small row and its payload another one, which is not
//! loaded. Time alone writes nothing: what it does to an item follows from the item's row, so that each
//! leader comes to the same result. Rows of items that are gone by time, or with all others, are deleted
//! little by little by the operations that follow.

use std::collections::VecDeque;

use aspen_api::LogTime;
use aspen_api::codec::Wire;
use aspen_api::record;
use aspen_coordination::limits::MAX_QUEUE_BATCH_BYTES;
use aspen_coordination::queue::{
    DeadReason, Enqueued, ItemInfo, ItemState, NewItem, QueuePart, QueueSettings,
    QueueStatusResult, Receipt, Secret, Verdict,
};
use bytes::Bytes;

use super::item::{Listed, Row};
use super::items::Items;
use super::machine::QueueReply;
use super::recent::{Recent, Seen};
use crate::limits::{
    MAX_QUEUE_DEDUPLICATION_IDS, MAX_QUEUE_IN_FLIGHT, MAX_QUEUE_ITEMS, QUEUE_DEDUPLICATION,
};
use crate::machine::RowChange;

/// First byte of the names of rows of items.
pub(crate) const ITEM: u8 = 1;
/// The same for deduplication ids.
pub(super) const SEEN: u8 = 2;
/// The same for payloads, which are not loaded.
const PAYLOAD: u8 = 0x80;

/// Maximum number of rows that one operation changes.
pub(super) const MAX_ROWS: usize = 300;
/// Maximum number of bytes of payloads that one operation deletes, but for the last one.
const MAX_FREED: usize = 6 << 20;
record! {
    /// The state in a queue's record.
    pub struct QueueState {
        /// The settings; absent if there is no queue.
        pub settings: Option<QueueSettings>,
        /// The id of the next item.
        pub next_id: u64,
        /// Rows of items below this id are left from a purge or a deletion.
        pub first_id: u64,
        /// Items that were enqueued.
        pub enqueued: u64,
        /// Items that were acknowledged.
        pub acknowledged: u64,
    }
}

/// The state machine of one queue.
#[derive(Default)]
pub(crate) struct Queue {
    pub(super) state: QueueState,
    pub(super) items: Items,
    pub(super) recent: Recent,
    /// Items that are gone, and the bytes of their payloads: their rows are still to be deleted.
    pub(super) unclean: VecDeque<(u64, usize)>,
    pub(super) changes: Vec<RowChange>,
}

/// The name of an item's row, or of its payload's.
fn row_name(kind: u8, id: u64) -> Bytes {
    [&[kind][..], &id.to_be_bytes()].concat().into()
}

/// The names of the row and of the payload of an item.
pub(super) fn row_names(id: u64) -> [Bytes; 2] {
    [ITEM, PAYLOAD].map(|kind| row_name(kind, id))
}

impl Default for QueueState {
    fn default() -> Self {
        Self { settings: None, next_id: 1, first_id: 1, enqueued: 0, acknowledged: 0 }
    }
}

impl Queue {
    /// Whether the queue exists. A deleted queue may leave rows behind.
    pub(crate) fn exists(&self) -> bool {
        self.state.settings.is_some()
    }

    pub(super) fn settings(&self) -> QueueSettings {
        self.state.settings.clone().unwrap_or_default()
    }

    /// Lets time do what is due.
    pub(super) fn advance(&mut self, now_ms: LogTime) {
        self.recent.forget_until(now_ms);
        let max_attempts = self.settings().max_attempts;
        while let Some((id, row)) = self.items.take_due(now_ms) {
            let payload_bytes = row.payload_bytes as usize;
            match row.at(now_ms, max_attempts) {
                Some(row) => self.items.put(id, row),
                None => self.unclean.push_back((id, payload_bytes)),
            }
        }
    }

    /// Stores an item and puts it in its position.
    pub(super) fn save(&mut self, id: u64, row: Row) {
        self.changes.push(RowChange::set(row_name(ITEM, id), row.to_bytes()));
        self.items.put(id, row);
    }

    pub(super) fn remove_rows(&mut self, id: u64, payload_bytes: usize) {
        self.changes.push(RowChange::delete(row_name(ITEM, id), 0));
        self.changes.push(RowChange::delete(row_name(PAYLOAD, id), payload_bytes));
    }

    /// Whether the changes of one operation have space for `rows` more.
    pub(super) fn has_capacity(&self, rows: usize) -> bool {
        let freed: usize = self.changes.iter().map(|row| row.freed_bytes).sum();
        self.changes.len() + rows <= MAX_ROWS && freed < MAX_FREED
    }

    /// Deletes rows of at most `count` items that are gone.
    pub(super) fn clean(&mut self, count: usize) -> u64 {
        for cleaned in 0..count as u64 {
            if !self.has_capacity(2) {
                return cleaned;
            }
            let Some((id, payload_bytes)) = self.unclean.pop_front() else { return cleaned };
            self.remove_rows(id, payload_bytes);
        }
        count as u64
    }

    pub(super) fn enqueue(&mut self, items: &[NewItem], now_ms: LogTime) -> QueueReply {
        let stored = self.items.len() + self.unclean.len() + items.len();
        let known = self.recent.len() + items.len();
        if stored > MAX_QUEUE_ITEMS || known > MAX_QUEUE_DEDUPLICATION_IDS {
            return QueueReply::Full {};
        }
        let queue_ttl_ms = self.state.settings.get_or_insert_default().ttl_ms;
        let added = items.iter().map(|item| self.add(item, queue_ttl_ms, now_ms));
        QueueReply::Enqueued { items: added.collect() }
    }

    pub(super) fn add(
        &mut self,
        item: &NewItem,
        queue_ttl_ms: Option<u64>,
        now_ms: LogTime,
    ) -> Enqueued {
        let name = item.deduplication_id.as_deref();
        if let Some(item_id) = name.and_then(|name| self.recent.item(name)) {
            return Enqueued { item_id, is_duplicate: true };
        }
        let item_id = self.state.next_id;
        self.state.next_id += 1;
        self.state.enqueued += 1;
        if let Some(name) = name {
            let lives_ms = QUEUE_DEDUPLICATION.as_millis() as u64;
            let seen = Seen { item_id, until_ms: now_ms.plus_ms(lives_ms) };
            let row = RowChange::set([&[SEEN], name.as_bytes()].concat().into(), seen.to_bytes());
            self.changes.push(RowChange { lives_ms: Some(lives_ms), ..row });
            self.recent.note(name, seen);
        }
        let payload = RowChange::set(row_name(PAYLOAD, item_id), item.payload.clone());
        self.changes.push(payload);
        let ttl_ms = item.ttl_ms.or(queue_ttl_ms);
        let info = ItemInfo {
            state: ready_after(item.delay_ms, now_ms),
            attempts: 0,
            enqueued_at_ms: now_ms,
            expires_at_ms: ttl_ms.map(|ttl_ms| now_ms.plus_ms(ttl_ms)),
            group: item.group.clone(),
            last_error: None,
        };
        let payload_bytes = item.payload.len() as u32;
        self.save(item_id, Row { info, payload_bytes, secret: Secret::NONE });
        Enqueued { item_id, is_duplicate: false }
    }

    /// The next items, in flight from now on.
    pub(super) fn deliver(
        &mut self,
        max_items: usize,
        secret: &Secret,
        state: &ItemState,
    ) -> Vec<u64> {
        let mut item_ids = Vec::new();
        let mut bytes = 0;
        while item_ids.len() < max_items && self.items.in_flight() < MAX_QUEUE_IN_FLIGHT {
            let Some(id) = self.items.next().first().copied() else { break };
            let payload_bytes = self.items.rows().get(&id).map_or(0, |row| row.payload_bytes);
            bytes += payload_bytes as usize;
            if bytes > MAX_QUEUE_BATCH_BYTES && !item_ids.is_empty() {
                break;
            }
            let Some(mut row) = self.items.take(id) else { break };
            (row.info.state, row.secret) = (state.clone(), secret.clone());
            row.info.attempts = row.info.attempts.saturating_add(1);
            self.save(id, row);
            item_ids.push(id);
        }
        item_ids
    }

    /// Takes out an item if the receipt is that of its present delivery.
    pub(super) fn take_delivered(&mut self, Receipt { item_id, secret }: &Receipt) -> Option<Row> {
        let row = self.items.rows().get(item_id)?;
        let is_in_flight = matches!(row.info.state, ItemState::InFlight { .. });
        if is_in_flight && row.secret == *secret { self.items.take(*item_id) } else { None }
    }

    /// Removes items, and returns for each receipt whether it was valid. `None` if the payloads are too large
    /// for one transaction; nothing changes then.
    pub(super) fn acknowledge(&mut self, receipts: &[Receipt]) -> Option<Vec<bool>> {
        let rows = receipts.iter().filter_map(|receipt| self.items.rows().get(&receipt.item_id));
        let bytes: usize = rows.map(|row| row.payload_bytes as usize).sum();
        if bytes > MAX_FREED && receipts.len() > 1 {
            return None;
        }
        let removed = receipts.iter().map(|receipt| {
            let Some(row) = self.take_delivered(receipt) else { return false };
            self.remove_rows(receipt.item_id, row.payload_bytes as usize);
            self.state.acknowledged += 1;
            true
        });
        Some(removed.collect())
    }

    pub(super) fn give_back(
        &mut self,
        receipt: &Receipt,
        (verdict, delay_ms, error): (Verdict, u64, &Option<String>),
        now_ms: LogTime,
    ) -> bool {
        let max_attempts = self.settings().max_attempts;
        let Some(mut row) = self.take_delivered(receipt) else { return false };
        row.info.last_error = error.clone().or(row.info.last_error);
        if verdict == Verdict::Release {
            row.info.attempts = row.info.attempts.saturating_sub(1);
        }
        row.give_back(now_ms, max_attempts);
        if verdict == Verdict::Reject {
            let reason = DeadReason::ExplicitlyRejected;
            row.info.state = ItemState::Dead { reason, since_ms: now_ms };
        } else if row.info.state == (ItemState::Ready {}) {
            row.info.state = ready_after(delay_ms, now_ms);
        }
        self.save(receipt.item_id, row);
        true
    }

    pub(super) fn extend(&mut self, receipt: &Receipt, timeout_ms: u64, now_ms: LogTime) -> bool {
        let Some(mut row) = self.take_delivered(receipt) else { return false };
        if let ItemState::InFlight { deadline_ms, .. } = &mut row.info.state {
            *deadline_ms = now_ms.plus_ms(timeout_ms);
        }
        self.save(receipt.item_id, row);
        true
    }

    pub(super) fn list(&self, part: QueuePart, after: u64, limit: usize) -> QueueReply {
        let behind = after.saturating_add(1)..;
        let rows = self.items.rows();
        let ids: Box<dyn Iterator<Item = u64>> = match part {
            QueuePart::Next => Box::new(self.items.next().range(behind).copied()),
            QueuePart::Dead => Box::new(self.items.dead().range(behind).copied()),
            QueuePart::Live => {
                let is_live = |row: &Row| !matches!(row.info.state, ItemState::Dead { .. });
                Box::new(rows.range(behind).filter(move |(_, row)| is_live(row)).map(|(id, _)| *id))
            }
        };
        let mut items = Vec::new();
        let mut bytes = 0;
        for (item_id, row) in ids.filter_map(|id| Some((id, rows.get(&id)?))) {
            bytes += row.payload_bytes as usize;
            if items.len() == limit || (bytes > MAX_QUEUE_BATCH_BYTES && !items.is_empty()) {
                return QueueReply::Listed { items, is_truncated: true };
            }
            items.push(Listed { item_id, info: row.info.clone() });
        }
        QueueReply::Listed { items, is_truncated: false }
    }

    pub(super) fn status(&self) -> QueueStatusResult {
        let delayed = self.items.delayed();
        let in_flight = self.items.in_flight();
        let dead = self.items.dead().len();
        QueueStatusResult {
            settings: self.state.settings.clone(),
            ready: (self.items.len() - delayed - in_flight - dead) as u64,
            delayed: delayed as u64,
            in_flight: in_flight as u64,
            dead: dead as u64,
            total_enqueued: self.state.enqueued,
            total_acknowledged: self.state.acknowledged,
        }
    }

    /// Puts a dead item back into the queue. Returns whether the queue has the item.
    pub(super) fn redrive(&mut self, id: u64, now_ms: LogTime) -> bool {
        if !self.items.dead().contains(&id) {
            return self.items.rows().contains_key(&id);
        }
        if let Some(mut row) = self.items.take(id) {
            row.redrive(now_ms);
            self.save(id, row);
        }
        true
    }

    pub(super) fn move_dead(&mut self, is_removal: bool, now_ms: LogTime) -> QueueReply {
        let mut count = 0;
        while self.has_capacity(2)
            && let Some(id) = self.items.dead().first().copied()
        {
            if is_removal {
                let row = self.items.take(id);
                self.remove_rows(id, row.map_or(0, |row| row.payload_bytes as usize));
            } else {
                self.redrive(id, now_ms);
            }
            count += 1;
        }
        QueueReply::Step { count, left: self.items.dead().len() as u64 }
    }

    /// Drops all items at once. Their rows are deleted later.
    pub(super) fn purge(&mut self) -> QueueReply {
        let items = std::mem::take(&mut self.items);
        let gone = items.rows().iter().map(|(id, row)| (*id, row.payload_bytes as usize));
        self.unclean.extend(gone);
        self.recent = Recent::default();
        self.state.first_id = self.state.next_id;
        QueueReply::Step { count: items.len() as u64, left: self.unclean.len() as u64 }
    }

    pub(super) fn delete(&mut self) -> QueueReply {
        let is_success = self.state.settings.is_some();
        if is_success {
            self.purge();
            let next_id = self.state.next_id;
            let first_id = self.state.first_id;
            self.state = QueueState { next_id, first_id, ..QueueState::default() };
        }
        QueueReply::Done { is_success }
    }
}

fn ready_after(delay_ms: u64, now_ms: LogTime) -> ItemState {
    match delay_ms {
        0 => ItemState::Ready {},
        _ => ItemState::Delayed { until_ms: now_ms.plus_ms(delay_ms) },
    }
}
