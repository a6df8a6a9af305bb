//! A world without a network: logs in memory, whose answers are late or lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use net_reconcile::Reconciler;
use net_redex::Event;
use net_types::{NodeId, UnixMillis, lock};
use tokio::sync::Notify;

use crate::hosts::Hosts;
use crate::program::{Crash, Input, Program, Results};
use crate::protocol::{Assign, Assignment};
use crate::record::State;
use crate::supervisor::Mesh;
use crate::world::{Events, Fault, Follow, Journal, World};

/// Time between two answers about who leads.
const LED: Duration = Duration::from_millis(500);

/// A log, and the appends whose ids it remembers.
#[derive(Clone, Default)]
struct SimEvents {
    /// How often it was removed and created again.
    life: u64,
    events: Vec<Event>,
    /// The number after the last event, and the number of the next one.
    end: u64,
    next: u64,
    /// The numbers that recoveries have left unused.
    gaps: Vec<(u64, u64)>,
    done: BTreeMap<[u8; 16], u64>,
    grown: Arc<Notify>,
}

impl SimEvents {
    /// Returns the number of the first event.
    fn extend(&mut self, events: Vec<Bytes>) -> u64 {
        let first = self.next;
        for data in events {
            self.events.push(Event {
                metadata: None,
                seq: self.next,
                follows: self.end,
                time: UnixMillis(0),
                data,
            });
            self.next += 1;
            self.end = self.next;
        }
        self.grown.notify_waiters();
        first
    }

    fn from(&self, seq: u64) -> &[Event] {
        &self.events[self.events.partition_point(|event| event.seq < seq)..]
    }
}

/// What all nodes share.
pub(super) struct Shared {
    random: Mutex<u64>,
    logs: Mutex<BTreeMap<String, SimEvents>>,
    states: Mutex<Vec<Bytes>>,
    /// Logs that take and give nothing, and why.
    pub(super) faults: Mutex<BTreeMap<String, &'static str>>,
    /// Nodes that reach nothing.
    pub(super) cut: Mutex<BTreeSet<u64>>,
    pub(super) nodes: Mutex<BTreeMap<u64, Arc<Hosts<SimWorld>>>>,
    /// Nodes that say that they look after daemons and do not.
    pub(super) liars: Mutex<BTreeSet<u64>>,
    /// The zone whose links to the other zones are slow.
    pub(super) slow_zone: Mutex<Option<u64>>,
    /// What all nodes did for daemons, and how often they called each other.
    pub(super) reconciler: Reconciler,
    pub(super) calls: AtomicU64,
    /// Appends and questions to the leaders of logs.
    pub(super) log_requests: AtomicU64,
    /// Whether nodes believe nothing that is wrong, and calls do not fail.
    pub(super) is_calm: AtomicBool,
    /// Whether the quota of the daemons' team has no space for states.
    pub(super) is_full: AtomicBool,
}

