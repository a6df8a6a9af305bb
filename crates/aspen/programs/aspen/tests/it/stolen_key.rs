//! The revocation of a key ends each kind of credential that its tokens have created.

use std::fs::read_to_string;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{TIMING, join_with, start};
use crate::git::{Work, url};
use crate::process::{Node, until};
use crate::token_keys::{GUARD, signed, with};
use crate::tokens::{guarded, issued};

/// The status and the JSON of an answer, once the node can give one.
fn http(url: &str, options: &[&str]) -> (u32, Value) {
    until("an answer", || {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "-w", "\n%{http_code}", url]).args(options);
        let text = String::from_utf8(curl.output().unwrap().stdout).unwrap();
        let (body, status) = text.rsplit_once('\n').unwrap();
        let answer = (status.parse().unwrap(), serde_json::from_str(body).unwrap_or_default());
        ((200..500).contains(&answer.0) && answer.0 != 429).then_some(answer)
    })
}

fn vault(node: &Node, token: &str, path: &str, more: &[&str]) -> (u32, Value) {
    let header = format!("X-Vault-Token: {token}");
    http(&format!("http://{}/v1/{path}", node.field("http")), &[&["-H", &header], more].concat())
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("no text: {value}")).to_owned()
}

fn run(node: &Node, token: &str, command: &str) -> Value {
    with(node, token, &command.split(' ').collect::<Vec<_>>()).json()
}

/// One credential of each kind.
struct Credentials {
    /// The file with a token for repositories.
    repo: String,
    s3: String,
    hook_path: String,
    /// An orphan, its child, its periodic orphan, and the token of a login.
    tokens: [String; 4],
    login: String,
    wrapped: String,
}

