//! The pages of the forge on real nodes. `crates/aspen/systems/forge/web/tests/browser` loads them in a
//! browser.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;

use data_encoding::BASE64;
use serde_json::json;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::git::{Work, token, url};
use crate::jobs::Worker;
use crate::process::{Node, until};
use crate::tokens::guarded;

const APP: &str = "/repos/team/app";
const EVIL: &str = "\"><script>alert(1)</script><img src=x onerror=alert(1)>";
const TOPIC: &str = "topic/<b>'x";

/// A browser, with a token as its password unless that is empty.
struct Browser(String, String);

struct Page {
    status: u16,
    head: String,
    body: String,
}

impl Browser {
    fn of(node: &Node, token: &str) -> Self {
        Self(node.field("http"), token.to_owned())
    }

    /// With HTTP/1.0 the body comes as it is, and ends with the connection.
    fn send(&self, path: &str) -> BufReader<TcpStream> {
        let Self(addr, token) = self;
        let password = BASE64.encode(format!("me:{token}").as_bytes());
        let header = format!("Authorization: Basic {password}\r\n");
        let header = if token.is_empty() { "" } else { &header };
        let mut stream = TcpStream::connect(addr).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\nHost: {addr}\r\n{header}\r\n").unwrap();
        BufReader::new(stream)
    }

    /// Every answer must forbid all scripts but the console's, and every page must have no other.
    fn get(&self, path: &str) -> Page {
        let mut answer = Vec::new();
        self.send(path).read_to_end(&mut answer).unwrap();
        let answer = String::from_utf8_lossy(&answer);
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        let others = head.replace("script-src 'sha256-", "");
        assert!(
            head.contains("default-src 'none'") && !others.contains("script"),
            "{path}: {head}"
        );
        assert!(head.contains("x-content-type-options: nosniff"), "{path}: {head}");
        if head.contains("content-type: text/html") {
            assert!(body.ends_with("</html>"), "{path} is incomplete");
            let body = body.replacen("<script defer src=\"/assets/console.js?", "", 1);
            for planted in ["<script", "<iframe", "<img src=x", "\" onmouse", "href=\"javascript"] {
                assert!(!body.contains(planted), "{path} has {planted}");
            }
        } else {
            assert!(head.contains("content-security-policy: sandbox;"), "{path}: {head}");
        }
        Page { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
    }

    /// A page of `team/app` that has all these texts, in this order.
    #[track_caller]
    fn shows(&self, page: &str, texts: &[&str]) -> Page {
        let found = self.get(&format!("{APP}{page}"));
        let start = &found.body[..found.body.floor_char_boundary(20_000)];
        assert_eq!(found.status, 200, "{page}: {start}");
        texts.iter().fold(&found.body[..], |rest, text| match rest.split_once(text) {
            Some((_, rest)) => rest,
            None => panic!("{page} lacks {text}: {start}"),
        });
        found
    }
}

/// A page of `team/app` on a node that needs no token.
pub(crate) fn text(node: &Node, page: &str) -> String {
    Browser::of(node, "").shows(page, &[]).body
}

impl Page {
    /// The addresses of its links that start like this.
    fn links(&self, start: &str) -> Vec<String> {
        let all = self.body.split("href=\"").filter_map(|rest| Some(rest.split_once('"')?.0));
        all.filter(|link| link.starts_with(start)).map(str::to_owned).collect()
    }
}

/// A node with the empty repository `team/app`, and Alice, who may do everything there.
struct Team {
    cli: Cli,
    alice: String,
    work: Work,
}

impl Team {
    fn new(folder: &TempDir, node: &Node) -> Self {
        let alice = token(node, "alice", &["repo-admin:", "shell"]);
        let work = Work::init(folder, "work", &url(node, "team/app", &alice));
        let team = Self { cli: Cli::of(node), alice, work };
        team.run(&["repo", "create", "team/app", "--description", EVIL]);
        team
    }

    fn run(&self, args: &[&str]) {
        let ran = self.cli.run(&[&["--token", &self.alice], args].concat());
        assert_eq!(ran.code, 0, "{args:?}: {}", ran.stderr);
    }

