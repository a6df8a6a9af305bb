//! Raft (Ongaro and Ousterhout, 2014) with pre-vote for one log, as a state machine without I/O.
//!
//! Only the leader appends. An entry is committed once a majority of the members has stored it. A committed
//! entry never disappears or moves, and readers can see it. A [`Replica`] is the state of one member. Its
//! inputs are messages, the time and completions from its [`Store`]; it returns [`Output`]s.
//!
//! The leader can move the log to other nodes with [`Replica::change`]. The members of a quiet log sleep, and
//! rely on the heartbeats of their nodes: see [`Replica::observe`].
//!
//! Invariants:
//! - This crate reads no clock and never waits.
//! - A member votes once per term, only for a log at least as new as its own, and replies only after the vote
//!   is durable.
//! - A member that lost entries neither votes nor leads until it has caught up, because others may rely on
//!   those entries.
//! - If too few members may vote, and all members have reported their logs, the member with the newest log
//!   becomes leader.
//! - Members compare checksums as well as terms, so a member always detects that its log differs from the
//!   leader's.

mod change;
mod election;
mod follow;
mod lead;
pub mod limits;
mod members;
mod message;
mod replica;
mod revive;
mod sleep;

pub use members::{Epoch, Members, Stage};
pub use message::Message;
pub use replica::{Config, Output, Replica, Role, Store};
pub use sleep::NodeHeartbeat;
