//! Merges one name list into another, for example after two meshes were joined.
//!
//! The source list is closed first, so that it assigns no more names. The target list then takes all its logs
//! in one event. Only then do the nodes switch lists. Any node of the closed list can resume an interrupted
//! merge.
//!
//! Invariants:
//! - The name of a log is never free on the nodes of its list during a merge.
//! - Only an operator closes a list that has logs.
//! - The leader of a list refuses to close it while the list's mesh has operators or is frozen.

use bytes::Bytes;
use net_node::NodeId;
use net_types::lock;

use crate::admin::{ADMIN_LOG, Authority, HISTORIES};
use crate::names::{Change, Listed, Names};
use crate::protocol::{Followed, LogsResult, Takeover};
use crate::registry::{Registry, encode, merging};
use crate::{Logs, LogsError};

const WHAT: &str = "merge the lists of logs";

fn refused(text: &str) -> LogsError {
    LogsError::Settings(format!("cannot {WHAT}: {text}"))
}

fn check_freeze(authority: &Authority, mesh: &str) -> LogsResult<()> {
    let Some(freeze) = &authority.freeze else { return Ok(()) };
    Err(LogsError::Denied(format!(
        "cannot {WHAT}: {mesh}, {freeze}. End that with `aspen admin thaw`"
    )))
}

/// Whether a log of another list gets no name in this one. The replicas of a daemon stay with its first one.
fn loses_name(names: &Names, log: &Listed, all: &[Listed]) -> bool {
    let is_taken = |log: &Listed| names.is_taken(&log.name, &log.id);
    let is_replica =
        |(_, index): &(&str, &str)| log.name.starts_with(HISTORIES) && index.parse::<u32>().is_ok();
    let group = log.name.rsplit_once('/').filter(is_replica).map(|(group, _)| group);
    is_taken(log)
        || group.is_some_and(|group| all.iter().any(|it| it.name == group && is_taken(it)))
}

impl Logs {
    /// Ends this node's list of logs, and enters its logs into the list that another node follows. Returns the
    /// names that both lists have. The other list keeps them, and this list's logs of these names can then only
    /// be read, by their ids. If `is_trial`, nothing changes.
    #[net_task::boxed]
    pub async fn merge(&self, into: NodeId, is_trial: bool) -> Result<Vec<String>, LogsError> {
        if let Some(gate) = &self.gate {
            return self.ask_gate(gate, "merge", &(into.0, is_trial)).await;
        }
        let registry = self.own_list()?;
        let theirs = self.list_of_node(into).await?;
        let theirs = theirs.ok_or_else(|| refused(&format!("the node {into} follows no list")))?;
        if registry.found().await?.id == theirs.home.id {
            return Err(refused(&format!("the node {into} follows the same list as this node")));
        }
        self.catch_up(registry, WHAT).await?;
        let taken = self.offer(registry, (into, &theirs), true).await?;
        self.check_end(&theirs.home.id, taken.iter().any(|name| name == ADMIN_LOG)).await?;
        if is_trial {
            return Ok(taken);
        }
        let merged = async {
            let close = Change::Closed { into: Some(theirs.home.id.clone()) };
            self.decide(registry, WHAT, &close).await?;
            self.offer(registry, (into, &theirs), false).await
        };
        match merged.await {
            // The node's own task has finished the merge first.
            Err(_) if registry.home().is_some_and(|home| home.id == theirs.home.id) => Ok(taken),
            merged => merged,
        }
    }

    /// What operators have commanded in this node's list until now. Fails if the node cannot tell.
    async fn authority(&self, registry: &Registry) -> LogsResult<Authority> {
        let has_log = registry.names().get(ADMIN_LOG).is_some();
        let Some(read) = self.authority.as_ref().filter(|_| has_log) else {
            return Ok(Authority::default());
        };
        read(self.clone()).await.map_err(|error| {
            LogsError::Unreachable(format!("cannot {WHAT}: cannot read {ADMIN_LOG}: {error}"))
        })
    }

    /// Fails unless this node's list may end in favour of the list `into`. A list that stood in for that list
    /// may have its operators too, and returns to it unless it `loses_admin`.
    async fn check_end(&self, into: &str, loses_admin: bool) -> LogsResult<()> {
        let registry = self.own_list()?;
        let authority = self.authority(registry).await?;
        check_freeze(&authority, "here")?;
        if authority.operators.is_empty()
            || (registry.found().await?.replaces == into && !loses_admin)
        {
            return Ok(());
        }
        Err(LogsError::Denied(format!(
            "cannot {WHAT}: the list of this node has operators: {}. Merge the other list into this one, or have \
             them run `aspen admin operator rm` for each operator first",
            authority.operators.join(", ")
        )))
    }

