//! Agents: what they hold, what their disks are worth to a thief, and how they leave.

use std::fs;

use aspen_api::cluster::{AddLearner, GetClusterTicket};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Level, MemberId};
use aspen_auth::{Audience, Capability, Claims, Token};
use aspen_client::{Client, ClientOptions, read_node_key};
use aspen_identity::invitations::{
    CreateInvitation, EnterCluster, INVITE, REDEEM_DOMAIN, RedeemInvitation,
};
use aspen_secrets::GetSealKey;
use net_node::PeerAddr;
use serde_json::Value;

use super::Machine;
use crate::process::{ticket, until};

impl Machine {
    fn join_as_agent(&mut self, invitation: &str) {
        self.spawn(&["join", invitation, "--agent"]);
        assert!(self.printed().contains("is an agent"));
    }

    fn roles(&self) -> Vec<(String, String)> {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let status = self.json("cluster status");
        let items = status["items"].as_array().unwrap().iter();
        let mut roles: Vec<_> = items.map(|it| (text(&it["name"]), text(&it["role"]))).collect();
        roles.sort();
        roles
    }

    fn wait_for_agent(&self, agent: &Self) {
        let wanted = (agent.host.clone(), "agent".to_owned());
        until("the agent in the list", || self.roles().contains(&wanted).then_some(()));
    }

    /// The exit code of the node, once it has ended.
    fn end(&mut self) -> Option<i32> {
        until("the end of the node", || self.node.as_mut().unwrap().try_wait().unwrap()).code()
    }
}

/// The number of TCP sockets of a process.
fn tcp_sockets(machine: &Machine) -> usize {
    let process = format!("/proc/{}", machine.node.as_ref().unwrap().id());
    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("{process}/net/{name}")));
    let tables: String = tables.into_iter().flatten().collect();
    let files = fs::read_dir(format!("{process}/fd")).unwrap().flatten();
    let inode = |file: fs::DirEntry| {
        let target = fs::read_link(file.path()).ok()?.display().to_string();
        Some(target.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned())
    };
    let is_tcp =
        |inode: &String| tables.lines().any(|it| it.split_whitespace().nth(9) == Some(inode));
    files.filter_map(inode).filter(is_tcp).count()
}

#[test]
fn agents_hold_data_and_run_daemons_until_they_hand_them_over() {
    let [mut server, mut first, mut second] = [(); 3].map(|()| Machine::new());
    let [invitation, ..] = server.init(&[]);
    first.join_as_agent(&invitation);
    let invitation = server.text("cluster invite --agent", "invitation");
    second.refuses(&["join", &invitation], "Add --agent");
    second.join_as_agent(&invitation);
    server.wait_for_agent(&first);
    server.wait_for_agent(&second);
    assert!(server.cli("cluster status").stderr.contains("1 server, 2 agents"));
    assert!(tcp_sockets(&server) > 0 && tcp_sockets(&first) == 0);
    assert!(
        server.text(&format!("cluster prometheus --node {}", first.host), "text").contains("net_")
    );

    server.eventually("log create in --replicas 3");
    server.eventually("log create out --replicas 3");
    server.eventually("log append in one");
    fs::write(server.path("file"), "contents").unwrap();
    let hash = server.eventually("blob put file --replicas 3")["hash"].as_str().unwrap().to_owned();
    server.eventually("daemon run native:counter --name count --input in --output out");
    let runs_on = |agent: &Machine| {
        let shown = || server.eventually("daemon show count")["machine"].clone();
        until("the daemon on the agent", || (shown() == *agent.host).then_some(()));
    };
    server.eventually(&format!("admin drain --force --node {}", second.host));
    server.eventually(&format!("admin drain --force --node {}", server.host));
    runs_on(&first);
    server.eventually(&format!("admin uncordon --node {}", second.host));
    assert!(server.cli("cluster remove unknown").stderr.contains(&second.host));
    // The upload passes through the cordoned server.
    fs::write(server.path("passing"), "other contents").unwrap();
    let passing = server.eventually("blob put passing --replicas 2")["hash"].clone();
    let passing = passing.as_str().unwrap();
    let shown = server.eventually(&format!("blob show {passing}"));
    assert_eq!(shown["nodes"].as_array().unwrap().len(), 2, "{shown}");
    assert_eq!(server.cli(&format!("blob get {passing}")).text(), "other contents");
    server.eventually(&format!("admin drain --node {}", first.host));
    runs_on(&second);
    for machine in [&server, &first] {
        server.eventually(&format!("admin uncordon --node {}", machine.host));
    }

    // An agent that is off is a fault, and gets a new mesh secret when it returns.
    server.eventually("cluster health");
    assert!(server.cli("top --once").text().contains("agents that are up: 2 of 2"));
    first.kill();
    until("the fault", || server.cli("cluster health").text().contains(&first.host).then_some(()));
    server.json("cluster rotate-secret");
    server.eventually("cluster rotate-secret --finish");
    first.refuses(&["join", &invitation], "belongs to an agent");
    first.spawn(&[]);
    server.eventually("cluster health");

    for log in ["in", "out"] {
        server.eventually(&format!("log set {log} --replicas 1"));
    }
    server.eventually(&format!("cluster remove {}", second.host));
    assert_eq!(second.end(), Some(2));
    assert_eq!(server.roles().len(), 2);
    server.eventually("log append in two");
    let counted = || server.cli("log tail out --from 0 --end").text() == "1\n2\n";
    until("the second count", || counted().then_some(()));
    assert_eq!(server.cli(&format!("blob get {hash}")).text(), "contents");
}