impl Shared {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self {
            random: Mutex::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1),
            logs: Mutex::default(),
            states: Mutex::default(),
            is_full: AtomicBool::default(),
            faults: Mutex::default(),
            cut: Mutex::default(),
            nodes: Mutex::default(),
            liars: Mutex::default(),
            slow_zone: Mutex::default(),
            reconciler: Reconciler::default(),
            calls: AtomicU64::new(0),
            log_requests: AtomicU64::new(0),
            is_calm: AtomicBool::new(false),
        })
    }

    /// A number below a limit (xorshift64*).
    pub(super) fn below(&self, limit: u64) -> u64 {
        let mut state = lock(&self.random);
        *state ^= *state >> 12;
        *state ^= *state << 25;
        *state ^= *state >> 27;
        (state.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) % limit
    }

    pub(super) fn events(&self, log: &str) -> Vec<Bytes> {
        let logs = lock(&self.logs);
        logs.get(log).iter().flat_map(|log| &log.events).map(|event| event.data.clone()).collect()
    }

    /// Drops the events before one.
    pub(super) fn trim(&self, log: &str, before: u64) {
        lock(&self.logs).get_mut(log).unwrap().events.retain(|event| event.seq >= before);
    }

    /// Continues a log with a copy that lacks its last events.
    pub(super) fn recover(&self, log: &str, lost: usize) {
        let mut logs = lock(&self.logs);
        let log = logs.get_mut(log).unwrap();
        log.events.truncate(log.events.len() - lost);
        let end = log.events.last().map_or(0, |event| event.seq + 1);
        (log.end, log.next) = (end, log.next + 2_000_000);
        log.gaps.push((end, log.next));
        log.done.retain(|_, first| *first < end);
        log.grown.notify_waiters();
    }

    /// Removes a log and creates another one of its name.
    pub(super) fn recreate(&self, log: &str) {
        let mut logs = lock(&self.logs);
        let log = logs.entry(log.to_owned()).or_default();
        log.grown.notify_waiters();
        *log = SimEvents { life: log.life + 1, grown: log.grown.clone(), ..SimEvents::default() };
    }

    pub(super) fn append(&self, log: &str, event: Bytes) {
        lock(&self.logs).entry(log.to_owned()).or_default().extend(vec![event]);
    }

    pub(super) async fn delay(&self) {
        tokio::time::sleep(Duration::from_micros(self.below(20_000))).await;
    }
}

/// The world as one node sees it.
#[derive(Clone)]
pub(super) struct SimWorld {
    pub(super) own: u64,
    pub(super) shared: Arc<Shared>,
}

impl SimWorld {
    /// Takes some time, and fails for a node that is cut off, and now and then for others.
    async fn reach(&self) -> Result<(), Fault> {
        self.shared.delay().await;
        let is_cut = lock(&self.shared.cut).contains(&self.own);
        let is_calm = self.shared.is_calm.load(Ordering::Relaxed);
        if is_cut || (!is_calm && self.shared.below(20) == 0) {
            Err(Fault::Passing("lost".to_owned()))
        } else {
            Ok(())
        }
    }
}

/// Time until a node that says nothing is noticed.
const FAILURE_TIMEOUT: Duration = Duration::from_millis(1_500);

impl SimWorld {
    fn led_now(&self, is_calm: bool) -> Vec<String> {
        let cut = lock(&self.shared.cut).clone();
        let nodes = lock(&self.shared.nodes);
        let nodes: Vec<u64> = nodes.keys().filter(|node| !cut.contains(node)).copied().collect();
        let logs = lock(&self.shared.logs);
        let histories = logs.range("daemon/".to_owned().."daemon0".to_owned());
        let names = histories.filter_map(|(name, _)| name.strip_prefix("daemon/"));
        let leads = |name: &&str| {
            let rank = name.bytes().map(u64::from).sum::<u64>();
            nodes.get(rank as usize % nodes.len().max(1)) == Some(&self.own)
                || (!is_calm && nodes.len() < 20 && self.shared.below(50) == 0)
        };
        names.filter(leads).map(str::to_owned).collect()
    }

    /// The daemons of another node, if this one hears it.
    pub(super) fn heard(&self, node: u64) -> Option<Arc<Hosts<Self>>> {
        let cut = lock(&self.shared.cut);
        let is_cut = node != self.own && (cut.contains(&node) || cut.contains(&self.own));
        lock(&self.shared.nodes).get(&node).filter(|_| !is_cut).cloned()
    }

    /// Waits until it is not heard any more, or has started again.
    async fn silence(&self, node: u64, hosts: &Arc<Hosts<Self>>) {
        while self.heard(node).is_some_and(|heard| Arc::ptr_eq(&heard, hosts)) {
            tokio::time::sleep(FAILURE_TIMEOUT).await;
        }
    }
}

#[derive(Clone)]
pub(super) struct SimLog {
    world: SimWorld,
    name: String,
    id: String,
}

