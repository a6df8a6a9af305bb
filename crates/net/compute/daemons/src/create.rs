//! Validates the settings of a new daemon, and creates it.

use std::time::Duration;

use net_node::NodeId;
use net_node::caps::Predicate;
use net_redex::LogsError;
use net_wire::schema::Wire;
use tokio::time::Instant;

use crate::node::{NATIVE, NodeWorld};
use crate::operator::{self, read_history};
use crate::orders::{check_replicas, check_standbys};
use crate::protocol::{DaemonsError, DaemonsResult, NewDaemon};
use crate::record::{Group, LogName, MAX_INPUTS, Record, Spec};
use crate::replicas::check_names;
use crate::world::{Fault, World};

/// Time for a node that has just started to hear what the others have, and between two checks.
const DISCOVERY_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Refuses what is no program.
pub(crate) async fn check(world: &NodeWorld, caller: NodeId, program: &str) -> DaemonsResult<()> {
    if let Some(kind) = program.strip_prefix(NATIVE) {
        // Another team's program must not get events from this caller.
        let is_built_in = world.kinds().iter().any(|own| own == kind);
        return if is_built_in { Ok(()) } else { world.check(caller, crate::Intent::Daemon(kind)) };
    }
    Ok(world.modules.start(world, program, Some(caller)).await.map(drop)?)
}

pub(crate) async fn create(
    world: &NodeWorld,
    caller: NodeId,
    daemon: &str,
    new: &NewDaemon,
) -> DaemonsResult<()> {
    check(world, caller, &new.program).await?;
    let team = team_of(world, caller);
    let spec = spec(new.clone(), team)?;
    let group = group(new)?;
    check_name(world, daemon).await?;
    check_names(world, daemon, new.replicas).await?;
    check_requirements(world, &spec).await?;
    if !spec.output.is_empty() {
        check_output(world, &spec.output).await?;
        world.log(&spec.output, &spec.team).await?;
    }
    for input in &spec.inputs {
        world.log(&input.name, &spec.team).await?;
    }
    let grouped = group.into_iter().map(|group| Record::Grouped { group }).collect();
    if operator::create(world, daemon, &spec, grouped).await? {
        Ok(())
    } else {
        Err(DaemonsError::Exists(daemon.to_owned()))
    }
}

pub(crate) fn team_of(world: &NodeWorld, caller: NodeId) -> String {
    world.teams.as_ref().and_then(|teams| teams(caller)).unwrap_or_default()
}

/// Refuses a name that a daemon has.
pub(crate) async fn check_name(world: &NodeWorld, daemon: &str) -> DaemonsResult<()> {
    match read_history(world, daemon).await {
        Ok(history) if history.spec.is_some() => Err(DaemonsError::Exists(daemon.to_owned())),
        Ok(_) | Err(Fault::Missing) => Ok(()),
        Err(fault) => Err(fault.into()),
    }
}

/// The part of the first replica. It handles no event before all replicas are there.
fn group(new: &NewDaemon) -> DaemonsResult<Option<Group>> {
    let replicas = new.replicas.max(1);
    let standbys = new.standbys;
    check_replicas(replicas)?;
    check_standbys(standbys)?;
    let group = Group { replicas, standbys, ..Group::default() };
    Ok(match replicas {
        1 => Some(group).filter(|group| group.standbys > 0),
        _ => Some(Group { change: 1, held: Some(1), ..group }),
    })
}

pub(crate) fn spec(new: NewDaemon, team: String) -> DaemonsResult<Spec> {
    let NewDaemon { program, inputs, output, requires, key, replicas: _, standbys: _ } = new;
    if inputs.is_empty() || inputs.len() > MAX_INPUTS {
        return Err(DaemonsError::Invalid(format!("a daemon has 1 to {MAX_INPUTS} inputs")));
    }
    let output = output.unwrap_or_default();
    let requires = requires.unwrap_or_default();
    if inputs.iter().any(|input| input.eq_ignore_ascii_case(&output)) {
        return Err(DaemonsError::Invalid("an input cannot be the output too".to_owned()));
    }
    if !requires.is_empty()
        && let Err(error) = requires.parse::<Predicate>()
    {
        return Err(DaemonsError::Invalid(error.to_string()));
    }
    let inputs = inputs.into_iter().map(|name| LogName { name }).collect();
    if key.as_ref().is_some_and(|key| key.split('.').any(str::is_empty)) {
        return Err(DaemonsError::Invalid(
            "a key is the name of a field, such as user or user.id".to_owned(),
        ));
    }
    let key = key.unwrap_or_default();
    let spec =
        Spec { program, inputs, output, requires, is_running: true, team, key, ..Spec::default() };
    spec.check().map(|()| spec).map_err(|error| DaemonsError::Invalid(error.to_string()))
}

/// Refuses requirements that no node meets.
async fn check_requirements(world: &NodeWorld, spec: &Spec) -> DaemonsResult<()> {
    let begun = Instant::now();
    while !spec.requires.is_empty()
        && let Some(reason) = world.why_none_eligible(spec)
    {
        if begun.elapsed() > DISCOVERY_WAIT {
            return Err(DaemonsError::Invalid(reason));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Members append the outputs, so in a system log they could have the name of any person.
fn check_not_system(world: &NodeWorld, output: &str) -> DaemonsResult<()> {
    let name = world.logs.name_of(output).unwrap_or_else(|| output.to_ascii_lowercase());
    if name.starts_with("sys/") {
        Err(DaemonsError::Denied(format!("{name} is a system log. Choose another output")))
    } else {
        Ok(())
    }
}

/// Refuses a log for outputs that others write.
pub(crate) async fn check_output(world: &NodeWorld, output: &str) -> DaemonsResult<()> {
    check_not_system(world, output)?;
    let log = match world.logs.open(output).await {
        Ok(log) => log,
        Err(LogsError::NotFound { .. }) => return Ok(()),
        Err(error) => return Err(Fault::from(error).into()),
    };
    for other in world.daemons().await? {
        // A daemon that cannot be read now is no reason to refuse this one.
        let spec = read_history(world, &other).await.ok().and_then(|history| history.spec);
        if spec.is_some_and(|spec| spec.output.eq_ignore_ascii_case(output)) {
            let text = format!(
                "the daemon {other:?} writes to the log {output:?}. Choose another output log"
            );
            return Err(DaemonsError::Invalid(text));
        }
    }
    match log.end().await.map_err(Fault::from)? {
        0 => Ok(()),
        _ => Err(DaemonsError::Invalid(format!(
            "the log {output:?} has events that this daemon did not write. Choose another output log, or remove \
             this one with `aspen log rm {output}`"
        ))),
    }
}