#[test]
fn an_agent_that_is_off_does_not_hold_up_the_removal_of_another() {
    let mut server = Machine::new();
    server.init(&[]);
    let mut agents = [(); 4].map(|()| Machine::new());
    let join = |agent: &mut Machine| {
        agent.join_as_agent(&server.text("cluster invite --agent", "invitation"));
        server.wait_for_agent(agent);
    };
    let [leaving, off, others @ ..] = &mut agents;
    join(leaving);
    join(off);
    fs::write(server.path("file"), "contents").unwrap();
    let hash = server.eventually("blob put file --replicas 3")["hash"].as_str().unwrap().to_owned();
    server.eventually("log create events --replicas 3");
    server.eventually("log append events one");
    others.iter_mut().for_each(join);
    off.kill();
    server.eventually(&format!("cluster remove {}", leaving.host));
    assert_eq!(leaving.end(), Some(2));
    let shown = server.eventually(&format!("blob show {hash}"));
    assert_eq!(shown["nodes"].as_array().unwrap().len(), 3, "{shown}");
    server.eventually("log append events two");
}

#[test]
fn an_old_agent_brings_no_old_logs_into_a_restored_cluster() {
    let [mut old, mut new, mut agent] = [(); 3].map(|()| Machine::new());
    let [invitation, ..] = old.init(&[]);
    old.give_key(&[&new]);
    agent.join_as_agent(&invitation);
    old.wait_for_agent(&agent);
    old.eventually("log create events --replicas 2");
    old.eventually("log append events saved");
    old.eventually(&format!("backup create {}", new.path("backups").display()));
    old.eventually("log append events after-the-backup");
    old.kill();
    agent.kill();

    new.init(&["--restore", "backups", "--recovery-key-file", "key"]);
    new.eventually("cluster release");
    new.eventually("log append events restored");
    let invitation = new.json("cluster invite --agent");
    agent.join_as_agent(invitation["invitation"].as_str().unwrap());
    new.wait_for_agent(&agent);
    let mut grep = std::process::Command::new("grep");
    let found = grep.args(["-rlF", "after-the-backup"]).arg(agent.data()).output().unwrap();
    let files = String::from_utf8(found.stdout).unwrap();
    assert!(
        !files.is_empty() && files.lines().all(|it| it.contains("before-recovery-")),
        "{files}"
    );
    new.eventually("cluster health");
    assert_eq!(new.cli("log tail events --from 0 --end").text(), "saved\nrestored\n");
}

