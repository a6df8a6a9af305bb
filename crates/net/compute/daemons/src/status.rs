//! Builds the status of daemons for operators.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::iter;
use tokio::time::timeout;

use crate::chain::Chain;
use crate::history::History;
use crate::journal;
use crate::node::NodeWorld;
use crate::operator::read_history;
use crate::placement::Nodes;
use crate::protocol::{DaemonInfo, DaemonsError, DaemonsResult, NewDaemon, Progress, SEEN};
use crate::record::{Skip, Spec};
use crate::world::{Fault, Journal, World};

/// Daemons that are looked at together.
const PARALLEL_READS: usize = 16;
/// Time for the inputs to tell where they end.
const LAG_TIME: Duration = Duration::from_secs(2);

/// The method that lists the sleeping daemons of a node, and the time for its answer.
pub(crate) const ASLEEP: &str = "asleep";
const ASLEEP_TIME: Duration = Duration::from_secs(1);

/// What the history of a daemon says.
pub(crate) fn info(name: &str, identity: String, spec: &Spec, history: &History) -> DaemonInfo {
    let text = |text: &String| (!text.is_empty()).then(|| text.clone());
    let saved = history.saved.as_ref().map(|saved| &saved.program);
    let group = &history.group;
    DaemonInfo {
        name: name.to_owned(),
        identity,
        settings: NewDaemon {
            program: spec.program.clone(),
            inputs: spec.inputs.iter().map(|input| input.name.clone()).collect(),
            output: text(&spec.output),
            requires: text(&spec.requires),
            replicas: if group.replicas > 1 { group.replicas } else { 0 },
            standbys: group.standbys,
            key: text(&spec.key),
        },
        program: saved.unwrap_or(&spec.program).clone(),
        is_wanted: spec.is_running,
        host: history.host,
        target: spec.target,
        incarnation: history.incarnation,
        read: history.read.clone(),
        output_at: history.output_at,
        dropped: history.dropped,
        parent: spec.lineage.first().map(|proof| proof.point.parent.clone()),
        shared_from: group
            .partitionings
            .last()
            .map(|partitioning| partitioning.from.clone())
            .unwrap_or_default(),
        is_scaling: group.held.is_some() || (group.index == 0 && group.applied != group.change),
        ..DaemonInfo::default()
    }
}

/// What a node does for a daemon.
pub(crate) async fn doing(
    world: &NodeWorld,
    node: u64,
    daemon: &str,
) -> DaemonsResult<Option<Progress>> {
    world.call(node, "doing", &daemon.to_owned()).await
}

/// The daemon as the node knows it that cares for it.
async fn seen(world: &NodeWorld, daemon: &str) -> Option<DaemonInfo> {
    let history = world.logs.status(&journal::name(daemon)).await.ok()?;
    world.call(history.log.leader?, SEEN, &daemon.to_owned()).await.ok()?
}

/// For each input, the next event by the history or by the host.
fn positions(history: &History, progress: &Progress) -> Vec<u64> {
    let saved = history.saved.as_ref().map(|saved| &saved.read);
    let furthest = |at| {
        [&history.read, &progress.read]
            .into_iter()
            .chain(saved)
            .filter_map(|read| read.get(at))
            .max()
            .copied()
    };
    (0_usize..).map_while(furthest).collect()
}

/// The event at which the program crashes, unless it is handled or skipped by now.
pub(crate) fn crash(history: &History, progress: &Progress) -> Option<Skip> {
    let (input, sequence) = progress.crashed_at?;
    let skip = Skip { log: history.inputs.get(input as usize)?.clone(), sequence };
    (*history.read.get(input as usize)? <= sequence && !history.skips().contains(&skip))
        .then_some(skip)
}

async fn lag(world: &NodeWorld, spec: &Spec, read: &[u64]) -> Option<u64> {
    let of_input = |at: usize| async move {
        let log = world.open(&spec.inputs[at].name).await?;
        let next = read.get(at).copied().unwrap_or(0);
        let end = Journal::end(&log).await?;
        // The log may have dropped events that were never read.
        let first = if end > next { log.first().await? } else { next };
        Ok::<_, Fault>(end.saturating_sub(next.max(first)))
    };
    let lags = timeout(LAG_TIME, try_join_all((0..spec.inputs.len()).map(of_input))).await;
    Some(lags.ok()?.ok()?.into_iter().sum())
}

