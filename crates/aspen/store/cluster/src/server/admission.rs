//! Admission control: limits the active clients, the concurrent requests of each client, and the memory of all
//! requests.
//!
//! A client is an identity that the transport has authenticated. It holds a slot only while it has a request in
//! flight, so thousands of idle clients can stay connected. Members forward the requests of others, so they
//! need no slot and have no per-client limit. The memory limit applies to them too.
//!
//! Invariant: each admitted request is released exactly once.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Mutex;
use std::time::Duration;

use aspen_api::limits::MAX_REQUESTS_PER_CLIENT;
use aspen_api::{ApiError, ErrorCode};
use aspen_kv::limits::MAX_WATCHERS;
use net_types::{EntityId, Instant, lock};

use crate::limits::{MAX_REQUEST_BYTES, MAX_REQUEST_BYTES_PER_CLIENT};

/// Shortest time between two lines of the log that say that clients are refused.
const LOG_INTERVAL: Duration = Duration::from_secs(600);

/// The clients with requests under way.
pub(super) struct Admission {
    max_clients: usize,
    /// Requests of each client at the same time.
    max_requests: usize,
    clients: Mutex<Clients>,
}

#[derive(Default)]
struct Clients {
    client_loads: HashMap<EntityId, ClientLoad>,
    /// Bytes of all requests under way, including requests of members.
    bytes: usize,
    /// Requests that were refused, by [`Refusal`].
    refused: [u64; 3],
    /// When the log last said that clients are refused.
    told_at: Option<Instant>,
}

/// What a client has under way.
#[derive(Clone, Copy, Default)]
struct ClientLoad {
    requests: usize,
    bytes: usize,
}

/// Why a request is not let in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Too many clients have a slot.
    Clients,
    /// Too many requests of the same client are under way.
    Requests,
    /// The requests under way are too large together.
    Bytes,
}

impl Clients {
    /// Counts a request in, if its client has a slot or gets one of `max_clients`.
    fn count(
        &mut self,
        client: EntityId,
        bytes: usize,
        &Admission { max_clients, max_requests, .. }: &Admission,
    ) -> Result<(), Refusal> {
        let is_full = self.client_loads.len() >= max_clients;
        let client_load = self.client_loads.get(&client).copied();
        if client_load.is_none() && is_full {
            return Err(Refusal::Clients);
        }
        let client_load = client_load.unwrap_or_default();
        if client_load.requests >= max_requests {
            return Err(Refusal::Requests);
        }
        if client_load.bytes + bytes > MAX_REQUEST_BYTES_PER_CLIENT
            || self.bytes + bytes > MAX_REQUEST_BYTES
        {
            return Err(Refusal::Bytes);
        }
        self.bytes += bytes;
        let client_load = self.client_loads.entry(client).or_default();
        client_load.requests += 1;
        client_load.bytes += bytes;
        Ok(())
    }
}

impl Admission {
    /// Slots for `max_clients`.
    pub(super) fn new(max_clients: usize) -> Self {
        Self { max_clients, max_requests: MAX_REQUESTS_PER_CLIENT, clients: Mutex::default() }
    }

    /// Slots for calls that mostly wait, and so take almost no work: `max_requests` for each client.
    pub(super) fn for_waits(max_requests: usize) -> Self {
        Self { max_clients: MAX_WATCHERS, max_requests, clients: Mutex::default() }
    }

    /// Clients that have a slot, and requests that were refused, by [`Refusal`].
    pub(super) fn counts(&self) -> (usize, [u64; 3]) {
        let clients = lock(&self.clients);
        (clients.client_loads.len(), clients.refused)
    }

    /// Counts a request in.
    pub(super) fn enter(&self, client: EntityId, bytes: usize) -> Result<(), Refusal> {
        lock(&self.clients).count(client, bytes, self)
    }

    /// Counts a request of a member in, which needs no slot.
    pub(super) fn enter_member(&self, bytes: usize) -> Result<(), Refusal> {
        let mut clients = lock(&self.clients);
        if clients.bytes + bytes > MAX_REQUEST_BYTES {
            return Err(Refusal::Bytes);
        }
        clients.bytes += bytes;
        Ok(())
    }

    /// Counts a request out; `client` is `None` for a request without a slot.
    pub(super) fn leave(&self, client: Option<EntityId>, bytes: usize) {
        let mut clients = lock(&self.clients);
        clients.bytes = clients.bytes.saturating_sub(bytes);
        let Some(Entry::Occupied(mut client_load)) =
            client.map(|client| clients.client_loads.entry(client))
        else {
            return;
        };
        if client_load.get().requests <= 1 {
            client_load.remove();
        } else {
            client_load.get_mut().requests -= 1;
            client_load.get_mut().bytes -= bytes;
        }
    }

