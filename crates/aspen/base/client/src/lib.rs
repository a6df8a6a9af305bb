//! A client of a cluster.
//!
//! [`Client`] speaks every request of `aspen-api`, finds the leader, rotates over the members that
//! its ticket names and repeats what failed, so that a caller sees an answer or a final error. A
//! repeated write is applied once: its id stays the same through all attempts. `rotation` holds
//! the decisions, without I/O.

mod access;
mod attempts;
mod client;
mod contexts;
mod dev_ticket;
mod follow;
mod judgement;
mod leader_probe;
pub mod limits;
mod pages;
mod peers;
mod quotas;
mod renewal;
mod request_ids;
mod requests;
mod rotation;
mod routing;
mod shared_watches;
mod store;
mod ticket;
mod token_file;

pub use access::Access;
pub use client::{Client, ClientOptions, ConnectError};
pub use contexts::{Context, Target, config_folder};
pub use dev_ticket::{
    TicketFileError, dev_ticket_path, is_private, local_ticket_path, read_local_ticket,
    read_secret_file, read_ticket_file, ticket_from,
};
pub use pages::Pages;
pub use renewal::Renewal;
pub use token_file::{TokenFileError, token_from};
