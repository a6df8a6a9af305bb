//! The task that follows the admin log and applies its commands on this node.
//!
//! After a restart, a node applies its cached commands until it has read the log to its end. Its background
//! tasks change nothing meanwhile. The node waits at most [`START_READ_TIME`] to find the log, and as long
//! again to read it. So a mesh still repairs itself if the admin log has no majority.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use net_node::{MeshNode, NodeId, wall_clock};
use net_reconcile::{Paused, Reconciler};
use net_redex::{ADMIN_LOG, Log, Logs, LogsError};
use net_types::UnixMillis;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::active::ActiveCommands;
use crate::limits::{COMMAND_FRESHNESS, START_READ_TIME};
use crate::record::MeshKey;
use crate::shared::BACKOFF_RANGE;
use crate::state::Admin;
use crate::{Applied, EntryId, Order};

/// Time between two questions for the list of logs, while the node starts.
const LIST_RETRY: Duration = Duration::from_millis(100);
/// Longest wait for a time of the wall clock, which people may set.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The wait while nothing changes by itself.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Reads the admin log and applies its commands.
#[derive(Clone)]
pub(crate) struct Follower {
    pub(crate) own: NodeId,
    pub(crate) logs: Logs,
    pub(crate) reconciler: Reconciler,
    pub(crate) node: MeshNode,
    /// Until when this node is to be empty, while it is in maintenance and has not reported.
    pub(crate) due: watch::Sender<Option<UnixMillis>>,
    /// When this node was asked about its maintenance, until it has answered.
    pub(crate) asked: watch::Sender<Option<UnixMillis>>,
    /// Takes the orders that this node is to carry out.
    pub(crate) on_order: Arc<dyn Fn(EntryId, Order) + Send + Sync>,
    /// What the node obeys.
    pub(crate) standing: watch::Sender<ActiveCommands>,
}

/// The sequence number after the last event, once the log has a leader.
async fn end_of(log: &Log) -> u64 {
    let mut backoff = net_types::Backoff::new(BACKOFF_RANGE);
    loop {
        if let Ok(end) = log.end().await {
            return end;
        }
        sleep(backoff.pause()).await;
    }
}

impl Follower {
    /// Obeys what the node knew when it stopped.
    pub(crate) fn remember(&self, file: &Path) {
        match ActiveCommands::load(file) {
            Ok(standing) => self.publish(standing),
            Err(error) => {
                tracing::warn!(target: "net::operators", ?file, %error, "cannot read the last commands of operators");
            }
        }
    }

    /// Saves each change of what the node obeys, and ends commands whose time is over.
    pub(crate) async fn keep(self, file: PathBuf, mut changes: watch::Receiver<ActiveCommands>) {
        loop {
            if timeout(self.obey(), changes.changed()).await.is_err() {
                continue;
            }
            let standing = changes.borrow_and_update().clone();
            let file = file.clone();
            if let Ok(Err(error)) = net_task::spawn_blocking(move || standing.save(&file)).await {
                tracing::warn!(target: "net::operators", %error, "cannot save the commands of operators");
            }
        }
    }

    /// Follows the log once there is one.
    pub(crate) async fn follow(self, paused: Paused) {
        let has_log = timeout(START_READ_TIME, self.has_log()).await.ok();
        if has_log == Some(false) {
            self.publish(ActiveCommands::default());
        }
        let mut paused = (has_log == Some(true)).then_some(paused);
        let mut is_late = has_log.is_none();
        loop {
            let log = self.logs.listed(ADMIN_LOG, None).await;
            if std::mem::take(&mut is_late) {
                // The node has found its mesh only now.
                paused = Some(self.reconciler.pause());
            }
            self.follow_log(&log, paused.take()).await;
        }
    }

    /// Whether the mesh has an admin log, once that is certain.
    async fn has_log(&self) -> bool {
        let decided = async {
            loop {
                match self.logs.is_listed(ADMIN_LOG).await {
                    Ok(is_listed) => return is_listed,
                    Err(_) => sleep(LIST_RETRY).await,
                }
            }
        };
        tokio::select! {
            _ = self.logs.listed(ADMIN_LOG, None) => true,
            is_listed = decided => is_listed,
        }
    }

    /// Follows one log until another one has its name, or events were lost.
    async fn follow_log(&self, log: &Log, mut paused: Option<Paused>) {
        let mut admin = Admin::new(MeshKey::of(&self.node));
        let mut next = 0;
        let mut events = log.follow(0);
        let mut replaced = pin!(self.logs.listed(ADMIN_LOG, Some(log.id())));
        let mut end = None;
        let mut asked = pin!(end_of(log));
        let mut is_late = false;
        let mut deadline = pin!(sleep(START_READ_TIME));
        loop {
            // Without a leader, the longest part of the log that the node has ever read counts.
            let is_read = end.map_or_else(|| is_late && next > self.known(log), |end| next >= end);
            if is_read {
                self.publish(ActiveCommands { log: log.id().to_owned(), next, ..admin.standing() });
                let asked = admin.asked(self.own);
                self.asked.send_if_modified(|known| std::mem::replace(known, asked) != asked);
            }
            paused.take_if(|_| is_read || is_late);
            tokio::select! {
                found = &mut asked, if end.is_none() => end = Some(found),
                () = &mut deadline, if !is_late => is_late = true,
                _ = &mut replaced => return,
                batch = events.next_batch() => match batch {
                    Some(Ok(batch)) => {
                        for event in batch {
                            next = event.seq + 1;
                            let applied = admin.apply(&event.data, event.time);
                            if applied.is_none() {
                                tracing::warn!(target: "net::operators", seq = event.seq, "an unknown entry of the admin log");
                            }
                            tracing::debug!(target: "net::operators", ?applied, "an entry of the admin log");
                            applied.iter().for_each(|it| self.take_order(log, event.seq, it));
                        }
                    }
                    Some(Err(LogsError::Lost { .. })) => return,
                    failed => {
                        tracing::debug!(target: "net::operators", ?failed, "cannot follow the admin log");
                        sleep(BACKOFF_RANGE.0).await;
                        events = log.follow(next);
                    }
                },
            }
        }
    }

    fn take_order(&self, log: &Log, seq: u64, entry: &Applied) {
        let age = Duration::from_millis(wall_clock().0.saturating_sub(entry.at.0));
        let is_due = entry.node == self.own && seq >= self.known(log) && age <= COMMAND_FRESHNESS;
        if let Some(order) = entry.order().filter(|_| is_due) {
            (self.on_order)(entry.id, order.clone());
        }
    }

    /// How many events of a log the node obeys.
    fn known(&self, log: &Log) -> u64 {
        let standing = self.standing.borrow();
        if standing.log == log.id() { standing.next } else { 0 }
    }

    fn publish(&self, new: ActiveCommands) {
        self.standing.send_if_modified(|known| std::mem::replace(known, new) != *known);
        self.obey();
    }

    /// Does what the log says, and returns the time until that changes by itself.
    fn obey(&self) -> Duration {
        // The borrow lasts, so that no older commands overwrite newer ones.
        let standing = self.standing.borrow();
        let now = wall_clock();
        let (conditions, next) = standing.conditions(now);
        let due = standing.report_of(self.own, now);
        self.reconciler.set_conditions(conditions);
        self.due.send_if_modified(|known| std::mem::replace(known, due) != due);
        let pause = next.map(|next| Duration::from_millis(next.0.saturating_sub(now.0)));
        pause.map_or(FOREVER, |pause| pause.min(CLOCK_CHECK_INTERVAL))
    }
}
