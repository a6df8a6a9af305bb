//! Durable consumer groups: programs share the events of a log, and acknowledge each event.
//!
//! ```no_run
//! # async fn example(log: net_redex::Log) -> Result<(), net_redex::LogsError> {
//! let consumer = log.consume("billing", Default::default()).await?;
//! while let Some(message) = consumer.next().await? {
//!     println!("{:?}", message.event.data);
//!     consumer.ack(message.receipt).await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The groups of a log keep their state in a second log, `sys/consumers/ID`. So replication, repair, health and
//! backups cover it. The leader of that log is the *coordinator*: it reads the events, and assigns them to the
//! consumers that ask. The models are JetStream's pull consumers and Kafka's group coordinator.
//!
//! Invariants:
//! - Each event is delivered until it is acknowledged, a dead letter, or trimmed. Trimmed events are counted.
//! - The coordinator stores each change before it answers. So its failure repeats no event, and costs no
//!   attempt.
//! - A group assigns one event of a key at a time, in the order of the log.

mod client;
mod consumer;
mod coordinator;
mod dispatch;
mod fetching;
mod group;
mod loans;
mod protocol;
mod state;
#[cfg(test)]
mod tests;
mod work_queue;

pub use consumer::{ConsumeOptions, Consumer, Message};
pub(crate) use coordinator::Coordinators;
pub use loans::Borrowed;
pub use protocol::{DeadLetter, GroupOptions, GroupStatus, Loan, Outcome, Receipt, Verdict};
pub(crate) use protocol::{METHOD, Request};

/// The start of the names of all logs that hold the state of consumer groups.
pub(crate) const STATE_PREFIX: &str = "sys/consumers/";

/// The name of the log with the state of a log's groups. It has the id, so a new log never gets old groups.
pub fn state_log(log_id: &str) -> String {
    format!("{STATE_PREFIX}{log_id}")
}
