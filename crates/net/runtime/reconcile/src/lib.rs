//! The reconciliation loop of a node: keeps daemons running, and logs and blobs fully replicated.
//!
//! Each system has a [`Task`] that compares the desired state with the actual state. The [`Reconciler`] runs
//! the tasks, passes them the operators' [`Conditions`], and keeps recent [`Action`]s with their reasons.
//! Changes that callers request go to the [`Audit`].
//!
//! Invariant: a task changes something only through [`Reconciler::begin`], which refuses everything while the
//! mesh is frozen, and while the node is still reading whether it is ([`Reconciler::pause`]).

mod actions;
mod audit;
mod conditions;

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_types::lock;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use actions::Actions;
pub use actions::{Action, Outcome};
pub use audit::{Audit, Failed, Holders, Note, NoteSink};
pub use conditions::{Conditions, Freeze, Membership, Service};

/// Says what would stop or be at risk without a node, which then declines to be emptied.
pub type Objections =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Vec<String>> + Send>> + Send + Sync>;

/// Compares the desired state of one system with the actual one.
pub trait Task: Send + 'static {
    /// Runs one pass, which starts a few actions at most. Returns the time until the next pass, which comes
    /// sooner if the conditions change.
    fn reconcile(&mut self) -> impl Future<Output = Duration> + Send;
}

/// Runs and records the actions that a node takes by itself. Cheap to clone.
#[derive(Clone, Default)]
pub struct Reconciler(Arc<Parts>);

#[derive(Default)]
struct Parts {
    actions: Mutex<Actions>,
    conditions: watch::Sender<Arc<Conditions>>,
    /// What `conditions` is made of.
    desired: Mutex<(Conditions, Membership)>,
    changed: watch::Sender<()>,
    /// How many [`Paused`] exist.
    pauses: watch::Sender<usize>,
}

/// No action begins until this is dropped.
#[must_use = "the pause ends when this is dropped"]
pub struct Paused(Reconciler);

impl Drop for Paused {
    fn drop(&mut self) {
        self.0.0.pauses.send_modify(|pauses| *pauses -= 1);
        // Tasks look again at once.
        self.0.0.conditions.send_modify(|_| ());
    }
}

/// A task that runs until this is dropped.
#[must_use = "the task runs until this is dropped"]
pub struct Running(AbortHandle);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// An action that was begun. Dropping it means that the action was interrupted.
#[must_use = "say how the action ended"]
pub struct ActionGuard {
    reconciler: Reconciler,
    id: u64,
}

impl ActionGuard {
    /// Notes how the action ended.
    pub fn end(mut self, result: Result<(), String>) {
        self.finish(result);
    }

    /// The same for an action that is part of something larger.
    pub fn finish(&mut self, result: Result<(), String>) {
        let outcome = result.map_or_else(Outcome::Failed, |()| Outcome::Done);
        self.reconciler.note(|actions| actions.end(self.id, outcome));
    }
}

impl Drop for ActionGuard {
    fn drop(&mut self) {
        let outcome = Outcome::Failed("interrupted".to_owned());
        self.reconciler.note(|actions| actions.end(self.id, outcome));
    }
}

impl Reconciler {
    /// Runs a task beside the others, since an action of one system may take minutes.
    pub fn run(&self, mut task: impl Task) -> Running {
        let mut conditions = self.0.conditions.subscribe();
        let look = async move {
            loop {
                let pause = task.reconcile().await;
                // The sender lives as long as the tasks.
                let _ = tokio::time::timeout(pause, conditions.changed()).await;
            }
        };
        Running(net_task::spawn(look).abort_handle())
    }

    /// What operators want of the nodes now.
    pub fn conditions(&self) -> Arc<Conditions> {
        self.0.conditions.borrow().clone()
    }

    /// The same, once no pause lasts. A command waits for this before it changes something.
    pub async fn current_conditions(&self) -> Arc<Conditions> {
        // The sender lives as long as `self`.
        let _ = self.0.pauses.subscribe().wait_for(|pauses| *pauses == 0).await;
        self.conditions()
    }

    /// Says that the conditions may be out of date, since the node has just started. The caller must end the
    /// pause within seconds.
    pub fn pause(&self) -> Paused {
        self.0.pauses.send_modify(|pauses| *pauses += 1);
        Paused(self.clone())
    }

    /// Tells when the conditions change.
    pub fn watch_conditions(&self) -> watch::Receiver<Arc<Conditions>> {
        self.0.conditions.subscribe()
    }

    /// Says what operators want of the nodes from now on.
    pub fn set_conditions(&self, new: Conditions) {
        self.request_change(|(conditions, _)| *conditions = new);
    }

    /// Says what the cluster wants of its members from now on.
    pub fn set_membership(&self, new: Membership) {
        self.request_change(|(_, membership)| *membership = new);
    }

    fn request_change(&self, change: impl FnOnce(&mut (Conditions, Membership))) {
        let mut desired = lock(&self.0.desired);
        change(&mut desired);
        let (mut new, Membership { leaving, tolerated_failures }) = desired.clone();
        new.nodes.extend(leaving.into_iter().map(|node| (node, Service::Leaving)));
        new.tolerated_failures = new.tolerated_failures.max(tolerated_failures);
        self.0.conditions.send_if_modified(|conditions| {
            let is_new = **conditions != new;
            if is_new {
                *conditions = Arc::new(new);
            }
            is_new
        });
    }

    /// Begins an action, such as `move replicas` of `log clicks`, and notes its reason. Returns nothing while
    /// the mesh is frozen, and during a pause.
    pub fn begin(&self, what: &str, subject: &str, reason: &str) -> Option<ActionGuard> {
        if *self.0.pauses.borrow() > 0 {
            return None;
        }
        let is_frozen = self.conditions().freeze.is_some();
        let outcome = if is_frozen { Outcome::Frozen } else { Outcome::Running };
        let id =
            self.note(|actions| actions.begin(net_clock::now(), (what, subject, reason), outcome));
        tracing::info!(target: "net::reconcile", what, subject, reason, is_frozen, "action");
        (!is_frozen).then(|| ActionGuard { reconciler: self.clone(), id })
    }

    /// The last actions of this node, the oldest first.
    pub fn actions(&self) -> Vec<Action> {
        lock(&self.0.actions).list()
    }

    /// Tells when there are new actions, or one has ended.
    pub fn watch_actions(&self) -> watch::Receiver<()> {
        self.0.changed.subscribe()
    }

    fn note<T>(&self, note: impl FnOnce(&mut Actions) -> T) -> T {
        let noted = note(&mut lock(&self.0.actions));
        self.0.changed.send_replace(());
        noted
    }
}
