//! [`AdminLog`], the client for operator tools: reads the admin log, and appends signed commands.
//!
//! Invariants:
//! - No wait for the mesh exceeds the caller's timeout.
//! - A command that would be refused goes to the notes log, so that it does not stay in the admin log forever.

use std::time::Duration;

use bytes::Bytes;
use net_crypto::EntityKeypair;
use net_node::{NodeId, wall_clock};
use net_redex::{ADMIN_LOG, Event, Log, Logs, LogsError, NOTES_LOG, Position, Settings, Tail};
use net_wire::schema::Wire;
use rand_core::{OsRng, RngCore};
use tokio::time::timeout;

use crate::record::{Command, MeshKey, Statement};
use crate::state::Admin;
use crate::verdict::{Applied, Verdict};

/// Time between two checks for a log that does not exist.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// One log, which a mesh has only after its first entry.
struct Source {
    logs: Logs,
    name: &'static str,
    max_wait: Duration,
    log: Option<Log>,
    /// The events that the log had when it was opened, and the first one of them that is not taken yet.
    old: Option<Tail>,
    ahead: Option<Event>,
    tail: Option<Tail>,
    /// Sequence number of the next event.
    next: u64,
}

async fn within<T>(
    max_wait: Duration,
    work: impl Future<Output = Result<T, LogsError>>,
) -> Result<T, LogsError> {
    let late = |_| Err(LogsError::Timeout(format!("waited for {max_wait:?}")));
    timeout(max_wait, work).await.unwrap_or_else(late)
}

async fn find(logs: &Logs, name: &str) -> Result<Option<Log>, LogsError> {
    match logs.open(name).await {
        Err(LogsError::NotFound { .. }) => Ok(None),
        log => log.map(Some),
    }
}

impl Source {
    async fn open(logs: &Logs, name: &'static str, max_wait: Duration) -> Result<Self, LogsError> {
        let opened = within(max_wait, async {
            let Some(log) = find(logs, name).await? else { return Ok(None) };
            Ok(Some((log.read(Position::Start).await?, log)))
        });
        let (old, log) = opened.await?.unzip();
        let logs = logs.clone();
        Ok(Self { logs, name, max_wait, log, old, ahead: None, tail: None, next: 0 })
    }

    /// The next one of the old events. It stays the next one until it is taken.
    async fn peek(&mut self) -> Result<Option<&Event>, LogsError> {
        if let (None, Some(old)) = (&self.ahead, &mut self.old) {
            self.ahead = within(self.max_wait, async { old.next().await.transpose() }).await?;
            self.next = self.ahead.as_ref().map_or(self.next, |event| event.seq + 1);
        }
        Ok(self.ahead.as_ref())
    }

    /// Takes the next one of the old events.
    async fn take(&mut self) -> Result<Option<Event>, LogsError> {
        self.peek().await?;
        Ok(self.ahead.take())
    }

    /// Waits for the next event after the old ones, and for the log if there is none yet.
    async fn wait(&mut self) -> Result<Event, LogsError> {
        loop {
            if let Some(log) = &self.log {
                let tail = self.tail.get_or_insert_with(|| log.tail(Position::Event(self.next)));
                let event = tail.next().await.ok_or(LogsError::Stopping)??;
                self.next = event.seq + 1;
                return Ok(event);
            }
            // The look comes first, since a caller may cancel each pause.
            self.log = find(&self.logs, self.name).await?;
            if self.log.is_none() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }

    async fn append(&mut self, entry: Bytes) -> Result<u64, LogsError> {
        let log = match self.log.clone() {
            Some(log) => log,
            None => self.logs.open_or_create(self.name, Settings::default()).await?,
        };
        self.log.insert(log).append(entry).await
    }
}

/// The log of notes, for [`AdminLog::audit`].
pub struct Notes(Source);

impl Notes {
    /// Opens the log.
    #[net_task::boxed]
    pub async fn open(logs: &Logs, max_wait: Duration) -> Result<Self, LogsError> {
        Source::open(logs, NOTES_LOG, max_wait).await.map(Self)
    }
}

/// The admin log of a mesh, as one program follows it.
pub struct AdminLog {
    mesh: MeshKey,
    source: Source,
    admin: Admin,
}

impl AdminLog {
    /// Opens the log, and reads nothing yet. The mesh has `max_wait` for each answer.
    #[net_task::boxed]
    pub async fn open(mesh: MeshKey, logs: &Logs, max_wait: Duration) -> Result<Self, LogsError> {
        let source = Source::open(logs, ADMIN_LOG, max_wait).await?;
        Ok(Self { mesh, source, admin: Admin::new(mesh) })
    }

