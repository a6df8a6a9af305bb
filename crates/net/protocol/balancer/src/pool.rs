//! The providers of one service, and the choice of a provider for a call.
//!
//! Invariant: an attempt counts as running from [`Pool::pick`] until [`Pool::end`].

use core::time::Duration;
use std::collections::BTreeMap;

use net_types::{Instant, NodeId, mix};
use thiserror::Error;

use crate::limits::{COMMON_PROBE_INTERVAL, MAX_REMEMBERED_PROVIDERS};
use crate::provider::{Outcome, Provider};
use crate::retries::Retries;

/// How one of several providers is chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Routing {
    /// Round robin.
    #[default]
    RoundRobin,
    /// At random.
    Random,
    /// The same one for a key, while it is there and well: the one with the highest hash of both
    /// (rendezvous hashing, Thaler and Ravishankar 1998).
    Sticky(u64),
    /// Of two at random, the one that has less to do and answers sooner (Mitzenmacher 2001).
    LowestLatency,
}

/// Why no provider is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Unavailable {
    /// No node offers the service.
    #[error("no node offers the service")]
    NoProvider,
    /// All have failed lately.
    #[error("all nodes that offer the service fail; one is tried again in {wait:?}")]
    AllFail {
        /// Time until a call may find out whether one is well again.
        wait: Duration,
    },
}

/// An attempt that a provider was picked for. It goes back to [`Pool::end`], whatever becomes of it.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "the provider counts as busy until Pool::end"]
pub struct Pick {
    /// The provider.
    pub provider: NodeId,
    started: Instant,
    is_probe: bool,
}

/// The providers of one service.
#[derive(Debug, Default)]
pub struct Pool {
    providers: BTreeMap<NodeId, Provider>,
    /// How many of them fail.
    failing: usize,
    /// Picks so far, for round robin.
    rotation: usize,
    /// When one is probed next while all fail.
    common_probe_at: Instant,
    retries: Retries,
}

impl Pool {
    /// Picks one of `candidates` for an attempt of a call, if possible none that it `tried`.
    pub fn pick(
        &mut self,
        now: Instant,
        random: u64,
        routing: Routing,
        candidates: &[NodeId],
        tried: &[NodeId],
    ) -> Result<Pick, Unavailable> {
        if candidates.is_empty() {
            return Err(Unavailable::NoProvider);
        }
        if tried.is_empty() {
            self.retries.on_call();
        }
        if self.failing == 0 && tried.is_empty() {
            let provider = self.choose(now, random, routing, candidates);
            return Ok(self.begin(now, provider, false));
        }
        let is_failing = |id: &NodeId| self.providers.get(id).is_some_and(Provider::is_failing);
        if candidates.iter().all(is_failing) {
            return self.pick_of_failing(now, candidates);
        }
        let may_be_probed =
            |id: &&NodeId| self.providers.get(id).is_some_and(|p| p.may_be_probed(now));
        let due = candidates.iter().filter(|id| !tried.contains(id)).find(may_be_probed);
        if let Some(provider) = due.copied() {
            return Ok(self.begin(now, provider, true));
        }
        let well = self.without_failing(candidates);
        let fresh: Vec<NodeId> = well.iter().filter(|id| !tried.contains(id)).copied().collect();
        let provider =
            self.choose(now, random, routing, if fresh.is_empty() { &well } else { &fresh });
        Ok(self.begin(now, provider, false))
    }

    /// Takes the right to another attempt of a call; false if too many calls are tried again.
    #[must_use = "an attempt without it could overload what already fails"]
    pub fn may_retry(&mut self, now: Instant) -> bool {
        self.retries.take(now)
    }

    /// An attempt ended. `deadline` is that of its call: one that failed counts as if it had taken all the
    /// time, so that failing quickly attracts no calls.
    pub fn end(&mut self, now: Instant, pick: Pick, outcome: Outcome, deadline: Instant) {
        let total = self.providers.len();
        let Some(provider) = self.providers.get_mut(&pick.provider) else { return };
        let was_failing = provider.is_failing();
        let end = if outcome == Outcome::Answered { now } else { deadline.max(now) };
        provider.end(now, pick.is_probe, outcome, end.since(pick.started));
        match (was_failing, provider.is_failing()) {
            (false, true) => self.failing += 1,
            (true, false) => {
                if self.failing == total {
                    // What they had in common is over.
                    self.providers.values_mut().for_each(|provider| provider.probe_at = now);
                }
                self.failing -= 1;
            }
            (false, false) | (true, true) => {}
        }
    }

