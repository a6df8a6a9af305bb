//! The etcd v3 API: etcd clients use the cluster's keys, leases and watches.
//!
//! One port serves gRPC (HTTP/2) and the JSON gateway (HTTP/1.1 or HTTP/2). Each call becomes requests of the
//! node's services, with the capability token that the client shows. `docs/etcd.md` says what differs from
//! etcd.
//!
//! Invariants: errors have the codes and texts of etcd, since clients compare them; a revision is the
//! store's, which rises with gaps; keys of Aspen's own services appear in no range that also has other keys.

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
