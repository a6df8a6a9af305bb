//! Programs that publish and serve with a token.

use std::fs::{self, File};

use aspen_api::ErrorCode;
use aspen_client::{Client, ClientOptions, ticket_from, token_from};
use aspen_roster::{Announcement, Program, RosterCursor, SyncProgram};
use net_node::caps::CapabilitySet;
use net_node::{CallOptions, Description, Offer, OfferError, PeerAddr, ServeError, Topic};
use serde_json::json;
use tokio::runtime::Runtime;

use super::Machine;
use crate::process::until;

fn login(node: &Machine, name: &str, right: &str) -> String {
    node.text(&format!("token create {name} --capability {right} --login"), "login")
}

/// A request that claims to serve a method.
fn claim(client: &Client, method: &str) -> SyncProgram {
    let capabilities = CapabilitySet::builder().serves(method).build().unwrap().into();
    let body = Offer { capabilities, ..Offer::default() }.encode().unwrap().into();
    SyncProgram {
        is_gateway: false,
        sequence: 1,
        addr: PeerAddr::direct(client.node().entity_id(), client.node().local_addr()),
        announcements: vec![Announcement { topic: Topic::OFFER.0.into(), body }],
        cursor: RosterCursor::default(),
        wait_ms: 0,
    }
}

#[test]
fn a_service_outlasts_its_leader_and_ends_with_its_token() {
    let mut node = Machine::new();
    let runtime = Runtime::new().unwrap();
    node.init(&[]);
    let shop = login(&node, "shop", "serve:shop.");
    let web = login(&node, "web", "call:shop.price");
    let _entered = runtime.enter();
    let token = Some(token_from(&shop).unwrap().record().clone());
    let options = ClientOptions { token, ..ClientOptions::default() };
    let client = Client::connect(&ticket_from(&shop).unwrap(), options).unwrap();
    let program = runtime.block_on(Program::join(&client)).unwrap();
    let serve = |name| {
        program.node().service(name).unary("price", |_, n: u64| async move { Ok(3 * n) }).start()
    };
    let _served = serve("shop").unwrap();
    assert!(matches!(serve("bank"), Err(ServeError::NoRight(_))));
    let forged = runtime.block_on(client.send(claim(&client, "bank.pay")));
    assert_eq!(forged.unwrap_err().code, ErrorCode::Forbidden);

    let call = |node: &Machine, method| node.cli(&format!("--ticket {web} rpc call {method} 7"));
    let answers = |node: &Machine| (call(node, "shop.price").stdout == b"21\n").then_some(());
    until("the service", || answers(&node));
    assert_eq!(call(&node, "shop.refund").code, 5);
    assert!(node.cli("service programs").text().contains("serve:shop."));
    node.kill();
    node.spawn(&[]);
    until("the service in a new roster", || answers(&node));

    node.json("token revoke shop --yes");
    assert_eq!(until("the end", || program.refusal()).code, ErrorCode::Unauthorized);
    until("a roster without it", || (call(&node, "shop.price").code == 3).then_some(()));
}

#[test]
fn events_pass_between_tokens_until_one_is_revoked() {
    let mut node = Machine::new();
    node.init(&[]);
    let [sensor, screen, other] =
        [("sensor", "publish:heat/"), ("screen", "subscribe:heat/"), ("other", "full:")]
            .map(|(name, right)| login(&node, name, right));
    let worker = login(&node, "worker", "consume:heat/");
    let mut command = node.command(crate::cli::program());
    command
        .args(["--ticket", &worker, "channel", "sub", "heat/", "--group", "workers"])
        .stdout(File::create(node.path("events")).unwrap());
    let mut subscriber = command.spawn().unwrap();
    assert_eq!(
        node.cli(&format!("--ticket {sensor} channel pub heat/roof 20 --subscribers 2 --wait 3s"))
            .code,
        3
    );
    node.json(&format!("--ticket {sensor} channel pub heat/roof 21 --wait 1m"));
    until("the event", || (fs::read(node.path("events")).unwrap() == b"21\n").then_some(()));
    for (login, line) in [
        (&sensor, "pub door 1"),
        (&sensor, "sub heat/"),
        (&screen, "sub /"),
        (&screen, "sub heat/ --group workers"),
        (&other, "pub heat/a 1"),
    ] {
        let ran = node.cli(&format!("--ticket {login} channel {line}"));
        assert!(ran.code == 5 && ran.stderr.contains("capability"), "{line}: {}", ran.stderr);
    }
    node.json("token revoke worker --yes");
    assert_eq!(until("the end", || subscriber.try_wait().unwrap()).code(), Some(5));
}

async fn join(login: &str) -> Program {
    let token = Some(token_from(login).unwrap().record().clone());
    let options = ClientOptions { token, ..ClientOptions::default() };
    Program::join(&Client::connect(&ticket_from(login).unwrap(), options).unwrap()).await.unwrap()
}

#[test]
fn conditions_schemas_and_reservations_stay_within_the_rights() {
    let mut node = Machine::new();
    let runtime = Runtime::new().unwrap();
    node.init(&[]);
    let shop = login(&node, "shop", "serve:shop.");
    let web = login(&node, "web", "call:shop.price");
    let server = runtime.block_on(join(&shop));
    let _entered = runtime.enter();
    server
        .node()
        .declare("test", CapabilitySet::builder().tag("gpu.0.vram_gb=48").build().unwrap())
        .unwrap();
    let _served = ["refund", "price"].map(|method| {
        let request = json!({ "properties": { "item": {} } });
        let service = server.node().service("shop").unary(method, async |_, (): ()| Ok(3));
        service.describe(method, Description { request, ..Description::default() }).start().unwrap()
    });
    let id = server.node().node_id();
    let rpc = format!("--ticket {web} rpc");
    until("the schema", || node.json(&format!("{rpc} ls --field item"))["items"].get(0).cloned());
    assert_eq!(node.json(&format!("{rpc} ls"))["count"], 1);
    assert_eq!(node.json(&format!("{rpc} call shop --where gpu.memory_gb>=40")), 3);
    assert_eq!(node.cli(&format!("{rpc} call shop --where gpu.memory_gb>=50 --on {id}")).code, 3);
    assert!(node.cli(&format!("{rpc} show shop.price")).text().contains("item"));
    let caller = runtime.block_on(join(&web));
    let options = CallOptions::default();
    let hidden = runtime.block_on(caller.node().description(id, "shop.refund", &options));
    assert!(hidden.unwrap_err().to_string().contains("capability_denied"));

    // Programs can still claim a resource. The command line has `lock` for a cluster.
    assert!(matches!(caller.node().claim("shop.gpu"), Err(OfferError::NoRight(_))));
    let claim = server.node().claim("shop.gpu").unwrap();
    assert!(runtime.block_on(claim.held()));
    assert_eq!(server.node().claims()["shop.gpu"], [id]);
    node.json("token revoke shop --yes");
    assert_eq!(until("the end", || server.refusal()).code, ErrorCode::Unauthorized);
}
