//! The web console's form that creates and changes a hook.
//!
//! Invariant: no answer shows the values of headers, so an edit never drops them unasked.

use aspen_api::codec::Wire;
use aspen_api::{ApiError, SecretText, invalid};
use aspen_console_ui::text::visible;
use aspen_console_ui::{Form, Page, PageResult, Visit, commands, done, hidden};
use aspen_hooks::requests::{AddHook, HookDetails};
use aspen_hooks::{EventType, Header, Hook, Target};
use maud::{Markup, html};

use super::{address, below, find};
use crate::values::{editable, editor, ensure_seen, seen};

fn definition(old: &HookDetails) -> Vec<u8> {
    [&old.status.hook.to_bytes()[..], &old.script, old.header_names.as_bytes()].concat()
}

/// The kind of a target, and the texts of its fields.
fn target_texts(target: &Target) -> (&'static str, [String; 2]) {
    match target.clone() {
        Target::Webhook { url } => ("url", [url, String::new()]),
        Target::Job { job_type, retries } => {
            ("job", [job_type.to_string(), retries.map(|it| it.to_string()).unwrap_or_default()])
        }
        Target::Plugin { plugin, request } => ("plugin", [plugin, request]),
    }
}

fn form(head: Markup, old: Option<&HookDetails>, script: &str) -> Markup {
    let hook = old.map(|it| &it.status.hook);
    let (kind, texts) = hook.map_or(("url", Default::default()), |it| target_texts(&it.target));
    let text = |of: &str, at: usize| texts.get(at).filter(|_| of == kind);
    html! { form.card.stack.narrow.hook method="post" action="/event-hooks/save" autocomplete="off" {
        (head)
        label {
            "Source" input name="source" value=[hook.map(|it| &it.source)] required autocapitalize="off";
            small { "Such as kv:app/*, job:*, blob:photos/*, log:orders, repo:team/*, members or manual." }
        }
        label {
            "Only these events" input name="events" value=[hook.map(|it| EventType::names(&it.events))] autocapitalize="off";
            small { "Such as write_committed, job_failed or pushed. Leave it empty for all." }
        }
        fieldset.bar { legend { "Target" } @for (value, title) in [("url", "Webhook"), ("job", "Job"), ("plugin", "Plugin")] {
            label { input type="radio" name="target" value=(value) checked[value == kind]; (title) }
        } }
        label.of-url { "URL" input name="url" value=[text("url", 0)] autocapitalize="off"; }
        label.of-url { "Headers" (editor("headers", "", 2)) small { "One on each line, such as Authorization: Bearer TOKEN." } }
        @if let Some(old) = old.filter(|it| !it.header_names.is_empty()) {
            label.of-url { input type="checkbox" name="drop"; "Drop those that I have not typed again: " (visible(&old.header_names)) }
        }
        label.of-job { "Job type" input name="job" value=[text("job", 0)] autocapitalize="off"; }
        label.of-job { "Retries" input type="number" min="0" name="retries" value=[text("job", 1)]; }
        label.of-job { "Script" (editor("script", script, 3)) small { "Only for the type shell. It reads the event from its standard input." } }
        label.of-plugin { "Plugin" input name="plugin" value=[text("plugin", 0)] autocapitalize="off"; }
        label.of-plugin { "Request" input name="request" value=(text("plugin", 1).map_or("hook", String::as_str)); }
        div.bar { button.primary { "Save" } a.button href="/event-hooks" { "Cancel" } }
    } }
}

pub(super) async fn new() -> PageResult {
    let name =
        html! { label { "Name" input name="name" required autofocus autocapitalize="off"; } };
    let page = Page::new("New hook").under("Hooks", "/event-hooks");
    page.command(["hook", "create", "NAME", "--on", "SOURCE", "--url", "URL"])
        .show(form(name, None, ""))
}

pub(super) async fn change(visit: Visit) -> PageResult {
    let old = find(&visit, &visit.query).await?;
    let Hook { name, source, .. } = &old.status.hook;
    let source = source.to_string();
    let script = editable(&old.script).filter(|_| visible(&source) == source);
    let script = script.ok_or_else(|| {
        invalid("a form would change some bytes of this hook. Use: aspen hook create --force")
    })?;
    let head = html! { (hidden("name", name.as_str())) (seen(definition(&old))) };
    let (kind, _) = target_texts(&old.status.hook.target);
    let words = [
        "hook",
        "create",
        name.as_str(),
        "--force",
        "--on",
        &source,
        &format!("--{kind}"),
        &kind.to_uppercase(),
    ];
    below(name, "Edit the hook").command(words).show(form(head, Some(&old), script))
}

fn header(line: &str) -> Result<Header, ApiError> {
    let (name, value) =
        line.split_once(':').ok_or_else(|| invalid("write each header as NAME: VALUE"))?;
    Ok(Header { name: name.trim().to_owned(), value: SecretText::new(value.trim().to_owned()) })
}

fn typed(form: &Form) -> Result<AddHook, ApiError> {
    let mut script = String::new();
    let mut headers = Vec::new();
    let target = match &*form.text("target")? {
        "job" => {
            script = form.lines("script")?;
            Target::Job { job_type: form.required("job")?, retries: form.optional("retries")? }
        }
        "plugin" => {
            Target::Plugin { plugin: form.required("plugin")?, request: form.required("request")? }
        }
        _ => {
            headers = form
                .lines("headers")?
                .lines()
                .filter(|it| !it.trim().is_empty())
                .map(header)
                .collect::<Result<_, _>>()?;
            Target::Webhook { url: form.required("url")? }
        }
    };
    let events: Result<Vec<EventType>, _> = form
        .text("events")?
        .split([',', ' '])
        .filter(|it| !it.is_empty())
        .map(str::parse)
        .collect();
    let mut events = events.map_err(|error| invalid(error.to_string()))?;
    events.sort_unstable();
    events.dedup();
    let hook =
        Hook { name: form.required("name")?, source: form.required("source")?, events, target };
    Ok(AddHook {
        hook,
        script: script.into(),
        should_replace: !form.bytes("seen").is_empty(),
        headers,
    })
}

pub(super) async fn save(visit: Visit, form: Form) -> PageResult {
    let add = typed(&form)?;
    let name = add.hook.name.clone();
    let is_webhook = |hook: &Hook| matches!(hook.target, Target::Webhook { .. });
    let mut had_secret = false;
    if add.should_replace {
        let old = find(&visit, &form).await?;
        ensure_seen(&form, definition(&old))?;
        had_secret = is_webhook(&old.status.hook);
        let is_missing =
            |name: &&str| !add.headers.iter().any(|it| it.name.eq_ignore_ascii_case(name));
        let lost = old.header_names.split_terminator(',').find(is_missing);
        if let Some(lost) = lost.filter(|_| is_webhook(&add.hook) && form.bytes("drop").is_empty())
        {
            return Err(
                invalid(format!("type the header {lost} again, or choose to drop it")).into()
            );
        }
    }
    let Some(secret) = visit.ask(add).await?.secret.filter(|_| !had_secret) else {
        return done(&address(&name), "Saved.");
    };
    below(&name, "The hook is saved").command(["hook", "show", name.as_str(), "--secret"]).show(
        html! {
            p { "Its receiver verifies requests with this secret (Standard Webhooks):" }
            (commands(&[secret.expose()]))
            a.button.primary href=(address(&name)) { "Done" }
        },
    )
}
