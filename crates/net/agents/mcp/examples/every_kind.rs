//! A server with a tool of every kind, for tests.
//!
//! ```text
//! every_kind [http] [PORT] [many | changing]
//! ```
//!
//! With `http` it prints its address, takes the token `secret`, and ends with its input. `many` has 2,000 tools
//! more, and `changing` a tool that makes others appear.

use std::io::{self, Read, Write};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::{BoxFuture, pending};
use futures_util::{FutureExt, StreamExt};
use net_mcp::{HttpOptions, McpServer};
use net_tools::{
    Content, Emitter, Id64, Listing, LocalTools, Signature, Tool, ToolDescriptor, ToolHost, ToolId,
    ToolRun, rank, tool,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::{Notify, watch};

#[derive(Clone, Copy, Deserialize, Serialize, JsonSchema)]
struct Id {
    id: Id64,
}

#[derive(Deserialize, JsonSchema)]
struct Amount {
    #[schemars(range(max = 100_000_000))]
    amount: u32,
}

/// Gives an id back.
#[tool(id = "ids.same")]
async fn same(id: Id) -> Id {
    id
}

/// Lists ids that doubles cannot hold.
#[tool(id = "ids.list")]
async fn list() -> Vec<u64> {
    vec![(1 << 53) + 1, 1 << 63, u64::MAX]
}

/// Returns a picture and a document.
#[tool]
async fn show() -> [Content; 2] {
    let text = "# Notes".to_owned();
    let uri = "file:///notes.md".to_owned();
    let mime_type = "text/markdown".to_owned();
    let image = Content::Image { mime_type: "image/png".to_owned(), data: vec![0x89, b'P'] };
    [image, Content::Resource { uri, mime_type, text }]
}

/// Fails.
#[tool]
async fn fail() -> Result<(), &'static str> {
    Err("it is closed on Sundays")
}

/// Counts up to an amount and tells each number.
#[tool]
async fn count(to: Amount, mut events: Emitter) -> u32 {
    for number in 1..=to.amount {
        events.progress(f64::from(number) * 100.0 / f64::from(to.amount), format!("at {number}"));
        tokio::task::yield_now().await;
    }
    to.amount
}

/// Returns a text of some bytes.
#[tool]
async fn text(bytes: Amount) -> String {
    "a".repeat(bytes.amount as usize)
}

/// Calls of `wait` that run.
static WAITING: AtomicU32 = AtomicU32::new(0);

struct Waits;

impl Drop for Waits {
    fn drop(&mut self) {
        WAITING.fetch_sub(1, Relaxed);
    }
}

/// Tells that it has begun, and ends never.
#[tool]
async fn wait(mut events: Emitter) {
    WAITING.fetch_add(1, Relaxed);
    let _waits = Waits;
    events.progress(1.0, "waiting");
    pending::<()>().await;
}

/// Says how many calls of `wait` run.
#[tool]
async fn waiting() -> u32 {
    WAITING.load(Relaxed)
}

static RELEASED: Notify = Notify::const_new();

/// Lasts until `release` is called.
#[tool]
async fn hold(mut events: Emitter) -> &'static str {
    events.progress(50.0, "holding");
    RELEASED.notified().await;
    "released"
}

/// Ends one call of `hold`.
#[tool]
async fn release() {
    RELEASED.notify_one();
}

/// Lasts for some seconds and says nothing meanwhile.
#[tool]
async fn last(seconds: Amount) -> &'static str {
    tokio::time::sleep(Duration::from_secs(seconds.amount.into())).await;
    "done"
}

/// Keeps a thread for ever.
#[tool]
async fn block() {
    let _ = tokio::task::spawn_blocking(std::thread::park).await;
}

/// Writes to the standard streams, as does a child, and panics.
#[tool]
#[allow(clippy::print_stdout, clippy::print_stderr, reason = "that is what it is for")]
async fn noise(bytes: Amount) {
    for _ in 0..bytes.amount / 100 {
        println!("{:99}", "{\"jsonrpc\":\"2.0\",\"id\":1,\"result\":{}}");
        eprintln!("{:99}", "an error");
    }
    let _ = Command::new("echo").arg("{}").status();
    panic!("on purpose");
}

