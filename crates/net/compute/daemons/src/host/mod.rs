//! Runs one daemon on one node, as its host or as a standby.
//!
//! Invariants:
//! - An output leaves the node only after the history has recorded it, and the history accepts outputs only
//!   from the current host. So only one node emits, even if several believe that they are the host.
//! - The program handles each input event once, in the order of the history.
//! - A state that lacks handled events is never used silently.

mod append;
mod bind;
mod emit;
mod gaps;
mod process;
mod replicas;
mod save;
mod sleep;
mod standby;
mod status;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use net_daemon::{Control, Health};
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use self::bind::{bound, writes};
pub(crate) use self::emit::append_id;
use self::gaps::Missing;
use self::save::Saving;
use self::sleep::Idle;
pub(crate) use self::status::Local;
use crate::chain::Chain;
use crate::history::History;
use crate::inputs::Inputs;
use crate::journal::{self, open_history};
use crate::program::{CallSizer, Crash, Input, Program, Results, position_of};
use crate::record::{Skip, State};
use crate::world::{Events, Fault, Journal, World};

/// Time between two questions to the program how it is.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Why a node does no more for a daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    /// It is not to run.
    Stopped,
    /// Another node is its host, or this one does not want it.
    Elsewhere,
}

/// Why a host could not continue.
#[derive(Debug)]
pub(crate) enum HostFault {
    /// Its program must be started again.
    Crash(String),
    /// The program is ahead of the history or another one, and must be started where the history is.
    Astray,
    /// Something around it has failed.
    Fault(Fault),
}

impl From<Crash> for HostFault {
    fn from(crash: Crash) -> Self {
        Self::Crash(crash.0)
    }
}

impl From<Fault> for HostFault {
    fn from(fault: Fault) -> Self {
        // Only the history is read in a way that reports lost events.
        if fault == Fault::Lost { Self::Astray } else { Self::Fault(fault) }
    }
}

/// What others say to a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Signal {
    /// The incarnation whose host is believed to be gone.
    pub(crate) gone: Option<u64>,
    /// Whether the node wants to do no more for the daemon.
    pub(crate) leaves: bool,
    /// How often an operator has asked for a restart.
    pub(crate) restarts: u64,
    /// Until when the node is to have the state ready beside the host.
    pub(crate) standby_until: Option<Instant>,
}

/// One daemon on this node, as its host or as a standby.
pub(crate) struct Host<W: World> {
    world: W,
    name: String,
    chain: Chain,
    history: History,
    /// Number of the next event of the history.
    next: u64,
    log: W::Log,
    tail: <W::Log as Journal>::Tail,
    output: Option<W::Log>,
    inputs: Inputs<W::Log>,
    /// The inputs and the output that the history named when they were opened.
    bound: (Vec<String>, String),
    /// The number of rewinds when the program started. A later rewind makes its state invalid.
    rewinds: u64,
    /// Whether this host has said which logs it reads.
    is_bound: bool,
    program: Option<Box<dyn Program>>,
    program_name: String,
    /// The skipped events that the program has been spared so far.
    skips: Vec<Skip>,
    pace: CallSizer,
    /// Number of the last step of the history that the program has made.
    done: Option<u64>,
    /// Where in the history the saved state is from which the program began.
    loaded: Option<u64>,
    /// Events of these steps that the program could not get.
    missing: Option<Missing>,
    /// Whether the history was recovered, and the operator was not told yet.
    is_recovered: bool,
    /// Events and bytes of outputs since the state was saved.
    unsaved: (u64, u64),
    saved_at: Instant,
    state_bytes: usize,
    saving: Option<Saving>,
    /// Why the last state was refused, if the quota of the team is full.
    refusal: Option<String>,
    is_draining: bool,
    /// [`Signal::restarts`] when the program started.
    restarts: u64,
    /// Whether the last outputs are yet to be appended to their log.
    owes: bool,
    /// Number of the last record in which this host gave outputs a position. No earlier host has appended them.
    placed: Option<u64>,
    /// Whether a log takes nothing, which the program knows.
    is_blocked: bool,
    looked_at: Instant,
    idle: Idle,
    signal: watch::Receiver<Signal>,
    local: Arc<watch::Sender<Local>>,
}

