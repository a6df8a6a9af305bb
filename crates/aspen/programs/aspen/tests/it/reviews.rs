//! The commands `repo`, `patch` and `issue`, used with stock git by people who each have a home folder.

mod rights;
mod rules;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::{Cli, program};
use crate::cluster::start;
use crate::git::url;
use crate::process::{Node, ticket_path, until};
use crate::ran::Ran;
use crate::tokens::guarded;

const FAILED: i32 = 1;
const USAGE: i32 = 2;
const NOT_FOUND: i32 = 3;
const DENIED: i32 = 5;

/// A person with a home folder, and a working folder in it.
pub(crate) struct Person {
    name: String,
    home: PathBuf,
    pub(crate) work: PathBuf,
    ticket: PathBuf,
}

impl Person {
    pub(crate) fn new(folder: &TempDir, node: &Node, name: &str) -> Self {
        // The credential helper has to quote this path.
        let home = folder.path().join(format!("{name}'s $(home) \"1\""));
        let work = home.join("work");
        fs::create_dir_all(&work).unwrap();
        Self { name: name.to_owned(), home, work, ticket: ticket_path(node.folder()) }
    }

    /// A person who has saved a token that `admin` made with these flags of `repo token`.
    pub(crate) fn invited(folder: &TempDir, node: &Node, admin: &[&str], flags: &[&str]) -> Self {
        let token = Cli::of(node).run(&[admin, &["repo", "token"], flags].concat());
        assert_eq!((token.code, token.text().lines().count()), (0, 1), "{}", token.stderr);
        let person = Self::new(folder, node, flags[0]);
        let login = person.run_with(&["repo", "login", "--with-token"], &token.stdout);
        assert!(login.text().contains(&format!("logged in as {}", flags[0])), "{}", login.stderr);
        person
    }

    fn command(&self, program: &Path, args: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.work).args(args).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", &self.home);
        command.env("ASPEN_TICKET", &self.ticket).env("USER", &self.name);
        command.envs([("GIT_CONFIG_NOSYSTEM", "1"), ("GIT_TERMINAL_PROMPT", "0")]);
        command.envs([("GIT_AUTHOR_NAME", &self.name), ("GIT_COMMITTER_NAME", &self.name)]);
        command.env("EMAIL", "someone@example.com");
        command
    }

    fn run_with(&self, args: &[&str], stdin: &[u8]) -> Ran {
        Ran::finish(self.command(program(), args), stdin)
    }

    /// The output of `aspen`, which succeeds.
    pub(crate) fn cli(&self, args: &[&str]) -> String {
        succeeded(self.run_with(args, b""), args)
    }

    fn json(&self, args: &[&str]) -> Value {
        self.run_with(&[&["--json"], args].concat(), b"").json()
    }

    /// Checks that `aspen` fails with a code and with words.
    #[track_caller]
    fn fails(&self, args: &[&str], code: i32, words: &str) {
        let ran = self.run_with(args, b"");
        assert_eq!((ran.code, ran.text()), (code, ""), "{args:?}: {}", ran.stderr);
        assert!(ran.stderr.contains(words), "{args:?}: {}", ran.stderr);
    }

    pub(crate) fn try_git(&self, args: &[&str]) -> Ran {
        Ran::finish(self.command(Path::new("git"), args), b"")
    }

    pub(crate) fn git(&self, args: &[&str]) -> String {
        succeeded(self.try_git(args), args)
    }

    /// Clones `team/app` into the working folder.
    pub(crate) fn clone_app(&self, node: &Node) {
        self.git(&["-c", "init.defaultBranch=main", "clone", &url(node, "team/app", ""), "."]);
    }

    /// Writes and commits a file. Returns the commit.
    pub(crate) fn commit(&self, file: &str, content: impl AsRef<[u8]>) -> String {
        fs::write(self.work.join(file), content).unwrap();
        self.git(&["add", "--all"]);
        self.git(&["commit", "-m", &format!("Change {file}")]);
        self.git(&["rev-parse", "HEAD"])
    }

    /// Opens a patch with one commit on a new branch from `start`. Returns the commit.
    fn propose(&self, branch: &str, start: &str, (file, content): (&str, &str)) -> String {
        self.git(&["switch", "--create", branch, start]);
        let commit = self.commit(file, content);
        self.git(&["push", "-o", &format!("patch=Add {branch}"), "origin", branch]);
        commit
    }

    /// A field of the newest commit of `main` in the cluster, such as `%P` for its parents.
    fn tip(&self, field: &str) -> String {
        self.git(&["fetch", "--prune"]);
        self.git(&["log", "-1", &format!("--format={field}"), "origin/main"])
    }
}

