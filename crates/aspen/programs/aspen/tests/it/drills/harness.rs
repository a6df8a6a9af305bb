//! Runs all probes in one cluster, and keeps the rounds that the cluster has acknowledged.
//!
//! A write that fails may or may not have happened, so its round is never used again and never checked. An
//! acknowledged round must be there, once. No verdict depends on speed: the harness waits for conditions.

use std::path::PathBuf;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use super::cluster::{Cluster, Shells};
use super::probe::{Call, Probe};
use super::{PAUSE, WAIT_TIMEOUT, retry, within};
use crate::cli::program;
use crate::plugins::module;
use crate::ran::Ran;

/// The exit code for "not found".
const NOT_FOUND: i32 = 3;

/// A write that the cluster has acknowledged.
#[derive(Clone, Default)]
pub(super) struct Round {
    pub(super) number: usize,
    /// What `write` printed, such as an id.
    receipt: String,
}

/// A text that only one round has, and that is valid in names of all kinds.
pub(super) fn sample(round: usize) -> String {
    format!("sample{round:06}")
}

/// A probe with its token and what it has written.
pub(super) struct Writer {
    pub(super) probe: Probe,
    pub(super) token: String,
    folder: PathBuf,
    started: AtomicUsize,
    acknowledged: Mutex<Vec<Round>>,
    last_error: Mutex<String>,
}

/// The file with the token of a probe, the number of its rounds, and the acknowledged ones with their receipts.
const SAVED: &str = "rounds.json";
type Saved = (String, usize, Vec<(usize, String)>);

impl Writer {
    fn new(probe: Probe, folder: &TempDir, cluster: &Cluster) -> Self {
        let folder = folder.path().join("probes").join(&probe.name);
        std::fs::create_dir_all(&folder).unwrap();
        let (token, started, rounds): Saved = match std::fs::read(folder.join(SAVED)) {
            Ok(saved) => serde_json::from_slice(&saved).unwrap(),
            Err(_) if probe.rights.is_empty() => Saved::default(),
            Err(_) => (cluster.token(&probe.name, &probe.rights), 0, Vec::new()),
        };
        let rounds = rounds.into_iter().map(|(number, receipt)| Round { number, receipt });
        let acknowledged = Mutex::new(rounds.collect());
        Self {
            probe,
            token,
            folder,
            started: started.into(),
            acknowledged,
            last_error: Mutex::default(),
        }
    }

    pub(super) fn acknowledged(&self) -> Vec<Round> {
        self.acknowledged.lock().unwrap().clone()
    }

    /// Forgets the rounds after a number of acknowledged ones: they may be lost.
    pub(super) fn keep_rounds(&self, count: usize) {
        self.acknowledged.lock().unwrap().truncate(count);
    }

    pub(super) fn next_round(&self) -> Round {
        Round { number: self.started.fetch_add(1, SeqCst) + 1, receipt: String::new() }
    }

    /// The number of the newest round that has begun.
    fn started(&self) -> usize {
        self.started.load(SeqCst)
    }
}

/// An acknowledged round that its probe did not find.
#[derive(Debug)]
pub(super) struct Loss {
    pub(super) probe: String,
    pub(super) round: usize,
    pub(super) why: String,
}

pub(super) struct Drill {
    pub(super) cluster: Cluster,
    pub(super) writers: Vec<Writer>,
    /// Drills take turns, since each keeps a small machine busy.
    _guard: MutexGuard<'static, ()>,
}

/// Ends the writers, also when the drill fails.
pub(super) struct StopOnDrop<'a>(pub(super) &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

pub(super) fn take_turn() -> MutexGuard<'static, ()> {
    static EXCLUSIVE: Mutex<()> = Mutex::new(());
    EXCLUSIVE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn flags(probes: &[Probe]) -> Vec<String> {
    probes.iter().flat_map(|probe| probe.flags.clone()).collect()
}

impl Drill {
    /// Forms a cluster of three in `folder`, and prepares each probe.
    pub(super) fn start(folder: &TempDir, shells: Shells) -> Self {
        Self::start_on(folder, |flags| Cluster::form(folder.path(), flags, shells))
    }

