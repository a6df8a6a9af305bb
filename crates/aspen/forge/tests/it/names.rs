//! Names are safe wherever they go.

use std::process::Command;

use aspen_forge::{Branch, RefName, RepoName};
use proptest::prelude::*;

#[test]
fn a_repository_has_a_team_and_a_plain_name() {
    for name in ["team/app", "a/b", "my-team/app_2.rs"] {
        assert!(name.parse::<RepoName>().is_ok(), "{name}");
    }
    let long = format!("team/{}", "a".repeat(124));
    for name in
        ["", "app", "a/b/c", "a/", "/a", "../a", "a/..", "a/-b", "A/b", "a/b.git", "a/b c", &long]
    {
        assert!(name.parse::<RepoName>().is_err(), "{name}");
    }
}

#[test]
fn no_branch_looks_like_an_option() {
    assert!("-x".parse::<Branch>().is_err() && "HEAD".parse::<Branch>().is_err());
    assert_eq!("refs/heads/-x".parse::<RefName>().unwrap().branch(), None);
    assert_eq!("a/b".parse::<Branch>().unwrap().to_ref().as_str(), "refs/heads/a/b");
}

proptest! {
    #[test]
    fn git_agrees_about_names_of_refs(rest in r"(a|ä|a|a|/|\.|\.lock|@|\{|-|[ ~^:?*\[\\\n]){0,5}") {
        let name = format!("refs/heads/{rest}");
        let git = Command::new("git").args(["check-ref-format", &name]).status().unwrap();
        prop_assert_eq!(name.parse::<RefName>().is_ok(), git.success());
    }
}
