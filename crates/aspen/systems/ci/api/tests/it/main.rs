//! Definitions, the planner, and the bytes of requests.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

mod definitions;
#[path = "../../../../jobs/api/tests/it/pins.rs"]
mod pins;
mod planner;
mod requests;

use aspen_ci::{Pipeline, RunStatus, RunSummary, Trigger};
use aspen_forge::Oid;
use serde_json::Value;

fn pipeline(file: &Value) -> Pipeline {
    Pipeline::parse(file.to_string().as_bytes()).unwrap()
}

/// A new run of the branch `main`.
fn summary() -> RunSummary {
    RunSummary {
        repo: "t/a".parse().unwrap(),
        number: 12,
        version: 1,
        name: "ci".to_owned(),
        status: RunStatus::Queued,
        note: None,
        trigger: Trigger::Push,
        actor: "al".parse().unwrap(),
        ref_name: "refs/heads/main".parse().unwrap(),
        commit: Oid([7; 20]),
        title: "x".to_owned(),
        patch: None,
        is_trusted: true,
        is_protected: false,
        created_ms: 5,
        started_ms: None,
        finished_ms: None,
    }
}
