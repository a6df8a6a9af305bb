//! How daemons are, for operators.

use futures_util::StreamExt;
use futures_util::stream::iter;

use crate::chain::Chain;
use crate::history::History;
use crate::journal;
use crate::node::NodeWorld;
use crate::operator::read_history;
use crate::protocol::{Assignment, DaemonInfo, DaemonsError, DaemonsResult, NewDaemon, SEEN};
use crate::record::Spec;
use crate::world::{Fault, World};

/// Daemons that are looked at together.
const LOOKS: usize = 16;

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
        },
        program: saved.unwrap_or(&spec.program).clone(),
        is_wanted: spec.is_running,
        host: history.host,
        target: spec.target,
        incarnation: history.incarnation,
        read: history.read.clone(),
        output_at: history.output_at,
        shared_from: group.shares.last().map(|share| share.from.clone()).unwrap_or_default(),
        is_scaling: group.held.is_some() || (group.index == 0 && group.applied != group.change),
        ..DaemonInfo::default()
    }
}

/// What a node does for a daemon.
async fn doing(world: &NodeWorld, node: u64, daemon: &str) -> DaemonsResult<Option<Assignment>> {
    world.call(node, "doing", &daemon.to_owned()).await
}

/// The daemon as the node knows it that cares for it.
async fn seen(world: &NodeWorld, daemon: &str) -> Option<DaemonInfo> {
    let history = world.logs.status(&journal::name(daemon)).await.ok()?;
    world.call(history.log.leader?, SEEN, &daemon.to_owned()).await.ok()?
}

/// How a daemon is now.
pub(crate) async fn show(world: &NodeWorld, daemon: &str) -> DaemonsResult<DaemonInfo> {
    let history = read_history(world, daemon).await?;
    let spec = history.spec.as_ref().ok_or_else(|| DaemonsError::NotFound(daemon.to_owned()))?;
    let is_starting = spec.is_running && history.host.is_none();
    let seen = match is_starting || history.group.standbys > 0 {
        true => seen(world, daemon).await,
        false => None,
    };
    let found = match history.host {
        Some(node) => doing(world, node, daemon).await,
        None => Ok(None),
    };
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
                ("starting".to_owned(), world.why_none(spec).or_else(fault))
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
    Ok(DaemonInfo { target_reason, phase, reason, standbys, ..info })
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

/// How all daemons are now.
pub(crate) async fn list(world: &NodeWorld) -> Result<Vec<DaemonInfo>, Fault> {
    let shown = iter(world.daemons().await?).map(|name| async move {
        match show(world, &name).await {
            Err(DaemonsError::NotFound(_)) => None,
            Err(error) => Some(unreadable(world, &name, error.to_string())),
            Ok(shown) => Some(shown),
        }
    });
    Ok(shown.buffered(LOOKS).filter_map(std::future::ready).collect().await)
}
