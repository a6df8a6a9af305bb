//! Tests that pin the messages for logs, so that nodes of different versions stay compatible. The tests use
//! JSON, which has the same field names as MessagePack.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::protocol::{
    Append, Command, Entries, Follow, Followed, FoundEntries, Greeting, HostReplica, Inspect,
    LogSummary, Page, Position, ReplicaReport, Report, Takeover, Trim,
};
use crate::{LogsError, Manifest};

/// Parses what the first version with this form sent, and writes it again. So a later field needs
/// `#[serde(default, skip_serializing_if = ..)]`, and older nodes still understand the rest.
macro_rules! pinned {
    ($($type:ty: $text:expr;)*) => {$(
        let value: $type = serde_json::from_str($text).unwrap();
        assert_eq!(serde_json::to_string(&value).unwrap(), *$text);
    )*};
}

#[test]
fn messages_keep_their_form() {
    let settings =
        r#"{"replicas":3,"min_in_sync":2,"keep_events":5,"keep_bytes":6,"keep_ms":7,"sync_ms":8}"#;
    let manifest = format!(
        r#"{{"format":1,"id":"x","name":"a","members":[1,2,3],"created_ms":9,"settings":{settings}}}"#
    );
    let brief =
        format!(r#"{{"manifest":{manifest},"leader":1,"term":2,"first":3,"next":4,"events":1}}"#);
    let replica = r#"{"node":1,"role":"leader","next":4,"bytes":5,"fault":null}"#;
    pinned! {
        Manifest: &manifest;
        HostReplica: &format!(r#"{{"manifest":{manifest},"is_late":true}}"#);
        Append: r#"{"log":"a","log_id":"x","age_ms":0,"id":[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16],"events":[[1],[]],"at":null,"is_routed":true}"#;
        Inspect: r#"{"log":"a"}"#;
        Trim: r#"{"log":"a","before":5}"#;
        Follow: r#"{"log":"a","log_id":"x","from":{"Event":5},"until":9,"is_routed":false}"#;
        Position: r#""Start""#;
        Position: r#"{"Last":5}"#;
        Position: r#"{"Time":5}"#;
        Page: r#"{"from":5,"entries":[[1,2]]}"#;
        Entries: r#"{"log_id":"x","from":5,"until":9}"#;
        FoundEntries: r#"{"leader":1,"entries":[{"term":2,"index":5,"kind":2,"payload":[1,2]}]}"#;
        Command: &format!(r#"{{"Create":{{"log":"a","settings":{settings}}}}}"#);
        Command: r#"{"Remove":{"log":"a"}}"#;
        Command: r#"{"Trim":{"log":"a","before":5}}"#;
        Greeting: r#"{"own":{"run":1,"step":2},"yours":{"run":3,"step":4},"checked":null}"#;
        Greeting: r#"{"own":{"run":1,"step":2,"count":3},"yours":null,"checked":null}"#;
        Followed: r#"{"home":{"id":"x","members":[1],"version":[0,1,2],"replaces":"y"},"logs":0,"merged":[]}"#;
        ReplicaReport: r#"{"node":1,"role":"leader","next":4,"bytes":5,"fault":null,"generation":6,"last_term":7}"#;
        Followed: r#"{"home":{"id":"x","members":[1],"version":[0,1,2]},"logs":3,"merged":["y"]}"#;
        Takeover: r#"{"into":"x","lists":["y"],"logs":[{"name":"a","id":"z","members":[1],"epoch":[0,1,2]}],"is_trial":false}"#;
        LogSummary: &brief;
        ReplicaReport: replica;
        Report: &format!(r#"{{"log":{brief},"replicas":[{replica}]}}"#);
        LogsError: r#"{"Name":"a"}"#;
        LogsError: r#"{"NotFound":{"name":"a"}}"#;
        LogsError: r#"{"Exists":{"name":"a"}}"#;
        LogsError: r#"{"TooFewNodes":{"have":1,"need":2}}"#;
        LogsError: r#"{"UnderReplicated":{"name":"a","have":1,"need":2,"all":3}}"#;
        LogsError: r#"{"NotLeader":{"leader":1}}"#;
        LogsError: r#"{"TooLarge":{"found":2,"limit":1}}"#;
        LogsError: r#"{"Replaced":{"name":"a"}}"#;
        LogsError: r#"{"Moved":{"asked":1,"next":2}}"#;
        LogsError: r#"{"Lost":{"name":"a","from":2}}"#;
        LogsError: r#"{"Denied":"a"}"#;
        LogsError: r#"{"Settings":"a"}"#;
        LogsError: r#""DiskFull""#;
        LogsError: r#"{"Storage":"a"}"#;
        LogsError: r#"{"Timeout":"a"}"#;
        LogsError: r#"{"Uncertain":"a"}"#;
        LogsError: r#"{"Unreachable":"a"}"#;
        LogsError: r#""Stopping""#;
    }
}
