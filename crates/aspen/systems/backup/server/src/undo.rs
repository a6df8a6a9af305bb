//! The leader's side of a restore of single things. A task runs the system's restorer, and each of its reads of
//! the backup becomes a step for the client, which alone may be able to reach the archive.
//!
//! Invariants: a restorer gets only the rows that it has asked for; a repeated request changes nothing.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_api::cluster::Done;
use aspen_api::kv::KeyValue;
use aspen_api::service::{BoxFuture, Caller};
use aspen_api::{ApiError, ErrorCode, KeyRange, RESERVED_PREFIXES, invalid};
use aspen_backup::limits::MAX_RESTORE_ROWS;
use aspen_backup::{BeginRestore, ContinueRestore, NeededBlob, RestoreStep, Wanted};
use aspen_part::{SavedRows, Site, Undo};
use net_types::lock;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::limits::{MAX_RESTORES, RESTORE_STEP_TIMEOUT};

/// Time for which a request waits for the next step.
const POLL_TIME: Duration = Duration::from_millis(500);

type Result<T> = core::result::Result<T, ApiError>;

/// Restores plain keys.
pub(crate) async fn keys(undo: Arc<Undo>) -> Result<()> {
    let Wanted { name, new_name, is_prefix, .. } = &undo.wanted;
    if let Some(prefix) = RESERVED_PREFIXES.iter().find(|prefix| name.starts_with(*prefix)) {
        return Err(invalid(format!(
            "keys that start with {prefix} belong to a service of the cluster"
        )));
    }
    undo.copy_rows("", (name, new_name), *is_prefix).await
}

fn interrupted(why: &str) -> ApiError {
    ApiError::new(
        ErrorCode::Conflict,
        format!("the restore has stopped: {why}. Run the command again"),
    )
}

/// The backup that a client has opened.
struct RemoteBackup {
    site: Site,
    wanted: Wanted,
    next: watch::Sender<Result<RestoreStep>>,
    /// The number of the last step, and where its answer goes.
    pending: Mutex<(u64, Option<oneshot::Sender<ContinueRestore>>)>,
}

impl RemoteBackup {
    async fn ask(&self, step: impl FnOnce(u64) -> RestoreStep) -> Result<ContinueRestore> {
        let (sender, answer) = oneshot::channel();
        {
            let mut pending = lock(&self.pending);
            *pending = (pending.0 + 1, Some(sender));
            self.next.send_modify(|next| *next = Ok(step(pending.0)));
        }
        match timeout(RESTORE_STEP_TIMEOUT, answer).await {
            Ok(Ok(answer)) => Ok(answer),
            _ => Err(interrupted("the client does not answer")),
        }
    }

    fn answer(&self, answer: ContinueRestore) {
        let (step, sender) = &mut *lock(&self.pending);
        if let Some(sender) = sender.take_if(|_| *step == answer.step) {
            self.next.send_modify(|next| *next = Ok(RestoreStep::Wait {}));
            let _ = sender.send(answer);
        }
    }
}

impl SavedRows for RemoteBackup {
    fn page(&self, range: KeyRange) -> BoxFuture<'_, Result<(Vec<KeyValue>, bool)>> {
        Box::pin(async move {
            let page = self.ask(|step| RestoreStep::Rows { step, range: range.clone() }).await?;
            if !page.rows.iter().all(|row| range.contains(row.key.as_bytes())) {
                return Err(invalid("the client has sent rows that the restore has not asked for"));
            }
            Ok((page.rows, page.has_more))
        })
    }

    fn bring_blobs<'a>(
        &'a self,
        rows: &'a [KeyValue],
        only_lost: bool,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let mut needed = BTreeSet::new();
            for row in rows {
                needed.extend(aspen_blobs_server::needs_of(&self.site.tables, row)?);
            }
            if only_lost && !needed.is_empty() {
                let hashes: Vec<_> = needed.iter().map(|(_, hash)| *hash).collect();
                let lost = self.site.blobs.lost(&hashes).await;
                let lost = lost.map_err(|error| interrupted(&error.to_string()))?;
                needed.retain(|(_, hash)| lost.contains(hash));
            }
            let needed: Vec<_> = needed
                .into_iter()
                .map(|(name, hash)| NeededBlob { hash, name: name.to_owned() })
                .collect();
            if !self.wanted.is_dry_run {
                for blobs in needed.chunks(MAX_RESTORE_ROWS) {
                    self.ask(|step| RestoreStep::Blobs { step, blobs: blobs.to_vec() }).await?;
                }
            }
            Ok(needed.len() as u64)
        })
    }
}