    /// Checks events for the list of names on its leader.
    pub(crate) async fn check_closing(&self, events: &[Bytes]) -> LogsResult<()> {
        for event in events {
            if let Ok(Change::Closed { into: Some(into) }) = serde_json::from_slice(event) {
                self.catch_up(self.own_list()?, WHAT).await?;
                self.check_end(&into, false).await?;
            }
        }
        Ok(())
    }

    /// Has another list take the logs of this one, and then follows it. Returns the names that were taken.
    async fn offer(
        &self,
        registry: &Registry,
        (node, theirs): (NodeId, &Followed),
        is_trial: bool,
    ) -> LogsResult<Vec<String>> {
        let takeover = {
            let names = registry.names();
            let own = registry.home().map(|home| home.id);
            if !is_trial && !names.closed.as_ref().is_some_and(|list| theirs.includes(list)) {
                return Err(merging());
            }
            let lists = own.into_iter().chain(names.merged.iter().cloned()).collect();
            let logs = names.all().cloned().collect();
            Takeover { into: theirs.home.id.clone(), lists, logs, is_trial }
        };
        let taken = self.ask_replica(node, "take-over", &takeover).await?;
        if !is_trial {
            registry.settle(theirs.home.clone()).await?;
        }
        Ok(taken)
    }

    /// Takes the logs of a list that is closed for this one. Returns the names that other logs have here.
    pub(crate) async fn take_over(
        &self,
        caller: NodeId,
        takeover: Takeover,
    ) -> LogsResult<Vec<String>> {
        let Takeover { into, lists, logs, is_trial } = takeover;
        let registry = self.own_list()?;
        if registry.found().await?.id != into || lists.contains(&into) {
            return Err(merging());
        }
        self.catch_up(registry, WHAT).await?;
        // If two lists were closed for each other, the smaller id continues.
        let closed = registry.names().closed.clone();
        if closed.is_some_and(|closed| !lists.contains(&closed) || Some(&into) > lists.first()) {
            return Err(merging());
        }
        let is_repeated = lists.first().is_some_and(|list| registry.names().merged.contains(list));
        // A new node with an empty list may join a frozen mesh.
        let is_change = !logs.is_empty() && !is_repeated;
        if is_change {
            check_freeze(&self.authority(registry).await?, "on the other side")?;
        }
        let loses = |log: &&Listed| loses_name(&registry.names(), log, &logs);
        if !is_trial {
            let entered: Vec<Listed> = logs.iter().filter(|log| !loses(log)).cloned().collect();
            let text = format!("merged a list of {} logs into this mesh", logs.len());
            self.decide(registry, WHAT, &Change::Merged { lists, logs: entered }).await?;
            if is_change {
                self.audit.note(caller, text);
            }
        }
        Ok(logs.iter().filter(loses).map(|log| log.name.clone()).collect())
    }

    /// Finishes a merge that has begun, or begins one if this list has no logs and another list is better.
    pub(crate) async fn continue_merge(&self, registry: &Registry) -> LogsResult<()> {
        let others = lock(&registry.others).clone();
        let (own, next, closed, is_empty) = {
            let names = registry.names();
            (registry.home(), registry.next(), names.closed.clone(), names.all().next().is_none())
        };
        let Some(own) = own else { return Ok(()) };
        match closed {
            Some(list) => match others.iter().find(|(_, theirs)| theirs.includes(&list)) {
                Some((node, theirs)) => {
                    self.offer(registry, (*node, theirs), false).await.map(drop)
                }
                None => Ok(()),
            },
            None if is_empty => {
                let is_better = |it: &&Followed| {
                    (it.logs > 0 || it.home.id < own.id)
                        && !registry.names().merged.contains(&it.home.id)
                };
                let Some(theirs) = others.values().find(is_better) else { return Ok(()) };
                let close = encode(&Change::Closed { into: Some(theirs.home.id.clone()) })?;
                // It fails if the list has events that this node has not read, which may be logs.
                self.list_log(&own).append_at(next, vec![close.into()]).await.map(drop)
            }
            None => Ok(()),
        }
    }
}
