//! Stock git against one node: what it can do, and what it is refused.

use std::path::Path;

use aspen_api::KeyValueStore;
use aspen_api::kv::ScanKeys;
use tempfile::TempDir;

use crate::cli::{Cli, program};
use crate::cluster::start;
use crate::git::{Work, token, url};
use crate::process::{Node, client, ticket, ticket_path, until};
use crate::ran::{Ran, isolated};
use crate::tokens::guarded;

pub(crate) const APP: &str = "team/app";

/// A node with an empty repository, the address for pushes of its administrator, and a repository to push from.
fn forge(folder: &TempDir) -> (Node, String, Work) {
    let node = start(folder, "1", &[]);
    Cli::of(&node).json(&["repo", "create", APP]).json();
    let url = url(&node, APP, &token(&node, "alice", &["repo-admin:"]));
    let work = Work::init(folder, "work", &url);
    (node, url, work)
}

/// The number of keys that start so.
pub(crate) fn rows(node: &Node, prefix: &str) -> usize {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let scan = ScanKeys::newest(prefix.parse::<aspen_api::Prefix>().unwrap());
        client(node.folder()).scan(scan).await.unwrap().entries.len()
    })
}

/// The hashes of all blobs.
fn blobs(node: &Node) -> Vec<String> {
    let listed = Cli::of(node).run(&["blob", "ls"]);
    assert_eq!(listed.code, 0, "{}", listed.stderr);
    listed.text().lines().skip(1).map(|line| line[..64].to_owned()).collect()
}

/// The ids of all objects that refs reach. Git checks each object against its id.
pub(crate) fn objects(work: &Work) -> String {
    work.git(&["fsck", "--full", "--no-dangling"]);
    let listed = work.git(&["rev-list", "--objects", "--no-object-names", "--branches", "--tags"]);
    let mut ids: Vec<_> = listed.lines().collect();
    ids.sort_unstable();
    ids.join("\n")
}