impl Credentials {
    /// Creates them with the administrator's token in a file.
    fn create(folder: &TempDir, node: &Node, admin: &str, name: &str) -> Self {
        let root = read_to_string(admin).unwrap();
        let create = |parent: &str, body| {
            let (_, answer) = vault(node, parent.trim(), "auth/token/create", &["-d", body]);
            text(&answer["auth"]["client_token"])
        };
        let orphan = create(&root, r#"{"no_parent": true, "ttl": "1h"}"#);
        let child = create(&orphan, r#"{"ttl": "1h"}"#);
        let periodic = create(&child, r#"{"no_parent": true, "period": "1h"}"#);
        vault(node, &periodic, "sys/auth/approle", &["-d", r#"{"type": "approle"}"#]);
        let role = format!("auth/approle/role/{name}");
        vault(node, &periodic, &role, &["-d", "{}"]);
        let id = vault(node, &periodic, &format!("{role}/role-id"), &[]).1["data"].take();
        let secret = vault(node, &periodic, &format!("{role}/secret-id"), &["-d", "{}"]).1;
        let login = json!({ "role_id": id["role_id"], "secret_id": secret["data"]["secret_id"] });
        let login = login.to_string();
        let session = vault(node, "", "auth/approle/login", &["-d", &login]).1;
        let wrap = ["-d", &login, "-H", "X-Vault-Wrap-TTL: 1h"];
        let wrapped = vault(node, "", "auth/approle/login", &wrap).1;
        let s3 = run(node, admin, "s3 key create");
        let hook = text(&run(node, admin, "hook create-url h")["url"]);
        Self {
            repo: issued(folder, &Cli::of(node), &["--token", admin, "repo", "token", name]),
            s3: format!("{}:{}", text(&s3["access_key_id"]), text(&s3["secret_access_key"])),
            hook_path: hook[hook.find("/hooks/").unwrap()..].to_owned(),
            tokens: [orphan, child, periodic, text(&session["auth"]["client_token"])],
            login,
            wrapped: text(&wrapped["wrap_info"]["token"]),
        }
    }

    /// Asserts that all of them work, or none.
    fn assert_work(&self, node: &Node, should: bool) {
        let status = |good: u32, bad: u32| if should { good } else { bad };
        let web = node.field("http");
        let s3 = format!("http://{}/", node.field("s3"));
        assert_eq!(with(node, &self.repo, &["repo", "ls"]).code, if should { 0 } else { 5 });
        let git = url(node, "team/app", read_to_string(&self.repo).unwrap().trim());
        assert_eq!(
            http(&format!("{git}/info/refs?service=git-upload-pack"), &[]).0,
            status(200, 401)
        );
        let sign = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &self.s3];
        let sign = [&sign[..], &["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]].concat();
        assert_eq!(http(&s3, &sign).0, status(200, 403));
        assert_eq!(
            http(&format!("http://{web}{}", self.hook_path), &["-d", ""]).0,
            status(202, 404)
        );
        for token in &self.tokens {
            assert_eq!(vault(node, token, "auth/token/lookup-self", &[]).0, status(200, 403));
        }
        assert_eq!(vault(node, "", "auth/approle/login", &["-d", &self.login]).0, status(200, 400));
        assert_eq!(vault(node, &self.wrapped, "sys/wrapping/lookup", &[]).0, status(200, 400));
    }
}

/// A time just after the newest credential that a dry run names.
fn after_all(dry_run: &Value) -> String {
    let kinds = dry_run["ended"].as_array().unwrap().iter();
    let named = kinds.flat_map(|kind| kind["named"].as_array().unwrap());
    let ms = named.filter_map(|one| one["since_ms"].as_u64()).max().unwrap() + 1;
    let mut date = Command::new("date");
    date.args(["-u", "-d", &format!("@{}.{:03}", ms / 1_000, ms % 1_000), "+%FT%T.%3NZ"]);
    String::from_utf8(date.output().unwrap().stdout).unwrap().trim().to_owned()
}

/// Opens the patch 1 of the repository `team/app`.
fn open_patch(folder: &TempDir, node: &Node, admin: &str) {
    let work =
        Work::init(folder, "work", &url(node, "team/app", read_to_string(admin).unwrap().trim()));
    work.commit("a", "1");
    work.git(&["push", "origin", "HEAD:refs/heads/main"]);
    work.commit("a", "2");
    work.git(&["push", "-o", "patch=Two", "origin", "HEAD:refs/heads/two"]);
}

#[test]
fn a_revoked_key_ends_all_credentials_that_descend_from_it_but_those_of_a_safe_time() {
    let folder = TempDir::new().unwrap();
    let seal = |name: &str| folder.path().join(name).display().to_string();
    let seal_1 = seal("seal-1");
    let seal_2 = seal("seal-2");
    let first = start(&folder, "1", &[GUARD, "--node-id", "1", "--seal-key-file", &seal_1]);
    let stolen = signed(&folder, &first, "admin");
    let key = first.field("entity_id");
    let first_root = read_to_string(first.folder().join("secrets-root-token")).unwrap();
    let flags = [GUARD, "--s3-port", "0", "--seal-key-file", &seal_2];
    let as_thief = ["--token", &stolen];
    let (node, two) = join_with(&folder, "2", &Cli::of(&first), &first, &flags, &as_thief);
    let admin = signed(&folder, &node, "admin");
    assert_eq!(vault(&node, first_root.trim(), "auth/token/lookup-self", &[]).0, 200);
    run(&first, &stolen, &format!("cluster change-membership {two}"));
    until("the second node to lead alone", || {
        let nodes = run(&node, &admin, "cluster status")["items"].take();
        (nodes.as_array().unwrap().len() == 1 && nodes[0]["is_leader"] == true).then_some(())
    });
    first.kill();
    run(&node, &admin, "repo create team/app");
    run(&node, &admin, "hook create h --on kv:none/* --job none");
    open_patch(&folder, &node, &admin);

    let old = Credentials::create(&folder, &node, &stolen, "old");
    let revoke =
        |more: &[&str]| with(&node, &admin, &[&["token", "revoke-key", &key], more].concat());
    let refused = revoke(&["--yes"]);
    assert_eq!(refused.refusal(), (1, "CONFLICT".into()), "the key has added the second node");
    assert!(refused.stderr.contains(&two.to_string()), "{}", refused.stderr);
    let safe = after_all(&revoke(&["--dry-run", "--keep-member", &two.to_string()]).json());

    let loot = Credentials::create(&folder, &node, &stolen, "mallory");
    run(&node, &loot.repo, "repo patch approve 1 --repo team/app");
    let (third, three) = join_with(&folder, "3", &Cli::of(&node), &node, &[GUARD], &as_thief);
    let accomplice = signed(&folder, &third, "admin");
    let more_loot = Credentials::create(&folder, &node, &accomplice, "trudy");
    let others = Credentials::create(&folder, &node, &admin, "others");
    assert_eq!(revoke(&["--keep-before", &safe, "--yes"]).refusal(), (1, "CONFLICT".into()));
    third.kill();
    run(&node, &admin, &format!("cluster expunge {three}"));
    assert_eq!(revoke(&["--keep-before", &safe]).code, 2, "it asks, and has no terminal");
    assert_eq!(revoke(&["--keep-before", "2999-01-01T00:00:00Z", "--yes"]).code, 2);
    let forge = ["kv", "set", "_system:s3:key:OWN", "x"];
    assert_eq!(with(&node, &stolen, &forge).refusal(), (5, "FORBIDDEN".into()));

    let shown = revoke(&["--keep-before", &safe, "--dry-run"]).json();
    let kinds = shown["ended"].as_array().unwrap().iter();
    let counts: Value = kinds.map(|one| (text(&one["kind"]), one["count"].clone())).collect();
    // Of secrets: twice four tokens and a wrapped login with its token, and the first root token.
    let expected = json!({ "key of a node": 1, "token": 2, "S3 access key": 2, "hook URL": 2,
                           "AppRole secret ID": 2, "token for secrets": 13 });
    assert_eq!(counts, expected);
    loot.assert_work(&node, true);
    more_loot.assert_work(&node, true);
    revoke(&["--keep-before", &safe, "--yes"]).json();
    // A later time brings nothing back.
    revoke(&["--keep-before", "now", "--yes"]).json();

    // A restart leaves only what the store has.
    let path = node.folder().to_owned();
    node.kill();
    let node = Node::start(&path, &[&TIMING[..], &flags].concat()).unwrap();
    let patch = run(&node, &admin, "repo patch ls --repo team/app")["items"][0].take();
    assert_eq!(patch["lapsed_approvals"], json!(["mallory"]));
    for (credentials, should) in
        [(&loot, false), (&more_loot, false), (&old, true), (&others, true)]
    {
        credentials.assert_work(&node, should);
    }
    assert_eq!(with(&node, &accomplice, &["cluster", "status"]).code, 5);
    assert_eq!(vault(&node, first_root.trim(), "auth/token/lookup-self", &[]).0, 403);
    assert_eq!(run(&node, &admin, "s3 key ls")["count"], 2);

    run(&node, &admin, &format!("token revoke-key {key} --keep-member {two} --yes"));
    old.assert_work(&node, false);
    others.assert_work(&node, true);
}

#[test]
fn a_thief_stays_neither_under_the_number_of_a_member_nor_by_adding_members() {
    let folder = TempDir::new().unwrap();
    let (first, cli, stolen) = guarded(&folder);
    let key = first.field("entity_id");
    let as_thief = ["--token", stolen.as_str()];
    let (node, two) = join_with(&folder, "2", &cli, &first, &[GUARD], &as_thief);
    let admin = signed(&folder, &node, "admin");
    run(&first, &stolen, &format!("cluster change-membership {two}"));
    until("the second node to lead alone", || {
        let nodes = run(&node, &admin, "cluster status")["items"].take();
        (nodes.as_array().unwrap().len() == 1 && nodes[0]["is_leader"] == true).then_some(())
    });
    first.kill();
    let flags = [GUARD, "--node-id", "3"];
    let (honest, _) = join_with(&folder, "3", &Cli::of(&node), &node, &flags, &as_thief);
    let honest_key = honest.field("entity_id");
    let honest_token = signed(&folder, &honest, "admin");
    honest.kill();
    run(&node, &stolen, "cluster expunge 3");
    let (mole, _) = join_with(&folder, "4", &Cli::of(&node), &node, &flags, &as_thief);
    let accomplice = signed(&folder, &mole, "admin");

    let revoke = |keep: &str, more: &[&str]| {
        let command = ["token", "revoke-key", &key, "--yes", "--keep-member", keep];
        with(&node, &admin, &[&command, more].concat())
    };
    let refused = revoke(&format!("{two},3"), &["--expunge-others"]);
    assert!(refused.stderr.contains("several keys"), "{}", refused.stderr);
    let refused = revoke(&honest_key, &["--expunge-others"]);
    assert!(refused.stderr.contains("which leads"), "{}", refused.stderr);
    let keep = format!("{two},{honest_key}");
    assert_eq!(revoke(&keep, &[]).refusal(), (1, "CONFLICT".into()));
    // A log has no majority without the thief's node, and the thief freezes the cluster.
    let create = ["log", "create", "orders", "--replicas", "2"];
    until("a log on both nodes", || (with(&node, &admin, &create).code == 0).then_some(()));
    run(&node, &stolen, "admin freeze --reason mine --yes");
    let is_listed =
        |text: &str| ["takes --force", "orders", "mine"].iter().all(|it| text.contains(it));
    until("the refusal", || {
        let refused = revoke(&keep, &["--expunge-others", "--dry-run"]);
        (refused.code == 1 && is_listed(&refused.stderr)).then_some(())
    });
    assert_eq!(revoke(&keep, &["--expunge-others"]).refusal(), (1, "CONFLICT".into()));
    run(&node, &accomplice, "cluster status");
    let forced = revoke(&keep, &["--expunge-others", "--force"]);
    assert!(forced.code == 0 && is_listed(&forced.stderr), "{}", forced.stderr);
    let status = run(&node, &honest_token, "cluster status");
    assert_eq!(status["items"].as_array().unwrap().len(), 1);
    for token in [&stolen, &accomplice] {
        assert_eq!(with(&node, token, &["cluster", "status"]).code, 5);
    }
}
