//! The cache of loaded documents in a member.
//!
//! Invariant: a slot holds only a document that equals a stored version. Work takes the document out, and puts
//! it back when it has succeeded. So an error, a panic or a cancellation costs a reload and nothing else.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode, Revision};
use aspen_documents::{ChangeId, check_name};
use aspen_part::Site;
use aspen_table::{Row, Update};
use automerge::{Automerge, ChangeHash};
use bytes::Bytes;
use net_task::{FairSemaphore, Permit};
use net_types::{QuotaRule, lock};
use tokio::sync::{broadcast, watch};
use tokio::time::{Instant, sleep};

use crate::Settings;
use crate::alerts::Alerts;
use crate::limits::*;
use crate::presence::{Presence, Queued};
use crate::rows::{DOCUMENTS, DocumentRow, not_found, try_again};
use crate::write::Merge;

/// Reads of a document that snapshots may overtake.
const LOAD_ATTEMPTS: usize = 3;

pub(crate) struct Library {
    pub(crate) site: Site,
    /// The most estimated memory of one document, in bytes.
    pub(crate) document_limit: u64,
    /// The size of `memory`.
    cache_limit: u64,
    /// The size of `sync_memory`.
    pub(crate) sync_limit: u64,
    pub(crate) alerts: Alerts,
    slots: Mutex<HashMap<String, Arc<Slot>>>,
    /// For loaded documents and running imports.
    pub(crate) memory: FairSemaphore,
    /// For messages and sync states.
    pub(crate) sync_memory: FairSemaphore,
    threads: FairSemaphore,
    pub(crate) forwards: FairSemaphore,
    /// Tells of each new document.
    pub(crate) creations: watch::Sender<()>,
    pub(crate) presence: Presence,
}

/// The slot of a document in memory. It exists while the document is loaded or in use.
pub(crate) struct Slot {
    pub(crate) name: String,
    pub(crate) loaded: tokio::sync::Mutex<Option<Box<Loaded>>>,
    /// Imports that wait for the next commit.
    pub(crate) merges: Mutex<Vec<Merge>>,
    /// Whether this member's store may have a newer version.
    pub(crate) is_behind: AtomicBool,
    pub(crate) changes: watch::Sender<()>,
    pub(crate) ephemeral: broadcast::Sender<Queued>,
}

pub(crate) struct Loaded {
    pub(crate) doc: Automerge,
    pub(crate) row: DocumentRow,
    /// The revision of the row when it was last read.
    pub(crate) revision: Revision,
    pub(crate) charge: Permit,
    /// The digest and the file of an export with further pages.
    pub(crate) export: Option<(Bytes, Bytes)>,
    used_at: Instant,
}

pub(crate) fn heads_of(doc: &Automerge) -> Vec<ChangeId> {
    doc.get_heads().into_iter().map(|hash| ChangeId(hash.0)).collect()
}

pub(crate) fn has_change(doc: &Automerge, hash: &ChangeHash) -> bool {
    doc.get_change_meta_by_hash(hash).is_some()
}

impl Slot {
    fn wake(&self) {
        self.is_behind.store(true, SeqCst);
        self.changes.send_replace(());
    }
}

/// Lets each team run a number of tasks at once, so that no team waits for another. Administrators count as the
/// team with the empty name.
fn per_team(resource: &'static str, tasks: usize) -> FairSemaphore {
    FairSemaphore::new(resource, u64::MAX, QuotaRule::Fixed(tasks as u64))
}

impl Library {
    pub(crate) fn new(site: &Site, settings: &Settings) -> Self {
        let bytes = |mib: u32| u64::from(mib) << 20;
        let document_limit = bytes(settings.document_memory_mib);
        let cache_limit =
            bytes(settings.document_cache_mib).max(MIN_CACHED_DOCUMENTS * document_limit);
        let sync_limit = bytes(settings.document_sync_mib);
        Self {
            site: site.clone(),
            document_limit,
            cache_limit,
            sync_limit,
            alerts: Alerts::new(),
            slots: Mutex::default(),
            memory: FairSemaphore::new(
                "bytes of loaded documents (--document-cache-mib)",
                cache_limit,
                QuotaRule::Fixed(cache_limit / 2),
            ),
            // The node cannot take this memory back, so two teams must not fill it.
            sync_memory: FairSemaphore::new(
                "bytes for editors (--document-sync-mib)",
                sync_limit,
                QuotaRule::Half,
            ),
            threads: per_team("threads", THREADS_PER_TEAM),
            forwards: per_team("imports", MAX_FORWARDED_IMPORTS),
            creations: watch::Sender::default(),
            presence: Presence::new(),
        }
    }