fn id_number(name: &str, first: u64) -> u64 {
    name.bytes().fold(first, |sum, byte| sum.wrapping_mul(0x100_0193) ^ u64::from(byte))
}

fn id_of(name: &str, life: u64) -> String {
    let number = id_number(name, life);
    format!("{:016x}{number:016x}", net_types::mix(number))
}

impl SimLog {
    /// Does something with the log, unless another one has its name.
    fn with<T>(&self, act: impl FnOnce(&mut SimEvents) -> Result<T, Fault>) -> Result<T, Fault> {
        if let Some(fault) = lock(&self.world.shared.faults).get(&self.name) {
            return Err(Fault::Passing((*fault).to_owned()));
        }
        let mut logs = lock(&self.world.shared.logs);
        let log = logs.entry(self.name.clone()).or_default();
        if id_of(&self.name, log.life) == self.id { act(log) } else { Err(Fault::Missing) }
    }

    async fn request(&self) -> Result<(), Fault> {
        self.world.shared.log_requests.fetch_add(1, Ordering::Relaxed);
        self.world.reach().await
    }

    async fn put(&self, id: Option<[u8; 16]>, at: u64, events: Vec<Bytes>) -> Result<u64, Fault> {
        self.request().await?;
        let first = self.with(|log| {
            if let Some(first) = id.and_then(|id| log.done.get(&id)) {
                return Ok(*first);
            }
            if log.end != at {
                return Err(Fault::Moved(log.end));
            }
            let first = log.extend(events);
            log.done.extend(id.map(|id| (id, first)));
            Ok(first)
        })?;
        // The answer may be lost.
        self.world.reach().await.map(|()| first)
    }
}

pub(super) struct SimTail {
    log: SimLog,
    next: u64,
    reports_loss: bool,
}

impl Journal for SimLog {
    type Tail = SimTail;

    fn id(&self) -> &str {
        &self.id
    }

    fn is_replaced(&self) -> bool {
        self.with(|_| Ok(())) == Err(Fault::Missing)
    }

    fn live_holders(&self) -> Vec<NodeId> {
        let is_down = lock(&self.world.shared.faults).contains_key(&self.name);
        if is_down { Vec::new() } else { vec![NodeId(0)] }
    }

    async fn append_at(&self, at: u64, events: Vec<Bytes>) -> Result<u64, Fault> {
        self.put(None, at, events).await
    }

    async fn append(&self, event: Bytes) -> Result<(), Fault> {
        self.request().await?;
        self.world.shared.append(&self.name, event);
        self.world.reach().await
    }

    async fn end(&self) -> Result<u64, Fault> {
        self.request().await?;
        self.with(|log| Ok(log.end))
    }

    async fn first(&self) -> Result<u64, Fault> {
        self.with(|log| Ok(log.events.first().map_or(log.end, |event| event.follows)))
    }

    fn tail(&self, from: u64) -> SimTail {
        SimTail { log: self.clone(), next: from, reports_loss: false }
    }

    fn follow(&self, next: u64) -> SimTail {
        SimTail { reports_loss: true, ..self.tail(next) }
    }
}

impl Follow for SimTail {
    async fn next(&mut self) -> Result<Events, Fault> {
        loop {
            let shared = self.log.world.shared.clone();
            let known = lock(&shared.logs).entry(self.log.name.clone()).or_default().grown.clone();
            let grown = known.notified();
            if self.log.world.reach().await.is_err() {
                continue;
            }
            let has_lost = |(end, next): &(u64, u64)| (end + 1..*next).contains(&self.next);
            let new = |log: &mut SimEvents| {
                if self.reports_loss && log.gaps.iter().any(has_lost) {
                    Err(Fault::Lost)
                } else {
                    Ok(log.from(self.next).to_vec())
                }
            };
            let mut events = match self.log.with(new) {
                // Readers try again by themselves.
                Err(Fault::Passing(_)) => Vec::new(),
                events => events?,
            };
            events.truncate(1 + shared.below(50) as usize);
            if let Some(last) = events.last() {
                self.next = last.seq + 1;
                return Ok(events);
            }
            // A node that was cut off looks again.
            let pause = if shared.is_calm.load(Ordering::Relaxed) { 60 } else { 1 };
            let _ = tokio::time::timeout(Duration::from_secs(pause), grown).await;
        }
    }
}

