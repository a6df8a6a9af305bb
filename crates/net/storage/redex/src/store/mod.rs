//! The table of all log replicas on this node. It is keyed by log id, because two logs can have the same name.
//!
//! Invariants:
//! - A replica is listed once its manifest is durable.
//! - A damaged or unknown folder is quarantined or reported, and never deleted.

mod changes;
mod dedup;
mod disk;
mod diverged;
mod driver;
mod files;
mod greet;
mod handle;
mod heartbeats;
mod leading;
mod local_log;
mod peers;
mod quota;
mod reader;
mod repair;
mod runs;
pub(crate) mod scrub;
mod task;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::iter;
use net_disk::{Disk, FolderLock, FsDisk, private_folder};
use net_log::WriterPool;
use net_metrics::Families;
use net_node::{MeshNode, NodeId};
use net_replica::Message;
use net_types::lock;
use net_wire::schema::Wire;
use tokio::sync::{Semaphore, mpsc, watch};

use crate::limits::{MAX_BACKGROUND_WAKEUPS, MAX_LOGS};
use crate::names::Names;
use crate::{LogsError, Manifest, Settings, StorageOptions};
use files::Files;
pub use files::has_older_logs;
pub(crate) use files::{read_or_report, write_whole};
use greet::Greeted;
pub(crate) use handle::ReplicaHandle;
use handle::{OpenError, Shared};
pub use leading::LedLog;
pub(crate) use local_log::LocalLog;
use peers::Peers;
pub(crate) use reader::{Reader, run_blocking};
use repair::Broken;
use runs::Runs;

/// Threads that write all logs; a sync keeps one busy.
const WRITERS: usize = 4;
/// Time between two checks of the free space on the disk.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Bytes of a log's id in frames.
const ID_BYTES: usize = 16;

/// Tells a log from all others.
pub(crate) type LogId = [u8; ID_BYTES];

#[derive(Default)]
struct Table {
    logs: BTreeMap<LogId, Arc<LocalLog>>,
    removed: BTreeSet<LogId>,
}

/// The replicas of this node.
pub(crate) struct Store {
    own: NodeId,
    files: Files,
    folder: FsDisk,
    shared: Shared,
    table: Mutex<Table>,
    /// One log is created or removed at a time.
    changing: tokio::sync::Mutex<()>,
    /// The folder, until the store is stopped.
    claim: Mutex<Option<Claim>>,
    greeted: Mutex<Greeted>,
    pub(crate) scrub: Arc<net_scrub::Control<scrub::Position>>,
}

impl Drop for Store {
    fn drop(&mut self) {
        self.shared.peers.starts.close();
    }
}