#[test]
fn the_disk_of_an_agent_signs_no_token_reads_no_key_and_adds_no_node() {
    let [mut server, mut agent] = [(); 2].map(|()| Machine::new());
    let [invitation, ..] = server.init(&[]);
    server.json("kv set salary a-value-of-a-key");
    server.json("secret put bank password=a-value-of-a-secret");
    agent.join_as_agent(&invitation);
    server.wait_for_agent(&agent);
    server.eventually("log create events --replicas 2");
    server.eventually("log append events a-value-of-an-event");
    agent.kill();

    let has = |text: &str| {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rqF", text]).arg(agent.home.path()).status().unwrap().success()
    };
    assert!(has("a-value-of-an-event") && !has("a-value-of-a-key") && !has("a-value-of-a-secret"));
    let seal_key = fs::read_to_string(server.data().with_extension("seal-key")).unwrap();
    assert!(seal_key.split_whitespace().filter(|it| it.len() > 30).all(|word| !has(word)));

    let key = read_node_key(&agent.data().join("node_key")).unwrap().unwrap().keypair;
    let now = net_clock::now().seconds();
    let rights = vec![Capability::ClusterAdmin {}];
    let claims = Claims::root(key.entity_id(), Audience::Bearer {}, rights, now, now + 3_600);
    let forged = Token::sign(&key, claims).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let stolen = ticket(&agent.data());
    let connect = |token| {
        let options = ClientOptions { identity: Some(key.clone()), token, ..Default::default() };
        runtime.block_on(async { Client::connect(&stolen, options).unwrap() })
    };
    let addr = PeerAddr::direct(key.entity_id(), "127.0.0.1:1".parse().unwrap());
    let node_id = MemberId(77);
    let (_, secret) = aspen_api::ClusterTicket::split(INVITE, &invitation).unwrap().unwrap();
    for token in [None, Some(forged.record().clone())] {
        let thief = connect(token);
        let redeem = RedeemInvitation {
            secret: aspen_api::SecretText::new(secret.to_owned()),
            key: key.entity_id(),
            signature: key.sign(REDEEM_DOMAIN, secret.as_bytes()).to_vec(),
            is_agent: false,
        };
        let attempts: Vec<Result<(), ApiError>> = runtime.block_on(async {
            // It is answered as the repetition of the agent's own request, and changes nothing.
            let _ = thief.send(EnterCluster { node_id, addr: addr.clone() }).await;
            let attempts = vec![
                thief.get("salary".parse().unwrap()).await.map(drop),
                thief.set("salary".parse().unwrap(), "").await.map(drop),
                thief.send(GetSealKey {}).await.map(drop),
                thief.send(GetClusterTicket {}).await.map(drop),
                thief
                    .send(CreateInvitation { ttl_seconds: 60, is_for_agent: true })
                    .await
                    .map(drop),
                thief.send(AddLearner { node_id, addr: addr.clone() }).await.map(drop),
                thief.send(redeem).await.map(drop),
            ];
            thief.shutdown().await;
            attempts
        });
        for (number, attempt) in attempts.into_iter().enumerate() {
            let code = attempt.unwrap_err().code;
            assert!(
                matches!(code, ErrorCode::Unauthorized | ErrorCode::Forbidden),
                "{number}: {code:?}"
            );
        }
    }
    assert_eq!(server.json("token keys")["count"], 1);
    assert_eq!(server.roles().iter().filter(|(_, role)| role != "agent").count(), 1);

    server.json(&format!("cluster remove {} --stolen --yes", agent.host));
    assert_eq!(server.roles().len(), 1);
    until("the new secret", || (ticket(&server.data()).mesh_key != stolen.mesh_key).then_some(()));
}

#[test]
fn bench_measures_and_leaves_nothing_behind() {
    let mut server = Machine::new();
    server.init(&["--s3-port", "9000"]);
    for (system, operations) in
        [("kv", ["set", "get"]), ("log", ["append", "read"]), ("s3", ["put", "get"])]
    {
        let result =
            server.eventually(&format!("bench {system} --time 100ms --size 3kB --clients 2"));
        let rows = result["items"].as_array().unwrap();
        assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["operation"])), operations);
        assert!(rows.iter().all(|row| row["count"].as_u64() > Some(0)), "{result}");
    }
    for list in ["kv ls", "log ls", "s3 key ls", "sql table rows s3_buckets"] {
        assert_eq!(server.json(list)["count"], 0, "{list}");
    }
}

#[test]
fn an_upgrade_waits_for_agents_and_then_refuses_their_old_version() {
    let [mut server, mut agent] = [(); 2].map(|()| Machine::new());
    let [invitation, ..] = server.init(&[]);
    agent.join_as_agent(&invitation);
    let restart = |machine: &mut Machine, level: u32| {
        machine.kill();
        let mut node = machine.node(&[]);
        node.env("ASPEN_TEST_TOP_LEVEL", level.to_string());
        machine.spawn_command(node);
    };
    let wait_for = |server: &Machine, state: &str| {
        until(state, || {
            let status = server.eventually("cluster status");
            let has_version = status["items"][1]["version"] == env!("CARGO_PKG_VERSION");
            (status["upgrade"] == state && has_version).then_some(())
        });
    };
    wait_for(&server, "none");
    restart(&mut server, Level::TOP.0 + 1);
    wait_for(&server, "rolling");
    let refused = server.cli("cluster upgrade finish");
    assert!(
        refused.stderr.contains(&format!("{} runs an older version", agent.host)),
        "{}",
        refused.stderr
    );

    restart(&mut agent, Level::TOP.0 + 1);
    wait_for(&server, "unfinished");
    assert_eq!(server.json("cluster upgrade finish")["has_changed"], true);
    restart(&mut agent, Level::TOP.0);
    assert_eq!(agent.end(), Some(2));
    assert!(fs::read_to_string(agent.path("log")).unwrap().contains("has finished the upgrade"));
}
