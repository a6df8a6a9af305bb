//! What nodes of other versions send and expect. MessagePack has the same names as JSON.

use crate::protocol::{Assign, Assignment, DaemonInfo, DaemonsError, Order};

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
    let settings = r#"{"program":"x","inputs":["a"],"output":"b","requires":null}"#;
    pinned! {
        Order: &format!(r#"{{"daemon":"d","kind":{{"Create":{settings}}}}}"#);
        Order: r#"{"daemon":"d","kind":"Start"}"#;
        Order: r#"{"daemon":"d","kind":"Stop"}"#;
        Order: r#"{"daemon":"d","kind":{"Update":{"program":"x"}}}"#;
        Order: r#"{"daemon":"d","kind":{"Move":{"to":1}}}"#;
        Order: r#"{"daemon":"d","kind":{"Scale":{"replicas":3,"standbys":null}}}"#;
        Assignment: r#"{"phase":"running","reason":null}"#;
        Assign: r#"{"daemon":"d","gone":5,"is_standby":false,"known":{"phase":"running","reason":null}}"#;
        DaemonInfo: &format!(
            r#"{{"name":"d","identity":"i","settings":{settings},"program":"x","is_wanted":true,"host":1,"target":null,"incarnation":2,"phase":"running","reason":null,"read":[5],"output_at":6}}"#
        );
        DaemonInfo: &format!(
            r#"{{"name":"d","identity":"i","settings":{settings},"program":"x","is_wanted":true,"host":1,"target":2,"target_reason":"r","incarnation":2,"phase":"running","reason":null,"read":[5],"output_at":6}}"#
        );
        DaemonsError: r#"{"NotFound":"a"}"#;
        DaemonsError: r#"{"Exists":"a"}"#;
        DaemonsError: r#"{"Invalid":"a"}"#;
        DaemonsError: r#"{"Unavailable":"a"}"#;
    }
}
