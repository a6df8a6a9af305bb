//! Reads the state of plugins on each member for `aspen plugin`, and waits until all members have applied a
//! change.

use std::collections::BTreeMap;
use std::time::Duration;

use aspen_api::cluster::{GetMembers, member_name};
use aspen_api::{ApiError, ErrorCode, MemberId, Request};
use aspen_client::Client;
use aspen_command::{Failure, Outcome, Text};
use aspen_plugin_api::requests::{GetPluginStates, ListPlugins, PluginStates, PluginStatus, State};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Wait;

/// Time for a member to answer.
const SIGN_OF_LIFE: Duration = Duration::from_secs(5);
/// Time for all nodes to run a plugin.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The same while a node compiles. A node without optimisations needs a minute for a large module.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time between two looks.
const LOOK: Duration = Duration::from_millis(200);

/// The answers of all members, by their number.
pub(super) type MemberResults<T> = BTreeMap<MemberId, Result<T, ApiError>>;

/// Asks all members at the same time.
pub(super) async fn ask_all<R: Request>(
    client: &Client,
    request: impl Fn(MemberId) -> R,
) -> Result<MemberResults<R::Reply>, Failure> {
    let mut asked = JoinSet::new();
    for member in client.send(GetMembers { asker: None }).await?.state.nodes {
        let client = client.clone();
        let request = request(member.node_id);
        asked.spawn(async move {
            let answer = client.send_to(&member.addr, request);
            let answer = tokio::time::timeout(SIGN_OF_LIFE, answer).await;
            let silent = || Err(ApiError::new(ErrorCode::Timeout, "the node does not answer"));
            (member.node_id, answer.unwrap_or_else(|_| silent()))
        });
    }
    Ok(asked.join_all().await.into_iter().collect())
}

/// How a plugin is on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeState {
    node: MemberId,
    /// What the node's machine is called, if that is known.
    machine: Option<String>,
    name: String,
    /// In a word.
    state: String,
    reason: String,
    progress: Progress,
}

/// How far a node is with the last change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Waits,
    Done,
    Failed,
    /// The node does not answer. It takes the change once it is back.
    Silent,
}

impl NodeState {
    /// What a node says of a plugin. Its answer counts if it knows the plugins as of `revision`.
    fn of(
        node: MemberId,
        name: &str,
        answer: &Result<PluginStates, ApiError>,
        revision: u64,
    ) -> Self {
        let of = |state: &str, reason: &str, progress| Self {
            node,
            machine: None,
            name: name.to_owned(),
            state: state.to_owned(),
            reason: reason.to_owned(),
            progress,
        };
        let states = match answer {
            Ok(states) => states,
            Err(error) => return of("silent", &error.message, Progress::Silent),
        };
        if states.revision < revision {
            return of("behind", "the node does not know the change yet", Progress::Waits);
        }
        match states.plugins.iter().find(|plugin| plugin.name == name) {
            Some(status) if !status.is_settled && status.state == State::Ready => {
                of("updating", "an older version serves", Progress::Waits)
            }
            Some(status) => of(status.state.name(), &status.reason, progress(status)),
            None => of("stopped", "", Progress::Done),
        }
    }

    /// A node that cannot fetch the module is loading too, but it gives a reason.
    fn may_compile(&self) -> bool {
        self.state == "updating" || (self.state == State::Loading.name() && self.reason.is_empty())
    }

    pub(super) fn json(&self) -> Value {
        let node = self.node.0;
        let machine = &self.machine;
        json!({ "node_id": node, "machine": machine, "name": self.name, "state": self.state, "reason": self.reason })
    }

    pub(super) fn line(&self) -> String {
        let separator = if self.reason.is_empty() { "" } else { ": " };
        let node = self.machine.clone().unwrap_or_else(|| member_name(self.node, &[]));
        format!("{node}\t{}\t{}{separator}{}", self.name, self.state, self.reason)
    }
}

fn progress(status: &PluginStatus) -> Progress {
    match status.state {
        _ if !status.is_settled => Progress::Waits,
        State::Loading | State::Initializing | State::Stopping => Progress::Waits,
        State::Degraded => Progress::Done,
        // An old version serves because the new one does not start.
        State::Ready if !status.reason.is_empty() => Progress::Failed,
        State::Ready => Progress::Done,
        State::Failed => Progress::Failed,
    }
}

