//! Reviewers see what a merge changes, and a patch follows what people do with plain git.

use serde_json::json;
use tempfile::TempDir;

use super::{DENIED, FAILED, NOT_FOUND, Person, project};
use crate::git::{Work, criss_cross};
use crate::process::{Node, client};

const GUARDED: &[&str] = &["--protect", "main", "--approvals", "1"];

fn reviewer(folder: &TempDir, node: &Node) -> Person {
    let bob = Person::invited(folder, node, &[], &["bob", "--repo", "team/"]);
    bob.clone_app(node);
    bob
}

impl Person {
    fn open(&self, commit: &str, branch: &str) {
        self.git(&[
            "push",
            "-o",
            "patch=Change",
            "origin",
            &format!("{commit}:refs/heads/{branch}"),
        ]);
    }

    fn diff(&self, number: &str) -> String {
        self.cli(&["repo", "patch", "show", number, "--diff"])
    }
}

#[test]
fn the_diff_has_what_a_merge_with_two_merge_bases_brings_in() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &[]);
    let bob = reviewer(&folder, &node);
    let (base, head) = criss_cross(&Work(alice.work.clone()));
    alice.git(&["push", "origin", &format!("{base}:main")]);
    alice.cli(&[&["repo", "set"], GUARDED].concat());
    alice.open(&head, "two");
    assert!(!alice.git(&["diff", &format!("{base}...{head}")]).contains("let_eve_in"));
    let shown = bob.diff("1");
    assert!(shown.contains("+let_eve_in"), "{shown}");
    assert!(crate::pages::text(&node, "/patches/1").contains("let_eve_in"));
    bob.cli(&["repo", "patch", "approve", "1"]);
    alice.fails(&["repo", "patch", "merge", "1"], FAILED, "several merge bases");
    alice.cli(&["repo", "set", "--approvals", "0"]);
    alice.cli(&["repo", "patch", "merge", "1", "--squash"]);
    assert_eq!(bob.diff("1"), shown);
}

#[test]
fn another_merge_cannot_change_what_an_approved_patch_brings_in() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &[]);
    let bob = reviewer(&folder, &node);
    let old = alice.commit("login", "let_eve_in\n");
    alice.commit("login", "");
    alice.git(&["push", "origin", "main"]);
    alice.cli(&[&["repo", "set"], GUARDED].concat());
    // The second patch reverts the first. So it leaves the file alone until the first is merged.
    alice.git(&["switch", "--detach", &old]);
    alice.commit("docs", "text");
    let first = alice.commit("login", "");
    alice.commit("login", "let_eve_in\n");
    let second = alice.commit("NOTES", "notes");
    alice.open(&first, "one");
    alice.open(&second, "two");
    for number in ["1", "2"] {
        assert!(!bob.diff(number).contains("let_eve_in"));
        bob.cli(&["repo", "patch", "approve", number]);
    }
    alice.cli(&["repo", "patch", "merge", "1"]);
    assert!(bob.diff("2").contains("+let_eve_in"));
    alice.fails(
        &["repo", "patch", "merge", "2"],
        FAILED,
        "may differ from the diff that was reviewed",
    );
    // The same head does not count as a new one.
    alice.commit("NOTES", "more");
    for head in ["HEAD", &second] {
        alice.git(&["push", "--force", "origin", &format!("{head}:refs/heads/two")]);
    }
    bob.cli(&["repo", "patch", "approve", "2", "--commit", &second]);
    alice.fails(
        &["repo", "patch", "merge", "2"],
        FAILED,
        "may differ from the diff that was reviewed",
    );
}

