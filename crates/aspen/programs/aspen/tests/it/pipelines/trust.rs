//! What a commit reaches before and after its review: commands, secrets, caches and the protected branch.

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{FILE, User, guarded, has, pipeline};
use crate::cluster::start;

const DEVELOPER: &[&str] = &["repo-write:team/app", "pipelines"];

/// A pipeline for all refs, whose job prints the length of its secret and the run that saved its cache.
fn probe() -> Value {
    let script = "echo secret ${#PASSWORD} cache $(cat state 2>/dev/null); echo $CI_RUN > state";
    let cache = json!({ "key": "k", "paths": "state" });
    let mut file =
        pipeline(&[json!({ "name": "j", "script": script, "secrets": "deploy", "cache": cache })]);
    file["triggers"] = json!({ "refs": ["main", "side", "tags/*"] });
    file
}

impl User {
    fn branch_off(&self, branch: &str) {
        self.work.git(&["fetch", "--quiet"]);
        self.work.git(&["switch", "--quiet", "--no-track", "-C", branch, "origin/main"]);
    }

    #[track_caller]
    fn prints(&self, number: u64, line: &str) {
        assert_eq!(self.ended(number, "success").1, format!("j | {line}\n"), "run {number}");
    }
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn only_protected_refs_get_secrets_and_each_ref_has_its_own_cache() {
    let folder = TempDir::new().unwrap();
    let (node, _worker) = guarded(&folder);
    let alice = User::owner(&folder, &node);
    let eve = User::new(&folder, &node, "eve", DEVELOPER);
    // What ran before the protection gets nothing from it, and leaves nothing for it.
    let mut file = probe();
    alice.push(FILE, &file, &[]);
    alice.prints(1, "secret 0 cache");
    alice.json("repo set team/app --protect main --protect-tags v* --approvals 1");
    eve.json("ci rerun team/app/1");
    eve.prints(2, "secret 0 cache 1");
    eve.json("ci run team/app");
    eve.prints(3, "secret 7 cache");

    // No worker serves the trusted pool, so these runs end only because they do not use it.
    eve.branch_off("side");
    file["stages"][0]["jobs"][0]["pool"] = json!("trusted");
    eve.push(FILE, &file, &[]);
    eve.prints(4, "secret 0 cache 2");
    eve.work.git(&["push", "--quiet", "origin", "HEAD:refs/tags/mine"]);
    eve.prints(5, "secret 0 cache 2");
    eve.work.git(&["push", "--quiet", "-o", "patch=Mine", "origin", "HEAD:own"]);
    eve.prints(6, "secret 0 cache 2");
    eve.json("repo patch approve 1 --repo team/app");
    alice.json("repo patch approve 1 --repo team/app");
    eve.json("ci rerun team/app/6");
    eve.prints(7, "secret 0 cache 6");
    assert_eq!(eve.run("ci run team/app refs/patches/1/head").code, 3);

    alice.work.git(&["push", "--quiet", "origin", "HEAD:refs/tags/v1"]);
    alice.prints(8, "secret 7 cache 3");
    eve.json("ci rerun team/app/3");
    eve.prints(9, "secret 7 cache 3");
    alice.json("repo set team/app --secrets all");
    eve.work.git(&["push", "--quiet", "--force", "origin", "HEAD~:side"]);
    eve.prints(10, "secret 7 cache");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn commands_need_their_capability_and_approved_patches_can_get_secrets() {
    let folder = TempDir::new().unwrap();
    let (node, _worker) = guarded(&folder);
    let alice = User::owner(&folder, &node);
    let eve = User::new(&folder, &node, "eve", DEVELOPER);
    let bob = User::new(&folder, &node, "bob", &["repo-write:team/app"]);
    let mut file = probe();
    file["stages"][0]["jobs"][0]["cache"]["shared"] = json!(true);
    bob.push(FILE, &file, &[]);
    let (run, logs) = bob.ended(1, "blocked");
    assert!(has(&run["note"], "aspen ci rerun team/app/1") && logs.is_empty(), "{run}");
    assert_eq!([bob.run("ci rerun team/app/1").code, bob.run("ci run team/app").code], [5, 5]);
    assert_eq!(eve.run("job run -- true").code, 5);
    alice.json("repo set team/app --protect main --secrets approved");
    alice.json("ci run team/app");
    alice.prints(2, "secret 7 cache");

    // Her own approval is none. The approved run does not get the cache of the run before it.
    eve.branch_off("one");
    eve.push("a", 1, &["-o", "patch=One"]);
    eve.prints(3, "secret 0 cache 2");
    eve.json("repo patch approve 1 --repo team/app");
    eve.json("ci rerun team/app/3");
    eve.prints(4, "secret 0 cache 3");
    alice.json("repo patch approve 1 --repo team/app");
    alice.prints(5, "secret 7 cache 2");
    eve.push("a", 2, &[]);
    eve.prints(6, "secret 0 cache 4");
    eve.json("ci rerun team/app/5");
    eve.prints(7, "secret 0 cache 6");
    alice.json("repo patch merge 1 --repo team/app");
    alice.prints(8, "secret 7 cache 2");

    // Opening a patch lends nothing to the person who pushed its branch. This head lacks the newest commit of
    // its base, so it can have files that the diff does not show.
    bob.work.git(&["switch", "--quiet", "-c", "two"]);
    bob.push("b", 2, &[]);
    alice.json("repo patch create Two --branch two --repo team/app");
    assert_eq!(alice.ended(9, "blocked").0["actor"], "bob");
    eve.json("repo patch approve 2 --repo team/app");
    eve.prints(10, "secret 0 cache 8");
    let tags = (2..6).map(|n| format!("HEAD:refs/tags/v{n}")).collect::<Vec<_>>();
    let pushed = bob.work.run(&["push", "origin", &tags[0], &tags[1], &tags[2], &tags[3]]);
    assert!(pushed.stderr.contains("more than 3 tags"), "{}", pushed.stderr);
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_cache_follows_its_lock_file_and_never_keeps_a_job_failing() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    let _worker = alice.worker("--slots 2");
    let script =
        "echo cache $(cat state 2>/dev/null); test ! -e state -o ! -e strict; echo $CI_RUN > state";
    let cache = json!({ "key": "k", "key_files": "lock", "paths": "state" });
    alice.push(FILE, pipeline(&[json!({ "name": "j", "script": script, "cache": cache })]), &[]);
    alice.prints(1, "cache");
    alice.push("lock", 1, &[]);
    alice.prints(2, "cache");
    // From now on the job fails whenever it has a cache.
    for number in [3, 4] {
        alice.push("strict", number, &[]);
        assert_eq!(alice.ended(number, "failed").1, "j | cache 2\n");
    }
    alice.push("strict", 5, &[]);
    alice.prints(5, "cache");
    alice.push("strict", 6, &[]);
    assert!(has(&alice.ended(6, "failed").0["note"], "starts without it"));
    alice.json("ci rerun team/app/6");
    alice.prints(7, "cache");

    assert_eq!(alice.json("ci cache ls --repo team/app")["items"][0]["ref"], "refs/heads/main");
    let reader = User::new(&folder, &node, "reader", &["repo-read:team/app"]);
    assert_eq!(reader.run("ci cache rm k --repo team/app").code, 5);
    assert_eq!(alice.run("ci cache rm other --repo team/app").code, 3);
    assert_eq!(alice.json("ci cache rm k --repo team/app")["count"], 1);
    alice.push("strict", 8, &[]);
    alice.prints(8, "cache");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_branch_can_require_a_successful_run() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    alice.json("repo set team/app --protect main --require-run");
    let mut file = pipeline(&[json!({ "name": "j", "script": "grep good code" })]);
    file["triggers"] = json!({ "refs": [], "patches": false });
    alice.push(FILE, &file, &[]);
    let refuses = |words: &str| {
        let merge = alice.run("repo patch merge 1 --repo team/app");
        assert!(merge.code == 1 && merge.stderr.contains(words), "{}", merge.stderr);
        assert!(has(&alice.json("repo patch show 1 --repo team/app")["obstacles"][0], words));
    };
    alice.branch_off("one");
    alice.push("code", "bad", &["-o", "patch=One"]);
    alice.until(1, |_| true);
    refuses("is unfinished");
    let _worker = alice.worker("--slots 2");
    alice.ended(1, "failed");
    refuses("has the status failed");
    alice.push("code", "good", &[]);
    alice.prints(2, "good");
    alice.push("code", "good too", &["-o", "ci=skip"]);
    refuses("ci run team/app --patch 1");
    alice.json("ci run team/app --patch 1");
    alice.prints(3, "good too");
    assert_eq!(alice.json("repo patch merge 1 --repo team/app")["state"], "merged");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_required_run_uses_the_newest_pipeline_all_its_jobs_and_no_unreviewed_cache() {
    let folder = TempDir::new().unwrap();
    let (node, _worker) = guarded(&folder);
    let alice = User::owner(&folder, &node);
    alice.json("repo set team/app --protect main --require-run");
    let mut file = probe();
    file["stages"][0]["jobs"][0]["cache"]["shared"] = json!(true);
    alice.push(FILE, &file, &[]);
    alice.prints(1, "secret 7 cache");
    alice.branch_off("old");
    alice.push("a", 1, &["-o", "patch=Old"]);
    alice.prints(2, "secret 0 cache 1");
    alice.push("a", 2, &[]);
    alice.prints(3, "secret 0 cache 1");

    let refuses = |number: u64, words: &str| {
        let merge = alice.run(&format!("repo patch merge {number} --repo team/app"));
        assert!(merge.code == 1 && merge.stderr.contains(words), "{}", merge.stderr);
    };
    alice.branch_off("new");
    let test = json!({ "name": "test", "script": "true" });
    let release =
        json!({ "name": "release", "when": "main", "jobs": [{ "name": "r", "script": "true" }] });
    alice.push(FILE, json!({ "stages": [release] }), &["-o", "patch=New"]);
    alice.ended(4, "success");
    refuses(2, "no job has succeeded");
    let build =
        json!({ "name": "b", "script": "false", "allow_failure": true, "artifacts": "out" });
    let needy = json!({ "name": "needy", "script": "false", "artifact_from": "b" });
    alice.push(FILE, pipeline(&[test.clone(), build, needy]), &[]);
    alice.ended(5, "success");
    refuses(2, "needy was skipped");
    alice.push(FILE, json!({ "stages": [{ "name": "check", "jobs": [test] }, release] }), &[]);
    alice.ended(6, "success");
    alice.json("repo patch merge 2 --repo team/app");
    refuses(1, "changes of .aspen/ci.json");

    // Only an administrator goes back to an old commit of a protected branch.
    alice.ended(7, "success");
    let eve = User::new(&folder, &node, "eve", DEVELOPER);
    let rerun = eve.run("ci rerun team/app/1");
    assert!(rerun.code == 5 && rerun.stderr.contains("only an administrator"), "{}", rerun.stderr);
    alice.json("ci rerun team/app/1");
    alice.prints(8, "secret 7 cache 1");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn the_runs_of_a_branch_start_in_their_order() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    let _worker = alice.worker("--slots 2");
    let mut file = pipeline(&[json!({ "name": "j", "script": "echo done", "pool": "absent" })]);
    alice.push(FILE, &file, &[]);
    file["stages"][0]["jobs"][0].as_object_mut().unwrap().remove("pool");
    alice.push(FILE, &file, &[]);
    alice.branch_off("one");
    alice.push("a", 1, &["-o", "patch=One"]);
    alice.prints(3, "done");
    let second = alice.until(2, |run| has(&run["note"], "ci cancel team/app/1"));
    assert_eq!(second["jobs"][0]["status"], "waiting");
    alice.json("ci cancel team/app/1");
    alice.prints(2, "done");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn path_triggers_judge_what_a_merge_would_change() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let alice = User::owner(&folder, &node);
    let mut file = pipeline(&[json!({ "name": "j", "script": "true" })]);
    file["triggers"] = json!({ "refs": [], "only_paths": "login" });
    alice.work.commit(FILE, file.to_string());
    let (main, hidden) = crate::git::criss_cross(&alice.work);
    alice.work.git(&["push", "--quiet", "origin", &format!("{main}:refs/heads/main")]);
    alice.branch_off("docs");
    alice.push("guide", 1, &["-o", "patch=Docs"]);
    alice.work.git(&[
        "push",
        "--quiet",
        "-o",
        "patch=Notes",
        "origin",
        &format!("{hidden}:refs/heads/two"),
    ]);
    assert_eq!(alice.until(1, |_| true)["patch"], 2);
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_reused_name_gets_only_the_secrets_from_after_the_removal() {
    let folder = TempDir::new().unwrap();
    let (node, _worker) = guarded(&folder);
    let root = User::new(&folder, &node, "root", &["admin"]);
    root.json("repo create team/app --protect main");
    root.push(FILE, probe(), &[]);
    root.prints(1, "secret 7 cache");

    root.json("repo rm team/app --yes");
    root.json("repo create team/app --protect main");
    root.push("a", 1, &[]);
    let (run, logs) = root.ended(1, "failed");
    assert!(has(&run["note"], "former repository") && logs.is_empty(), "{run}");
    assert_eq!(root.json("ci cache ls --repo team/app")["count"], 0);
    root.json("secret put ci/team/app/deploy password=new");
    root.json("ci rerun team/app/1");
    root.prints(2, "secret 3 cache");

    root.json("repo rm team/app --yes");
    root.json("secret put ci/team/app/deploy password=early");
    root.json("repo create team/app --protect main");
    root.push("a", 2, &[]);
    root.prints(1, "secret 5 cache");
}

#[test]
fn a_creator_sets_the_rules_until_an_administrator_does() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let [eve, bob] = ["eve", "bob"].map(|name| User::new(&folder, &node, name, DEVELOPER));
    let alice = User::new(&folder, &node, "alice", &["repo-admin:team/"]);
    eve.json("repo create team/app --protect main");
    bob.work.commit("a", "1");
    assert!(bob.work.refused(&["push", "origin", "HEAD"]).contains("protected branch"));
    eve.push("a", 1, &[]);
    alice.json("repo set team/app --description Shop");
    assert_eq!(eve.json("repo set team/app --approvals 1")["maintainer"], "eve");
    assert_eq!(bob.run("repo set team/app --unprotect main").code, 5);
    assert_eq!(eve.run("repo set team/app --secrets all").code, 5);

    alice.json("repo set team/app --secrets protected --protect release");
    assert_eq!(eve.run("repo set team/app --protect mine").code, 5);
    assert!(eve.work.refused(&["push", "origin", "HEAD:release"]).contains("protected branch"));
}