    /// All candidates fail: one of them is probed now and then, and other calls are spared the wait.
    fn pick_of_failing(
        &mut self,
        now: Instant,
        candidates: &[NodeId],
    ) -> Result<Pick, Unavailable> {
        if self.common_probe_at > now {
            return Err(Unavailable::AllFail { wait: self.common_probe_at.since(now) });
        }
        self.common_probe_at = now + COMMON_PROBE_INTERVAL;
        self.rotation = self.rotation.wrapping_add(1);
        Ok(self.begin(now, candidates[self.rotation % candidates.len()], true))
    }

    /// Those that get calls: the well, and of those that answer with failures as many as are beyond half of
    /// all, since the others could not bear their calls.
    fn without_failing(&self, candidates: &[NodeId]) -> Vec<NodeId> {
        let mut may_be_left_out = (candidates.len() / 2).max(1);
        let gets_calls = |id: &&NodeId| match self.providers.get(id) {
            Some(provider) if provider.is_failing() && provider.is_silent => false,
            Some(provider) if provider.is_failing() && may_be_left_out > 0 => {
                may_be_left_out -= 1;
                false
            }
            Some(_) | None => true,
        };
        candidates.iter().filter(gets_calls).copied().collect()
    }

    fn choose(&mut self, now: Instant, random: u64, routing: Routing, from: &[NodeId]) -> NodeId {
        let count = from.len();
        let at = match routing {
            Routing::RoundRobin => {
                self.rotation = self.rotation.wrapping_add(1);
                self.rotation % count
            }
            Routing::Random => (random % count as u64) as usize,
            Routing::Sticky(key) => {
                let hashes = from.iter().map(|id| mix(mix(key) ^ id.0)).enumerate();
                hashes.max_by_key(|(_, hash)| *hash).map_or(0, |(at, _)| at)
            }
            Routing::LowestLatency => {
                let one = (random as u32 as usize) % count;
                let other = (one + 1 + (random >> 32) as usize % (count - 1).max(1)) % count;
                if self.burden(now, from[other]) < self.burden(now, from[one]) {
                    other
                } else {
                    one
                }
            }
        };
        from[at]
    }

    /// Expected time of another call, by what runs already; one that has not answered yet counts as the mean.
    fn burden(&self, now: Instant, id: NodeId) -> Duration {
        let provider = self.providers.get(&id);
        let mean = provider.map_or(Duration::ZERO, |provider| provider.mean(now));
        let mean = if mean.is_zero() { self.mean(now) } else { mean };
        mean * (provider.map_or(0, |provider| provider.running) + 1)
    }

    fn mean(&self, now: Instant) -> Duration {
        let known = self.providers.values().map(|provider| provider.mean(now));
        let known: Vec<Duration> = known.filter(|mean| !mean.is_zero()).take(16).collect();
        known.iter().sum::<Duration>() / (known.len() as u32).max(1)
    }

    fn begin(&mut self, now: Instant, provider: NodeId, is_probe: bool) -> Pick {
        if self.providers.len() >= MAX_REMEMBERED_PROVIDERS {
            self.providers.retain(|_, provider| provider.running > 0 || provider.is_failing());
        }
        if self.providers.len() < MAX_REMEMBERED_PROVIDERS || self.providers.contains_key(&provider)
        {
            self.providers.entry(provider).or_default().begin(now, is_probe);
        }
        Pick { provider, started: now, is_probe }
    }

    /// Forgets a node that is gone.
    pub fn remove(&mut self, provider: NodeId) {
        let removed = self.providers.remove(&provider);
        self.failing -= usize::from(removed.is_some_and(|provider| provider.is_failing()));
    }

    /// Asserts that the counts are those of the providers.
    pub fn check_invariants(&self) {
        let failing = self.providers.values().filter(|provider| provider.is_failing()).count();
        assert_eq!(failing, self.failing);
        assert!(self.providers.len() <= MAX_REMEMBERED_PROVIDERS);
    }
}