    pub(crate) fn slot(&self, name: &str) -> Result<Arc<Slot>, ApiError> {
        check_name(name)?;
        let new = || {
            let (loaded, merges, is_behind, changes) = Default::default();
            let ephemeral = broadcast::Sender::new(MAX_QUEUED_EPHEMERAL);
            Arc::new(Slot { name: name.to_owned(), loaded, merges, is_behind, changes, ephemeral })
        };
        let mut slots = lock(&self.slots);
        if slots.len() == slots.capacity() {
            forget_unused(&mut slots);
        }
        Ok(slots.entry(name.to_owned()).or_insert_with(new).clone())
    }

    pub(crate) fn existing_slot(&self, name: &str) -> Option<Arc<Slot>> {
        lock(&self.slots).get(name).cloned()
    }

    /// Runs work on a thread that may block. A panic becomes an error.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        team: &Option<String>,
        work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let permit = self.threads.acquire(Some(team.as_deref().unwrap_or_default())).await;
        match self.site.pool.spawn_blocking(move || (work(), permit).0).await {
            Ok(result) => result,
            Err(error) if error.is_panic() => {
                Err(crate::measure::malformed("Automerge cannot process it"))
            }
            Err(_) => Err(try_again("the node stops")),
        }
    }

    /// Reads a document. A stale read still sees all that an earlier read of the slot has seen.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        slot: &Slot,
        consistency: Consistency,
        read: impl FnOnce(&mut Loaded) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let mut cached = slot.loaded.lock().await;
        let mut loaded = self.refresh(slot, cached.take(), consistency).await?;
        let team = loaded.row.team.clone();
        let (result, loaded) = self.compute(&team, move || Ok((read(&mut loaded), loaded))).await?;
        *cached = Some(loaded);
        result
    }

    /// Brings a document up to date, or loads it. Only a linearizable read says `NOT_FOUND`.
    pub(crate) async fn refresh(
        &self,
        slot: &Slot,
        mut known: Option<Box<Loaded>>,
        consistency: Consistency,
    ) -> Result<Box<Loaded>, ApiError> {
        let store = &self.site.store;
        let is_behind = slot.is_behind.swap(false, SeqCst);
        if let Some(mut loaded) = known.take_if(|_| consistency == Consistency::Stale) {
            loaded.used_at = Instant::now();
            if !is_behind {
                return Ok(loaded);
            }
            let row = DOCUMENTS.get_with(store, &slot.name, consistency).await?;
            match row.filter(|row| row.value.continues(&loaded.row)) {
                Some(row) => {
                    if let Some(loaded) = self.load(Some(loaded), row).await? {
                        return Ok(loaded);
                    }
                }
                None => known = Some(loaded),
            }
        }
        for _ in 0..LOAD_ATTEMPTS {
            let row =
                DOCUMENTS.get(store, &slot.name).await?.ok_or_else(|| not_found(&slot.name))?;
            let known = known.take().filter(|known| row.value.continues(&known.row));
            if let Some(loaded) = self.load(known, row).await? {
                return Ok(loaded);
            }
        }
        Err(try_again(format_args!("cannot read all parts of the document {}", slot.name)))
    }

    /// Applies the segments that `known` lacks. `None` if they are gone.
    async fn load(
        &self,
        known: Option<Box<Loaded>>,
        Row { value: row, revision, .. }: Row<String, DocumentRow>,
    ) -> Result<Option<Box<Loaded>>, ApiError> {
        let team = row.team.clone();
        let used_at = Instant::now();
        let (from, doc, charge, export) = match known {
            Some(known) => (known.row.next, known.doc, known.charge, known.export),
            None => (row.first, Automerge::new(), self.memory.empty(team.as_deref()), None),
        };
        let mut loaded = Box::new(Loaded { doc, row, revision, charge, export, used_at });
        if from == loaded.row.next {
            return Ok(Some(loaded));
        }
        self.reserve(&mut loaded.charge, loaded.row.size.memory())?;
        let Some(bytes) = loaded.row.read_segments(&self.site, from).await? else {
            return Ok(None);
        };
        let apply = move || {
            let about = &loaded.row.about;
            if loaded.doc.load_incremental(&bytes).is_err() || heads_of(&loaded.doc) != about.heads
            {
                let text = format!("the stored document {} is damaged", about.name);
                return Err(ApiError::new(ErrorCode::InternalError, text));
            }
            Ok(Some(loaded))
        };
        self.compute(&team, apply).await
    }

    /// Resizes a charge. To make space it unloads documents, the least recently used first. A team that has
    /// filled its quota loses only its own.
    pub(crate) fn reserve(&self, charge: &mut Permit, bytes: u64) -> Result<(), ApiError> {
        // The search reads all slots, so it makes space for further documents too.
        let ample = bytes + self.cache_limit / 32;
        if charge.resize(bytes).is_ok() {
            return Ok(());
        }
        let mut slots = self.all_slots();
        slots.sort_by_cached_key(|slot| Some(slot.loaded.try_lock().ok()?.as_ref()?.used_at));
        for mut cached in slots.iter().filter_map(|slot| slot.loaded.try_lock().ok()) {
            let is_full = self.memory.used() + ample > self.cache_limit;
            cached.take_if(|loaded| is_full || loaded.row.team.as_deref() == charge.team());
            if charge.resize(ample).is_ok() {
                break;
            }
        }
        Ok(charge.resize(bytes)?)
    }

    fn all_slots(&self) -> Vec<Arc<Slot>> {
        lock(&self.slots).values().cloned().collect()
    }

    pub(crate) async fn unload_idle(self: Arc<Self>) {
        loop {
            sleep(DOCUMENT_IDLE_TIME / 4).await;
            for mut cached in self.all_slots().iter().filter_map(|slot| slot.loaded.try_lock().ok())
            {
                cached.take_if(|loaded| loaded.used_at.elapsed() >= DOCUMENT_IDLE_TIME);
            }
            forget_unused(&mut lock(&self.slots));
        }
    }

    /// Tells slots when this member's store has changed their rows.
    pub(crate) async fn follow_store(self: Arc<Self>) {
        let mut watch = DOCUMENTS.watch(&self.site.store).consistency(Consistency::Stale);
        let mut has_gap = false;
        loop {
            match watch.next().await {
                Update::Reset => {
                    has_gap = true;
                    self.alerts.forget_sizes();
                }
                Update::Rows(rows) => {
                    for (name, row) in &rows {
                        self.note_size(name, row.as_ref().map(|row| &row.value));
                    }
                    let mut written = rows.iter().filter_map(|(_, row)| row.as_ref());
                    if written.any(|row| row.created == row.revision) {
                        self.creations.send_replace(());
                    }
                    rows.iter()
                        .filter_map(|(name, _)| self.existing_slot(name))
                        .for_each(|slot| slot.wake());
                }
                Update::Current(_) if core::mem::take(&mut has_gap) => {
                    self.creations.send_replace(());
                    self.all_slots().iter().for_each(|slot| slot.wake());
                }
                Update::Current(_) | Update::Failed(_) => {}
            }
        }
    }
}

/// Leaves space for as many slots again, so that a full map is not searched for each new name.
fn forget_unused(slots: &mut HashMap<String, Arc<Slot>>) {
    slots.retain(|_, slot| Arc::get_mut(slot).is_none_or(|slot| slot.loaded.get_mut().is_some()));
    slots.shrink_to(2 * slots.len());
    slots.reserve(slots.len());
}
