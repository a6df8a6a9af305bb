//! The table of a node's services, and admission control for incoming calls.
//!
//! Invariants:
//! - A call is in the table from [`Services::admit`] until it is answered or cancelled, so even an early
//!   cancellation finds it.
//! - A request that arrives after its cancellation does not start.
//! - A call counts for its caller and its service before its handler runs, so no call is rejected afterwards.

use core::time::Duration;
use std::collections::hash_map::Entry as Slot;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use foldhash::fast::FixedState;
use net_types::limits::{FREE_SLOTS_PER_CALL, MAX_IN_FLIGHT_PER_CALLER, MAX_IN_FLIGHT_PER_SERVICE};
use net_types::{CallId, ChannelHash, IdMap, Instant, SessionId};
use net_wire::rpc::Status;
use thiserror::Error;

use crate::RpcFailure;
use crate::limits::{
    FREE_BYTES_PER_BYTE, MAX_EARLY_CANCELS, MAX_OPEN_PER_CALLER, MAX_SERVICE_NAME_BYTES,
    MAX_SERVICES, MAX_WORKING_BYTES,
};
use crate::load::{Load, SlotAvailability, Stage};
use crate::min_latency::MinLatency;

/// The word for a refusal because no call of the service is answered within the time that the caller has.
pub const TOO_SLOW: &str = "too_slow";

/// A name is not a service's.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "{name:?} is not a service name: 1 to {MAX_SERVICE_NAME_BYTES} of a-z 0-9 _ - . are allowed, no leading, trailing or repeated dot"
)]
pub struct ServiceNameError {
    /// The refused name.
    pub name: String,
}

/// The name of a service and the hash under which it travels.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServiceName {
    name: Arc<str>,
    hash: ChannelHash,
}

impl ServiceName {
    /// Checks a name; letters must be lower-case.
    pub fn new(name: &str) -> Result<Self, ServiceNameError> {
        let is_allowed = |b: u8| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-' | b'.');
        let is_valid = !name.is_empty()
            && name.len() <= MAX_SERVICE_NAME_BYTES
            && name.bytes().all(is_allowed)
            && !name.split('.').any(str::is_empty);
        if !is_valid {
            return Err(ServiceNameError { name: name.to_owned() });
        }
        let hash = net_crypto::channel_hash(&format!("{name}.requests"));
        Ok(Self { name: name.into(), hash })
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// Hash of the service's request channel.
    pub fn hash(&self) -> ChannelHash {
        self.hash
    }
}

struct Service<H> {
    name: ServiceName,
    handler: H,
    load: Load,
    pace: MinLatency,
}

/// What stops a handler.
type Stop = Box<dyn FnOnce() + Send>;

/// A call that is not answered yet.
struct OpenCall {
    service: ChannelHash,
    stage: Stage,
    /// Bytes of its request.
    bytes: usize,
    /// When its handler turned out to take time.
    since: Option<Instant>,
    stop: Option<Stop>,
}

impl OpenCall {
    /// Whether it is more than the memory of its cancel.
    fn has_come(&self) -> bool {
        self.stage != Stage::Cancelled
    }
}

/// Calls that the table of a caller keeps capacity for while it has none.
const KEPT_CAPACITY: usize = 256;

/// The calls of one session that are not answered yet.
struct Caller {
    /// By ids that the caller chooses; the hash is keyed, so that it cannot choose ids that collide.
    open: HashMap<CallId, OpenCall, FixedState>,
    load: Load,
    /// Bytes of their requests.
    bytes: usize,
    /// Calls whose cancel overtook them, oldest first. Each is in `open` too, so that looking for them costs
    /// other calls nothing.
    early: VecDeque<CallId>,
}

impl Caller {
    fn new(hash: FixedState) -> Self {
        let open = HashMap::with_hasher(hash);
        Self { open, load: Load::default(), bytes: 0, early: VecDeque::new() }
    }

    /// Calls that are not answered yet.
    fn count(&self) -> usize {
        self.open.len() - self.early.len()
    }

