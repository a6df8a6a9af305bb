//! Reads all segments of all replicas of this node. The module `repair` fixes the damage that it finds.
//!
//! A pass runs once a week at a low pace, or at full speed when an operator asks. Its position is on disk, so a
//! node that restarts often still ends it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use net_log::{LogError, Soundness};
use net_metrics::Families;
use net_node::wall_clock;
use net_reconcile::Task;
use net_types::lock;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::{Held, LogId, Store, apart, read_or_report, write_whole};
use crate::limits::{SCRUB_BYTES_PER_SECOND, SCRUB_INTERVAL};
use crate::protocol::LogsResult;
use crate::usage::{DamagedLog, Usage};

/// A small segment counts as so many bytes for the pace, since it costs a seek.
const LEAST_BYTES: u64 = 64 << 10;
/// Time between two looks whether a pass is due, and until the next attempt after an error.
const LOOK: Duration = Duration::from_secs(60);
/// Time between two writes of the position.
const SAVE_TIME: Duration = Duration::from_secs(10);
/// Time that a pass waits for repairs before it ends, and between two looks at them.
const REPAIR_TIME: (Duration, Duration) = (Duration::from_secs(30), Duration::from_millis(100));

/// The pass that runs on a node, or else its last pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubStatus {
    /// Whether a pass runs.
    pub is_running: bool,
    /// When the last whole pass ended, Unix milliseconds.
    pub ended_ms: Option<u64>,
    /// Replicas that the pass has read.
    pub logs: u64,
    /// Bytes that it has read.
    pub bytes: u64,
    /// Replicas that it has found damaged.
    pub damaged: u64,
    /// How many of these are repaired.
    pub repaired: u64,
}

/// What the disk has of the scrub.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct State {
    status: ScrubStatus,
    /// The last log that the pass has read.
    after: Option<LogId>,
    /// The log that it reads, its next segment, and the worst that it has found there.
    #[serde(skip)]
    within: Option<(LogId, u64, Soundness)>,
    /// The damaged logs that are not repaired yet.
    waiting: BTreeSet<LogId>,
    /// Whether an operator has asked for the pass.
    is_urgent: bool,
    /// When the time until the next pass began, Unix milliseconds.
    since_ms: u64,
    /// The number of the pass. A new pass replaces a running pass.
    #[serde(skip)]
    pass: u64,
}

impl State {
    fn begin(&mut self, is_urgent: bool) {
        let ended_ms = self.status.ended_ms;
        let status = ScrubStatus { is_running: true, ended_ms, ..ScrubStatus::default() };
        let (since_ms, pass) = (self.since_ms, self.pass + 1);
        *self = Self { status, is_urgent, since_ms, pass, ..Self::default() };
    }

    /// Whether a pass is due. A time far in the future came from a wrong clock.
    fn is_due(&self) -> bool {
        u128::from(wall_clock().0.abs_diff(self.since_ms)) >= SCRUB_INTERVAL.as_millis()
    }
}

/// The scrub of a store, as others see and start it.
pub(crate) struct Control {
    file: PathBuf,
    state: Mutex<State>,
    asked: Notify,
}

impl Control {
    /// Continues where an earlier process has stopped.
    pub(super) fn open(folder: &Path) -> Self {
        let file = folder.join("log-scrub");
        let state = read_or_report(&file, "The next scrub of the logs begins in a week");
        let state = state.unwrap_or_else(|| State { since_ms: wall_clock().0, ..State::default() });
        Self { file, state: state.into(), asked: Notify::new() }
    }

    /// Begins a pass at full speed, in place of any other.
    pub(crate) fn start(&self) {
        lock(&self.state).begin(true);
        self.asked.notify_one();
    }
}

impl Held {
    pub(super) fn is_damaged(&self) -> bool {
        match self {
            Self::Running(handle) => handle.damage().is_some(),
            Self::Damaged(..) => true,
            Self::Moved(..) => false,
        }
    }
}