/// This project's repository. Sources without their history become one commit.
pub(crate) fn own_repository(folder: &TempDir) -> Work {
    let sources = Work(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../.."));
    let work = Work::new(folder, "own");
    let path = sources.0.to_str().unwrap();
    work.git(&["init", "--quiet", "--initial-branch=empty"]);
    if sources.run(&["rev-parse", "--is-shallow-repository"]).text().trim() == "false" {
        work.git(&["fetch", "--quiet", "--no-tags", path, "HEAD:refs/heads/main"]);
    } else {
        work.git(&["--work-tree", path, "add", "crates"]);
        work.git(&["commit", "--quiet", "-m", "Add the sources"]);
        work.git(&["branch", "--move", "main"]);
    }
    work
}

#[test]
fn git_clones_fetches_and_pushes_in_both_versions_of_its_protocol() {
    let folder = TempDir::new().unwrap();
    let (node, _, work) = forge(&folder);
    let open = url(&node, APP, "");
    let empty = Work::clone(&folder, "empty", &[&open]);
    assert_eq!(empty.git(&["branch", "--show-current"]), "main");
    for version in ["0", "2"] {
        let protocol = format!("protocol.version={version}");
        let clone = |name: &str, args: &[&str]| {
            Work::clone(
                &folder,
                &format!("{name}{version}"),
                &[&["-c", &protocol], args, &[&open]].concat(),
            )
        };
        work.commit("src/main.rs", format!("// {version}"));
        work.commit("old", version);
        let head = work.commit("old", "new");
        work.git(&["tag", "--annotate", "-m", "A release", &format!("v{version}")]);
        work.git(&["-c", &protocol, "push", "--follow-tags", "origin", "main"]);
        let whole = clone("whole", &[]);
        assert_eq!(objects(&whole), objects(&work));

        let shallow = clone("shallow", &["--depth=1"]);
        assert_eq!(shallow.git(&["rev-list", "HEAD"]), head);
        shallow.git(&["fetch", "--unshallow"]);
        assert_eq!(objects(&shallow), objects(&work));

        let partial = clone("partial", &["--filter=blob:none"]);
        assert!(partial.git(&["rev-list", "--objects", "--missing=print", "HEAD"]).contains("\n?"));
        assert_eq!(partial.git(&["show", "HEAD~:old"]), version);

        // So many commits that the node lacks make git compress its request.
        let local =
            "commit refs/heads/local\ncommitter A <a@example.com> 4000000000 +0000\ndata 0\n"
                .repeat(200);
        whole.git_with(&["fast-import", "--quiet"], local.as_bytes());
        let next = work.commit("next", version);
        work.git(&["push", "origin", "main"]);
        whole.git(&["pull", "--quiet"]);
        assert_eq!(whole.git(&["rev-parse", "HEAD"]), next);
    }
}

#[test]
fn pushes_force_delete_and_are_atomic() {
    let folder = TempDir::new().unwrap();
    let (node, url, work) = forge(&folder);
    let first = work.commit("a", "1");
    let second = work.commit("a", "2");
    work.git(&["push", "origin", "main:master", "main:side"]);
    assert!(
        work.git(&["ls-remote", "--symref", &url, "HEAD"]).starts_with("ref: refs/heads/master")
    );
    work.git(&["push", "--force", "origin", "main~:side"]);
    assert_eq!(work.remote(&url, "side"), first);

    let both = ["origin", "main:new", "main:side/below"];
    let refused = work.refused(&[&["push", "--atomic"][..], &both].concat());
    assert!(refused.contains("it cannot exist beside refs/heads/side"), "{refused}");
    assert_eq!(work.remote(&url, "new"), "");
    work.refused(&[&["push"][..], &both].concat());
    assert_eq!(work.remote(&url, "new"), second);

    work.git(&["push", "origin", "--delete", "side"]);
    assert_eq!(work.remote(&url, "side"), "");
    for (refspec, why) in [
        (":master", "the default branch cannot be deleted"),
        ("main:refs/patches/1/head", "only branches, tags and notes"),
        ("main:refs/replace/x", "only branches, tags and notes"),
        ("main^{tree}:refs/heads/tree", "a branch must point at a commit"),
    ] {
        let refused = work.refused(&["push", "origin", refspec]);
        assert!(refused.contains(why), "{refused}");
    }

    // More refs than one transaction has space for.
    let tags: String = (0..1_200).map(|n| format!("create refs/tags/t{n} {first}\n")).collect();
    work.git_with(&["update-ref", "--stdin"], tags.as_bytes());
    assert!(work.refused(&["push", "--atomic", "--tags"]).contains("at most 900 refs"));
    work.git(&["push", "--quiet", "--tags"]);
    std::fs::remove_dir_all(node.folder().join("forge")).unwrap();
    assert_eq!(work.git(&["ls-remote", "--tags", &url]).lines().count(), 1_200);
}

#[test]
fn only_a_merge_changes_a_protected_branch() {
    let folder = TempDir::new().unwrap();
    let (node, admin, work) = forge(&folder);
    let cli = Cli::of(&node);
    let bob = token(&node, "bob", &["repo-write:team/"]);
    cli.json(&["repo", "set", APP, "--protect", "main", "--protect", "release"]).json();
    let writer = url(&node, APP, &bob);
    let first = work.commit("a", "1");
    assert!(work.refused(&["push", &writer, "main"]).contains("only an administrator"));
    work.git(&["push", &admin, "main", "main:release/1"]);
    let second = work.commit("a", "2");
    for refspec in ["main", "+main:release/1", ":release/1"] {
        assert!(work.refused(&["push", &admin, refspec]).contains("protected branch"), "{refspec}");
    }
    let pushed = work.run(&["push", "-o", "patch=Count on", &writer, "main:releases"]);
    assert!(
        pushed.code == 0 && pushed.stderr.contains("Opened patch 1: Count on"),
        "{}",
        pushed.stderr
    );
    assert_eq!(work.remote(&admin, "main"), first);
    cli.json(&["--token", &bob, "repo", "patch", "merge", "1", "--fast-forward", "--repo", APP])
        .json();
    assert_eq!(work.remote(&admin, "main"), second);

    // A patch whose branch is protected must not be a way to move that branch, or to delete it.
    let patch = [
        "repo",
        "patch",
        "create",
        "Back",
        "--branch",
        "main",
        "--base",
        "release/1",
        "--repo",
        APP,
    ];
    cli.json(&[&["--token", &bob][..], &patch].concat()).json();
    cli.json(&["--token", &bob, "repo", "patch", "merge", "2", "--delete-branch", "--repo", APP])
        .json();
    assert_eq!(work.remote(&admin, "main"), second);
}

#[test]
fn no_ref_stands_in_for_a_protected_one_and_protected_tags_stay() {
    let folder = TempDir::new().unwrap();
    let (node, admin, work) = forge(&folder);
    let cli = Cli::of(&node);
    let writer = url(&node, APP, &token(&node, "eve", &["repo-write:"]));
    work.commit("a", "1");
    work.git(&["push", &admin, "main", "main:refs/tags/v1", "main:refs/tags/origin/main"]);
    let protect = ["repo", "set", APP, "--protect", "main", "--protect-tags", "v*"];
    assert!(cli.run(&protect).stderr.contains("refs/tags/origin/main. Delete them first"));
    work.git(&["push", &admin, ":refs/tags/origin/main"]);
    cli.json(&protect).json();
    work.commit("a", "2");
    for name in ["v9", "own"] {
        work.git(&["tag", "--annotate", "-m", "A tag", name]);
    }
    for (url, refspec, why) in [
        (&writer, "main:refs/tags/main", "could take this name"),
        (&admin, "main:refs/tags/origin/main", "could take this name"),
        (&writer, "main:refs/heads/v1", "could take this name"),
        (&writer, "main:refs/heads/V1", "could take this name"),
        (&writer, "main:refs/heads/github/main", "could take this name"),
        (&writer, "v9:refs/tags/other", "inside this annotated tag"),
        (&writer, "main:refs/tags/v2", "only an administrator"),
        (&admin, "+main:refs/tags/v1", "cannot be moved"),
        (&admin, ":refs/tags/v1", "cannot be moved"),
    ] {
        assert!(work.refused(&["push", url, refspec]).contains(why), "{refspec}");
    }
    work.git(&["push", &admin, "v9", "main:refs/heads/fix/main"]);
    work.git(&["push", &writer, "own", "own:refs/tags/renamed", "v9:refs/tags/stable"]);
    work.git(&["push", &writer, "main:refs/tags/mine", "main:refs/heads/V3"]);
    assert!(work.refused(&["push", &admin, "main:refs/tags/v3"]).contains("delete that branch"));
    cli.json(&["repo", "set", APP, "--unprotect-tags", "v*"]).json();
    work.git(&["push", &writer, ":refs/tags/v1"]);
}

#[test]
fn no_ref_gets_folders_that_are_too_deep_to_clone() {
    let folder = TempDir::new().unwrap();
    let (node, admin, work) = forge(&folder);
    work.commit("a", "1");
    let nest = |name: &str, parent: &str, levels: usize, entry: &str| {
        let path = "d/".repeat(levels);
        let start =
            format!("commit refs/heads/{name}\ncommitter A <a@b> 1 +0000\ndata 0\nfrom {parent}\n");
        work.git_with(
            &["fast-import", "--quiet"],
            format!("{start}M {entry} {path}x\n").as_bytes(),
        );
    };
    nest("deep", "main", 500, &format!("100644 {}", work.git(&["rev-parse", "main:a"])));
    work.git(&["push", "origin", "main"]);
    work.git(&["push", "-o", "patch=Deep", "origin", "deep"]);
    // The node has these folders already, and a later commit hides them again.
    nest("deeper", "deep", 0, &format!("040000 {}", work.git(&["rev-parse", "deep^{tree}"])));
    let flat = work.git(&["commit-tree", "main^{tree}", "-p", "deeper", "-m", "Flat"]);
    for refspec in ["deeper", "deeper^{tree}:refs/tags/tree", &format!("{flat}:refs/heads/flat")] {
        assert!(
            work.refused(&["push", "origin", refspec]).contains("more than 500 folders"),
            "{refspec}"
        );
    }
    Work::clone(&folder, "mirror", &["--mirror", &admin]);
    let writer = url(&node, APP, &token(&node, "eve", &["repo-write:"]));
    work.refused(&["push", &writer, ":refs/patches/1/head"]);
    work.git(&["push", &admin, ":deep", ":refs/patches/1/head"]);
    assert_eq!(work.remote(&admin, "refs/patches/1/head"), "");
}

#[test]
fn a_cache_with_damaged_bytes_is_built_again() {
    use std::os::unix::fs::{FileExt, PermissionsExt};
    let folder = TempDir::new().unwrap();
    let (node, url, work) = forge(&folder);
    work.commit("data", crate::forge_cluster::noise(0, 100_000));
    work.git(&["push", "origin", "main"]);
    let files = |folder: &Path| {
        std::fs::read_dir(folder).into_iter().flatten().map(|file| file.unwrap().path())
    };
    let mut all =
        files(&node.folder().join("forge")).flat_map(|cache| files(&cache.join("objects/pack")));
    let pack = all.find(|file| file.extension().is_some_and(|end| end == "pack")).unwrap();
    std::fs::set_permissions(&pack, std::fs::Permissions::from_mode(0o600)).unwrap();
    std::fs::File::options().write(true).open(pack).unwrap().write_all_at(&[0; 8], 50_000).unwrap();
    let copy = Work::init(&folder, "copy", &url);
    until("a new cache", || (copy.run(&["pull", "origin", "main"]).code == 0).then_some(()));
    assert_eq!(objects(&copy), objects(&work));
}

#[test]
fn a_token_opens_its_repositories_and_no_others() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    for repo in [APP, "team/app2"] {
        cli.json(&["--token", &root, "repo", "create", repo]).json();
    }
    let work = Work::init(&folder, "work", "nowhere");
    work.commit("a", "1");
    let can = |repo: &str, token: &str| {
        let url = url(&node, repo, token);
        [&["ls-remote", &url][..], &["push", &url, "main"]].map(|args| work.run(args).code == 0)
    };
    let of = |capability: &str| token(&node, "bob", &[capability]);
    let writer = of("repo-write:team/app");
    assert_eq!(can(APP, &writer), [true, true]);
    assert_eq!(can("team/app2", &writer), [false, false]);
    assert_eq!(can("team/app2", &of("repo-read:team/")), [true, false]);
    for outsider in ["", "password", &of("full:"), &of("repo-admin:team"), &of("shell")] {
        assert_eq!(can(APP, outsider), [false, false], "{outsider}");
    }
    let other = start(&folder, "other", &[]);
    assert_eq!(can(APP, &token(&other, "eve", &["admin"])), [false, false]);
    let refused = work.refused(&["ls-remote", &url(&node, "team/secret", &writer)]);
    assert!(refused.contains("lacks the capability repo-read:team/secret"), "{refused}");
    cli.json(&["--token", &root, "token", "revoke", &writer]).json();
    assert_eq!(can(APP, &writer), [false, false]);
}

