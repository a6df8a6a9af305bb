//! The server side of federation, in which one cluster follows the data of another. docs/design/federation.md
//! gives the reasons.
//!
//! At the source, any member answers (`serve`) with keys (`export`) and files (`files`), or relays (`relay`).
//! At the follower, the leader runs one task for each source (`follow`). It asks over a `link`, and applies
//! keys (`keys`, `mirror`) and other items (`items`). Operators use `admin` and `status`.
//!
//! Invariants: a source reads only within the share; a follower writes only within the invitation that its
//! operator has accepted; neither side trusts the other to keep to that.

mod admin;
mod export;
mod files;
mod follow;
mod items;
mod keys;
mod limits;
mod link;
mod mirror;
mod progress;
mod protocol;
mod relay;
mod rows;
mod serve;
mod service;
mod status;
#[cfg(test)]
mod tests;

pub use protocol::SERVICE;
pub use service::{Settings, part};

type Result<T, E = aspen_api::ApiError> = core::result::Result<T, E>;
