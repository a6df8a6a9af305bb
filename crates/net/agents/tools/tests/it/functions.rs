//! Functions that are tools, and hosts of them.

use core::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{pending, poll_immediate};
use futures_util::stream::StreamExt;
use net_tools::{
    BadTool, BadTools, Emitter, Id64, LocalTools, Provider, Signature, State, Tool, ToolEvent,
    ToolFailure, ToolHost, ToolId, ToolRun, tool,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Deserialize, JsonSchema)]
struct Order {
    /// Who ordered.
    customer: Id64,
    #[serde(default)]
    pieces: u32,
}

#[derive(Serialize, JsonSchema)]
struct Receipt {
    customer: Id64,
    total: u32,
}

/// Orders pieces of something.
///
/// It costs 3 for each.
#[tool(id = "shop.order", version = "1.2.0")]
async fn order(order: Order) -> Result<Receipt, String> {
    match order.pieces {
        0 => Err("order at least one piece".to_owned()),
        pieces => Ok(Receipt { customer: order.customer, total: 3 * pieces }),
    }
}

/// Counts to a number.
#[tool]
async fn count(to: Order, mut events: Emitter) -> u32 {
    for number in 1..=to.pieces {
        events.progress(f64::from(number), "Counting");
        events.delta(number).await;
    }
    to.pieces
}

/// It says hello.
#[tool(idempotent, read_only, title = "Say hello")]
async fn hello() -> &'static str {
    "Hello"
}

/// Adds to a sum that its program has.
#[tool]
async fn add(State(sum): State<Arc<AtomicU8>>, order: Order) -> u8 {
    sum.fetch_add(order.pieces as u8, Relaxed) + order.pieces as u8
}

/// Reads that sum.
#[tool]
async fn sum(State(sum): State<Arc<AtomicU8>>, mut events: Emitter) -> u8 {
    events.progress(50.0, "reading");
    sum.load(Relaxed)
}

static WAITING: AtomicU8 = AtomicU8::new(0);

struct Waits;

impl Drop for Waits {
    fn drop(&mut self) {
        WAITING.fetch_sub(1, Relaxed);
    }
}

/// It never ends.
#[tool]
async fn wait() {
    WAITING.fetch_add(1, Relaxed);
    let _waits = Waits;
    pending::<()>().await;
}

/// It has a defect.
#[tool]
async fn panics() -> u8 {
    panic!("it has a defect")
}

#[derive(Deserialize, JsonSchema)]
struct Wide {
    id: u64,
    offset: Option<i64>,
    place: (f64, f64, String),
    shape: Shape,
}

#[derive(Deserialize, JsonSchema)]
#[serde(tag = "kind")]
enum Shape {
    Circle { radius: f64 },
    Square { side: f64 },
}

/// It takes types that schemas describe in an unusual way.
#[tool]
async fn wide(Wide { id, offset, place, shape }: Wide) -> String {
    let size = match shape {
        Shape::Circle { radius } => radius,
        Shape::Square { side } => side,
    };
    format!("{id} {offset:?} {place:?} {size}")
}

/// Its schema has a choice at the root.
#[tool]
async fn choice(_shape: Shape) {}

fn all(run: ToolRun) -> Vec<ToolEvent> {
    run.collect().now_or_never().expect("it waits for nothing")
}

fn last(tool: &Tool, arguments: Value) -> ToolEvent {
    all(tool.run(arguments)).pop().expect("there is a last event")
}

fn failure(code: &'static str, message: &str) -> ToolEvent {
    ToolEvent::Error(ToolFailure::new(code, message))
}

#[test]
fn a_function_describes_itself() {
    let tool = order::tool();
    let descriptor = tool.descriptor().expect("every provider takes it");
    let text = serde_json::to_string_pretty(&**descriptor).expect("it is JSON");
    crate::assert_golden("function.json", &(text + "\n"));
}

#[test]
fn a_call_reads_its_arguments_and_writes_its_result() {
    let result = last(&order::tool(), json!({ "customer": u64::MAX.to_string(), "pieces": 2 }));
    assert_eq!(
        result,
        ToolEvent::Result { data: json!({ "customer": u64::MAX.to_string(), "total": 6 }) }
    );
    assert_eq!(last(&hello::tool(), json!({})), ToolEvent::Result { data: json!("Hello") });
}

#[test]
fn functions_share_what_their_program_gives_them() {
    let total = Arc::new(AtomicU8::new(0));
    let add = add::tool(total.clone());
    let sum = sum::tool(total.clone());
    for expected in [2, 4] {
        let result = last(&add, json!({ "customer": "7", "pieces": 2 }));
        assert_eq!(result, ToolEvent::Result { data: json!(expected) });
        assert_eq!(last(&sum, json!({})), ToolEvent::Result { data: json!(expected) });
    }
    assert_eq!(total.load(Relaxed), 4);
}

#[test]
fn a_call_fails_in_words() {
    let order = order::tool();
    let cases = [
        (json!({ "customer": "7" }), ToolFailure::HANDLER_ERROR, "order at least one piece"),
        (json!({ "pieces": 2 }), ToolFailure::BAD_ARGUMENTS, "`customer` is missing"),
        (json!(null), ToolFailure::BAD_ARGUMENTS, "`arguments` is not of type \"object\""),
    ];
    for (arguments, code, message) in cases {
        assert_eq!(last(&order, arguments), failure(code, message));
    }
    // What the schema's check leaves to the function is refused as well.
    let ToolEvent::Error(refused) = last(&order, json!({ "customer": "seven" })) else {
        panic!("it is refused");
    };
    assert_eq!(refused.code, ToolFailure::BAD_ARGUMENTS);
}