fn every_kind() -> Vec<Tool> {
    vec![
        same::tool(),
        list::tool(),
        show::tool(),
        fail::tool(),
        count::tool(),
        text::tool(),
        wait::tool(),
        waiting::tool(),
        hold::tool(),
        release::tool(),
        last::tool(),
        block::tool(),
        noise::tool(),
    ]
}

fn local(tools: impl IntoIterator<Item = Tool>) -> LocalTools {
    LocalTools::new(tools).expect("every client takes them")
}

/// Tools with names that a program makes.
fn many() -> impl Iterator<Item = Tool> {
    (0..2_000).map(|number| {
        let id: &'static str = format!("shelf{}.book-{number}", number % 7).leak();
        let description = "Opens a book of the library at a page, with its notes and its pictures.";
        let signature = Signature { id, version: "1.0.0", description, ..Signature::default() };
        Tool::new::<Id, Id, core::convert::Infallible, _, _>(
            signature,
            |id, _| async move { Ok(id) },
        )
    })
}

/// A host where calling `more` makes `new` appear, and calling it again takes that away.
struct Changing {
    tools: Arc<watch::Sender<(u64, LocalTools)>>,
}

impl Changing {
    fn new() -> Self {
        Self { tools: Arc::new(watch::Sender::new((1, local(every_kind())))) }
    }

    fn now(&self) -> Vec<Arc<ToolDescriptor>> {
        self.tools.borrow().1.descriptors().cloned().collect()
    }
}

impl ToolHost for Changing {
    fn list(&self, most: usize) -> BoxFuture<'_, Listing> {
        let tools = self.now();
        let total = tools.len();
        async move { Listing { tools: tools.into_iter().take(most).collect(), total } }.boxed()
    }

    fn search<'a>(
        &'a self,
        query: &'a str,
        most: usize,
    ) -> BoxFuture<'a, Vec<Arc<ToolDescriptor>>> {
        async move { rank(&self.now(), query, most) }.boxed()
    }

    fn describe<'a>(&'a self, id: &'a ToolId) -> BoxFuture<'a, Option<Arc<ToolDescriptor>>> {
        async move { self.now().into_iter().find(|tool| tool.id() == id) }.boxed()
    }

    fn call(&self, id: &ToolId, arguments: Value) -> ToolRun {
        if id.as_str() == "fail" {
            self.tools.send_modify(|(revision, tools)| {
                *revision += 1;
                let new = (*revision % 2 == 0).then(new::tool);
                *tools = local(every_kind().into_iter().chain(new));
            });
        }
        let tools = self.tools.borrow().1.clone();
        tools.call(id, arguments).boxed()
    }

    fn changed(&self, revision: u64) -> Option<BoxFuture<'_, u64>> {
        let mut tools = self.tools.subscribe();
        let changed = async move {
            let now = tools.wait_for(|(now, _)| *now != revision).await.map(|now| now.0);
            // The sender is the host's own.
            now.unwrap_or(revision)
        };
        Some(changed.boxed())
    }
}

/// Was not there before.
#[tool]
async fn new() -> &'static str {
    "new"
}

#[tokio::main]
async fn http(server: McpServer, port: u16) -> io::Result<()> {
    let listener = server
        .http(HttpOptions { port, token: "secret".to_owned(), hosts: Vec::new(), is_ready: None })
        .await?;
    writeln!(io::stdout(), "{}", listener.url())?;
    let ended = tokio::task::spawn_blocking(|| io::stdin().read_to_end(&mut Vec::new()));
    listener.serve(ended.map(drop)).await;
    Ok(())
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |word: &str| arguments.iter().any(|argument| argument == word);
    let server = if has("changing") {
        McpServer::new(Changing::new(), "every-kind", "1.0.0")
    } else {
        let more = has("many").then(many).into_iter().flatten();
        let tools = local(every_kind().into_iter().chain(more));
        McpServer::new(tools, "every-kind", "1.0.0")
    };
    let port = arguments.iter().find_map(|argument| argument.parse().ok()).unwrap_or_default();
    if has("http") { http(server, port) } else { server.run_stdio() }
}
