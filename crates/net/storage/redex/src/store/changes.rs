//! Creates and deletes the replicas on this node.
//!
//! Invariant: a replica is deleted only if its log was removed, or if other nodes hold all its events.

use std::io;
use std::sync::Arc;

use net_disk::Growth;
use net_types::lock;

use super::files::{Files, QuarantineReason};
use super::{LocalLog, LogId, Store, files, id_bytes, quota, unreadable_id};
use crate::limits::MAX_LOGS;
use crate::protocol::HostReplica;
use crate::{LogsError, Manifest, admin};

/// What there is of a log that this node is to hold.
enum Old {
    Nothing,
    /// A folder without a manifest that can be read, or with events of a log that other nodes kept.
    Damaged(Arc<LocalLog>),
    /// A folder without events, which names who kept the log.
    Moved(Arc<LocalLog>),
    /// A replica that was taken for one that has lost events, while the log was being created.
    Late(Arc<LocalLog>),
}

impl Store {
    /// Gets a log again from the replicas that `manifest` names. The present files are kept for people.
    pub(super) async fn refetch(
        &self,
        manifest: &Manifest,
        why: QuarantineReason,
        fault: &str,
    ) -> Result<(), LogsError> {
        let _guard = self.changing.lock().await;
        let Some(held) = id_bytes(&manifest.id).and_then(|id| self.get(&id)) else { return Ok(()) };
        if let LocalLog::Running(handle) = &*held {
            handle.stop().await;
        }
        let fail = |error: io::Error| LogsError::Storage(error.to_string());
        let quarantined = self.files.move_to_quarantine(held.dir(), why).map_err(fail)?;
        tracing::error!(
            target: "net::logs", log = %manifest.name, %fault, moved_to = %quarantined.display(),
            "this node gives up its copy of a log, and gets the log from the other replicas"
        );
        let dir = self.files.create(manifest, true).map_err(fail)?;
        self.start(manifest.clone(), dir, false).await;
        Ok(())
    }

    /// Has a replica of a log. One that is there already stays as it is.
    pub(crate) async fn hold(&self, hold: HostReplica) -> Result<(), LogsError> {
        let _guard = self.changing.lock().await;
        let HostReplica { manifest, is_late } = hold;
        let id = id_bytes(&manifest.id)
            .ok_or_else(|| LogsError::Settings("invalid id of a log".to_owned()))?;
        manifest.check(self.own)?;
        let fail = |error| LogsError::Storage(format!("cannot create a log: {error}"));
        match self.old(&id, &manifest, is_late)? {
            None => return Ok(()),
            Some(Old::Nothing) => {}
            Some(Old::Damaged(held)) => {
                self.files
                    .move_to_quarantine(held.dir(), QuarantineReason::Damaged)
                    .map_err(fail)?;
            }
            Some(Old::Moved(held)) => self.files.remove(held.dir()).map_err(fail)?,
            Some(Old::Late(held)) => {
                if let LocalLog::Running(handle) = &*held {
                    handle.stop().await;
                }
                files::note_caught_up(held.dir()).map_err(fail)?;
                self.start(manifest, held.dir().to_owned(), true).await;
                return Ok(());
            }
        }
        let dir = self.files.create(&manifest, is_late).map_err(fail)?;
        let name = manifest.name.clone();
        self.start(manifest, dir, !is_late).await;
        self.get(&id).ok_or(LogsError::NotFound { name })?.running().map(drop)
    }

    /// What there is of a log; `None` if it can stay as it is.
    fn old(
        &self,
        id: &LogId,
        manifest: &Manifest,
        is_late: bool,
    ) -> Result<Option<Old>, LogsError> {
        let epoch = |manifest: &Manifest| manifest.replicas().epoch;
        if let Some(held) = self.get(id) {
            return Ok(match &*held {
                LocalLog::Running(handle) if !is_late && handle.is_new_and_late() => {
                    Some(Old::Late(held))
                }
                LocalLog::Moved(known, _) if epoch(known) < epoch(manifest) => {
                    // After a crash the events may still be there.
                    let has_events = held.dir().join("events").exists();
                    Some(if has_events { Old::Damaged(held) } else { Old::Moved(held) })
                }
                LocalLog::Moved(..) => {
                    return Err(LogsError::NotFound { name: manifest.name.clone() });
                }
                LocalLog::Running(_) | LocalLog::Damaged(..) => None,
            });
        }
        let name = manifest.name.clone();
        let unreadable = self.get(&unreadable_id(&name)).filter(|_| is_late);
        if unreadable.is_some() && manifest.members().all(|member| member == self.own) {
            // No other replica has its events: people may repair it.
            return Ok(None);
        }
        let table = lock(&self.table);
        if table.removed.contains(id) {
            return Err(LogsError::NotFound { name });
        }
        if table.logs.len() >= MAX_LOGS {
            let text = format!("a node stores at most {MAX_LOGS} logs");
            return Err(LogsError::Storage(text));
        }
        let logs = table.logs.values().filter(|held| !matches!(***held, LocalLog::Moved(..)));
        let own = logs.filter(|held| held.manifest().team == manifest.team).count();
        let all = table.logs.len();
        let growth = if is_late { Growth::Copy } else { Growth::New };
        drop(table);
        quota::check_new((&self.shared.disk_quotas, self.own), manifest, growth, (own, all))?;
        if let Some(held) = unreadable {
            // Another replica knows what the log is.
            lock(&self.table).logs.retain(|_, other| !Arc::ptr_eq(other, &held));
            return Ok(Some(Old::Damaged(held)));
        }
        Ok(Some(Old::Nothing))
    }

    /// Removes a log with its events.
    pub(crate) async fn remove(&self, id: &str) -> Result<(), LogsError> {
        let _guard = self.changing.lock().await;
        let Some(id) = id_bytes(id) else { return Ok(()) };
        if let Some(held) = self.get(&id) {
            let checked = admin::check_removal(&held.manifest(), &lock(&self.shared.names));
            // One that could not be created goes, since it says nothing.
            let is_damaged = matches!(*held, LocalLog::Damaged(..));
            let is_empty = || !is_damaged && held.inspect(self.own).0.next == 0;
            checked.or_else(|error| is_empty().then_some(()).ok_or(error))?;
        }
        let held = {
            let mut table = lock(&self.table);
            table.removed.insert(id);
            table.logs.remove(&id)
        };
        self.note_leading();
        let fail = |error| LogsError::Storage(format!("cannot remove a log: {error}"));
        self.files.note_removed(&id).map_err(fail)?;
        let Some(held) = held else { return Ok(()) };
        if let LocalLog::Running(handle) = &*held {
            handle.stop().await;
        }
        self.files.remove(held.dir()).map_err(fail)
    }

    /// Removes the events of a log that other nodes keep now.
    pub(super) async fn leave(&self, id: &LogId) -> Result<(), LogsError> {
        let _guard = self.changing.lock().await;
        let Some(held) = self.get(id) else { return Ok(()) };
        let LocalLog::Running(handle) = &*held else { return Ok(()) };
        handle.stop().await;
        let manifest = held.manifest();
        let dir = held.dir().to_owned();
        tracing::info!(target: "net::logs", log = %manifest.name, "other nodes keep a log now");
        Files::remove_events(&dir).map_err(|error| LogsError::Storage(error.to_string()))?;
        lock(&self.table).logs.insert(*id, Arc::new(LocalLog::Moved(manifest, dir)));
        Ok(())
    }
}
