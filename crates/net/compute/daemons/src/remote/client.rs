//! The client's side of an attachment: runs the instances of one kind for one node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use net_node::{MeshNode, NodeId, RpcError};
use tokio::task::JoinSet;

use super::{ATTACH, Answer, Call, FromClient};
use crate::Factory;
use crate::limits::MAX_REMOTE_ANSWER_BYTES;
use crate::program::{Crash, Native, Program};
use crate::protocol::{CONTROL, HOSTS, PING};

/// The nodes of a mesh that take daemons.
pub fn hosting_nodes(node: &MeshNode) -> Vec<NodeId> {
    node.providers(&format!("{HOSTS}.{PING}")).to_vec()
}

/// Runs the code of daemons with the program `native:KIND` for a host, until the connection ends.
#[net_task::boxed]
pub async fn attach(
    node: &MeshNode,
    host: NodeId,
    kind: &str,
    factory: Factory,
) -> Result<(), RpcError> {
    let client = node.client(CONTROL).at(host);
    let (mut answers, mut calls) = client.duplex::<FromClient, (u64, Call)>(ATTACH).await?;
    answers.send(&FromClient::Offer(kind.to_owned())).await?;
    let mut instances = BTreeMap::new();
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            next = calls.next() => match next.transpose()? {
                None => return Ok(()),
                Some((instance, Call::Drop)) => drop(instances.remove(&instance)),
                Some((instance, call)) => {
                    let new = || Arc::new(Mutex::new(Native(factory())));
                    let program = instances.entry(instance).or_insert_with(new).clone();
                    running.spawn_blocking(move || {
                        let mut program = program.lock().unwrap_or_else(PoisonError::into_inner);
                        FromClient::Answer(instance, run(&mut program, call).map_err(|it| it.0))
                    });
                }
            },
            Some(Ok(answer)) = running.join_next() => answers.send(&answer).await?,
        }
    }
}

fn run(program: &mut Native, call: Call) -> Result<Answer, Crash> {
    let mut answer = Answer::default();
    match call {
        Call::Process(events) => answer.results = program.process(&events)?,
        Call::Snapshot => answer.state = program.snapshot()?,
        Call::Restore(state) => program.restore(&state)?,
        Call::Drop => {}
    }
    let outputs = answer.results.iter().flatten().flatten();
    let bytes = answer.state.len() + outputs.map(|output| output.len() + 5).sum::<usize>();
    if bytes > MAX_REMOTE_ANSWER_BYTES {
        return Err(Crash(format!(
            "its state or its outputs have {bytes} bytes; {MAX_REMOTE_ANSWER_BYTES} are possible. Split the state \
             among replicas with a key"
        )));
    }
    Ok(answer)
}
