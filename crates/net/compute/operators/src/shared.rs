//! [`Operators`], a node's handle for the admin log: starts the follower, and writes the node's own audit
//! notes.
//!
//! Invariant: no action of a node waits for its audit note. The log may have no majority just when a daemon
//! must be stopped.

use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use net_node::MeshNode;
use net_node::wall_clock;
use net_reconcile::{Note, NoteSink, Objections, Reconciler};
use net_redex::{
    ADMIN_LOG, Authority, EntryCheck, EntryStamp, Logs, LogsError, NOTES_LOG, ReadAuthority,
    Settings,
};
use net_types::{UnixMillis, lock};
use net_wire::schema::Wire;
use rand_core::{OsRng, RngCore};
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use crate::client::AdminLog;
use crate::follower::Follower;
use crate::limits::{MAX_ADMIN_TEXT_BYTES, MAX_REMAINING, MAX_RUNNING_ORDERS, MAX_WAITING_NOTES};
use crate::record::{Command, Entry, MeshKey, Remaining, Statement};
use crate::{EntryId, Executor, Order};

/// First wait until something is tried again, and the longest.
pub(crate) const BACKOFF_RANGE: (Duration, Duration) =
    (Duration::from_secs(1), Duration::from_secs(60));
/// Time between two checks of what a node in maintenance still has.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time in which a report is read again.
const READ_TIME: Duration = Duration::from_secs(30);
/// Time for each answer while a merge waits for the admin log. The merge's own calls end after five seconds.
const AUTHORITY_TIME: Duration = Duration::from_secs(3);

/// Stands for the thing in a report whose reason tells what would go wrong if the node stopped. Waiting does
/// not end that.
pub const STOPPING: &str = "without the node";

/// Names what a node has not given away yet, such as `daemon resize`, each with the reason.
pub type RemainingWork =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Vec<(String, String)>> + Send>> + Send + Sync>;

/// Follows the admin log for a node until this is dropped.
#[must_use = "the node follows the admin log until this is dropped"]
pub struct Operators {
    shared: SharedState,
    tasks: Vec<AbortHandle>,
    reporter: Option<AbortHandle>,
}

impl Drop for Operators {
    fn drop(&mut self) {
        self.tasks.iter().chain(&self.reporter).for_each(AbortHandle::abort);
    }
}

/// A statement of this node, and the name of the client that it has acted for.
type PendingStatement = (Statement, Option<String>);

/// What the tasks share.
#[derive(Clone)]
struct SharedState {
    node: MeshNode,
    logs: Logs,
    reconciler: Reconciler,
    /// Until when this node is to be empty, while it is in maintenance and has not reported.
    due: watch::Sender<Option<UnixMillis>>,
    /// When this node was asked about its maintenance, until it has answered.
    asked: watch::Sender<Option<UnixMillis>>,
    /// What this node says for the log of notes and for the admin log, in order.
    notes: mpsc::Sender<PendingStatement>,
    reports: mpsc::Sender<PendingStatement>,
    /// When it said the last thing.
    last_ms: Arc<Mutex<u64>>,
}

fn short(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_ADMIN_TEXT_BYTES)].to_owned()
}

fn verified(event: &Bytes, node: &MeshNode) -> Option<Entry> {
    Entry::from_newer(event.clone()).ok().filter(|entry| entry.verify(MeshKey::of(node)).is_ok())
}

