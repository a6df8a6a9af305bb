//! Decides the next action for a daemon, such as finding a host or adding a standby. A pure function of its
//! history and its assigned nodes.
//!
//! Invariant: a daemon with a responsive host and all its standbys needs no action.

use std::collections::BTreeMap;
use std::time::Duration;

use net_reconcile::Conditions;
use net_types::NodeId;
use tokio::time::Instant;

use crate::history::History;
use crate::protocol::Assignment;

/// Failures in a row after which a node counts as lost, though it is heard.
const MAX_FAILURES: u32 = 2;
/// Time until a node that was asked to be the host is one, or another node is asked.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which a node that is to take the daemon over is given up. Its host works meanwhile.
const MOVE_TIMEOUT: Duration = Duration::from_secs(30);

/// A node that looks after the daemon, or is to.
#[derive(Clone, Debug)]
pub(crate) struct Assignee {
    /// Number of the call that it has to answer.
    pub(crate) call: u64,
    pub(crate) is_standby: bool,
    pub(crate) doing: Option<Assignment>,
    /// Why it did not answer last, and how often in a row.
    pub(crate) fault: Option<String>,
    misses: u32,
    /// Since when it does not answer, or is to look after the daemon.
    since: Instant,
    /// When it said that it will be the host.
    promised: Option<Instant>,
}

impl Assignee {
    pub(crate) fn new(is_standby: bool, now: Instant) -> Self {
        Self {
            call: 0,
            is_standby,
            doing: None,
            fault: None,
            misses: 0,
            since: now,
            promised: None,
        }
    }

    /// It has answered.
    pub(crate) fn on_reply(&mut self, doing: Assignment) {
        (self.doing, self.fault, self.misses) = (Some(doing), None, 0);
    }

    /// It has not. One that `is_silent` is lost at once; others may have refused a single call.
    pub(crate) fn miss(&mut self, fault: String, is_silent: bool, now: Instant) {
        if self.misses == 0 {
            self.since = now;
        }
        (self.doing, self.fault) = (None, Some(fault));
        self.misses = if is_silent { MAX_FAILURES } else { self.misses + 1 };
    }

    /// It will be the host.
    pub(crate) fn promise(&mut self, now: Instant) {
        (self.promised, self.is_standby) = (Some(now), false);
    }

    /// It is the host, so it has kept its word, also if the daemon moves on.
    pub(crate) fn become_host(&mut self) {
        (self.promised, self.is_standby) = (None, false);
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.misses >= MAX_FAILURES
    }

    /// Whether it has the state of the daemon ready.
    pub(crate) fn is_ready(&self) -> bool {
        self.doing.as_ref().is_some_and(|doing| doing.phase == "standby")
    }

    /// Whether it was to be the host and is not, for too long.
    pub(crate) fn is_takeover_overdue(&self, now: Instant) -> bool {
        self.promised.is_some_and(|at| now.duration_since(at) >= TAKEOVER_TIMEOUT)
    }
}

/// Something that is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// A host, in place of one that is lost.
    Host { lost: Option<u64> },
    /// Another node for a daemon whose host is in maintenance.
    Away { host: u64 },
    /// To stay where it is, since the next node does not take it.
    Stay { target: u64 },
    /// Another node that keeps the state ready.
    Standby,
}

impl Need {
    /// What is done about it, and why, for people.
    pub(crate) fn describe(self, title: impl Fn(u64) -> String) -> (&'static str, String) {
        match self {
            Self::Host { lost: None } => ("start daemon", "it has no host".to_owned()),
            Self::Host { lost: Some(node) } => {
                ("start daemon", format!("its host {} does not answer", title(node)))
            }
            Self::Away { host } => {
                ("move daemon", format!("its host {} is in maintenance", title(host)))
            }
            Self::Stay { target } => {
                ("keep daemon", format!("{} does not take it over", title(target)))
            }
            Self::Standby => ("add standby", "it has too few standbys".to_owned()),
        }
    }
}

/// What [`need`] finds.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// The nodes that are to look after the daemon, and whether they are standbys.
    pub(crate) keeps: BTreeMap<u64, bool>,
    pub(crate) need: Option<Need>,
    /// When that may change without an event.
    pub(crate) look_at: Option<Instant>,
}

