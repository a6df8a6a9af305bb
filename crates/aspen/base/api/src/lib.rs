//! The cluster's API: the requests, replies and types that clients and nodes share.
//!
//! Each [`Request`] type declares its number, its reply, which member answers it and the rights that it needs.
//! A [`Service`](service::Service) answers one family of requests, and a [`Registry`](service::Registry) routes
//! requests to services. [`KeyValueStore`] is the interface of the replicated store. Bodies have one fixed
//! encoding ([`codec`]).
//!
//! Invariants:
//! - This crate performs no I/O and reads no clock.
//! - A decoded value is well-formed and within its limits.
//! - Numbers and layouts never change their meaning.

pub mod agents;
pub mod cluster;
mod error;
mod failure;
mod frame;
mod key;
mod key_set;
pub mod kv;
pub mod lease;
pub mod limits;
mod lineage;
mod needs;
mod number;
mod request;
mod scope;
mod secret;
pub mod service;
pub mod status;
mod store;
pub mod team;
pub mod testing;
mod ticket;
mod time;

pub use error::{ApiError, ErrorCode, invalid};
pub use frame::{
    ClientId, EncodedReply, FRAME_VERSION, RequestFrame, RequestId, Response, unreadable_answer,
};
pub use key::{Extent, Key, KeyError, KeyRange, LeaseId, MemberId, Prefix, Revision};
pub use key_set::KeySet;
pub use lineage::{Lineage, Sponsor};
pub use needs::{Action, Needs, Over, RESERVED_PREFIXES, Right, is_reserved_key};
pub use net_types::UnixMillis;
pub use net_wire::{MeshTicket, choice, numbers, record, schema as codec};
pub use number::{Level, Number, family};
pub use request::{Kind, Request, RequestVisitor};
pub use scope::{HOOK_JOBS, NamedRight, Role, SHELL_JOBS, Scope, WASM_JOBS, runs_commands};
pub use secret::SecretText;
pub use store::{CompareAndSwapResult, DeleteResult, KeyValueStore, StoreFuture, WriteResult};
pub use ticket::{ClusterId, ClusterIdentity, ClusterTicket, ClusterTicketError, Epoch, MeshKey};
pub use time::{ClusterTime, LogTime};
