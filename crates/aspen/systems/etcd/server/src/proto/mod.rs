//! The messages of the etcd v3 API, with the field numbers and names that its clients use.

#[macro_use]
mod message;

mod admin;
mod coordination;
mod kv;
mod lease;
mod watch;

pub(crate) use admin::*;
pub(crate) use coordination::*;
pub(crate) use kv::*;
pub(crate) use lease::*;
pub(crate) use watch::*;

messages! {
    /// Who answers, and at which revision.
    ResponseHeader {
        cluster_id: uint64 = 1;
        member_id: uint64 = 2;
        revision: int64 = 3;
        raft_term: uint64 = 4;
    }

    /// A request without fields, or with fields that the server ignores.
    Empty {}

    /// A response that only has a header.
    Answered {
        header: one<ResponseHeader> = 1;
    }
}