/// Counts events of two inputs, and says by a checksum in which order they came. Versions have their own sums.
struct Counter {
    version: u64,
    counts: [u64; 2],
    sum: u64,
}

/// The checksum after another event.
pub(super) fn sum(before: u64, input: u32, sequence: u64) -> u64 {
    (before ^ (sequence * 2 + u64::from(input) + 1))
        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
        .rotate_left(23)
}

impl Program for Counter {
    fn process(&mut self, events: &[Input]) -> Result<Results, Crash> {
        let count = |event: &Input| {
            let count = &mut self.counts[event.input as usize];
            if event.sequence == 0 {
                // The log may be another one.
                *count = 0;
            }
            assert_eq!(event.sequence, *count, "each event comes once");
            *count += 1;
            self.sum = sum(self.sum, event.input, event.sequence);
            Ok(vec![Bytes::from(format!("{} {}", self.version, self.sum))])
        };
        Ok(events.iter().map(count).collect())
    }

    fn snapshot(&mut self) -> Result<Bytes, Crash> {
        let numbers = [self.counts[0], self.counts[1], self.sum];
        Ok(numbers.into_iter().flat_map(u64::to_le_bytes).collect::<Vec<_>>().into())
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Crash> {
        let mut numbers = state.chunks(8).map(|part| u64::from_le_bytes(part.try_into().unwrap()));
        let mut next = || numbers.next().unwrap();
        (self.counts, self.sum) = ([next(), next()], next());
        Ok(())
    }

    fn control(&mut self, _: net_daemon::Control) {}

    fn health(&mut self) -> net_daemon::Health {
        net_daemon::Health::Healthy
    }

    fn lines(&mut self) -> Vec<String> {
        Vec::new()
    }
}

/// Puts out which events it gets, or how many it has got.
struct Echo {
    total: Option<u64>,
}

impl Program for Echo {
    fn process(&mut self, events: &[Input]) -> Result<Results, Crash> {
        if events.iter().any(|event| event.data == "poison") {
            return Err(Crash("poison".to_owned()));
        }
        let output = |event: &Input| {
            self.total = self.total.map(|total| total + 1);
            Ok(vec![self.total.unwrap_or(event.sequence).to_string().into()])
        };
        Ok(events.iter().map(output).collect())
    }

    fn snapshot(&mut self) -> Result<Bytes, Crash> {
        Ok(self.total.iter().flat_map(|total| total.to_le_bytes()).collect())
    }

    fn restore(&mut self, state: &[u8]) -> Result<(), Crash> {
        self.total = state.try_into().ok().map(u64::from_le_bytes);
        Ok(())
    }

    fn control(&mut self, _: net_daemon::Control) {}

    fn health(&mut self) -> net_daemon::Health {
        net_daemon::Health::Healthy
    }

    fn lines(&mut self) -> Vec<String> {
        Vec::new()
    }
}

impl World for SimWorld {
    type Log = SimLog;

    fn own(&self) -> u64 {
        self.own
    }

    fn seed(&self, daemon: &str) -> [u8; 32] {
        net_crypto::digest(b"test", &[daemon.as_bytes()])
    }

    async fn open(&self, name: &str) -> Result<SimLog, Fault> {
        self.log(name, "").await
    }

    async fn log(&self, name: &str, _: &str) -> Result<SimLog, Fault> {
        let life = lock(&self.shared.logs).get(name).map_or(0, |log| log.life);
        Ok(SimLog { world: self.clone(), name: name.to_owned(), id: id_of(name, life) })
    }

