//! Backups with the real programs: keys, quiet clusters, single things, schedules, and the cold tier. A second
//! node is the S3 server here; `crates/aspen/systems/backup/server/tests/kills` uses SeaweedFS.

mod undo;

use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::{Cli, program};
use crate::cluster::start;
use crate::process::{Node, ticket_path, until};
use crate::ran::{Ran, isolated};

/// A node, and a shell in the test's folder in which `aspen` and `git` reach it.
struct User<'f> {
    folder: &'f Path,
    node: Node,
}

impl<'f> User<'f> {
    fn start(folder: &'f TempDir, name: &str, flags: &[&str]) -> Self {
        let seal = folder.path().join("seal.key").display().to_string();
        let all = ["--s3-port", "0", "--http-port", "0", "--seal-key-file", &seal];
        Self { folder: folder.path(), node: start(folder, name, &[&all, flags].concat()) }
    }

    fn restore(folder: &'f TempDir, name: &str) -> Self {
        Self::start(folder, name, &["--restore", folder.path().join("b").to_str().unwrap()])
    }

    fn s3_url(&self) -> String {
        let endpoint = self.node.log.lines().find_map(|line| line.split_once("listening: s3="));
        format!("http://{}", endpoint.unwrap().1.trim())
    }

    fn run(&self, script: &str) -> Ran {
        let s3 = r#"s3() { curl -sSf --aws-sigv4 aws:amz:us-east-1:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
            -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$S3/$1" "${@:2}"; }"#;
        let path =
            format!("{}:{}", program().parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut shell = isolated(Path::new("bash"));
        shell.args(["-ec", &format!("{s3}\n{script}")]).current_dir(self.folder).env("PATH", path);
        shell.env("ASPEN_TICKET", ticket_path(self.node.folder())).env("S3", self.s3_url());
        shell
            .env("HTTP", self.node.field("http"))
            .env("HOME", self.folder)
            .env_remove("XDG_CONFIG_HOME");
        Ran::finish(shell, b"")
    }

    #[track_caller]
    fn ok(&self, script: &str) -> String {
        let ran = self.run(script);
        assert_eq!(ran.code, 0, "{script}: {}{}", ran.text(), ran.stderr);
        ran.text().trim().to_owned()
    }

    #[track_caller]
    fn json(&self, words: &str) -> Value {
        self.run(&format!("aspen --json {words}")).json()
    }

    fn health(&self) -> String {
        self.run("aspen cluster health").text().to_owned()
    }
}

/// An S3 server with the bucket `far`. The file `outside` has its variables.
fn outside<'f>(folder: &'f TempDir, cluster: &User<'_>) -> User<'f> {
    let server = User { folder: folder.path(), node: start(folder, "far", &["--s3-port", "0"]) };
    server.ok("aspen s3 key create >outside; echo AWS_ENDPOINT_URL=$S3 >>outside; . ./outside; s3 far -X PUT");
    cluster.ok("aspen secret put backup/s3 $(cat outside)");
    server
}

#[test]
fn nothing_is_readable_or_restored_without_the_key() {
    let folder = TempDir::new().unwrap();
    let user = User::start(&folder, "1", &[]);
    user.ok("aspen kv set a plain-text; echo plain-text >f; aspen blob put f; aspen log create l; aspen log append l plain-text");
    let first = user.run("aspen backup create b --recovery-key-file own.key");
    assert!(first.code == 0 && first.stderr.contains("own.key"), "{}", first.stderr);
    assert_eq!(user.run("grep -r plain-text b").code, 1);
    assert_eq!(user.run("aspen backup create other; aspen backup ls b").code, 5);
    let new = folder.path().join("2");
    let archive = folder.path().join("b");
    let (_, log) = Node::start(&new, &["--restore", archive.to_str().unwrap()]).err().unwrap();
    assert!(log.contains("needs the key with the id") && !new.exists(), "{log}");
}

#[test]
fn restored_clusters_are_quiet_and_give_out_higher_numbers_each_time() {
    let folder = TempDir::new().unwrap();
    let old = User::start(&folder, "1", &[]);
    old.ok("aspen job schedule create beat --every 1s --type tick --overlap allow; aspen backup create b");
    let numbers = |user: &User<'_>| {
        let job = user.ok("aspen job submit pay");
        user.ok("aspen kv set a 1");
        let number: u64 = job.rsplit('-').next().unwrap().parse().unwrap();
        (number, user.json("kv get a")["mod_revision"].as_u64().unwrap())
    };
    let before = numbers(&old);
    let first = User::restore(&folder, "2");
    let runs = || first.json("job schedule show beat")["runs"].as_u64().unwrap();
    let quiet_runs = runs();
    let once = numbers(&first);
    let mut worker = Cli::of(&first.node).start(&[
        "job",
        "worker",
        "start",
        "--allow-shell",
        "--sandbox",
        "none",
    ]);
    let job = first.ok("aspen job run --detach -- true");
    let twice = numbers(&User::restore(&folder, "3"));
    assert!(
        before.0 < once.0
            && once.0 < twice.0
            && before.1 < once.1
            && once.1 < twice.1
            && twice.1 < 1 << 53
    );

