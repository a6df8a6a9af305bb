//! Access control for logs: decides which requests of other nodes this node accepts.

use core::fmt;
use std::sync::Arc;

use net_node::NodeId;

use crate::logs::name_of;
use crate::protocol::LogsResult;
use crate::{EntryStamp, Logs, LogsError};

/// What another node wants to do with a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Use {
    /// Read it.
    Read,
    /// Take and acknowledge its events in consumer groups, and change these groups.
    Consume,
    /// Append to it, or create it.
    Append,
    /// Drop events of it, or all of it.
    Remove,
}

/// What another node wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent<'a> {
    /// Use the log with this name.
    Log(Use, &'a str),
    /// Store logs together with this node.
    Store,
}

impl fmt::Display for Intent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(Use::Read, log) => write!(f, "read the log {log:?}"),
            Self::Log(Use::Consume, log) => write!(f, "consume the log {log:?}"),
            Self::Log(Use::Append, log) => write!(f, "append to the log {log:?}"),
            Self::Log(Use::Remove, log) => write!(f, "remove events of the log {log:?}"),
            Self::Store => f.write_str("store logs with this one"),
        }
    }
}

/// Says whether a node may do something.
pub type Admission = Arc<dyn Fn(NodeId, Intent<'_>) -> bool + Send + Sync>;
/// Tells all nodes that store logs together.
pub type Members = Arc<dyn Fn() -> Vec<NodeId> + Send + Sync>;

/// Checks callers. Without an admission, all nodes of the mesh may do everything.
pub(crate) struct Guard {
    pub(crate) admission: Option<Admission>,
    pub(crate) teams: Option<net_disk::Teams>,
    pub(crate) entry_stamp: Option<EntryStamp>,
    pub(crate) logs: Logs,
}

impl Guard {
    pub(crate) fn check(&self, caller: NodeId, want: Intent<'_>) -> LogsResult<()> {
        let Some(admission) = &self.admission else { return Ok(()) };
        // The letters of a name may have either case, and rights know one form of it.
        let name;
        let want = match want {
            Intent::Log(wanted, log) => {
                name = name_of(log)?;
                Intent::Log(wanted, &name)
            }
            Intent::Store => Intent::Store,
        };
        if admission(caller, want) {
            Ok(())
        } else {
            Err(LogsError::Denied(format!("the node {caller} may not {want}")))
        }
    }

    /// Whether the members are known, and a caller is none of them.
    pub(crate) fn is_client(&self, caller: NodeId) -> bool {
        self.logs.members.as_ref().is_some_and(|members| !members().contains(&caller))
    }

    /// Checks a caller that changes one replica. No client may, since that would bypass the audit.
    pub(crate) fn check_replica(&self, caller: NodeId) -> LogsResult<()> {
        self.check(caller, Intent::Store)?;
        if self.admission.is_some() && self.is_client(caller) {
            Err(LogsError::Denied("only members change single replicas".to_owned()))
        } else {
            Ok(())
        }
    }

    /// Checks a caller that names a log by its name or its id.
    pub(crate) fn check_log(&self, caller: NodeId, log: &str, wanted: Use) -> LogsResult<()> {
        if self.admission.is_none() {
            return Ok(());
        }
        let name = self.logs.name_of(log).unwrap_or_else(|| log.to_owned());
        self.check(caller, Intent::Log(wanted, &name))
    }

    /// Checks a caller that names a log by its id. What it says about the name proves nothing.
    pub(crate) fn check_id(&self, caller: NodeId, id: &str, wanted: Use) -> LogsResult<()> {
        if self.admission.is_none() {
            return Ok(());
        }
        match self.logs.name_of(id) {
            Some(name) => self.check(caller, Intent::Log(wanted, &name)),
            None => self.check(caller, Intent::Store),
        }
    }
}