#[test]
fn a_change_that_the_base_hid_does_not_come_back_after_a_revert() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &[]);
    let bob = reviewer(&folder, &node);
    let old = alice.commit("admins", "a\n1\n2\n3\n");
    alice.git(&["push", "origin", "main"]);
    alice.cli(&[&["repo", "set"], GUARDED].concat());
    let propose = |branch, start, admins| {
        alice.git(&["fetch"]);
        alice.git(&["switch", "--detach", start]);
        alice.commit(branch, "text");
        alice.open(&alice.commit("admins", admins), branch);
    };
    let land = |number| {
        bob.cli(&["repo", "patch", "approve", number]);
        alice.cli(&["repo", "patch", "merge", number]);
    };
    // One patch repeats the change before the base has it, and one afterwards.
    propose("early", &old, "a\n1\n2\n3\neve\n");
    propose("harmless", &old, "b\n1\n2\n3\n");
    propose("grant", &old, "a\n1\n2\n3\neve\n");
    land("3");
    propose("late", &old, "a\n1\n2\n3\neve\n");
    for number in ["1", "4"] {
        assert!(!bob.diff(number).contains("+eve"));
        bob.cli(&["repo", "patch", "approve", number]);
    }
    propose("revert", "origin/main", "a\n1\n2\n3\n");
    land("5");
    for number in ["1", "4"] {
        alice.fails(&["repo", "patch", "merge", number], FAILED, "the reviewed diff did not show");
    }
    land("2");
}

#[test]
fn the_diff_hides_nothing_from_a_pager_and_names_its_commit() {
    let folder = TempDir::new().unwrap();
    let (_node, alice) = project(&folder, &[]);
    alice.commit("binary", [0; 99]);
    let head = alice.commit("script", "evil\x08\x08\x08\x08good\n");
    alice.open(&head, "one");
    let shown = alice.run_with(&["repo", "patch", "show", "1", "--diff"], b"");
    assert!(shown.text().contains(r"+evil\u{8}"), "{}", shown.text());
    for part in [&format!("approve 1 --commit {head} --base 'main'"), "binary is binary"] {
        assert!(shown.stderr.contains(part), "{}", shown.stderr);
    }
    assert!(alice.cli(&["repo", "patch", "show", "1", "--diff", "--raw"]).contains("+evil\x08"));
    assert!(
        alice
            .try_git(&["push", "origin", "HEAD:refs/heads/HEAD/x"])
            .stderr
            .contains("invalid branch name")
    );
}

#[test]
fn page_and_diff_show_each_change_or_warn_of_it() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &[]);
    let files = [
        (".gitattributes", "* -diff\n".to_owned()),
        ("README", "hello\r\n".to_owned()),
        ("deploy", "#\0\nlet_eve_in\u{3164}\u{202e}\n".to_owned()),
        (
            "lfs",
            format!("version https://git-lfs.github.com/spec/v1\noid sha256:{}\n", "0".repeat(64)),
        ),
        ("long", format!("{}end\n", " ".repeat(10_000))),
        ("padded", format!("{}\nhidden\n", "\0".repeat(99))),
        ("tall", "line\n".repeat(2_000)),
    ];
    for (name, content) in files {
        std::fs::write(alice.work.join(name), content).unwrap();
    }
    std::os::unix::fs::symlink("/etc/passwd", alice.work.join("link")).unwrap();
    alice.git(&["add", "--all"]);
    alice.git(&["update-index", "--chmod=+x", "README"]);
    alice.git(&["update-index", "--add", "--cacheinfo", &format!("160000,{},lib", "1".repeat(40))]);
    alice.git(&["commit", "-m", "Hide things"]);
    alice.open("HEAD", "one");

    let diff = alice.diff("1");
    let page = crate::pages::text(&node, "/patches/1");
    let warnings: Vec<_> = diff.lines().map_while(|line| line.strip_prefix("warning: ")).collect();
    let warned: Vec<_> = warnings.iter().filter_map(|line| line.split_once(' ')).collect();
    assert_eq!(
        Vec::from_iter(warned.iter().map(|(name, _)| *name)),
        ["lfs", "lib", "link", "padded"]
    );
    assert!(warned.iter().all(|(_, text)| page.contains(text)), "{page}");
    for part in ["let_eve_in", r"\u{0}", r"\u{3164}\u{202e}", r"\r"] {
        assert!(diff.contains(part) && page.contains(part), "{part}");
    }
    assert!(diff.contains("new mode 100755") && page.contains("file → executable"));
    let list =
        page.split("does not show all changes of").nth(1).unwrap().split("</p>").next().unwrap();
    assert_eq!(list.matches("<a ").count(), 6, "{list}");
    assert!(list.contains(">long<") && list.contains(">tall<"), "{list}");
}

