//! Several people on one cluster: roles that change, protected keys, and an administrator who leaves.

use std::fs;
use std::process::{Child, Stdio};

use serde_json::Value;

use super::{Listeners, Machine, cluster};
use crate::process::until;

/// The exit code for "permission denied".
const DENIED: i32 = 5;

/// The laptop of a new person, and their token.
fn person(node: &Machine, name: &str, role: &str) -> (Machine, String) {
    let laptop = Machine::new();
    let new = node.json(&format!("user create {name} --role {role} --login"));
    laptop.json(&format!("login {} --no-git", new["login"].as_str().unwrap()));
    (laptop, new["token"].as_str().unwrap().to_owned())
}

#[track_caller]
fn allowed(laptop: &Machine, line: &str) -> String {
    let ran = laptop.cli(line);
    assert_eq!(ran.code, 0, "{line}: {}", ran.stderr);
    ran.text().to_owned()
}

#[track_caller]
fn denied(laptop: &Machine, line: &str, why: &str) {
    let ran = laptop.cli(line);
    assert!(ran.code == DENIED && ran.stderr.contains(why), "{line}: {} {}", ran.code, ran.stderr);
}

/// Starts a command that waits, and returns once it has printed "one".
fn waiting(laptop: &Machine, line: &str) -> Child {
    let out = laptop.path(&line[..2]);
    let mut command = laptop.command(crate::cli::program());
    command.args(line.split(' ')).stdout(fs::File::create(&out).unwrap()).stderr(Stdio::null());
    let child = command.spawn().unwrap();
    until(line, || fs::read_to_string(&out).unwrap().contains("one").then_some(()));
    child
}

fn assert_ends(mut wait: Child) {
    assert!(!until("the end of a wait", || wait.try_wait().unwrap()).success());
}

#[test]
fn the_first_week_of_a_developer_and_a_viewer_agrees_with_can_i() {
    let (node, _) = cluster();
    let people = ["developer", "viewer"].map(|role| (role, person(&node, role, role).0));
    let [(_, developer), (_, viewer)] = &people;
    node.json("secret put ci/team/app/deploy password=x");
    node.json("dns set www.example.com A 192.0.2.1");
    node.json("volume create data");
    allowed(developer, "log create orders");
    allowed(developer, "daemon run native:counter --name totals --input orders");
    // Each command with the number of people who may run it.
    for (line, count) in [
        ("kv set shop/a one", 1),
        ("kv get shop/a", 2),
        ("kv rm shop/a", 1),
        ("kv get _sys:name/admin", 0),
        ("secret put shop/db password=x", 1),
        ("secret get shop/db", 1),
        ("secret get ci/team/app/deploy", 0),
        ("log append orders one", 1),
        ("log show orders", 2),
        ("daemon show totals", 2),
        ("daemon logs totals", 2),
        ("daemon stop totals", 1),
        ("job submit mail", 1),
        ("repo create team/new", 1),
        ("repo show team/new", 2),
        ("doc create plan", 1),
        ("doc get plan", 2),
        ("volume show data", 2),
        ("volume create more", 0),
        ("dns get www.example.com", 2),
        ("dns set www.example.com A 192.0.2.6", 0),
        ("user ls", 0),
    ] {
        for (at, (name, laptop)) in people.iter().enumerate() {
            let own = laptop.cli(&format!("--json can-i {line}"));
            assert_eq!(own.code, i32::from(at >= count), "{name}: {line}: {}", own.stderr);
            assert_eq!(own.text(), node.cli(&format!("--json can-i --as {name} {line}")).text());
            let answer: Value = serde_json::from_str(own.text()).unwrap();
            if at < count {
                allowed(laptop, line);
            } else {
                denied(laptop, line, &format!("capability {}", answer["needs"].as_str().unwrap()));
            }
        }
    }
    for (line, shown) in
        [("secret ls", "shop/"), ("job ls", "mail"), ("daemon ls", "totals"), ("role ls", "viewer")]
    {
        assert!(allowed(viewer, line).contains(shown), "{line}");
    }
    assert_eq!(node.json("repo show team/new")["secrets"], "none");
    denied(developer, "repo create team/other --secrets all", "repo-admin:team/other");
    viewer.json("logout --yes");
    assert_ne!(viewer.cli("user whoami").code, 0);
}

