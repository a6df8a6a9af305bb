//! Raft's network layer: messages, RPC client and server, and the checks of who may take part.

mod branch;
mod client;
mod cluster_clock;
mod gate;
mod greeter;
mod leader_contact;
mod mesh;
mod message;
mod peers;
mod pipeline;
mod receipt;
mod sender_check;
mod server;
mod starts;
mod time_estimate;
mod transport;
mod trust;

pub(crate) use branch::Branch;
pub(crate) use client::RaftDialer;
pub(crate) use cluster_clock::{ClusterClock, SkewedClock, StoredTimes};
pub use gate::Refused;
pub(crate) use greeter::Greeter;
pub use mesh::MeshTransport;
pub(crate) use mesh::service_name;
pub use message::decode_anything;
pub(crate) use message::{MAX_ENTRIES_BYTES, Refusal};
pub(crate) use peers::Peers;
pub(crate) use server::RaftService;
pub(crate) use starts::{KnownStart, MAX_BOOTS, Start};
pub(crate) use time_estimate::TimeEstimate;
pub use transport::{Transport, TransportError, TransportFuture};
pub(crate) use trust::Trust;
