//! Verifies chains as their events arrive, and detects forks.
//!
//! A ledger keeps only the hashes of the newest events, so it reports an older fork as an unknown position.
//!
//! Invariants:
//! - An event counts only after a signature of its entity covers it, so an attacker cannot insert events.
//! - If two events have the same predecessor, the first stays in the chain, and the second starts a fork.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use net_types::{EntityId, OriginHash};
use net_wire::DecodeError;
use thiserror::Error;

use crate::{ChainEvent, LinkHash};

/// Maximum number of hashes of the newest events of a chain; 32 bytes each.
const MAX_HASHES: usize = 65_536;
/// Maximum number of chains in a ledger.
const MAX_CHAINS: usize = 65_536;
/// Maximum number of forks that are kept of a chain.
const MAX_FORKS: usize = 64;
/// Maximum number of events that are kept of a fork.
const MAX_BRANCH: usize = 4_096;
/// Maximum number of events that wait for a signature, and maximum size of their payloads in bytes. The oldest
/// go first.
const MAX_WAITING: (usize, usize) = (65_536, 64 << 20);

/// Why an event does not belong to a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ChainFault {
    /// The bytes are no event of a chain.
    #[error("not an event of a chain: {0}")]
    Malformed(#[from] DecodeError),
    /// The signature is not valid.
    #[error("invalid signature")]
    Signature,
    /// The chain does not begin as all chains do.
    #[error("the chain has a false beginning")]
    Genesis,
    /// Events before this one are missing, or it names another event before it than the chain has.
    #[error("event {sequence} does not follow the chain")]
    Unconnected {
        /// Its position.
        sequence: u64,
    },
    /// The ledger has as many chains as it may.
    #[error("too many chains")]
    TooMany,
}

/// A position where an entity said two things, both signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fork {
    /// The position of the first event that differs.
    pub sequence: u64,
    /// Hash of the event of the chain.
    pub kept: LinkHash,
    /// Hashes of the events of the other branch, at most 4,096.
    pub branch: Vec<LinkHash>,
}

/// The chain of an entity. Its last event is signed.
#[derive(Clone, Debug)]
pub struct Chain {
    head: ChainEvent,
    hashes: VecDeque<LinkHash>,
    forks: Vec<Fork>,
}

impl Chain {
    /// The last event.
    pub fn head(&self) -> &ChainEvent {
        &self.head
    }

    /// The entity.
    pub fn entity(&self) -> Option<EntityId> {
        self.head.proof.map(|proof| proof.entity)
    }

    /// Events, the beginning included.
    pub fn len(&self) -> u64 {
        self.head.link.sequence + 1
    }

    /// Always false: a chain has a beginning.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// The positions where the entity said two things.
    pub fn forks(&self) -> &[Fork] {
        &self.forks
    }

    /// The hash of an event, if it is among the newest.
    pub fn hash(&self, sequence: u64) -> Option<LinkHash> {
        let first = self.len() - self.hashes.len() as u64;
        let at = usize::try_from(sequence.checked_sub(first)?).ok()?;
        self.hashes.get(at).copied()
    }

    fn extend(&mut self, events: &[ChainEvent]) {
        for event in events {
            if self.hashes.len() == MAX_HASHES {
                self.hashes.pop_front();
            }
            self.hashes.push_back(event.hash());
            self.head = event.clone();
        }
    }

    /// Takes signed events, of which the first names an event of this chain or of a fork. Returns how many are
    /// new.
    fn take(&mut self, events: &[ChainEvent]) -> Result<usize, ChainFault> {
        let is_known = |event: &&ChainEvent| self.hash(event.link.sequence) == Some(event.hash());
        let known = events.iter().take_while(is_known).count();
        let events = &events[known..];
        let Some(first) = events.first().map(|event| event.link) else { return Ok(0) };
        let unconnected = ChainFault::Unconnected { sequence: first.sequence };
        let hashes = events.iter().map(ChainEvent::hash);
        let before = first.sequence.checked_sub(1).and_then(|before| self.hash(before));
        if before == Some(first.parent) && first.sequence == self.len() {
            self.extend(events);
            return Ok(events.len());
        }
        let is_next = |fork: &&mut Fork| fork.branch.contains(&first.parent);
        if let Some(fork) = self.forks.iter_mut().find(is_next) {
            let new: Vec<_> = hashes.filter(|hash| !fork.branch.contains(hash)).collect();
            let remaining = MAX_BRANCH - fork.branch.len();
            fork.branch.extend(new.into_iter().take(remaining));
            return Ok(0);
        }
        let kept = self.hash(first.sequence).ok_or(unconnected)?;
        if before != Some(first.parent) {
            return Err(unconnected);
        }
        let branch: Vec<_> = hashes.take(MAX_BRANCH).collect();
        let is_old = |fork: &Fork| fork.branch.first() == branch.first();
        if self.forks.len() < MAX_FORKS && !self.forks.iter().any(is_old) {
            self.forks.push(Fork { sequence: first.sequence, kept, branch });
        }
        Ok(0)
    }
}