#[test]
fn protected_keys_are_closed_to_roles_at_each_port() {
    let (node, _) = cluster();
    let (laptop, token) = person(&node, "alice", "developer");
    let program = node.text("token create kube --capability full:", "token");
    let lease = node.json(&format!("--token {program} kv lease grant 1h"))["lease_id"].clone();
    let lease = lease.as_str().map_or_else(|| lease.to_string(), str::to_owned);
    node.json(&format!("--token {program} kv set a/secret one --lease {lease}"));
    node.json("kv set b/open two");
    let watch = waiting(&laptop, "kv watch a/ --since 1");
    node.json("kv protect a");

    assert_ends(watch);
    for line in ["kv get a/secret", "kv set a/new x", "kv ls a/", "kv rm a --prefix --yes"] {
        denied(&laptop, line, "a is protected");
    }
    denied(&laptop, &format!("kv lease revoke {lease}"), "lease");
    let listed = allowed(&laptop, "kv ls");
    assert!(listed.contains("b/open") && !listed.contains("a/secret"), "{listed}");
    allowed(&laptop, "lock ls");
    let listeners = Listeners(&node);
    assert_eq!(listeners.opened_by(&token), "browse clone push vault");
    assert_eq!(listeners.opened_by(&program), "etcd-get etcd-put");
    assert_eq!(listeners.status(7080, "/keys", &["-u", &format!("alice:{token}")]), 200);
    let page = fs::read_to_string(node.path("body")).unwrap();
    assert!(page.contains(">b/<") && !page.contains(">a/<"), "{page}");

    node.json("role create auditor --grant read:a/");
    node.json("user set alice --role developer,auditor");
    assert!(allowed(&laptop, "kv ls").contains("a/secret"));
    denied(&laptop, "kv set a/new x", "write:a/new");
    node.json("kv unprotect a");
    allowed(&laptop, "kv set a/new x");
}

