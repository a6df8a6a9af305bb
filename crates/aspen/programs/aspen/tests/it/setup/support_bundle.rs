//! `aspen support-bundle` has all members, no secret, and works without a majority.

use std::path::Path;

use super::Machine;
use crate::process::until;
use crate::ran::Ran;

/// The files of the bundle that match a pattern, one after the other.
fn unpacked(machine: &Machine, pattern: &str) -> String {
    let mut tar = machine.command(Path::new("tar"));
    tar.args(["-xzOf", "aspen-support.tar.gz", "--wildcards", pattern]);
    let ran = Ran::finish(tar, b"");
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{pattern}");
    ran.text().to_string()
}

#[test]
fn a_bundle_has_all_members_and_no_secret() {
    let [mut first, mut second, mut third] = [(); 3].map(|()| Machine::new());
    let [one, other, login] = first.init(&[]);
    for (machine, invitation) in [(&mut second, &one), (&mut third, &other)] {
        machine.spawn(&["join", invitation]);
        machine.printed();
    }
    first.wait_for_voters(&[&first, &second, &third]);
    first.json("kv set password hunter2");
    first.eventually("secret put app password=hunter2");
    let token = first.text("token create reader --role viewer", "token");

    assert_eq!(first.json("support-bundle")["missing"], serde_json::json!([]));
    for machine in [&first, &second, &third] {
        let file = |name| unpacked(&first, &format!("*/{}/{name}", machine.host));
        assert!(file("metrics.txt").contains("aspen_raft"));
        assert!(file("version.txt").contains(env!("CARGO_PKG_VERSION")));
    }
    let key = first.give_key(&[]);
    let all = unpacked(&first, "*");
    for secret in ["hunter2", &token, &login, &one, &key] {
        assert!(!all.contains(secret), "{secret}");
    }

    let refused = first.cli(&format!("--token {token} support-bundle")).stderr;
    assert_eq!(refused.matches("log.txt: ").count(), 3, "{refused}");

    second.kill();
    third.kill();
    let log = || std::fs::read_to_string(first.path("log")).unwrap();
    let warning = until("a warning", || {
        log().lines().find(|it| it.contains(&second.host)).map(str::to_owned)
    });
    first.json("support-bundle");
    assert!(unpacked(&first, "*/about.txt").contains(&format!("{}/log.txt", second.host)));
    assert!(unpacked(&first, &format!("*/{}/log.txt", first.host)).contains(&warning));
}