impl Store {
    /// The scrub, with the repairs that have ended since the last look.
    fn scrub_status(&self) -> ScrubStatus {
        let mut state = lock(&self.scrub.state);
        let before = state.waiting.len();
        state.waiting.retain(|id| self.get(id).is_some_and(|held| held.is_damaged()));
        state.status.repaired += (before - state.waiting.len()) as u64;
        state.status
    }

    /// What this node stores. Asks the disk for its free space.
    pub(crate) fn usage(&self, zone: Option<String>) -> LogsResult<Usage> {
        let (scrub, held) = (self.scrub_status(), self.all());
        let damaged = held.iter().filter(|held| held.is_damaged()).map(|held| {
            let log = held.manifest();
            DamagedLog { name: log.name.clone(), id: log.id.clone(), replicas: log.members.len() }
        });
        let running = held.iter().filter_map(|held| held.running().ok());
        Ok(Usage {
            zone,
            logs: held.len() as u64,
            bytes: running.map(|handle| handle.log.disk_bytes()).sum(),
            free_bytes: self.free_bytes()?,
            damaged: damaged.collect(),
            scrub,
        })
    }

    pub(super) fn measure_scrub(&self, out: &mut Families) {
        let damaged = self.all().iter().filter(|held| held.is_damaged()).count();
        out.gauge(
            "net_logs_damaged",
            "Logs whose replica on this node is damaged.",
            damaged as f64,
        );
        let scrub = self.scrub_status();
        out.gauge("net_log_scrub_running", "1 while a scrub runs.", f64::from(scrub.is_running));
        let help = "Replicas that the running or the last scrub has repaired.";
        out.gauge("net_log_scrub_repaired", help, scrub.repaired as f64);
        let ended = scrub.ended_ms.unwrap_or(0) as f64 / 1e3;
        let help = "When the last whole scrub ended, or 0.";
        out.gauge("net_log_scrub_timestamp_seconds", help, ended);
    }

    /// Reads the next segment. Returns its bytes, or `None` if the pass has read everything.
    async fn scrub_next(&self, state: &mut State) -> LogsResult<Option<u64>> {
        let is_next = |id: &LogId| state.after.is_none_or(|after| *id > after);
        let next = {
            let table = lock(&self.table);
            let mut logs =
                table.logs.iter().filter(|(_, held)| !matches!(***held, Held::Moved(..)));
            logs.find(|(id, _)| is_next(id)).map(|(id, held)| (*id, held.clone()))
        };
        let Some((id, held)) = next else { return Ok(None) };
        let within = state.within.take().filter(|(log, ..)| *log == id);
        let (_, segment, worst) = within.unwrap_or((id, 0, Soundness::Sound));
        if let Held::Running(handle) = &*held {
            let log = handle.log.clone();
            if let Some(read) = apart(move || Ok(log.scrub(segment).map_err(LogError::Io)?)).await?
            {
                state.within = Some((id, read.next, worst.max(read.soundness)));
                state.status.bytes += read.bytes;
                return Ok(Some(read.bytes));
            }
        }
        if worst > Soundness::Sound || held.is_damaged() {
            let log = &held.manifest().name;
            tracing::warn!(target: "net::logs", %log, "the scrub has found a damaged replica");
            state.status.damaged += 1;
            state.waiting.insert(id);
        }
        if worst == Soundness::Flipped {
            self.fix_flipped(&held).await;
        }
        state.status.logs += 1;
        state.after = Some(id);
        Ok(Some(0))
    }

    /// Opens a replica again, which restores flipped bits. That needs no other replica.
    async fn fix_flipped(&self, held: &Arc<Held>) {
        let _turn = self.changing.lock().await;
        if let Held::Running(handle) = &**held
            && self.is_current(held)
            && held.is_damaged()
        {
            handle.stop_for_repair().await;
            self.start((*held.manifest()).clone(), held.place().to_owned(), false).await;
        }
    }