impl<W: World> Host<W> {
    /// Reads the history of a daemon and starts its program where the state was saved.
    pub(crate) async fn open(
        world: W,
        name: &str,
        signal: watch::Receiver<Signal>,
        local: Arc<watch::Sender<Local>>,
    ) -> Result<Self, HostFault> {
        let restarts = signal.borrow().restarts;
        let log = world.open(&journal::name(name)).await?;
        let (history, chain, next) = open_history(&log, world.seed(name)).await?;
        let spec = history.spec.clone().ok_or(Fault::Missing)?;
        let output = if spec.output.is_empty() {
            None
        } else {
            let log = world.open(&spec.output).await;
            Some(log.map_err(|fault| fault.of(&emit::title(&spec.output)))?)
        };
        let (program, program_name) = start(&world, &history, &spec.program).await?;
        let names: Vec<&str> = spec.inputs.iter().map(|input| &*input.name).collect();
        let inputs = Inputs::open(&world, &names, &history).await?;
        Ok(Self {
            name: name.to_owned(),
            done: history.saved.as_ref().and_then(|saved| saved.since.checked_sub(1)),
            loaded: history.saved.as_ref().map(|saved| saved.since),
            missing: None,
            is_recovered: false,
            bound: (history.inputs.clone(), history.output.clone()),
            rewinds: spec.rewinds,
            is_bound: false,
            skips: Vec::new(),
            tail: log.follow(next),
            program: Some(program),
            pace: if local.borrow().has_crashed {
                CallSizer::careful()
            } else {
                CallSizer::default()
            },
            unsaved: (0, 0),
            saved_at: Instant::now(),
            state_bytes: 0,
            saving: None,
            refusal: None,
            is_draining: false,
            restarts,
            owes: true,
            placed: None,
            is_blocked: false,
            looked_at: Instant::now(),
            idle: Idle::new(),
            world,
            chain,
            history,
            next,
            log,
            output,
            inputs,
            program_name,
            signal,
            local,
        })
    }

    /// Waits beside the host of the daemon, and then is its host, until another one is or it ends.
    pub(crate) async fn run(&mut self) -> Result<Ended, HostFault> {
        self.count(|local| {
            local.hosting = None;
            local.asleep = None;
        });
        self.show("standby", None);
        if !self.stand_by().await? {
            return Ok(self.ended());
        }
        // It runs once its inputs are checked.
        self.show("starting", None);
        if self.history.saved.is_none() {
            // Fixes the program, and where the outputs begin in a log that may have others before.
            let output_at = match &self.output {
                Some(log) => log.end().await?,
                None => 0,
            };
            self.save_now(Some(output_at)).await?;
        }
        while self.leads() {
            if self.apply_commands().await? {
                self.step().await?;
                self.save().await?;
                self.check_health().await?;
            }
        }
        Ok(self.ended())
    }

    fn ended(&self) -> Ended {
        if self.history.is_wanted() { Ended::Elsewhere } else { Ended::Stopped }
    }

    fn show(&self, phase: &'static str, reason: Option<String>) {
        self.local.send_if_modified(|local| {
            let new = (phase, reason);
            let is_new = (local.phase, &local.reason) != (new.0, &new.1);
            (local.phase, local.reason) = new;
            is_new
        });
    }

    /// Changes facts that others read when they need them, and wakes no one.
    fn count(&self, change: impl FnOnce(&mut Local)) {
        self.local.send_if_modified(|local| {
            change(local);
            false
        });
    }

    fn leads(&self) -> bool {
        self.history.host == Some(self.world.own())
    }

    /// Whether the daemon is to end here.
    fn is_over(&self) -> bool {
        !self.history.is_wanted() || self.signal.borrow().leaves
    }

    /// The node that can take the daemon over now, and is to.
    fn heir(&self) -> Option<u64> {
        let target = self.history.target().filter(|target| *target != self.world.own());
        target.filter(|target| self.history.ready == Some(*target))
    }

    /// Takes note of events of the history. Fails if a recovery has lost records of this host. The tail cannot
    /// tell, since the host notes its own records before the tail has them.
    fn note(&mut self, events: Events) -> Result<(), Fault> {
        self.wake();
        for event in events {
            if event.follows < self.next && self.next < event.seq {
                return Err(Fault::Lost);
            }
            self.is_recovered |= event.follows < event.seq;
            self.note_event(event.seq, &event.data);
        }
        Ok(())
    }

