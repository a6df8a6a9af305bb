//! Admission control: decides which connections the listeners of a program keep.
//!
//! A new connection is unauthenticated, and the listener does not read from it yet. When the client sends data,
//! the connection waits for a memory reservation. It is authenticated once the listener has seen valid
//! credentials.
//!
//! Invariants:
//! - Unauthenticated clients never evict or block an authenticated client.
//! - The unauthenticated clients of all listeners stay within [`MAX_UNAUTHENTICATED_BYTES`].
//! - Connections leave a fifth of the file descriptors to the rest of the program.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_types::lock;
use prometheus::IntGauge;
use tokio::sync::Notify;

use crate::client::{Client, SlotGuard, Stage};
use crate::lane::Lane;
use crate::ledger::Ledger;
use crate::limits::{
    AUTHENTICATION_GRACE, MAX_ACTIVE_UNAUTHENTICATED, MAX_LARGE_BODIES, MAX_LEAVING_BYTES,
    MAX_UNAUTHENTICATED_BYTES, MAX_UNAUTHENTICATED_CLIENTS, MAX_UNAUTHENTICATED_CONNECTION_BYTES,
    RESERVED_UNAUTHENTICATED, UNAUTHENTICATED_CONNECTION_BYTES,
};
use crate::metrics::Meter;

/// Ages count in rounds and not in time. Each unauthenticated client runs once in each round, so an overloaded
/// program does not blame its own delays on clients.
const ROUND: Duration = Duration::from_millis(100);
const GRACE_ROUNDS: u64 = (AUTHENTICATION_GRACE.as_millis() / ROUND.as_millis()) as u64;

const ACTIVE_BYTES: usize = MAX_ACTIVE_UNAUTHENTICATED * UNAUTHENTICATED_CONNECTION_BYTES;
const RESERVED_BYTES: usize = RESERVED_UNAUTHENTICATED * UNAUTHENTICATED_CONNECTION_BYTES;
/// An address with this many unproven connections is a crowd. Other addresses go first, and may use the
/// reserve.
const CROWD: usize = 16;

/// The slots of one listener.
pub(crate) struct Quota {
    pub(crate) name: &'static str,
    pub(crate) meter: Meter,
    /// The limit of authenticated clients.
    pub(crate) limit: usize,
    /// Known clients. It changes only under the lock of the table.
    pub(crate) known: AtomicUsize,
}

/// The slots of all listeners.
pub(crate) struct Slots {
    /// The limit of connections.
    all: usize,
    /// The limit of authenticated clients. The other slots let new clients prove themselves.
    pub(crate) known: usize,
    table: Mutex<Table>,
    /// Memory of closed unauthenticated clients whose tasks have not ended yet.
    leaving_bytes: AtomicUsize,
    /// Counts requests, to find the client that has been idle for longest.
    pub(crate) uses: AtomicU64,
    /// For unauthenticated clients outside crowds, for crowds, and for greedy unauthenticated clients.
    lanes: [Lane; 3],
    busy: Notify,
    unauthenticated_bytes: IntGauge,
}

struct Table {
    next_id: u64,
    round: u64,
    /// All connections that are not closed.
    clients: HashMap<u64, Client>,
    unauthenticated: Ledger,
    memory: Ledger,
    large_bodies: Ledger,
    /// Unauthenticated clients that wait for memory, by the binary logarithm of their address's unproven
    /// connections. The last queue has the crowds.
    waiting: [BTreeSet<u64>; CROWD.ilog2() as usize + 1],
    /// Whether the last client that proved itself got no slot.
    is_full: bool,
}

impl Slots {
    /// Places for a program that may open this many files.
    pub(crate) fn new(descriptors: usize, unauthenticated_bytes: IntGauge) -> Self {
        let (next_id, round, clients, waiting, is_full) = Default::default();
        let unauthenticated = Ledger::new(1, 1);
        let large_bodies = Ledger::new(1, 1);
        let memory =
            Ledger::new(4 * UNAUTHENTICATED_CONNECTION_BYTES, MAX_UNAUTHENTICATED_CONNECTION_BYTES);
        let table = Table {
            next_id,
            round,
            clients,
            unauthenticated,
            memory,
            large_bodies,
            waiting,
            is_full,
        };
        let (leaving_bytes, uses, lanes, busy) = Default::default();
        let all = descriptors / 5 * 4;
        let known = descriptors / 5 * 3;
        Self {
            all,
            known,
            table: Mutex::new(table),
            leaving_bytes,
            uses,
            lanes,
            busy,
            unauthenticated_bytes,
        }
    }

