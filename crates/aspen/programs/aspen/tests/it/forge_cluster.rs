//! Stock git against three nodes that race and die.

use std::process::Stdio;
use std::thread;

use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::forge::{APP, objects, own_repository};
use crate::git::{Work, three, token, url};
use crate::process::{Node, until};

#[test]
fn this_project_survives_the_loss_of_the_node_that_it_was_pushed_to() {
    let folder = TempDir::new().unwrap();
    let ([first, second, third], cli) = three(&folder);
    cli.json(&["repo", "create", APP]).json();
    let own = own_repository(&folder);
    let token = token(&first, "alice", &["repo-write:"]);
    own.git(&["tag", "--annotate", "-m", "A release", "v1", "main"]);
    own.git(&["push", "--quiet", &url(&first, APP, &token), "main", "v1"]);
    first.kill();
    let clone = Work::clone(&folder, "clone", &[&url(&third, APP, "")]);
    assert_eq!(objects(&clone), objects(&own));
    let head = clone.commit("after", "the loss");
    clone.git(&["push", &url(&second, APP, &token), "main"]);
    assert_eq!(clone.remote(&url(&third, APP, ""), "main"), head);
}

#[test]
fn of_twenty_pushes_to_one_branch_one_wins() {
    let folder = TempDir::new().unwrap();
    let (nodes, cli) = three(&folder);
    cli.json(&["repo", "create", APP]).json();
    let token = token(&nodes[0], "alice", &["repo-write:"]);
    let urls = nodes.each_ref().map(|node| url(node, APP, &token));
    let work = Work::init(&folder, "work", &urls[0]);
    let base = work.commit("a", "base");
    work.git(&["push", "origin", "main"]);
    let child =
        |n: usize| work.git(&["commit-tree", "main^{tree}", "-p", "main", "-m", &n.to_string()]);
    let commits: Vec<_> = (0..20).map(child).collect();
    let race = |push: &(dyn Fn(usize, &str) -> bool + Sync)| -> Vec<bool> {
        thread::scope(|scope| {
            let start = |(n, url): (usize, &String)| (n, url.clone());
            let racers = urls.iter().cycle().take(20).enumerate().map(start);
            let racers: Vec<_> =
                racers.map(|(n, url)| scope.spawn(move || push(n, &url))).collect();
            racers.into_iter().map(|racer| racer.join().unwrap()).collect()
        })
    };

    let lease = format!("--force-with-lease=main:{base}");
    let won =
        race(&|n, url| work.run(&["push", &lease, url, &format!("{}:main", commits[n])]).code == 0);
    let winners: Vec<_> = commits.iter().zip(won).filter(|(_, has_won)| *has_won).collect();
    assert_eq!(winners.len(), 1);
    for url in &urls {
        assert_eq!(work.remote(url, "main"), *winners[0].0);
    }

    let won = race(&|n, url| {
        work.run(&["push", url, &format!("{}:refs/heads/own/{n}", commits[n])]).code == 0
    });
    assert_eq!(won, [true; 20], "pushes to different branches do not exclude each other");
    let clone = Work::clone(&folder, "clone", &["--bare", &urls[2]]);
    clone.git(&["fsck", "--full"]);
    assert_eq!(clone.git(&["branch"]).lines().count(), 21);
}

/// Bytes that do not compress.
pub(crate) fn noise(seed: usize, bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut noise);
    noise
}

/// Kills a node during each push, at a moment that moves through the push: the node that takes it, or another
/// one.
fn kill_during_pushes(rounds: usize) {
    let folder = TempDir::new().unwrap();
    let (nodes, cli) = three(&folder);
    cli.json(&["repo", "create", APP]).json();
    let token = token(&nodes[0], "alice", &["repo-write:"]);
    let mut nodes = nodes.map(Some);
    let at = |nodes: &[Option<Node>; 3], n: usize| url(nodes[n % 3].as_ref().unwrap(), APP, &token);
    let work = Work::init(&folder, "work", "nowhere");
    let push = |url: &str| work.command(&["push", "--atomic", url, "main", "main:copy"]);
    work.commit("noise", noise(0, 500_000));
    let begun = std::time::Instant::now();
    assert!(push(&at(&nodes, 0)).output().unwrap().status.success());
    let length = begun.elapsed();
    let mut old = work.git(&["rev-parse", "main"]);
    for round in 1..=rounds {
        let new = work.commit("noise", noise(round, 500_000));
        let victim = (round + round / 3) % 3;
        let mut pushing = push(&at(&nodes, round)).stderr(Stdio::null()).spawn().unwrap();
        thread::sleep(length * round as u32 / rounds as u32);
        nodes[victim].take().unwrap().kill();
        let is_acknowledged = pushing.wait().unwrap().success();

        let clone =
            Work::clone(&folder, &format!("clone{round}"), &["--bare", &at(&nodes, victim + 1)]);
        clone.git(&["fsck", "--full"]);
        let [main, copy] = ["main", "copy"].map(|name| clone.git(&["rev-parse", name]));
        assert!(main == new || main == old && !is_acknowledged, "round {round}");
        assert_eq!(main, copy, "round {round}");

        nodes[victim] = Some(start(&folder, &(victim + 1).to_string(), &[]));
        until("a push to the restarted node", || {
            push(&at(&nodes, victim)).output().unwrap().status.success().then_some(())
        });
        old = new;
    }
    for n in 0..3 {
        let clone = Work::clone(&folder, &format!("last{n}"), &[&at(&nodes, n)]);
        assert_eq!(objects(&clone), objects(&work));
    }
}

