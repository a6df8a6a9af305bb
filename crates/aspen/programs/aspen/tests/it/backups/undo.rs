//! `aspen restore`: each kind of thing comes back alone, and newer data stays.

use tempfile::TempDir;

use super::User;

impl User<'_> {
    /// Restores from the folder `b`, and returns the messages. Fails unless the command has an exit code.
    #[track_caller]
    fn undo(&self, only: &str, code: i32) -> String {
        let ran = self.run(&format!("aspen restore b --only {only}"));
        let text = format!("{}{}", ran.text(), ran.stderr);
        assert_eq!(ran.code, code, "{only}: {text}");
        text
    }
}

#[test]
fn a_secret_comes_back_from_a_time_with_its_versions_and_only_for_root() {
    let folder = TempDir::new().unwrap();
    let user = User::start(&folder, "1", &[]);
    assert!(user.health().contains("no machine may fail; no backup yet"), "{}", user.health());
    user.ok("aspen secret put shop/db p=one; aspen secret put shop/db p=two; aspen secret put shop/db2 p=x
        aspen backup create b; TZ=Asia/Tokyo date '+%F %T.%3N' >then
        aspen secret put shop/db p=three; aspen backup create b
        aspen secret rm shop/db --yes; aspen cluster rotate-keys --keep-seal-key");
    assert!(user.json("cluster health")["backup_age_ms"].is_u64());
    let get = |words: &str| user.ok(&format!("aspen secret get {words} --field p"));
    let older = r#"TZ=Asia/Tokyo aspen restore b --only secret:shop/db --at "$(cat then)""#;
    user.ok(&format!("{older} --as shop/old"));
    assert_eq!([get("shop/old"), get("shop/old --version 1")], ["two", "one"]);
    for time in ["'yesterday 0:00'", "'2h ago'", "2020-01-01T00:00:00Z", "2020-01-01"] {
        assert!(
            user.undo(&format!("secret:shop/db --at {time}"), 3).contains("no backup from before")
        );
    }
    user.undo("secret:shop/ --dry-run", 0);
    assert!(user.undo("secret:shop/", 0).contains("1 brought back, 1 unchanged"));
    assert_eq!((user.run(older).code, get("shop/db")), (4, "three".into()));
    user.ok(&format!("{older} --force"));
    assert_eq!([get("shop/db"), get("shop/db --version 3")], ["two", "three"]);
    let reader = r#"export VAULT_TOKEN=$(aspen token create --key-file 1/node_key --capability policy:reader)
        aspen restore b --only secret:shop/db --as public"#;
    let refused = user.run(reader);
    assert!(
        refused.code == 5 && refused.stderr.contains("permission denied"),
        "{}",
        refused.stderr
    );
}

#[test]
fn files_of_volumes_documents_and_zones_come_back() {
    let folder = TempDir::new().unwrap();
    let user = User::start(&folder, "1", &[]);
    user.ok(r#"head -c 5000000 /dev/urandom >big; echo old >old; echo newer >new
        aspen volume create v; aspen volume put v a/b/big big; aspen volume put v a/note old
        aspen doc create notes '{"n": 1}'; aspen doc set notes n 2
        aspen dns zone create a.test; aspen dns zone create sub.a.test
        aspen dns set www.a.test A 10.0.0.1; aspen dns set x.sub.a.test A 10.0.0.2
        aspen backup create b
        aspen volume put v a/note new; aspen doc set notes n 3; aspen dns set www.a.test A 10.0.0.9"#);
    let has = |path: &str, file: &str| {
        user.ok(&format!("rm -f got; aspen volume get {path} got; cmp got {file}"))
    };
    assert!(user.undo("volume:v:a/", 4).contains("a/note"));
    user.undo("volume:v:a --as v:x/y --dry-run", 0);
    assert!(user.undo("volume:v:a --as v:x/y", 0).contains("4 brought back"));
    assert!(user.undo("volume:v:a --as v:x/y", 0).contains("4 unchanged"));
    has("v x/y/b/big", "big");
    has("v a/note", "new");
    user.undo("volume:v:/a/note --force", 0);
    has("v a/note", "old");
    user.undo("volume:v --force", 4);
    user.undo("volume:v --as w", 0);
    has("w a/b/big", "big");

    let url = |name: &str| user.json(&format!("doc show {name}"))["url"].take();
    let original = url("notes");
    user.undo("doc:notes --force", 4);
    user.undo("doc:notes --as draft", 0);
    user.ok("aspen doc rm notes --yes");
    user.undo("doc:notes", 0);
    assert_eq!(user.ok("aspen doc get notes n; aspen doc get draft n"), "2\n2");
    assert!(url("notes") == original && url("draft") != original);

    assert!(user.undo("zone:a.test", 4).contains("www.a.test"));
    assert!(user.undo("zone:a.test --as b.test", 0).contains("2 brought back"));
    user.undo("zone:a.test --force", 0);
    assert_eq!(user.ok("aspen dns ls www.").matches("10.0.0.1").count(), 2);
}

#[test]
fn keys_of_many_pages_come_back_and_a_misspelled_prefix_deletes_nothing() {
    let folder = TempDir::new().unwrap();
    let user = User::start(&folder, "1", &[]);
    user.ok("head -c 300000 /dev/urandom >v; for n in $(seq 9); do aspen kv set k/$n --file v; done
        aspen backup create b; aspen kv set k/5 new; for key in c/0 c/3a c/z; do aspen kv set $key new; done");
    assert!(user.undo("'key:*'", 4).contains("8 unchanged, 1 not restored, 3 newer"));
    assert_eq!(user.ok("aspen kv get k/5"), "new");
    user.undo("key:none/ --as c/ --force --delete", 3);
    user.undo("key:k/ --as _sys:x/", 2);
    assert!(user.undo("key:k/ --as c/ --force --delete", 0).contains("9 brought back, 3 deleted"));
    user.ok("aspen kv get c/9 | cmp - v");
}