/// How a daemon is now.
pub(crate) async fn show(world: &NodeWorld, daemon: &str) -> DaemonsResult<DaemonInfo> {
    let history = read_history(world, daemon).await?;
    let spec = history.spec.as_ref().ok_or_else(|| DaemonsError::NotFound(daemon.to_owned()))?;
    let is_starting = spec.is_running && history.host.is_none();
    let seen =
        if is_starting || history.group.standbys > 0 { seen(world, daemon).await } else { None };
    let found = match history.host {
        Some(node) => doing(world, node, daemon).await,
        None => Ok(None),
    };
    let progress = found.clone().ok().flatten().unwrap_or_default();
    let read = positions(&history, &progress);
    let crashes_at = crash(&history, &progress).map(|it| it.sequence);
    let lag = if history.group.is_over { Some(0) } else { lag(world, spec, &read).await };
    let (phase, reason) = match found {
        Ok(Some(doing)) => (doing.phase, doing.reason),
        // The node that had it does no more for it.
        _ if !spec.is_running => ("stopped".to_owned(), history.stopped.clone()),
        Ok(None) => match &seen {
            Some(seen) if !matches!(seen.phase.as_str(), "starting" | "stopped") => {
                (seen.phase.clone(), seen.reason.clone())
            }
            _ => {
                let fault = || seen.as_ref().and_then(|seen| seen.reason.clone());
                ("starting".to_owned(), world.why_none_eligible(spec).or_else(fault))
            }
        },
        Err(error) => ("unreachable".to_owned(), Some(error.to_string())),
    };
    let target = spec.target.filter(|target| history.host != Some(*target));
    let target_reason = match target {
        Some(target) => match doing(world, target, daemon).await {
            Ok(doing) => doing.and_then(|doing| doing.reason),
            Err(error) => Some(error.to_string()),
        },
        None => None,
    };
    let standbys = seen.map(|seen| seen.standbys).unwrap_or_default();
    let info = info(daemon, identity(world, daemon), spec, &history);
    Ok(DaemonInfo { target_reason, phase, reason, standbys, lag, crashes_at, ..info })
}

fn identity(world: &NodeWorld, daemon: &str) -> String {
    Chain::new(world.seed(daemon)).entity().to_string()
}

/// A daemon whose history cannot be read now.
fn unreadable(world: &NodeWorld, daemon: &str, reason: String) -> DaemonInfo {
    DaemonInfo {
        name: daemon.to_owned(),
        identity: identity(world, daemon),
        phase: "unreachable".to_owned(),
        reason: Some(reason),
        ..DaemonInfo::default()
    }
}

/// The daemons that sleep, as their hosts know them. Reading their histories and inputs would wake these logs.
async fn asleep(world: &NodeWorld) -> BTreeMap<String, DaemonInfo> {
    let asked = iter(world.runners()).map(|(node, _)| async move {
        let answer = world.call_within::<_, Vec<DaemonInfo>>((node, ASLEEP), &(), ASLEEP_TIME);
        answer.await.unwrap_or_default()
    });
    let answers: Vec<_> = asked.buffer_unordered(PARALLEL_READS).collect().await;
    // Only the supervisor knows which standbys are ready.
    let complete = answers.into_iter().flatten().filter(|it| it.settings.standbys == 0);
    complete.map(|it| (it.name.clone(), it)).collect()
}

/// How all daemons are now.
pub(crate) async fn list(world: &NodeWorld) -> Result<Vec<DaemonInfo>, Fault> {
    let names = world.daemons().await?;
    // A few daemons are read sooner than all nodes are asked.
    let asleep = if names.len() > PARALLEL_READS { asleep(world).await } else { BTreeMap::new() };
    let asleep = &asleep;
    let shown = iter(names).map(|name| async move {
        if let Some(known) = asleep.get(&name) {
            return Some(known.clone());
        }
        match show(world, &name).await {
            Err(DaemonsError::NotFound(_)) => None,
            Err(error) => Some(unreadable(world, &name, error.to_string())),
            Ok(shown) => Some(shown),
        }
    });
    Ok(shown.buffered(PARALLEL_READS).filter_map(std::future::ready).collect().await)
}