#[test]
fn a_node_that_is_killed_during_a_push_leaves_the_old_or_the_new_state() {
    kill_during_pushes(3);
}

#[test]
#[ignore = "cargo xtask test storms"]
fn so_do_forty_kills() {
    kill_during_pushes(40);
}

/// Each step goes to another node.
#[test]
fn scenario_13_objects_refs_and_reviews_are_the_same_on_every_node() {
    let folder = TempDir::new().unwrap();
    let (nodes, cli) = three(&folder);
    cli.json(&["repo", "create", APP]).json();
    let token = token(&nodes[0], "alice", &["repo-write:team/app"]);
    let urls = nodes.each_ref().map(|node| url(node, APP, &token));
    let ask = |node: usize, args: &[&str]| {
        Cli::of(&nodes[node]).json(&[&["--token", &token], args, &["--repo", APP]].concat()).json()
    };
    let work = Work::init(&folder, "work", &urls[0]);
    let commit = |content: &[u8], parent: &[&str]| {
        let blob = work.git_with(&["hash-object", "-w", "--stdin"], content);
        let tree = work.git_with(&["mktree"], format!("100644 blob {blob}\tREADME\n").as_bytes());
        work.git(&[&["commit-tree", &tree, "-m", "Write"], parent].concat())
    };
    let first = commit(b"one\n", &[]);
    let second = commit(b"two\n", &["-p", &first]);
    work.git(&[
        "push",
        &urls[1],
        &format!("{first}:refs/heads/main"),
        &format!("{first}:refs/tags/v1"),
    ]);
    ask(2, &["repo", "issue", "create", "Count further"]);
    work.git(&["push", "-o", "patch=Count to two", &urls[2], &format!("{second}:refs/heads/two")]);
    ask(0, &["repo", "patch", "comment", "2", "Good"]);
    ask(1, &["repo", "patch", "merge", "2"]);
    ask(2, &["repo", "issue", "close", "1"]);

    // The next leader folds the same changes again.
    let reviews = |node| {
        [ask(node, &["repo", "issue", "show", "1"]), ask(node, &["repo", "patch", "show", "2"])]
    };
    let before = reviews(0);
    assert_eq!([&before[0]["state"], &before[1]["state"]], ["closed", "merged"]);
    cli.json(&["cluster", "transfer-leader"]).json();
    for (node, url) in urls.iter().enumerate() {
        assert_eq!(reviews(node), before);
        let clone = Work::clone(&folder, &format!("clone{node}"), &[url]);
        clone.git(&["fsck", "--full"]);
        assert_eq!(
            clone.git(&["rev-parse", "v1", "main^1", "main^2"]),
            format!("{first}\n{first}\n{second}")
        );
        assert_eq!(std::fs::read(clone.0.join("README")).unwrap(), b"two\n");
    }
}

#[test]
fn tokens_of_people_outlive_the_member_that_signed_them_until_they_are_revoked() {
    let folder = TempDir::new().unwrap();
    let ([first, second, third], cli) = three(&folder);
    cli.json(&["repo", "create", APP]).json();
    let issue =
        |name| cli.json(&["repo", "token", name]).json()["token"].as_str().unwrap().to_owned();
    let alice = issue("alice");
    let bob = [issue("bob"), issue("bob")];
    let unlisted = token(&first, "eve", &["repo-write:"]);
    let carol = issue("carol");
    let work = Work::init(&folder, "work", "nowhere");
    work.commit("a", "1");
    let can_push = |token: &str| work.run(&["push", &url(&third, APP, token), "main"]).code == 0;
    assert!(can_push(&unlisted));

    let cli = Cli::of(&second);
    let ids = [&second, &third].map(|node| node.field("node_id"));
    first.kill();
    until("the removal", || {
        (cli.run(&["cluster", "change-membership", &ids[0], &ids[1]]).code == 0).then_some(())
    });
    until("a push after the removal", || can_push(&unlisted).then_some(()));
    assert!(can_push(&alice) && can_push(&bob[0]));

    assert_eq!(
        cli.json(&["--token", &alice, "user", "rm", "bob", "--yes"]).refusal().1,
        "FORBIDDEN"
    );
    assert_eq!(cli.json(&["user", "rm", "bob", "--yes"]).json()["ended"][0]["count"], 2);
    until("the revocation", || bob.iter().all(|token| !can_push(token)).then_some(()));
    assert!(can_push(&alice));
    assert_eq!(cli.json(&["token", "ls"]).json()["items"][0]["name"], "alice");
    cli.json(&["token", "revoke", &alice]).json();
    assert_eq!(cli.json(&["token", "ls"]).json()["count"], 1);

    // A node that has not caught up answers 503 to an unknown key. After a 401, git would erase the saved
    // password.
    let key = folder.path().join("unknown_key").display().to_string();
    std::fs::write(&key, "ab".repeat(32)).unwrap();
    let unknown = cli.run(&["token", "create", "--key-file", &key, "--capability", "repo-write:"]);
    second.kill();
    third.kill();
    let third = start(&folder, "3", &[]);
    let address = url(&third, APP, &carol);
    let refused = work.refused(&["push", &url(&third, APP, unknown.text().trim()), "main"]);
    assert!(refused.contains("has not caught up"), "{refused}");
    let _second = start(&folder, "2", &[]);
    until("the node to catch up", || {
        let ran = work.run(&["push", &address, "main"]);
        assert!(!ran.stderr.contains("Authentication failed"), "{}", ran.stderr);
        (ran.code == 0).then_some(())
    });
}