    /// Gives a new connection a slot. If none is free, it closes an unauthenticated client.
    pub(crate) fn enter(self: &Arc<Self>, listener: &Arc<Quota>, peer: SocketAddr) -> SlotGuard {
        let mut table = lock(&self.table);
        table.next_id += 1;
        let client = Client::new(table.next_id, peer, listener.clone(), self.clone());
        table.clients.insert(client.id(), client.clone());
        table.unauthenticated.add(client.id(), client.source(), 1, 0);
        let is_full = table.clients.len() > self.all
            || table.unauthenticated.total() > MAX_UNAUTHENTICATED_CLIENTS;
        if is_full && let Some(first) = table.unauthenticated.first() {
            self.evict(&mut table, first.id);
        }
        listener.meter.accepted.inc();
        listener.meter.connections.inc();
        self.settle(&mut table);
        SlotGuard(client)
    }

    /// Asks for the memory that the listener needs to read from an unauthenticated client.
    pub(crate) fn request_memory(&self, client: &Client) {
        let mut table = lock(&self.table);
        if client.stage() != Stage::Unread {
            return;
        }
        let queue = table.unauthenticated.usage(client.source()).clamp(1, CROWD).ilog2();
        table.waiting[queue as usize].insert(client.id());
        self.settle(&mut table);
    }

    /// Charges an unauthenticated client for memory, and closes connections if unauthenticated clients hold too
    /// much.
    pub(crate) fn charge(&self, client: &Client, bytes: usize) {
        let mut table = lock(&self.table);
        let bytes = bytes.min(MAX_UNAUTHENTICATED_BYTES);
        match client.stage() {
            Stage::Unauthenticated => table.memory.add(client.id(), client.source(), bytes, 0),
            Stage::Closed => drop(self.leaving_bytes.fetch_add(bytes, Relaxed)),
            Stage::Unread | Stage::Known | Stage::Gone => return,
        }
        client.note_charge(bytes);
        while table.memory.total() > MAX_UNAUTHENTICATED_BYTES
            && let Some(first) = table.memory.first()
        {
            self.evict(&mut table, first.id);
        }
        self.settle(&mut table);
    }

    /// Marks a client as authenticated. A full listener closes another authenticated client, or else this
    /// connection.
    pub(crate) fn prove(&self, client: &Client) {
        let mut table = lock(&self.table);
        if client.stage() != Stage::Unauthenticated {
            return;
        }
        let listener = client.listener();
        let is_listener_full = listener.known.load(Relaxed) >= listener.limit;
        if is_listener_full || table.clients.len() - table.unauthenticated.total() >= self.known {
            match table.displaced_by(client, is_listener_full) {
                Some(id) => self.evict(&mut table, id),
                None => return self.refuse(&mut table, client, is_listener_full),
            }
        }
        table.is_full = false;
        table.unauthenticated.remove(client.id());
        table.memory.remove(client.id());
        listener.known.fetch_add(1, Relaxed);
        client.set_standing(Stage::Known);
        self.settle(&mut table);
    }

    fn refuse(&self, table: &mut Table, client: &Client, is_listener_full: bool) {
        let listener = client.listener();
        if !std::mem::replace(&mut table.is_full, true) {
            let (limit, advice) = if is_listener_full {
                (listener.limit, "raise the limit of connections")
            } else {
                (self.known, "raise the limit of open files")
            };
            tracing::warn!(
                listener = listener.name,
                limit,
                "closes new connections: all are busy; {advice}"
            );
        }
        listener.meter.refused.inc();
        self.close(table, client.id());
        self.settle(table);
    }

    /// Counts the large body of a connection, once, if there is capacity for it.
    pub(crate) fn begin_large_body(&self, client: &Client) -> bool {
        let bodies = &mut lock(&self.table).large_bodies;
        bodies.remove(client.id());
        let has_capacity = bodies.total() < MAX_LARGE_BODIES
            && bodies.usage(client.source()) < MAX_LARGE_BODIES / 2;
        if has_capacity {
            bodies.add(client.id(), client.source(), 1, 0);
        }
        has_capacity
    }

    pub(crate) fn end_large_body(&self, client: &Client) {
        lock(&self.table).large_bodies.remove(client.id());
    }

    /// Closes a connection for a limit of its listener.
    pub(crate) fn remove(&self, client: &Client) {
        let mut table = lock(&self.table);
        self.evict(&mut table, client.id());
        self.settle(&mut table);
    }

    /// Frees the slot and the memory of a connection that has ended.
    pub(crate) fn leave(&self, client: &Client) {
        let mut table = lock(&self.table);
        self.close(&mut table, client.id());
        self.leaving_bytes.fetch_sub(client.take_charges(), Relaxed);
        client.set_standing(Stage::Gone);
        client.listener().meter.connections.dec();
        self.settle(&mut table);
    }

    /// Whether closed connections still hold so much memory that unauthenticated clients must wait.
    pub(crate) fn is_crowded(&self) -> bool {
        self.leaving_bytes.load(Relaxed) > MAX_LEAVING_BYTES
    }

