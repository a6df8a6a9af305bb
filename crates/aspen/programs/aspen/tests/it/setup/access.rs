//! One token at all listeners, and the end of a name at all of them.

mod app_users;
mod teams;

use std::fs;
use std::path::Path;
use std::process::Stdio;

use super::Machine;
use crate::process::until;
use crate::ran::Ran;

/// The ports of a node, with their TLS.
struct Listeners<'m>(&'m Machine);

impl Listeners<'_> {
    fn status(&self, port: u16, path: &str, more: &[&str]) -> u16 {
        let mut curl = self.0.command(Path::new("curl"));
        curl.args(["-qsS", "--cacert", "ca.pem", "-o", "body", "-w", "%{http_code}"]);
        curl.args(more).arg(format!("https://{}:{port}{path}", self.0.host));
        let ran = Ran::finish(curl, b"");
        assert_eq!(ran.code, 0, "{}", ran.stderr);
        ran.text().parse().unwrap()
    }

    /// The listeners that a token opens.
    fn opened_by(&self, token: &str) -> String {
        let [plain, vault] =
            ["Authorization: ", "X-Vault-Token: "].map(|it| format!("{it}{token}"));
        let user = format!("git:{token}");
        let refs = "/git/team/app.git/info/refs?service=git";
        let key = r#"{"key": "YQ=="}"#;
        let pair = r#"{"key": "YQ==", "value": "YQ=="}"#;
        let tries: [(_, _, _, &[&str]); 6] = [
            ("browse", 7080, "/repos/team/app".to_owned(), &["-u", &user]),
            ("clone", 7080, format!("{refs}-upload-pack"), &["-u", &user]),
            ("push", 7080, format!("{refs}-receive-pack"), &["-u", &user]),
            ("etcd-get", 2379, "/v3/kv/range".to_owned(), &["-H", &plain, "-d", key]),
            ("etcd-put", 2379, "/v3/kv/put".to_owned(), &["-H", &plain, "-d", pair]),
            ("vault", 7080, "/v1/secret/data/app".to_owned(), &["-H", &vault]),
        ];
        let open =
            tries.iter().filter(|(_, port, path, more)| self.status(*port, path, more) == 200);
        open.map(|(name, ..)| *name).collect::<Vec<_>>().join(" ")
    }
}

/// A cluster of one node with a repository and a secret.
fn cluster() -> (Machine, String) {
    let mut node = Machine::new();
    let [.., login] = node.init(&["--etcd-port", "2379", "--s3-port", "9000"]);
    let authority =
        until("the authority", || Some(node.cli("cluster authority")).filter(|ran| ran.code == 0));
    fs::write(node.path("ca.pem"), authority.stdout).unwrap();
    node.json("repo create team/app");
    node.json("secret put app password=x");
    (node, login)
}

#[test]
fn each_role_opens_its_listeners_until_its_name_is_removed() {
    let (node, admin) = cluster();
    let listeners = Listeners(&node);
    let all = "browse clone push etcd-get etcd-put vault";
    assert_eq!([listeners.opened_by(&admin), listeners.opened_by("")], [all, ""]);
    for (rights, open) in [
        ("--role admin", all),
        ("--role developer", all),
        ("--role viewer", "browse clone etcd-get"),
        ("--capability full:other/ --capability repo-admin:other/", ""),
    ] {
        let token = node.text(&format!("user create alice {rights} --login"), "token");
        assert_eq!(listeners.opened_by(&token), open, "{rights}");
        node.json("user rm alice --yes");
        assert_eq!(listeners.opened_by(&token), "", "{rights}");
    }
}

