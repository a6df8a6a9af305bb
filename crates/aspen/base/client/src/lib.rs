//! The client library of a cluster.
//!
//! [`Client`] sends any request of `aspen-api`. It finds the leader, fails over between members and retries, so
//! the caller gets a reply or a final error. A retried write is applied once, because all attempts have the
//! same request id. `retry_policy` holds the retry policy, without I/O.

mod access;
mod attempts;
mod classify;
mod client;
mod contexts;
mod dev_ticket;
mod discovery;
mod follow;
mod leader_probe;
pub mod limits;
mod node_key;
mod pages;
mod peers;
mod quotas;
mod renewal;
mod request_ids;
mod requests;
mod retry_policy;
mod routing;
mod store;
mod ticket;
mod token_file;
mod watch_stream;

pub use access::Access;
pub use client::{Client, ClientOptions, ConnectError};
pub use contexts::{Choice, Context, Target, config_folder};
pub use dev_ticket::{
    TicketFileError, dev_ticket_path, is_private, read_secret_file, read_ticket_file, ticket_from,
};
pub use discovery::{find_members, lookup_key};
pub use node_key::read_node_key;
pub use pages::Pages;
pub use renewal::Renewal;
pub use token_file::{TokenFileError, token_from};
