//! Access control for daemons: decides which requests of other nodes this node accepts.

use core::fmt;
use std::sync::Arc;

use net_node::NodeId;
use net_redex::Use;

use crate::node::NodeWorld;
use crate::protocol::{DaemonName, DaemonsResult, Order, OrderKind};

/// What another node wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent<'a> {
    /// Create or change the daemon with this name.
    Daemon(&'a str),
    /// Look at the daemon with this name.
    ReadDaemon(&'a str),
    /// Have a daemon use the log with this name.
    Log(Use, &'a str),
    /// Run daemons together with this node.
    Host,
}

impl fmt::Display for Intent<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Daemon(name) | Self::ReadDaemon(name) => write!(f, "use the daemon {name:?}"),
            Self::Log(wanted, log) => net_redex::Intent::Log(*wanted, log).fmt(f),
            Self::Host => f.write_str("run daemons with this one"),
        }
    }
}

/// Says whether a node may do something.
pub type Admission = Arc<dyn Fn(NodeId, Intent<'_>) -> bool + Send + Sync>;

/// The check of what only nodes do that run daemons together.
pub(crate) fn of_hosts<Q>(world: &NodeWorld, caller: NodeId, _: &Q) -> DaemonsResult<()> {
    world.check(caller, Intent::Host)
}

/// The check of a request that only names a daemon.
pub(crate) fn of_daemon(
    world: &NodeWorld,
    caller: NodeId,
    daemon: &DaemonName,
) -> DaemonsResult<()> {
    world.check(caller, Intent::Daemon(daemon))
}

/// The same for a request that changes nothing.
pub(crate) fn of_reader(
    world: &NodeWorld,
    caller: NodeId,
    daemon: &DaemonName,
) -> DaemonsResult<()> {
    world.check(caller, Intent::ReadDaemon(daemon))
}

/// The check of an order. What else a new program of a daemon needs is known once its history was read.
pub(crate) fn of_order(world: &NodeWorld, caller: NodeId, order: &Order) -> DaemonsResult<()> {
    world.check(caller, Intent::Daemon(&order.daemon))?;
    match &order.kind {
        OrderKind::Create(new) => of_program(world, caller, &new.inputs, new.output.as_deref()),
        OrderKind::Fork(new) => {
            world.check(caller, Intent::Daemon(&new.parent.to_ascii_lowercase()))
        }
        OrderKind::Start
        | OrderKind::Unpin
        | OrderKind::Stay
        | OrderKind::StopIf { .. }
        | OrderKind::MoveIf { .. }
        | OrderKind::Skip { .. }
        | OrderKind::Rewind { .. }
        | OrderKind::Stop
        | OrderKind::Update { .. }
        | OrderKind::Move { .. }
        | OrderKind::Scale { .. } => Ok(()),
    }
}

/// The check of a caller that chooses the program of a daemon. It reads and writes no log that the caller may
/// not use.
pub(crate) fn of_program(
    world: &NodeWorld,
    caller: NodeId,
    inputs: &[String],
    output: Option<&str>,
) -> DaemonsResult<()> {
    let check = |wanted, log: &str| {
        // A log can be named by its id.
        let name = world.logs.name_of(log).unwrap_or_else(|| log.to_ascii_lowercase());
        world.check(caller, Intent::Log(wanted, &name))
    };
    inputs.iter().try_for_each(|input| check(Use::Read, input))?;
    output.map_or(Ok(()), |output| check(Use::Append, output))
}
