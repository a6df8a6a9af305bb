//! Adapts the log and the state to openraft's storage traits.

mod durable;
mod log;
mod machine;
#[cfg(test)]
mod tests;

pub(crate) use durable::RaftLog;
pub(crate) use log::LogStore;
pub(crate) use machine::StateMachine;