impl Operators {
    /// Follows the log of a mesh, and tells `reconciler` what operators want of its nodes. The node remembers
    /// that in `file` for its next start. It declines a maintenance while it has `objections`, and gives its
    /// orders to `executor`.
    pub fn start(
        node: &MeshNode,
        logs: &Logs,
        reconciler: &Reconciler,
        file: PathBuf,
        objections: Objections,
        executor: Executor,
    ) -> Self {
        let (notes, waiting_notes) = mpsc::channel(MAX_WAITING_NOTES);
        let (reports, waiting_reports) = mpsc::channel(MAX_WAITING_NOTES);
        let shared = SharedState {
            node: node.clone(),
            logs: logs.clone(),
            reconciler: reconciler.clone(),
            due: watch::Sender::default(),
            asked: watch::Sender::default(),
            notes,
            reports,
            last_ms: Arc::default(),
        };
        let SharedState { logs, reconciler, due, asked, .. } = shared.clone();
        let own = node.node_id();
        let paused = reconciler.pause();
        let standing = watch::Sender::default();
        let ordered = shared.clone();
        let running = Mutex::new(JoinSet::new());
        let on_order =
            Arc::new(move |id, order| ordered.carry_out(&executor, &mut lock(&running), id, order));
        let follower =
            Follower { on_order, own, logs, reconciler, node: node.clone(), due, asked, standing };
        follower.remember(&file);
        let changes = follower.standing.subscribe();
        let tasks = vec![
            net_task::spawn(follower.clone().keep(file, changes)).abort_handle(),
            net_task::spawn(follower.follow(paused)).abort_handle(),
            net_task::spawn(shared.clone().write(NOTES_LOG, waiting_notes)).abort_handle(),
            net_task::spawn(shared.clone().write(ADMIN_LOG, waiting_reports)).abort_handle(),
            net_task::spawn(shared.clone().answer(objections)).abort_handle(),
        ];
        Self { shared, tasks, reporter: None }
    }

    /// Accepts only entries with a valid signature for the mesh of a node, also those of newer programs.
    /// Only a mesh that `has_tokens` accepts names of senders: elsewhere no node has checked them.
    pub fn entry_check(node: &MeshNode, has_tokens: bool) -> EntryCheck {
        let node = node.clone();
        Arc::new(move |event| {
            verified(event, &node).is_some() && (has_tokens || Entry::holder(event).is_none())
        })
    }

    /// Names the sender of each valid entry.
    pub fn entry_stamp(node: &MeshNode) -> EntryStamp {
        let node = node.clone();
        Arc::new(move |event, holder| {
            verified(event, &node).map_or_else(|| event.clone(), |entry| entry.stamped(holder))
        })
    }

    /// Reads from the admin log itself who may change the mesh. What a node obeys may be out of date.
    pub fn authority(node: &MeshNode) -> ReadAuthority {
        let node = node.clone();
        Arc::new(move |logs| {
            let node = node.clone();
            Box::pin(async move {
                let mut log = AdminLog::open(MeshKey::of(&node), &logs, AUTHORITY_TIME).await?;
                log.read().await?;
                let now = wall_clock();
                let admin = log.admin().at(now);
                let operators = admin.operators().keys().cloned().collect();
                Ok(Authority { operators, freeze: admin.conditions(now).0.freeze })
            })
        })
    }

    /// Has the node say in the log when it has given everything away for a maintenance, or what it could not.
    pub fn report(&mut self, remains: RemainingWork) {
        let reporter = net_task::spawn(self.shared.clone().report(remains)).abort_handle();
        if let Some(old) = self.reporter.replace(reporter) {
            old.abort();
        }
    }

    /// Notes what another node or a program has had this node do, such as `stopped the daemon resize`. Does not
    /// wait.
    pub fn notes(&self) -> NoteSink {
        let shared = self.shared.clone();
        Arc::new(move |Note { caller, holder, text }| {
            shared.say(Command::Note { by: caller.0, text: short(&text) }, holder);
        })
    }
}

impl SharedState {
    /// Says something as this node, once the log takes it.
    fn say(&self, command: Command, holder: Option<String>) {
        // Others take only what is newer than the last statement.
        let mut last_ms = lock(&self.last_ms);
        *last_ms = wall_clock().0.max(*last_ms + 1);
        let node = self.node.node_id().0;
        let nonce = OsRng.next_u64();
        let queue =
            if matches!(command, Command::Note { .. }) { &self.notes } else { &self.reports };
        let statement = Statement { at_ms: *last_ms, nonce, node, command };
        if let Err(error) = queue.try_send((statement, holder)) {
            tracing::warn!(target: "net::operators", %error, "a note for the audit was dropped");
        }
    }