    /// Counts a refusal, and says what it is. The log tells of the first client that finds no slot, and
    /// not of each.
    pub(super) fn refuse(&self, refusal: Refusal, now: Instant) -> ApiError {
        let max = self.max_clients;
        if self.count_refusal(refusal, now) {
            tracing::warn!(
                "requests of {max} clients are under way at this node, and others must wait; --max-clients \
                 allows more, and a program needs only one client for all its tasks"
            );
        }
        let (code, text) = match refusal {
            Refusal::Clients => {
                (ErrorCode::AtCapacity, format!("this node works for {max} clients already"))
            }
            Refusal::Requests => (
                ErrorCode::ServiceUnavailable,
                format!("{} requests of this client are under way", self.max_requests),
            ),
            Refusal::Bytes => (
                ErrorCode::ServiceUnavailable,
                "the requests under way are too large together".to_owned(),
            ),
        };
        ApiError::new(code, text)
    }

    /// Whether the log is to tell of the refusal.
    fn count_refusal(&self, refusal: Refusal, now: Instant) -> bool {
        let mut clients = lock(&self.clients);
        clients.refused[refusal as usize] += 1;
        let is_due = refusal == Refusal::Clients
            && clients.told_at.is_none_or(|at| now.since(at) >= LOG_INTERVAL);
        if is_due {
            clients.told_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(n: u8) -> EntityId {
        EntityId([n; 32])
    }

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    #[test]
    fn a_client_has_so_many_requests_under_way_and_no_more() {
        let admission = Admission::new(2);
        for _ in 0..MAX_REQUESTS_PER_CLIENT {
            assert_eq!(admission.enter(client(1), 9), Ok(()));
        }
        assert_eq!(admission.enter(client(1), 9), Err(Refusal::Requests));
        assert_eq!(admission.enter(client(2), 9), Ok(()), "others are not concerned");
        admission.leave(Some(client(1)), 9);
        assert_eq!(admission.enter(client(1), 9), Ok(()));
        let error = admission.refuse(Refusal::Requests, at(0));
        assert_eq!(error.code, ErrorCode::ServiceUnavailable);
        assert_eq!(admission.counts(), (2, [0, 1, 0]));
    }

    #[test]
    fn a_client_has_a_slot_while_a_request_lasts() {
        let admission = Admission::new(2);
        for n in [1, 1, 2] {
            admission.enter(client(n), 9).unwrap();
        }
        admission.leave(Some(client(1)), 9);
        assert_eq!(admission.enter(client(3), 9), Err(Refusal::Clients));
        admission.leave(Some(client(1)), 9);
        assert_eq!(admission.enter(client(3), 9), Ok(()));
        assert_eq!(admission.enter(client(2), 9), Ok(()), "its slot was kept");
        assert_eq!(admission.enter(client(1), 9), Err(Refusal::Clients));
        assert_eq!(admission.counts().0, 2);
    }

    #[test]
    fn the_log_tells_of_refused_clients_once_in_a_while() {
        let admission = Admission::new(1);
        let interval = LOG_INTERVAL.as_millis() as u64;
        let tells = |refusal, ms| admission.count_refusal(refusal, at(ms));
        assert!(!tells(Refusal::Requests, 0));
        assert!(tells(Refusal::Clients, 1));
        assert!(!tells(Refusal::Clients, interval));
        assert!(tells(Refusal::Clients, 1 + interval));
    }

    #[test]
    fn all_requests_together_take_so_much_memory_and_one_client_not_all_of_it() {
        let admission = Admission::new(4);
        let large = MAX_REQUEST_BYTES_PER_CLIENT / 4;
        let enter = |n| admission.enter(client(n), large);
        for _ in 0..4 {
            assert_eq!(enter(1), Ok(()));
        }
        assert_eq!(enter(1), Err(Refusal::Bytes));
        while enter(2).is_ok() {}
        assert_eq!(enter(3), Err(Refusal::Bytes), "two have taken all");
        assert_eq!(admission.enter_member(large), Err(Refusal::Bytes));
        admission.leave(Some(client(1)), large);
        assert_eq!(admission.enter_member(large), Ok(()));
        admission.leave(None, large);
        assert_eq!(enter(3), Ok(()));
        let error = admission.refuse(Refusal::Bytes, at(0));
        assert_eq!(error.code, ErrorCode::ServiceUnavailable);
    }
}
