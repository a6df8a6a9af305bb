//! A storage node's view of the name list: follows the list, looks up names, and proposes changes.
//!
//! The list is the replicated log `sys/names`. Every storage node follows it, and so resolves most names
//! locally. Unknown names and all changes need a majority of the list's replicas.
//!
//! Only an operator or a new mesh secret creates a list. Nodes that follow different lists share no logs until
//! the lists are merged; see the modules `list_exchange` and `merge`.
//!
//! A mesh with a consistent store keeps the names there instead ([`NameStore`]).
//!
//! Invariant: a node follows one list, and remembers which.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_node::NodeId;
use net_types::{Guard, UnixMillis, lock};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::compare::Mismatch;
use crate::logs::SEARCH_TIME;
use crate::names::{Change, NAMES, Names};
use crate::protocol::{Follow, Followed, Inspect, LogsResult};
use crate::store::{Store, read_or_report, run_blocking, write_whole};
use crate::{Event, Log, Logs, LogsError, Manifest, NameChanges, NameStore};

/// Time in which a majority of those that keep the list must answer.
const ASK_TIME: Duration = Duration::from_secs(8);
/// Time until the list is read again that could not be.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time in which what was decided is to be known here.
const APPLY_TIME: Duration = Duration::from_secs(10);

/// A list of names, and where it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Home {
    /// The id of its log.
    pub(crate) id: String,
    /// Node ids of that log's replicas.
    pub(crate) members: Vec<u64>,
    /// How new these are: see [`crate::Change`].
    #[serde(default)]
    pub(crate) version: [u64; 3],
    /// The id of a list that a person took for lost, and began this one for. That list may still be in use.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) replaces: String,
}

impl Home {
    /// The list that a log `sys/names` is.
    pub(crate) fn of(manifest: &Manifest) -> Self {
        let Manifest { id, members, list, .. } = manifest.clone();
        let replaces = if list == id { String::new() } else { list };
        Self { id, members, version: manifest.epoch(), replaces }
    }
}

/// This node's view of the list of names.
pub(crate) struct Registry {
    file: PathBuf,
    home: watch::Sender<Option<Home>>,
    names: Arc<Mutex<Names>>,
    /// Sequence number after the last event that is in `names`.
    next: watch::Sender<u64>,
    /// Machines that are gone, in words.
    pub(crate) gone: Mutex<Vec<String>>,
    /// Nodes that follow other lists.
    pub(crate) others: Mutex<BTreeMap<NodeId, Followed>>,
    /// Why the list cannot be used, in words.
    pub(crate) fault: Mutex<Option<String>>,
    /// Where the list and this node's replicas disagree.
    pub(crate) mismatch: Mutex<Mismatch>,
    /// One change of `home` is written at a time.
    settling: tokio::sync::Mutex<()>,
    /// What decides about names in place of a log. `next` is then the version of `names`.
    store: Option<Arc<dyn NameStore>>,
}

impl Registry {
    /// Opens what a data folder knows of the list.
    pub(crate) fn open(
        folder: &Path,
        held: &Store,
        names: Arc<Mutex<Names>>,
        store: Option<Arc<dyn NameStore>>,
    ) -> Self {
        let file = folder.join("names");
        let then = "The node replaces it, and finds its list of logs from its replicas or from other nodes";
        let of_replica = || {
            let manifest = held.named(NAMES)?.manifest();
            (!manifest.id.is_empty()).then(|| Home::of(&manifest))
        };
        let home = match &store {
            // It is asked later; it may not know its id yet.
            Some(_) => None,
            None => read_or_report(&file, then).or_else(of_replica),
        };
        Self {
            file,
            home: watch::Sender::new(home),
            names,
            next: watch::Sender::new(0),
            gone: Mutex::default(),
            others: Mutex::default(),
            fault: Mutex::default(),
            mismatch: Mutex::default(),
            settling: tokio::sync::Mutex::default(),
            store,
        }
    }

    /// The list that the node follows, as it tells other nodes.
    pub(crate) fn followed(&self) -> Option<Followed> {
        let names = self.names();
        let logs = names.all().count();
        let merged = names.merged.iter().cloned().collect();
        Some(Followed { home: self.home()?, logs, merged })
    }

    /// Whether a log belongs to the list that the node follows, or the node follows none yet.
    pub(crate) fn may_hold(&self, log: &Manifest) -> bool {
        let names = self.names();
        self.home().is_none_or(|home| home.id == log.list || home.id == log.id)
            || names.has(&log.id)
            || names.merged.contains(&log.list)
    }

