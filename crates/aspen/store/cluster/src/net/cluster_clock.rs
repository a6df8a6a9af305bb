//! The cluster's wall clock: the time that most members agree on.
//!
//! Each reply from a member carries that member's wall clock. The node advances these readings with its
//! monotonic clock, so it notices at once if its own wall clock jumps.
//!
//! Invariants:
//! - Among three or more clocks, one wrong clock never decides the time.
//! - Between two clocks, the clock that jumps loses.
//! - A node uses its own clock while that is within [`CLOCK_TOLERANCE`] of the agreed time.
//! - An isolated member never goes back before the last agreed time, even after a restart.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_types::{Instant, UnixMillis, lock};

use crate::clock::Clock;
use crate::limits::{CLOCK_DRIFT_ALERT, CLOCK_JUMP_DISTRUST, CLOCK_READING_LIFE, CLOCK_TOLERANCE};

const TOLERANCE_MS: u64 = CLOCK_TOLERANCE.as_millis() as u64;

/// A wall clock at one moment of this node's monotonic clock.
#[derive(Clone, Copy)]
struct Reading {
    wall_ms: u64,
    at: Instant,
    /// Half of the exchange that it comes from.
    error_ms: u64,
}

impl Reading {
    fn wall_ms(&self, now: Instant) -> u64 {
        self.wall_ms.saturating_add(now.since(self.at).as_millis() as u64)
    }
}

/// A member whose clock differs from the agreed time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SkewedClock {
    pub(crate) member: u64,
    /// Negative if the clock is behind.
    pub(crate) ahead_ms: i64,
    /// Whether most clocks show the agreed time.
    pub(crate) is_outvoted: bool,
}

/// Times that a member knows from its folder when it starts. Each is 0 if it knows none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoredTimes {
    /// The newest time in its log. It comes from a single clock if the cluster once had a single member.
    pub(crate) logged: UnixMillis,
    /// The last time that most clocks showed.
    pub(crate) agreed: UnixMillis,
}

/// The readings of the other members' clocks. All methods take this node's clocks as arguments.
struct Readings {
    peers: BTreeMap<u64, Reading>,
    /// The last time that most clocks showed. It decides a tie.
    agreed: Option<Reading>,
    /// How far this node's wall clock was ahead of `agreed` then.
    own_error_ms: i128,
    /// The last agreed time before this start. It is behind by the time for which the node was off.
    noted: Reading,
    /// Whether this node decides alone, so that no other clock will confirm its own.
    is_only_voter: bool,
}

impl Readings {
    fn fresh(&self, now: Instant) -> impl Iterator<Item = (u64, &Reading)> {
        let all = self.peers.iter().map(|(member, reading)| (*member, reading));
        all.filter(move |(_, reading)| now.since(reading.at) < CLOCK_READING_LIFE)
    }

    fn clocks(&self, now: Instant, own_ms: u64) -> impl Iterator<Item = u64> {
        self.fresh(now).map(move |(_, reading)| reading.wall_ms(now)).chain([own_ms])
    }

    /// Whether several clocks show a time, and most of all.
    fn is_confirmed(&self, time_ms: u64, now: Instant, own_ms: u64) -> bool {
        let shows = |clock: &u64| clock.abs_diff(time_ms) <= TOLERANCE_MS;
        let votes = self.clocks(now, own_ms).filter(shows).count();
        votes > 1 && 2 * votes > self.clocks(now, own_ms).count()
    }

    /// The earliest and the latest time that may be right. They differ in a tie that nothing decides.
    fn bounds_ms(&mut self, now: Instant, own_ms: u64) -> (u64, u64) {
        if self.fresh(now).next().is_none() {
            return self.bounds_alone_ms(now, own_ms);
        }
        let is_own_confirmed = self.is_confirmed(own_ms, now, own_ms);
        let (low, high) =
            if is_own_confirmed { (own_ms, own_ms) } else { self.medians_ms(now, own_ms) };
        if is_own_confirmed || self.is_confirmed(low, now, own_ms) {
            self.agreed = Some(Reading { wall_ms: low, at: now, error_ms: 0 });
            self.own_error_ms = i128::from(own_ms) - i128::from(low);
        }
        match self.agreed.map(|agreed| agreed.wall_ms(now)) {
            Some(expected) if low.abs_diff(expected) <= high.abs_diff(expected) => (low, low),
            Some(_) => (high, high),
            None => (low, high),
        }
    }