#[test]
fn a_push_needs_a_token_on_a_node_that_needs_none() {
    let folder = TempDir::new().unwrap();
    let (node, _, work) = forge(&folder);
    work.commit("a", "1");
    work.refused(&["push", &url(&node, APP, ""), "main"]);
    work.git(&["ls-remote", &url(&node, APP, "")]);
    work.refused(&[
        "-c",
        "http.extraHeader=X-Forwarded-For: 192.0.2.1",
        "ls-remote",
        &url(&node, APP, ""),
    ]);
    let cli = Cli::of(&node);
    let reader = token(&node, "bob", &["repo-read:"]);
    assert!(
        work.refused(&["push", &url(&node, APP, &reader), "main"]).contains("repo-write:team/app")
    );
    assert_eq!(
        cli.json(&["repo", "issue", "create", "Hello", "--repo", APP]).refusal().1,
        "UNAUTHORIZED"
    );
    for args in [&["repo", "token", "eve"][..], &["repo", "rm", APP, "--yes"]] {
        assert_eq!(cli.json(&[&["--token", &reader], args].concat()).refusal().1, "FORBIDDEN");
    }
}

/// The answer to a push of one ref with a pack that the test has made.
fn raw_push(url: &str, (new, name): (&str, &str), pack: &[u8]) -> String {
    let line = format!("{} {new} {name}\0report-status side-band-64k\n", "0".repeat(40));
    let body = [format!("{:04x}{line}0000", line.len() + 4).as_bytes(), pack].concat();
    let mut curl = std::process::Command::new("curl");
    curl.args(["-sS", "--noproxy", "*", "--data-binary", "@-", &format!("{url}/git-receive-pack")]);
    curl.args(["-H", "Content-Type: application/x-git-receive-pack-request"]);
    Ran::finish(curl, &body).text().to_owned()
}

