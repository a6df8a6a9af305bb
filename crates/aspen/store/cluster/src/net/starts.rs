//! Tracks the last known start of each member, to detect stale data folders and duplicate processes.
//!
//! A data folder counts its node's starts, and each process draws a random boot id. A new process replaces the
//! known process only if all of these hold:
//! - Its start count is higher, and its folder remembers the known boot id.
//! - It has all log entries that the known process surely had.
//! - The known process is gone: it had the same address, or has been silent for a while.
//!
//! Any other process runs on a copy of the folder.
//!
//! Invariant: the entries and start counts accepted for one identity only rise. The exception is a process that
//! withdraws its start because another voter has rejected it.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_api::limits::MAX_CLUSTER_PEERS;
use aspen_api::{numbers, record};
use net_types::{EntityId, Instant, PeerAddr};

use super::receipt::Receipt;
use crate::limits::GREETING_INTERVAL;

/// After this long without a greeting, a process counts as gone.
const GREETING_TIMEOUT: Duration = GREETING_INTERVAL.saturating_mul(3);
/// A greeting that comes so much later than another process's first was sent after it.
const MAX_GREETING_DELAY: Duration = Duration::from_secs(1);

const _: () = assert!(MAX_GREETING_DELAY.as_millis() < GREETING_INTERVAL.as_millis());

/// Maximum number of starts that a folder remembers. Beyond them only the count tells a copy from a later
/// start.
pub(crate) const MAX_BOOTS: usize = 64;
/// The `opening` of a start that was refused. Voters that have welcomed it must not hold it against the true
/// folder.
pub(super) const WITHDRAWN: u64 = 0;

/// How long it is told that a process was refused.
const REFUSAL_REPORT_TIME: Duration = Duration::from_secs(300);

record! {
    /// One start of a member.
    pub struct Start {
        /// How often its log had been opened then.
        pub opening: u64,
        /// A random number of the process.
        pub boot: u64,
        /// Its identity and addresses.
        pub addr: PeerAddr,
    }

    /// What a member has of the log.
    #[derive(Copy)]
    pub struct Held {
        /// Index after its last entry.
        pub next: u64,
        /// Index after the last entry that is committed and durable there: it never has fewer.
        pub settled: u64,
    }

    /// The last start that is known of a member.
    pub struct KnownStart {
        /// The member.
        pub node: u64,
        /// Its start.
        pub start: Start,
        /// Index after the last entry that it surely had.
        pub settled: u64,
        /// Its newest receipt.
        pub receipt: Option<Receipt>,
    }
}

numbers! {
    /// What a member says of another one's start.
    pub enum Greeting {
        /// Nothing speaks against it.
        Welcome = 1,
        /// An earlier process may still run; ask again.
        Wait = 2,
        /// The member has started on a later state of its folder.
        Outdated = 3,
        /// The member runs as another process.
        Copied = 4,
    }
}

impl Start {
    /// Whether this start, whose folder remembers `boots`, comes after `known`.
    fn follows(&self, known: &Start, boots: &[u64]) -> bool {
        match self.opening.saturating_sub(known.opening) {
            0 => false,
            since if since >= MAX_BOOTS as u64 => true,
            _ => known.opening == WITHDRAWN || boots.contains(&known.boot),
        }
    }

    /// Where the process is, for people.
    pub(crate) fn location(&self) -> String {
        self.addr.addrs.first().map_or_else(|| "an unknown address".into(), ToString::to_string)
    }
}

/// A process that asked to be a member whose process is another.
struct RivalProcess {
    start: Start,
    since: Instant,
    last: Instant,
    refused: Option<Greeting>,
}

struct Known {
    start: Start,
    settled: u64,
    receipt: Option<Receipt>,
    is_durable: bool,
    heard_at: Instant,
    rival: Option<RivalProcess>,
}

/// The members' starts as one node knows them.
pub(crate) struct Starts(BTreeMap<u64, Known>);

/// An answer to a greeting.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct GreetingReply {
    pub(crate) greeting: Greeting,
    /// If the process is welcome, a process that was refused as its duplicate; otherwise the known process.
    pub(crate) other: Option<Start>,
    /// Whether this process or its refusal was not known before.
    pub(crate) is_news: bool,
}

impl Starts {
    /// What a folder remembers, read at `now`.
    pub(crate) fn new(known: &[KnownStart], now: Instant) -> Self {
        // A process may run that has not been heard since this one began to listen.
        let known = known.iter().map(|known| {
            let KnownStart { node, start, settled, receipt } = known.clone();
            (node, Known { start, settled, receipt, is_durable: true, heard_at: now, rival: None })
        });
        Self(known.collect())
    }