    fn note_event(&mut self, at: u64, event: &Bytes) {
        if at < self.next {
            return;
        }
        if let Some(record) = self.chain.take(event) {
            self.history.apply(at, record);
        }
        self.next = at + 1;
        self.history.forget_steps(self.done);
    }

    /// Does something with the program, on a thread for work that takes long.
    async fn with<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut dyn Program) -> Result<T, Crash> + Send + 'static,
    ) -> Result<T, HostFault> {
        let Some(mut program) = self.program.take() else { return Err(HostFault::Astray) };
        let work = move || work(&mut *program).map(|done| (program, done));
        let (program, done) = self.world.work(work).await?;
        self.program = Some(program);
        Ok(done)
    }

    /// The events of a step without skipped events and those of other replicas.
    async fn own_events(&mut self, mut events: Vec<Input>) -> Vec<Input> {
        events.retain(|event| !self.inputs.is_skipped(self.history.skips(), event));
        let field = self.history.spec.as_ref().map(|spec| spec.key.clone()).unwrap_or_default();
        let group = self.history.group.clone();
        let is_cheap = field.is_empty();
        let select = move || {
            events.retain(|event| group.gets_by(&field, event));
            events
        };
        if is_cheap { select() } else { self.world.work(select).await }
    }

    /// Has the program handle events.
    async fn handle(&mut self, events: Vec<Input>) -> Result<Results, HostFault> {
        let mut pace = self.pace;
        let names = self.inputs.names();
        let local = self.local.clone();
        let work = move |program: &mut dyn Program| match pace.process(program, &events) {
            Ok(results) => Ok((results, pace)),
            Err((Crash(reason), at)) => {
                let suspects = &events[at];
                let event = suspects.first().filter(|_| suspects.len() == 1);
                local.send_modify(|local| {
                    local.crashed_at = event.map(|it| (it.input, it.sequence));
                });
                Err(Crash(format!("{}: {reason}", position_of(suspects, &names))))
            }
        };
        let begun = Instant::now();
        let (results, pace) = self.with(work).await?;
        self.count(|local| local.busy.add(begun, Instant::now()));
        self.pace = pace;
        Ok(results)
    }

    async fn control(&mut self, control: Control) -> Result<(), HostFault> {
        self.with(move |program| {
            program.control(control);
            Ok(())
        })
        .await
    }

    /// Asks the program now and then how it is, unless the daemon sleeps.
    async fn check_health(&mut self) -> Result<(), HostFault> {
        if self.looked_at.elapsed() < HEALTH_CHECK_INTERVAL {
            return Ok(());
        }
        self.looked_at = Instant::now();
        if self.output.as_ref().is_some_and(Journal::is_replaced) {
            // The next start stops the daemon with the reason.
            return Err(HostFault::Astray);
        }
        if self.update_sleep() {
            return Ok(());
        }
        let read_error = match self.history.group.held {
            Some(_) => {
                Some("the number of replicas changes, and not all of them are ready".to_owned())
            }
            None => self.inputs.read_error(),
        };
        match self.with(|program| Ok(program.health())).await? {
            Health::Healthy if read_error.is_some() => self.show("waiting", read_error),
            Health::Healthy if self.refusal.is_some() => {
                self.show("degraded", self.refusal.clone());
            }
            Health::Healthy => self.show("running", None),
            Health::Degraded(reason) => self.show("degraded", Some(reason)),
            Health::Unhealthy(reason) => self.show("unhealthy", Some(reason)),
        }
        Ok(())
    }
}

/// Starts the program that has the last state. If it does not take it, the one that an operator wants may.
async fn start<W: World>(
    world: &W,
    history: &History,
    wanted: &str,
) -> Result<(Box<dyn Program>, String), HostFault> {
    let Some(saved) = &history.saved else {
        return Ok((world.start(wanted).await?, wanted.to_owned()));
    };
    let state = match &saved.state {
        State::Initial {} => None,
        state => Some(world.load(state).await?),
    };
    let begin = async |name: &str| {
        let mut program = world.start(name).await?;
        if let Some(state) = state.clone() {
            program = world.work(move || program.restore(&state).map(|()| program)).await?;
        }
        Ok::<_, HostFault>((program, name.to_owned()))
    };
    match begin(&saved.program).await {
        Err(_) if saved.program != wanted => begin(wanted).await,
        started => started,
    }
}