#[test]
fn no_ref_gets_a_history_that_the_cluster_lacks() {
    let folder = TempDir::new().unwrap();
    let (node, url, work) = forge(&folder);
    let first = work.commit("a", "1");
    let second = work.commit("b", "2");
    let pack = |input: String| {
        Ran::finish(work.command(&["pack-objects", "--revs", "--stdout"]), input.as_bytes()).stdout
    };
    let whole = pack(format!("{first}\n"));
    let last = pack(format!("{second}\n^{first}\n"));
    let push = |new: &str, name: &str, pack: &[u8]| raw_push(&url, (new, name), pack);

    // The objects of a push that is refused must not complete a later push.
    assert!(push(&first, "refs/other/x", &whole).contains("ng refs/other/x"));
    assert!(push(&first, "refs/heads/x", &[]).contains("the pack lacks the object"));
    assert!(push(&second, "refs/heads/x", &last).contains("did not receive expected object"));
    let damaged = [&whole[..whole.len() - 30], &[0; 30]].concat();
    for pack in [&damaged[..], &whole[..whole.len() - 1], &[b'x'; 100]] {
        assert!(push(&first, "refs/heads/x", pack).contains("ng refs/heads/x"));
    }
    let blob = work.git(&["rev-parse", "main:a"]);
    let tree = work.git_with(&["mktree"], format!("100644 blob {blob}\t.git\n").as_bytes());
    let hostile =
        work.git(&["commit-tree", &tree, "-m", "Overwrite the folder .git of each clone"]);
    assert!(push(&hostile, "refs/heads/x", &pack(format!("{hostile}\n"))).contains("hasDotgit"));
    for name in ["refs/heads/../x", "refs/heads/a b", "refs/heads/-x", "HEAD", "refs/heads/x.lock"]
    {
        assert!(push(&first, name, &whole).contains(&format!("ng {name}")), "{name}");
    }
    assert_eq!((work.git(&["ls-remote", &url]), rows(&node, "forge:pack/")), (String::new(), 0));

    assert_eq!(blobs(&node), [""; 0], "a refused pack is not stored");
    assert!(push(&first, "refs/heads/x", &whole).contains("ok refs/heads/x"));
    assert!(push(&second, "refs/heads/y", &last).contains("ok refs/heads/y"));

    // Old tools wrote commits with two authors.
    let tree = work.git(&["rev-parse", "main^{tree}"]);
    let who = "A <a@b> 1 +0000";
    let old = format!("tree {tree}\nauthor {who}\nauthor {who}\ncommitter {who}\n\nOld\n");
    let write = ["hash-object", "-w", "-t", "commit", "--literally", "--stdin"];
    let old = work.git_with(&write, old.as_bytes());
    assert!(push(&old, "refs/heads/z", &pack(format!("{old}\n"))).contains("ok refs/heads/z"));
}