    fn review(&self, args: &[&str]) {
        self.run(&[args, &["--repo", "team/app"]].concat());
    }

    fn push_hostile_files(&self) {
        let mut script = Command::new(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../systems/forge/web/tests/hostile"
        ));
        script
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("GIT_CONFIG_NOSYSTEM", "1");
        assert!(script.current_dir(&self.work.0).status().unwrap().success());
        self.work.git(&["push", "--quiet", "--tags", "origin", "main", TOPIC]);
    }
}

#[test]
fn every_page_needs_the_right_to_read_its_repository() {
    let folder = TempDir::new().unwrap();
    let (node, ..) = guarded(&folder);
    let team = Team::new(&folder, &node);
    team.work.commit("file", "text");
    team.work.git(&["push", "--quiet", "origin", "main"]);
    let browser = |rights| Browser::of(&node, &token(&node, "bob", &[rights]));
    let reader = browser("repo-read:team/app");
    let other = browser("repo-admin:other/");
    let found = "/ /tree/main/file /raw/main/file /history /commit/main /branches /tags /issues /patches /runs";
    let absent =
        "/issues/1 /patches/1 /runs/1 /runs/1/log/a /runs/1/text/a /runs/1/artifact/a /other";
    let pages =
        found.split(' ').map(|page| (page, 200)).chain(absent.split(' ').map(|page| (page, 404)));
    for (page, status) in pages {
        let path = format!("{APP}{page}");
        for password in ["", "wrong"] {
            let refused = Browser::of(&node, password).get(&path);
            assert!(refused.status == 401 && refused.body.contains("<h1>Log in"), "{page}");
        }
        assert_eq!((other.get(&path).status, reader.get(&path).status), (403, status), "{page}");
    }
    assert_eq!(reader.get("/repos/team/absent").status, 403);
    for list in ["/repos", "/repos/team"] {
        assert_eq!(Browser::of(&node, "").get(list).status, 401);
        assert_eq!(reader.get(list).links(APP), [APP]);
        let empty = other.get(list);
        assert!(empty.links(APP).is_empty() && empty.body.contains("aspen repo create"));
    }
}

#[test]
fn hostile_names_and_contents_are_shown_as_text() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--node-id", "1"]);
    let team = Team::new(&folder, &node);
    let browser = Browser::of(&node, "");
    browser.shows("", &["This repository is empty", &url(&node, "team/app", "")]);
    team.push_hostile_files();

    let image = "<img src=\"/repos/team/app/raw/main/docs/image.svg\"";
    let home =
        browser.shows("", &["git clone", "First &quot;&gt;", "latin\\xe9", "new\\nline", image]);
    let mut odd_names = 0;
    for link in home.links(&format!("{APP}/tree/main/")) {
        let page = browser.shows(&link[APP.len()..], &[]);
        if page.body.contains("content of ") {
            let raw = browser.get(&page.links(&format!("{APP}/raw/"))[0]);
            assert!(raw.body.starts_with("content of ") && raw.head.contains("text/plain"));
            let history = &page.links(&format!("{APP}/history/"))[0];
            browser.shows(&history[APP.len()..], &["First"]);
            odd_names += 1;
        }
    }
    assert_eq!(odd_names, 13);
    browser
        .shows("/tree/main/main.rs", &["id=\"L1\"", "<span class=\"k\">fn</span>", "&lt;script"]);
    browser.shows("/tree/main/link", &["A symbolic link to <code>/etc/passwd"]);
    browser.shows("/tree/main/module", &["A submodule at commit <code>1111"]);
    browser.shows("/tree/main/binary", &["not text"]);
    browser.shows("/tree/main/lines", &["id=\"L10000\"", "only the start"]);
    assert!(browser.shows("/tree/main/one-line", &["line cut"]).body.len() < 100_000);
    let files = |page| browser.shows(page, &[]).links(&format!("{APP}/tree/main/many/")).len();
    assert_eq!((files("/tree/main/many"), files("/tree/main/many?skip=1000")), (1_000, 5));

    assert_eq!(browser.shows("/raw/main/one-line", &[]).body, "<".repeat(3_000_000));
    assert!(
        browser.shows("/raw/main/page.html", &[EVIL]).head.contains("content-type: text/plain")
    );
    for download in ["/raw/main/docs/image.svg", "/raw/main/binary"] {
        assert!(browser.shows(download, &[]).head.contains("disposition: attachment"));
    }

    for (list, revisions) in [("/branches", 2), ("/tags", 1)] {
        let links = browser.shows(list, &[]).links(&format!("{APP}/tree/"));
        assert_eq!(links.len(), revisions);
        for link in links {
            browser.shows(&format!("{}/docs/a%20b/note.txt", &link[APP.len()..]), &["&lt;script"]);
        }
    }
    let second = format!("/commit/{}", team.work.git(&["rev-parse", "--short", TOPIC]));
    browser
        .shows(&second, &["3 changed files", "file → symbolic link", "changed", "with space → "]);
    browser.shows("/commit/main", &["Body &quot;", "too large to show in full", "?file=lines"]);
    browser.shows("/commit/main?file=lines", &["only a part", ">9999<", "too long to show"]);

    let output = folder.path().join("written");
    let option = format!("--output={}", output.display());
    for location in
        [&option, "--all", "main~1", "main:link", "main/../x", "main/a%00", "%ff", ":/First"]
    {
        for view in ["tree", "raw", "history", "commit"] {
            assert_eq!(
                browser.get(&format!("{APP}/{view}/{location}")).status,
                404,
                "{view}/{location}"
            );
        }
    }
    browser.shows(&format!("/history/main/{option}"), &["No commits"]);
    assert!(!output.exists());
}