    /// What the entries mean that were read.
    pub fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Reads the entries that the log had when it was opened.
    #[net_task::boxed]
    pub async fn read(&mut self) -> Result<(), LogsError> {
        self.audit(None, drop).await
    }

    /// Reads these entries and those of `notes` in the order of their times, and gives each to `see`.
    pub async fn audit(
        &mut self,
        mut notes: Option<&mut Notes>,
        mut see: impl FnMut(Applied),
    ) -> Result<(), LogsError> {
        loop {
            let entry = self.source.take().await?;
            let is_earlier = |note: &Event| entry.as_ref().is_none_or(|it| note.time < it.time);
            while let Some(Notes(notes)) = &mut notes
                && notes.peek().await?.is_some_and(is_earlier)
                && let Some(note) = notes.take().await?
            {
                self.admin.note(&note.data, note.time).into_iter().for_each(&mut see);
            }
            let Some(entry) = entry else { return Ok(()) };
            self.admin.apply(&entry.data, entry.time).into_iter().for_each(&mut see);
        }
    }

    /// Waits for the next entry of this log or of `notes`, after both were read. Can be cancelled.
    pub async fn next(&mut self, mut notes: Option<&mut Notes>) -> Result<Applied, LogsError> {
        loop {
            let note = async {
                match &mut notes {
                    Some(Notes(notes)) => notes.wait().await,
                    None => std::future::pending().await,
                }
            };
            let applied = tokio::select! {
                biased;
                entry = self.source.wait() => entry.map(|it| self.admin.apply(&it.data, it.time))?,
                note = note => note.map(|it| self.admin.note(&it.data, it.time))?,
            };
            if let Some(applied) = applied {
                return Ok(applied);
            }
        }
    }

    /// Has an operator command something, and returns what becomes of it. `node` is the node that the
    /// operator's program is connected to. The log must have been read.
    #[net_task::boxed]
    pub async fn command(
        &mut self,
        keys: &EntityKeypair,
        node: NodeId,
        command: Command,
    ) -> Result<Applied, LogsError> {
        // Nodes cannot read an entry with a text that is too long.
        command
            .check()
            .map_err(|error| LogsError::Settings(format!("invalid command: {error}")))?;
        let now = wall_clock();
        let nonce = OsRng.next_u64();
        let max_wait = self.source.max_wait;
        let entry = Statement { at_ms: now.0, nonce, node: node.0, command }.sign(self.mesh, keys);
        let id = entry.id(self.mesh);
        let entry = entry.to_bytes();
        let tried = self.admin.dry_run(&entry, now);
        if let Some(refused) = tried.filter(|it| matches!(it.verdict, Verdict::Refused(_))) {
            let noted = within(max_wait, async {
                let notes = self.source.logs.open_or_create(NOTES_LOG, Settings::default()).await?;
                notes.append(entry).await
            });
            if let Err(error) = noted.await {
                tracing::warn!(target: "net::operators", %error, "the audit lacks a refused command");
            }
            return Ok(refused);
        }
        let applied = async {
            self.source.append(entry).await?;
            loop {
                let applied = self.next(None).await?;
                if applied.id == id {
                    return Ok(applied);
                }
            }
        };
        within(max_wait, applied).await
    }
}
