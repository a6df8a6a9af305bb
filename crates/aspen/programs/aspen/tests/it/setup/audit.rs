//! The audit names the person behind each command that passes the services of the mesh.

use aspen_client::Client;
use aspen_logs::{ClusterLogs, Intent};
use net_redex::{ADMIN_LOG, Logs, Position};
use serde_json::Value;

use super::Machine;
use crate::process::until;

fn lines_of(node: &Machine, name: &str) -> Vec<Value> {
    let audit = node.cli(&format!("--json admin audit --who {name}"));
    audit.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Sends the first event of the admin log again, with the name that it has, through each member.
async fn replay(ticket: &str, token: &str) {
    let token = Some(token.parse::<aspen_auth::Token>().unwrap().record().clone());
    let options = aspen_client::ClientOptions { token, ..Default::default() };
    let client = Client::connect(&ticket.parse().unwrap(), options).unwrap();
    let access = ClusterLogs::open(&client, vec![Intent::Operate {}]).await.unwrap();
    let log = access.open(ADMIN_LOG).await.unwrap();
    let event = log.read(Position::Start).await.unwrap().next().await.unwrap().unwrap().data;
    assert!(event.ends_with(b"alice"));
    // Nor may a daemon send it, whose outputs members append.
    let program = "native:counter".to_owned();
    let inputs = vec!["events".to_owned()];
    let new = net_daemons::NewDaemon {
        program,
        inputs,
        output: Some("SYS/notes".into()),
        ..Default::default()
    };
    let refusal = access.daemons().run("forger", new).await.unwrap_err().to_string();
    assert!(refusal.contains("system log"), "{refusal}");
    let members = client.send(aspen_api::cluster::GetMembers { asker: None }).await.unwrap();
    for member in members.state.nodes {
        let open = aspen_logs::OpenLogs { wants: vec![Intent::Operate {}] };
        client.send_to(&member.addr, open).await.unwrap();
        let logs = Logs::through(client.node(), member.addr.entity_id.node_id());
        logs.open(ADMIN_LOG).await.unwrap().append(event.clone()).await.unwrap();
    }
}

#[test]
fn commands_of_the_mesh_have_the_name_that_a_member_has_checked() {
    let [mut first, mut second, laptop] = [(); 3].map(|()| Machine::new());
    let [invitation, ..] = first.init(&[]);
    second.spawn(&["join", &invitation]);
    second.printed();
    laptop
        .json(&format!("login {}", first.text("user create alice --role admin --login", "login")));
    until("health", || (laptop.cli("cluster health").code == 0).then_some(()));
    laptop.json("admin freeze --reason test --ttl 1h --yes");
    assert_eq!(first.json("admin status")["items"][0]["by"], "alice");
    laptop.json("admin thaw");
    until("the thaw", || (laptop.cli("cluster health").code == 0).then_some(()));
    laptop.json("log append events one two");
    let token = first.text("user create eve --role admin --login", "token");
    let ticket = first.text("cluster ticket", "ticket");
    tokio::runtime::Runtime::new().unwrap().block_on(replay(&ticket, &token));
    let blob = laptop.text("blob put .gitconfig", "hash");
    let key =
        net_crypto::load_or_create(&laptop.path("key"), || [7; 32]).unwrap().keypair.entity_id();
    let commands = [
        ("daemon run native:counter --name count --input events", "created the daemon count"),
        ("daemon stop count", "stopped the daemon count"),
        ("daemon rm count --yes", "removed the daemon count"),
        ("log trim events --before 1 --yes", "trimmed the log events"),
        ("log rm events --yes", "removed the log events"),
        (&format!("blob unpin {blob}"), "unpinned the blob"),
        ("blob gc", "deleted the blobs"),
        (&format!("admin cordon --node {}", second.host), "cordon"),
        (&format!("admin drain --node {} --force", second.host), "drained"),
        (&format!("admin operator --operator-key key create bob --key {key}"), "add the operator"),
        ("admin --operator-key key freeze --reason again --yes", "again"),
    ];
    for (command, _) in commands {
        let ran = laptop.cli(command);
        assert_eq!(ran.code, 0, "{command}: {}", ran.stderr);
    }
    assert_eq!(first.json("admin status")["items"][0]["by"], "alice (operator bob)");
    until("all lines", || {
        let lines = lines_of(&first, "alice");
        let has = |what| lines.iter().any(|line| line["what"].as_str().unwrap().contains(what));
        commands.iter().all(|(_, what)| has(what)).then_some(())
    });

    let freezes = |name| {
        let is_first = |line: &&Value| line["what"] == "freeze the mesh for 1h: \"test\"";
        lines_of(&first, name).iter().filter(is_first).count()
    };
    assert_eq!([freezes("alice"), freezes("eve")], [1, 2]);
}
