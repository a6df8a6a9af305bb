//! Messages of the etcd service `Watch`.

use serde::{Deserializer, Serializer};

use super::{KeyValue, ResponseHeader};
use crate::json;

enumeration! {
    /// What happened to a key.
    EventType {
        Put "PUT" = 0,
        Delete "DELETE" = 1,
    }
}

enumeration! {
    /// Events that a watch leaves out.
    FilterType {
        NoPut "NOPUT" = 0,
        NoDelete "NODELETE" = 1,
    }
}

/// The JSON form of a list of [`FilterType`].
struct FilterTypes;

impl FilterTypes {
    fn serialize<S: Serializer>(value: &[i32], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(value.iter().map(|number| json::name(FilterType::NAMES, *number)))
    }

    fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<i32>, D::Error> {
        json::take_names(FilterType::NAMES, from)
    }
}

messages! {
    /// A change of a key.
    Event {
        r#type: number_of("EventType") = 1;
        kv: one<KeyValue> = 2;
        prev_kv: one<KeyValue> = 3;
    }

    /// A message to a stream of watches: one of the fields.
    WatchRequest {
        create_request: one<WatchCreateRequest> = 1 | "createRequest";
        cancel_request: one<WatchCancelRequest> = 2 | "cancelRequest";
        progress_request: one<WatchProgressRequest> = 3 | "progressRequest";
    }

    /// Starts a watch.
    WatchCreateRequest {
        key: bytes = 1;
        range_end: bytes = 2 | "rangeEnd";
        start_revision: int64 = 3 | "startRevision";
        progress_notify: bool = 4 | "progressNotify";
        filters: numbers_of<FilterType>("FilterTypes") = 5;
        prev_kv: bool = 6 | "prevKv";
        watch_id: int64 = 7 | "watchId";
        fragment: bool = 8;
    }

    /// Ends a watch.
    WatchCancelRequest {
        watch_id: int64 = 1 | "watchId";
    }

    /// Asks how far the stream has come.
    WatchProgressRequest {}

    /// News of a watch.
    WatchResponse {
        header: one<ResponseHeader> = 1;
        watch_id: int64 = 2;
        created: bool = 3;
        canceled: bool = 4;
        compact_revision: int64 = 5;
        cancel_reason: string = 6;
        fragment: bool = 7;
        events: many<Event> = 11;
    }
}