/// Keeps other processes from the data folder, unless the program does so itself.
struct Claim(#[expect(dead_code, reason = "it is held until it is dropped")] Option<FolderLock>);

/// The bytes of a log's id.
pub(crate) fn id_bytes(text: &str) -> Option<LogId> {
    data_encoding::HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()
}

/// The key in the table for a log whose manifest cannot be read.
fn unreadable_id(name: &str) -> LogId {
    let hash = blake3::hash(name.as_bytes());
    std::array::from_fn(|at| hash.as_bytes()[at])
}

impl Store {
    /// This node.
    pub(crate) fn own(&self) -> NodeId {
        self.own
    }

    /// Opens all logs of a folder.
    pub(crate) async fn open(
        node: &MeshNode,
        folder: &Path,
        options: &StorageOptions,
        names: &Arc<Mutex<Names>>,
    ) -> Result<Arc<Self>, LogsError> {
        let fail = |error: &dyn std::fmt::Display| {
            LogsError::Storage(format!("cannot use the data folder {}: {error}", folder.display()))
        };
        if has_older_logs(folder) {
            return Err(fail(
                &"an older version wrote its logs, and this version cannot read them. Keep the folder, and copy what \
                  you need with the older program. Start this version with another data folder",
            ));
        }
        private_folder(folder).map_err(|error| fail(&error))?;
        let folder_lock = if options.has_lock {
            None
        } else {
            Some(FolderLock::acquire(folder).map_err(|error| fail(&error))?)
        };
        let files = Files::open(folder.to_owned()).map_err(|error| fail(&error))?;
        let (broken, broken_logs) = mpsc::unbounded_channel();
        let shared = Shared {
            pool: WriterPool::start(WRITERS).map_err(|error| fail(&error))?,
            peers: Arc::new(Peers::new(node.clone(), Runs::open(folder))),
            is_full: Arc::default(),
            disk_quotas: options.disk_quotas.clone(),
            names: names.clone(),
            entry_check: options.entry_check.clone(),
            leading: watch::Sender::new(0),
            broken,
            wakeups: Arc::new(Semaphore::new(MAX_BACKGROUND_WAKEUPS)),
            syncs: Arc::default(),
            started: tokio::time::Instant::now(),
        };
        let store = Arc::new(Self {
            own: node.node_id(),
            folder: FsDisk::open(folder).map_err(|error| fail(&error))?,
            shared,
            table: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            claim: Mutex::new(Some(Claim(folder_lock))),
            greeted: Mutex::default(),
            scrub: scrub::control(folder),
            files,
        });
        store.update_disk_state();
        store.open_all().await.map_err(|error| fail(&error))?;
        store.shared.peers.begin(Arc::downgrade(&store));
        net_task::spawn(greet::keep_greeting(node.clone(), Arc::downgrade(&store)));
        net_task::spawn(heartbeats::run(Arc::downgrade(&store)));
        net_task::spawn(maintain(Arc::downgrade(&store), broken_logs));
        Ok(store)
    }

    /// Opens the logs that are there, several at a time.
    async fn open_all(&self) -> io::Result<()> {
        let removed = self.files.removed()?;
        let mut found = Vec::new();
        for dir in self.files.list()? {
            match self.files.read_manifest(&dir) {
                // The node failed while it removed the log.
                Ok(manifest) if id_bytes(&manifest.id).is_some_and(|id| removed.contains(&id)) => {
                    self.files.remove(&dir)?;
                }
                Ok(manifest) => found.push((manifest, dir)),
                Err(error) => self.list_unreadable(&dir, &error),
            }
        }
        lock(&self.table).removed = removed;
        let start = |(manifest, dir)| self.start(manifest, dir, false);
        let () = iter(found).map(start).buffer_unordered(WRITERS).collect().await;
        Ok(())
    }

    /// Lists a log whose manifest cannot be read, so that it is not taken for one that does not exist.
    fn list_unreadable(&self, dir: &Path, error: &io::Error) {
        let name = Files::log_name(dir);
        let fault = format!(
            "the file {} is damaged: {error}. If the log has other replicas, the node gets it from them. If not, \
             restore the file from a backup, and restart the node",
            dir.join("log.json").display()
        );
        tracing::error!(target: "net::logs", log = %name, %fault, "cannot read a log; its files stay as they are");
        let id = unreadable_id(&name);
        let members = vec![self.own.0];
        let settings = Settings::replicas(1);
        let manifest = Arc::new(Manifest { name, members, settings, ..Manifest::default() });
        let held = LocalLog::Damaged(manifest, dir.to_owned(), fault);
        lock(&self.table).logs.insert(id, Arc::new(held));
        // A log that is alone leads before it is in the table.
        self.note_leading();
    }

    /// Notes that [`Store::leading`] may have another answer.
    pub(crate) fn note_leading(&self) {
        self.shared.leading.send_modify(|changes| *changes += 1);
    }

    /// The names of the logs that this node leads, once that may be other than after so many changes; and the
    /// number of changes now. Logs that have lost their names in a merge are left out.
    pub(crate) async fn leading(&self, known: Option<u64>) -> (u64, Vec<String>) {
        let mut changes = self.shared.leading.subscribe();
        // The sender lives as long as this store.
        let _ = changes.wait_for(|changes| Some(*changes) != known).await;
        let changes = *changes.borrow_and_update();
        let led = |held: &Arc<LocalLog>| match &**held {
            LocalLog::Running(handle) if handle.leads() => {
                let log = handle.manifest();
                (!lock(&self.shared.names).is_displaced(&log)).then(|| log.name.clone())
            }
            LocalLog::Running(_) | LocalLog::Damaged(..) | LocalLog::Moved(..) => None,
        };
        let mut names: Vec<String> = self.unsorted().iter().filter_map(led).collect();
        names.sort_unstable();
        (changes, names)
    }

    /// Bytes that logs can take before the disk is almost full.
    pub(crate) fn free_bytes(&self) -> Result<u64, LogsError> {
        let usage = self.folder.usage().map_err(|error| LogsError::Storage(error.to_string()))?;
        Ok(usage.available_bytes.saturating_sub(usage.low_bytes()))
    }

    /// Notes whether the disk has free space for events, beside what is needed to free some.
    fn update_disk_state(&self) {
        // A disk that does not say is taken to have free space; writes will tell.
        let is_full = self.folder.usage().is_ok_and(|usage| usage.check_disk_space(0).is_err());
        if is_full != self.shared.is_full.swap(is_full, Ordering::Relaxed) {
            self.shared.peers.heartbeats.wake_replicas();
            let folder = self.folder.path().display();
            if is_full {
                tracing::error!(target: "net::logs", %folder, "the disk is almost full; logs take no events");
            } else {
                tracing::info!(target: "net::logs", %folder, "the disk has free space again");
            }
        }
    }

    /// Starts the replica in a folder.
    async fn start(&self, manifest: Manifest, dir: PathBuf, is_new: bool) {
        let Some(id) = id_bytes(&manifest.id) else { return };
        // Once the store is stopped, another one may use the folder.
        if lock(&self.claim).is_none() {
            return;
        }
        let held = if manifest.members().any(|member| member == self.own) {
            match self.open_log(&manifest, &dir, is_new).await {
                Ok(handle) => LocalLog::Running(handle),
                Err(error) => {
                    tracing::error!(target: "net::logs", log = %manifest.name, %error, "cannot open a log");
                    LocalLog::Damaged(Arc::new(manifest), dir, error.to_string())
                }
            }
        } else {
            LocalLog::Moved(Arc::new(manifest), dir)
        };
        lock(&self.table).logs.insert(id, Arc::new(held));
    }

    async fn open_log(
        &self,
        manifest: &Manifest,
        dir: &Path,
        is_new: bool,
    ) -> Result<ReplicaHandle, LogsError> {
        let mut opened = self.open_keeper(manifest, dir, is_new).await;
        if matches!(opened, Err(OpenError::Damaged(_))) {
            if self.fix_alone(manifest, dir).await {
                opened = self.open_keeper(manifest, dir, false).await;
            } else if manifest.members.len() > 1 {
                let id = id_bytes(&manifest.id).unwrap_or_default();
                let _ = self.shared.broken.send(Broken::Damaged(id));
            }
        }
        opened.map_err(|error| match error {
            OpenError::Damaged(fault) if manifest.members.len() > 1 => {
                LogsError::Storage(format!("{fault}, in {}", dir.display()))
            }
            OpenError::Damaged(fault) => LogsError::Storage(format!(
                "{fault}, in {}. Restore that folder from a backup, or delete it to give up its events. Then restart \
                 the node",
                dir.display()
            )),
            OpenError::Failed(error) => error,
        })
    }

    async fn open_keeper(
        &self,
        manifest: &Manifest,
        dir: &Path,
        is_new: bool,
    ) -> Result<ReplicaHandle, OpenError> {
        let manifest = manifest.clone();
        let dir = dir.to_owned();
        ReplicaHandle::open(self.own, self.shared.clone(), manifest, dir, is_new).await
    }

    /// A log by its id.
    pub(crate) fn get(&self, id: &LogId) -> Option<Arc<LocalLog>> {
        lock(&self.table).logs.get(id).cloned()
    }

    /// The oldest log of a name that this node holds.
    pub(crate) fn named(&self, name: &str) -> Option<Arc<LocalLog>> {
        let mut held = self.unsorted();
        held.retain(|held| held.manifest().name == name);
        held.into_iter().min_by_key(|held| {
            let manifest = held.manifest();
            (manifest.created_ms, manifest.id.clone())
        })
    }

    /// A log by its id, if there is one, or else by its name. One whose manifest cannot be read may be it.
    pub(crate) fn look_up(&self, name: &str, id: &str) -> Option<Arc<LocalLog>> {
        let Some(known) = id_bytes(id) else { return self.named(name) };
        self.get(&known).or_else(|| self.get(&unreadable_id(name)))
    }

    /// A log that can be used.
    pub(crate) fn find(&self, name: &str, id: &str) -> Result<Arc<LocalLog>, LogsError> {
        let missing = || LogsError::NotFound { name: name.to_owned() };
        let held = self.look_up(name, id).ok_or_else(missing)?;
        held.running()?;
        Ok(held)
    }

    /// All logs that this node keeps.
    pub(crate) fn unsorted(&self) -> Vec<Arc<LocalLog>> {
        let table = lock(&self.table);
        table
            .logs
            .values()
            .filter(|held| !matches!(***held, LocalLog::Moved(..)))
            .cloned()
            .collect()
    }

    /// The same by name.
    pub(crate) fn all(&self) -> Vec<Arc<LocalLog>> {
        let mut held = self.unsorted();
        held.sort_by_cached_key(|held| {
            let manifest = held.manifest();
            (manifest.name.clone(), manifest.id.clone())
        });
        held
    }

    /// What is wrong with the logs, in words.
    pub(crate) fn faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        if self.shared.is_full.load(Ordering::Relaxed) {
            let folder = self.folder.path().display();
            faults.push(format!(
                "the disk of {folder} is almost full; logs take no events. Free space"
            ));
        }
        faults.extend(self.start_faults());
        faults.extend(self.files.diverged().iter().map(|copy| {
            format!(
                "a replica on this node differed from the others, and was replaced. Events that only it had are lost. \
                 Its files are in {}: delete that folder to end this warning",
                copy.display()
            )
        }));
        let fault = |held: Arc<LocalLog>| {
            let name = held.manifest().name.clone();
            held.fault().map(|fault| format!("log {name}: {fault}"))
        };
        faults.extend(self.all().into_iter().filter_map(fault));
        faults
    }

    /// Counts for Prometheus.
    pub(crate) fn measure(&self, out: &mut Families) {
        let mut roles = BTreeMap::<String, f64>::new();
        let mut asleep = 0.0;
        for held in self.unsorted() {
            *roles.entry(held.role()).or_default() += 1.0;
            asleep += f64::from(held.running().is_ok_and(ReplicaHandle::is_asleep));
        }
        out.gauge("net_logs_asleep", "Logs that sleep on this node.", asleep);
        let syncs = self.shared.syncs.load(Ordering::Relaxed);
        out.counter("net_log_syncs_total", "Syncs of the records of logs.", syncs);
        let help = "Messages to other replicas, without the heartbeats of this node.";
        out.counter("net_log_messages_sent_total", help, self.shared.peers.sent());
        out.gauges("net_logs", "Logs that this node stores, by its part in them.", "role", roles);
        let help = "Messages to other replicas that were dropped because too many waited; they are sent again.";
        out.counter("net_log_messages_dropped_total", help, self.shared.peers.dropped());
        self.measure_scrub(out);
    }

    /// A frame of another replica: the log's id and a message, or a single byte that says what became of the
    /// log there. A frame without an id is a heartbeat of that `run` of the node.
    pub(crate) fn deliver(self: &Arc<Self>, from: NodeId, run: u64, frame: &Bytes) {
        self.shared.peers.heartbeats.note(from, run, tokio::time::Instant::now());
        let Some((id, _)) = frame.split_first_chunk::<ID_BYTES>() else { return };
        let (held, is_removed) = {
            let table = lock(&self.table);
            (table.logs.get(id).cloned(), table.removed.contains(id))
        };
        let body = frame.slice(ID_BYTES..);
        let Some(held) = held else {
            if !matches!(body[..], [MISSING | REMOVED]) {
                let what = if is_removed { REMOVED } else { MISSING };
                self.shared.peers.send(from, [&id[..], &[what]].concat().into());
            }
            return;
        };
        match (&*held, &body[..]) {
            (_, [REMOVED]) => {
                // The log was removed while this node was away.
                let store = self.clone();
                let id = held.manifest().id.clone();
                net_task::spawn(async move { store.remove(&id).await });
            }
            (LocalLog::Running(handle), [MISSING]) => handle.is_missing_at(from),
            (LocalLog::Running(handle), _) => {
                if let Ok(message) = Message::from_bytes(body) {
                    handle.deliver(from, message);
                }
            }
            (LocalLog::Moved(manifest, _), _) => {
                let reply = match Message::from_bytes(body) {
                    // It was away while others took over, and asks for votes.
                    Ok(
                        Message::AskVote { .. }
                        | Message::AskVoteIn { .. }
                        | Message::Report { .. },
                    ) => Message::Members { term: 0, members: manifest.replicas() }.to_bytes(),
                    // This node is to have the log again.
                    Ok(_) => Bytes::from_static(&[MISSING]),
                    Err(_) => return,
                };
                self.shared.peers.send(from, [&id[..], &reply].concat().into());
            }
            (LocalLog::Damaged(..), _) => {}
        }
    }

    /// Hands over what this node leads and closes all logs.
    pub(crate) async fn stop(&self) {
        // What is being started is stopped too.
        let _guard = self.changing.lock().await;
        let logs = std::mem::take(&mut lock(&self.table).logs);
        let stop = async |held: Arc<LocalLog>| {
            if let LocalLog::Running(handle) = &*held {
                handle.stop().await;
            }
        };
        let () = iter(logs.into_values()).map(stop).buffer_unordered(MAX_LOGS).collect().await;
        let starts = self.shared.peers.starts.clone();
        let close = move || {
            starts.save();
            starts.close();
            Ok(())
        };
        let _ = run_blocking(close).await;
        lock(&self.claim).take();
    }
}

/// Says that a node has no such log.
const MISSING: u8 = 0;
/// Says that the log was removed.
const REMOVED: u8 = 255;

/// Looks after the disk and after broken logs, as long as the store is there.
async fn maintain(store: Weak<Store>, mut broken: mpsc::UnboundedReceiver<Broken>) {
    loop {
        let next = tokio::time::timeout(SPACE_CHECK_INTERVAL, broken.recv()).await;
        let Some(store) = store.upgrade() else { return };
        match next {
            Ok(None) => return,
            Err(_) => {
                let _ = run_blocking(move || {
                    store.update_disk_state();
                    Ok(())
                })
                .await;
            }
            Ok(Some(Broken::Damaged(log))) => {
                net_task::spawn(repair::repair(Arc::downgrade(&store), log));
            }
            Ok(Some(Broken::Differs(log, why))) => {
                net_task::spawn(diverged::give_up(Arc::downgrade(&store), log, why));
            }
            Ok(Some(Broken::Replaced(log))) => {
                if let Err(error) = store.leave(&log).await {
                    tracing::error!(target: "net::logs", %error, "cannot remove a log that others keep");
                }
            }
        }
    }
}
