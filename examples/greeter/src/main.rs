//! A node serves a greeter, and another one calls it without knowing where it is.
//!
//! ```text
//! cargo run -p greeter
//! ```
//!
//! Both nodes are in this process, which changes nothing for them: they talk over UDP.
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use net_node::{
    CallContext, EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr, RpcError, RpcFailure,
    RpcSender, RpcStream, Served,
};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Hello {
    name: String,
}

#[derive(Serialize, Deserialize)]
struct Greeting {
    text: String,
}

/// The service: one method of each shape.
fn serve(node: &MeshNode) -> Result<Served, Box<dyn Error>> {
    let served = node
        .service("greeter")
        .unary("hello", async |_, hello: Hello| match hello.name.as_str() {
            "" => Err(RpcFailure::refused("no_name", "whom shall I greet?")),
            name => Ok(Greeting { text: format!("Hello, {name}!") }),
        })
        .server_stream("countdown", async |_, from: u32, mut out: RpcSender<u32>| {
            for number in (1..=from).rev() {
                out.send(&number).await?;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Ok(())
        })
        .client_stream("greet_all", async |_, mut guests: RpcStream<Hello>| {
            let mut names = Vec::new();
            while let Some(guest) = guests.next().await {
                names.push(guest?.name);
            }
            Ok(Greeting { text: format!("Hello, {}!", names.join(" and ")) })
        })
        .duplex("chat", chat)
        .start()?;
    Ok(served)
}

/// Handlers are async functions, too.
async fn chat(
    caller: CallContext,
    mut heard: RpcStream<String>,
    mut said: RpcSender<String>,
) -> Result<(), RpcFailure> {
    while let Some(text) = heard.next().await {
        said.send(&format!("{} said {:?}", caller.peer, text?)).await?;
    }
    Ok(())
}

async fn call(node: &MeshNode) -> Result<(), RpcError> {
    let greeter = node.client("greeter").deadline(Duration::from_secs(5));
    let hello = Hello { name: "mesh".to_owned() };
    let greeting = greeter.call::<Hello, Greeting>("hello", &hello).await?;
    println!("{}", greeting.text);

    let nameless = Hello { name: String::new() };
    match greeter.call::<Hello, Greeting>("hello", &nameless).await {
        Err(RpcError::ServerError { kind, detail, .. }) if kind == "no_name" => {
            println!("{detail}");
        }
        other => println!("{}", other?.text),
    }

    let mut numbers = greeter.server_stream::<u32, u32>("countdown", &3).await?;
    while let Some(number) = numbers.next().await {
        println!("{}", number?);
    }

    let mut guests = greeter.client_stream::<Hello, Greeting>("greet_all").await?;
    for name in ["Ada", "Grace"] {
        guests.send(&Hello { name: name.to_owned() }).await?;
    }
    println!("{}", guests.finish().await?.text);

    let (mut say, mut hear) = greeter.duplex::<String, String>("chat").await?;
    say.send(&"good morning".to_owned()).await?;
    if let Some(answer) = hear.next().await {
        println!("{}", answer?);
    }
    Ok(())
}

/// A node that finds the others of its mesh. A program of your own keeps its key and its secret in files.
fn node(seed: u8) -> Result<MeshNode, Box<dyn Error>> {
    let secret = MeshSecret::from_cookie("the example's secret");
    let identity = EntityKeypair::from_seed([seed; 32]);
    let config = MeshConfig::new(identity, secret, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    Ok(MeshNode::bind(MeshConfig { discovers: true, ..config })?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let server = node(1)?;
    let client = node(2)?;
    let _served = serve(&server)?;
    client.connect(&PeerAddr::direct(server.entity_id(), server.local_addr())).await?;
    // What a node serves is known in the mesh a second or two later.
    while client.providers("greeter.hello").is_empty() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    call(&client).await?;
    client.shutdown().await;
    server.shutdown().await;
    Ok(())
}