    /// Judges a greeting of `node`. It `has` a part of the log, and the starts that its folder remembers.
    pub(crate) fn greet(
        &mut self,
        node: u64,
        start: &Start,
        has: (Held, &[u64]),
        now: Instant,
    ) -> GreetingReply {
        self.judge(node, start, has, now).unwrap_or_else(|| self.accept(node, start, has.0, now))
    }

    /// As [`Starts::greet`], but a process that is welcome does not become the known one.
    pub(crate) fn pre_greet(
        &mut self,
        node: u64,
        start: &Start,
        has: (Held, &[u64]),
        now: Instant,
    ) -> GreetingReply {
        let welcome = GreetingReply { greeting: Greeting::Welcome, other: None, is_news: false };
        self.judge(node, start, has, now).unwrap_or(welcome)
    }

    /// `None` if the process may become the known one.
    fn judge(
        &mut self,
        node: u64,
        start: &Start,
        (held, boots): (Held, &[u64]),
        now: Instant,
    ) -> Option<GreetingReply> {
        let is_same_node = |known: &&mut Known| known.start.addr.entity_id == start.addr.entity_id;
        let known = self.0.get_mut(&node).filter(is_same_node)?;
        if known.start.boot == start.boot {
            (known.heard_at, known.settled) = (now, known.settled.max(held.settled));
            if start.opening == WITHDRAWN {
                (known.start.opening, known.is_durable) = (WITHDRAWN, false);
            }
            let mut is_news = false;
            if let Some(rival) = &mut known.rival
                && rival.refused.is_none()
                && now >= rival.since + MAX_GREETING_DELAY
            {
                // Both live. The other one may not ask again, as another voter has refused it.
                (rival.refused, is_news) = (Some(Greeting::Copied), true);
            }
            let told = known.rival.as_ref().filter(|rival| rival.is_told(now));
            let other = told.map(|rival| rival.start.clone());
            return Some(GreetingReply { greeting: Greeting::Welcome, other, is_news });
        }
        let rival = match known.rival.take().filter(|rival| rival.start.boot == start.boot) {
            Some(rival) => RivalProcess { last: now, ..rival },
            None => RivalProcess { start: start.clone(), since: now, last: now, refused: None },
        };
        let is_silent = now.since(known.heard_at) >= GREETING_TIMEOUT;
        let lives = known.heard_at >= rival.since + MAX_GREETING_DELAY;
        let is_later = start.follows(&known.start, boots) && held.next >= known.settled;
        let greeting = if is_later {
            if lives {
                Greeting::Copied
            } else if is_silent || start.addr == known.start.addr {
                return None;
            } else {
                Greeting::Wait
            }
        } else if is_silent || start.addr == known.start.addr {
            Greeting::Outdated
        } else {
            Greeting::Copied
        };
        let refused = (greeting != Greeting::Wait).then_some(greeting);
        let is_news = refused.is_some() && rival.refused.is_none();
        known.rival = Some(RivalProcess { refused, ..rival });
        Some(GreetingReply { greeting, other: Some(known.start.clone()), is_news })
    }

    fn accept(&mut self, node: u64, start: &Start, held: Held, now: Instant) -> GreetingReply {
        let before = self.0.get(&node).filter(|it| it.start.addr.entity_id == start.addr.entity_id);
        let settled = before.map_or(0, |it| it.settled).max(held.settled);
        let start = start.clone();
        let receipt = before.and_then(|it| it.receipt);
        let known =
            Known { start, settled, receipt, is_durable: false, heard_at: now, rival: None };
        self.0.insert(node, known);
        debug_assert!(self.0.len() <= MAX_CLUSTER_PEERS, "only members are accepted");
        GreetingReply { greeting: Greeting::Welcome, other: None, is_news: true }
    }

    /// The newest receipt of a member.
    pub(crate) fn receipt(&self, node: u64, entity: EntityId) -> Option<Receipt> {
        self.0.get(&node).filter(|known| known.start.addr.entity_id == entity)?.receipt
    }

    /// Keeps the receipt of a member that was just welcomed, if it is the newest.
    pub(crate) fn keep_receipt(&mut self, node: u64, receipt: Receipt) {
        if let Some(known) = self.0.get_mut(&node)
            && known.receipt.is_none_or(|kept| kept.members_at < receipt.members_at)
        {
            (known.receipt, known.is_durable) = (Some(receipt), false);
        }
    }

    /// Forgets the nodes that are no longer members.
    pub(crate) fn keep(&mut self, is_member: impl Fn(u64) -> bool) {
        self.0.retain(|node, _| is_member(*node));
    }