/// How some plugins are on all members.
pub(super) async fn states(
    client: &Client,
    names: &[String],
    revision: u64,
) -> Result<Vec<NodeState>, Failure> {
    let answers = ask_all(client, |_| GetPluginStates {}).await?;
    let members = client.send(GetMembers { asker: None }).await?;
    let each = answers.iter().flat_map(|(node, answer)| {
        let machine = members.machine(*node).map(|_| members.name(*node));
        names.iter().map(move |name| NodeState {
            machine: machine.clone(),
            ..NodeState::of(*node, name, answer, revision)
        })
    });
    Ok(each.collect())
}

/// Waits until all nodes have taken the last change of a plugin, or of all plugins, unless that is not wanted.
/// Adds to the outcome how it went.
pub(super) async fn finish(
    client: &Client,
    name: Option<&str>,
    wait: Wait,
    outcome: Outcome,
) -> Result<Outcome, Failure> {
    if wait.no_wait {
        return Ok(outcome);
    }
    let listed = client.send(ListPlugins {}).await?;
    let names = match name {
        Some(name) => vec![name.to_owned()],
        None => super::show::enabled_names(&listed.plugins)?,
    };
    let begun = Instant::now();
    let states = loop {
        let states = states(client, &names, listed.revision).await?;
        let waits = states.iter().any(|state| state.progress == Progress::Waits);
        let compiles = states.iter().any(NodeState::may_compile);
        let timeout = if compiles { COMPILE_TIMEOUT } else { START_TIMEOUT };
        if !waits || begun.elapsed() >= timeout {
            break states;
        }
        tokio::time::sleep(LOOK).await;
    };
    Ok(with_states(outcome, &states))
}

fn with_states(mut outcome: Outcome, states: &[NodeState]) -> Outcome {
    outcome.json["nodes"] = states.iter().map(NodeState::json).collect();
    if let Text::Lines(lines) = &mut outcome.text {
        states.iter().for_each(|state| *lines += &format!("\n{}", state.line()));
    }
    if states.iter().any(|state| [Progress::Failed, Progress::Waits].contains(&state.progress)) {
        outcome.negative()
    } else {
        outcome
    }
}

#[cfg(test)]
mod tests {
    use aspen_command::Exit;

    use super::*;

    fn told(state: State, is_settled: bool, reason: &str) -> Result<PluginStates, ApiError> {
        let status = PluginStatus {
            name: "a".into(),
            version: "1.0.0".into(),
            wasm_hash: String::new(),
            state,
            is_settled,
            reason: reason.into(),
            counts: vec![],
        };
        Ok(PluginStates { node_id: MemberId(1), revision: 7, plugins: vec![status] })
    }

    #[test]
    fn a_node_is_done_if_its_newest_version_serves() {
        let silent = Err(ApiError::new(ErrorCode::Timeout, "silent"));
        for (answer, revision, progress, exit) in [
            (told(State::Ready, true, ""), 7, Progress::Done, Exit::Done),
            (told(State::Degraded, true, "disk full"), 7, Progress::Done, Exit::Done),
            (told(State::Ready, true, ""), 8, Progress::Waits, Exit::Failed),
            (told(State::Ready, false, ""), 7, Progress::Waits, Exit::Failed),
            (told(State::Loading, true, "no node has it"), 7, Progress::Waits, Exit::Failed),
            (
                told(State::Ready, true, "the new one does not start"),
                7,
                Progress::Failed,
                Exit::Failed,
            ),
            (told(State::Failed, true, "trap"), 7, Progress::Failed, Exit::Failed),
            (silent, 7, Progress::Silent, Exit::Done),
        ] {
            let state = NodeState::of(MemberId(1), "a", &answer, revision);
            assert_eq!(state.progress, progress, "{answer:?}");
            assert_eq!(
                with_states(Outcome::new(json!({}), "x"), &[state]).exit,
                exit,
                "{answer:?}"
            );
        }
    }
}
