//! Modules that harm: each hurts only itself.

use std::time::Duration;

use tokio::time::timeout;

use super::{ask, plugin, start};
use crate::limits::{MAX_PLUGIN_QUEUE, MAX_PLUGIN_TIMERS};

const PING: &str = "\"Ping\"";
const BAD: &str = r#"{"Custom":{"name":"bad"}}"#;

#[tokio::test(flavor = "multi_thread")]
async fn each_failure_has_its_code_and_the_next_request_succeeds() {
    let quick = r#","execution_timeout_secs":1,"fuel_limit":10000000000"#;
    let small = r#","memory_limit":1048576"#;
    for (fields, code, expected) in [
        ("", "(loop $l br $l)", "FUEL_EXHAUSTED"),
        // Calls of the host cost little fuel, but time.
        (quick, "(loop $l (drop (call $now_ms)) br $l)", "EXECUTION_TIMEOUT"),
        (
            small,
            "(if (i32.eq (memory.grow (i32.const 100)) (i32.const -1)) (then unreachable))",
            "PLUGIN_TRAP",
        ),
        ("", "(return (i64.const -1))", "ABI_BOUNDS"),
        ("", "(return (i64.const 0x0000000100010000))", "ABI_BOUNDS"),
        ("", "unreachable", "PLUGIN_TRAP"),
    ] {
        let running = start(plugin(fields), code).await.unwrap();
        assert_eq!(ask(&running, PING).await, Ok("\"Pong\"".into()));
        assert_eq!(ask(&running, BAD).await, Err(expected), "{code}");
        assert_eq!(ask(&running, PING).await, Ok("\"Pong\"".into()), "{code}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plugin_that_fails_again_and_again_is_broken() {
    let running = start(plugin(""), "unreachable").await.unwrap();
    for _ in 0..4 {
        assert_eq!(ask(&running, BAD).await, Err("PLUGIN_TRAP"));
    }
    assert!(timeout(Duration::ZERO, running.is_broken.notified()).await.is_err());
    assert_eq!(ask(&running, BAD).await, Err("PLUGIN_TRAP"));
    running.is_broken.notified().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_module_must_be_the_plugin_of_its_manifest() {
    let mut other = plugin("");
    other.installed.manifest.name = "other".into();
    assert_eq!(start(other.clone(), "").await.err().unwrap().code, "ABI_MISMATCH");
    other.installed.guest_name = Some("guest".into());
    assert!(start(other.clone(), "").await.is_ok());
    other.installed.manifest.version = "0.2.0".into();
    assert!(start(other, "").await.err().unwrap().message.contains("0.2.0"));
    let mut more = plugin("");
    more.installed.manifest.handles.push("WriteKey".into());
    assert!(start(more, "").await.err().unwrap().message.contains("WriteKey"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_refuses_and_a_free_one_takes_requests_again() {
    let running = start(plugin(r#","max_instances":1"#), "").await.unwrap();
    let busy = running.permits().acquire_owned().await.unwrap();
    let waiting: Vec<_> = (0..MAX_PLUGIN_QUEUE)
        .map(|_| {
            let running = running.clone();
            tokio::spawn(async move { ask(&running, PING).await })
        })
        .collect();
    while running.queued() < MAX_PLUGIN_QUEUE {
        tokio::task::yield_now().await;
    }
    assert_eq!(ask(&running, PING).await, Err("OVERLOADED"));
    drop(busy);
    for request in waiting {
        assert_eq!(request.await.unwrap(), Ok("\"Pong\"".into()));
    }
    assert_eq!(ask(&running, PING).await, Ok("\"Pong\"".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plugin_that_is_stopped_ends_its_calls() {
    let long = r#","max_instances":1,"execution_timeout_secs":300,"fuel_limit":10000000000"#;
    let running = start(plugin(long), "(loop $l (drop (call $now_ms)) br $l)").await.unwrap();
    let asked = running.clone();
    let call = tokio::spawn(async move { ask(&asked, BAD).await });
    while running.permits().available_permits() > 0 {
        tokio::task::yield_now().await;
    }
    running.end(Duration::ZERO).await;
    assert_eq!(call.await.unwrap(), Err("PLUGIN_NOT_READY"));
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_and_subscriptions_have_a_limit() {
    use crate::host::Registration::Subscribe;
    let running = start(plugin(""), "").await.unwrap();
    let patterns = |count| (0..count).map(|n| Subscribe(format!("hooks.kv.{n}"))).collect();
    running.register(patterns(MAX_PLUGIN_TIMERS)).unwrap();
    let refused = running.register(patterns(MAX_PLUGIN_TIMERS + 1)).unwrap_err();
    assert_eq!(refused.code, "SUBSCRIPTION_LIMIT");
    assert_eq!(running.registrations.borrow().patterns.len(), MAX_PLUGIN_TIMERS);
}

/// Resident bytes of this process.
fn memory() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4_096
}

/// A million calls, of which every thousandth fails. Takes minutes.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "cargo xtask test endurance"]
async fn the_memory_of_the_node_stays_the_same() {
    let running = start(plugin(""), "unreachable").await.unwrap();
    let mut settled = 0;
    for call in 0..1_000_000 {
        let request = if call % 1_000 == 0 { BAD } else { PING };
        let _ = ask(&running, request).await;
        if call == 100_000 {
            settled = memory();
        }
    }
    let grown = memory().saturating_sub(settled);
    assert!(grown < 8 << 20, "{grown} bytes more after 900,000 calls");
}