    until("the worker", || first.ok("aspen job worker ls").contains("none").then_some(()));
    assert_eq!(
        (runs(), first.json(&format!("job show {job}"))["attempts"].take()),
        (quiet_runs, json!(0))
    );
    assert!(first.health().contains("aspen cluster release"), "{}", first.health());
    assert_eq!(first.json("cluster release")["was_quiet"], true);
    first.ok(&format!("aspen job wait {job}"));
    until("a run of the schedule", || (runs() > quiet_runs).then_some(()));
    worker.kill().unwrap();
    worker.wait().unwrap();
}

#[test]
fn single_things_come_back_into_the_running_cluster() {
    let folder = TempDir::new().unwrap();
    let user = User::start(&folder, "1", &[]);
    user.ok(r#"aspen s3 key create >key; . ./key; head -c 2000000 /dev/urandom >big
        for key in app/a app/b app/c other; do aspen kv set $key old; done; aspen kv set app/big --file big
        s3 photos -X PUT; s3 photos/cat -T big; s3 photos2 -X PUT; s3 photos2/dog -T big
        aspen log create orders; aspen log append orders a; aspen log append orders b; aspen log append orders c
        aspen log consume orders billing --count 2
        aspen log trim orders --before 1 -y; aspen blob put key --name report >hash
        aspen repo create team/app; aspen repo login --name a; aspen repo issue create Bug --repo team/app
        git init -q w; git -C w -c user.name=a -c user.email=a@b commit -q --allow-empty -m first
        git -C w push -q http://$HTTP/git/team/app.git HEAD:refs/heads/main
        aspen backup create b
        aspen kv rm app/a; aspen kv rm app/big; aspen kv rm other; aspen kv set app/b new; aspen kv set app/d new
        s3 photos/cat -X DELETE; s3 photos -X DELETE; s3 photos2/dog -X DELETE; aspen blob unpin $(cat hash)"#);
    let only = |what: &str| user.json(&format!("restore b --only {what}"));
    let counts = |changes: Value| {
        ["created", "overwritten", "unchanged", "newer"].map(|it| changes[it].as_u64().unwrap())
    };
    assert_eq!(
        [counts(only("key:app/ --force --dry-run")), counts(only("key:app/ --force"))],
        [[2, 1, 1, 1]; 2]
    );
    assert_eq!(counts(only("key:app/ --force --delete")), [0, 0, 4, 1]);
    assert_eq!([user.run("aspen kv get other").code, user.run("aspen kv get app/d").code], [3, 3]);
    assert_eq!(counts(only("bucket:photos")), [2, 0, 0, 0]);
    user.ok(
        ". ./key; s3 photos/cat | cmp - big; aspen kv get app/big | cmp - big; ! s3 photos2/dog",
    );
    only("object:photos2/dog --as photos/pets/dog");
    only("bucket:photos2 --as dogs");
    user.ok(". ./key; s3 photos/pets/dog | cmp - big; s3 dogs/dog | cmp - big; ! s3 photos2/dog");
    only("file:rep* --as old/rep*");
    assert!(user.ok("aspen blob ls").contains("old/report"));
    user.ok("aspen blob get $(cat hash) | cmp - key; aspen log append orders d");

    for (what, exit) in [
        ("log:orders", 4),
        ("repo:team/app", 4),
        ("bucket:none", 3),
        ("tree:a", 2),
        ("key:_sys:", 2),
    ] {
        assert_eq!(user.run(&format!("aspen restore b --only {what}")).code, exit, "{what}");
    }
    assert_eq!(
        [only("log:orders --as old"), only("log:ord* --as copy-*")].map(counts),
        [[1, 0, 0, 0]; 2]
    );
    assert_eq!(
        user.ok("aspen log append old e >/dev/null; aspen log tail old --from 1 --end"),
        "b\nc\ne"
    );
    assert_eq!(user.ok("aspen log consume old billing --count 1"), "c");
    user.ok("aspen repo rm team/app --yes");
    only("repo:team/app");
    only("repo:team/ --as copy/");
    let copy = user.ok("git clone -q http://$HTTP/git/copy/app.git d; git -C d log
        aspen repo issue comment 1 Again --repo copy/app >&2; aspen repo issue show 1 --repo copy/app");
    assert!(["first", "Bug", "Again"].iter().all(|word| copy.contains(word)), "{copy}");
    user.ok("aspen repo rm copy/app --yes");
    let back = user.ok("git clone -q http://$HTTP/git/team/app.git c; git -C c log; aspen repo issue ls --repo team/app");
    assert!(back.contains("first") && back.contains("Bug"), "{back}");
}

#[test]
fn a_restore_says_only_what_it_does_and_guesses_no_cluster() {
    let folder = TempDir::new().unwrap();
    let user = User::start(&folder, "1", &[]);
    user.ok("aspen kv set app/a v; echo f >f; aspen blob put f >hash
        for event in a b c; do aspen log append l $event; done; aspen backup create b
        aspen kv set app/a v --ttl 1h; aspen kv set app/session v --ttl 1h; aspen log trim l --before 2 -y");
    let changes = user.json("restore b --only key:app/ --force --delete");
    assert_eq!([&changes["overwritten"], &changes["expiring"], &changes["newer"]], [1, 1, 0]);
    user.ok("aspen kv get app/session; aspen restore b --only file:$(cat hash)");
    assert_eq!(user.json("restore b --only key:app/")["unchanged"], 1);
    for flag in ["", "--dry-run"] {
        assert_eq!(user.run(&format!("aspen restore b --only log:l {flag}")).code, 4);
    }
    let inside =
        format!("ln -s {} link; aspen backup schedule create link/b", user.node.folder().display());
    assert!(
        user.run(&format!("{inside} --cron '0 3 * * *'")).stderr.contains("outside of the data")
    );

    User::restore(&folder, "2").ok("aspen backup create b");
    let refused = user.run("aspen restore b --only key:app/");
    assert_eq!((refused.code, refused.stderr.matches("--backup ").count()), (2, 2));
}

#[test]
fn a_schedule_needs_no_token_and_health_reports_its_failure() {
    let folder = TempDir::new().unwrap();
    let user = User::start(&folder, "1", &[]);
    let server = outside(&folder, &user);
    let schedule =
        "aspen backup schedule create s3://far/a --cron '0 3 1 1 *' --keep 1 --credentials";
    assert_eq!(user.run(&format!("{schedule} none")).code, 2);
    let mut last = json!("");
    for _ in 0..2 {
        user.ok(&format!("{schedule} backup/s3"));
        last = until("a backup", || {
            Some(user.json("backup schedule show s3://far/a")["last_backup"].take())
                .filter(|id| *id != last)
        });
    }
    let listed = user.run("export $(cat outside); aspen backup verify s3://far/a >&2; aspen --json backup ls s3://far/a").json();
    assert_eq!((&listed["count"], &listed["items"][0]["id"]), (&json!(1), &last));

    // The schedule has the location and the credentials.
    assert_eq!(user.json("restore --only secret:backup/s3 --as copy")["backup"], last);

    // The key may list, and no longer write.
    server.ok(
        "aspen s3 key create --capability read:far/ >reader; echo AWS_ENDPOINT_URL=$S3 >>reader",
    );
    user.ok(&format!("aspen secret put backup/s3 $(cat reader); {schedule} backup/s3"));
    until("the fault", || {
        user.health().contains("the backup to s3://far/a has failed").then_some(())
    });
    user.ok("aspen backup schedule rm s3://far/a");
    until("health", || (user.run("aspen cluster health").code == 0).then_some(()));
}

#[test]
fn cold_blobs_leave_the_disk_and_are_in_backups() {
    let folder = TempDir::new().unwrap();
    let user = User::start(&folder, "1", &["--blob-cache-mib", "0"]);
    let server = outside(&folder, &user);
    let hash = user
        .ok("{ head -c 3000000 /dev/urandom; echo plain-text; } >f; aspen blob put f --name old/f");
    user.ok("aspen blob policy old/ --cold s3://far/cold --after 0s --credentials backup/s3");
    until("a cold blob", || user.json(&format!("blob show {hash}")).get("cold").map(drop));
    assert!(
        user.json("blob gc --yes --older-than 0s")["items"][0]["bytes"].as_u64() >= Some(3_000_000)
    );
    user.ok(&format!(
        "aspen blob get {hash} | cmp - f; ! grep -r plain-text far; aspen backup create b"
    ));
    server.node.kill();
    assert!(user.run("aspen blob scrub --wait").stderr.contains("cannot use the cold tier"));
    until("the fault", || user.health().contains("cannot use the cold tier").then_some(()));
    User::restore(&folder, "2").ok(&format!("aspen blob get {hash} | cmp - f"));
}