    /// Remembers a call that is to come and whose caller does not wait for it.
    fn expect_late(&mut self, call: CallId) {
        if self.early.len() >= MAX_EARLY_CANCELS
            && let Some(oldest) = self.early.pop_front()
        {
            self.open.remove(&oldest);
        }
        self.early.push_back(call);
        let service = ChannelHash(0);
        let stage = Stage::Cancelled;
        self.open.insert(call, OpenCall { service, stage, bytes: 0, since: None, stop: None });
    }
}

/// Whether a further call gets a slot at its caller and at its service.
fn availability(caller: Load, service: Option<Load>) -> SlotAvailability {
    let left = FREE_SLOTS_PER_CALL * caller.begun;
    let of_service =
        service.map(|s| s.availability(MAX_IN_FLIGHT_PER_SERVICE.saturating_sub(left)));
    caller.availability(MAX_IN_FLIGHT_PER_CALLER).max(of_service.unwrap_or(SlotAvailability::Free))
}

/// The services of a node, each with a handler `H`, and the calls that are not answered yet.
pub struct Services<H> {
    by_hash: IdMap<ChannelHash, Service<H>>,
    /// From the first call of a session to its end.
    callers: IdMap<SessionId, Caller>,
    hash: FixedState,
    /// Bytes of all requests that are not answered yet.
    bytes: usize,
    /// Calls that came too late to begin.
    expired: u64,
    /// The time of the turn.
    now: Instant,
}

/// What to do with a request.
pub enum Admission<H> {
    /// Run this handler, and report [`Services::finish`] or [`Services::keep`].
    Run(H),
    /// Ask [`Services::begin`] again after the handlers that run now.
    Wait(H),
    /// Answer with this failure.
    Refuse(RpcFailure),
    /// Say nothing: the same call is being worked on.
    Ignore,
}

fn full(detail: String) -> RpcFailure {
    RpcFailure::new(Status::BACKPRESSURE, "full", detail)
}

/// The refusal of a call that gets no slot: the limit is the caller's, for all services together, or the
/// service's.
fn no_slot(caller: Load, service: &str) -> RpcFailure {
    if caller.availability(MAX_IN_FLIGHT_PER_CALLER) == SlotAvailability::None {
        return full(format!(
            "the node already works on {MAX_IN_FLIGHT_PER_CALLER} calls of this caller, the most for one caller; \
             wait until some have ended"
        ));
    }
    full(format!("{service} works on too many calls of all callers together; try again later"))
}

impl<H: Clone> Services<H> {
    /// No services. `key` is a secret random number.
    pub fn new(key: u64) -> Self {
        let hash = FixedState::with_seed(key);
        let by_hash = IdMap::default();
        let callers = IdMap::default();
        Self { by_hash, callers, hash, bytes: 0, expired: 0, now: Instant::ZERO }
    }

    /// Adds a service; false when the name is taken or the table full.
    pub fn add(&mut self, name: ServiceName, handler: H) -> bool {
        if self.by_hash.len() >= MAX_SERVICES || self.by_hash.contains_key(&name.hash) {
            return false;
        }
        let hash = name.hash;
        let service = Service { name, handler, load: Load::default(), pace: MinLatency::default() };
        self.by_hash.insert(hash, service);
        true
    }

    /// Stops dispatch to a service and returns its handler; calls under way finish.
    pub fn remove(&mut self, name: &ServiceName) -> Option<H> {
        self.by_hash.remove(&name.hash).map(|service| service.handler)
    }

    /// Sets the time of what follows.
    #[inline]
    pub fn set_now(&mut self, now: Instant) {
        self.now = now;
    }

