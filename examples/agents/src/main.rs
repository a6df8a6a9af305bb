//! An agent calls a tool that two other nodes offer. The one that works on its call is killed, and the other
//! one answers. The model does not hear of it.
//!
//! ```text
//! cargo run -p agents
//! ```
//!
//! The agent is this process; it starts the hosts of the tool as others. The model is a script that answers as
//! a provider's chat completions do, so that the example needs no account.
#![allow(clippy::print_stdout, reason = "it shows what happens")]

use std::error::Error;
use std::net::Ipv4Addr;
use std::process::{Child, Command};
use std::time::Duration;

use futures_util::StreamExt;
use net_mesh_tools::{MeshTools, Selection, offer_tools};
use net_node::{Callers, EntityKeypair, MeshConfig, MeshNode, MeshSecret, PeerAddr};
use net_tools::{Emitter, LocalTools, Provider, ToolEvent, ToolHost, tool};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const QUESTION: &str = "How many words has this: the quick brown fox jumps over the lazy dog";

#[derive(Deserialize, JsonSchema)]
struct Text {
    /// What to count the words of.
    text: String,
}

/// Counts the words of a text, slowly.
#[tool(idempotent)]
async fn count_words(Text { text }: Text, mut events: Emitter) -> usize {
    let words: Vec<&str> = text.split_whitespace().collect();
    let host = std::env::args().nth(2).unwrap_or_default();
    for (done, word) in words.iter().enumerate() {
        let percent = done as f64 * 100.0 / words.len() as f64;
        events.progress(percent, format!("host {host} reads {word:?}"));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    words.len()
}

/// A node that finds the others of its mesh. A program of your own keeps its key and its secret in files.
fn node(seed: u8) -> Result<MeshNode> {
    let secret = MeshSecret::from_cookie("the example's secret");
    let identity = EntityKeypair::from_seed([seed; 32]);
    let config = MeshConfig::new(identity, secret, (Ipv4Addr::LOCALHOST, 0).into());
    Ok(MeshNode::bind(MeshConfig { discovers: true, ..config })?)
}

async fn host(seed: u8, agent: &str) -> Result<()> {
    let (id, addr) = agent.split_once('@').ok_or("no agent")?;
    let node = node(seed)?;
    let agent = PeerAddr::direct(id.parse().map_err(|_| "no identity")?, addr.parse()?);
    node.connect(&agent).await?;
    let _offered = offer_tools(&node, LocalTools::new([count_words::tool()])?, Callers::ALL)?;
    std::future::pending().await
}

/// A host in a process of its own, which ends with this one.
struct Host(Child);

impl Host {
    fn start(seed: u8, agent: &str) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        Ok(Self(command.args(["host", &seed.to_string(), agent]).spawn()?))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Stands for a model: it calls the tool until that has an answer.
fn model(messages: &[Value], tools: &[Value]) -> Value {
    let last = messages.last().unwrap_or(&Value::Null);
    let answer = last["content"].as_str().unwrap_or_default();
    if last["role"] == "tool" && answer.parse::<usize>().is_ok() {
        return json!({ "role": "assistant", "content": format!("It has {answer} words.") });
    }
    let text = QUESTION.split_once(": ").map_or("", |(_, text)| text);
    let call = json!({
        "id": format!("call_{}", messages.len()),
        "function": {
            "name": tools[0]["function"]["name"],
            "arguments": json!({ "text": text }).to_string(),
        },
    });
    json!({ "role": "assistant", "tool_calls": [call] })
}

/// Runs a call that the model asks for, and kills the first host that works on one. Returns what the model
/// reads.
async fn work(tools: &MeshTools, call: &Value, hosts: &mut Vec<(String, Host)>) -> Result<String> {
    let call = Provider::OpenAi.call(call)?;
    let mut events = tools.call(&call.tool_id, call.arguments);
    while let Some(event) = events.next().await {
        match event {
            ToolEvent::Progress { message: Some(message), .. } => {
                println!("  {message}");
                let at = hosts.iter().position(|(name, _)| message.starts_with(name.as_str()));
                if let Some(at) = at.filter(|_| hosts.len() > 1 && message.contains("fox")) {
                    let (name, _killed) = hosts.remove(at);
                    println!("  {name}is killed");
                }
            }
            ToolEvent::Result { data } => return Ok(data.to_string()),
            ToolEvent::Error(failure) => return Ok(failure.message),
            ToolEvent::Start { .. } | ToolEvent::Progress { .. } | ToolEvent::Delta { .. } => {}
        }
    }
    Err("the tool ended without a word".into())
}

async fn agent() -> Result<()> {
    let node = node(1)?;
    let address = format!("{}@{}", node.entity_id(), node.local_addr());
    let mut hosts = Vec::new();
    for seed in [2, 3] {
        hosts.push((format!("host {seed} "), Host::start(seed, &address)?));
    }
    while node.providers("tools.call").len() < hosts.len() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let tools = MeshTools::new(node.clone(), Selection::default());
    if let Some(found) = tools.changed(0) {
        found.await;
    }
    let offered = tools.list(10).await.tools;
    let offered: Vec<Value> = offered.iter().map(|tool| Provider::OpenAi.tool(tool)).collect();

    println!("user: {QUESTION}");
    let mut messages = vec![json!({ "role": "user", "content": QUESTION })];
    loop {
        let answer = model(&messages, &offered);
        messages.push(answer.clone());
        let Some(call) = answer["tool_calls"].get(0) else {
            println!("agent: {}", answer["content"].as_str().unwrap_or_default());
            break;
        };
        println!("agent calls {}", call["function"]["name"].as_str().unwrap_or_default());
        let content = work(&tools, call, &mut hosts).await?;
        println!("tool: {content}");
        messages.push(json!({ "role": "tool", "tool_call_id": call["id"], "content": content }));
    }
    node.shutdown().await;
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["host", seed, agent] => host(seed.parse()?, agent).await,
        [] => agent().await,
        _ => Err("the example takes no arguments".into()),
    }
}
