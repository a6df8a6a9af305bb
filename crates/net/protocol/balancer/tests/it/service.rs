//! A service with a thousand calls a second.

use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use net_balancer::{Attempts, Failure, Outcome, Pick, Plan, Pool, Routing, Step, Unavailable};
use net_sim::SimRng;
use net_types::{Instant, NodeId};

/// Time that a call has.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// How a provider answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mood {
    /// After this time.
    Well(Duration),
    /// With an error, after this time.
    Sick(Duration),
    /// Not at all.
    Dead,
}

/// What became of calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) calls: u32,
    pub(crate) answered: u32,
    pub(crate) refused_at_once: u32,
}

struct Call {
    attempts: Attempts,
    tried: Vec<NodeId>,
    deadline: Instant,
}

/// Ends of attempts and times at which calls want to continue, earliest first.
enum Event {
    End { call: u32, pick: Pick, mood: Mood },
    Continue { call: u32 },
}

pub(crate) struct Service {
    pub(crate) pool: Pool,
    pub(crate) moods: BTreeMap<NodeId, Mood>,
    pub(crate) routing: Routing,
    pub(crate) plan: Plan,
    pub(crate) now: Instant,
    pub(crate) tally: Tally,
    /// Attempts that each provider got.
    pub(crate) load: BTreeMap<NodeId, u32>,
    rng: SimRng,
    calls: BTreeMap<u32, Call>,
    due: BinaryHeap<std::cmp::Reverse<(Instant, u32)>>,
    events: BTreeMap<u32, Event>,
    last: (u32, u32),
}

impl Service {
    pub(crate) fn new(seed: u64, providers: u64) -> Self {
        let well = Mood::Well(Duration::from_millis(5));
        Self {
            pool: Pool::default(),
            moods: (1..=providers).map(|id| (NodeId(id), well)).collect(),
            routing: Routing::RoundRobin,
            plan: Plan::default(),
            now: Instant::ZERO,
            tally: Tally::default(),
            load: BTreeMap::new(),
            rng: SimRng::new(seed, "service"),
            calls: BTreeMap::new(),
            due: BinaryHeap::new(),
            events: BTreeMap::new(),
            last: (0, 0),
        }
    }

    pub(crate) fn set(&mut self, provider: u64, mood: Mood) {
        self.moods.insert(NodeId(provider), mood);
    }

    fn at(&mut self, at: Instant, event: Event) {
        self.last.0 += 1;
        self.events.insert(self.last.0, event);
        self.due.push(std::cmp::Reverse((at, self.last.0)));
    }

    /// A call a millisecond for so long; returns what became of calls, and what providers got.
    pub(crate) fn run(&mut self, time: Duration) -> (Tally, BTreeMap<NodeId, u32>) {
        let end = self.now + time;
        while self.now < end {
            self.now += Duration::from_millis(1);
            while let Some(std::cmp::Reverse((at, id))) = self.due.peek().copied()
                && at <= self.now
            {
                self.due.pop();
                self.happen(id);
            }
            self.last.1 += 1;
            let call = self.last.1;
            let deadline = self.now + WAIT_TIMEOUT;
            let attempts = Attempts::new(self.now, self.plan, deadline);
            self.calls.insert(call, Call { attempts, tried: Vec::new(), deadline });
            self.tally.calls += 1;
            self.continue_call(call);
            self.pool.check_invariants();
        }
        (std::mem::take(&mut self.tally), std::mem::take(&mut self.load))
    }

    fn happen(&mut self, id: u32) {
        match self.events.remove(&id) {
            Some(Event::Continue { call }) => self.continue_call(call),
            Some(Event::End { call, pick, mood }) => self.end(call, pick, mood),
            None => {}
        }
    }

    fn end(&mut self, id: u32, pick: Pick, mood: Mood) {
        let outcome = match mood {
            Mood::Well(_) => Outcome::Answered,
            Mood::Sick(_) => Outcome::Failed,
            Mood::Dead => Outcome::Silent,
        };
        let Some(mut call) = self.calls.remove(&id) else {
            return self.pool.end(self.now, pick, Outcome::Unknown, self.now);
        };
        self.pool.end(self.now, pick, outcome, call.deadline);
        if outcome == Outcome::Answered {
            self.tally.answered += 1;
            return;
        }
        let now = self.now;
        let random = self.rng.next_u64();
        call.attempts.on_failure(now, Failure::Uncertain, random, || self.pool.may_retry(now));
        self.calls.insert(id, call);
        self.continue_call(id);
    }

    fn continue_call(&mut self, id: u32) {
        let Some(mut call) = self.calls.remove(&id) else { return };
        let now = self.now;
        loop {
            match call.attempts.step(now, || self.pool.may_retry(now)) {
                Step::Start => {
                    let from: Vec<NodeId> = self.moods.keys().copied().collect();
                    let random = self.rng.next_u64();
                    let picked = self.pool.pick(now, random, self.routing, &from, &call.tried);
                    let pick = match picked {
                        Ok(pick) => pick,
                        Err(Unavailable::NoProvider | Unavailable::AllFail { .. }) => {
                            self.tally.refused_at_once += 1;
                            return;
                        }
                    };
                    *self.load.entry(pick.provider).or_default() += 1;
                    call.tried.push(pick.provider);
                    let mood = self.moods[&pick.provider];
                    let at = match mood {
                        Mood::Well(time) | Mood::Sick(time) => now + time,
                        Mood::Dead => call.deadline,
                    };
                    self.at(at, Event::End { call: id, pick, mood });
                }
                Step::Wait(at) => {
                    if at < call.deadline {
                        self.at(at, Event::Continue { call: id });
                    }
                    self.calls.insert(id, call);
                    return;
                }
                Step::Fail => return,
            }
        }
    }
}
