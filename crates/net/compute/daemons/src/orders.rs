//! Handles an operator's requests for a daemon: validates them, writes them to the history, and records them in
//! the audit log.

use std::time::Duration;

use net_node::NodeId;
use net_reconcile::Failed;
use net_redex::LogsError;
use tokio::time::Instant;

use crate::access::of_program;
use crate::create::{check, create};
use crate::group::{MAX_REPLICAS, MAX_STANDBYS, group_of};
use crate::history::History;
use crate::node::NodeWorld;
use crate::operator::{self, read_history};
use crate::protocol::{DaemonsError, DaemonsResult, Order, OrderKind};
use crate::record::{DaemonCommand, Move, Precondition, Record, Spec};
use crate::replicas::check_names;
use crate::status::{crash, doing, show};
use crate::world::{Fault, World};
use crate::{forks, journal, rewind};

/// Time for a daemon to end that was stopped, before it is removed, and between two checks of it.
const STOP_TIME: Duration = Duration::from_secs(10);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) async fn exists(world: &NodeWorld, daemon: &str) -> DaemonsResult<()> {
    match world.logs.open(&journal::name(daemon)).await {
        Ok(_) => Ok(()),
        Err(LogsError::NotFound { .. }) => Err(DaemonsError::NotFound(daemon.to_owned())),
        Err(error) => Err(Fault::from(error).into()),
    }
}

/// The history and the settings of a daemon.
pub(crate) async fn find(world: &NodeWorld, daemon: &str) -> DaemonsResult<(History, Spec)> {
    exists(world, daemon).await?;
    let history = read_history(world, daemon).await?;
    let spec = history.spec.clone().ok_or_else(|| DaemonsError::NotFound(daemon.to_owned()))?;
    Ok((history, spec))
}

/// Refuses changes while the mesh is frozen.
pub(crate) async fn check_freeze(world: &NodeWorld) -> DaemonsResult<()> {
    let conditions = world.reconciler.current_conditions().await;
    let Some(freeze) = &conditions.freeze else { return Ok(()) };
    Err(DaemonsError::Denied(format!("{freeze}. End that with `aspen admin thaw`")))
}

impl From<&DaemonsError> for Failed {
    fn from(error: &DaemonsError) -> Self {
        match error {
            DaemonsError::NotFound(_) | DaemonsError::Exists(_) | DaemonsError::Invalid(_) => {
                Self::Invalid
            }
            DaemonsError::Denied(_) | DaemonsError::Needed(_) => Self::Denied,
            DaemonsError::Unavailable(_) => Self::Uncertain,
        }
    }
}

