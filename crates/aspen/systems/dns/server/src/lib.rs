//! The DNS server: `dig` and resolvers find the cluster's records, services and nodes.
//!
//! Records are in memory and follow the store ([`aspen_dns::Names`]), services come from the registry as this
//! node has it. So any member answers, also without a leader. `hickory-proto` reads and writes packets.

mod cluster_names;
mod counts;
mod forward;
pub mod limits;
mod listener;
mod mirror;
mod packet;
mod part;
mod responder;
mod udp;
mod undo;

pub use forward::{InvalidResolver, Resolvers};
pub use packet::decode_anything;
pub use part::{Settings, part};
