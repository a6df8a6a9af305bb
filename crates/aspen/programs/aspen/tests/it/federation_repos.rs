//! Repositories that two clusters share, with stock git. The forge's own tests have the rules for each ref.

use serde_json::json;
use tempfile::TempDir;

use crate::federation::Peer;
use crate::git::{Work, token, url};
use crate::process::until;

#[test]
fn two_clusters_exchange_commits_and_a_merge_ends_their_conflict() {
    let folder = TempDir::new().unwrap();
    let [paris, berlin] = ["paris", "berlin"].map(|name| Peer::start(&folder, name));
    let [at_paris, at_berlin] = [&paris.node, &berlin.node]
        .map(|node| url(node, "team/app", &token(node, "ada", &["repo-write:team/app"])));
    paris.run("repo create team/app");
    let ada = Work::init(&folder, "ada", &at_paris);
    ada.commit("README", "first");
    ada.git(&["tag", "--annotate", "-m", "First", "v1"]);
    ada.git(&["push", "origin", "main", "main:topic", "v1"]);
    berlin.follow(&paris, "--repo team/app");
    let bob = Work::clone(&folder, "bob", &[&at_berlin]);
    assert_eq!(bob.git(&["describe"]), "v1");

    let ours = bob.commit("berlin", "text");
    bob.git(&["push"]);
    let theirs = ada.commit("paris", "text");
    ada.git(&["push", "origin", "main", ":topic"]);
    berlin.wait_for("federation conflicts", "/count", json!(1));
    assert_eq!([bob.remote("origin", "main"), bob.remote("origin", "topic")], [&ours, ""]);

    paris.follow(&berlin, "--repo team/app");
    bob.git(&["pull", "--no-rebase", "--no-edit", "origin", &theirs]);
    bob.git(&["push"]);
    let refs = bob.git(&["ls-remote", "origin"]);
    until("the merge in Paris", || (ada.git(&["ls-remote", "origin"]) == refs).then_some(()));
    for peer in [&paris, &berlin] {
        peer.wait_for("federation conflicts", "/count", json!(0));
    }
}