    /// The queue in which an unauthenticated client waits for a permit.
    pub(crate) fn lane(&self, client: &Client) -> &Lane {
        let [small, other, greedy] = &self.lanes;
        if client.charges() > 2 * UNAUTHENTICATED_CONNECTION_BYTES {
            greedy
        } else if lock(&self.table).is_in_crowd(client.id()) {
            other
        } else {
            small
        }
    }

    /// Ages the unauthenticated clients while memory is scarce. Never returns.
    pub(crate) async fn count_rounds(self: Arc<Self>) {
        loop {
            self.busy.notified().await;
            tokio::time::sleep(ROUND).await;
            // Greedy unauthenticated clients have had their chance.
            for lane in &self.lanes[..2] {
                lane.pass().await;
            }
            self.next_round();
        }
    }

    fn next_round(&self) {
        let mut table = lock(&self.table);
        table.round += 1;
        self.settle(&mut table);
    }

    /// Gives memory to waiting unauthenticated clients, beginning with addresses that have few connections.
    /// Among them the newest goes first: after a flood it is most likely honest.
    fn settle(&self, table: &mut Table) {
        while let Some(&id) = table.waiting.iter().find_map(BTreeSet::last) {
            let [.., crowds] = &table.waiting;
            let is_alone = !crowds.contains(&id);
            let limit = ACTIVE_BYTES + if is_alone { RESERVED_BYTES } else { 0 };
            if table.memory.total() + UNAUTHENTICATED_CONNECTION_BYTES <= limit {
                table.admit(id);
                continue;
            }
            let Some(first) = table.memory.first() else { break };
            let has_had_time = first.since + GRACE_ROUNDS <= table.round;
            if !(has_had_time || !first.is_small || is_alone && table.is_in_crowd(first.id)) {
                break;
            }
            self.evict(table, first.id);
        }
        self.unauthenticated_bytes.set(table.memory.total() as i64);
        if table.memory.total() > ACTIVE_BYTES / 2 {
            self.busy.notify_one();
        }
    }

    /// Closes a connection to free a slot for another.
    fn evict(&self, table: &mut Table, id: u64) {
        if let Some(client) = self.close(table, id) {
            client.listener().meter.evicted.inc();
        }
    }

    fn close(&self, table: &mut Table, id: u64) -> Option<Client> {
        let client = table.clients.remove(&id)?;
        if client.stage() == Stage::Known {
            client.listener().known.fetch_sub(1, Relaxed);
            client.take_charges();
        }
        table.stop_waiting(id);
        table.unauthenticated.remove(id);
        self.leaving_bytes.fetch_add(table.memory.remove(id), Relaxed);
        client.set_standing(Stage::Closed);
        Some(client)
    }
}

impl Table {
    fn is_in_crowd(&self, id: u64) -> bool {
        self.clients
            .get(&id)
            .is_some_and(|client| self.unauthenticated.usage(client.source()) >= CROWD)
    }

    fn stop_waiting(&mut self, id: u64) {
        for queue in &mut self.waiting {
            queue.remove(&id);
        }
    }

    /// The authenticated client that gives its slot to a new one: the longest idle client. If all are busy, it
    /// is the newest client of the address that has the most slots at one listener, unless the new client has
    /// as many.
    fn displaced_by(&self, new: &Client, is_listener_full: bool) -> Option<u64> {
        let competes = |other: &&Client| {
            other.is_known() && (!is_listener_full || Arc::ptr_eq(other.listener(), new.listener()))
        };
        let known = || self.clients.values().filter(competes);
        let idle = known().filter_map(|other| Some((other.idle_since()?, other.id()))).min();
        if let Some((_, id)) = idle {
            return Some(id);
        }
        let group = |client: &Client| (Arc::as_ptr(client.listener()), client.source());
        let mut groups = HashMap::<_, (usize, u64)>::new();
        for other in known() {
            let (count, newest) = groups.entry(group(other)).or_default();
            (*count, *newest) = (*count + 1, other.id().max(*newest));
        }
        let own = groups.get(&group(new)).map_or(0, |(count, _)| *count);
        groups.into_values().max().filter(|(count, _)| *count > own + 1).map(|(_, newest)| newest)
    }

    /// Lets the listener read from an unauthenticated client.
    fn admit(&mut self, id: u64) {
        self.stop_waiting(id);
        let Some(client) = self.clients.get(&id) else { return };
        self.memory.add(id, client.source(), UNAUTHENTICATED_CONNECTION_BYTES, self.round);
        client.note_charge(UNAUTHENTICATED_CONNECTION_BYTES);
        client.set_standing(Stage::Unauthenticated);
    }
}

#[cfg(test)]
mod tests;
