//! Which node fits best: scores of several concerns, multiplied.
//!
//! Invariants: a node that one concern rules out is out, whatever the others say; a score is from 0 to 1, and
//! equal candidates are ranked alike in whatever order they come: by score, then the shorter round trip, then
//! more free, then the lower id.

use core::time::Duration;

use net_types::NodeId;

use crate::predicate::Predicate;
use crate::set::CapabilitySet;
use crate::typed::{Amount, Gpu};

/// A node that may be chosen.
#[derive(Debug, Clone, Copy)]
pub struct Candidate<'a> {
    /// Which one.
    pub node: NodeId,
    /// What it can do.
    pub set: &'a CapabilitySet,
    /// The way there and back, if it was measured.
    pub round_trip: Option<Duration>,
    /// The share of what is asked for that is free, from 0 to 1.
    pub free: f32,
}

type Scorer<'a> = Box<dyn Fn(&Candidate<'_>) -> Option<f32> + 'a>;

/// What matters for a choice.
#[derive(Default)]
pub struct Placement<'a> {
    concerns: Vec<Scorer<'a>>,
}

impl<'a> Placement<'a> {
    /// Nothing matters: every node has the score 1.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a concern: a score from 0 to 1, or `None` for a node that is out. No number is `None` as well.
    pub fn by(mut self, concern: impl Fn(&Candidate<'_>) -> Option<f32> + 'a) -> Self {
        self.concerns.push(Box::new(concern));
        self
    }

    /// Nodes that do not satisfy this are out.
    pub fn require(self, predicate: Predicate) -> Self {
        self.by(move |candidate| predicate.matches(candidate.set).then_some(1.0))
    }

    /// Nodes that do not satisfy this get the score `otherwise`.
    pub fn prefer(self, predicate: Predicate, otherwise: f32) -> Self {
        self.by(move |candidate| {
            Some(if predicate.matches(candidate.set) { 1.0 } else { otherwise })
        })
    }

    /// Nodes farther than this are out, near ones better. One that was not measured counts as half as far.
    pub fn within(self, farthest: Duration) -> Self {
        self.by(move |candidate| {
            let round_trip = candidate.round_trip.unwrap_or(farthest / 2);
            let share = round_trip.as_secs_f32() / farthest.as_secs_f32();
            (round_trip <= farthest).then_some(1.0 - share / 2.0)
        })
    }

    /// Nodes with more free are better, and those with nothing out.
    pub fn with_room(self) -> Self {
        self.by(|candidate| (candidate.free > 0.0).then_some(candidate.free))
    }

    /// Nodes that have `count` of the same kind already are worse, so that one that fails takes few along.
    pub fn apart(self, count: impl Fn(NodeId) -> usize + 'a) -> Self {
        self.by(move |candidate| Some(1.0 / (1.0 + count(candidate.node) as f32)))
    }

    /// The score of a node, or `None` if it is out.
    pub fn score(&self, candidate: &Candidate<'_>) -> Option<f32> {
        self.concerns.iter().try_fold(1.0, |score, concern| {
            let factor = concern(candidate).filter(|factor| !factor.is_nan())?;
            Some(score * factor.clamp(0.0, 1.0))
        })
    }

    /// All nodes that are not out, best first.
    pub fn rank<'b>(
        &self,
        candidates: impl IntoIterator<Item = Candidate<'b>>,
    ) -> Vec<(NodeId, f32)> {
        let scored = |candidate: Candidate<'b>| Some((self.score(&candidate)?, candidate));
        let mut ranked: Vec<_> = candidates.into_iter().filter_map(scored).collect();
        ranked.sort_by(|(score, a), (other, b)| {
            let round_trip = |of: &Candidate<'_>| of.round_trip.unwrap_or(Duration::MAX);
            let order = other.total_cmp(score).then(round_trip(a).cmp(&round_trip(b)));
            order.then(b.free.total_cmp(&a.free)).then(a.node.cmp(&b.node))
        });
        ranked.into_iter().map(|(score, candidate)| (candidate.node, score)).collect()
    }
}

impl Gpu {
    /// Memory for a model on one of them, GB: its own, and up to `max_shared_gb` of the system's. `None` if
    /// neither is known.
    pub fn usable_gb(&self, max_shared_gb: u64) -> Option<u64> {
        let known = |amount| match amount {
            Some(Amount::Known(gb)) => Some(gb),
            Some(Amount::Unknown) | None => None,
        };
        let shared = known(self.shared_gb).map(|gb| gb.min(max_shared_gb));
        match (known(self.vram_gb), shared) {
            (None, None) => None,
            (own, shared) => Some(own.unwrap_or(0) + shared.unwrap_or(0)),
        }
    }
}
