//! Background calls, for tools that outlast the client's timeout: one request starts the call, and later
//! requests poll for its result.
//!
//! Invariants:
//! - The number of kept calls and their lifetime are bounded. An evicted call is cancelled.
//! - Call ids cannot be guessed, and are unique across processes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use net_tools::{ToolFailure, ToolRun};
use net_types::lock;
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::call::{Step, step};
use crate::limits::{MAX_MCP_STARTED, MCP_RESULT_TTL, MCP_STARTED_TIME};

/// The progress of a call.
#[derive(Clone, Debug)]
enum State {
    Running { pct: Option<f64>, message: Option<String> },
    Ended(Arc<Result<Value, ToolFailure>>),
}

struct Entry {
    id: String,
    state: watch::Receiver<State>,
    task: AbortHandle,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The calls by their order.
#[derive(Default)]
struct Calls {
    entries: BTreeMap<u64, Entry>,
    next: u64,
}

/// The long calls that clients have started.
#[derive(Clone, Default)]
pub(crate) struct Started(Arc<Mutex<Calls>>);

impl Started {
    /// Lets a call run, and returns its id; `None` if as many run as may.
    pub(crate) fn begin(&self, run: ToolRun) -> Option<String> {
        let mut calls = lock(&self.0);
        if calls.entries.len() >= MAX_MCP_STARTED {
            let is_ended = |entry: &Entry| matches!(&*entry.state.borrow(), State::Ended(_));
            let oldest = calls.entries.iter().find(|(_, entry)| is_ended(entry));
            let oldest = oldest.map(|(number, _)| *number)?;
            calls.entries.remove(&oldest);
        }
        let number = calls.next;
        calls.next += 1;
        let (tell, state) = watch::channel(State::Running { pct: None, message: None });
        let kept = Arc::downgrade(&self.0);
        let task = net_task::spawn(async move {
            follow(run, tell).await;
            sleep(MCP_RESULT_TTL).await;
            if let Some(calls) = kept.upgrade() {
                lock(&calls).entries.remove(&number);
            }
        });
        let id = format!("{number}-{:016x}", OsRng.next_u64());
        let entry = Entry { id: id.clone(), state, task: task.abort_handle() };
        calls.entries.insert(number, entry);
        Some(id)
    }

    /// The answer of a call, or how far it is if that takes longer than `max_wait`.
    pub(crate) async fn answer(
        &self,
        id: &str,
        max_wait: core::time::Duration,
    ) -> Result<Value, ToolFailure> {
        let found = lock(&self.0)
            .entries
            .values()
            .find(|entry| entry.id == id)
            .map(|entry| entry.state.clone());
        let gone = || {
            let message = format!(
                "no call has this id, or its answer is no longer kept: that is for {} minutes",
                MCP_RESULT_TTL.as_secs() / 60
            );
            ToolFailure::new(ToolFailure::HANDLER_ERROR, message)
        };
        let mut state = found.ok_or_else(gone)?;
        let ended = state.wait_for(|state| matches!(state, State::Ended(_)));
        if let Ok(Err(_)) = timeout(max_wait, ended).await {
            return Err(gone());
        }
        let state = state.borrow().clone();
        match state {
            State::Running { pct, message } => {
                Ok(json!({ "call": id, "done": false, "percent": pct, "message": message }))
            }
            State::Ended(result) => match &*result {
                Ok(data) => Ok(json!({ "call": id, "done": true, "result": data })),
                Err(failure) => Err(failure.clone()),
            },
        }
    }
}

/// Follows a call to its end, or until it has lasted too long.
async fn follow(mut run: ToolRun, tell: watch::Sender<State>) {
    let end = async {
        loop {
            match step(futures_util::StreamExt::next(&mut run).await) {
                Step::Told(pct, message) => {
                    tell.send_replace(State::Running { pct, message });
                }
                Step::End(result) => return result,
            }
        }
    };
    let result = timeout(MCP_STARTED_TIME, end).await.unwrap_or_else(|_| {
        let message =
            format!("the tool was stopped after {} hours", MCP_STARTED_TIME.as_secs() / 3_600);
        Err(ToolFailure::new(ToolFailure::HANDLER_ERROR, message))
    });
    tell.send_replace(State::Ended(Arc::new(result)));
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use futures_util::StreamExt;
    use futures_util::stream::{iter, pending};
    use net_tools::ToolEvent;

    use super::*;

    fn progress(pct: f64) -> ToolEvent {
        ToolEvent::Progress { pct: Some(pct), message: Some("halfway".to_owned()) }
    }

    async fn answer(started: &Started, id: &str) -> Value {
        started.answer(id, Duration::from_secs(20)).await.expect("it is kept")
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_is_asked_for_until_it_ends_and_its_answer_is_kept_for_a_while() {
        let started = Started::default();
        let (end, ended) = tokio::sync::oneshot::channel::<Value>();
        let last = async { ToolEvent::Result { data: ended.await.expect("it is told") } };
        let run = iter([progress(50.0)]).chain(futures_util::stream::once(last)).boxed();
        let id = started.begin(run).expect("there is space");
        let far = json!({ "call": id, "done": false, "percent": 50.0, "message": "halfway" });
        assert_eq!(answer(&started, &id).await, far);
        end.send(json!(7)).expect("it waits");
        let done = json!({ "call": id, "done": true, "result": 7 });
        assert_eq!(answer(&started, &id).await, done);
        sleep(MCP_RESULT_TTL / 2).await;
        assert_eq!(answer(&started, &id).await, done);
        sleep(MCP_RESULT_TTL).await;
        let gone = started.answer(&id, Duration::ZERO).await.expect_err("it is not kept");
        assert!(gone.message.contains("no longer kept"), "{gone:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_without_an_end_is_stopped() {
        let started = Started::default();
        let id = started.begin(pending().boxed()).expect("there is space");
        sleep(MCP_STARTED_TIME + Duration::from_secs(1)).await;
        let failure = started.answer(&id, Duration::ZERO).await.expect_err("it was stopped");
        assert!(failure.message.contains("stopped"), "{failure:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn answers_make_space_for_new_calls_and_calls_that_run_do_not() {
        let started = Started::default();
        let ended = || iter([ToolEvent::Result { data: Value::Null }]).boxed();
        let first = started.begin(ended()).expect("there is space");
        assert_eq!(answer(&started, &first).await["done"], true);
        for _ in 1..MAX_MCP_STARTED {
            started.begin(pending().boxed()).expect("there is space");
        }
        let last = started.begin(pending().boxed()).expect("an answer makes space");
        started.answer(&first, Duration::ZERO).await.expect_err("it made space");
        assert_eq!(started.begin(ended()), None);
        assert_eq!(answer(&started, &last).await["done"], false);
    }
}