#[test]
fn a_removed_repository_leaves_only_its_name_and_gives_nothing_to_its_successor() {
    let folder = TempDir::new().unwrap();
    let (node, url, work) = forge(&folder);
    let cli = Cli::of(&node);
    let old = work.commit("a", "1");
    work.git(&["push", "origin", "main"]);
    cli.json(&["repo", "rm", APP, "--yes"]).json();
    assert!(work.refused(&["fetch"]).contains("no repository is called team/app"));
    until("the deletion of the rows", || (rows(&node, "forge:") == 1).then_some(()));
    cli.json(&["repo", "create", APP]).json();
    assert_eq!(work.git(&["ls-remote", &url]), "");
    Work::init(&folder, "later", &url).refused(&["fetch", "origin", &old]);
}

#[test]
fn many_small_packs_become_one_and_lose_no_object() {
    let folder = TempDir::new().unwrap();
    let (node, url, work) = forge(&folder);
    let text: String = (0..300).map(|line| format!("line {line}\n")).collect();
    let commit = |n: usize| {
        let head = "commit refs/heads/main\ncommitter A <a@example.com> 1000000000 +0000\ndata 0\n";
        format!("{head}M 100644 inline file\ndata <<END\n{text}{n}\nEND\n")
    };
    work.git_with(&["fast-import", "--quiet"], (0..130).map(commit).collect::<String>().as_bytes());
    for back in (0..130).rev() {
        work.git(&["push", "--quiet", "origin", &format!("main~{back}:refs/heads/main")]);
    }
    until("the combination", || (rows(&node, "forge:pack/") < 10).then_some(()));
    let release = aspen_blobs::ReleaseBlobs { age_ms: 0 };
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(async { client(node.folder()).send(release).await.unwrap() });
    let kept = blobs(&node);
    assert!((1..10).contains(&kept.len()), "the old packs are released: {kept:?}");
    assert_eq!(objects(&Work::clone(&folder, "warm", &[&url])), objects(&work));

    // A cache that has lost its packs is noticed, and built again.
    let caches =
        std::fs::read_dir(node.folder().join("forge")).unwrap().map(|entry| entry.unwrap().path());
    for file in
        caches.filter_map(|cache| std::fs::read_dir(cache.join("objects/pack")).ok()).flatten()
    {
        let _ = std::fs::remove_file(file.unwrap().path());
    }
    let healed = Work::init(&folder, "healed", &url);
    until("a new cache", || (healed.run(&["pull", "origin", "main"]).code == 0).then_some(()));
    let folder_of_node = node.folder().to_owned();
    node.kill();
    std::fs::remove_dir_all(folder_of_node.join("forge")).unwrap();
    let node = start(&folder, "1", &[]);
    assert_eq!(
        objects(&Work::clone(&folder, "cold", &[&crate::git::url(&node, APP, "")])),
        objects(&work)
    );
}