    /// Decides on a request, in the order: service known, call not open yet, capacity, budget left and enough.
    pub fn admit(
        &mut self,
        session: SessionId,
        call: CallId,
        service: ChannelHash,
        budget_ms: u32,
        bytes: usize,
    ) -> Admission<H> {
        let Some(entry) = self.by_hash.get_mut(&service) else {
            let detail = "the node does not serve this service";
            return Admission::Refuse(RpcFailure::new(Status::NOT_FOUND, "not_found", detail));
        };
        let caller = self.callers.entry(session).or_insert_with(|| Caller::new(self.hash.clone()));
        let count = caller.open.len();
        let slot = match caller.open.entry(call) {
            Slot::Vacant(slot) => slot,
            Slot::Occupied(known) => {
                self.expired += u64::from(known.get().stage == Stage::Cancelled);
                return Admission::Ignore;
            }
        };
        let availability = availability(caller.load, Some(entry.load));
        if availability == SlotAvailability::None {
            return Admission::Refuse(no_slot(caller.load, entry.name.as_str()));
        }
        if count >= MAX_OPEN_PER_CALLER {
            let detail = format!("{MAX_OPEN_PER_CALLER} calls of this caller wait at the node");
            return Admission::Refuse(full(detail));
        }
        if self.bytes + bytes + FREE_BYTES_PER_BYTE * caller.bytes > MAX_WORKING_BYTES {
            let detail =
                "the requests that the node works on take too much memory; try again later";
            return Admission::Refuse(full(detail.to_owned()));
        }
        if budget_ms == 0 {
            self.expired += 1;
            let detail = "the call arrived after its deadline";
            return Admission::Refuse(RpcFailure::timed_out(detail));
        }
        let least = entry.pace.least(self.now);
        if Duration::from_millis(budget_ms.into()) < least && !entry.pace.may_try(self.now) {
            self.expired += 1;
            let detail = format!("{} takes {least:?} at least", entry.name.as_str());
            return Admission::Refuse(RpcFailure::new(Status::TIMEOUT, TOO_SLOW, detail));
        }
        let is_free = availability == SlotAvailability::Free;
        let stage = if is_free { Stage::Fresh } else { Stage::Waiting };
        slot.insert(OpenCall { service, stage, bytes, since: None, stop: None });
        caller.bytes += bytes;
        self.bytes += bytes;
        if !is_free {
            return Admission::Wait(entry.handler.clone());
        }
        caller.load.begin();
        entry.load.begin();
        Admission::Run(entry.handler.clone())
    }

    /// Gives a call that waits a slot, if there is one.
    #[must_use = "a call that did not begin must not run"]
    pub fn begin(&mut self, session: SessionId, call: CallId) -> Admission<()> {
        let Some(caller) = self.callers.get_mut(&session) else { return Admission::Ignore };
        let Some(open) = caller.open.get_mut(&call).filter(|open| open.has_come()) else {
            return Admission::Ignore;
        };
        // A service that was removed meanwhile still answers.
        let mut entry = self.by_hash.get_mut(&open.service);
        match availability(caller.load, entry.as_ref().map(|e| e.load)) {
            SlotAvailability::Free => {
                open.stage = Stage::Fresh;
                caller.load.begin();
                if let Some(entry) = &mut entry {
                    entry.load.begin();
                }
                Admission::Run(())
            }
            SlotAvailability::Soon => Admission::Wait(()),
            SlotAvailability::None => {
                let name = entry.as_ref().map_or("the service", |entry| entry.name.as_str());
                let failure = no_slot(caller.load, name);
                self.take(session, call, false);
                Admission::Refuse(failure)
            }
        }
    }

    /// The handler of a call did not answer at once; false if the call was cancelled meanwhile.
    #[must_use = "the handler of a call that was cancelled must not continue"]
    pub fn keep(&mut self, session: SessionId, call: CallId) -> bool {
        let Some(caller) = self.callers.get_mut(&session) else { return false };
        let Some(open) = caller.open.get_mut(&call).filter(|open| open.has_come()) else {
            return false;
        };
        (open.stage, open.since) = (Stage::Working, Some(self.now));
        caller.load.settle();
        if let Some(entry) = self.by_hash.get_mut(&open.service) {
            entry.load.settle();
        }
        true
    }

    /// Says how to stop an open call; one that is gone already is stopped now.
    pub fn set_stop(
        &mut self,
        session: SessionId,
        call: CallId,
        stop: impl FnOnce() + Send + 'static,
    ) {
        let caller = self.callers.get_mut(&session);
        match caller.and_then(|caller| caller.open.get_mut(&call)).filter(|open| open.has_come()) {
            Some(open) => open.stop = Some(Box::new(stop)),
            None => stop(),
        }
    }

    /// The call was answered, in a time that says how quick the service is or not; false when it was cancelled
    /// and no answer is wanted.
    pub fn finish(&mut self, session: SessionId, call: CallId, is_measured: bool) -> bool {
        self.take(session, call, is_measured).is_some()
    }

