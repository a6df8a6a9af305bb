//! Members, the network between them, and what must always hold.

use core::time::Duration;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use bytes::Bytes;
use net_replica::limits::SILENT_HEARTBEATS;
use net_replica::{Config, Members, Message, NodeHeartbeat, Output, Replica, Role, Stage, Store};
use net_sim::SimRng;
use net_types::{Instant, NodeId};
use net_wire::{EntryId, LogEntry, RecordKind};

use crate::disk::{SimStore, Write};

const HEARTBEAT: Duration = Duration::from_millis(500);
const NODE_HEARTBEAT: Duration = Duration::from_secs(1);
/// Checks for silent nodes between two heartbeats of a node.
const CHECKS: u32 = 4;

/// The last sign of another node.
#[derive(Clone, Copy)]
struct Heard {
    at: Instant,
    life: u64,
    incarnation: u64,
}

impl Heard {
    fn heartbeat(self, now: Instant) -> Option<NodeHeartbeat> {
        let overdue = now.since(self.at + NODE_HEARTBEAT);
        let heartbeat = NodeHeartbeat { incarnation: self.incarnation, overdue };
        (overdue < HEARTBEAT * SILENT_HEARTBEATS).then_some(heartbeat)
    }
}

#[derive(Debug)]
enum Event {
    Deliver { to: usize, from: NodeId, message: Message },
    Synced { at: usize, life: u64, write: Write },
    Read { at: usize, life: u64, to: NodeId, from: u64 },
    Tick { at: usize, number: u64 },
    CheckNodes { at: usize, round: u32 },
}

struct Member {
    store: SimStore,
    replica: Option<Replica>,
    /// Counts its starts: what an earlier one waited for does not come.
    life: u64,
    /// Its clock runs so many thousandths as fast as the world's.
    rate: u64,
    waiting: BTreeMap<u64, EntryId>,
    /// Readers that wait: the question, what they will see, and what they must see.
    readers: Vec<(u64, u64, u64)>,
    is_lost: bool,
    /// Whether the node has no part in the log, and who had when it left.
    is_absent: bool,
    left: Option<Members>,
    /// Position up to which its committed entries were looked at since it started.
    checked: u64,
    /// Its next tick; earlier ones count for nothing.
    tick: u64,
    /// The timeout of its sleep for which that tick is planned.
    delayed: Option<Instant>,
    heard: BTreeMap<NodeId, Heard>,
}

/// What can be wrong with the world.
#[derive(Clone, Copy, Default)]
pub(crate) struct Faults {
    /// Lost messages in a million.
    pub(crate) loss: u32,
    /// Longest delay of a message, and of a sync.
    pub(crate) delay: Duration,
}

pub(crate) struct World {
    pub(crate) rng: SimRng,
    now: Instant,
    /// The first members.
    voters: Members,
    members: Vec<Member>,
    events: BinaryHeap<Reverse<(Instant, u64)>>,
    bodies: BTreeMap<u64, Event>,
    count: u64,
    pub(crate) faults: Faults,
    /// Members that only reach those of their own side.
    cut_off: BTreeSet<usize>,
    /// Every committed entry that a member has shown, by index.
    shown: BTreeMap<u64, LogEntry>,
    /// Payloads that were acknowledged, by index.
    acknowledged: BTreeMap<u64, Bytes>,
    written: u64,
    /// Messages between members.
    pub(crate) sent: u64,
    /// The longest time for which other logs delay the tick of a sleeping member.
    pub(crate) backlog: Duration,
}