#[test]
fn history_has_pages_that_a_push_does_not_shift() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--node-id", "1"]);
    let team = Team::new(&folder, &node);
    let browser = Browser::of(&node, "");
    let commit = |n: u32| {
        let start =
            format!("commit refs/heads/main\ncommitter A <a@b> {n} +0000\ndata 4\nc{n:03}\n");
        format!("{start}M 100644 inline f{}\ndata 3\n{n:03}\n", n % 2)
    };
    team.work.git_with(
        &["fast-import", "--quiet"],
        (1..=121).map(commit).collect::<String>().as_bytes(),
    );
    team.work.git(&["push", "--quiet", "origin", "main~1:refs/heads/main"]);
    let first = browser.shows("/history/main/f1", &["c119", "c117", "c021", "rel=\"next\""]);
    team.work.git(&["push", "--quiet", "origin", "main"]);
    let next = first.links(&format!("{APP}/history/")).pop().unwrap();
    let second = browser.shows(&next[APP.len()..], &["c019", "c001", "rel=\"prev\""]);
    assert!(!second.body.contains(">c021<") && !second.body.contains("rel=\"next\""));
    browser.shows("/history", &["c121", "c120"]);
}

#[test]
fn a_patch_shows_each_comment_once_and_at_its_line() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--node-id", "1"]);
    let team = Team::new(&folder, &node);
    let browser = Browser::of(&node, "");
    let work = &team.work;
    work.commit("a.txt", "one\n");
    work.git(&["push", "--quiet", "origin", "main"]);
    work.git(&["switch", "--quiet", "-c", TOPIC]);
    let head = work.commit("a.txt", "one\nsecond\nthird\n");
    work.git(&["push", "--quiet", "-o", &format!("patch={EVIL}"), "origin", TOPIC]);
    team.review(&[
        "repo",
        "patch",
        "comment",
        "1",
        &format!("**Why** {EVIL}"),
        "--line",
        "a.txt:2",
    ]);
    team.review(&["repo", "patch", "approve", "1"]);
    team.review(&["repo", "issue", "create", EVIL, "--text", "[a](javascript:alert(1)) *Broken*"]);

    let comment = "<strong>Why</strong>";
    let merge = format!("repo patch merge 1 --commit {head}");
    let parts = ["commented on", "approved", "1 commit", ">second<", comment, ">third<", &merge];
    assert_eq!(browser.shows("/patches/1", &parts).body.matches(comment).count(), 1);
    browser.shows("/issues/2", &["&lt;script", "<em>Broken</em>", "repo issue close 2"]);
    assert_eq!(browser.shows("/issues", &[]).links(&format!("{APP}/issues/")).len(), 1);
    assert_eq!(browser.get(&format!("{APP}/issues/1")).status, 404);

    work.commit("a.txt", "one\nfourth\n");
    work.git(&["push", "--quiet", "origin", TOPIC]);
    browser.shows("/patches/1", &["outdated", comment, "pushed", "no approvals", "2 commits"]);
    // The base moves the lines of this file, so the comment stays out of the diff.
    team.review(&["repo", "patch", "comment", "1", "**Here**", "--line", "a.txt:2"]);
    work.git(&["switch", "--quiet", "main"]);
    work.commit("a.txt", "zero\none\n");
    work.git(&["push", "--quiet", "origin", "main"]);
    browser.shows("/patches/1", &["<strong>Here</strong>", "can be merged", ">fourth<"]);
    team.review(&["repo", "patch", "merge", "1", "--squash", "--delete-branch"]);
    browser.shows("/patches/1", &["merged this as", "2 commits", ">fourth<"]);
    browser.shows("/patches", &["No open patches"]);
    browser.shows("/patches?state=merged", &["/patches/1"]);
}

