//! The server side of federation, in which one cluster follows the data of another. docs/design/federation.md
//! gives the reasons.
//!
//! At the source, any member answers (`serve`) with keys (`export`), lists of other items (`listing`) and files
//! (`offers`), or relays (`relay`). At the follower, the leader runs one task for each source (`follow`). It
//! asks over a `link`, fetches files (`download`), and applies keys (`keys`, `mirror`, `large`) and other items
//! (`items`, `catalog`). `history` and `losses` guard against a source that goes back in time. Operators use
//! `shares`, `admin` and `status`, and `monitor` feeds metrics and health. `receipts` gives a source the lag of
//! its followers.
//!
//! Invariants: a source reads only within the share; a follower writes only within the invitation that its
//! operator has accepted; neither side trusts the other to keep to that.

mod admin;
mod catalog;
mod download;
mod export;
mod follow;
mod history;
mod items;
mod keys;
mod large;
mod limits;
mod link;
mod listing;
mod losses;
mod mirror;
mod monitor;
mod offers;
mod progress;
mod protocol;
mod receipts;
mod relay;
mod remote;
mod rows;
mod scratch;
mod serve;
mod service;
mod shares;
mod status;
#[cfg(test)]
mod tests;

pub use protocol::SERVICE;
pub use service::{Settings, part};

type Result<T, E = aspen_api::ApiError> = core::result::Result<T, E>;
