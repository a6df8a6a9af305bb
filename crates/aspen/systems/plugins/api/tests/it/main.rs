//! The numbers and bytes of all requests, which never change.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aspen_api::{Key, Request, RequestVisitor};
use aspen_plugin_api::requests::{
    AddAuthor, CallPlugin, Change, ChangePlugin, GetPluginStates, InstallPlugin, ListAuthors,
    ListPlugins, ReadPluginLog, ReloadPlugins, RemoveAuthor, each_request,
};
use aspen_plugin_api::variant;
use data_encoding::HEXLOWER;
use serde_json::json;

fn line<R: Request>(request: &R) -> String {
    let bytes = request.to_bytes();
    assert_eq!(R::from_bytes(bytes.clone()).unwrap().to_bytes(), bytes, "{request:?}");
    let hex = HEXLOWER.encode(&bytes);
    format!("{} {} {hex}", R::NUMBER, R::NAME)
}

fn changes() -> Vec<String> {
    let remove = Change::Remove { is_forced: true, should_purge: false };
    let all =
        [Change::Enable {}, Change::Disable {}, Change::Approve {}, Change::Rollback {}, remove];
    all.map(|change| line(&ChangePlugin { name: "n".into(), change })).into()
}

fn calls() -> Vec<String> {
    let calls = [
        ("Ping", None),
        ("ReadKey", Some(json!({ "key": "k" }))),
        ("WriteKey", Some(json!({ "key": "k", "value": "v", "ttl_ms": 300 }))),
        ("DeleteKey", Some(json!({ "key": "k" }))),
        ("CompareAndSwapKey", Some(json!({ "key": "k", "expected": "v", "new_value": "w" }))),
        ("CompareAndDeleteKey", Some(json!({ "key": "k", "expected": "v" }))),
        ("custom:c", Some(json!([1]))),
    ];
    let plugin: Key = "n".parse().unwrap();
    let call = |(name, fields)| {
        line(&CallPlugin { plugin: plugin.clone(), call: variant(name, fields).unwrap() })
    };
    calls.map(call).into()
}

/// The names of requests.
#[derive(Default)]
struct Declared(Vec<String>);

impl RequestVisitor for Declared {
    fn visit<R: Request>(&mut self) {
        self.0.push(format!("{} {}", R::NUMBER, R::NAME));
    }
}

#[test]
fn requests_are_pinned() {
    let install = InstallPlugin {
        manifest: "{}".into(),
        is_forced: true,
        is_approved: false,
        is_check_only: true,
    };
    let found = [
        vec![line(&install)],
        changes(),
        vec![
            line(&ListPlugins {}),
            line(&GetPluginStates {}),
            line(&ReadPluginLog { name: "n".into(), after: 300 }),
        ],
        calls(),
        vec![
            line(&ReloadPlugins { name: Some("n".into()) }),
            line(&AddAuthor { key: "ab".into(), name: "n".into() }),
            line(&RemoveAuthor { key: "ab".into() }),
            line(&ListAuthors {}),
        ],
    ]
    .concat();
    let pinned: Vec<_> = include_str!("requests.txt").lines().collect();
    assert_eq!(found, pinned, "\n{}\n", found.join("\n"));

    let mut declared = Declared::default();
    each_request(&mut declared);
    let mut names: Vec<_> = pinned.iter().map(|line| line.rsplit_once(' ').unwrap().0).collect();
    names.dedup();
    assert_eq!(declared.0, names, "a request is not pinned");
}
