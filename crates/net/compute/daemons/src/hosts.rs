//! The table of daemons on this node: starts, restarts and stops their tasks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use net_types::{Instant, lock};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant as Clock, timeout};

use crate::backoff::RestartDelay;
use crate::host::{Host, HostFault, Local, Signal};
use crate::limits::MAX_REPORTED_DAEMONS;
use crate::operator::{abandon, hold_crashed, read_history};
use crate::placement::AvoidList;
use crate::protocol::{Assignment, DaemonInfo};
use crate::world::{Fault, World};

/// Time between two checks of daemons that leave.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time for which a node keeps the state of a daemon ready after it was asked to.
const STANDBY_TIME: Duration = Duration::from_secs(180);
/// Time between two renewals of that, while the supervisor's call is open.
const RENEW_INTERVAL: Duration = Duration::from_secs(60);
/// The longest wait for a change of what a node does for a daemon.
pub(crate) const CHANGE_TIME: Duration = Duration::from_secs(6 * 3_600);
/// The phase of a daemon that the node does nothing more for.
const ENDED: &str = "ended";
/// Time until a daemon is tried again that could not start for reasons outside of it.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Starts and restarts the daemons of this node.
pub(crate) struct Hosts<W: World> {
    world: W,
    slots: Mutex<BTreeMap<String, Slot>>,
    /// Whether the node takes no more daemons.
    is_closed: AtomicBool,
    pub(crate) vitals: Mutex<AvoidList>,
}