    /// All starts, to be remembered, if that of `node` is not durable yet.
    pub(crate) fn unsaved(&self, node: u64) -> Option<Vec<KnownStart>> {
        self.0.get(&node).filter(|known| !known.is_durable).map(|_| self.all())
    }

    /// All starts, to be remembered.
    pub(crate) fn all(&self) -> Vec<KnownStart> {
        let known = |(node, known): (&u64, &Known)| {
            let start = known.start.clone();
            let settled = known.settled;
            KnownStart { node: *node, start, settled, receipt: known.receipt }
        };
        self.0.iter().map(known).collect()
    }

    /// Notes what is durable.
    pub(crate) fn saved(&mut self, durable: &[KnownStart]) {
        for KnownStart { node, start, receipt, .. } in durable {
            if let Some(known) = self.0.get_mut(node)
                && (&known.start, &known.receipt) == (start, receipt)
            {
                known.is_durable = true;
            }
        }
    }

    /// Says which processes were refused lately.
    pub(crate) fn refusals(&self, now: Instant) -> Vec<String> {
        let told = |(node, known): (&u64, &Known)| {
            let rival = known.rival.as_ref().filter(|rival| rival.is_told(now))?;
            Some(refusal(*node, rival.refused?, &rival.start, &known.start))
        };
        self.0.iter().filter_map(told).collect()
    }
}

impl RivalProcess {
    fn is_told(&self, now: Instant) -> bool {
        self.refused.is_some() && now.since(self.last) < REFUSAL_REPORT_TIME
    }
}

