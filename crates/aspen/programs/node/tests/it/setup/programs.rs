//! Programs that publish and serve with a token.

use std::fs::{self, File};

use aspen_api::ErrorCode;
use aspen_client::{Client, ClientOptions, ticket_from, token_from};
use aspen_roster::{Announcement, Program, RosterCursor, SyncProgram};
use net_node::caps::CapabilitySet;
use net_node::{Offer, PeerAddr, ServeError, Topic};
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
        sequence: 1,
        addr: PeerAddr::direct(client.node().entity_id(), client.node().local_addr()),
        announcements: vec![Announcement { topic: Topic::OFFER.0.into(), body }],
        cursor: RosterCursor::default(),
        wait_ms: 0,
    }
}

#[test]
fn a_service_outlasts_its_leader_and_ends_with_its_token() {
    let (mut node, runtime) = (Machine::new(), Runtime::new().unwrap());
    node.init(&[]);
    let (shop, web) = (login(&node, "shop", "serve:shop."), login(&node, "web", "call:shop.price"));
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
    assert!(node.cli("programs").text().contains("serve:shop."));
    node.kill();
    node.spawn(&[]);
    until("the service in a new roster", || answers(&node));

    node.json("token revoke shop");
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
    let mut command = node.command(crate::cli::program());
    command
        .args(["--ticket", &screen, "sub", "heat/"])
        .stdout(File::create(node.path("events")).unwrap());
    let mut subscriber = command.spawn().unwrap();
    node.json(&format!("--ticket {sensor} pub heat/roof 21 --wait 1m"));
    until("the event", || (fs::read(node.path("events")).unwrap() == b"21\n").then_some(()));
    for (login, line) in [
        (&sensor, "pub door 1"),
        (&sensor, "sub heat/"),
        (&screen, "sub /"),
        (&other, "pub heat/a 1"),
    ] {
        let ran = node.cli(&format!("--ticket {login} {line}"));
        assert!(ran.code == 5 && ran.stderr.contains("capability"), "{line}: {}", ran.stderr);
    }
    node.json("token revoke screen");
    assert_eq!(until("the end", || subscriber.try_wait().unwrap()).code(), Some(5));
}
