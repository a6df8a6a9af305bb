//! Hooks as text and as JSON.

use aspen_command::show::shown_time;
use aspen_command::{Exit, Outcome, Text};
use aspen_hooks::requests::{Dispatch, HookDetails, HookStatus};
use aspen_hooks::{EventType, Hook, Target};
use serde_json::{Value, json};

/// The event types that start a hook.
fn events(hook: &Hook) -> Vec<EventType> {
    hook.source.events().iter().copied().filter(|event| hook.wants(*event)).collect()
}

/// One word for how a hook is doing.
fn state(status: &HookStatus) -> &'static str {
    match (&status.problem, &status.last_error) {
        _ if status.is_paused => "paused",
        (_, Some(_)) => "failing",
        (Some(_), None) => "waiting",
        (None, None) => "active",
    }
}

fn document(status: &HookStatus) -> Value {
    let hook = &status.hook;
    let target = match &hook.target {
        Target::Webhook { url } => json!({ "url": url }),
        Target::Job { job_type, retries } => {
            json!({ "job_type": job_type.as_str(), "retries": retries })
        }
        Target::Plugin { plugin, request } => json!({ "plugin": plugin, "request": request }),
    };
    let deliveries = status.deliveries.map(|counts| {
        json!({ "pending": counts.pending, "delivered": counts.delivered, "failed": counts.failed })
    });
    json!({
        "name": hook.name.as_str(),
        "source": hook.source.to_string(),
        "events": events(hook).iter().map(|event| event.name()).collect::<Vec<_>>(),
        "target": target,
        "state": state(status),
        "created_ms": status.created_ms,
        "event_count": status.event_count,
        "gap_count": status.gap_count,
        "last_gap": status.last_gap,
        "problem": status.problem,
        "deliveries": deliveries,
        "last_error": status.last_error,
    })
}

pub(super) fn list(hooks: &[HookStatus]) -> Outcome {
    let line = |status: &HookStatus| {
        let hook = &status.hook;
        let deliveries = status.deliveries.unwrap_or_default();
        let counts = [
            (deliveries.pending, "pending"),
            (deliveries.failed, "failed"),
            (status.gap_count, "gaps"),
        ];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts: String = counts.map(|(count, what)| format!(", {what}: {count}")).collect();
        format!(
            "{}\t{}\t{}\t{}{counts}",
            hook.name,
            hook.source,
            hook.target.summary(),
            state(status)
        )
    };
    let json =
        json!({ "count": hooks.len(), "hooks": hooks.iter().map(document).collect::<Vec<_>>() });
    Outcome {
        text: Text::lines(&hooks.iter().map(line).collect::<Vec<_>>()),
        ..Outcome::new(json, "")
    }
}

pub(super) fn details(
    HookDetails { status, script, header_names, urls, .. }: &HookDetails,
) -> Outcome {
    let hook = &status.hook;
    let target = match &hook.target {
        Target::Webhook { url } => url.clone(),
        Target::Job { job_type, retries: Some(retries) } => {
            format!("job {job_type}, retries: {retries}")
        }
        Target::Job { .. } => hook.target.summary(),
        Target::Plugin { plugin, request } => format!("plugin {plugin}, request {request}"),
    };
    let deliveries = status.deliveries.map(|counts| {
        format!(
            "{} pending, {} delivered, {} failed",
            counts.pending, counts.delivered, counts.failed
        )
    });
    let jobs = if status.deliveries.is_some_and(|counts| counts.failed > 0) {
        format!("aspen job ls --type {} --status failed", hook.job_type())
    } else {
        format!("aspen job ls --tag {}", hook.name.tag())
    };
    let fields = [
        ("name", Some(hook.name.to_string())),
        ("source", Some(hook.source.to_string())),
        ("event types", Some(EventType::names(&events(hook))).filter(|names| !names.is_empty())),
        ("target", Some(target)),
        ("headers", Some(header_names.clone()).filter(|names| !names.is_empty())),
        ("script", (!script.is_empty()).then(|| format!("{} bytes", script.len()))),
        ("added", Some(shown_time(status.created_ms))),
        ("state", Some(state(status).to_owned())),
        ("problem", status.problem.clone()),
        ("events", Some(status.event_count.to_string())),
        (
            "gaps",
            status
                .last_gap
                .as_ref()
                .map(|last| format!("{}; the last at {last}", status.gap_count)),
        ),
        ("deliveries", deliveries),
        ("last error", status.last_error.clone()),
        ("jobs", Some(jobs)),
    ];
    let own = urls.iter().map(|url| {
        ("trigger URL", Some(format!("{}, until {}", url.id, shown_time(url.expires_ms))))
    });
    let lines = fields
        .into_iter()
        .chain(own)
        .filter_map(|(name, text)| Some(format!("{name:<12} {}", text?)));
    let mut json = document(status);
    json["script"] = json!((!script.is_empty()).then(|| String::from_utf8_lossy(script)));
    json["headers"] = header_names.split_terminator(',').collect();
    json["urls"] =
        urls.iter().map(|url| json!({ "id": url.id, "expires_ms": url.expires_ms })).collect();
    Outcome::new(json, lines.collect::<Vec<_>>().join("\n"))
}

pub(super) fn dispatches(all: &[Dispatch]) -> Outcome {
    let mut lines = Vec::new();
    let mut shown = Vec::new();
    for Dispatch { name, job, error } in all {
        let job = job.as_ref().map(ToString::to_string);
        let failure = || format!("failed: {}", error.as_deref().unwrap_or_default());
        lines.push(format!("{name}\t{}", job.clone().unwrap_or_else(failure)));
        shown.push(json!({ "name": name.as_str(), "job_id": job, "error": error }));
    }
    let count = all.iter().filter(|dispatch| dispatch.job.is_some()).count();
    let json = json!({ "dispatched_count": count, "hooks": shown });
    let outcome = Outcome { text: Text::lines(&lines), ..Outcome::new(json, "") };
    match all.len() {
        0 => Outcome { exit: Exit::NotFound, ..outcome.with_note("no hook watches this event") },
        asked if asked > count => outcome.negative(),
        _ => outcome,
    }
}
