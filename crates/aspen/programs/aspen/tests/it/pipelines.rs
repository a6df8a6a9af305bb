//! Pipelines with real nodes, stock git and real workers.

mod trust;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;

use aspen_api::ClusterTicket;
use aspen_ci::RunStatus;
use aspen_ci::requests::{ListRuns, StartRun};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::git::{Work, three, token, url};
use crate::jobs::Worker;
use crate::process::{Node, client, ticket, until};
use crate::ran::Ran;
use crate::secrets::keeper;

const FILE: &str = ".aspen/ci.json";
const APP: &str = "team/app";

/// The holder of a token, with a clone of `team/app`.
struct User {
    cli: Cli,
    token: String,
    work: Work,
}

impl User {
    fn new(folder: &TempDir, node: &Node, name: &str, capabilities: &[&str]) -> Self {
        let token = token(node, name, capabilities);
        let work = Work::init(folder, name, &url(node, APP, &token));
        Self { cli: Cli::of(node), token, work }
    }

    /// Alice, who has created the repository and may run commands.
    fn owner(folder: &TempDir, node: &Node) -> Self {
        let alice = Self::new(folder, node, "alice", &["repo-admin:team/", "shell"]);
        alice.json("repo create team/app");
        alice
    }

    fn words<'w>(&'w self, line: &'w str) -> Vec<&'w str> {
        ["--token", &self.token].into_iter().chain(line.split(' ')).collect()
    }

    fn run(&self, line: &str) -> Ran {
        self.cli.run(&self.words(line))
    }

    fn json(&self, line: &str) -> Value {
        self.cli.json(&self.words(line)).json()
    }

    fn worker(&self, flags: &str) -> Worker {
        Worker(self.cli.start(&self.words(&format!("-q job worker start --allow-shell {flags}"))))
    }

    /// Commits a file, and pushes the current branch.
    fn push(&self, file: &str, content: impl ToString, options: &[&str]) -> String {
        let commit = self.work.commit(file, content.to_string());
        self.work.git(&[&["push", "--quiet", "origin", "HEAD"], options].concat());
        commit
    }

    /// Waits until a run is as wanted.
    fn until(&self, number: u64, is_wanted: impl Fn(&Value) -> bool) -> Value {
        until(&format!("a state of run {number}"), || {
            let ran = self.run(&format!("--json ci show {APP}/{number}"));
            (ran.code == 0).then(|| ran.json()).filter(&is_wanted)
        })
    }

    /// Follows a run to its end. Returns the run and its logs.
    fn ended(&self, number: u64, status: &str) -> (Value, String) {
        self.until(number, |_| true);
        let logs = self.run(&format!("ci logs {APP}/{number} --follow"));
        let run = self.json(&format!("ci show {APP}/{number}"));
        assert_eq!(run["status"], status, "{run:#}\n{}", logs.text());
        assert_eq!(logs.code, i32::from(status != "success"), "{}", logs.stderr);
        (run, logs.text().to_owned())
    }

    /// Waits until a run has logged its first line.
    fn first_line(&self, number: u64) -> String {
        self.until(number, |_| true);
        let mut logs = Worker(self.cli.start(&self.words(&format!("ci logs {APP}/{number} -f"))));
        BufReader::new(logs.0.stdout.take().unwrap()).lines().next().unwrap().unwrap()
    }
}

/// A pipeline with one stage.
fn pipeline(jobs: &[Value]) -> Value {
    json!({ "stages": [{ "name": "all", "jobs": jobs }] })
}

fn states(run: &Value) -> Vec<&str> {
    run["jobs"].as_array().unwrap().iter().map(|job| job["status"].as_str().unwrap()).collect()
}

fn has(text: &Value, part: &str) -> bool {
    text.as_str().is_some_and(|text| text.contains(part))
}