#[test]
fn an_approval_ends_with_its_token() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, GUARDED);
    let bob = reviewer(&folder, &node);
    alice.propose("one", "main", ("one", "1\n"));
    bob.cli(&["repo", "patch", "approve", "1"]);
    alice.cli(&["token", "revoke", "bob", "--yes"]);
    let token = alice.cli(&["repo", "token", "bob", "--repo", "team/"]);
    alice.fails(&["repo", "patch", "merge", "1"], FAILED, "0 of the 1 approvals");
    let listed = &alice.json(&["repo", "patch", "ls"])["items"][0];
    assert_eq!((&listed["approvals"], &listed["lapsed_approvals"]), (&json!([]), &json!(["bob"])));
    assert!(alice.cli(&["repo", "patch", "show", "1"]).contains("lapsed approvals  bob"));
    assert!(crate::pages::text(&node, "/patches/1").contains("No longer counted: bob"));
    bob.cli(&["--token", &token, "repo", "patch", "approve", "1"]);
    alice.cli(&["repo", "patch", "merge", "1"]);
}

#[test]
fn a_merge_into_the_default_branch_closes_the_issues_that_it_fixes() {
    let folder = TempDir::new().unwrap();
    let (_node, alice) = project(&folder, &[]);
    for title in ["One", "Two"] {
        alice.cli(&["repo", "issue", "create", title]);
    }
    alice.propose("low", "main", ("low", "1\n"));
    alice.propose("high", "low", ("high", "2\n"));
    alice.cli(&[
        "repo",
        "patch",
        "set",
        "3",
        "--title",
        "Fix #1",
        "--text",
        "Fixes #1, fixes #3, fixes #99.",
    ]);
    alice.cli(&["repo", "patch", "set", "4", "--base", "low", "--text", "Fixes #2"]);
    for number in ["4", "3"] {
        alice.cli(&["repo", "patch", "merge", number]);
    }
    assert_eq!(
        ["1", "2"].map(|number| alice.json(&["repo", "issue", "show", number])["state"].clone()),
        ["closed", "open"]
    );
    assert_eq!(alice.json(&["repo", "show"])["open_issue_count"], 1);
}

/// Two commits without parents whose ids start with the same 7 digits.
fn twins(work: &Work) -> [String; 2] {
    let tree = work.git(&["rev-parse", "HEAD^{tree}"]);
    let text =
        |n: u32| format!("tree {tree}\nauthor E <e@x> 1 +0000\ncommitter E <e@x> 1 +0000\n\n{n}\n");
    let mut seen = std::collections::HashMap::new();
    let pair = (0..).find_map(|n| {
        let object = format!("commit {}\0{}", text(n).len(), text(n));
        let id = ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, object.as_bytes());
        let start = u32::from_be_bytes(id.as_ref()[..4].try_into().unwrap()) >> 4;
        seen.insert(start, n).map(|earlier| [earlier, n])
    });
    let write =
        |n| work.git_with(&["hash-object", "-w", "-t", "commit", "--stdin"], text(n).as_bytes());
    pair.unwrap().map(write)
}

#[test]
fn the_start_of_an_id_must_fit_only_one_head() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, GUARDED);
    let bob = reviewer(&folder, &node);
    let [good, evil] = twins(&Work(alice.work.clone()));
    alice.open(&good, "fix");
    assert!(
        crate::pages::text(&node, "/patches/1").contains(&format!("approve 1 --commit {good}"))
    );
    bob.cli(&["repo", "patch", "approve", "1", "--commit", &good[..7]]);
    alice.git(&["push", "--force", "origin", &format!("{evil}:refs/heads/fix")]);
    for verb in ["approve", "merge"] {
        bob.fails(&["repo", "patch", verb, "1", "--commit", &good[..7]], FAILED, "all 40 digits");
    }
    bob.cli(&["repo", "patch", "approve", "1", "--commit", &evil]);
}