/// Events without a signature that covers them, by their hashes.
#[derive(Clone, Debug, Default)]
struct Waiting {
    events: BTreeMap<LinkHash, ChainEvent>,
    order: VecDeque<LinkHash>,
    bytes: usize,
}

impl Waiting {
    fn add(&mut self, event: ChainEvent) {
        let hash = event.hash();
        self.bytes += event.payload.len();
        if let Some(old) = self.events.insert(hash, event) {
            self.bytes -= old.payload.len();
            return;
        }
        self.order.push_back(hash);
        while self.events.len() > MAX_WAITING.0 || self.bytes > MAX_WAITING.1 {
            let Some(oldest) = self.order.pop_front() else { break };
            self.remove(oldest);
        }
    }

    fn remove(&mut self, hash: LinkHash) -> Option<ChainEvent> {
        let event = self.events.remove(&hash)?;
        self.bytes -= event.payload.len();
        Some(event)
    }
}

/// The chains of many entities.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    chains: BTreeMap<OriginHash, Chain>,
    waiting: Waiting,
}

impl Ledger {
    /// Checks an event. Returns the events that joined a chain with it: those that its signature covers. An
    /// event without a signature waits for one that follows it.
    pub fn take(&mut self, bytes: &Bytes) -> Result<Vec<ChainEvent>, ChainFault> {
        let event = ChainEvent::decode(bytes)?;
        if event.proof.is_none() {
            let chain = self.chains.get(&event.link.origin);
            let known = chain.and_then(|chain| chain.hash(event.link.sequence));
            if known != Some(event.hash()) {
                self.waiting.add(event);
            }
            return Ok(Vec::new());
        }
        let mut events = self.covered(event)?;
        let origin = events[0].link.origin;
        let first = &events[0];
        let Some(chain) = self.chains.get_mut(&origin) else {
            if !first.link.is_genesis() || !first.payload.is_empty() {
                return Err(ChainFault::Genesis);
            }
            if self.chains.len() >= MAX_CHAINS {
                return Err(ChainFault::TooMany);
            }
            let mut chain =
                Chain { head: first.clone(), hashes: VecDeque::new(), forks: Vec::new() };
            chain.extend(&events);
            self.chains.insert(origin, chain);
            return Ok(events);
        };
        let new = chain.take(&events)?;
        Ok(events.split_off(events.len() - new))
    }

    /// The events that a signed one covers and that no chain has, oldest first.
    fn covered(&mut self, last: ChainEvent) -> Result<Vec<ChainEvent>, ChainFault> {
        let origin = last.link.origin;
        let mut events = vec![last];
        loop {
            let link = events[events.len() - 1].link;
            let Some(before) = link.sequence.checked_sub(1) else { break };
            let chain = self.chains.get(&origin);
            let is_of_chain = chain.is_some_and(|chain| {
                let is_forked = |fork: &Fork| fork.branch.contains(&link.parent);
                chain.hash(before) == Some(link.parent) || chain.forks.iter().any(is_forked)
            });
            if is_of_chain {
                break;
            }
            let unconnected = ChainFault::Unconnected { sequence: link.sequence };
            let event = self.waiting.remove(link.parent).ok_or(unconnected)?;
            if event.link.origin != origin || event.link.sequence != before {
                return Err(unconnected);
            }
            events.push(event);
        }
        events.reverse();
        Ok(events)
    }

    /// Events that no signature covers.
    pub fn unsigned(&self) -> usize {
        self.waiting.events.len()
    }

    /// The chain of an entity.
    pub fn get(&self, origin: OriginHash) -> Option<&Chain> {
        self.chains.get(&origin)
    }

    /// All chains.
    pub fn chains(&self) -> impl Iterator<Item = (OriginHash, &Chain)> {
        self.chains.iter().map(|(origin, chain)| (*origin, chain))
    }
}