#[test]
fn a_name_owns_its_keys_and_waits_and_leaves_the_names_that_it_has_added() {
    let (node, _) = cluster();
    let laptop = Machine::new();
    laptop.json(&format!("login {}", node.text("user create alice --role admin --login", "login")));
    assert_eq!(laptop.text("user whoami", "role"), "admin");
    assert_eq!(node.text("user show alice", "role"), "admin");
    let mut git = laptop.command(Path::new("git"));
    git.args(["ls-remote", &format!("https://{}:7080/git/team/app.git", node.host)]);
    assert_eq!(Ran::finish(git, b"").stderr, "");
    // A login is a guest of the mesh, and reaches logs, files and the commands of operators all the same.
    for line in [
        "log create events",
        "log append events one",
        "blob put .gitconfig",
        "daemon ls",
        "top --overview",
    ] {
        assert_eq!(laptop.cli(&format!("--json {line}")).code, 0, "{line}");
    }
    for line in ["admin freeze --reason test --yes", "admin thaw", "backup create backups"] {
        let ran = laptop.cli(line);
        assert_eq!(ran.code, 0, "{line}: {}", ran.stderr);
    }
    let billing = laptop.text("token create billing --capability read:billing/", "token");
    let key = |name: &str| {
        laptop.cli(&format!("s3 key create --capability full: --name {name}")).text().to_owned()
    };
    let opens_s3 = |key: &str| {
        let values: Vec<_> = key.lines().filter_map(|line| Some(line.split_once('=')?.1)).collect();
        let more = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &values[..2].join(":")];
        let more = [&more[..], &["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]].concat();
        Listeners(&node).status(9000, "/", &more) == 200
    };
    let own = key("own");
    let of_billing = key("billing");
    let invitation = laptop.text("cluster invite", "invitation");
    let mut waits = ["kv watch --since 1", "log tail events --from 0"].map(|line| {
        let mut command = laptop.command(crate::cli::program());
        let out = laptop.path(&line[..2]);
        let child = command
            .args(line.split(' '))
            .stdout(fs::File::create(&out).unwrap())
            .stderr(Stdio::null());
        let child = child.spawn().unwrap();
        node.json("kv set a one");
        until(line, || fs::read_to_string(&out).unwrap().contains("one").then_some(()));
        child
    });
    laptop.json("hook create mine --on kv:none --job none --force");
    assert!(opens_s3(&own) && opens_s3(&of_billing));
    assert_eq!(laptop.cli("--json user rm alice --yes").refusal().1, "CONFLICT");

    let removed = node.json("user rm alice --revoke-all --yes");
    assert_eq!(removed["issued_for_others"][0]["name"], "billing");
    assert_eq!(
        removed["ended"].as_array().unwrap().iter().find(|it| it["kind"] == "token").unwrap()["count"],
        1
    );
    assert_eq!(removed["set_up"], serde_json::json!(["the hook mine"]));
    for wait in &mut waits {
        assert!(!until("the end of a wait", || wait.try_wait().unwrap()).success());
    }
    assert!(!opens_s3(&own) && opens_s3(&of_billing));
    laptop.refuses(&["join", &invitation], "was revoked");
    // A new person with the name does not bring the old login back.
    node.json("user create alice --role admin --login");
    assert!(laptop.cli("user whoami").stderr.contains("revoked"));
    assert_eq!(node.text(&format!("--token {billing} user whoami"), "name"), "billing");
    node.json("token revoke billing --yes");
    assert!(!opens_s3(&of_billing));
    let audit = node.cli("admin audit --who alice");
    for line in ["log in on", "add the program billing with read:billing/", "invite a node"] {
        assert!(audit.text().contains(line), "{line}: {}", audit.text());
    }
    assert!(!audit.text().contains("remove the name"), "a refused request has a line");
}

#[test]
fn logins_with_a_jwt_end_with_the_writer_of_their_issuer_or_their_role() {
    let config = r#"{"jwt_validation_pubkeys":
        "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAfOsUWoRqTVBAcEu9ttFWnGzkXZZvTNJKgL2UNx41riU=\n-----END PUBLIC KEY-----"}"#;
    let jwt = "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJwcm9iZSIsImV4cCI6OTk5OTk5OTk5OX0.\
               0SMOgKLmm9oocKeY7PLTYlUi_qrE2BUzg_wbmtpsbzjPr2B8qu4Ee9h8GWiMWzY4fBwl1_zNrmj9kb7xkuFrDw";
    let role = r#"{"bound_subject": "probe", "user_claim": "sub", "policies": "aspen-developer"}"#;
    let (node, admin) = cluster();
    let login = format!(r#"{{"role": "ci", "jwt": "{jwt}"}}"#);
    let listeners = Listeners(&node);
    let log_in = || listeners.status(7080, "/v1/auth/jwt/login", &["-d", &login]);
    let header = format!("X-Vault-Token: {admin}");
    assert_eq!(
        listeners.status(7080, "/v1/sys/auth/jwt", &["-H", &header, "-d", r#"{"type": "jwt"}"#]),
        204
    );
    for of_alice in ["config", "role/ci"] {
        let alice = node.text("user create alice --role admin --login", "token");
        for (path, body) in [("config", config), ("role/ci", role)] {
            let token =
                format!("X-Vault-Token: {}", if path == of_alice { &alice } else { &admin });
            assert_eq!(
                listeners.status(
                    7080,
                    &format!("/v1/auth/jwt/{path}"),
                    &["-H", &token, "-d", body]
                ),
                204
            );
        }
        node.json("cluster rotate-keys");
        assert_eq!(log_in(), 200);
        let answer: serde_json::Value =
            serde_json::from_slice(&fs::read(node.path("body")).unwrap()).unwrap();
        let token = answer["auth"]["client_token"].as_str().unwrap();
        assert_eq!(listeners.opened_by(token), "vault");
        assert!(node.json("user rm alice --revoke-all --yes")["ended"].to_string().contains("JWT"));
        assert_eq!((log_in(), &*listeners.opened_by(token)), (400, ""), "{of_alice}");
    }
    until("the audit", || {
        node.cli("admin audit").text().contains(r#"login" as "probe""#).then_some(())
    });
}
