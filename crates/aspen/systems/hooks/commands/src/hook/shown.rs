//! Formats hooks as text and JSON for `aspen hook`.

use aspen_command::{Columns, Exit, Outcome, columns};
use aspen_hooks::requests::{Dispatch, HookDetails, HookStatus, HookUrl};
use aspen_hooks::{Hook, Target};

pub(super) const HOOK: Columns<HookStatus> = columns!(|it| {
    name: it.hook.name.as_str(),
    state: state(it),
    source: it.hook.source.to_string(),
    // It leaves out the path of a URL, which may be a secret.
    destination "TARGET": it.hook.target.summary(),
    pending: it.deliveries.map(|counts| counts.pending),
    delivered: it.deliveries.map(|counts| counts.delivered),
    failed: it.deliveries.map(|counts| counts.failed),
    gap_count "GAPS": it.gap_count;
    last_gap: it.last_gap,
    problem: it.problem,
    last_error: it.last_error,
    target: target(&it.hook),
    events: events(&it.hook),
    event_count: it.event_count,
    created_ms: it.created_ms,
});

const URL: Columns<HookUrl> = columns!(|it| { id "TRIGGER URL": it.id, expires_ms: it.expires_ms });

const DISPATCH: Columns<Dispatch> = columns!(|it| {
    name "HOOK": it.name.as_str(),
    job_id "JOB": it.job.as_ref().map(ToString::to_string),
    error: it.error,
});

/// The event types that start a hook.
fn events(hook: &Hook) -> Vec<&'static str> {
    let wanted = hook.source.events().iter().filter(|event| hook.wants(**event));
    wanted.map(|event| event.name()).collect()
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

fn target(hook: &Hook) -> String {
    match &hook.target {
        Target::Webhook { url } => url.clone(),
        Target::Job { job_type, retries: Some(retries) } => {
            format!("job {job_type}, retries: {retries}")
        }
        Target::Job { .. } => hook.target.summary(),
        Target::Plugin { plugin, request } => format!("plugin {plugin}, request {request}"),
    }
}

pub(super) fn details(
    HookDetails { status, script, header_names, urls, .. }: &HookDetails,
) -> Outcome {
    let hook = &status.hook;
    let mut lines = Vec::new();
    lines.extend((!header_names.is_empty()).then(|| format!("headers  {header_names}")));
    lines.extend((!script.is_empty()).then(|| format!("script   {} bytes", script.len())));
    lines.push(if status.deliveries.is_some_and(|counts| counts.failed > 0) {
        format!("jobs     aspen job ls --type {} --status failed", hook.job_type())
    } else {
        format!("jobs     aspen job ls --tag {}", hook.name.tag())
    });
    let urls = Outcome::list(&URL, urls, "");
    Outcome::record(&HOOK, status)
        .with_sections(&["destination"], [lines.join("\n"), urls.section()])
        .with("script", (!script.is_empty()).then(|| String::from_utf8_lossy(script)))
        .with("headers", Vec::from_iter(header_names.split_terminator(',')))
        .with("urls", &urls.json["items"])
}

pub(super) fn dispatches(all: &[Dispatch]) -> Outcome {
    let count = all.iter().filter(|dispatch| dispatch.job.is_some()).count();
    let outcome =
        Outcome::list(&DISPATCH, all, "no hook watches this event").with("dispatched_count", count);
    match all.len() {
        0 => Outcome { exit: Exit::NotFound, ..outcome },
        asked if asked > count => outcome.negative(),
        _ => outcome,
    }
}
