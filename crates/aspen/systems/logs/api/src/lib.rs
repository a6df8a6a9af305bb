//! Logs and daemons of a cluster. Its members store and run them together; the cluster's store has their names.
//!
//! Logs and daemons know nodes and no tokens. So a client first asks a member for access, with its token
//! ([`OpenLogs`]); that member then does for the client's node what the token allows, for a while:
//!
//! ```no_run
//! # async fn example(client: aspen_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use aspen_logs::{ClusterLogs, Intent};
//!
//! let logs = ClusterLogs::open(&client, vec![Intent::Write { prefix: "clicks".parse()? }]).await?;
//! logs.open("clicks").await?.append("a").await?;
//! # Ok(())
//! # }
//! ```
//!
//! Invariant: a node that is no member and has no valid grant reads, changes and runs nothing.

mod client;
pub mod limits;
mod requests;

pub use client::ClusterLogs;
pub use requests::{
    AdminKey, GetAdminKey, HISTORIES, Intent, OWN, OpenLogs, Opened, each_request, is_internal,
};
