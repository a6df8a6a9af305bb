//! Scrubs all segments of all replicas on this node. The module `repair` fixes the damage that the scrub finds.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use net_log::{LogError, Soundness};
use net_metrics::Families;
use net_node::wall_clock;
use net_scrub::{Control, Pass, Scrub, ScrubStatus, Source, State};
use net_types::lock;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{LocalLog, LogId, Store, read_or_report, run_blocking, write_whole};
use crate::LogsError;
use crate::protocol::LogsResult;
use crate::usage::{DamagedLog, Usage};

const FILE: &str = "log-scrub";
/// Time that a pass waits for repairs before it ends, and between two checks of them.
const REPAIR_TIME: (Duration, Duration) = (Duration::from_secs(30), Duration::from_millis(100));

/// Where a pass continues.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The last log that the pass has read.
    after: Option<LogId>,
    /// The log that it reads, its next segment, and the worst that it has found there.
    #[serde(skip)]
    within: Option<(LogId, u64, Soundness)>,
    /// The same while that log is sound. A restart continues there.
    sound_until: Option<(LogId, u64)>,
    /// The damaged logs that are not repaired yet.
    waiting: BTreeSet<LogId>,
    /// When it had read everything.
    #[serde(skip)]
    read_all: Option<Instant>,
}

/// Continues where an earlier process has stopped.
pub(super) fn control(folder: &Path) -> Arc<Control<Position>> {
    let state = read_or_report(&folder.join(FILE), "The next scrub of the logs begins in a week");
    Arc::new(Control::new(state.unwrap_or_else(|| State::new(wall_clock().0))))
}

impl LocalLog {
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
        self.scrub.with(|state| {
            self.count_repairs(state);
            state.status
        })
    }

    fn count_repairs(&self, State { status, position, .. }: &mut State<Position>) {
        let before = position.waiting.len();
        position.waiting.retain(|id| self.get(id).is_some_and(|held| held.is_damaged()));
        status.repaired += (before - position.waiting.len()) as u64;
    }

    /// What this node stores. Asks the disk for its free space.
    pub(crate) fn usage(&self, zone: Option<String>) -> LogsResult<Usage> {
        let scrub = self.scrub_status();
        let held = self.all();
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
        self.scrub_status().measure("net_log", out);
    }

    /// Reads the next segment. Returns its bytes, or `None` if the pass has read everything.
    async fn scrub_next(&self, state: &mut State<Position>) -> LogsResult<Option<u64>> {
        let State { status, position, .. } = state;
        let is_next = |id: &LogId| position.after.is_none_or(|after| *id > after);
        let next = {
            let table = lock(&self.table);
            let mut logs =
                table.logs.iter().filter(|(_, held)| !matches!(***held, LocalLog::Moved(..)));
            logs.find(|(id, _)| is_next(id)).map(|(id, held)| (*id, held.clone()))
        };
        let Some((id, held)) = next else { return Ok(None) };
        let saved = position.sound_until.map(|(log, segment)| (log, segment, Soundness::Sound));
        let within = position.within.take().or(saved).filter(|(log, ..)| *log == id);
        let (_, segment, worst) = within.unwrap_or((id, 0, Soundness::Sound));
        if let LocalLog::Running(handle) = &*held {
            let log = handle.log.clone();
            if let Some(read) =
                run_blocking(move || Ok(log.scrub(segment).map_err(LogError::Io)?)).await?
            {
                position.within = Some((id, read.next, worst.max(read.soundness)));
                if worst.max(read.soundness) == Soundness::Sound {
                    position.sound_until = Some((id, read.next));
                }
                return Ok(Some(read.bytes));
            }
        }
        if worst > Soundness::Sound || held.is_damaged() {
            let log = &held.manifest().name;
            tracing::warn!(target: "net::logs", %log, "the scrub has found a damaged replica");
            status.damaged += 1;
            position.waiting.insert(id);
        }
        if worst == Soundness::Flipped {
            self.fix_flipped(&held).await;
        }
        status.items += 1;
        position.after = Some(id);
        Ok(Some(0))
    }

    /// Opens a replica again, which restores flipped bits. That needs no other replica.
    async fn fix_flipped(&self, held: &Arc<LocalLog>) {
        let _guard = self.changing.lock().await;
        if let LocalLog::Running(handle) = &**held
            && self.is_current(held)
            && held.is_damaged()
        {
            handle.stop_for_repair().await;
            self.start((*held.manifest()).clone(), held.dir().to_owned(), false).await;
        }
    }

    /// Whether a pass that has read everything still waits for a repair.
    fn awaits_repair(&self, state: &mut State<Position>) -> bool {
        self.count_repairs(state);
        let is_shared = |id| self.get(id).is_some_and(|held| held.manifest().members.len() > 1);
        let since = state.position.read_all.get_or_insert_with(Instant::now);
        since.elapsed() < REPAIR_TIME.0 && state.position.waiting.iter().any(is_shared)
    }
}

/// The replicas of this node, for the scrub. It holds no store during a pause, since that keeps the data
/// folder locked.
pub(crate) struct Replicas {
    store: Weak<Store>,
    file: PathBuf,
}

pub(crate) fn task(store: &Arc<Store>, folder: &Path) -> Scrub<Replicas> {
    let replicas = Replicas { store: Arc::downgrade(store), file: folder.join(FILE) };
    Scrub::new(replicas, store.scrub.clone(), wall_clock)
}

impl Source for Replicas {
    type Position = Position;
    type Error = LogsError;

    async fn step(&self, pass: &mut Pass<Position>) -> LogsResult<bool> {
        let store = self.store.upgrade().ok_or(LogsError::Stopping)?;
        let read = store.scrub_next(&mut pass.state).await?;
        if read.is_none() && !store.awaits_repair(&mut pass.state) {
            return Ok(false);
        }
        drop(store);
        match read {
            Some(bytes) => _ = pass.read(self, bytes).await,
            None => sleep(REPAIR_TIME.1).await,
        }
        Ok(true)
    }

    async fn save(&self, state: State<Position>) -> bool {
        let file = self.file.clone();
        let write = move || {
            let state = serde_json::to_vec(&state).map_err(std::io::Error::from);
            Ok(state.and_then(|state| write_whole(&file, &state)).is_ok())
        };
        run_blocking(write).await == Ok(true)
    }
}