#[test]
fn git_fetches_and_pushes_through_the_mesh() {
    let folder = TempDir::new().unwrap();
    let (node, cli, root) = guarded(&folder);
    cli.json(&["--token", &root, "repo", "create", APP]).json();
    let url = format!("aspen://{}/{APP}", ticket(node.folder()).to_text().expose());
    let work = Work::init(&folder, "work", &url);
    let home = folder.path();
    let login = |capability: &str| {
        let mut login = isolated(program());
        login
            .env("HOME", home)
            .env_remove("XDG_CONFIG_HOME")
            .env("ASPEN_TICKET", ticket_path(node.folder()));
        login.args(["--token", &token(&node, "bob", &[capability]), "repo", "login"]);
        assert_eq!(Ran::finish(login, b"").code, 0);
    };
    let git = |args: &[&str]| {
        let mut git = work.command(args);
        git.env("HOME", home);
        let ran = Ran::finish(git, b"");
        if ran.code == 0 { Ok(ran.stderr) } else { Err(ran.stderr) }
    };
    work.commit("large", crate::forge_cluster::noise(0, 3_000_000));
    let head = work.commit("a", "1");
    login("repo-read:team/");
    assert!(git(&["push", "origin", "main"]).unwrap_err().contains("repo-write:team/app"));
    login("repo-write:team/");
    git(&["push", "origin", "main", "main:gone"]).unwrap();
    assert!(git(&["push", "origin", "main"]).unwrap().contains("up-to-date"));
    git(&["push", "origin", ":gone"]).unwrap();
    assert!(
        git(&["push", "-o", "patch=Same", "origin", "main:x"]).unwrap().contains("Opened patch 1")
    );
    git(&["clone", &url, "../whole"]).unwrap();
    assert_eq!(objects(&Work(home.join("whole"))), objects(&work));
    git(&["clone", "--depth=1", "--filter=blob:none", &url, "../small"]).unwrap();
    assert_eq!(Work(home.join("small")).git(&["rev-list", "HEAD"]), head);
    login("repo-admin:other/");
    assert!(git(&["fetch"]).unwrap_err().contains("repo-read:team/app"));
}

