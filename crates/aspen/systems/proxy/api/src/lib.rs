//! TCP connections through the nodes of a cluster.
//!
//! A client asks a node for a connection to a target ([`OpenTunnel`]). The node checks the caller's rights and
//! its own list of targets, connects, and answers with a ticket. The client then calls the node with the
//! ticket, and the call carries the bytes of the connection in both directions.
//!
//! Invariants: a node connects only to addresses that it has checked; a ticket works once, and only for the
//! client that asked for it; the end of one direction leaves the other open.

mod forward;
mod http;
pub mod limits;
mod tunnel;

use aspen_api::{Kind, Needs, family, record, request};

use crate::limits::MAX_TARGET_BYTES;

pub use forward::{ForwardError, Forwarder};
pub use http::decode_anything;
pub use tunnel::carry;

/// The service of the mesh by which connections are carried.
pub const SERVICE: &str = "aspen.proxy";
/// The method of [`SERVICE`] that carries one connection.
pub const TUNNEL: &str = "tunnel";

record! {
    /// The answer to [`OpenTunnel`].
    pub struct TunnelOpened {
        /// What the client shows within ten seconds to get the connection.
        pub ticket: u64,
    }
}

request! {
    /// Connects to a target as seen from the node that is asked.
    ///
    /// `FORBIDDEN` if the node does not allow the target, `NOT_FOUND` if it cannot connect, `FEATURE_DISABLED`
    /// if the node connects to nothing.
    pub struct OpenTunnel {
        /// Host and port, such as `127.0.0.1:5432`.
        pub target: String [MAX_TARGET_BYTES],
    }
    number: family::PROXY, 0;
    reply: TunnelOpened;
    kind: |_| Kind::Once;
    needs: |_| Needs::Admin("open connections from a node");
}