#[track_caller]
fn succeeded(ran: Ran, args: &[&str]) -> String {
    assert_eq!(ran.code, 0, "{args:?}: {}", ran.stderr);
    ran.text().trim_end().to_owned()
}

/// A node with `team/app`, and Alice, who has logged in and pushed the first commit.
pub(crate) fn project(folder: &TempDir, settings: &[&str]) -> (Node, Person) {
    let node = start(folder, "1", &["--node-id", "1"]);
    let alice = Person::new(folder, &node, "alice");
    let address = alice.cli(&[&["repo", "create", "team/app"], settings].concat());
    assert_eq!(address, url(&node, "team/app", ""));
    alice.cli(&["repo", "login"]);
    alice.clone_app(&node);
    alice.commit("README", "hello\n");
    alice.git(&["push", "origin", "main"]);
    (node, alice)
}

#[test]
fn a_login_lets_git_push_and_a_logout_undoes_it() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--node-id", "1"]);
    let user = Person::new(&folder, &node, "Ada L");
    user.cli(&["repo", "create", "team/app"]);
    user.git(&["config", "--global", "credential.helper", "store"]);
    let config = || fs::read_to_string(user.home.join(".gitconfig")).unwrap();
    let before = config();
    user.clone_app(&node);
    user.commit("README", "hello\n");
    assert_ne!(user.try_git(&["push", "origin", "main"]).code, 0);
    user.fails(&["repo", "issue", "create", "Anonymous"], DENIED, "repo login");

    let arguments = ["repo", "login", "--url", "https://git.example.com/"];
    user.cli(&arguments);
    let once = config().lines().count();
    let login = user.json(&arguments);
    assert_eq!((&login["name"], config().lines().count()), (&json!("ada-l"), once));
    let file = PathBuf::from(login["file"].as_str().unwrap());
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let token = fs::read_to_string(&file).unwrap();
    user.git(&["push", "origin", "main"]);
    assert_eq!(user.json(&["repo", "issue", "create", "Named"])["author"], "ada-l");
    assert!(!config().contains(token.trim()) && !user.home.join(".git-credentials").exists());
    let is_sent_to = |host: &str| {
        let fill = user.command(Path::new("git"), &["credential", "fill"]);
        Ran::finish(fill, format!("url={host}\n").as_bytes()).text().contains(token.trim())
    };
    assert!(is_sent_to("https://git.example.com") && !is_sent_to("http://git.example.com"));
    assert!(!is_sent_to("http://127.0.0.1:1"));

    fs::write(&file, "damaged").unwrap();
    user.fails(&["repo", "ls"], USAGE, file.to_str().unwrap());
    user.cli(&["repo", "logout"]);
    assert!(!file.exists());
    // The helper for aspen:// addresses serves other clusters too.
    user.git(&["config", "--global", "--unset", "alias.remote-aspen"]);
    assert_eq!(config(), before);
    user.commit("README", "again\n");
    assert_ne!(user.try_git(&["push", "origin", "main"]).code, 0);
    assert_eq!(user.cli(&["repo", "logout"]), "not logged in");
}