#[test]
fn a_repository_whose_packs_are_lost_is_cleared_and_filled_again() {
    let folder = TempDir::new().unwrap();
    let (node, _, work) = forge(&folder);
    let leaked = work.commit("password", "hunter2");
    work.git(&["push", "origin", "main:leak"]);
    work.git(&["checkout", "--quiet", "--orphan", "clean"]);
    work.commit("password", "none");
    work.git(&["push", "origin", "clean:main"]);
    let head = work.commit("a", "1");
    work.git(&["push", "-o", "patch=Keep me", "-o", "base=main", "origin", "clean:feature"]);
    node.kill();
    for lost in ["blobs", "forge"] {
        std::fs::remove_dir_all(folder.path().join("1").join(lost)).unwrap();
    }

    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let alice = token(&node, "alice", &["repo-admin:"]);
    let url = url(&node, APP, &alice);
    assert!(work.refused(&["ls-remote", &url]).contains("aspen repo clear"));
    cli.json(&["repo", "clear", APP, "--yes"]).json();
    work.git(&["push", &url, "clean~:refs/heads/main", "clean~:refs/patches/1/head"]);
    work.refused(&["push", "--force", &url, "clean:refs/patches/1/head"]);
    work.git(&["push", &url, "clean:feature"]);
    assert_eq!(work.remote(&url, "refs/patches/1/head"), head);
    Work::init(&folder, "later", &url).refused(&["fetch", "origin", &leaked]);
    cli.json(&["--token", &alice, "repo", "patch", "merge", "1", "--repo", APP]).json();
    until("the deletion of the old rows", || (rows(&node, "forge:pack/") == 3).then_some(()));
}

#[test]
fn trees_that_name_a_billion_files_do_not_fill_the_memory() {
    let folder = TempDir::new().unwrap();
    let (node, url, work) = forge(&folder);
    work.commit("a", "1");
    let mut id = work.git(&["rev-parse", "main:a"]);
    let mut entry = "100644 blob";
    for _ in 0..9 {
        let entries: String =
            (0..10).map(|n| format!("{entry} {id}\t{}{n}\n", "x".repeat(200))).collect();
        (id, entry) = (work.git_with(&["mktree"], entries.as_bytes()), "040000 tree");
    }
    let bomb = work.git(&["commit-tree", &id, "-p", "main", "-m", "A billion files"]);
    work.git(&["push", "origin", "main"]);
    work.git(&["push", "-o", "patch=Small", "origin", &format!("{bomb}:refs/heads/bomb")]);
    let shown = Cli::of(&node).json(&["repo", "patch", "show", "1", "--diff", "--repo", APP]);
    assert!(shown.stderr.contains("more memory than the node gives it"), "{}", shown.stderr);
    assert_eq!(work.remote(&url, "bomb"), bomb);
}

#[test]
fn each_stored_pack_can_be_read_without_any_other() {
    let folder = TempDir::new().unwrap();
    let (node, _, work) = forge(&folder);
    let text: String = (0..3_000).map(|line| format!("line {line}\n")).collect();
    for version in 0..3 {
        work.commit("file", format!("{text}{version}"));
        work.git(&["push", "--thin", "origin", "main"]);
    }
    let cli = Cli::of(&node);
    let packs = blobs(&node);
    assert_eq!(packs.len(), 3);
    for hash in &packs {
        let pack = cli.run(&["blob", "get", hash]).stdout;
        Work::init(&folder, hash, "nowhere").git_with(&["index-pack", "--stdin"], &pack);
    }
}