    async fn append_once(
        &self,
        log: &SimLog,
        id: [u8; 16],
        at: u64,
        events: Vec<Bytes>,
    ) -> Result<(), Fault> {
        log.put(Some(id), at, events).await.map(drop)
    }

    async fn start(&self, program: &str) -> Result<Box<dyn Program>, Fault> {
        self.reach().await?;
        match program {
            "broken" => Err(Fault::Final("no module".to_owned())),
            "echo" => Ok(Box::new(Echo { total: None })),
            "total" => Ok(Box::new(Echo { total: Some(0) })),
            version => {
                Ok(Box::new(Counter { version: version.parse().unwrap(), counts: [0; 2], sum: 0 }))
            }
        }
    }

    async fn save(&self, _: &str, _: &str, state: Bytes) -> Result<State, Fault> {
        self.reach().await?;
        if self.shared.is_full.load(Ordering::Relaxed) {
            return Err(Fault::Full("the quota is full".to_owned()));
        }
        if self.shared.below(2) == 0 {
            return Ok(State::Inline { bytes: state });
        }
        let mut states = lock(&self.shared.states);
        let hash = states.len().to_string();
        let bytes = state.len() as u64;
        states.push(state);
        Ok(State::Blob { hash, bytes })
    }

    async fn load(&self, state: &State) -> Result<Bytes, Fault> {
        self.reach().await?;
        Ok(match state {
            State::Initial {} => Bytes::new(),
            State::Inline { bytes } => bytes.clone(),
            State::Blob { hash, .. } => {
                lock(&self.shared.states)[hash.parse::<usize>().unwrap()].clone()
            }
        })
    }

    async fn release(&self, _: &str, _: &str) {}

    async fn work<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        work()
    }
}

impl Mesh for SimWorld {
    /// One node leads each history, and now and then another one believes that it does.
    async fn led(&self, known: Option<u64>) -> (u64, Vec<String>) {
        loop {
            let is_calm = self.shared.is_calm.load(Ordering::Relaxed);
            if known.is_some() {
                let is_large = lock(&self.shared.nodes).len() > 20;
                tokio::time::sleep(if is_calm || is_large { 10 * LED } else { LED }).await;
            }
            let led = self.led_now(is_calm);
            let number = led.iter().fold(1, |sum, name| id_number(name, sum));
            if known != Some(number) {
                return (number, led);
            }
        }
    }

    fn attend(
        &self,
        node: u64,
        attend: Assign,
    ) -> impl Future<Output = Result<Assignment, Fault>> + Send + 'static {
        let world = self.clone();
        async move {
            world.shared.calls.fetch_add(1, Ordering::Relaxed);
            world.reach().await?;
            if lock(&world.shared.liars).contains(&node) {
                if attend.known.is_some() {
                    tokio::time::sleep(Duration::from_secs(60)).await;
                }
                return Ok(Assignment { phase: "starting".to_owned(), reason: None });
            }
            let silent = || Fault::Passing("it does not answer".to_owned());
            let hosts = world.heard(node).ok_or_else(silent)?;
            let Assign { daemon, gone, is_standby, known } = attend;
            let closed = || Fault::Passing("closed".to_owned());
            hosts.ensure(&daemon, gone, is_standby).ok_or_else(closed)?;
            let changed = hosts.changed(&daemon, known.as_ref(), is_standby);
            let local = tokio::select! {
                local = changed => local.ok_or_else(closed)?,
                () = world.silence(node, &hosts) => return Err(silent()),
            };
            world.reach().await?;
            Ok(Assignment::from(&local))
        }
    }

    fn hears(&self, node: u64) -> bool {
        self.heard(node).is_some()
    }

    fn title(&self, node: u64) -> String {
        format!("node {node}")
    }
}
