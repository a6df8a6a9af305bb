//! Forks: new daemons that start from the state of another daemon.
//!
//! A node that can run both programs replays the parent's steps, as a standby does. So the parent need not
//! pause, or even run. The parent's key signs the fork point, and the fork keeps the proofs of all its
//! ancestors.
//!
//! Invariant: a fork does not depend on its parent afterwards: it has its own blob names for its program and
//! its state.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use net_blobs::KeepOptions;
use net_crypto::{EntityKeypair, verify};
use net_types::{EntityId, NodeId};
use net_wasm::limits::WASM_COMPILE_TIME;
use net_wire::schema::Wire;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::access::of_program;
use crate::create::{check, check_name, check_output, spec, team_of};
use crate::host::{Host, HostFault, Signal, bound};
use crate::journal;
use crate::limits::MAX_ANCESTORS;
use crate::node::NodeWorld;
use crate::operator;
use crate::orders::find;
use crate::protocol::{DaemonsError, DaemonsResult, NewDaemon, NewFork};
use crate::record::{ForkProof, Record, Saved, Spec};
use crate::status::info;
use crate::world::{Fault, Journal, World};

const DOMAIN: &[u8] = b"net-daemon-fork-v1";
/// Time to load a state and to repeat the steps behind it, beside the time of the compiler.
const FORK_TIME: Duration = Duration::from_secs(25);

/// A daemon from which a fork descends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    /// Its name.
    pub name: String,
    /// Its identity, which has signed the proof.
    pub identity: String,
    /// For each input, the first event that its fork has handled itself.
    pub forked_at: Vec<u64>,
    /// The hash of its state there.
    pub state_hash: Vec<u8>,
    /// The hash of the last link of its chain there.
    pub chain_head: Vec<u8>,
    /// Whether it still exists; `None` if that cannot be told now.
    pub is_present: Option<bool>,
    /// Why the proof is invalid, if it is.
    pub fault: Option<String>,
}

/// Asks a node to begin the history of a fork.
#[derive(Serialize, Deserialize)]
pub(crate) struct Branch {
    parent: String,
    name: String,
    /// The fork's [`Spec`], with the lineage of its parent.
    spec: Vec<u8>,
}

/// Checks the order of a fork, and has a node carry it out.
pub(crate) async fn create(
    world: &NodeWorld,
    caller: NodeId,
    name: &str,
    new: &NewFork,
) -> DaemonsResult<()> {
    let parent = new.parent.to_ascii_lowercase();
    let (history, old) = find(world, &parent).await?;
    let shown = info(&parent, String::new(), &old, &history);
    if history.group.replicas > 1 || history.group.index > 0 || shown.is_scaling {
        let text = "a group cannot be forked: each of its replicas has a state of its own";
        return Err(DaemonsError::Invalid(text.to_owned()));
    }
    if old.lineage.len() >= MAX_ANCESTORS {
        return Err(DaemonsError::Invalid(format!("a fork has {MAX_ANCESTORS} ancestors at most")));
    }
    of_program(world, caller, &shown.settings.inputs, new.output.as_deref())?;
    check_name(world, name).await?;
    let program = new.program.clone().unwrap_or_else(|| shown.program.clone());
    check(world, caller, &program).await?;
    let settings = NewDaemon { program, output: new.output.clone(), ..shown.settings };
    let spec = Spec { lineage: old.lineage, ..spec(settings, team_of(world, caller))? };
    if !spec.output.is_empty() {
        check_output(world, &spec.output).await?;
    }
    let mut nodes = world.eligible(&spec.program, &spec.requires);
    let others = world.eligible(&shown.program, "");
    nodes.retain(|node| others.contains(node) && !world.node.is_silent(*node));
    let node = nodes.iter().max_by_key(|node| history.host == Some(node.0)).ok_or_else(|| {
        DaemonsError::Invalid(
            world
                .why_none_eligible(&spec)
                .unwrap_or_else(|| "no node runs both programs".to_owned()),
        )
    })?;
    let request = Branch { parent, name: name.to_owned(), spec: spec.to_bytes().into() };
    world.call_within((node.0, "branch"), &request, FORK_TIME + WASM_COMPILE_TIME).await
}