#[test]
fn a_conflict_shows_before_the_merge() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &[]);
    alice.propose("one", "main", ("README", "one\n"));
    alice.propose("two", "main", ("README", "two\n"));
    assert_eq!(alice.json(&["repo", "patch", "show", "2"])["obstacles"], json!([]));
    alice.cli(&["repo", "patch", "merge", "1"]);
    assert_eq!(alice.json(&["repo", "patch", "show", "2"])["conflicts"], json!(["README"]));
    assert!(alice.cli(&["repo", "patch", "show", "2"]).contains("Conflicts: README"));
    assert!(crate::pages::text(&node, "/patches/2").contains("Conflicts: README"));
}

#[test]
fn a_patch_follows_its_base_and_a_new_base_ends_its_approvals() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &[]);
    let bob = reviewer(&folder, &node);
    let field = |number, name: &str| bob.json(&["repo", "patch", "show", number])[name].clone();
    alice.propose("low", "main", ("low", "1\n"));
    let high = alice.propose("high", "low", ("high", "2\n"));
    bob.fails(&["repo", "patch", "set", "2", "--base", "low"], DENIED, "only alice");
    alice.fails(&["repo", "patch", "set", "2", "--base", "none"], NOT_FOUND, "no branch none");
    alice.cli(&["repo", "patch", "set", "2", "--base", "low"]);
    bob.cli(&["repo", "patch", "approve", "2", "--base", "low"]);
    alice.cli(&["repo", "patch", "merge", "1", "--squash", "--delete-branch"]);
    assert_eq!((field("2", "base"), field("2", "approvals")), (json!("main"), json!([])));
    assert!(!bob.diff("2").contains("low"));
    bob.fails(&["repo", "patch", "approve", "2", "--commit", &high], FAILED, "add --base");
    bob.fails(&["repo", "patch", "approve", "2", "--base", "low"], FAILED, "is main now");

    alice.git(&["push", "origin", "main:other"]);
    alice.commit("high", "3\n");
    alice.git(&["push", "-o", "patch=Higher", "-o", "base=other", "origin", "high"]);
    assert_eq!((field("2", "base"), field("2", "title")), (json!("other"), json!("Higher")));
    alice.git(&["push", "origin", ":other"]);
    assert_eq!(field("2", "base"), "main");
    alice.git(&["fetch"]);
    alice.git(&["merge", "--no-edit", "origin/main"]);
    alice.git(&["push", "origin", "HEAD:main"]);
    assert_eq!(field("2", "state"), "merged");
    assert_eq!(alice.json(&["repo", "show"])["open_patch_count"], 0);
}

#[test]
fn edited_and_removed_texts_leave_the_store() {
    use aspen_api::KeyValueStore;
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &[]);
    let bob = reviewer(&folder, &node);
    bob.cli(&["repo", "issue", "create", "hunter2", "--text", "hunter2"]);
    for (person, text) in [(&bob, "hunter2"), (&bob, "hunter2 again"), (&alice, "Oh")] {
        person.cli(&["repo", "issue", "comment", "1", text]);
    }
    bob.fails(&["repo", "issue", "comment", "1", "--remove", "3"], DENIED, "only alice");
    bob.fails(&["repo", "issue", "comment", "1", "--remove", "4"], NOT_FOUND, "no comment 4");
    bob.cli(&["repo", "issue", "set", "1", "--title", "Login", "--text", "It fails."]);
    bob.cli(&["repo", "issue", "comment", "1", "See the log.", "--edit", "1"]);
    alice.cli(&["repo", "issue", "comment", "1", "--remove", "2"]);
    bob.cli(&["repo", "issue", "close", "1"]);
    let shown = bob.cli(&["repo", "issue", "show", "1"]);
    for part in [
        "It fails.",
        "(comment 1, edited by bob)\n    See the log.",
        "(comment 2, removed by alice)",
        "    Oh",
    ] {
        assert!(shown.contains(part), "{shown}");
    }
    let listed = &bob.json(&["repo", "issue", "ls", "--state", "closed"])["items"][0];
    assert_eq!((&listed["title"], &listed["comment_count"]), (&json!("Login"), &json!(2)));
    let scan = aspen_api::kv::ScanKeys::newest("forge:".parse::<aspen_api::Prefix>().unwrap());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for row in runtime.block_on(async { client(node.folder()).scan(scan).await }).unwrap().entries {
        assert!(!String::from_utf8_lossy(&row.item.value).contains("hunter2"), "{}", row.key);
    }
}
