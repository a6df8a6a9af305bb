//! Resizes a group of daemon replicas, and keeps their settings equal to those of the first replica.
//!
//! The supervisor of the first replica does this work. For a resize, all replicas pause. The first replica gets
//! the new partitioning, and the others copy it from its history. Every step is recorded in the histories, so
//! another node can resume after a crash, and a former supervisor changes nothing.
//!
//! Invariant: a replica gets a partitioning only after the first replica has it, and after all new replicas
//! exist.

use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::stream::iter;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use net_reconcile::ActionGuard;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::group::{MAX_REPLICAS, Part, partitioning, replica};
use crate::history::History;
use crate::operator::{self, ask, read_history};
use crate::record::{DaemonCommand, Group, Record, Spec};
use crate::supervisor::Mesh;
use crate::world::Fault;

/// Replicas that are visited at the same time.
const PARALLEL_REPLICAS: usize = 16;
/// Time for a step of one replica, and between two attempts.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time between two checks of replicas that are to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What the other replicas were told last.
type SentConfig = (Spec, u32, u32, u64);

/// An attempt that is under way. It ends when this is dropped.
struct Attempt {
    told: SentConfig,
    work: JoinHandle<Result<(), Fault>>,
    begun: ActionGuard,
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.work.abort();
    }
}

/// The progress of aligning a group with its first replica.
#[derive(Default)]
pub(crate) struct State {
    told: Option<SentConfig>,
    attempt: Option<Attempt>,
    retry_at: Option<Instant>,
}

impl State {
    /// Has the other replicas do what the first one does, without waiting for that. Returns when to look again,
    /// if that is needed.
    pub(crate) fn reconcile<M: Mesh>(
        &mut self,
        mesh: &M,
        name: &str,
        history: &History,
    ) -> Option<Instant> {
        let now = Instant::now();
        if let Some(attempt) = &self.attempt {
            if !attempt.work.is_finished() {
                return Some(now + POLL_INTERVAL);
            }
            self.finish(now);
        }
        let Group { index, replicas, standbys, change, applied, .. } = history.group;
        let spec = history.spec.clone().filter(|_| index == 0 && change > 0)?;
        let told = (spec.shared(), replicas, standbys, applied);
        if self.told.as_ref() == Some(&told) && applied == change {
            return None;
        }
        if let Some(at) = self.retry_at.filter(|at| *at > now) {
            return Some(at);
        }
        let reason = if applied == change {
            "the group has changed".to_owned()
        } else {
            format!("the group is to have {replicas} replicas")
        };
        let begun = mesh.reconciler().begin("change replicas", name, &reason)?;
        let mesh = mesh.clone();
        let name = name.to_owned();
        let spec = told.0.clone();
        let group = history.group.clone();
        let work = net_task::spawn(async move { align(&mesh, &name, &spec, &group).await });
        self.attempt = Some(Attempt { told, work, begun });
        Some(now + POLL_INTERVAL)
    }

    /// Takes note of how the last attempt ended.
    fn finish(&mut self, now: Instant) {
        let Some(mut attempt) = self.attempt.take() else { return };
        let ended = (&mut attempt.work).now_or_never().and_then(Result::ok);
        let done = ended.unwrap_or_else(|| Err(Fault::Passing("it was interrupted".to_owned())));
        self.retry_at = done.is_err().then_some(now + RETRY_DELAY);
        if done.is_ok() {
            self.told = Some(attempt.told.clone());
        }
        attempt.begun.finish(done.map_err(|fault| fault.to_string()));
    }
}

/// The history of a replica, if there is one.
async fn find<M: Mesh>(mesh: &M, name: &str) -> Result<Option<History>, Fault> {
    match read_history(mesh, name).await {
        Ok(history) => Ok(Some(history).filter(|history| history.spec.is_some())),
        Err(Fault::Missing) => Ok(None),
        Err(fault) => Err(fault),
    }
}

/// Gives a step of one replica its time. A change as a whole takes as long as the group needs.
async fn step<T>(replica: &str, work: impl Future<Output = Result<T, Fault>>) -> Result<T, Fault> {
    let late = |_| Err(Fault::Passing(format!("the replica {replica} is not ready")));
    timeout(STEP_TIMEOUT, work).await.unwrap_or_else(late)
}

async fn align<M: Mesh>(mesh: &M, name: &str, spec: &Spec, group: &Group) -> Result<(), Fault> {
    let mut others = Vec::new();
    // An attempt that was interrupted may have left gaps, but only among the last indexes that it visited.
    for first in (1..MAX_REPLICAS).step_by(PARALLEL_REPLICAS) {
        let visits = (first..MAX_REPLICAS).take(PARALLEL_REPLICAS).map(|index| async move {
            let replica = replica(name, index);
            let exists = step(&replica, visit(mesh, &replica, (spec, group, index))).await?;
            Ok::<_, Fault>(exists.then_some(replica))
        });
        let found = try_join_all(visits).await?;
        let is_last = found.contains(&None);
        others.extend(found.into_iter().flatten());
        if is_last {
            break;
        }
    }
    if spec.is_running { change(mesh, name, &others, group).await } else { Ok(()) }
}