    /// The same for a node that hears no member. A clock that was outvoted stays wrong until it is set.
    fn bounds_alone_ms(&self, now: Instant, own_ms: u64) -> (u64, u64) {
        let Some(agreed) = self.agreed else {
            let noted_ms = self.noted.wall_ms(now);
            let is_behind = own_ms.saturating_add(TOLERANCE_MS) < noted_ms && !self.is_only_voter;
            return if is_behind { (noted_ms, noted_ms) } else { (own_ms, own_ms) };
        };
        let agreed_ms = agreed.wall_ms(now);
        let error_ms = i128::from(own_ms) - i128::from(agreed_ms);
        if own_ms.abs_diff(agreed_ms) <= TOLERANCE_MS {
            (own_ms, own_ms)
        } else if error_ms.abs_diff(self.own_error_ms) <= TOLERANCE_MS.into() {
            (agreed_ms, agreed_ms)
        } else if now.since(agreed.at) < CLOCK_JUMP_DISTRUST {
            // The clock has jumped, or the machine was suspended.
            (own_ms.min(agreed_ms), own_ms.max(agreed_ms))
        } else if self.is_only_voter {
            (own_ms, own_ms)
        } else {
            (own_ms.max(agreed_ms), own_ms.max(agreed_ms))
        }
    }

    /// The time that has surely passed, for a node whose clock nothing confirms now.
    fn passed_ms(&self, now: Instant) -> Option<u64> {
        let is_cut_off = !self.is_only_voter && self.fresh(now).next().is_none();
        is_cut_off.then(|| self.agreed.unwrap_or(self.noted).wall_ms(now))
    }

    fn medians_ms(&self, now: Instant, own_ms: u64) -> (u64, u64) {
        let mut clocks: Vec<_> = self.clocks(now, own_ms).collect();
        clocks.sort_unstable();
        (clocks[(clocks.len() - 1) / 2], clocks[clocks.len() / 2])
    }
}

/// The wall clock that the members agree on.
pub(crate) struct ClusterClock {
    member: u64,
    own: Arc<dyn Clock>,
    /// A time that has passed, such as the newest in the member's log.
    last_known: UnixMillis,
    readings: Mutex<Readings>,
}

impl ClusterClock {
    pub(crate) fn new(member: u64, own: Arc<dyn Clock>, passed: StoredTimes) -> Self {
        let readings = Mutex::new(Readings {
            peers: BTreeMap::new(),
            agreed: None,
            own_error_ms: 0,
            noted: Reading { wall_ms: passed.agreed.0, at: own.now(), error_ms: 0 },
            is_only_voter: false,
        });
        Self { member, own, last_known: passed.logged.max(passed.agreed), readings }
    }

    /// Says whether this node decides alone. If so, it trusts its own clock while it hears no other.
    pub(crate) fn set_only_voter(&self, is_only_voter: bool) {
        lock(&self.readings).is_only_voter = is_only_voter;
    }

    /// The last time that most clocks showed, run on until now. It is noted for the next start, and is 0 for a
    /// node that decides alone.
    pub(crate) fn last_agreed(&self) -> UnixMillis {
        let readings = lock(&self.readings);
        let agreed_ms = readings.agreed.unwrap_or(readings.noted).wall_ms(self.own.now());
        UnixMillis(if readings.is_only_voter { 0 } else { agreed_ms })
    }

    /// A time that has surely passed, by which data is deleted for its age. For a member that is cut off, it
    /// runs on from the last agreed time, whatever the member's own clock shows.
    pub(crate) fn earliest_wall(&self) -> UnixMillis {
        let wall = self.wall();
        let passed_ms = lock(&self.readings).passed_ms(self.own.now());
        passed_ms.map_or(wall, |passed_ms| wall.min(UnixMillis(passed_ms)))
    }

    /// The agreed time. In a tie it is the earlier clock, so that no work starts and no data ends too early,
    /// unless the log shows that this time has passed.
    pub(crate) fn wall(&self) -> UnixMillis {
        let (low, high) = lock(&self.readings).bounds_ms(self.own.now(), self.own.wall().0);
        UnixMillis(if low.saturating_add(TOLERANCE_MS) < self.last_known.0 { high } else { low })
    }