    /// The same for a cluster that `form` starts with the flags of the probes.
    pub(super) fn start_on(folder: &TempDir, form: impl FnOnce(Vec<String>) -> Cluster) -> Self {
        let guard = take_turn();
        let probes = Probe::chosen();
        let cluster = form(flags(&probes));
        let writers =
            probes.into_iter().map(|probe| Writer::new(probe, folder, &cluster)).collect();
        let drill = Self { cluster, writers, _guard: guard };
        drill.for_each(|writer| drill.prepare(writer, "prepare"));
        drill
    }

    /// Continues a drill after [`Self::save_rounds`]. `start` fills the folder, and starts nodes on it. A probe
    /// that did not exist then is prepared now.
    pub(super) fn resume(
        folder: impl FnOnce() -> TempDir,
        start: impl FnOnce(&TempDir, Vec<String>) -> Cluster,
    ) -> (TempDir, Self) {
        let guard = take_turn();
        let folder = folder();
        let probes = Probe::chosen();
        let cluster = start(&folder, flags(&probes));
        let writers =
            probes.into_iter().map(|probe| Writer::new(probe, &folder, &cluster)).collect();
        let drill = Self { cluster, writers, _guard: guard };
        drill.for_each(|writer| {
            drill.prepare(writer, if writer.started() == 0 { "prepare" } else { "resume" });
        });
        (folder, drill)
    }

    /// Stores the token and the rounds of each probe in its folder.
    pub(super) fn save_rounds(&self) {
        for writer in &self.writers {
            let rounds = writer.acknowledged().into_iter().map(|it| (it.number, it.receipt));
            let saved: Saved = (writer.token.clone(), writer.started(), rounds.collect());
            std::fs::write(writer.folder.join(SAVED), serde_json::to_vec(&saved).unwrap()).unwrap();
        }
    }

    fn prepare(&self, writer: &Writer, function: &str) {
        if let Some(plugin) = &writer.probe.plugin {
            std::fs::copy(module(plugin), writer.folder.join("plugin.wasm")).unwrap();
        }
        if writer.probe.has(function) {
            let root = self.cluster.root_token();
            retry(&format!("{}: {function}", writer.probe.name), || {
                let ran = self.call(writer, function, &root, &Round::default()).finish();
                if ran.code == 0 { Ok(()) } else { Err(failure(&ran)) }
            });
        }
    }

    /// Runs `work` for all probes at the same time.
    pub(super) fn for_each<T: Send>(&self, work: impl Fn(&Writer) -> T + Sync) -> Vec<T> {
        thread::scope(|scope| {
            let threads: Vec<_> = self.writers.iter().map(|w| scope.spawn(|| work(w))).collect();
            threads.into_iter().map(|thread| thread.join().expect("a probe has failed")).collect()
        })
    }

    /// Starts a function of a probe. A round is checked at another node than it was written at.
    pub(super) fn call(&self, writer: &Writer, function: &str, token: &str, round: &Round) -> Call {
        let rotation = round.number + usize::from(function == "check");
        let mut variables =
            retry("a running node", || self.cluster.addresses(rotation).ok_or_else(String::new));
        let path = std::env::var("PATH").unwrap();
        let own = [
            ("PATH", format!("{}:{path}", program().parent().unwrap().display())),
            ("ASPEN_TOKEN", token.to_owned()),
            ("SAMPLE", sample(round.number)),
            ("RECEIPT", round.receipt.clone()),
        ];
        let own = own.into_iter().filter(|(_, value)| !value.is_empty());
        variables.extend(own.map(|(name, value)| (name.to_owned(), value)));
        // A waiting call must end because the node ends it.
        let limit = if function == "follow" { WAIT_TIMEOUT * 10 } else { WAIT_TIMEOUT / 2 };
        let location = (writer.folder.as_path(), self.cluster.shells.clients.as_str());
        writer.probe.call(function, location, variables, limit.as_secs())
    }