struct Running {
    id: u64,
    backup: Arc<RemoteBackup>,
    task: JoinHandle<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
        lock(&self.backup.pending).1 = None;
    }
}

/// The restores of this node, oldest first.
pub(crate) struct Restores {
    site: Site,
    all: Mutex<Vec<Running>>,
}

impl Restores {
    pub(crate) fn new(site: Site) -> Self {
        Self { site, all: Mutex::default() }
    }
}

/// Whether two restores may write the same thing.
fn overlap(one: &Wanted, other: &Wanted) -> bool {
    let covers = |wide: &Wanted, name: &str| {
        wide.new_name == name || wide.is_prefix && name.starts_with(&wide.new_name)
    };
    let both_write = one.kind == other.kind && !one.is_dry_run && !other.is_dry_run;
    both_write && (covers(one, &other.new_name) || covers(other, &one.new_name))
}

pub(crate) async fn begin(
    restores: Arc<Restores>,
    caller: Caller,
    BeginRestore { id, wanted }: BeginRestore,
) -> Result<Done> {
    let site = restores.site.clone();
    let mut restorers = site.tables.restorers();
    let Some(restore) = restorers.remove(&*wanted.kind) else {
        let kinds = Vec::from_iter(restorers.into_keys()).join(", ");
        return Err(invalid(format!(
            "cannot restore {:?}; the kinds are {kinds}, log and file",
            wanted.kind
        )));
    };
    let mut all = lock(&restores.all);
    if all.iter().any(|it| it.id == id) {
        return Ok(Done {});
    }
    // The newer one wins, since the client of the older one may be gone.
    all.retain(|it| !overlap(&it.backup.wanted, &wanted));
    if all.len() >= MAX_RESTORES {
        let finished = all.iter().position(|it| it.task.is_finished());
        all.remove(finished.unwrap_or(0));
    }
    let backup = Arc::new(RemoteBackup {
        site: site.clone(),
        wanted: Wanted { token: None, ..wanted.clone() },
        next: watch::Sender::new(Ok(RestoreStep::Wait {})),
        pending: Mutex::default(),
    });
    let next = backup.next.clone();
    let undo = Arc::new(Undo {
        site,
        wanted,
        origin: caller.origin,
        saved: backup.clone(),
        restored: Mutex::default(),
    });
    let task = restores.site.pool.spawn(async move {
        let result = match restore(undo.clone()).await {
            Ok(()) => Ok(RestoreStep::Finished { restored: lock(&undo.restored).clone() }),
            // The client would only ask for this result again.
            Err(error) if error.code.is_retryable() => Err(interrupted(&error.message)),
            Err(error) => Err(error),
        };
        next.send_modify(|next| *next = result);
    });
    all.push(Running { id, backup, task });
    Ok(Done {})
}

pub(crate) async fn proceed(
    restores: Arc<Restores>,
    _: Caller,
    request: ContinueRestore,
) -> Result<RestoreStep> {
    let backup =
        lock(&restores.all).iter().find(|it| it.id == request.id).map(|it| it.backup.clone());
    let backup = backup
        .ok_or_else(|| interrupted("the leader has changed, or another restore has replaced it"))?;
    backup.answer(request);
    let mut next = backup.next.subscribe();
    let _ = timeout(POLL_TIME, next.wait_for(|it| !matches!(it, Ok(RestoreStep::Wait {})))).await;
    next.borrow().clone()
}
