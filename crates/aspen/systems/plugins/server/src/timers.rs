//! Timers of a plugin.
//!
//! Each timer has a task of its own, so a slow one delays no other. A timer waits for its whole interval after
//! each run, so it never overlaps itself.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_wasm_guest_sdk::host::{TimerConfig, TimerScope};

use crate::counts::count;
use crate::running::{Purpose, Running, Task, outcome};

/// Keeps a task for each timer that the plugin has registered.
pub(crate) async fn run(running: Weak<Running>) {
    let Some(mut changes) = running.upgrade().map(|running| running.registrations.subscribe())
    else {
        return;
    };
    let mut tasks: BTreeMap<String, (TimerConfig, Task)> = BTreeMap::new();
    loop {
        let wanted = changes.borrow_and_update().timers.clone();
        tasks.retain(|name, (timer, _)| wanted.get(name) == Some(timer));
        for (name, timer) in wanted {
            let begin = || {
                let task = net_task::spawn(keep(running.clone(), timer.clone()));
                (timer.clone(), Task(task))
            };
            tasks.entry(name).or_insert_with(begin);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

async fn keep(running: Weak<Running>, timer: TimerConfig) {
    let Some(store) = running.upgrade().map(|it| it.context.site.node.store.clone()) else {
        return;
    };
    aspen_part::released(&store).await;
    loop {
        tokio::time::sleep(Duration::from_millis(timer.interval_ms)).await;
        let Some(running) = running.upgrade() else { return };
        if timer.scope == TimerScope::Node || running.context.site.node.member.is_leader() {
            fire(&running, &timer.name).await;
        }
        if !timer.repeating {
            // This ends the task as well.
            running.registrations.send_modify(|all| drop(all.timers.remove(&timer.name)));
            return;
        }
    }
}

async fn fire(running: &Arc<Running>, name: &str) {
    count(&running.counts().timers_fired);
    let input = serde_json::json!(name).to_string().into();
    let answer = running.call("plugin_on_timer", input, Purpose::Background).await;
    let done = answer.map_err(|error| error.to_string()).and_then(|answer| outcome(&answer));
    if let Err(error) = done {
        tracing::warn!(plugin = running.context.name, timer = name, "{}", error.escape_debug());
    }
}
