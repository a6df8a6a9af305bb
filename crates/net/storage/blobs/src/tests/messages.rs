//! What nodes of other versions send and expect. MessagePack has the same names as JSON.

use crate::policy::Policies;
use crate::protocol::{
    BlobInfo, BlobResult, Collect, Collected, Get, Keep, Leave, Listed, NodeResults, Put, Release,
    Step, StoreCopy, Upload, Usage,
};
use crate::record::Record;
use crate::{BlobError, BlobHash};

/// Parses what the first version with this form sent, and writes it again. So a later field needs
/// `#[serde(default, skip_serializing_if = ..)]`, and older nodes still understand the rest.
macro_rules! pinned {
    ($($type:ty: $text:expr;)*) => {$(
        let value: $type = serde_json::from_str($text).unwrap();
        assert_eq!(serde_json::to_string(&value).unwrap(), *$text);
    )*};
}

const HASH: &str = "0707070707070707070707070707070707070707070707070707070707070707";

/// `#` stands for a hash.
fn with_hash(text: &str) -> String {
    text.replace('#', &format!("{HASH:?}"))
}

#[test]
fn messages_keep_their_form() {
    let record = r##"{"hash":#,"bytes":9,"is_folder":false,"is_data":true,"names":{"a":{"replicas":3,"changed_ms":5}}}"##;
    let info = r##"{"hash":#,"bytes":9,"is_folder":true,"names":{"a":3},"nodes":[1,2]}"##;
    let shard = r#"{"code":{"data":4,"parity":2},"index":5}"#;
    pinned! {
        Put: r#"{"is_node":true,"bytes":[1,2]}"#;
        Get: &with_hash(r##"{"blob":#,"piece":#,"is_routed":true}"##);
        Keep: &with_hash(r##"{"blob":#,"name":"a","replicas":3}"##);
        Record: &with_hash(record);
        StoreCopy: &with_hash(&format!(r#"{{"record":{record},"from":[1],"is_urgent":false}}"#));
        BlobResult<Step>: r#"{"Ok":{"Copied":9}}"#;
        BlobResult<Step>: r#"{"Ok":{"Held":[1,2]}}"#;
        Release: &with_hash(r##"{"blob":#,"name":"a","before_ms":null,"now_ms":5}"##);
        Collect: r#"{"age_ms":5,"is_dry":false}"#;
        NodeResults<Collected>: r#"[[1,{"Ok":{"pieces":2,"bytes":9}}]]"#;
        Usage: r#"{"blobs":1,"bytes":2,"free_bytes":3,"disk_bytes":4,"pressure":"Low","moved_blobs":5,"moved_bytes":6}"#;
        Listed: &with_hash(&format!(r##"{{"blobs":[{info}],"next":#,"silent":[4]}}"##));
        BlobResult<BlobInfo>: &with_hash(&format!(r##"{{"Ok":{info}}}"##));
        Vec<BlobHash>: &with_hash("[#]");
        BlobError: &with_hash(r##"{"NotFound":#}"##);
        BlobError: &with_hash(r##"{"Incomplete":#}"##);
        BlobError: &with_hash(r##"{"Malformed":#}"##);
        BlobError: &with_hash(r##"{"IsFolder":#}"##);
        BlobError: &with_hash(r##"{"IsFile":#}"##);
        BlobError: r#"{"TooFewReplicas":{"have":1,"need":2,"why":""}}"#;
        BlobError: r#"{"Invalid":"a"}"#;
        BlobError: r#"{"Exists":"a"}"#;
        BlobError: r#"{"Denied":"a"}"#;
        BlobError: r#"{"InUse":"a"}"#;
        Upload: r#"{"id":7,"is_over":false}"#;
        Keep: &with_hash(r##"{"blob":#,"name":"a","replicas":3,"is_for_system":true}"##);
        Put: r#"{"is_node":true,"bytes":[1,2],"team":"a"}"#;
        Keep: &with_hash(r##"{"blob":#,"name":"a","replicas":3,"team":"a"}"##);
        BlobError: r#"{"QuotaExceeded":"a"}"#;
        Get: &with_hash(&format!(r##"{{"blob":#,"piece":#,"is_routed":false,"shard":{shard}}}"##));
        Leave: &with_hash(&format!(r#"{{"record":{record},"layout":{{"Copies":3}},"others":[1],"into":{shard}}}"#));
        Policies: r#"{"a/":{"changed_ms":5,"policy":{"erasure":{"data":4,"parity":2},"after_ms":9}}}"#;
        BlobError: r#"{"DiskFull":"a"}"#;
        BlobError: r#"{"Storage":"a"}"#;
        BlobError: r#"{"Unreachable":"a"}"#;
    }
}