    /// The caller cancelled: stops the handler. True if it may not have begun.
    pub fn cancel(&mut self, session: SessionId, call: CallId) -> bool {
        if let Some(open) = self.take(session, call, false) {
            if let Some(stop) = open.stop {
                stop();
            }
            return open.stage == Stage::Fresh;
        }
        // It has ended, or is still under way.
        let hash = &self.hash;
        let caller = self.callers.entry(session).or_insert_with(|| Caller::new(hash.clone()));
        if !caller.open.contains_key(&call) {
            caller.expect_late(call);
        }
        false
    }

    /// Whether a call is not answered yet, nor given up.
    pub fn is_open(&self, session: SessionId, call: CallId) -> bool {
        let open = self.callers.get(&session).and_then(|caller| caller.open.get(&call));
        open.is_some_and(|open| open.stage != Stage::Cancelled)
    }

    #[inline]
    fn take(&mut self, session: SessionId, call: CallId, is_measured: bool) -> Option<OpenCall> {
        let caller = self.callers.get_mut(&session)?;
        let Slot::Occupied(slot) = caller.open.entry(call) else { return None };
        if slot.get().stage == Stage::Cancelled {
            return None;
        }
        let open = slot.remove();
        caller.bytes -= open.bytes;
        self.bytes -= open.bytes;
        if open.stage != Stage::Waiting {
            let is_fresh = open.stage == Stage::Fresh;
            caller.load.end(is_fresh);
            if let Some(entry) = self.by_hash.get_mut(&open.service) {
                entry.load.end(is_fresh);
                if is_measured {
                    let time = open.since.map_or(Duration::ZERO, |since| self.now.since(since));
                    entry.pace.note(self.now, time);
                }
            }
        }
        if caller.open.is_empty() && caller.open.capacity() > 2 * KEPT_CAPACITY {
            caller.open.shrink_to(KEPT_CAPACITY);
        }
        Some(open)
    }

    /// The session ended: stops all its handlers.
    pub fn fail_session(&mut self, session: SessionId) {
        let Some(caller) = self.callers.get(&session) else { return };
        let calls: Vec<CallId> = caller.open.keys().copied().collect();
        for call in calls {
            if let Some(OpenCall { stop: Some(stop), .. }) = self.take(session, call, false) {
                stop();
            }
        }
        self.callers.remove(&session);
    }

    /// Whether a session has calls that are not answered yet.
    pub fn has_session(&self, session: SessionId) -> bool {
        self.callers.get(&session).is_some_and(|caller| caller.count() > 0)
    }

    /// Whether calls were admitted whose handlers did not run yet, or may have answered at once.
    pub fn has_undecided(&self) -> bool {
        self.callers.values().any(|caller| caller.count() > caller.load.begun - caller.load.fresh)
    }

    /// Bytes of requests that are not answered yet.
    pub fn working_bytes(&self) -> usize {
        self.bytes
    }

    /// Calls that came after their deadline or their cancel, and did not begin.
    pub fn expired(&self) -> u64 {
        self.expired
    }

    /// Calls that are not answered yet.
    pub fn in_flight(&self) -> usize {
        self.callers.values().map(Caller::count).sum()
    }

    /// Asserts that the counts are those of the open calls.
    pub fn check_invariants(&self) {
        let mut begun = 0;
        for caller in self.callers.values() {
            let count =
                |is: fn(Stage) -> bool| caller.open.values().filter(|c| is(c.stage)).count();
            let fresh = count(|stage| stage == Stage::Fresh);
            let working = count(|stage| stage == Stage::Working);
            let load = Load { begun: fresh + working, fresh };
            assert_eq!(count(|stage| stage == Stage::Cancelled), caller.early.len());
            assert!(caller.early.len() <= MAX_EARLY_CANCELS);
            assert_eq!(caller.load, load);
            begun += load.begun;
            assert_eq!(caller.open.values().map(|call| call.bytes).sum::<usize>(), caller.bytes);
        }
        assert_eq!(self.callers.values().map(|caller| caller.bytes).sum::<usize>(), self.bytes);
        // A service that was removed and added again counts only what it began itself.
        let of_services: usize = self.by_hash.values().map(|service| service.load.begun).sum();
        assert!(of_services <= begun, "counts of services");
    }
}

#[cfg(test)]
mod tests;