#[test]
fn a_log_grows_in_its_page_while_the_job_runs() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--node-id", "1"]);
    let team = Team::new(&folder, &node);
    let browser = Browser::of(&node, "");
    let _worker = Worker(team.cli.start(&[
        "-q",
        "job",
        "worker",
        "start",
        "--allow-shell",
        "--sandbox=none",
    ]));
    let gate = folder.path().join("gate");
    let script = format!(
        "printf '\\033[31m<script>\\033[0m first\\n'; until [ -e {} ]; do sleep 0.1; done; \
         printf last; yes kept | head -c 5000000 >out",
        gate.display()
    );
    let job = json!({"name": "wait", "script": script, "artifacts": ["out"]});
    team.work
        .commit(".aspen/ci.json", json!({"stages": [{"name": "test", "jobs": [job]}]}).to_string());
    team.work.git(&["push", "--quiet", "origin", "main"]);
    until("the run exists", || (browser.get(&format!("{APP}/runs/1")).status == 200).then_some(()));
    assert!(browser.shows("/runs/1", &["test", "/runs/1/log/wait"]).body.contains("data-live"));

    let mut page = browser.send(&format!("{APP}/runs/1/log/wait"));
    let mut text = String::new();
    while !text.contains("<span class=\"k\">&lt;script&gt;</span> first") {
        assert_ne!(page.read_line(&mut text).unwrap(), 0, "{text}");
    }
    std::fs::write(gate, "").unwrap();
    page.read_to_string(&mut text).unwrap();
    assert!(text.contains("last</pre>") && text.contains("badge success"), "{text}");

    let is_over = || !browser.shows("/runs/1", &[]).body.contains("data-live");
    until("the run ends", || is_over().then_some(()));
    browser.shows("/runs", &["badge success", "/runs/1"]);
    browser.shows("/runs/1/text/wait", &["<script>", "last"]);
    let artifact = browser.shows("/runs/1/artifact/wait", &[]);
    assert!(artifact.head.contains("attachment; filename*=UTF-8''wait-1.tar"));
    assert_eq!(artifact.body.matches("kept\n").count(), 1_000_000);
}

#[test]
#[cfg(target_os = "linux")]
fn a_few_trees_that_name_a_billion_files_do_not_fill_the_memory() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &["--node-id", "1"]);
    let work = Team::new(&folder, &node).work;
    let browser = Browser::of(&node, "");
    let mut kind = "100644 blob";
    let mut id = work.git(&["hash-object", "-w", "--stdin"]);
    for _ in 0..9 {
        let entries: String = (0..10).map(|name| format!("{kind} {id}\t{name}\n")).collect();
        (kind, id) = ("040000 tree", work.git_with(&["mktree"], entries.as_bytes()));
    }
    let commit = work.git(&["commit-tree", "-m", "Many files", &id]);
    work.git(&["push", "--quiet", "origin", &format!("{commit}:refs/heads/main")]);
    browser.shows("/tree/main/1/2/3", &["/tree/main/1/2/3/4"]);
    browser.shows("/commit/main", &["Many files", "Cannot show the diff: git needs more memory"]);
}