struct Slot {
    signal: watch::Sender<Signal>,
    local: Arc<watch::Sender<Local>>,
    task: JoinHandle<()>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<W: World> Hosts<W> {
    pub(crate) fn new(world: W) -> Self {
        Self {
            world,
            slots: Mutex::default(),
            vitals: Mutex::new(AvoidList::new(Clock::now())),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Has this node look after a daemon, as its host or beside it. `gone` is the incarnation whose host is
    /// believed to be gone. With `is_standby`, the node keeps the state ready for [`STANDBY_TIME`]. Returns
    /// what the node does for the daemon; nothing if it takes no more daemons.
    pub(crate) fn ensure(&self, name: &str, gone: Option<u64>, is_standby: bool) -> Option<Local> {
        let mut slots = lock(&self.slots);
        slots.retain(|_, slot| !slot.task.is_finished());
        if self.is_closed.load(Ordering::Relaxed) && !slots.contains_key(name) {
            return None;
        }
        let slot = slots.entry(name.to_owned()).or_insert_with(|| {
            let (signal, receiver) = watch::channel(Signal::default());
            let local = Local { phase: "starting", ..Local::default() };
            let local = Arc::new(watch::Sender::new(local));
            let work = run_daemon(self.world.clone(), name.to_owned(), receiver, local.clone());
            Slot { signal, local, task: net_task::spawn(work) }
        });
        if gone.is_some() {
            slot.signal
                .send_if_modified(|signal| std::mem::replace(&mut signal.gone, gone) != gone);
        }
        if is_standby {
            let until = Clock::now() + STANDBY_TIME;
            slot.signal.send_if_modified(|signal| {
                let is_new = signal.standby_until.is_none_or(|until| until < Clock::now());
                signal.standby_until = Some(until);
                is_new
            });
        }
        let local = slot.local.borrow().clone();
        Some(local)
    }

    /// Waits until the node does something else for a daemon than `known`, for [`CHANGE_TIME`] at most. Returns
    /// what it does; nothing if it does nothing. With `is_standby`, the node keeps the state ready meanwhile.
    pub(crate) async fn changed(
        &self,
        name: &str,
        known: Option<&Assignment>,
        is_standby: bool,
    ) -> Option<Local> {
        let mut local = lock(&self.slots).get(name)?.local.subscribe();
        let is_new =
            |local: &Local| known != Some(&Assignment::from(local)) || local.phase == ENDED;
        let renew = async {
            loop {
                tokio::time::sleep(RENEW_INTERVAL).await;
                self.ensure(name, None, true);
            }
        };
        tokio::select! {
            biased;
            is_alive = async { local.wait_for(is_new).await.is_ok() } => is_alive.then_some(())?,
            () = tokio::time::sleep(CHANGE_TIME) => {}
            () = renew, if is_standby => {}
        }
        let local = local.borrow().clone();
        (local.phase != ENDED).then_some(local)
    }

    /// Says whether the node takes daemons that it does not have.
    pub(crate) fn close(&self, is_closed: bool) {
        self.is_closed.store(is_closed, Ordering::Relaxed);
    }

    /// Has the node do no more for one daemon.
    pub(crate) fn dismiss(&self, name: &str) {
        if let Some(slot) = lock(&self.slots).get(name) {
            slot.signal.send_modify(|signal| signal.leaves = true);
        }
    }

    /// Starts the program of a daemon again. Unless that is forced, it saves its state first.
    pub(crate) fn restart(&self, name: &str, is_forced: bool) {
        let mut slots = lock(&self.slots);
        let Some(slot) = slots.get_mut(name) else { return };
        slot.signal.send_modify(|signal| signal.restarts += 1);
        if is_forced {
            let work = run_daemon(
                self.world.clone(),
                name.to_owned(),
                slot.signal.subscribe(),
                slot.local.clone(),
            );
            slot.task.abort();
            slot.task = net_task::spawn(work);
        }
    }

    /// Saves all daemons and lets other nodes have them. Returns once that is done.
    pub(crate) async fn leave(&self) {
        self.close(true);
        lock(&self.slots).values().for_each(|slot| {
            slot.signal.send_modify(|signal| signal.leaves = true);
        });
        while !self.list().is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// What the node does, by the names of daemons.
    pub(crate) fn list(&self) -> BTreeMap<String, Local> {
        let slots = lock(&self.slots);
        let running = slots.iter().filter(|(_, slot)| !slot.task.is_finished());
        running.map(|(name, slot)| (name.clone(), slot.local.borrow().clone())).collect()
    }

    /// The status of the daemons that sleep here, as far as it fits into one answer.
    pub(crate) fn asleep(&self) -> Vec<DaemonInfo> {
        let running = self.list().into_values().filter(|local| local.phase == "running");
        let asleep = running.filter_map(|local| local.asleep.as_deref().cloned());
        asleep.take(MAX_REPORTED_DAEMONS).collect()
    }

    /// What the node does for one daemon.
    pub(crate) fn get(&self, name: &str) -> Option<Local> {
        let slots = lock(&self.slots);
        slots
            .get(name)
            .filter(|slot| !slot.task.is_finished())
            .map(|slot| slot.local.borrow().clone())
    }

    /// Does nothing more for any daemon. Others find that out.
    pub(crate) fn clear(&self) {
        lock(&self.slots).clear();
    }
}

/// Looks after one daemon until it ends here.
async fn run_daemon<W: World>(
    world: W,
    name: String,
    signal: watch::Receiver<Signal>,
    local: Arc<watch::Sender<Local>>,
) {
    keep(world, &name, signal, &local).await;
    local.send_modify(|local| local.phase = ENDED);
}

/// Runs a daemon again whenever it fails, until it ends here.
async fn keep<W: World>(
    world: W,
    name: &str,
    signal: watch::Receiver<Signal>,
    local: &Arc<watch::Sender<Local>>,
) {
    let mut backoff = RestartDelay::default();
    let started = Clock::now();
    loop {
        let (fault, host) =
            match Host::open(world.clone(), name, signal.clone(), local.clone()).await {
                Err(fault) => (fault, None),
                Ok(mut host) => match host.run().await {
                    Ok(_) => return,
                    Err(fault) => (fault, Some(host)),
                },
            };
        let has_crashed = matches!(fault, HostFault::Crash(_));
        let (reason, wait, phase) = match fault {
            // The daemon was removed.
            HostFault::Fault(Fault::Missing) => return,
            HostFault::Astray => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            HostFault::Crash(reason) => {
                let now = Instant::from_nanos(started.elapsed().as_nanos() as u64);
                let (wait, is_loop) = backoff.crashed(now);
                local.send_modify(|local| {
                    local.has_crashed = true;
                    local.last_crash = Some(reason.clone());
                });
                (reason, wait, if is_loop { "crash loop" } else { "waiting" })
            }
            HostFault::Fault(Fault::Final(reason)) => (reason, 10 * RETRY_DELAY, "failed"),
            HostFault::Fault(fault) => (fault.to_string(), RETRY_DELAY, "waiting"),
        };
        tracing::warn!(target: "net::daemons", daemon = %name, %reason, "a daemon has stopped");
        let text = format!("stopped, next start in {} s: {reason}", wait.as_secs());
        if let Some(mut host) = host {
            // If even that fails, the reason is still shown.
            let _ = timeout(RETRY_DELAY, host.append_lines(vec![text])).await;
        }
        local.send_modify(|local| (local.phase, local.reason) = (phase, Some(reason)));
        if !wait_for_restart(&world, name, signal.clone(), wait, has_crashed).await {
            return;
        }
    }
}

/// Waits, unless an operator wants something else of the daemon. Returns false if it is to end here.
async fn wait_for_restart<W: World>(
    world: &W,
    name: &str,
    mut signal: watch::Receiver<Signal>,
    wait: Duration,
    has_crashed: bool,
) -> bool {
    let until = Clock::now() + wait;
    let gone = signal.borrow().gone;
    let before = read_history(world, name).await.ok().and_then(|history| history.spec);
    while Clock::now() < until {
        let time = RETRY_DELAY.min(until.saturating_duration_since(Clock::now()));
        let leaves = signal.wait_for(|signal| signal.leaves);
        let is_leaving = timeout(time, leaves).await.is_ok();
        let history = read_history(world, name).await.ok();
        if has_crashed && history.as_ref().is_some_and(|it| it.group.awaits_position()) {
            // After a failure, the next round tries again.
            let _ = hold_crashed(world, name).await;
        }
        let own = world.own();
        let (host, spec) = history.map_or((None, None), |history| (history.host, history.spec));
        // A program that crashes never gets as far as a handover.
        let target = spec.as_ref().and_then(|spec| spec.target).filter(|target| *target != own);
        let is_moving = has_crashed && host == Some(own) && target.is_some();
        if is_leaving || is_moving || spec.as_ref().is_some_and(|spec| !spec.is_running) {
            // The program does not run, so there is nothing to save.
            return abandon(world, name).await.is_err();
        }
        if spec.is_some() && spec != before || signal.borrow().gone != gone {
            return true;
        }
    }
    true
}