    /// Appends what this node says, in order. Tries again until the log takes it.
    async fn write(self, log: &str, mut notes: mpsc::Receiver<PendingStatement>) {
        while let Some(said) = notes.recv().await {
            let mut backoff = net_types::Backoff::new(BACKOFF_RANGE);
            while let Err(error) = self.append(log, &said).await {
                tracing::debug!(target: "net::operators", log, %error, "a log takes no notes yet");
                tokio::time::sleep(backoff.pause()).await;
            }
        }
    }

    async fn append(
        &self,
        log: &str,
        (statement, holder): &PendingStatement,
    ) -> Result<(), LogsError> {
        let log = self.logs.open_or_create(log, Settings::default()).await?;
        let sign = |domain, message: &[u8]| self.node.sign(domain, message);
        let entry = statement.seal(MeshKey::of(&self.node), self.node.entity_id(), sign);
        log.append(entry.stamped(holder.as_deref())).await.map(drop)
    }

    /// Begins an order beside the others, so that an emergency does not wait for a long one.
    fn carry_out(&self, executor: &Executor, running: &mut JoinSet<()>, id: EntryId, order: Order) {
        while running.try_join_next().is_some() {}
        let shared = self.clone();
        let work = executor(order.clone());
        let report = move |failures: Vec<(String, String)>| {
            let failures = failures.iter().take(MAX_REMAINING);
            let failures = failures
                .map(|(what, why)| Remaining { what: short(what), why: short(why) })
                .collect();
            shared.say(Command::Outcome { entry: id.0.to_vec().into(), order, failures }, None);
        };
        if running.len() >= MAX_RUNNING_ORDERS {
            return report(vec![(
                "the node".to_owned(),
                "it carries out too many commands. Try again".to_owned(),
            )]);
        }
        running.spawn(async move { report(work.await) });
    }

    /// Answers each request for a maintenance of this node.
    async fn answer(self, objections: Objections) {
        let mut asked = self.asked.subscribe();
        let mut answered = None;
        loop {
            let is_new = |at: &Option<UnixMillis>| at.is_some() && *at != answered;
            let Ok(Some(at)) = asked.wait_for(is_new).await.map(|at| *at) else { return };
            let objections = match &self.reconciler.current_conditions().await.freeze {
                Some(freeze) => vec![freeze.to_string()],
                None => objections().await,
            };
            let objection = |why: &String| Remaining { what: STOPPING.to_owned(), why: short(why) };
            let objections = objections.iter().take(MAX_REMAINING).map(objection).collect();
            self.say(Command::Answer { asked_ms: at.0, objections }, None);
            answered = Some(at);
        }
    }

    /// Reports how each maintenance of this node begins.
    async fn report(self, remains: RemainingWork) {
        let mut due = self.due.subscribe();
        loop {
            if due.wait_for(Option::is_some).await.is_err() {
                return;
            }
            // The maintenance may have ended while the node was off.
            let conditions = self.reconciler.current_conditions().await;
            let Some(until) = *due.borrow() else { continue };
            let remaining = remains().await;
            if remaining.iter().any(|(what, _)| what != STOPPING) && wall_clock() < until {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            let remaining = remaining.iter().take(MAX_REMAINING);
            let frozen = conditions.freeze.as_ref().map(ToString::to_string);
            let remaining = remaining.map(|(what, why)| Remaining {
                what: short(what),
                why: short(frozen.as_ref().unwrap_or(why)),
            });
            self.say(Command::Drained { remaining: remaining.collect() }, None);
            // It is read here again. Until then, there is nothing new to say.
            let _ = timeout(READ_TIME, due.wait_for(Option::is_none)).await;
        }
    }
}