    /// The agreed time. In a tie it is the later clock.
    pub(crate) fn latest_wall(&self) -> UnixMillis {
        UnixMillis(lock(&self.readings).bounds_ms(self.own.now(), self.own.wall().0).1)
    }

    /// Notes the wall clock in a member's answer to a request that left at `sent_at`.
    pub(crate) fn observe(&self, member: u64, sent_at: Instant, theirs: UnixMillis) {
        let now = self.own.now();
        let error = now.since(sent_at) / 2;
        if error > CLOCK_TOLERANCE / 2 {
            return;
        }
        let error_ms = error.as_millis() as u64;
        let mut readings = lock(&self.readings);
        readings.peers.retain(|_, reading| now.since(reading.at) < CLOCK_READING_LIFE);
        readings.peers.insert(member, Reading { wall_ms: theirs.0, at: sent_at + error, error_ms });
        // An idle node needs the agreed time too, if a tie follows.
        readings.bounds_ms(now, self.own.wall().0);
    }

    /// The least distance between this node's wall clock and the farthest other.
    pub(crate) fn drift(&self) -> Duration {
        let now = self.own.now();
        let own_ms = self.own.wall().0;
        let distance = |(_, reading): (u64, &Reading)| {
            reading.wall_ms(now).abs_diff(own_ms).saturating_sub(reading.error_ms)
        };
        Duration::from_millis(lock(&self.readings).fresh(now).map(distance).max().unwrap_or(0))
    }

    /// Whether clocks agree well enough to trust a lease.
    pub(crate) fn allows_leases(&self) -> bool {
        self.drift() <= CLOCK_DRIFT_ALERT
    }