/// An order in the words of the audit.
pub(crate) fn words(order: &Order) -> ([&'static str; 2], String) {
    let name = &*order.daemon;
    let verb = match &order.kind {
        OrderKind::Fork(new) => {
            return (["fork", "forked"], format!("the daemon {} as {name}", new.parent));
        }
        OrderKind::Skip { event } => {
            return (["skip", "skipped"], format!("event {event} of the daemon {name}"));
        }
        OrderKind::Stay => ["cancel the move of", "cancelled the move of"],
        OrderKind::Rewind { .. } => ["rewind", "rewound"],
        OrderKind::Unpin => ["unpin", "unpinned"],
        OrderKind::Create(_) => ["create", "created"],
        OrderKind::Start => ["start", "started"],
        OrderKind::Stop | OrderKind::StopIf { .. } => ["stop", "stopped"],
        OrderKind::Update { .. } => ["update", "updated"],
        OrderKind::Move { to } | OrderKind::MoveIf { to, .. } => {
            return (["move", "began to move"], format!("the daemon {name} to {}", NodeId(*to)));
        }
        OrderKind::Scale { .. } => ["scale", "scaled"],
    };
    (verb, format!("the daemon {name}"))
}

/// Writes into the history of a daemon what an operator wants.
pub(crate) async fn grant(world: &NodeWorld, caller: NodeId, order: &Order) -> DaemonsResult<()> {
    check_freeze(world).await?;
    let Order { daemon, kind } = order;
    match kind {
        OrderKind::Create(_) | OrderKind::Fork(_) => {}
        OrderKind::Stop | OrderKind::StopIf { .. } => check_first(world, daemon, "stop").await?,
        OrderKind::Update { .. } => check_first(world, daemon, "update").await?,
        OrderKind::Scale { .. } => check_first(world, daemon, "scale").await?,
        OrderKind::Rewind { .. } => check_first(world, daemon, "rewind").await?,
        OrderKind::Start
        | OrderKind::Move { .. }
        | OrderKind::MoveIf { .. }
        | OrderKind::Unpin
        | OrderKind::Stay
        | OrderKind::Skip { .. } => {
            exists(world, daemon).await?;
        }
    }
    let ask = match kind {
        OrderKind::Create(new) => return create(world, caller, daemon, new).await,
        OrderKind::Fork(new) => return forks::create(world, caller, daemon, new).await,
        OrderKind::Rewind { to } => return rewind::run(world, daemon, to).await,
        OrderKind::Start => DaemonCommand::Start {},
        OrderKind::Stop => DaemonCommand::Stop {},
        OrderKind::Update { program } => {
            let (_, spec) = find(world, daemon).await?;
            let inputs: Vec<String> = spec.inputs.iter().map(|log| log.name.clone()).collect();
            let output = Some(spec.output.as_str()).filter(|log| !log.is_empty());
            of_program(world, caller, &inputs, output)?;
            check(world, caller, program).await?;
            DaemonCommand::Program { program: program.clone() }
        }
        OrderKind::Move { to } => pin(world, daemon, NodeId(*to)).await?,
        OrderKind::StopIf { host, program } => {
            return ask_if(world, daemon, None, *host, program).await;
        }
        OrderKind::MoveIf { to, host, program } => {
            return ask_if(world, daemon, Some(*to), *host, program).await;
        }
        OrderKind::Stay => DaemonCommand::Stay {},
        OrderKind::Unpin => DaemonCommand::Unpin {},
        OrderKind::Skip { event } => skip(world, daemon, *event).await?,
        OrderKind::Scale { replicas, standbys } => {
            scale(world, daemon, *replicas, *standbys).await?
        }
    };
    operator::ask(world, daemon, ask).await?;
    Ok(())
}

/// Moves a daemon `to` a node, or else stops it, if it has this host and program. The history decides that.
async fn ask_if(
    world: &NodeWorld,
    daemon: &str,
    to: Option<u64>,
    host: Option<u64>,
    program: &str,
) -> DaemonsResult<()> {
    let changed = || {
        DaemonsError::Invalid(
            "the daemon has stopped, moved or changed meanwhile. Look at it again".into(),
        )
    };
    let expected = Precondition { host, program: program.to_owned() };
    if !read_history(world, daemon).await?.meets(&expected) {
        return Err(changed());
    }
    let ask = match to {
        Some(to) => pin(world, daemon, NodeId(to)).await?,
        None => DaemonCommand::Stop {},
    };
    operator::send(world, daemon, &Record::AskedIf { ask, expected }).await?;
    let after = read_history(world, daemon).await?;
    let has_effect =
        if to.is_some() { after.target().or(after.host) == to } else { !after.is_wanted() };
    has_effect.then_some(()).ok_or_else(changed)
}

async fn scale(
    world: &NodeWorld,
    daemon: &str,
    replicas: u32,
    standbys: Option<u32>,
) -> DaemonsResult<DaemonCommand> {
    let group = read_history(world, daemon).await?.group;
    check_replicas(replicas)?;
    check_names(world, daemon, replicas).await?;
    let standbys = standbys.unwrap_or(group.standbys);
    check_standbys(standbys)?;
    Ok(DaemonCommand::Scale { replicas, standbys })
}

/// The command that moves a daemon to a node and keeps it there.
async fn pin(world: &NodeWorld, daemon: &str, to: NodeId) -> DaemonsResult<DaemonCommand> {
    let requires =
        read_history(world, daemon).await?.spec.map(|spec| spec.requires).unwrap_or_default();
    if !world.reconciler.conditions().takes_work(to) {
        return Err(DaemonsError::Invalid(format!(
            "node {to} is out of service. See: aspen admin ls"
        )));
    }
    if !requires.is_empty()
        && !requires.parse().is_ok_and(|requires| world.matching(&requires).contains(&to))
    {
        return Err(DaemonsError::Invalid(format!(
            "node {to} does not meet the requirement `{requires}`"
        )));
    }
    let reason = "a person chose the node".to_owned();
    Ok(DaemonCommand::Move { change: Move { to: to.0, reason, is_pinned: true } })
}

/// The command that skips an event, if the daemon crashes at it.
async fn skip(world: &NodeWorld, daemon: &str, event: u64) -> DaemonsResult<DaemonCommand> {
    let history = read_history(world, daemon).await?;
    let progress = match history.host {
        Some(host) => doing(world, host, daemon).await?,
        None => None,
    };
    let skip = progress.and_then(|it| crash(&history, &it)).filter(|it| it.sequence == event);
    skip.map(|skip| DaemonCommand::Skip { skip }).ok_or_else(|| {
        DaemonsError::Invalid(format!(
            "the daemon does not crash at event {event}. See: aspen daemon show {daemon}"
        ))
    })
}

pub(crate) fn check_standbys(standbys: u32) -> DaemonsResult<()> {
    if standbys <= MAX_STANDBYS {
        Ok(())
    } else {
        Err(DaemonsError::Invalid(format!("a daemon has {MAX_STANDBYS} standbys at most")))
    }
}

pub(crate) fn check_replicas(replicas: u32) -> DaemonsResult<()> {
    if (1..=MAX_REPLICAS).contains(&replicas) {
        Ok(())
    } else {
        Err(DaemonsError::Invalid(format!("a daemon has 1 to {MAX_REPLICAS} replicas")))
    }
}

/// Refuses to change one replica without its group: its part of the events would have no replica, or two.
async fn check_first(world: &NodeWorld, daemon: &str, verb: &str) -> DaemonsResult<()> {
    exists(world, daemon).await?;
    let (group, index) = group_of(daemon);
    if index == 0 || read_history(world, daemon).await?.group.index == 0 {
        return Ok(());
    }
    match exists(world, group).await {
        // An interrupted removal or an older version has left the replica behind.
        Err(DaemonsError::NotFound(_)) => Ok(()),
        found => found.and(Err(DaemonsError::Invalid(format!(
            "{daemon:?} is a replica, and changes only with its group: aspen daemon {verb} {group}"
        )))),
    }
}

/// The names of all replicas of a daemon, also the retired replicas. The daemon itself comes last.
pub(crate) async fn replicas_of(world: &NodeWorld, daemon: &str) -> DaemonsResult<Vec<String>> {
    let is_first = read_history(world, daemon).await?.group.index == 0;
    let is_replica = |name: &String| is_first && name != daemon && group_of(name).0 == daemon;
    let mut names: Vec<String> = world.daemons().await?.into_iter().filter(is_replica).collect();
    let mut replicas = Vec::new();
    for name in names.drain(..) {
        if read_history(world, &name).await?.group.index > 0 {
            replicas.push(name);
        }
    }
    replicas.push(daemon.to_owned());
    Ok(replicas)
}

/// Removes a daemon that was stopped, with its replicas.
pub(crate) async fn remove(world: &NodeWorld, daemon: &str) -> DaemonsResult<()> {
    check_freeze(world).await?;
    check_first(world, daemon, "rm").await?;
    // The first replica is the last: the others would be created again.
    let replicas = replicas_of(world, daemon).await?;
    for name in &replicas {
        wait_for_end(world, name).await?;
    }
    for name in &replicas {
        world.logs.remove(&journal::name(name)).await.map_err(Fault::from)?;
        release(world, name).await?;
    }
    Ok(())
}

/// Waits for the end of a daemon that was stopped a moment ago.
pub(crate) async fn wait_for_end(world: &NodeWorld, daemon: &str) -> DaemonsResult<()> {
    let end = Instant::now() + STOP_TIME;
    loop {
        let shown = show(world, daemon).await?;
        if shown.phase == "stopped" {
            return Ok(());
        }
        if shown.is_wanted || Instant::now() >= end {
            let message = format!("the daemon {daemon:?} runs; stop it first");
            return Err(DaemonsError::Invalid(message));
        }
        tokio::time::sleep(STOP_POLL_INTERVAL).await;
    }
}

/// Keeps the states and programs of a daemon no longer.
async fn release(world: &NodeWorld, daemon: &str) -> DaemonsResult<()> {
    let names = ["state", "program"].map(|what| format!("{what} of {daemon}"));
    let (blobs, _) = world.blobs.list().await.map_err(Fault::from)?;
    for blob in blobs {
        for name in names.iter().filter(|name| blob.names.contains_key(*name)) {
            world.release(name, &blob.hash.to_string()).await;
        }
    }
    Ok(())
}
