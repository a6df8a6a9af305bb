//! Which list of names this mesh has, and what is in it: the part that nodes play which store logs.
//!
//! The list is a log, `sys/names`, with replicas like any other. Each node that stores logs follows it, and so
//! knows most names without asking. What it does not know, and what changes, a majority of the log's replicas
//! decides.
//!
//! Two meshes that were apart may have a list each. Of these the one with more replicas stays, or the one with
//! the smaller id. Logs of the other list are only read from then on.
//!
//! In a mesh with a consistent store, that decides instead ([`NameStore`]).
//!
//! Invariant: a node follows one list, and remembers which.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_disk::{sync_file, sync_folder};
use net_node::NodeId;
use net_types::{Guard, lock};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::logs::SEARCH_TIME;
use crate::names::{Change, NAMES, Names};
use crate::protocol::{Answer, HOLD, LIST, Look};
use crate::store::{Store, apart};
use crate::{Event, Log, Logs, LogsError, NameChanges, NameStore, Position};

/// Time in which a majority of those that keep the list must answer.
const ASK_TIME: Duration = Duration::from_secs(8);
/// Time until the list is read again that could not be.
const RETRY: Duration = Duration::from_millis(500);
/// Time in which what was decided is to be known here.
const APPLY_TIME: Duration = Duration::from_secs(10);

/// A list of names, and where it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Home {
    /// The id of its log.
    pub(crate) id: String,
    /// Node ids of that log's replicas.
    pub(crate) members: Vec<u64>,
    /// How new these are: see [`crate::Change`].
    #[serde(default)]
    pub(crate) version: [u64; 3],
}

impl Home {
    /// Whether this list stays when it meets another one.
    pub(crate) fn wins(&self, other: &Self) -> bool {
        let (own, theirs) = (self.members.len(), other.members.len());
        own > theirs || (own == theirs && self.id < other.id)
    }
}

/// A number for the id of a list; 0 stands for none.
pub(crate) fn list_number(id: &str) -> u64 {
    id.get(..16).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(0)
}

/// See the module.
pub(crate) struct Registry {
    file: PathBuf,
    home: watch::Sender<Option<Home>>,
    names: Arc<Mutex<Names>>,
    /// Sequence number after the last event that is in `names`.
    next: watch::Sender<u64>,
    /// Machines that are gone, in words.
    pub(crate) gone: Mutex<Vec<String>>,
    /// The list as a number, for replicas.
    number: Arc<AtomicU64>,
    /// What decides about names in place of a log. `next` is then the version of `names`.
    store: Option<Arc<dyn NameStore>>,
}

