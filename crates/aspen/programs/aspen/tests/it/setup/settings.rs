//! The settings of a cluster reach its members. `packaging/test-service` has them in a restore.

use std::net::{TcpListener, TcpStream};

use serde_json::{Value, json};

use super::Machine;
use crate::process::until;
use crate::ran::Ran;

fn listens(machine: &Machine, port: u16) -> bool {
    TcpStream::connect((machine.host.as_str(), port)).is_ok()
}

/// Waits until a member differs from the cluster in these settings: name, value, and whether it needs a
/// restart.
fn wait_for_differences(admin: &Machine, member: &Machine, wanted: &Value) {
    until("the differences", || {
        let status = admin.json("cluster status");
        let all = status["setting_differences"]
            .as_array()?
            .iter()
            .filter(|it| it["member"] == member.host);
        let found: Value =
            all.map(|it| json!([it["name"], it["value"], it["needs_restart"]])).collect();
        (found == *wanted).then_some(())
    });
}

#[test]
fn members_get_the_settings_and_no_change_keeps_one_down() {
    let [mut first, mut second] = [(); 2].map(|()| Machine::new());
    first.refuses(&["init", "--name", "https://a"], "not a name");
    let [invitation, ..] = first.init(&["--s3-port", "19000", "--vault-port", "18200"]);
    second.spawn(&["join", &invitation, "--vault-port", "18201"]);
    second.printed();
    assert!(listens(&second, 19_000) && listens(&second, 18_201) && !listens(&second, 18_200));
    let own = json!(["vault-port", "18201", false]);
    wait_for_differences(&first, &second, &json!([own]));

    for (change, why) in [
        ("zone=a", "no setting of a cluster"),
        ("etcd-port=x", "invalid value"),
        ("etcd-port=19000", "another setting"),
        ("heartbeat-interval-ms=5000", "half"),
        ("name=a:0", "not a name"),
    ] {
        let ran = first.cli(&format!("cluster settings set {change}"));
        assert!(ran.code == 2 && ran.stderr.contains(why), "{change}: {}", ran.stderr);
    }
    assert_ne!(first.cli("kv set _sys:settings/cluster x").code, 0);

    let taken = TcpListener::bind((second.host.as_str(), 12_379)).unwrap();
    first.json("cluster settings set etcd-port=12379");
    let outdated = json!([own, ["etcd-port", null, true]]);
    wait_for_differences(&first, &second, &outdated);
    second.kill();
    let failed = Ran::finish(second.node(&[]), b"");
    assert!(failed.code == 1 && failed.stderr.contains("previous settings"), "{}", failed.stderr);
    second.spawn(&[]);
    wait_for_differences(&first, &second, &outdated);

    drop(taken);
    first.json("cluster settings rm s3-port");
    wait_for_differences(&first, &second, &json!([own, outdated[1], ["s3-port", "19000", true]]));
    second.kill();
    second.spawn(&[]);
    until("the new port", || listens(&second, 12_379).then_some(()));
    wait_for_differences(&first, &second, &json!([own]));
    assert!(!listens(&second, 19_000));
}

#[test]
fn init_adopts_no_cluster_without_tokens() {
    let mut machine = Machine::new();
    machine.spawn(&["--http-port=0"]);
    until("the node", || machine.data().join("cluster-ticket.txt").exists().then_some(()));
    machine.kill();
    machine.refuses(&["init"], "belongs to another cluster");
}
