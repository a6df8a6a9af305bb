//! Rewinds a daemon: discards its state, and starts it again at an earlier event.
//!
//! The daemon stops. Each replica's history then gets a saved state that is empty, with the new positions.
//! No program has to run for that, so it also works for a program that cannot restore its state.
//!
//! Invariant: a group starts only after all its replicas are rewound. An interrupted rewind can be repeated.

use crate::history::History;
use crate::host::{append_id, bound, writes};
use crate::node::NodeWorld;
use crate::operator::{amend, ask};
use crate::orders::{find, replicas_of, wait_for_end};
use crate::protocol::{DaemonsError, DaemonsResult};
use crate::record::{DaemonCommand, Group, Partitioning, Record, Saved, Spec, State};
use crate::world::{Journal, World};

/// Where a rewound daemon begins.
struct Start {
    /// For each input, the id of its log and the first event.
    inputs: Vec<String>,
    read: Vec<u64>,
    /// The group, as its first replica knows it.
    group: Group,
}

/// Rewinds all replicas. `to` has one sequence number for all inputs, or one for each.
pub(crate) async fn run(world: &NodeWorld, daemon: &str, to: &[u64]) -> DaemonsResult<()> {
    let start = check(world, daemon, to).await?;
    let replicas = replicas_of(world, daemon).await?;
    let work = async {
        // The first replica stops first, since its supervisor would start the others again.
        for name in replicas.iter().rev() {
            ask(world, name, DaemonCommand::Stop {}).await?;
        }
        for name in &replicas {
            wait_for_end(world, name).await?;
        }
        for name in &replicas {
            rewind_replica(world, name, &start).await?;
        }
        Ok(ask(world, daemon, DaemonCommand::Start {}).await?)
    };
    work.await.map_err(|error: DaemonsError| {
        DaemonsError::Unavailable(format!(
            "the rewind is incomplete: {error}. Repeat it before you start the daemon"
        ))
    })
}

/// Fails unless each input has all events from the new position on.
async fn check(world: &NodeWorld, daemon: &str, to: &[u64]) -> DaemonsResult<Start> {
    let invalid = |text: String| Err(DaemonsError::Invalid(text));
    let (History { group, .. }, spec) = find(world, daemon).await?;
    if group.held.is_some() || group.applied != group.change {
        return invalid(
            "the number of replicas is changing. Let the daemon run until that is done".into(),
        );
    }
    let count = spec.inputs.len();
    let read = if let [all] = to { vec![*all; count] } else { to.to_vec() };
    if read.len() != count {
        return invalid(format!(
            "the daemon has {count} inputs. Name one event for all, or one for each"
        ));
    }
    let mut inputs = Vec::new();
    for (input, event) in spec.inputs.iter().zip(&read) {
        let name = &input.name;
        let log = world.open(name).await.map_err(|fault| fault.of(name))?;
        let first = log.first().await?;
        let end = Journal::end(&log).await?;
        if !(first..=end).contains(event) {
            return invalid(format!(
                "the log {name} has no event {event}. Choose one from {first} to {end}"
            ));
        }
        inputs.push(Journal::id(&log).to_owned());
    }
    Ok(Start { inputs, read, group })
}

async fn rewind_replica(world: &NodeWorld, name: &str, start: &Start) -> DaemonsResult<()> {
    let (history, spec) = find(world, name).await?;
    // The last host may have ended before it appended its last outputs. The new state would hide them.
    if !spec.output.is_empty() && !history.last.outputs.is_empty() {
        let output = world.open(&spec.output).await.map_err(|fault| fault.of(&spec.output))?;
        if Journal::id(&output) == history.output && Journal::end(&output).await? == history.last.at
        {
            let log = world.open(&crate::journal::name(name)).await?;
            let id = append_id(Journal::id(&log), history.last.record);
            world.append_once(&output, id, history.last.at, history.last.outputs).await?;
        }
    }
    if !amend(world, name, |history, next| records(history, next, start)).await? {
        return Err(DaemonsError::Invalid(format!("{name} was started meanwhile")));
    }
    if let Some(State::Blob { hash, .. }) = history.saved.map(|saved| saved.state) {
        world.release(&format!("state of {name}"), &hash).await;
    }
    Ok(())
}

/// The records that rewind a stopped replica, whose history ends at `next`.
fn records(history: &History, next: u64, start: &Start) -> Option<Vec<Record>> {
    let spec = history.spec.clone().filter(|spec| !spec.is_running)?;
    // The repaired program also gets the events that were skipped.
    let spec = Spec { rewinds: spec.rewinds + 1, skips: Vec::new(), ..spec };
    let incarnation = history.incarnation;
    let saved = Saved {
        spec: spec.clone(),
        incarnation,
        host: None,
        program: spec.program.clone(),
        since: next,
        read: start.read.clone(),
        output_at: history.output_at,
        dropped: 0,
        state: State::Initial {},
    };
    // The present replicas divide all events, so each key has its whole state at one replica again.
    let Group { replicas, change, .. } = start.group;
    let all = Partitioning { from: vec![0; start.read.len()], count: replicas, change };
    let index = history.group.index;
    let partitionings = if start.group.partitionings.is_empty() { Vec::new() } else { vec![all] };
    let group = Group { index, is_over: index >= replicas, partitionings, ..start.group.clone() };
    let records = [
        // A host that is cut off has not released the daemon.
        Record::Released { incarnation },
        Record::Wanted { spec },
        Record::Kept { saved },
        bound(&start.inputs, start.read.clone(), String::new()),
        Record::Grouped { group },
        Record::Noted {
            text: format!("rewound to the events {:?}, with an empty state", start.read),
        },
    ];
    Some(records.into_iter().chain(writes(&history.output)).collect())
}