fn read(file: &Path) -> io::Result<Option<Home>> {
    match fs::read(file) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write(file: &Path, home: &Home) -> io::Result<()> {
    let new = file.with_extension("new");
    let mut written = fs::File::create(&new)?;
    written.write_all(&serde_json::to_vec(home)?)?;
    sync_file(&written)?;
    fs::rename(new, file)?;
    file.parent().map_or(Ok(()), sync_folder)
}

impl Registry {
    /// Opens what a data folder knows of the list.
    pub(crate) fn open(
        folder: &Path,
        number: Arc<AtomicU64>,
        names: Arc<Mutex<Names>>,
        store: Option<Arc<dyn NameStore>>,
    ) -> io::Result<Self> {
        let file = folder.join("names");
        let home = match &store {
            // It is asked later; it may not know its id yet.
            Some(_) => None,
            None => read(&file)?,
        };
        number.store(home.as_ref().map_or(0, |home| list_number(&home.id)), Ordering::Relaxed);
        let (home, next) = (watch::Sender::new(home), watch::Sender::new(0));
        Ok(Self { file, home, names, next, gone: Mutex::default(), number, store })
    }

    /// Whether a store decides about names, and no log.
    pub(crate) fn has_store(&self) -> bool {
        self.store.is_some()
    }

    pub(crate) fn home(&self) -> Option<Home> {
        self.home.borrow().clone()
    }

    /// The list that the node follows, once it knows one. A node that has just started asks others for it.
    async fn found(&self) -> Answer<Home> {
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

    /// Follows another list from now on, or the same one with other replicas.
    pub(crate) async fn settle(&self, home: Home) -> Answer<()> {
        let old = self.home();
        if old.as_ref() == Some(&home) {
            return Ok(());
        }
        let (file, written) = (self.file.clone(), home.clone());
        apart(move || {
            write(&file, &written).map_err(|error| LogsError::Storage(error.to_string()))
        })
        .await?;
        if old.as_ref().is_none_or(|old| old.id != home.id) {
            tracing::info!(target: "net::logs", list = %home.id, "this node follows a list of names");
            *self.names() = Names::default();
            self.next.send_replace(0);
        }
        self.number.store(list_number(&home.id), Ordering::Relaxed);
        self.home.send_replace(Some(home));
        Ok(())
    }

    /// Reads the list as it grows, until the node follows another one.
    async fn follow(&self, logs: &Logs, id: &str, gaps: &mut BTreeSet<u64>) -> Answer<()> {
        let mut events =
            Log::new(logs.clone(), NAMES.to_owned(), id.to_owned()).tail(Position::Start);
        let (mut home, mut expected) = (self.home.subscribe(), None);
        loop {
            let batch = tokio::select! {
                batch = events.next_batch() => batch,
                _ = home.wait_for(|home| home.as_ref().is_some_and(|home| home.id != id)) => None,
            };
            let Some(batch) = batch.transpose()? else { return Ok(()) };
            let Some((first, last)) = batch.front().zip(batch.back()).map(|(a, b)| (a.seq, b.seq))
            else {
                continue;
            };
            // After a recovery, the list may lack events that this node has read: it begins again.
            if expected.replace(last + 1).is_some_and(|expected| expected != first)
                && gaps.insert(first)
            {
                return Ok(());
            }
            let mut names = self.names();
            for Event { data, seq, .. } in batch {
                match serde_json::from_slice(&data) {
                    Ok(change) => names.apply(change),
                    Err(error) => {
                        tracing::warn!(target: "net::logs", seq, %error, "an unknown event in the list of names");
                    }
                }
            }
            drop(names);
            self.next.send_replace(last + 1);
        }
    }

    /// Takes what a store has decided, unless it is known here already.
    fn take(&self, NameChanges { version, changes }: NameChanges) {
        let mut names = self.names();
        let known = *self.next.borrow();
        changes
            .into_iter()
            .filter(|(made, _)| *made > known)
            .for_each(|(_, change)| names.apply(change));
        self.next.send_replace(known.max(version));
    }

    /// Takes everything that a store has decided until now.
    async fn refresh(&self, store: &dyn NameStore) -> Answer<()> {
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
                    tokio::time::sleep(RETRY).await;
                }
            }
        };
        self.number.store(list_number(&id), Ordering::Relaxed);
        self.home.send_replace(Some(Home { id, members: Vec::new(), version: [0; 3] }));
        loop {
            let known = *self.next.borrow();
            match store.changes(known, true).await {
                Ok(changes) => self.take(changes),
                Err(error) => {
                    tracing::debug!(target: "net::logs", %error, "cannot follow the names of logs");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    /// Has a store decide, and takes its answer.
    async fn decide_in(&self, store: &dyn NameStore, change: &Change) -> Answer<()> {
        match change {
            Change::Created(log) => store.add(log.clone()).await?,
            Change::Removed { id } => {
                let name = self.names().by_id(id).map(|log| log.name.clone());
                if let Some(name) = name {
                    store.remove(name, id.clone()).await?;
                }
            }
            // A store needs no shorter list.
            Change::All(_) => {}
        }
        self.refresh(store).await
    }

    /// Follows the node's list for as long as the node stores logs.
    pub(crate) async fn run(self: Arc<Self>, logs: Logs) {
        if let Some(store) = &self.store {
            return self.follow_store(&**store).await;
        }
        let (mut home, mut gaps) = (self.home.subscribe(), BTreeSet::new());
        loop {
            let Ok(id) = home
                .wait_for(Option::is_some)
                .await
                .map(|home| home.as_ref().map(|home| home.id.clone()).unwrap_or_default())
            else {
                return;
            };
            *self.names() = Names::default();
            self.next.send_replace(0);
            if let Err(error) = self.follow(&logs, &id, &mut gaps).await {
                tracing::debug!(target: "net::logs", %error, "cannot follow the list of names");
                tokio::time::sleep(RETRY).await;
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

    /// Waits until an event is in the list here.
    async fn reach(&self, next: u64) -> Answer<()> {
        let mut reached = self.next.subscribe();
        let reached = timeout(APPLY_TIME, reached.wait_for(|reached| *reached >= next)).await;
        let late = || LogsError::Timeout("the list of names is not read yet".to_owned());
        reached.map_err(|_| late())?.map(drop).map_err(|_| LogsError::Stopping)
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

    /// Whether there may be logs that are not in the list, since they are older or older nodes create them.
    pub(crate) fn has_older_logs(&self) -> bool {
        let is_older =
            |store: Arc<Store>| store.all().iter().any(|held| held.manifest().list.is_empty());
        !self.older_nodes().is_empty() || self.store().is_some_and(is_older)
    }

    /// The list as a log. Those who wait for a name are to hear soon that it cannot be asked.
    fn list_log(&self, home: &Home) -> Log {
        let logs = self.clone().patience(self.patience.min(ASK_TIME));
        Log::new(logs, NAMES.to_owned(), home.id.clone())
    }

    /// Nodes that store logs and know no list.
    pub(crate) fn older_nodes(&self) -> Vec<NodeId> {
        let newer = self.providers(LIST);
        let mut older = self.providers(HOLD);
        older.retain(|node| !newer.contains(node));
        older
    }

    /// Explains why the list cannot be asked.
    fn undecided(what: &str, home: &Home, error: &LogsError) -> LogsError {
        let (have, all) = match error {
            LogsError::UnderReplicated { have, all, .. } => (*have, *all),
            _ => (0, home.members.len()),
        };
        tracing::debug!(target: "net::logs", %error, "the list of names does not answer");
        LogsError::Unreachable(format!(
            "cannot {what}: {have} of the {all} nodes that keep names can be reached. Try again when another one is back"
        ))
    }

    /// Reads all that a majority has decided until now.
    pub(crate) async fn catch_up(&self, registry: &Registry, what: &str) -> Answer<()> {
        if let Some(store) = &registry.store {
            let done = registry.refresh(&**store).await;
            return done.map_err(|error| LogsError::Unreachable(format!("cannot {what}: {error}")));
        }
        let home = registry.found().await?;
        let list = self.list_log(&home);
        let end = list.end().await.map_err(|error| Self::undecided(what, &home, &error))?;
        registry.reach(end).await
    }

    /// The id of the log that has a name, as a majority decided.
    pub(crate) async fn named(&self, registry: &Registry, name: &str) -> Answer<String> {
        let known = || registry.names().get(name).map(|log| log.id.clone());
        if let Some(id) = known() {
            return Ok(id);
        }
        let what = format!("tell whether there is a log {name:?}");
        let wanted = Look { log: name.to_owned(), log_id: String::new() };
        let Err(error) = self.catch_up(registry, &what).await else {
            if let Some(id) = known() {
                return Ok(id);
            }
            let missing = || LogsError::NotFound { name: name.to_owned() };
            // Nodes of older versions create logs without the list.
            let (log, _) = match self.has_older_logs() {
                true => self.search(&wanted).await?,
                false => return Err(missing()),
            };
            return log.manifest.list.is_empty().then_some(log.manifest.id).ok_or_else(missing);
        };
        // A replica proves that the log exists. That there is none proves nothing.
        let list = registry.home().map(|home| home.id).unwrap_or_default();
        match self.search(&wanted).await {
            Ok((log, _)) if list.is_empty() || log.manifest.list == list => Ok(log.manifest.id),
            Err(found @ LogsError::NotFound { .. }) if list.is_empty() => Err(found),
            Ok(_) | Err(_) => Err(error),
        }
    }

    /// Writes the list as a whole if most events say nothing new, and drops them. For the leader of the list.
    pub(crate) async fn shorten(&self, registry: &Registry) -> Answer<()> {
        let (Some(home), next) = (registry.home(), *registry.next.borrow()) else { return Ok(()) };
        let all = {
            let names = registry.names();
            if !names.is_long() {
                return Ok(());
            }
            Change::All(names.all().cloned().collect())
        };
        let data = serde_json::to_vec(&all).map_err(|e| LogsError::Storage(e.to_string()))?;
        let list = self.list_log(&home);
        // Nothing is lost that was decided meanwhile.
        let appended = list.append_at(next, vec![data.into()]).await?;
        let held = self.store().ok_or(LogsError::Stopping)?.find(NAMES, &home.id)?;
        held.running()?.drop_before(appended.first).await.map(drop)
    }

    /// Has a change decided, and waits until it is known here.
    pub(crate) async fn decide(
        &self,
        registry: &Registry,
        what: &str,
        change: &Change,
    ) -> Answer<()> {
        if let Some(store) = &registry.store {
            let done = registry.decide_in(&**store, change).await;
            return done.map_err(|error| LogsError::Unreachable(format!("cannot {what}: {error}")));
        }
        let home = registry.found().await?;
        let data = serde_json::to_vec(change).map_err(|e| LogsError::Storage(e.to_string()))?;
        let list = self.list_log(&home);
        let seq = list.append(data).await.map_err(|error| Self::undecided(what, &home, &error))?;
        registry.reach(seq + 1).await
    }
}

pub(crate) fn no_list() -> LogsError {
    LogsError::Unreachable(
        "this mesh has no list of logs, or no node that keeps it can be reached. If the mesh is new, or all of its nodes \
         were upgraded, run once: net-mesh log init"
            .to_owned(),
    )
}
