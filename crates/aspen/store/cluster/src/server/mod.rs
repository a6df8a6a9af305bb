//! The RPC services that a node offers on the mesh: Raft, and requests from clients and other nodes.

mod admission;
mod requests;

pub use requests::{ClusterServices, RequestServer};
