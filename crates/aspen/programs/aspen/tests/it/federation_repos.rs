//! Mirrors of repositories, with stock git. The forge's own tests have the rules for each ref.

use serde_json::json;
use tempfile::TempDir;

use crate::federation::Peer;
use crate::git::{Work, token, url};
use crate::lfs::{Objects, oid};
use crate::process::until;

fn writer(peer: &Peer, repo: &str) -> String {
    token(&peer.node, "ada", &[&format!("repo-write:{repo}")])
}

/// Creates a repository with one commit, and returns a clone of it.
fn create(folder: &TempDir, peer: &Peer, repo: &str, clone: &str) -> Work {
    peer.run(&format!("repo create {repo}"));
    let work = Work::init(folder, clone, &url(&peer.node, repo, &writer(peer, repo)));
    work.commit("README", clone);
    work.git(&["push", "origin", "main"]);
    work
}

#[test]
fn a_mirror_is_read_only_until_it_is_promoted() {
    let folder = TempDir::new().unwrap();
    let [paris, berlin] = ["paris", "berlin"].map(|name| Peer::start(&folder, name));
    berlin.follow(&paris, "--repo team/");
    let ada = create(&folder, &paris, "team/app", "ada");
    berlin.wait_for("repo show team/app", "/mirror_of", json!("paris"));
    berlin.run("repo set team/app --protect main");
    let at_berlin = url(&berlin.node, "team/app", &writer(&berlin, "team/app"));
    let second = ada.commit("README", "second");
    ada.git(&["push", "origin", "main"]);
    until("the protected branch", || (ada.remote(&at_berlin, "main") == second).then_some(()));

    let [lfs_paris, lfs_berlin] = [&paris, &berlin]
        .map(|peer| Objects::of(&peer.node, "team/app", &writer(peer, "team/app")));
    let large = vec![7; 300_000];
    assert_eq!(lfs_paris.ask("PUT", &oid(&large), &large).0, 200);
    until("the LFS object", || (lfs_berlin.ask("GET", &oid(&large), b"").1 == large).then_some(()));

    let as_ada = writer(&berlin, "team/app");
    let refusals = [
        ada.refused(&["push", &at_berlin, "main:topic"]),
        String::from_utf8(lfs_berlin.ask("PUT", &oid(b"local"), b"local").1).unwrap(),
        berlin.cli.run(&["repo", "clear", "team/app", "--yes"]).stderr,
        berlin
            .cli
            .run(&["--token", &as_ada, "repo", "patch", "merge", "1", "--repo", "team/app"])
            .stderr,
    ];
    for refusal in refusals {
        assert!(refusal.contains("read-only mirror of the cluster paris"), "{refusal}");
    }

    assert_eq!(berlin.run("federation promote team/")["count"], 1);
    ada.git(&["push", &at_berlin, "main:topic"]);
    ada.commit("README", "third");
    ada.git(&["push", "origin", "main"]);
    berlin.wait_for("federation status", "/sources/0/state", json!("incomplete"));
    assert_eq!([ada.remote(&at_berlin, "main"), ada.remote(&at_berlin, "topic")], [&*second; 2]);
}

#[test]
fn an_unrelated_repository_stays_as_it_is_and_under_keeps_both() {
    let folder = TempDir::new().unwrap();
    let [rome, berlin] = ["rome", "berlin"].map(|name| Peer::start(&folder, name));
    let theirs = create(&folder, &rome, "team/web", "theirs");
    theirs.git(&["push", "origin", "main:release"]);
    let ours = create(&folder, &berlin, "team/web", "ours");
    let before = ours.git(&["ls-remote", "origin"]);

    let invitation = rome.invite(&berlin, "--repo team/");
    let preview = berlin.run(&format!("federation follow {invitation} --as rome --dry-run"));
    assert_eq!(preview["left_out"]["items"][0]["what"], "repo team/web");
    assert_eq!(rome.run("federation status")["followers"][0]["state"], "invited");
    assert_eq!(
        berlin.run(&format!("federation follow {invitation} --as rome"))["state"],
        "incomplete"
    );
    berlin.run("federation unfollow rome");

    rome.run("doc create plan");
    let invitation = rome.invite(&berlin, "--repo team/ --doc plan");
    let followed = berlin.run(&format!("federation follow {invitation} --as rome --under rome/"));
    assert_eq!(followed["state"], "current");
    berlin.run("doc get rome/plan");
    let mirror = url(&berlin.node, "rome/team-web", &writer(&berlin, "rome/team-web"));
    assert_eq!(ours.git(&["ls-remote", &mirror]), theirs.git(&["ls-remote", "origin"]));
    assert_eq!(ours.git(&["ls-remote", "origin"]), before);
}