    /// Whether a damaged replica may be repaired soon.
    fn awaits_repair(&self) -> bool {
        self.scrub_status();
        let is_shared = |id| self.get(id).is_some_and(|held| held.manifest().members.len() > 1);
        let waiting = lock(&self.scrub.state).waiting.clone();
        waiting.iter().any(is_shared)
    }
}

/// The task that scrubs.
pub(crate) struct Scrub {
    store: Weak<Store>,
    control: Arc<Control>,
    started: Instant,
    saved: Option<Instant>,
    /// The pass that has read everything, and since when it waits for repairs.
    ending: Option<(u64, Instant)>,
}

impl Task for Scrub {
    async fn reconcile(&mut self) -> Duration {
        // The store is not held during a pause, since it keeps the data folder locked.
        let Some(store) = self.store.upgrade() else { return Duration::MAX };
        let pause = self.step(&store).await.unwrap_or_else(|error| {
            tracing::warn!(target: "net::logs", %error, "the scrub cannot read a log; retrying");
            LOOK
        });
        drop(store);
        if !pause.is_zero() {
            let _ = timeout(pause, self.control.asked.notified()).await;
        }
        Duration::ZERO
    }
}

impl Scrub {
    pub(crate) fn new(store: &Arc<Store>) -> Self {
        let control = store.scrub.clone();
        Self {
            store: Arc::downgrade(store),
            control,
            started: Instant::now(),
            saved: None,
            ending: None,
        }
    }

    /// Does the next step of a pass, if one is due. Returns the pause after it.
    async fn step(&mut self, store: &Store) -> LogsResult<Duration> {
        let mut state = {
            let mut state = lock(&self.control.state);
            if !state.status.is_running && state.is_due() {
                state.begin(false);
            }
            state.clone()
        };
        if !state.status.is_running {
            // The time until the first pass must not begin again with each start.
            if self.saved.is_none() && self.started.elapsed() >= LOOK {
                self.save().await;
            }
            return Ok(LOOK);
        }
        let Some(bytes) = store.scrub_next(&mut state).await? else {
            return Ok(self.end(store, state.pass).await);
        };
        let ms = bytes.max(LEAST_BYTES) * 1_000 / SCRUB_BYTES_PER_SECOND;
        let pause = if state.is_urgent { Duration::ZERO } else { Duration::from_millis(ms) };
        {
            let mut shown = lock(&self.control.state);
            if shown.pass == state.pass {
                *shown = state;
            }
        }
        if self.saved.is_none_or(|at| at.elapsed() > SAVE_TIME) {
            self.save().await;
        }
        Ok(pause)
    }

    /// Ends a pass that has read everything, once its repairs have had their time.
    async fn end(&mut self, store: &Store, pass: u64) -> Duration {
        self.ending.take_if(|(ending, _)| *ending != pass);
        let (_, since) = *self.ending.get_or_insert_with(|| (pass, Instant::now()));
        if since.elapsed() < REPAIR_TIME.0 && store.awaits_repair() {
            return REPAIR_TIME.1;
        }
        {
            let mut state = lock(&self.control.state);
            if state.pass == pass {
                state.since_ms = wall_clock().0;
                (state.status.is_running, state.status.ended_ms) = (false, Some(state.since_ms));
            }
        }
        self.save().await;
        Duration::ZERO
    }

    /// Stores the state. A scrub works on a full disk too, and then begins again after a restart.
    async fn save(&mut self) {
        let control = self.control.clone();
        let write = move || {
            let state = serde_json::to_vec(&*lock(&control.state)).map_err(std::io::Error::from);
            Ok(state.and_then(|state| write_whole(&control.file, &state)).is_ok())
        };
        if apart(write).await == Ok(true) {
            self.saved = Some(Instant::now());
        }
    }
}