/// Carries a fork out on this node. It holds two programs and a state, so the node makes one at a time.
pub(crate) async fn branch(world: &NodeWorld, request: Branch) -> DaemonsResult<()> {
    let Branch { parent, name, spec } = request;
    let spec =
        Spec::from_bytes(spec.into()).map_err(|error| DaemonsError::Invalid(error.to_string()))?;
    let _guard = world.fork_lock.lock().await;
    check_name(world, &name).await?;
    let (spec, records) = first_records(world, &parent, &name, spec).await.map_err(|fault| {
        match fault {
            HostFault::Crash(reason) => Fault::Final(reason),
            HostFault::Astray => Fault::Passing("it has just changed. Try again".to_owned()),
            HostFault::Fault(fault) => fault,
        }
        .of(&format!("cannot fork {parent}"))
    })?;
    if let Ok(program) = spec.program.parse() {
        let blobs = world.blobs.for_team(Some(&*spec.team).filter(|team| !team.is_empty()));
        blobs
            .keep(program, &KeepOptions::named(&format!("program of {name}")))
            .await
            .map_err(Fault::from)?;
    }
    if operator::create(world, &name, &spec, records).await? {
        Ok(())
    } else {
        Err(DaemonsError::Exists(name))
    }
}

fn keys(world: &impl World, daemon: &str) -> EntityKeypair {
    EntityKeypair::from_seed(world.seed(daemon))
}

/// Copies the state of a parent. Returns the fork's settings with the new proof, and the records that follow
/// them.
pub(crate) fn first_records<'a, W: World>(
    world: &'a W,
    parent: &'a str,
    name: &'a str,
    spec: Spec,
) -> BoxFuture<'a, Result<(Spec, Vec<Record>), HostFault>> {
    // The compiler proves only for a generic world that this is `Send`.
    Box::pin(copy_state(world, parent, name, spec))
}

async fn copy_state<W: World>(
    world: &W,
    parent: &str,
    name: &str,
    mut spec: Spec,
) -> Result<(Spec, Vec<Record>), HostFault> {
    let (_sender, signal) = watch::channel(Signal::default());
    let mut copy = Host::open(world.clone(), parent, signal, Arc::default()).await?;
    let (state, point) = copy.fork(keys(world, name).entity_id()).await?;
    let mut program = world.start(&spec.program).await?;
    let tried = state.clone();
    world.work(move || program.restore(&tried)).await?;
    if !spec.output.is_empty() {
        world.log(&spec.output, &spec.team).await?;
    }
    let state = world.save(name, &spec.team, state).await?;
    let read = point.read.clone();
    let signature = Bytes::copy_from_slice(&keys(world, parent).sign(DOMAIN, &point.to_bytes()));
    spec.lineage.insert(0, ForkProof { point, signature });
    let program = spec.program.clone();
    let bound = bound(&copy.input_ids(), read.clone(), String::new());
    let saved = Saved {
        spec: spec.clone(),
        incarnation: 0,
        host: None,
        program,
        since: 0,
        read,
        output_at: 0,
        dropped: 0,
        state,
    };
    Ok((
        spec,
        vec![
            Record::Kept { saved },
            bound,
            Record::Noted { text: format!("forked from {parent}") },
        ],
    ))
}

/// Checks the proof that a daemon with the key `fork` descends from a daemon of this mesh.
fn check_proof(
    world: &impl World,
    ForkProof { point, signature }: &ForkProof,
    fork: EntityId,
) -> Result<(), &'static str> {
    let signature = signature[..].try_into().map_err(|_| "the signature is cut")?;
    verify(&point.parent_key, DOMAIN, &point.to_bytes(), signature)
        .map_err(|_| "the signature is invalid")?;
    if point.parent_key != keys(world, &point.parent).entity_id() {
        return Err("the signer is not the daemon of this name");
    }
    if point.fork_key == fork { Ok(()) } else { Err("the proof is for another fork") }
}

/// The ancestors of a daemon, its parent first, each with the verdict about its proof.
pub(crate) async fn lineage(
    world: &impl World,
    name: &str,
    proofs: Vec<ForkProof>,
) -> Vec<Ancestor> {
    let mut ancestors = Vec::new();
    let mut fork = keys(world, name).entity_id();
    for proof in proofs {
        let fault = check_proof(world, &proof, fork).err().map(str::to_owned);
        let point = proof.point;
        let is_present = match world.open(&journal::name(&point.parent)).await {
            Ok(log) => Some(log.id() == point.history),
            Err(fault) => (fault == Fault::Missing).then_some(false),
        };
        fork = point.parent_key;
        ancestors.push(Ancestor {
            name: point.parent,
            identity: fork.to_string(),
            forked_at: point.read,
            state_hash: point.state.into(),
            chain_head: point.head.into(),
            is_present,
            fault,
        });
    }
    ancestors
}