#[test]
fn two_people_review_a_patch_and_a_push_ends_its_approvals() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &["--protect", "main", "--approvals", "1"]);
    let bob = Person::invited(&folder, &node, &[], &["bob", "--repo", "team/"]);
    bob.clone_app(&node);
    alice.git(&["switch", "--create", "login"]);
    let first = alice.commit("login.rs", "fn login() {}\n");
    alice.fails(&["repo", "patch", "create", "Add login"], NOT_FOUND, "push it first");
    alice.git(&["push", "origin", "login"]);
    let opened =
        alice.run_with(&["repo", "patch", "create", "Add login", "--text", "-"], b"For *users*.");
    assert_eq!(opened.text(), "1\n", "{}", opened.stderr);
    alice.fails(&["repo", "patch", "create", "Twice"], FAILED, "open patch 1");

    assert_eq!(
        bob.cli(&["repo", "patch", "ls"]),
        "NUMBER  STATE  AUTHOR  BRANCH  TITLE\n     1  open   alice   login   Add login"
    );
    assert!(bob.cli(&["repo", "patch", "show", "1", "--diff"]).ends_with("+fn login() {}"));
    bob.cli(&["repo", "patch", "checkout", "1"]);
    assert_eq!(bob.git(&["rev-parse", "HEAD"]), first);
    bob.fails(&["repo", "patch", "comment", "1", "?", "--line", "none.rs:1"], NOT_FOUND, "none.rs");
    bob.cli(&["repo", "patch", "comment", "1", "Check the password.", "--line", "login.rs:1"]);
    alice.cli(&["repo", "patch", "approve", "1"]);
    alice.fails(&["repo", "patch", "merge", "1"], FAILED, "0 of the 1 approvals");
    bob.cli(&["repo", "patch", "approve", "1", "--commit", &first]);

    alice.git(&["reset", "--hard", "main"]);
    let second = alice.commit("login.rs", "fn login(password: &str) {}\n");
    alice.git(&["push", "--force", "origin", "login"]);
    alice.fails(&["repo", "patch", "merge", "1"], FAILED, "0 of the 1 approvals");
    bob.fails(&["repo", "patch", "approve", "1", "--commit", &first], FAILED, "review it again");
    bob.fails(&["repo", "patch", "checkout", "1"], FAILED, "--force");
    assert_eq!(bob.git(&["rev-parse", "HEAD"]), first);
    bob.cli(&["repo", "patch", "checkout", "1", "--force"]);
    assert_eq!(bob.git(&["rev-parse", "HEAD"]), second);
    bob.fails(&["repo", "patch", "approve", "1"], FAILED, "add --commit");
    bob.cli(&["repo", "patch", "approve", "1", "--commit", &second]);
    alice.fails(&["repo", "patch", "merge", "1", "--commit", &first], FAILED, "review it again");
    alice.cli(&["repo", "patch", "merge", "1", "--commit", &second]);

    let shown = bob.json(&["repo", "patch", "show", "1"]);
    assert_eq!((&shown["text"], &shown["approvals"]), (&json!("For *users*."), &json!(["bob"])));
    assert_eq!(shown["merged_commit"], bob.tip("%H"));
    let timeline = shown["timeline"].as_array().unwrap();
    let actions: Vec<_> = timeline.iter().map(|entry| entry["action"].as_str().unwrap()).collect();
    assert_eq!(actions, ["comment", "approve", "approve", "push", "approve", "merge"]);
    assert!(bob.cli(&["repo", "patch", "show", "1"]).contains("bob commented on login.rs:1"));
    assert_eq!(bob.cli(&["repo", "patch", "ls"]), "");
    assert_eq!(bob.json(&["repo", "patch", "ls", "--state", "merged"])["count"], 1);
    bob.fails(&["repo", "patch", "reopen", "1"], FAILED, "is merged");
}