fn id(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

impl World {
    /// So many members, and nodes that may replace them.
    pub(crate) fn new(seed: u64, size: usize, spare: usize) -> Self {
        let mut rng = SimRng::new(seed, "replicas");
        let member = |rng: &mut SimRng, at: usize| Member {
            store: SimStore::default(),
            replica: None,
            life: 0,
            rate: 800 + rng.below(400),
            waiting: BTreeMap::new(),
            readers: Vec::new(),
            is_lost: false,
            is_absent: at >= size,
            left: None,
            checked: 0,
            tick: 0,
            delayed: None,
            heard: BTreeMap::new(),
        };
        let members = (0..size + spare).map(|at| member(&mut rng, at)).collect();
        let mut world = Self {
            rng,
            voters: Members::new((0..size).map(id)),
            now: Instant::ZERO,
            members,
            events: BinaryHeap::new(),
            bodies: BTreeMap::new(),
            count: 0,
            faults: Faults { loss: 0, delay: Duration::from_millis(5) },
            cut_off: BTreeSet::new(),
            shown: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            written: 0,
            sent: 0,
            backlog: Duration::from_secs(1),
        };
        for at in 0..size + spare {
            let phase = Duration::from_millis(world.rng.below(1_000));
            world.plan(phase, Event::CheckNodes { at, round: 0 });
        }
        (0..size).for_each(|at| world.start(at));
        world
    }

    fn local(&self, at: usize) -> Instant {
        Instant::from_nanos(self.now.as_nanos() / 1_000 * self.members[at].rate)
    }

    fn plan(&mut self, after: Duration, event: Event) {
        self.count += 1;
        self.events.push(Reverse((self.now + after, self.count)));
        self.bodies.insert(self.count, event);
    }

    pub(crate) fn start(&mut self, at: usize) {
        if self.members[at].replica.is_some() || self.members[at].is_absent {
            return;
        }
        let now = self.local(at);
        let seed = self.rng.next_u64();
        let member = &mut self.members[at];
        let members = member.store.members.clone().unwrap_or_else(|| self.voters.clone());
        member.life += 1;
        member.checked = 0;
        let config = Config {
            own: id(at),
            members,
            min_in_sync: 0,
            heartbeat: HEARTBEAT,
            is_recovering: member.is_lost,
            seed,
        };
        let vote = member.store.vote;
        let store = &member.store;
        member.replica.insert(Replica::new(now, config, vote, 0, store)).start_asleep();
        member.delayed = None;
        self.settle(at);
    }

    pub(crate) fn crash(&mut self, at: usize) {
        let member = &mut self.members[at];
        member.replica = None;
        member.heard.clear();
        member.waiting.clear();
        member.readers.clear();
        member.store.crash(&mut self.rng);
    }

    /// A member's disk is replaced by an empty one, unless another one has not caught up since.
    pub(crate) fn lose(&mut self, at: usize) {
        let known = self.members.iter().filter_map(|member| member.store.members.as_ref());
        let newest = known.max_by_key(|members| members.epoch).unwrap_or(&self.voters);
        let is_only_copy = newest.voters.len() < 3 || (1..3).contains(&newest.next.len());
        if is_only_copy || self.members.iter().any(|member| member.is_lost) {
            return;
        }
        self.crash(at);
        let member = &mut self.members[at];
        member.is_lost = !member.is_absent;
        member.is_absent = true;
        member.life += 1;
        member.store = SimStore::default();
    }

    /// Has the present leaders give the log to other nodes.
    pub(crate) fn change(&mut self) {
        let mut nodes: Vec<_> = (0..self.members.len()).map(id).collect();
        for at in (1..nodes.len()).rev() {
            nodes.swap(at, self.rng.below(at as u64 + 1) as usize);
        }
        nodes.truncate(1 + 2 * self.rng.below(nodes.len() as u64 / 2) as usize);
        for at in 0..self.members.len() {
            let now = self.observe(at);
            let member = &mut self.members[at];
            if let Some(replica) = &mut member.replica {
                replica.change(now, nodes.clone(), &mut member.store);
                self.settle(at);
            }
        }
    }

    /// A node without the log hears of it: it gets it, or says who has it.
    fn hear_of(&mut self, at: usize, from: NodeId) {
        let of = from.0 as usize - 1;
        let Some(replica) = &self.members[of].replica else { return };
        let members = replica.members().clone();
        let newer = self.members[at].left.as_ref().filter(|left| left.epoch >= members.epoch);
        if let Some(members) = newer.cloned() {
            let message = Message::Members { term: 0, members };
            self.plan(Duration::ZERO, Event::Deliver { to: of, from: id(at), message });
        } else if members.contains(id(at)) {
            let member = &mut self.members[at];
            (member.is_absent, member.is_lost) = (false, true);
            member.store = SimStore::with(members);
            self.start(at);
        }
    }

    /// Notes a sign of another node.
    fn hear(&mut self, at: usize, from: usize) {
        let now = self.local(at);
        let life = self.members[from].life;
        self.count += 1;
        let heard = &mut self.members[at].heard;
        let last = heard.get(&id(from)).filter(|it| it.life == life && it.heartbeat(now).is_some());
        let incarnation = last.map_or(self.count, |last| last.incarnation);
        heard.insert(id(from), Heard { at: now, life, incarnation });
    }

    /// Sends the heartbeat of a node. A node runs also while it has no part in the log.
    fn beat(&mut self, from: usize) {
        if self.members[from].replica.is_none() && !self.members[from].is_absent {
            return;
        }
        for at in 0..self.members.len() {
            if self.arrives(from, at) {
                self.hear(at, from);
            }
        }
    }

    fn arrives(&mut self, from: usize, to: usize) -> bool {
        let is_cut = self.cut_off.contains(&from) != self.cut_off.contains(&to);
        !is_cut && !self.rng.chance(self.faults.loss)
    }

    /// Tells a member which nodes it hears. Returns its time.
    fn observe(&mut self, at: usize) -> Instant {
        let now = self.local(at);
        let Member { replica, heard, .. } = &mut self.members[at];
        if let Some(replica) = replica {
            replica.observe(now, |node| heard.get(&node)?.heartbeat(now));
        }
        now
    }

    pub(crate) fn cut(&mut self, side: BTreeSet<usize>) {
        self.cut_off = side;
    }

    /// Has the present leaders append an event each.
    pub(crate) fn write(&mut self) {
        for at in 0..self.members.len() {
            let payload = Bytes::from(self.written.to_string());
            let now = self.observe(at);
            let member = &mut self.members[at];
            let Some(replica) = &mut member.replica else { continue };
            if let Some(id) = replica.propose(now, payload, &mut member.store) {
                member.waiting.insert(id.index, id);
                self.written += 1;
            }
            self.settle(at);
        }
    }

    /// Reads at all members that believe to lead.
    pub(crate) fn read(&mut self) {
        let must_see = self.acknowledged.last_key_value().map_or(0, |(index, _)| index + 1);
        for at in 0..self.members.len() {
            let now = self.observe(at);
            let member = &mut self.members[at];
            let Some(replica) = &mut member.replica else { continue };
            if let Some(question) = replica.ask(now, &member.store) {
                member.readers.push((question, replica.committed(), must_see));
            }
            self.settle(at);
        }
    }

    /// Has the leaders drop all but the newest entries.
    pub(crate) fn trim(&mut self, keep: u64) {
        for at in 0..self.members.len() {
            let now = self.observe(at);
            let member = &mut self.members[at];
            if let Some(replica) = &mut member.replica {
                let position = replica.committed().saturating_sub(keep);
                replica.drop_before(now, position, &mut member.store);
                self.settle(at);
            }
        }
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(Reverse((at, number))) = self.events.peek().copied() {
            if at > end {
                break;
            }
            self.events.pop();
            self.now = at;
            if let Some(event) = self.bodies.remove(&number) {
                self.step(event);
            }
        }
        self.now = end;
    }

    fn step(&mut self, event: Event) {
        let at = match &event {
            Event::Deliver { to, from, .. } => {
                self.hear(*to, from.0 as usize - 1);
                *to
            }
            &Event::CheckNodes { at, round } => {
                if round.is_multiple_of(CHECKS) {
                    self.beat(at);
                }
                self.plan(NODE_HEARTBEAT / CHECKS, Event::CheckNodes { at, round: round + 1 });
                at
            }
            Event::Synced { at, .. } | Event::Read { at, .. } | Event::Tick { at, .. } => *at,
        };
        let now = self.observe(at);
        if let Event::Deliver { from, .. } = &event
            && self.members[at].is_absent
        {
            return self.hear_of(at, *from);
        }
        let member = &mut self.members[at];
        let Some(replica) = &mut member.replica else { return };
        let store = &mut member.store;
        match event {
            Event::Deliver { from, message, .. } => replica.handle(now, from, message, store),
            Event::Synced { life, write, .. } if life == member.life => {
                store.sync(&write);
                match write {
                    Write::Entries(id) => replica.stored(id, store),
                    Write::Vote(vote) => replica.vote_stored(now, vote, store),
                    Write::Members(members) => replica.members_stored(now, members, store),
                }
            }
            Event::Read { life, to, from, .. } if life == member.life => {
                let entries = store.read(from, 8);
                replica.send_entries(to, from, entries, store);
            }
            Event::Tick { number, .. } if number == member.tick => {
                member.delayed = None;
                replica.tick(now, store);
            }
            Event::CheckNodes { .. } => {}
            Event::Synced { .. } | Event::Read { .. } | Event::Tick { .. } => return,
        }
        self.settle(at);
    }

    /// Carries out what a member wants, and looks at what it shows.
    fn settle(&mut self, at: usize) {
        let life = self.members[at].life;
        let Member { replica: Some(replica), store, .. } = &mut self.members[at] else { return };
        replica.flush(store);
        let outputs: Vec<Output> = core::iter::from_fn(|| replica.poll()).collect();
        let writes = std::mem::take(&mut store.begun);
        self.plan_tick(at);
        let mut delay = Duration::ZERO;
        for write in writes {
            // A disk finishes writes in order.
            delay = delay.max(self.pause());
            self.plan(delay, Event::Synced { at, life, write });
        }
        for output in outputs {
            let delay = self.pause();
            match output {
                Output::Read(to, from) => self.plan(delay, Event::Read { at, life, to, from }),
                Output::Send(to, message) => {
                    let target = to.0 as usize - 1;
                    self.sent += 1;
                    if self.arrives(at, target) {
                        self.plan(delay, Event::Deliver { to: target, from: id(at), message });
                    }
                }
            }
        }
        self.check(at);
        let member = &mut self.members[at];
        if let Some(replica) = member.replica.take_if(|replica| replica.is_replaced()) {
            (member.is_absent, member.is_lost) = (true, false);
            member.left = Some(replica.members().clone());
            member.waiting.clear();
            member.readers.clear();
        }
    }

    fn plan_tick(&mut self, at: usize) {
        let now = self.local(at);
        let member = &mut self.members[at];
        let Some(replica) = &member.replica else { return };
        let timeout = replica.next_timeout();
        let delayed = timeout.filter(|_| replica.is_asleep());
        if std::mem::replace(&mut member.delayed, delayed) == delayed && delayed.is_some() {
            return;
        }
        member.tick = self.count + 1;
        let Some(timeout) = timeout else { return };
        let left = timeout.since(now).as_nanos() as u64 / member.rate * 1_000 + 2_000;
        let backlog = delayed.map_or(0, |_| self.rng.below(self.backlog.as_nanos() as u64));
        self.plan(Duration::from_nanos(left + backlog), Event::Tick { at, number: self.count + 1 });
    }

    fn pause(&mut self) -> Duration {
        Duration::from_nanos(self.rng.below(self.faults.delay.as_nanos() as u64) + 1)
    }

    fn check(&mut self, at: usize) {
        let member = &mut self.members[at];
        let Some(replica) = &member.replica else { return };
        let store = &member.store;
        // A member that has caught up writes it down.
        member.is_lost &= replica.is_recovering();
        let new = replica.committed().saturating_sub(member.checked.max(store.first()));
        for entry in store.read(member.checked, new as usize) {
            let shown = self.shown.entry(entry.id.index).or_insert_with(|| entry.clone());
            assert_eq!(*shown, entry, "a committed entry changed on member {at}");
        }
        assert!(!replica.has_diverged());
        member.checked = replica.committed();
        let is_leader = replica.role() == Role::Leader;
        let answered = replica.answered();
        member.readers.retain(|(question, sees, must_see)| {
            let is_answered = is_leader && *question <= answered;
            assert!(!is_answered || sees >= must_see, "a reader misses what was acknowledged");
            is_leader && !is_answered
        });
        while let Some((index, id)) = member.waiting.first_key_value().map(|(i, id)| (*i, *id)) {
            if !is_leader || store.term(index) != Some(id.term) {
                member.waiting.pop_first();
            } else if index < replica.acknowledged() {
                member.waiting.pop_first();
                let payload = store.read(index, 1)[0].payload.clone();
                self.acknowledged.insert(index, payload);
            } else {
                break;
            }
        }
    }

    /// Heals everything and checks that all members agree on a log with all that was acknowledged.
    pub(crate) fn converge(mut self) {
        self.cut_off.clear();
        self.faults = Faults { loss: 0, delay: Duration::from_millis(5) };
        (0..self.members.len()).for_each(|at| self.start(at));
        self.run(Duration::from_secs(20));
        let before = self.acknowledged.len();
        self.write();
        self.run(Duration::from_secs(10));
        assert!(self.acknowledged.len() > before, "the members agree again");
        assert!(self.is_asleep(), "the log sleeps again");
        let leader = &self.members[self.leader().unwrap()];
        let members = leader.replica.as_ref().unwrap().members().clone();
        assert_eq!(members.stage, Stage::Settled);
        for (at, member) in self.members.iter().enumerate() {
            assert_eq!(member.is_absent, !members.contains(id(at)), "member {at} of {members:?}");
            let Some(replica) = &member.replica else { continue };
            assert_eq!(replica.committed(), member.store.end(), "member {at} has caught up");
            assert!(!replica.is_recovering());
        }
        for (index, payload) in &self.acknowledged {
            let shown = self.shown.get(index).unwrap();
            assert_eq!((shown.kind, &shown.payload), (RecordKind::Command, payload));
        }
    }

    fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.members.iter().filter_map(|member| member.replica.as_ref())
    }

    /// Whether the log has a leader, and all members that run sleep.
    pub(crate) fn is_asleep(&self) -> bool {
        self.leader().is_some() && self.replicas().all(Replica::is_asleep)
    }

    /// Whether all members run, and have committed all entries.
    pub(crate) fn have_all(&self) -> bool {
        let end = self.members.iter().map(|member| member.store.end()).max();
        let has_all = |it: &&Replica| Some(it.committed()) == end && !it.is_recovering();
        self.replicas().filter(has_all).count() == self.size()
    }

    /// The newest term.
    pub(crate) fn term(&self) -> u64 {
        self.replicas().map(Replica::term).max().unwrap()
    }

    /// The number of entries on each member.
    pub(crate) fn kept(&self) -> impl Iterator<Item = usize> {
        self.members.iter().map(|member| member.store.entries.len())
    }

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    /// The member that leads, if one does.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |member: &Member| {
            member.replica.as_ref().is_some_and(|replica| replica.role() == Role::Leader)
        };
        self.members.iter().position(leads)
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    pub(crate) fn quarantined(&self) -> usize {
        self.members.iter().map(|member| member.store.quarantined).sum()
    }
}