#[test]
fn a_panic_ends_its_call_alone() {
    let panics = panics::tool();
    for _ in 0..2 {
        assert_eq!(
            last(&panics, json!({})),
            failure(ToolFailure::HANDLER_ERROR, "the tool has failed")
        );
    }
}

#[test]
fn events_come_in_order_and_before_the_result() {
    let events = all(count::tool().run(json!({ "customer": "7", "pieces": 100 })));
    let numbers = events.iter().filter_map(|event| match event {
        ToolEvent::Delta { data } => data.as_u64(),
        ToolEvent::Start { .. }
        | ToolEvent::Progress { .. }
        | ToolEvent::Result { .. }
        | ToolEvent::Error(_) => None,
    });
    assert!(numbers.eq(1..=100));
    assert_eq!(events.last(), Some(&ToolEvent::Result { data: json!(100) }));
}

#[tokio::test]
async fn a_call_waits_for_its_reader() {
    let mut run = count::tool().run(json!({ "customer": "7", "pieces": 1_000 }));
    let first = run.next().await.expect("there is an event");
    assert!(matches!(first, ToolEvent::Progress { pct: Some(1.0), .. }), "{first:?}");
    // It has told no more than fits, and continues when that is read.
    assert_eq!(run.count().await, 2_000);
}

#[test]
fn dropping_a_call_drops_its_function() {
    let mut run = wait::tool().run(json!({}));
    assert_eq!(run.next().now_or_never(), None);
    assert_eq!(WAITING.load(Relaxed), 1);
    drop(run);
    assert_eq!(WAITING.load(Relaxed), 0);
}

#[test]
fn integers_of_64_bits_tuples_and_tagged_enums_are_arguments() {
    let circle = json!({ "kind": "Circle", "radius": 1.5 });
    let with =
        |id: u64| json!({ "id": id, "offset": -7, "place": [1.0, 2.0, "a"], "shape": circle });
    let wide = wide::tool();
    let most = (1 << 53) - 1;
    let text = format!("{most} Some(-7) (1.0, 2.0, \"a\") 1.5");
    assert_eq!(last(&wide, with(most)), ToolEvent::Result { data: json!(text) });
    // A client that reads numbers as doubles would have rounded this one.
    let refused = failure(ToolFailure::BAD_ARGUMENTS, "`id` is more than 9007199254740991");
    assert_eq!(last(&wide, with(most + 1)), refused);
}

#[test]
fn bad_tools_are_named_with_their_reasons() {
    let tools = [choice::tool(), order::tool(), order::tool(), hello::tool()];
    let BadTools(bad) = LocalTools::new(tools.clone()).expect_err("two are bad");
    assert_eq!(bad.iter().map(|(id, _)| &id[..]).collect::<Vec<_>>(), ["choice", "shop.order"]);
    assert_eq!(bad[1].1, BadTool::Taken);
    let text = BadTools(bad).to_string();
    assert!(
        text.starts_with("the function `choice` cannot be a tool: ")
            && text.contains("make the argument a struct"),
        "{text}"
    );
    assert_eq!(text.lines().count(), 2);
}

#[tokio::test]
async fn a_host_lists_finds_and_calls() {
    let tools = LocalTools::new([order::tool(), hello::tool(), count::tool()]);
    let tools = tools.expect("every provider takes them");
    let listing = tools.list(2).await;
    assert_eq!((listing.tools.len(), listing.total), (2, 3));
    let found = tools.search("ORDER pieces, please", 5).await;
    assert_eq!(found.iter().map(|tool| tool.id().as_str()).collect::<Vec<_>>(), ["shop.order"]);
    assert!(tools.search(" ,", 5).await.is_empty());
    let id = ToolId::new("hello").expect("it is an id");
    assert_eq!(tools.describe(&id).await.map(|tool| tool.id().clone()), Some(id.clone()));
    assert_eq!(all(tools.call(&id, json!({}))), [ToolEvent::Result { data: json!("Hello") }]);
    let unknown = ToolId::new("other").expect("it is an id");
    let events = all(tools.call(&unknown, json!({})));
    assert_eq!(events, [failure(ToolFailure::UNKNOWN_TOOL, "no tool has this name")]);
    assert!(tools.changed(0).is_none());
    assert!(poll_immediate(tools.describe(&unknown)).await.flatten().is_none());
}

#[tokio::test]
async fn a_search_for_a_name_finds_that_tool_first() {
    let tool = |id: &'static str| {
        let description = "Opens a box, opens a box again, and opens a box.";
        let signature = Signature { id, version: "1.0.0", description, ..Signature::default() };
        Tool::new::<Order, u32, String, _, _>(signature, |order, _| async move { Ok(order.pieces) })
    };
    let tools = LocalTools::new(["a.open-box", "box", "box.box-2", "open.box"].map(tool));
    let tools = tools.expect("every provider takes them");
    for (query, first) in [("box", "box"), (" Open.box ", "open.box"), ("open__box", "open.box")] {
        assert_eq!(tools.search(query, 1).await[0].id().as_str(), first, "{query}");
    }
}

#[test]
fn a_tool_says_what_its_calls_do() {
    let [hello, order] = [hello::tool(), order::tool()]
        .map(|tool| Provider::Mcp.tool(tool.descriptor().expect("every provider takes it")));
    assert_eq!(hello["annotations"], json!({ "idempotentHint": true, "readOnlyHint": true }));
    assert_eq!((&hello["title"], &order["title"]), (&json!("Say hello"), &Value::Null));
    assert_eq!(order["annotations"], Value::Null);
}