#[test]
fn each_strategy_leaves_its_history_and_a_conflict_changes_nothing() {
    let folder = TempDir::new().unwrap();
    let (_node, alice) = project(&folder, &[]);
    let one = alice.propose("one", "main", ("README", "one\n"));
    let two = alice.propose("two", "main", ("two", "2\n"));
    alice.propose("three", "main", ("three", "3\n"));
    alice.commit("three", "33\n");
    alice.git(&["push", "origin", "three"]);
    alice.propose("four", "main", ("README", "four\n"));

    alice.cli(&["repo", "patch", "merge", "1", "--fast-forward"]);
    assert_eq!(alice.tip("%H"), one);
    alice.fails(&["repo", "patch", "merge", "2", "--fast-forward"], FAILED, "rebase");
    alice.cli(&["repo", "patch", "merge", "2", "--message", "Take two"]);
    assert_eq!(alice.tip("%P %s"), format!("{one} {two} Take two"));
    let merged = alice.tip("%H");
    alice.cli(&["repo", "patch", "merge", "3", "--squash", "--delete-branch"]);
    assert_eq!(alice.tip("%P %s"), format!("{merged} Add three (#3)"));
    assert_eq!(alice.git(&["show", "origin/main:three", "origin/main:two"]), "33\n2");
    assert_eq!(alice.git(&["ls-remote", "origin", "refs/heads/three"]), "");
    assert!(alice.cli(&["repo", "patch", "show", "3", "--diff"]).ends_with("+33"));

    let squashed = alice.tip("%H");
    alice.fails(&["repo", "patch", "merge", "4"], FAILED, "Conflicts: README");
    alice.fails(&["repo", "patch", "merge", "4", "--squash"], FAILED, "Conflicts: README");
    assert_eq!(alice.tip("%H"), squashed);
    assert_eq!(alice.cli(&["repo", "patch", "close", "4"]), "closed");
    alice.git(&["merge", "--strategy-option=ours", "--no-edit", "origin/main"]);
    alice.git(&["push", "origin", "four"]);
    alice.fails(&["repo", "patch", "merge", "4"], FAILED, "is closed");
    assert_eq!(alice.cli(&["repo", "patch", "reopen", "4"]), "open");
    alice.cli(&["repo", "patch", "merge", "4"]);
    assert_eq!(alice.git(&["show", &format!("{}:README", alice.tip("%H"))]), "four");
    alice.git(&["fsck", "--strict"]);
}

#[test]
fn a_patch_shows_its_newest_run() {
    let folder = TempDir::new().unwrap();
    let (_node, alice) = project(&folder, &[]);
    alice.propose("one", "main", ("one", "1\n"));
    assert_eq!(alice.json(&["repo", "patch", "show", "1"])["run"], Value::Null);
    fs::create_dir(alice.work.join(".aspen")).unwrap();
    let commit = alice.commit(".aspen/ci.json", "no pipeline");
    alice.git(&["push", "origin", "one"]);
    let line = || {
        let shown = alice.cli(&["repo", "patch", "show", "1"]);
        shown.lines().find_map(|line| Some(line.strip_prefix("pipeline")?.trim().to_owned()))
    };
    let failed = until("the run appears", line);
    let run = &alice.json(&["repo", "patch", "show", "1"])["run"];
    assert_eq!(
        (failed, &run["commit"]),
        (format!("failed (run {})", run["number"]), &json!(commit))
    );
    alice.git(&["push", "--force", "origin", "HEAD~:one"]);
    assert!(line().unwrap().ends_with("of an earlier commit)"));
}

#[test]
fn issues_are_listed_by_state_and_their_texts_cannot_drive_a_terminal() {
    let folder = TempDir::new().unwrap();
    let (node, alice) = project(&folder, &[]);
    for title in ["First", "Second", "Third"] {
        alice.cli(&["repo", "issue", "create", title, "--text", "- \u{1b}]0;title\u{7}"]);
    }
    alice.cli(&[
        "repo",
        "issue",
        "comment",
        "1",
        "\u{1b}[2J\r\n2027-01-01T00:00:00Z bob closed it",
    ]);
    let shown = alice.cli(&["repo", "issue", "show", "1"]);
    assert!(!shown.contains(['\u{1b}', '\u{7}', '\r']), "{shown:?}");
    assert!(shown.ends_with("\n    2027-01-01T00:00:00Z bob closed it"), "{shown:?}");
    assert_eq!(alice.cli(&["repo", "issue", "close", "2"]), "closed");
    assert_eq!(
        alice.cli(&["repo", "issue", "ls"]),
        "NUMBER  STATE  AUTHOR  TITLE\n     3  open   alice   Third\n     1  open   alice   First"
    );
    assert_eq!(
        alice.cli(&["repo", "issue", "ls", "--state", "closed"]),
        "NUMBER  STATE   AUTHOR  TITLE\n     2  closed  alice   Second"
    );
    let two = alice.json(&["repo", "issue", "ls", "--state", "all", "--limit", "2"]);
    assert_eq!((&two["count"], &two["is_truncated"]), (&json!(2), &json!(true)));
    assert_eq!(alice.cli(&["repo", "issue", "reopen", "2"]), "open");
    alice.fails(&["repo", "patch", "show", "1"], NOT_FOUND, "repo issue show 1");

    let outside = Person::new(&folder, &node, "outside");
    outside.fails(&["repo", "issue", "ls"], USAGE, "--repo");
    assert_eq!(outside.json(&["repo", "issue", "ls", "--repo", "team/app"])["count"], 3);
    assert_eq!(alice.json(&["repo", "show"])["open_issue_count"], 3);
}