/// A node with secrets that requires tokens, and a worker that has only the rights of the guide.
fn guarded(folder: &TempDir) -> (Node, Worker) {
    let node = keeper(folder, &["--require-token-auth"]);
    let admin = User::new(folder, &node, "admin", &["admin"]);
    admin.json("secret put ci/team/app/deploy password=hunter2");
    let body =
        json!({ "policy": r#"path "secret/data/ci/*" { capabilities = ["read"] }"# }).to_string();
    let mut http = TcpStream::connect(node.field("http")).unwrap();
    let mut answer = String::new();
    let head = "PUT /v1/sys/policies/acl/ci HTTP/1.1\r\nHost: localhost\r\nConnection: close";
    write!(
        http,
        "{head}\r\nX-Vault-Token: {}\r\nContent-Length: {}\r\n\r\n{body}",
        admin.token,
        body.len()
    )
    .unwrap();
    http.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 204"), "{answer}");
    let worker =
        User::new(folder, &node, "worker", &["worker:shell", "policy:ci"]).worker("--slots 4");
    (node, worker)
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_push_runs_stages_that_pass_artifacts_and_hide_secrets() {
    let folder = TempDir::new().unwrap();
    let (node, _worker) = guarded(&folder);
    let alice = User::owner(&folder, &node);
    alice.json("repo set team/app --protect main");
    alice.work.commit(".gitattributes", "src export-ignore\nsrc/* export-ignore export-subst\n");
    alice.work.commit("src/text", "$Format:%H$\n");
    let build = "mkdir ../out; cp text ../out; seq 900000 > ../out/large; ln -s text ../out/link; echo $CI_COMMIT $A";
    let file = json!({ "env": { "A": "b" }, "stages": [
        { "name": "build", "jobs": [
            { "name": "build", "working_dir": "src", "script": build, "artifacts": "out" },
            { "name": "flaky", "script": ["echo try $ASPEN_ATTEMPT", "false", "echo never"],
              "retry_count": 1, "allow_failure": true },
        ] },
        { "name": "deploy", "when": "main", "jobs": [
            { "name": "ship", "script": "cat out/text; echo $PASSWORD ${#PASSWORD}",
              "artifact_from": "build", "secrets": "deploy" },
            { "name": "plain", "command": "printenv", "args": ["CI_REF", "CI_RUN"] },
        ] },
    ] });
    let commit = alice.push(FILE, file, &[]);
    let (run, logs) = alice.ended(1, "success");
    assert_eq!(states(&run), ["success", "failed", "success", "success"]);
    let built = format!("build | {commit} b\n");
    for line in [
        &built,
        "flaky | try 2\n",
        "ship  | $Format:%H$\n",
        "ship  | *** 7\n",
        "plain | refs/heads/main\n",
    ] {
        assert!(logs.contains(line), "{line}{logs}");
    }
    assert!(!logs.contains("never") && !logs.contains("hunter2"), "{logs}");

    // The run keeps its logs and artifacts without its jobs, for those who may read the repository.
    until("the removal of the jobs", || (alice.json("job ls")["count"] == 0).then_some(()));
    let admin = token(&node, "admin", &["admin"]);
    alice.cli.json(&["--token", &admin, "blob", "gc", "--yes", "--older-than", "0s"]).json();
    let reader = User::new(&folder, &node, "reader", &["repo-read:team/app"]);
    assert_eq!(reader.run("ci logs team/app ship").text(), "$Format:%H$\n*** 7\n");
    let archive = folder.path().join("build.tar");
    reader.json(&format!("ci artifacts team/app/1 build -o {}", archive.display()));
    let mut unpack = Command::new("tar");
    unpack.arg("xvf").arg(&archive).current_dir(&reader.work.0);
    assert_eq!(Ran::finish(unpack, b"").text(), "out\nout/large\nout/link\nout/text\n");
    let numbers: String = (1..=900_000).map(|number| format!("{number}\n")).collect();
    assert!(std::fs::read_to_string(reader.work.0.join("out/large")).unwrap() == numbers);
    assert_eq!(reader.run("ci artifacts team/app/1 ship -o -").code, 3);
    let other = User::new(&folder, &node, "other", &["repo-admin:team/other", "shell"]);
    for (user, line) in [
        (&other, "ci ls team/app"),
        (&other, "ci show team/app/1"),
        (&other, "ci run team/app"),
        (&reader, "ci cancel team/app/1"),
        (&reader, "ci rerun team/app/1"),
    ] {
        assert_eq!(user.run(line).code, 5, "{line}");
    }
    deny_blobs_of_runs(&node, &other);
}

/// The command line reads the run first, so these requests are sent directly.
fn deny_blobs_of_runs(node: &Node, user: &User) {
    use aspen_ci::requests::{ReadArtifact, ReadRunLog};
    let token = user.token.parse::<aspen_auth::Token>().unwrap().record().clone();
    let options = aspen_client::ClientOptions { token: Some(token), ..Default::default() };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = aspen_client::Client::connect(&ticket(node.folder()), options).unwrap();
        let repo = || APP.parse().unwrap();
        let job = || "build".to_owned();
        let log = client
            .send(ReadRunLog { repo: repo(), number: 1, job: job(), from: 0, wait_ms: 0 })
            .await;
        let artifact =
            client.send(ReadArtifact { repo: repo(), number: 1, job: job(), from: 0 }).await;
        assert_eq!(
            [log.unwrap_err().code, artifact.unwrap_err().code],
            [aspen_api::ErrorCode::Forbidden; 2]
        );
    });
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_person_a_newer_commit_a_timeout_and_a_removal_stop_runs() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    let mut file = pipeline(&[
        json!({ "name": "slow", "script": "echo $$; exec sleep 600", "pool": "big" }),
        json!({ "name": "next", "script": "true", "depends_on": "slow" }),
    ]);
    alice.push(FILE, &file, &[]);
    alice.until(1, |run| has(&run["note"], "aspen job worker start --allow-shell --pool big"));
    let _worker = alice.worker("--sandbox none --pool big --slots 4");
    let process = alice.first_line(1).replace("slow | ", "/proc/");
    assert_eq!(alice.run("ci rerun team/app/1").code, 1);
    alice.json("ci cancel team/app/1");
    let run = alice.ended(1, "cancelled").0;
    assert_eq!((states(&run), &run["note"]), (vec!["cancelled"; 2], &json!("cancelled by alice")));
    assert!(!std::path::Path::new(&process).exists());

    alice.work.git(&["switch", "--quiet", "-c", "one"]);
    alice.push("a", 1, &["-o", "patch=One"]);
    alice.first_line(2);
    file["timeout_secs"] = json!(1);
    alice.push(FILE, &file, &[]);
    assert!(has(&alice.ended(2, "cancelled").0["note"], "newer commit"));
    assert!(has(&alice.ended(3, "failed").0["note"], "timeout_secs"));

    alice.json("ci run team/app main");
    alice.first_line(4);
    alice.json("repo rm team/app --yes");
    let rows = || alice.cli.json(&["kv", "count", "_ci:"]).json()["count"].clone();
    until("the removal of the runs", || (rows() == 0).then_some(()));
    assert_eq!(alice.json("job ls")["count"], 0);
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn triggers_choose_commits_and_failures_say_why() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    let _worker = alice.worker("--slots 4");
    alice.push(FILE, json!({ "stage": [] }), &[]);
    let run = alice.ended(1, "failed").0;
    let path = alice.work.0.join(FILE).display().to_string();
    let checked = alice.run(&format!("--json ci check {path}"));
    assert_eq!((checked.code, &checked.document()["errors"]), (1, &run["errors"]));
    assert_eq!(run["errors"].as_array().unwrap().len(), 2);

    let mut file = pipeline(&[
        json!({ "name": "forged", "script": r#"echo '{"artifacts":{"blob":"","bytes":1}}' > $ASPEN_RESULT"# }),
        json!({ "name": "missing", "script": "true", "artifacts": "*.deb" }),
        json!({ "name": "long", "script": "seq 800000" }),
    ]);
    file["stages"][0]["when"] = json!(["main", "other", "tags/*"]);
    file["triggers"] = json!({ "refs": ["main", "idle", "tags/v*"], "ignore_paths": "**/*.md" });
    alice.push(FILE, &file, &[]);
    assert_eq!(alice.run(&format!("ci check {path}")).code, 0);
    let run = alice.until(2, |run| run["status"] == "failed");
    assert!(
        has(&run["note"], "missing failed: cannot keep its artifacts: no file matches *.deb"),
        "{run}"
    );
    assert_eq!(alice.json("ci artifacts team/app/2")["count"], 0);
    let long = alice.run("ci logs team/app/2 long");
    assert!(
        long.text().ends_with("\n799999\n800000\n") && long.stderr.contains("older bytes"),
        "{}",
        long.stderr
    );

    let commit = alice.push("docs/a.md", "ignored", &[]);
    alice.work.git(&["tag", "--annotate", "--message", "One", "v1"]);
    alice.work.git(&["push", "--quiet", "origin", "HEAD:other", "HEAD:idle"]);
    alice.work.git(&["push", "--quiet", "origin", "v1"]);
    let run = alice.until(3, |_| true);
    assert_eq!((&run["ref"], &run["commit"]), (&json!("refs/tags/v1"), &json!(commit)));
    assert_eq!(alice.json("ci run team/app v1")["commit"], commit);
    let page = alice.json("ci ls team/app --limit 3");
    assert_eq!((&page["items"][0]["number"], &page["is_truncated"]), (&json!(4), &json!(true)));
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_run_survives_its_leader() {
    let folder = TempDir::new().unwrap();
    let ([first, second, _third], _) = three(&folder);
    let mut alice = User::owner(&folder, &first);
    let all: ClusterTicket = until("a ticket with all members", || {
        Some(ticket(second.folder())).filter(|ticket| ticket.peers().len() == 3)
    });
    alice.cli = Cli::with(&all);
    let _worker = alice.worker("--sandbox none --slots 2");
    let starts = folder.path().join("starts");
    let gate = folder.path().join("gate");
    let wait = "echo $CI_JOB >> $STARTS; echo before; until [ -e $GATE ]; do sleep 0.05; done; echo after | tee out";
    let mut file = pipeline(&[
        json!({ "name": "a", "script": wait, "artifacts": "out" }),
        json!({ "name": "b", "script": "echo $CI_JOB >> $STARTS; cat out", "artifact_from": "a" }),
    ]);
    file["env"] = json!({ "STARTS": starts, "GATE": gate });
    alice.push(FILE, &file, &[]);
    alice.until(1, |_| true);
    let mut follower = Worker(alice.cli.start(&alice.words("ci logs team/app/1 --follow")));
    let mut lines = BufReader::new(follower.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "a | before");
    first.kill();
    std::fs::write(gate, "").unwrap();
    let mut rest: Vec<String> = lines.collect();
    rest.sort();
    assert_eq!(rest, ["a | after", "b | after"]);
    assert_eq!(follower.0.wait().unwrap().code(), Some(0));
    assert_eq!(std::fs::read_to_string(starts).unwrap(), "a\nb\n");
    assert_eq!(alice.json("ci ls team/app")["count"], 1);
}

#[test]
#[ignore = "cargo xtask test storms"]
fn unfinished_and_kept_runs_are_bounded() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    alice.push(FILE, pipeline(&[json!({ "name": "a", "script": "true" })]), &[]);
    alice.until(1, |_| true);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(async { client(node.folder()) });
    for number in 2..=540 {
        let run = runtime.block_on(client.send(StartRun {
            repo: APP.parse().unwrap(),
            ref_name: None,
            patch: None,
        }));
        let expected = if number <= 32 { RunStatus::Queued } else { RunStatus::Failed };
        assert_eq!(run.map(|run| (run.summary.number, run.summary.status)), Ok((number, expected)));
    }
    let older = ListRuns { before: Some(42), ..ListRuns::of(APP.parse().unwrap()) };
    let kept = runtime.block_on(client.send(older)).unwrap().runs;
    assert!(kept.iter().map(|run| run.number).eq([41].into_iter().chain((1..=32).rev())));
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_job_of_another_user_gets_and_keeps_only_that_users_files() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    let _worker = alice.worker("--sandbox none --user daemon");
    std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    symlink(crate::tokens::key_file(&node), alice.work.0.join("key")).unwrap();
    let file = pipeline(&[
        json!({ "name": "own", "script": "stat -c %U .aspen .aspen/*; touch .aspen/new", "artifacts": "key" }),
        json!({ "name": "closed", "script": "touch file; chmod 0 file", "artifacts": "file" }),
    ]);
    alice.push(FILE, file, &[]);
    let (run, logs) = alice.ended(1, "failed");
    assert_eq!(logs, "own    | daemon\n".repeat(2));
    assert!(has(&run["jobs"][1]["note"], "Permission denied"), "{run}");
    assert!(has(&run["jobs"][0]["note"], "key leads out of the folder"), "{run}");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_failed_job_keeps_the_artifacts_of_its_last_attempt() {
    let folder = TempDir::new().unwrap();
    let (node, _worker) = guarded(&folder);
    let alice = User::owner(&folder, &node);
    let file = pipeline(&[
        json!({ "name": "test", "script": "echo attempt $ASPEN_ATTEMPT > report; exit 3", "retry_count": 1,
                "artifacts": ["report", "missing"], "allow_failure": true,
                "cache": { "key": "k", "paths": "report" } }),
        json!({ "name": "none", "script": "exit 4", "artifacts": "report", "allow_failure": true }),
        json!({ "name": "ship", "script": "true", "artifact_from": "test" }),
    ]);
    alice.push(FILE, file, &[]);
    let run = alice.ended(1, "success").0;
    assert_eq!(states(&run), ["failed", "failed", "skipped"]);
    assert!(
        has(&run["jobs"][0]["note"], "exit code 3") && has(&run["jobs"][1]["note"], "exit code 4")
    );
    assert!(alice.run("ci artifacts team/app/1 test -o -").text().contains("attempt 2"));
    assert_eq!(alice.json("ci artifacts team/app/1")["count"], 1);
    assert_eq!(alice.json("ci cache ls --repo team/app")["count"], 0);
}

#[test]
fn closing_a_patch_or_deleting_its_branch_stops_only_its_run() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    alice.push(FILE, pipeline(&[json!({ "name": "j", "script": "true" })]), &[]);
    for branch in ["one", "two"] {
        alice.work.git(&["switch", "--quiet", "-c", branch]);
        alice.push(branch, 1, &["-o", "patch=Title"]);
    }
    alice.json("repo patch close 1 --repo team/app");
    assert_eq!(alice.ended(2, "cancelled").0["note"], "alice closed the patch");
    assert_eq!(alice.json("ci show team/app/3")["status"], "queued");
    alice.work.git(&["push", "--quiet", "origin", ":two"]);
    alice.ended(3, "cancelled");
    assert_eq!(alice.json("ci show team/app/1")["status"], "queued");
}