/// Creates a replica, or has it follow its group. Returns whether the group has this replica.
async fn visit<M: Mesh>(mesh: &M, name: &str, wanted: (&Spec, &Group, u32)) -> Result<bool, Fault> {
    let (spec, group, index) = wanted;
    match find(mesh, name).await? {
        Some(found) if found.group.index == index => {
            if spec.is_running {
                // Hold first: an ended replica would otherwise end again before it gets new partitionings.
                begin_hold(mesh, name, &found.group, group.change).await?;
            }
            follow(mesh, name, &found, wanted).await.map(|()| true)
        }
        _ if index >= group.replicas => Ok(false),
        Some(_) => Err(taken(name)),
        None => {
            let part = Group { index, held: Some(group.change), ..group.clone() };
            let part = Group { applied: 0, held_at: Vec::new(), ..part };
            operator::create(mesh, name, spec, vec![Record::Grouped { group: part }])
                .await?
                .then_some(true)
                .ok_or_else(|| taken(name))
        }
    }
}

/// Fails if a daemon that is no replica has the name of one of so many replicas.
pub(crate) async fn check_names<M: Mesh>(mesh: &M, name: &str, replicas: u32) -> Result<(), Fault> {
    let check = |index| async move {
        let replica = replica(name, index);
        match find(mesh, &replica).await? {
            Some(found) if found.group.index != index => Err(taken(&replica)),
            Some(_) | None => Ok(()),
        }
    };
    iter(1..replicas).map(check).buffer_unordered(PARALLEL_REPLICAS).try_collect().await
}

fn taken(name: &str) -> Fault {
    Fault::Final(format!("another daemon has the name {name:?}, which a replica needs. Remove it"))
}

/// Tells a replica what has changed of its group.
async fn follow<M: Mesh>(
    mesh: &M,
    name: &str,
    found: &History,
    (spec, group, index): (&Spec, &Group, u32),
) -> Result<(), Fault> {
    let own = found.spec.as_ref().ok_or(Fault::Missing)?;
    if own.program != spec.program {
        ask(mesh, name, DaemonCommand::Program { program: spec.program.clone() }).await?;
    }
    let replicas = group.replicas;
    let standbys = group.standbys;
    if (found.group.replicas, found.group.standbys) != (replicas, standbys) {
        ask(mesh, name, DaemonCommand::Scale { replicas, standbys }).await?;
    }
    let is_over = found.group.is_over && index >= replicas;
    match (own.is_running, spec.is_running) {
        (false, true) if !is_over && !found.needs_person() => {
            ask(mesh, name, DaemonCommand::Start {}).await
        }
        (true, false) => ask(mesh, name, DaemonCommand::Stop {}).await,
        _ => Ok(()),
    }
}

async fn begin_hold<M: Mesh>(mesh: &M, name: &str, part: &Group, change: u64) -> Result<(), Fault> {
    if part.applied < change && part.held < Some(change) {
        ask(mesh, name, DaemonCommand::Hold { change }).await
    } else {
        Ok(())
    }
}

/// Has a replica stop where it is, unless it has the partitionings of the change. Returns its part.
async fn hold<M: Mesh>(mesh: &M, name: &str, change: u64) -> Result<Part, Fault> {
    let found = read_history(mesh, name).await?.group;
    begin_hold(mesh, name, &found, change).await?;
    loop {
        let part = Part::from(read_history(mesh, name).await?);
        let found = &part.group;
        // One that has ended has handled all of its events.
        let is_held = found.held == Some(change) && (found.is_over || !found.held_at.is_empty());
        if found.applied >= change || is_held {
            return Ok(part);
        }
        if found.held > Some(change) {
            return Err(Fault::Passing("there is a later change".to_owned()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Changes who gets which events, if that is due.
async fn change<M: Mesh>(
    mesh: &M,
    name: &str,
    others: &[String],
    group: &Group,
) -> Result<(), Fault> {
    let change = group.change;
    let mut parts = vec![step(name, hold(mesh, name, change)).await?];
    for some in others.chunks(PARALLEL_REPLICAS) {
        parts.extend(
            try_join_all(some.iter().map(|other| step(other, hold(mesh, other, change)))).await?,
        );
    }
    if parts.iter().all(|part| part.group.applied >= change) {
        return Ok(());
    }
    let text =
        "the number of replicas changed too often. Their hosts have to save their states first";
    let too_many = || Fault::Passing(text.to_owned());
    let partitionings = partitioning(&parts, group.replicas, change).ok_or_else(too_many)?;
    step(name, ask(mesh, name, DaemonCommand::Partition { change, partitionings })).await?;
    // Another node may have been quicker, or there is a later change.
    let first = Part::from(step(name, read_history(mesh, name)).await?);
    if first.group.applied != change {
        return Err(Fault::Passing("there is a later change".to_owned()));
    }
    parts.push(first);
    let partitionings = partitioning(&parts, group.replicas, change).ok_or_else(too_many)?;
    for (some, parts) in others.chunks(PARALLEL_REPLICAS).zip(parts[1..].chunks(PARALLEL_REPLICAS))
    {
        let told = some.iter().zip(parts).map(|(other, part)| {
            let partitioning = (part.group.applied < change)
                .then(|| DaemonCommand::Partition { change, partitionings: partitionings.clone() });
            step(other, release(mesh, other, partitioning))
        });
        try_join_all(told).await?;
    }
    Ok(())
}

/// Lets a replica continue, with new partitionings unless it has them.
async fn release<M: Mesh>(
    mesh: &M,
    name: &str,
    partitioning: Option<DaemonCommand>,
) -> Result<(), Fault> {
    if let Some(partitioning) = partitioning {
        ask(mesh, name, partitioning).await?;
    }
    let found = read_history(mesh, name).await?;
    if !found.is_wanted() && !found.group.is_over && !found.needs_person() {
        // It has events from before a change that came soon after another one.
        ask(mesh, name, DaemonCommand::Start {}).await
    } else {
        Ok(())
    }
}
