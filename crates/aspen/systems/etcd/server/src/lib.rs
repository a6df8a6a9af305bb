//! The etcd v3 API: etcd clients use the cluster's keys, leases and watches.
//!
//! One port serves gRPC (HTTP/2) and the JSON gateway (HTTP/1.1 or HTTP/2). The server translates each etcd
//! call into requests to the node's services, with the client's capability token. `docs/etcd.md` says what
//! differs from etcd.
//!
//! Invariants:
//! - Errors have etcd's codes and messages, because clients compare them.
//! - Revisions are the store's revisions, which increase with gaps.
//! - A range includes Aspen's internal keys only if the whole range lies under a reserved prefix.

mod admin;
mod answer;
mod coordination;
mod json;
mod kv;
mod lease;
pub mod limits;
mod listener;
mod methods;
mod part;
mod proto;
mod routes;
mod session;
mod span;
mod status;
mod upload;
mod watch;
mod wire;

pub use listener::EtcdListener;
pub use part::{Settings, part};
pub use wire::decode_anything;