/// Why the process `refused` is not `node`, of which `known` is known; short enough for a reason of
/// health.
pub(crate) fn refusal(node: u64, greeting: Greeting, refused: &Start, known: &Start) -> String {
    let there = known.location();
    let here = refused.location();
    match greeting {
        Greeting::Outdated => format!(
            "node {node} came back at {here} with an older data folder than it had at {there}, and is \
             refused"
        ),
        Greeting::Welcome | Greeting::Wait | Greeting::Copied => format!(
            "node {node} runs at {there}; a second process with its identity, at {here}, is refused"
        ),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::testing::entity;
    use aspen_api::limits::MAX_HEALTH_REASON_BYTES;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn start(opening: u64, boot: u64, port: u16) -> Start {
        let addr = PeerAddr::direct(entity(3), ([127, 0, 0, 1], port).into());
        Start { opening, boot, addr }
    }

    /// No entries, and a folder that remembers the starts 1 to 3.
    const NOTHING: (Held, &[u64]) = (Held { next: 0, settled: 0 }, &[1, 2, 3]);

    /// The last of these greetings of node 3: milliseconds, opening, boot and port.
    fn last(greetings: &[(u64, u64, u64, u16)]) -> Greeting {
        let mut starts = Starts::new(&[], at(0));
        let mut answer = Greeting::Wait;
        for (ms, opening, boot, port) in greetings {
            answer = starts.greet(3, &start(*opening, *boot, *port), NOTHING, at(*ms)).greeting;
        }
        answer
    }

    #[test]
    fn a_later_start_succeeds_one_that_is_gone_and_nothing_else_does() {
        use Greeting::{Copied, Outdated, Wait, Welcome};
        let silence = GREETING_TIMEOUT.as_millis() as u64;
        for (greetings, expected) in [
            (&[(0, 5, 1, 1)][..], Welcome),
            (&[(0, 5, 1, 1), (9, 5, 1, 1)], Welcome),
            // It starts again where it was.
            (&[(0, 5, 1, 1), (9, 6, 2, 1)], Welcome),
            // It comes back elsewhere.
            (&[(0, 5, 1, 1), (9, 6, 2, 2)], Wait),
            (&[(0, 5, 1, 1), (9, 6, 2, 2), (silence, 6, 2, 2)], Welcome),
            (&[(0, 5, 1, 1), (silence, 6, 2, 2)], Welcome),
            // A message that was in flight when the process ended does not mean that it lives.
            (&[(0, 5, 1, 1), (9, 6, 2, 2), (10, 5, 1, 1), (11, 6, 2, 2)], Wait),
            // A copy of the folder of a process that runs.
            (&[(0, 5, 1, 1), (9, 6, 2, 2), (1_500, 5, 1, 1), (1_600, 6, 2, 2)], Copied),
            // A copy that was made before the process started.
            (&[(0, 5, 1, 1), (9, 5, 2, 2)], Copied),
            // An older folder.
            (&[(0, 5, 1, 1), (9, 5, 2, 1)], Outdated),
            (&[(0, 5, 1, 1), (9, 3, 2, 1)], Outdated),
            (&[(0, 5, 1, 1), (silence, 3, 2, 2)], Outdated),
            // A copy from before start 9, which has started often since.
            (&[(0, 5, 9, 1), (9, 8, 2, 1)], Outdated),
            // Start 9 is too long ago to be remembered.
            (&[(0, 5, 9, 1), (9, 5 + MAX_BOOTS as u64, 2, 1)], Welcome),
            // Another voter has refused start 9.
            (&[(0, 8, 9, 1), (5, WITHDRAWN, 9, 1), (9, 6, 2, 1)], Welcome),
            (&[(0, 5, 1, 1), (5, WITHDRAWN, 9, 1), (9, 5, 2, 1)], Outdated),
            // The known process stays welcome.
            (&[(0, 5, 1, 1), (9, 5, 2, 2), (20, 5, 1, 1)], Welcome),
        ] {
            assert_eq!(last(greetings), expected, "{greetings:?}");
        }
    }

    #[test]
    fn a_later_start_without_entries_that_the_member_had_is_outdated_however_often_it_starts() {
        let has = |next, settled| (Held { next, settled }, NOTHING.1);
        let mut starts = Starts::new(&[], at(0));
        starts.greet(3, &start(5, 1, 1), has(9, 7), at(0));
        starts.greet(3, &start(5, 1, 1), has(30, 20), at(1));
        for opening in 6..9 {
            let copy = start(opening, opening, 1);
            let ms = opening * 10_000;
            let answer = starts.greet(3, &copy, has(19, 19), at(ms));
            assert_eq!(answer.greeting, Greeting::Outdated, "start {opening}");
        }
        // Uncommitted entries may be gone.
        let answer = starts.greet(3, &start(6, 2, 1), has(20, 0), at(99_000));
        assert_eq!(answer.greeting, Greeting::Welcome);
        assert_eq!(starts.all()[0].settled, 20, "whatever it knows of that after a crash");
        let answer = starts.greet(3, &start(7, 3, 1), has(19, 19), at(99_001));
        assert_eq!(answer.greeting, Greeting::Outdated);
    }

    #[test]
    fn both_processes_are_named_to_everyone_for_a_while() {
        let mut starts = Starts::new(&[], at(0));
        let first = start(5, 1, 4_001);
        let second = start(5, 2, 4_002);
        starts.greet(3, &first, NOTHING, at(0));
        let refused = starts.greet(3, &second, NOTHING, at(5));
        assert_eq!((refused.other.as_ref(), refused.is_news), (Some(&first), true));
        assert!(!starts.greet(3, &second, NOTHING, at(6)).is_news);
        assert_eq!(starts.greet(3, &first, NOTHING, at(7)).other, Some(second));
        let told = starts.refusals(at(8));
        assert!(told[0].contains(":4001") && told[0].contains(":4002"), "{told:?}");
        let third = start(6, 3, 4_003);
        assert_eq!(starts.greet(3, &third, NOTHING, at(9)).greeting, Greeting::Wait);
        let lives = starts.greet(3, &first, NOTHING, at(2_000));
        assert_eq!((lives.other, lives.is_news), (Some(third), true), "it need not ask again");
        let later = at(9) + REFUSAL_REPORT_TIME;
        assert!(starts.refusals(later).is_empty());
        assert_eq!(starts.greet(3, &first, NOTHING, later).other, None);
    }

    #[test]
    fn the_longest_refusal_is_a_reason_of_health() {
        let longest = "[1111:2222:3333:4444:5555:6666:7777:8888]:65535".parse().unwrap();
        let start =
            Start { opening: u64::MAX, boot: 1, addr: PeerAddr::direct(entity(3), longest) };
        for greeting in [Greeting::Outdated, Greeting::Copied] {
            let text = refusal(u64::MAX, greeting, &start, &start);
            assert!(text.len() <= MAX_HEALTH_REASON_BYTES, "{} bytes: {text}", text.len());
        }
    }

    #[test]
    fn a_start_is_remembered_once_and_a_number_can_pass_to_another_node() {
        let mut starts = Starts::new(&[], at(0));
        starts.greet(3, &start(5, 1, 1), NOTHING, at(0));
        let saved = starts.unsaved(3).unwrap();
        starts.saved(&saved);
        assert_eq!(starts.unsaved(3), None);
        let mut later = Starts::new(&saved, at(9));
        assert_eq!(later.greet(3, &start(4, 2, 1), NOTHING, at(9)).greeting, Greeting::Outdated);
        let other = Start { addr: crate::testing::addr(7), ..start(1, 3, 1) };
        assert_eq!(later.greet(3, &other, NOTHING, at(9)).greeting, Greeting::Welcome);
        later.keep(|_| false);
        assert_eq!(later.greet(3, &start(1, 4, 1), NOTHING, at(9)).greeting, Greeting::Welcome);
    }
}