    /// Tries a new round once.
    pub(super) fn try_write(&self, writer: &Writer, token: &str) -> Result<usize, String> {
        let round = writer.next_round();
        let number = round.number;
        let ran = self.call(writer, "write", token, &round).finish();
        if ran.code != 0 {
            *writer.last_error.lock().unwrap() = failure(&ran);
            return Err(failure(&ran));
        }
        let receipt = ran.text().trim().to_owned();
        writer.acknowledged.lock().unwrap().push(Round { number, receipt });
        Ok(number)
    }

    /// Tries new rounds until one is acknowledged, and returns its number.
    pub(super) fn write(&self, writer: &Writer) -> usize {
        retry(&format!("{}: write", writer.probe.name), || self.try_write(writer, &writer.token))
    }

    /// Has each probe write one more round.
    pub(super) fn write_all(&self) {
        self.for_each(|writer| self.write(writer));
    }

    /// Runs `fault` while all probes write round after round. Each has an acknowledged round before and after.
    pub(super) fn while_writing(&self, fault: impl FnOnce()) {
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let _stop = StopOnDrop(&stop);
            for writer in &self.writers {
                scope.spawn(|| {
                    while !stop.load(SeqCst) {
                        let _ = self.try_write(writer, &writer.token);
                        // Writers slow down, so that a long drill stays within the limits of systems.
                        thread::sleep(PAUSE.mul_f64(1.0 + writer.started() as f64 / 5.0));
                    }
                });
            }
            self.wait_for_writes();
            fault();
            self.wait_for_writes();
        });
    }

    /// Within [`Self::while_writing`]: waits until each probe has an acknowledged round that began after now.
    pub(super) fn wait_for_writes(&self) {
        let before: Vec<_> = self.writers.iter().map(Writer::started).collect();
        retry("a new round of each probe", || {
            let mut stuck = String::new();
            for (writer, before) in self.writers.iter().zip(&before) {
                if writer.acknowledged().iter().all(|round| round.number <= *before) {
                    let error = writer.last_error.lock().unwrap();
                    stuck += &format!("\n{}: {error}", writer.probe.name);
                }
            }
            if stuck.is_empty() { Ok(()) } else { Err(stuck) }
        });
    }

    /// Looks for a round. An answer counts at once; only "cannot tell" is asked again, for up to `max_wait`.
    fn find(&self, writer: &Writer, round: &Round, max_wait: Duration) -> Result<(), String> {
        within(max_wait, || {
            let ran = self.call(writer, "check", &writer.token, round).finish();
            let lines = ran.text().lines().filter(|line| line.contains(&sample(round.number)));
            match (ran.code, lines.count()) {
                (0, 1) => Ok(Ok(())),
                (0, count) => {
                    Ok(Err(format!("{count} lines have the sample: {:.500}", ran.text())))
                }
                (NOT_FOUND, _) => Ok(Err(failure(&ran))),
                _ => Err(failure(&ran)),
            }
        })?
    }

    /// The first acknowledged round of each probe that is missing, wrong or there twice.
    pub(super) fn losses(&self, max_wait: Duration) -> Vec<Loss> {
        let first_loss = |writer: &Writer| {
            let mut rounds =
                writer.acknowledged().into_iter().filter(|_| writer.probe.has("check"));
            rounds.find_map(|round| {
                let why = self.find(writer, &round, max_wait).err()?;
                Some(Loss { probe: writer.probe.name.clone(), round: round.number, why })
            })
        };
        self.for_each(first_loss).into_iter().flatten().collect()
    }

    /// Fails unless all acknowledged rounds are there and the cluster is healthy.
    pub(super) fn check(&self) {
        self.cluster.assert_no_node_has_ended();
        let text = |loss: Loss| format!("{}, round {}: {}\n", loss.probe, loss.round, loss.why);
        let losses: String = self.losses(WAIT_TIMEOUT).into_iter().map(text).collect();
        assert!(losses.is_empty(), "acknowledged data was not found:\n{losses}");
        self.cluster.admin("cluster health");
        for writer in &self.writers {
            let found = writer.acknowledged().len();
            let started = writer.started();
            let error = writer.last_error.lock().unwrap();
            println!("{}: {found} of {started} rounds acknowledged. {error}", writer.probe.name);
        }
    }
}

pub(super) fn failure(ran: &Ran) -> String {
    format!("exit code {}: {}", ran.code, ran.stderr.trim())
}
