//! The fields of etcd's messages that the import uses. Signed numbers are read as unsigned.

use bytes::Bytes;
use prost::Message;

#[derive(Clone, Message)]
pub(super) struct Header {
    #[prost(uint64, tag = 1)]
    pub(super) cluster_id: u64,
    #[prost(uint64, tag = 3)]
    pub(super) revision: u64,
}

/// A key of an answer or of a snapshot. Without a lease, `lease` is 0.
#[derive(Clone, Message)]
pub(super) struct KeyValue {
    #[prost(bytes = "bytes", tag = 1)]
    pub(super) key: Bytes,
    #[prost(uint64, tag = 2)]
    pub(super) create_revision: u64,
    #[prost(uint64, tag = 3)]
    pub(super) mod_revision: u64,
    #[prost(bytes = "bytes", tag = 5)]
    pub(super) value: Bytes,
    #[prost(uint64, tag = 6)]
    pub(super) lease: u64,
}

#[derive(Clone, Message)]
pub(super) struct RangeRequest {
    #[prost(bytes = "bytes", tag = 1)]
    pub(super) key: Bytes,
    #[prost(bytes = "bytes", tag = 2)]
    pub(super) range_end: Bytes,
    #[prost(uint64, tag = 3)]
    pub(super) limit: u64,
    #[prost(uint64, tag = 4)]
    pub(super) revision: u64,
    #[prost(bool, tag = 9)]
    pub(super) count_only: bool,
}

#[derive(Clone, Message)]
pub(super) struct RangeResponse {
    #[prost(message, required, tag = 1)]
    pub(super) header: Header,
    #[prost(message, repeated, tag = 2)]
    pub(super) kvs: Vec<KeyValue>,
    #[prost(bool, tag = 3)]
    pub(super) more: bool,
    #[prost(uint64, tag = 4)]
    pub(super) count: u64,
}

/// A lease of a request, a list or a snapshot. Only a snapshot has `ttl`.
#[derive(Clone, Message)]
pub(super) struct Lease {
    #[prost(uint64, tag = 1)]
    pub(super) id: u64,
    #[prost(uint64, tag = 2)]
    pub(super) ttl: u64,
}

#[derive(Clone, Message)]
pub(super) struct TimeToLiveResponse {
    #[prost(uint64, tag = 4)]
    pub(super) granted_ttl: u64,
}

#[derive(Clone, Message)]
pub(super) struct LeasesResponse {
    #[prost(message, repeated, tag = 2)]
    pub(super) leases: Vec<Lease>,
}

#[derive(Clone, Message)]
pub(super) struct AuthenticateRequest {
    #[prost(string, tag = 1)]
    pub(super) name: String,
    #[prost(string, tag = 2)]
    pub(super) password: String,
}

#[derive(Clone, Message)]
pub(super) struct AuthenticateResponse {
    #[prost(string, tag = 2)]
    pub(super) token: String,
}

#[derive(Clone, Message)]
pub(super) struct Empty {}

#[derive(Clone, Message)]
pub(super) struct WatchRequest {
    #[prost(message, optional, tag = 1)]
    pub(super) create: Option<WatchCreateRequest>,
    #[prost(message, optional, tag = 3)]
    pub(super) progress: Option<Empty>,
}

#[derive(Clone, Message)]
pub(super) struct WatchCreateRequest {
    #[prost(bytes = "bytes", tag = 1)]
    pub(super) key: Bytes,
    #[prost(bytes = "bytes", tag = 2)]
    pub(super) range_end: Bytes,
    #[prost(uint64, tag = 3)]
    pub(super) start_revision: u64,
}

#[derive(Clone, Message)]
pub(super) struct Event {
    #[prost(bool, tag = 1)]
    pub(super) is_delete: bool,
    #[prost(message, required, tag = 2)]
    pub(super) kv: KeyValue,
}

#[derive(Clone, Message)]
pub(super) struct WatchResponse {
    #[prost(message, required, tag = 1)]
    pub(super) header: Header,
    #[prost(bool, tag = 3)]
    pub(super) created: bool,
    #[prost(bool, tag = 4)]
    pub(super) canceled: bool,
    #[prost(string, tag = 6)]
    pub(super) cancel_reason: String,
    #[prost(message, repeated, tag = 11)]
    pub(super) events: Vec<Event>,
}
