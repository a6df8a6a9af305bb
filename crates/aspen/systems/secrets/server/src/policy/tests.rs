//! What policies allow.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;

fn rights(policies: &[&str], path: &str) -> Vec<&'static str> {
    let all = policies.iter().enumerate().map(|(n, text)| (n.to_string(), parse(text).unwrap()));
    let all: BTreeMap<_, _> = all.collect();
    let names: Vec<_> = all.keys().cloned().collect();
    Acl::new(&all, &names, None).rights(path).names()
}

#[test]
fn the_most_specific_path_decides() {
    let policy = r#"
        # Comments are allowed.
        path "secret/*" { capabilities = ["read", "list"] }
        path "secret/app/*" { capabilities = ["create", "update"] }
        path "secret/app/db" { capabilities = ["delete"] }
        path "secret/+/key" { capabilities = ["patch"] }
        path "secret/private/*" { capabilities = ["deny"] }
    "#;
    for (path, expected) in [
        ("secret/x", &["list", "read"][..]),
        ("secret/app/x", &["create", "update"]),
        ("secret/app/db", &["delete"]),
        ("secret/other/key", &["patch"]),
        ("secret/other/deep/key", &["list", "read"]),
        ("secret/private/x", &["deny"]),
        ("secret", &["deny"]),
        ("secrets", &["deny"]),
    ] {
        assert_eq!(rights(&[policy], path), expected, "{path}");
    }
    assert_eq!(rights(&[policy], "secret/app/key"), ["create", "update"], "+ is less than a name");
}

#[test]
fn policies_add_up_for_one_path_and_deny_wins() {
    let policy = |right: &str| format!(r#"{{"path": {{"a/*": {{"capabilities": ["{right}"]}}}}}}"#);
    let read = policy("read");
    let update = policy("update");
    let deny = policy("deny");
    assert_eq!(rights(&[&read, &update], "a/b"), ["read", "update"]);
    assert_eq!(rights(&[&read, &deny], "a/b"), ["deny"]);
    let twice = r#"path "a" { capabilities = ["read"] }
        path "a" { policy = "write" }"#;
    assert_eq!(rights(&[twice], "a"), ["create", "delete", "list", "read", "update"]);
}

#[test]
fn a_folder_is_listed_with_and_without_its_slash() {
    let may_list = |policy: &str, path: &str| {
        let all = BTreeMap::from([("a".to_owned(), parse(policy).unwrap())]);
        Acl::new(&all, &["a".to_owned()], None).may_list(path)
    };
    for path in ["a/b", "a/b/", "a/*", "a/b/*"] {
        assert!(
            may_list(&format!(r#"path "{path}" {{ capabilities = ["list"] }}"#), "a/b"),
            "{path}"
        );
    }
    let denied = r#"path "a/*" { capabilities = ["list"] }
        path "a/b" { capabilities = ["deny"] }"#;
    assert!(may_list(denied, "a/c") && !may_list(denied, "a/b"));
}

#[test]
fn what_would_be_ignored_is_an_error() {
    for text in [
        "path",
        r#"path "a" { capabilities = ["fly"] }"#,
        r#"path "a" { capabilities = ["read"] denied_parameters = { "x" = [] } }"#,
        r#"path "a/*/b" { capabilities = ["read"] }"#,
        r#"path "a/{{identity.groups.names.a.id}}" { capabilities = ["read"] }"#,
        r#"paths "a" { capabilities = ["read"] }"#,
        r#"{"path": []}"#,
    ] {
        assert!(parse(text).is_err(), "{text}");
    }
    assert!(parse(&format!(r#"{{"path": {}"#, "[".repeat(20_000))).is_err());
    assert_eq!(parse(""), Ok(vec![]));
}