#[test]
fn roles_decide_on_a_cluster_that_requires_tokens() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    let as_root = ["--token", root.as_str()];
    let admin = Person::new(&folder, &node, "admin");
    admin.fails(&["repo", "login"], DENIED, "token");
    let login = admin.json(&["--token", &root, "repo", "login"]);
    let saved = admin.json(&["token", "show", login["file"].as_str().unwrap()]);
    assert_eq!(saved["capabilities"], json!(["repo-admin:", "pipelines"]));
    admin.cli(&["repo", "create", "team/app", "--protect", "main"]);
    admin.cli(&["repo", "create", "other/app"]);
    admin.fails(&["repo", "token", "eve"], DENIED, "token");
    admin.clone_app(&node);
    admin.commit("README", "hello\n");
    admin.git(&["push", "origin", "main"]);

    let writer = Person::invited(&folder, &node, &as_root, &["writer", "--repo", "team/"]);
    let flags = ["reader", "--repo", "team/app", "--role", "read"];
    let reader = Person::invited(&folder, &node, &as_root, &flags);
    writer.clone_app(&node);
    writer.propose("one", "main", ("one", "1\n"));
    writer.fails(&["repo", "set", "--unprotect", "main"], DENIED, "repo-admin:team/app");
    writer.fails(&["repo", "rm", "team/app", "--yes"], DENIED, "repo-admin:team/app");
    writer.fails(&["repo", "issue", "ls", "--repo", "other/app"], DENIED, "repo-read:other/app");
    assert_eq!(
        (
            writer.json(&["repo", "ls"])["count"].as_u64(),
            admin.cli(&["repo", "ls"]).lines().skip(1).count()
        ),
        (Some(1), 2)
    );
    // A clone without a remote of the cluster gets the patch too.
    reader.git(&["init"]);
    reader.cli(&["repo", "patch", "checkout", "1", "--repo", "team/app"]);
    assert!(reader.work.join("one").exists());
    for verb in ["approve", "merge", "close"] {
        reader.fails(
            &["repo", "patch", verb, "1", "--repo", "team/app"],
            DENIED,
            "repo-write:team/app",
        );
    }

    let tokens = writer.home.join(".config/aspen/tokens");
    let file = fs::read_dir(tokens).unwrap().next().unwrap().unwrap().path().display().to_string();
    writer.fails(&["--token", &file, "repo", "token", "eve"], DENIED, "create tokens");
    cli.json(&["--token", &root, "token", "revoke", &file]).json();
    writer.fails(
        &["repo", "patch", "merge", "1"],
        DENIED,
        &format!("{file}. Run \"aspen repo login\""),
    );
    writer.fails(&["--token", &file, "repo", "login"], DENIED, "revoked");
    assert_ne!(writer.try_git(&["fetch"]).code, 0);

    let set = admin.json(&["repo", "set", "--unprotect", "main", "--description", "The shop"]);
    assert_eq!((&set["protected"], &set["description"]), (&json!([]), &json!("The shop")));
    admin.fails(&["repo", "rm", "team/app"], USAGE, "--yes");
    admin.cli(&["repo", "rm", "team/app", "--yes"]);
    admin.fails(&["repo", "show"], NOT_FOUND, "team/app");
}