#[test]
fn a_login_follows_its_roles() {
    let (node, _) = cluster();
    node.json("role create shop --grant secret-read:shop/ --grant log-read: --grant dns-write:shop.example");
    let (laptop, token) = person(&node, "alice", "shop");
    node.json("secret put shop/db password=x");
    allowed(&laptop, "secret get shop/db");
    assert!(allowed(&laptop, "secret ls shop").contains("db"));
    denied(&laptop, "secret get app", "secret-read:app");
    denied(&laptop, "secret put shop/db password=y", "secret-write:shop/db");
    allowed(&laptop, "dns set www.shop.example A 192.0.2.1");
    denied(&laptop, "dns set workshop.example A 192.0.2.1", "dns-write:workshop.example");

    fs::write(node.path("no.hcl"), r#"path "secret/data/shop/db" { capabilities = ["deny"] }"#)
        .unwrap();
    node.json("secret policy set no no.hcl");
    allowed(&node, "log append orders one");
    let tail = waiting(&laptop, "log tail orders --from 0");
    node.json("role set shop --grant policy:no --revoke log-read:");
    assert_ends(tail);
    denied(&laptop, "secret get shop/db", "permission denied");
    assert!(laptop.cli("can-i secret get shop/db").text().contains("the policy no denies it"));

    assert_eq!(node.cli("--json role rm shop --yes").refusal().1, "CONFLICT");
    assert_eq!(node.cli("--json user set alice --role shpo").refusal().1, "NOT_FOUND");
    node.json("user set alice --role admin");
    laptop.json("role rm shop --yes");
    assert_eq!(laptop.cli("--json user set alice --role viewer").refusal().1, "CONFLICT");
    let invitation = node.text("cluster invite", "invitation");
    laptop.json("user set admin --role viewer");
    laptop.refuses(&["join", &invitation], "was revoked");
    assert_eq!(node.text("user whoami", "role"), "viewer");
    denied(&node, "user set admin --role admin", "capability admin");

    assert_eq!(
        Listeners(&node).status(7080, "/login", &["-d", &format!("token={token}&next=")]),
        303
    );
    let audit = allowed(&laptop, "admin audit --who alice");
    for line in
        ["the console", "set the DNS record www.shop.example A", "grant role:viewer; revoke admin"]
    {
        assert!(audit.contains(line), "{line}: {audit}");
    }
}

#[test]
fn what_an_administrator_has_set_up_is_handed_over_and_ends_with_the_heir() {
    let (node, _) = cluster();
    let (laptop, token) = person(&node, "ann", "admin");
    let listeners = Listeners(&node);
    let more =
        ["-H", &format!("X-Vault-Token: {token}"), "-d", r#"{"policies": ["aspen-developer"]}"#];
    assert_eq!(listeners.status(7080, "/v1/auth/token/create", &more), 200);
    let answer: Value = serde_json::from_slice(&fs::read(node.path("body")).unwrap()).unwrap();
    let program = answer["auth"]["client_token"].as_str().unwrap();
    allowed(
        &laptop,
        &format!("backup schedule create {} --cron @daily", node.path("backups").display()),
    );
    laptop.json("kv set a one");
    let watch = waiting(&laptop, "kv watch a --since 1");

    let refused = node.cli("user rm ann --yes");
    for part in ["token for secrets (1)", "backup schedule (1)", "--hand-over"] {
        assert!(refused.code != 0 && refused.stderr.contains(part), "{}", refused.stderr);
    }
    assert_eq!(node.cli("--json user rm ann --hand-over platform --yes").refusal().1, "NOT_FOUND");
    node.json("token create platform --role viewer");
    let removed = node.json("user rm ann --hand-over platform --yes");
    assert_eq!(removed["handed_over"].as_array().unwrap().len(), 2);
    assert_ends(watch);
    // A new person with the name does not bring the old login back.
    node.json("user create ann --role admin");
    assert_eq!([listeners.opened_by(&token), listeners.opened_by(program)], ["", "vault"]);

    assert_eq!(node.cli("--json user rm platform --yes").refusal().1, "CONFLICT");
    node.json("user rm platform --revoke-all --yes");
    assert_eq!(listeners.opened_by(program), "");
}

#[test]
fn an_invitation_works_once_and_a_logout_can_end_its_login() {
    let (node, _) = cluster();
    let [laptop, thief] = [(); 2].map(|()| Machine::new());
    let login = |line| format!("login {} --no-git", node.text(line, "invitation"));
    let replaced = login("user create ann-marie --role viewer");
    let newest = login("user invite ann-marie");
    denied(&thief, &replaced, "used already");
    assert_eq!(laptop.text(&newest, "name"), "ann-marie");
    denied(&thief, &newest, "used already");
    assert_eq!(laptop.text("user whoami", "role"), "viewer");
    assert_eq!(node.json("token ls ann-marie")["count"], 1);
    laptop.json("logout --revoke --yes");
    assert!(!allowed(&node, "token ls").contains("ann-marie"));

    // Its creator has seen it, so it ends with the creator's role.
    let (former, _) = person(&node, "bob", "admin");
    let kept = former.text("user invite admin", "invitation");
    node.json("user set bob --role viewer");
    denied(&thief, &format!("login {kept}"), "has ended");
}

#[test]
fn a_narrow_role_lists_its_own_things_and_can_oversee_commands() {
    let (node, _) = cluster();
    for line in
        ["kv set shop/a 1", "kv set bank/a 1", "job schedule create nightly --every 10h -- true"]
    {
        allowed(&node, line);
    }
    assert!(node.cli("role create shop --grant read:shop/*").stderr.contains("without *"));
    node.json("role create shop --grant read:shop/ --grant secret-read:shop/ --grant job-read:");
    let (ann, _) = person(&node, "ann", "shop");
    assert_eq!(ann.json("kv ls")["count"], 1);
    assert_eq!(allowed(&ann, "secret ls").trim(), "shop/");
    let job = allowed(&node, "job schedule run nightly").trim().to_owned();
    let reads = [
        "job schedule show nightly".to_owned(),
        format!("job show {job}"),
        format!("job logs {job}"),
    ];
    for line in &reads {
        denied(&ann, line, "job-read:shell");
    }
    node.json("role set shop --grant job-read:shell --grant shell");
    for line in &reads {
        allowed(&ann, line);
    }
    assert!(
        allowed(&ann, "job ls").contains(&job)
            && allowed(&ann, "job schedule ls").contains("nightly")
    );
    denied(&ann, "job schedule run nightly", "belongs to");
    denied(&ann, &format!("job cancel {job}"), "does not belong");
}