    fn follows(&self, id: &str) -> bool {
        self.home.borrow().as_ref().is_some_and(|home| home.id == id)
    }

    /// Whether a store decides about names, and no log.
    pub(crate) fn has_store(&self) -> bool {
        self.store.is_some()
    }

    pub(crate) fn home(&self) -> Option<Home> {
        self.home.borrow().clone()
    }

    /// The list that the node follows, once it knows one. A node that has just started asks others for it.
    pub(crate) async fn found(&self) -> LogsResult<Home> {
        let mut home = self.home.subscribe();
        let found = timeout(SEARCH_TIME, home.wait_for(Option::is_some)).await;
        let found = found.ok().and_then(Result::ok).and_then(|home| home.clone());
        found.ok_or_else(no_list)
    }

    /// Tells when the names that this node knows have changed.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.next.subscribe()
    }

    pub(crate) fn names(&self) -> Guard<'_, Names> {
        lock(&self.names)
    }

    /// Follows another list from now on, or the same one with newer replicas.
    pub(crate) async fn settle(&self, home: Home) -> LogsResult<()> {
        let _guard = self.settling.lock().await;
        let old = self.home().filter(|old| old.id == home.id);
        if old.as_ref().is_some_and(|old| old.version >= home.version) {
            return Ok(());
        }
        self.write(&home).await?;
        // The reader of the old list applies no event between these steps.
        let mut names = self.names();
        if old.is_none() {
            tracing::info!(target: "net::logs", list = %home.id, "this node follows a list of names");
            *names = Names::default();
            self.next.send_replace(0);
        }
        self.home.send_replace(Some(home));
        Ok(())
    }

    /// Writes the file that names the list.
    pub(crate) async fn write(&self, home: &Home) -> LogsResult<()> {
        let file = self.file.clone();
        let bytes = encode(home)?;
        run_blocking(move || {
            let fail = |e| LogsError::Storage(format!("cannot write {}: {e}", file.display()));
            write_whole(&file, &bytes).map_err(fail)
        })
        .await
    }

    /// Reads the list as it grows, until the node follows another one. The names stay while no replica can be
    /// reached.
    async fn follow(&self, logs: &Logs, id: &str) -> LogsResult<()> {
        let mut home = self.home.subscribe();
        let next = *self.next.borrow();
        let mut events = Log::new(logs.clone(), NAMES.to_owned(), id.to_owned()).follow(next);
        loop {
            let batch = tokio::select! {
                batch = events.next_batch() => batch,
                _ = home.wait_for(|home| home.as_ref().is_some_and(|home| home.id != id)) => None,
            };
            let mut names = self.names();
            let batch = match batch.filter(|_| self.follows(id)) {
                None => return Ok(()),
                Some(Err(LogsError::Lost { .. })) => {
                    *names = Names::default();
                    self.next.send_replace(0);
                    return Ok(());
                }
                Some(batch) => batch?,
            };
            let Some(next) = batch.back().map(|event| event.seq + 1) else { continue };
            for Event { data, seq, time, .. } in batch {
                match serde_json::from_slice(&data) {
                    Ok(change) => names.apply(change, time),
                    Err(error) => {
                        tracing::warn!(target: "net::logs", seq, %error, "an unknown event in the list of names");
                    }
                }
            }
            self.next.send_replace(next);
        }
    }

    /// Takes what a store has decided, unless it is known here already.
    fn take(&self, NameChanges { version, changes }: NameChanges) {
        let mut names = self.names();
        let known = *self.next.borrow();
        changes
            .into_iter()
            .filter(|(made, _)| *made > known)
            // A store does not say when it removed logs, so any log may have been removed.
            .for_each(|(_, change)| names.apply(change, UnixMillis(u64::MAX)));
        self.next.send_replace(known.max(version));
    }

    /// Takes everything that a store has decided until now.
    async fn refresh(&self, store: &dyn NameStore) -> LogsResult<()> {
        let known = *self.next.borrow();
        self.take(store.changes(known, false).await?);
        Ok(())
    }

    async fn follow_store(&self, store: &dyn NameStore) {
        let id = loop {
            match store.id().await {
                Ok(id) => break id,
                Err(error) => {
                    tracing::debug!(target: "net::logs", %error, "the list of names is not known yet");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        };
        self.home.send_replace(Some(Home { id, ..Home::default() }));
        loop {
            let known = *self.next.borrow();
            match store.changes(known, true).await {
                Ok(changes) => self.take(changes),
                Err(error) => {
                    tracing::debug!(target: "net::logs", %error, "cannot follow the names of logs");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Has a store decide, and takes its answer.
    async fn decide_in(&self, store: &dyn NameStore, change: &Change) -> LogsResult<()> {
        match change {
            Change::Created(log) => store.add(log.clone()).await?,
            Change::Removed { id } => {
                let name = self.names().by_id(id).map(|log| log.name.clone());
                if let Some(name) = name {
                    store.remove(name, id.clone()).await?;
                }
            }
            Change::Moved(log) => store.update(log.clone()).await?,
            // A store needs no shorter list, and is never merged.
            Change::All(_) | Change::Closed { .. } | Change::Merged { .. } => {}
        }
        self.refresh(store).await
    }

    /// Follows the node's list for as long as the node stores logs.
    pub(crate) async fn run(self: Arc<Self>, logs: Logs) {
        if let Some(store) = &self.store {
            return self.follow_store(&**store).await;
        }
        let mut home = self.home.subscribe();
        loop {
            let Ok(id) = home
                .wait_for(Option::is_some)
                .await
                .map(|home| home.as_ref().map(|home| home.id.clone()).unwrap_or_default())
            else {
                return;
            };
            if let Err(error) = self.follow(&logs, &id).await {
                tracing::debug!(target: "net::logs", %error, "cannot follow the list of names");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Explains why the node follows no list.
    pub(crate) async fn no_list(&self, what: &str) -> LogsError {
        let error = match &self.store {
            Some(store) => store.id().await.err(),
            None => None,
        };
        error.map_or_else(no_list, |e| LogsError::Unreachable(format!("cannot {what}: {e}")))
    }

    /// The sequence number after the events that this node has read.
    pub(crate) fn next(&self) -> u64 {
        *self.next.borrow()
    }

    /// Waits until this node has read a list up to an event.
    async fn reach(&self, list: &str, next: u64) -> LogsResult<()> {
        let mut reached = self.next.subscribe();
        let is_over = |reached: &u64| *reached >= next || !self.follows(list);
        let is_reached = timeout(APPLY_TIME, reached.wait_for(is_over)).await.is_ok();
        match (is_reached, self.follows(list)) {
            (true, true) => Ok(()),
            (_, false) => Err(merging()),
            (false, true) => {
                Err(LogsError::Unreachable("this node cannot read the list of logs yet".to_owned()))
            }
        }
    }
}

impl Logs {
    /// Nodes where a search for a log begins.
    pub(crate) fn hints(&self, id: &str) -> Vec<NodeId> {
        let Some(registry) = &self.registry else { return Vec::new() };
        let home = registry.home().filter(|home| home.id == id);
        let members = home.map(|home| home.members).or_else(|| {
            let names = registry.names();
            names.by_id(id).map(|log| log.members.clone())
        });
        members.into_iter().flatten().map(NodeId).collect()
    }

    /// The list as a log. Those who wait for a name are to hear soon that it cannot be asked.
    pub(crate) fn list_log(&self, home: &Home) -> Log {
        let logs = self.clone().with_timeout(self.max_wait.min(ASK_TIME));
        Log::new(logs, NAMES.to_owned(), home.id.clone())
    }

    /// Explains why the list cannot be asked.
    fn undecided(what: &str, home: &Home, error: &LogsError) -> LogsError {
        let (have, all) = match error {
            LogsError::UnderReplicated { have, all, .. } => (*have, *all),
            LogsError::Denied(_) => return error.clone(),
            _ => (0, home.members.len()),
        };
        tracing::debug!(target: "net::logs", %error, "the list of names does not answer");
        LogsError::Unreachable(format!(
            "cannot {what}: {have} of the {all} nodes that keep names can be reached. Try again when another one is back"
        ))
    }

    /// Reads all that a majority has decided until now.
    pub(crate) async fn catch_up(&self, registry: &Registry, what: &str) -> LogsResult<()> {
        if let Some(store) = &registry.store {
            let done = registry.refresh(&**store).await;
            return done.map_err(|error| LogsError::Unreachable(format!("cannot {what}: {error}")));
        }
        let home = registry.found().await?;
        let list = self.list_log(&home);
        let end = list.end().await.map_err(|error| Self::undecided(what, &home, &error))?;
        registry.reach(&home.id, end).await
    }

    /// The id of the log that has a name, as a majority decided.
    pub(crate) async fn named(&self, registry: &Registry, name: &str) -> LogsResult<String> {
        let known = || registry.names().get(name).map(|log| log.id.clone());
        if let Some(id) = known() {
            return Ok(id);
        }
        let what = format!("tell whether there is a log {name:?}");
        let wanted = Inspect { log: name.to_owned(), log_id: String::new() };
        let Err(error) = self.catch_up(registry, &what).await else {
            // The list that takes these logs may have the name.
            let is_closed = registry.names().closed.is_some();
            let missing = || LogsError::NotFound { name: name.to_owned() };
            return known().ok_or_else(|| if is_closed { merging() } else { missing() });
        };
        // A replica proves that the log exists. That there is none proves nothing.
        let Some(home) = registry.home() else { return Err(error) };
        match self.search(&wanted).await {
            Ok((log, _)) if log.manifest.list == home.id => Ok(log.manifest.id),
            Ok(_) | Err(_) => Err(error),
        }
    }

    /// Waits until another log has the name that an endless reader follows, and returns the error for that
    /// reader. The old log may stay, so its replicas do not say so.
    pub(crate) async fn replaced(&self, follow: &Follow) -> LogsError {
        if let Some(registry) = self.registry.as_ref().filter(|_| follow.until.is_none()) {
            let is_taken = || registry.names().is_taken(&follow.log, &follow.log_id);
            let mut changes = registry.changes();
            loop {
                if is_taken() {
                    // The reader may know a newer list than this node.
                    if Box::pin(self.catch_up(registry, "read")).await.is_ok() && is_taken() {
                        return LogsError::Replaced { name: follow.log.clone() };
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                } else if changes.changed().await.is_err() {
                    break;
                }
            }
        }
        std::future::pending().await
    }

    /// Writes the list as a whole if most events say nothing new, and drops them. For the leader of the list.
    pub(crate) async fn shorten(&self, registry: &Registry) -> LogsResult<()> {
        let Some(home) = registry.home() else { return Ok(()) };
        let (next, all, lists) = {
            let names = registry.names();
            if !names.is_long() || names.closed.is_some() {
                return Ok(());
            }
            let all = Change::All(names.all().cloned().collect());
            (registry.next(), all, names.merged.iter().cloned().collect())
        };
        let merged = Change::Merged { lists, logs: Vec::new() };
        let events = vec![encode(&all)?.into(), encode(&merged)?.into()];
        let list = self.list_log(&home);
        // Nothing is lost that was decided meanwhile.
        let appended = list.append_at(next, events).await?;
        let held = self.store().ok_or(LogsError::Stopping)?.find(NAMES, &home.id)?;
        held.running()?.drop_before(appended.first).await.map(drop)
    }

    /// Has a change decided, and waits until it is known here.
    pub(crate) async fn decide(
        &self,
        registry: &Registry,
        what: &str,
        change: &Change,
    ) -> LogsResult<()> {
        if let Some(store) = &registry.store {
            let done = registry.decide_in(&**store, change).await;
            return done.map_err(|error| LogsError::Unreachable(format!("cannot {what}: {error}")));
        }
        let home = registry.found().await?;
        let list = self.list_log(&home);
        let data = encode(change)?;
        let seq = list.append(data).await.map_err(|error| Self::undecided(what, &home, &error))?;
        registry.reach(&home.id, seq + 1).await?;
        let is_closed = registry.names().closed.is_some();
        if is_closed && !matches!(change, Change::Closed { .. }) { Err(merging()) } else { Ok(()) }
    }
}

pub(crate) fn encode(value: &impl Serialize) -> LogsResult<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| LogsError::Storage(error.to_string()))
}

pub(crate) fn merging() -> LogsError {
    let text = "this list of logs is being merged into another one. Try again in a moment";
    LogsError::Unreachable(text.to_owned())
}

/// What a node says while it follows no list.
pub(crate) const NO_LIST: &str = "this node waits for the list of logs of its mesh. Connect it to a node of that \
     mesh with --join. If the mesh is new, run once, on one node: aspen mesh init-logs";

pub(crate) fn no_list() -> LogsError {
    LogsError::Unreachable(NO_LIST.to_owned())
}