    /// The members whose clocks are off, this node included.
    pub(crate) fn odd(&self) -> Vec<SkewedClock> {
        let now = self.own.now();
        let own_ms = self.own.wall().0;
        let mut readings = lock(&self.readings);
        let (low, high) = readings.bounds_ms(now, own_ms);
        let is_outvoted = readings.is_confirmed(low, now, own_ms);
        let others = readings.fresh(now).map(|(member, reading)| (member, reading.wall_ms(now)));
        let odd = others.chain([(self.member, own_ms)]).filter_map(|(member, clock_ms)| {
            // In a tie, each clock is off from the other.
            let wall_ms = if clock_ms.abs_diff(low) > TOLERANCE_MS { low } else { high };
            let ahead_ms = clock_ms.wrapping_sub(wall_ms).cast_signed();
            let odd = SkewedClock { member, ahead_ms, is_outvoted };
            (clock_ms.abs_diff(wall_ms) > TOLERANCE_MS).then_some(odd)
        });
        odd.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;
    const START: u64 = 20_000 * DAY;

    /// Milliseconds since the start, and the wall clock at the start.
    struct Machine(Mutex<(u64, u64)>);

    impl Clock for Machine {
        fn now(&self) -> Instant {
            Instant::ZERO + Duration::from_millis(lock(&self.0).0)
        }

        fn wall(&self) -> UnixMillis {
            let (passed, start) = *lock(&self.0);
            UnixMillis(start + passed)
        }
    }

    /// Member 1 with its own clock, after it has heard the clocks of members 2, 3 and so on.
    fn member(own: u64, others: &[u64]) -> (Arc<Machine>, ClusterClock) {
        let machine = Arc::new(Machine(Mutex::new((0, own))));
        let passed =
            StoredTimes { logged: UnixMillis(START - 3_600_000), ..StoredTimes::default() };
        let clock = ClusterClock::new(1, machine.clone(), passed);
        for (member, wall) in (2..).zip(others) {
            clock.observe(member, machine.now(), UnixMillis(*wall));
        }
        (machine, clock)
    }

    fn odd(member: u64, ahead_ms: i64, is_outvoted: bool) -> [SkewedClock; 1] {
        [SkewedClock { member, ahead_ms, is_outvoted }]
    }

    #[test]
    fn one_wrong_clock_among_three_is_outvoted_and_named() {
        let (machine, clock) = member(START, &[START, START]);
        assert!(clock.odd().is_empty() && clock.allows_leases());
        *lock(&machine.0) = (500, START + DAY);
        assert_eq!(clock.wall(), UnixMillis(START + 500), "without a new message");
        assert_eq!(clock.odd(), odd(1, DAY as i64, true));
        assert!(!clock.allows_leases());
        let (_, clock) = member(START + 7, &[START, START - DAY]);
        assert_eq!(clock.wall(), UnixMillis(START + 7));
        assert_eq!(clock.odd(), odd(3, -(DAY as i64) - 7, true));
    }

    #[test]
    fn between_two_clocks_the_clock_that_jumps_loses() {
        let (machine, clock) = member(START + 9 * DAY, &[START + 9 * DAY]);
        *lock(&machine.0) = (0, START + 8 * DAY);
        assert_eq!(clock.wall(), UnixMillis(START + 9 * DAY));
        assert_eq!(clock.odd(), odd(1, -(DAY as i64), false));
    }

    #[test]
    fn in_a_tie_after_a_start_work_waits_for_the_earlier_clock_and_credentials_end_by_the_later() {
        let both = |own, other| {
            let (_, clock) = member(own, &[other]);
            assert_eq!(clock.odd().len(), 2);
            (clock.wall().0, clock.latest_wall().0)
        };
        assert_eq!([both(START, START + DAY), both(START + DAY, START)], [(START, START + DAY); 2]);
        assert_eq!(both(START, START - 60_000), (START - 60_000, START));
        assert_eq!(both(0, START), (START, START), "the log has a later time");
    }

    #[test]
    fn a_node_that_is_cut_off_does_not_return_to_its_outvoted_clock() {
        let passed = 10 * CLOCK_READING_LIFE.as_millis() as u64;
        let alone = |before, after| {
            let (machine, clock) = member(before, &[START, START]);
            *lock(&machine.0) = (passed, after);
            (clock.wall().0 - passed, clock.latest_wall().0 - passed)
        };
        assert_eq!(alone(START - DAY, START - DAY), (START, START));
        assert_eq!(alone(START + DAY, START + DAY), (START, START));
        assert_eq!(alone(START + DAY, START), (START, START), "the clock was set");
        assert_eq!(alone(START, START - DAY).1, START, "no credential returns");
        assert_eq!(alone(START, START + DAY), (START, START + DAY), "no data ends early");
    }

    #[test]
    fn a_member_that_starts_alone_revives_no_credential_and_ends_no_data_early() {
        let (_, before) = member(START - DAY, &[START, START]);
        let passed = StoredTimes { agreed: before.last_agreed(), ..StoredTimes::default() };
        let times = |own, is_only_voter| {
            let machine = Arc::new(Machine(Mutex::new((0, own))));
            let clock = ClusterClock::new(1, machine.clone(), passed);
            clock.set_only_voter(is_only_voter);
            lock(&machine.0).0 = 5_000;
            assert_eq!(clock.last_agreed().0, if is_only_voter { 0 } else { START + 5_000 });
            [clock.earliest_wall(), clock.wall(), clock.latest_wall()].map(|time| time.0 - 5_000)
        };
        assert_eq!(times(START - DAY, false), [START; 3]);
        assert_eq!(times(START + DAY, false), [START, START + DAY, START + DAY]);
        assert_eq!(times(START - DAY, true), [START - DAY; 3]);
        assert_eq!(times(START + DAY, true), [START + DAY; 3]);
    }

    #[test]
    fn a_long_time_alone_revives_no_credential_and_ends_no_data_early() {
        let passed = 2 * CLOCK_JUMP_DISTRUST.as_millis() as u64;
        let (machine, clock) = member(START, &[START, START]);
        *lock(&machine.0) = (passed, START - 9 * DAY);
        assert_eq!(clock.latest_wall().0, START + passed);
        *lock(&machine.0) = (passed, START + 9 * DAY);
        assert_eq!([clock.earliest_wall().0, clock.last_agreed().0], [START + passed; 2]);
        clock.observe(2, machine.now(), machine.wall());
        assert_eq!(clock.earliest_wall(), machine.wall(), "the machine was suspended");
    }

    #[test]
    fn old_and_slow_readings_do_not_count() {
        let (machine, clock) = member(START + DAY, &[START]);
        let passed = CLOCK_READING_LIFE.as_millis() as u64;
        lock(&machine.0).0 = passed;
        clock.observe(2, Instant::ZERO, UnixMillis(START));
        assert_eq!(clock.wall(), UnixMillis(START + DAY + passed));
        assert!(clock.odd().is_empty() && clock.allows_leases());
    }
}