/// Decides the next step for a daemon. The daemon is to run.
pub(crate) fn need(
    history: &History,
    nodes: &BTreeMap<u64, Assignee>,
    conditions: &Conditions,
    now: Instant,
) -> Found {
    let mut found = Found::default();
    let host = history.host;
    let is_lost = |node: u64| nodes.get(&node).is_some_and(Assignee::is_lost);
    found.keeps.extend(host.map(|host| (host, false)));
    let promised = nodes.iter().filter_map(|(node, nearby)| {
        let at = nearby.promised.filter(|_| Some(*node) != history.host && !nearby.is_lost())?;
        Some((*node, at + TAKEOVER_TIMEOUT))
    });
    let next = promised.max_by_key(|(_, until)| *until);
    if let Some((node, until)) = next {
        found.keeps.insert(node, false);
        found.look_at = Some(until);
    }
    let target = history.target().filter(|target| Some(*target) != host);
    found.keeps.extend(target.map(|target| (target, false)));
    let mut standbys = 0;
    for (node, nearby) in nodes {
        let is_extra = found.keeps.contains_key(node) || standbys >= history.group.standbys;
        let is_gone = nearby.is_lost() || conditions.is_stopping(NodeId(*node));
        if nearby.is_standby && !is_gone && !is_extra {
            found.keeps.insert(*node, true);
            standbys += 1;
        }
    }
    let lost = host.filter(|host| is_lost(*host));
    found.need = if host.is_none() || lost.is_some() {
        next.is_none().then_some(Need::Host { lost })
    } else if let Some(target) = target {
        let since = nodes.get(&target).filter(|nearby| nearby.is_lost()).map(|nearby| nearby.since);
        let until = since.map(|since| since + MOVE_TIMEOUT);
        found.look_at = until.filter(|until| *until > now);
        until.filter(|until| *until <= now).map(|_| Need::Stay { target })
    } else if let Some(host) = host.filter(|host| conditions.is_stopping(NodeId(*host))) {
        Some(Need::Away { host })
    } else {
        (standbys < history.group.standbys).then_some(Need::Standby)
    };
    found
}

#[cfg(test)]
mod tests {
    use net_reconcile::Service;
    use net_types::UnixMillis;

    use super::*;
    use crate::record::{DaemonCommand, Record, Spec};

    fn history(host: Option<u64>, standbys: u32) -> History {
        let mut history = History::default();
        let spec = Spec {
            program: "p".to_owned(),
            inputs: Vec::new(),
            output: String::new(),
            requires: String::new(),
            is_running: true,
            target: None,
            ..Spec::default()
        };
        history.apply(0, Record::Wanted { spec });
        history.apply(1, Record::Asked { ask: DaemonCommand::Scale { replicas: 1, standbys } });
        if let Some(host) = host {
            history.apply(2, Record::Claimed { host, incarnation: 1 });
        }
        history
    }

    fn answers(phase: &str, is_standby: bool, now: Instant) -> Assignee {
        let mut nearby = Assignee::new(is_standby, now);
        nearby.on_reply(Assignment { phase: phase.to_owned(), reason: None });
        nearby
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_is_replaced_once_it_is_lost() {
        let now = Instant::now();
        let quiet = Conditions::default();
        let history = history(Some(7), 1);
        let mut nodes = BTreeMap::from([(7, answers("running", false, now))]);
        let found = |nodes: &BTreeMap<u64, Assignee>| need(&history, nodes, &quiet, now);
        assert_eq!(found(&nodes).need, Some(Need::Standby));
        nodes.insert(8, answers("standby", true, now));
        assert_eq!(found(&nodes).need, None);
        let host = nodes.get_mut(&7).unwrap();
        host.miss("busy".to_owned(), false, now);
        assert_eq!(found(&nodes).need, None, "it may be busy");
        nodes.get_mut(&7).unwrap().miss("silence".to_owned(), true, now);
        assert_eq!(found(&nodes).need, Some(Need::Host { lost: Some(7) }));
        nodes.get_mut(&8).unwrap().promise(now);
        let next = found(&nodes);
        assert_eq!((next.need, next.look_at), (None, Some(now + TAKEOVER_TIMEOUT)));
        assert!(nodes[&8].is_takeover_overdue(now + TAKEOVER_TIMEOUT));
    }

    #[tokio::test(start_paused = true)]
    async fn a_daemon_leaves_a_node_in_maintenance() {
        let now = Instant::now();
        let mut history = history(Some(7), 0);
        let nodes = BTreeMap::from([(7, answers("running", false, now))]);
        let service = Service::Maintenance { until: UnixMillis(5) };
        let conditions =
            Conditions { nodes: BTreeMap::from([(NodeId(7), service)]), ..Conditions::default() };
        assert_eq!(need(&history, &nodes, &conditions, now).need, Some(Need::Away { host: 7 }));
        let beside = BTreeMap::from([
            (6, answers("running", false, now)),
            (7, answers("standby", true, now)),
        ]);
        let found = need(&self::history(Some(6), 1), &beside, &conditions, now);
        assert_eq!((found.need, found.keeps.contains_key(&7)), (Some(Need::Standby), false));
        history.apply(3, Record::Asked { ask: DaemonCommand::move_to(8, "test") });
        let found = need(&history, &nodes, &conditions, now);
        assert_eq!((found.need, found.keeps.contains_key(&8)), (None, true));
    }
}
