//! The status as one HTML page without other files.
//!
//! Invariant: every text that comes from outside passes through [`text`].

use aspen_api::status::{
    ClusterStatus, Count, HookStatus, JobTypeStatus, MemberStatus, ScheduleStatus, WorkStatus,
};
use maud::{DOCTYPE, Markup, PreEscaped, Render, html};
use net_console::{Number, age};

const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");
const UNKNOWN: &str = "–";

/// Escapes a text. Control characters, and characters that change the direction of text, appear as numbers.
fn text(text: &str) -> Markup {
    let is_hidden = |c: char| {
        c.is_control()
            || matches!(c, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
            || matches!(c, '\u{2060}'..='\u{206f}')
    };
    html! { @for c in text.chars() { @if is_hidden(c) { (c.escape_unicode()) } @else { (c) } } }
}

/// A text in which commands stand between backquotes.
fn with_commands(line: &str) -> Markup {
    html! {
        @for (at, part) in line.split('`').enumerate() {
            @if at % 2 == 0 { (text(part)) } @else { code { (text(part)) } }
        }
    }
}

/// The page. `nonce` tells the browser which style and script are ours.
pub(super) fn render(status: &ClusterStatus, nonce: &str) -> String {
    let seen_by = status.members.iter().find(|member| member.node_id == status.seen_by);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                noscript { meta http-equiv="refresh" content="5"; }
                title { (text(&status.summary)) }
                link rel="icon" href="data:,";
                style nonce=(nonce) { (PreEscaped(STYLE)) }
            }
            body {
                (health(status))
                p id="lost" class="alarm" role="status" hidden {}
                main { (numbers(status)) (sections(status)) }
                footer {
                    "Seen from node "
                    @if let Some(member) = seen_by { (name(member)) } @else { (status.seen_by) }
                    ". Also as " a href="status.json" { "JSON" }
                    ", as " a href="metrics" { "metrics for Prometheus" }
                    " and in a terminal: " code { "aspen-cli top" }
                }
                script nonce=(nonce) { (PreEscaped(SCRIPT)) }
            }
        }
    };
    page.into_string()
}

fn health(status: &ClusterStatus) -> Markup {
    html! {
        header id="health" data-live {
            p class="soft" {
                "Aspen"
                @if let Some(id) = &status.cluster { " cluster " (text(id)) }
                " · " a href="repos" { "Repositories" }
            }
            h1 class=(text(&status.health)) { (text(&status.health)) ": " (text(&status.summary)) }
            @if !status.reasons.is_empty() {
                ul { @for reason in &status.reasons { li { (with_commands(reason)) } } }
            }
        }
    }
}

/// Everything below the first numbers.
fn sections(status: &ClusterStatus) -> Markup {
    let all = [
        ("members", "Members", members(status)),
        ("latency", "Latency", latencies(status)),
        ("locks", "Locks", locks(status)),
        ("queues", "Queues", queues(status)),
        ("jobs", "Jobs", work(status, |work| &work.jobs, jobs)),
        ("schedules", "Schedules", work(status, |work| &work.schedules, schedules)),
        ("hooks", "Hooks", work(status, |work| &work.hooks, hooks)),
        ("services", "Services", services(status)),
        ("plugins", "Plugins", plugins(status)),
    ];
    html! {
        @for (id, title, content) in all {
            h2 { (title) }
            div id=(id) class="wide" data-live { (content) }
        }
    }
}

fn numbers(status: &ClusterStatus) -> Markup {
    let rows = [
        ("Reads/s", rate(status.reads_per_second)),
        ("Writes/s", rate(status.writes_per_second)),
        ("Keys", number(status.keys)),
        ("Data", size(status.data_bytes)),
        ("Leases", number(status.leases)),
        ("Watches", number(status.watches)),
    ];
    html! {
        dl id="numbers" data-live {
            @for (name, value) in rows { div { dt { (name) } dd { (value) } } }
        }
    }
}

fn number(number: u64) -> Markup {
    html! { (Number(number)) }
}

fn rate(rate: f64) -> Markup {
    if rate < 10.0 { rate.to_string().render() } else { number(rate as u64) }
}

fn size(size: Option<u64>) -> Markup {
    or_unknown(size.map(net_console::size))
}

fn or_unknown(value: Option<impl Render>) -> Markup {
    value.map_or_else(|| UNKNOWN.render(), |value| value.render())
}

fn count(count: Option<Count>) -> Markup {
    or_unknown(count.map(|Count { count, has_more }| at_least(count, has_more)))
}

/// A number, with a plus if there may be more.
fn at_least(count: u64, has_more: bool) -> Markup {
    html! { (Number(count)) @if has_more { "+" } }
}

fn alarm(content: Markup, is_bad: bool) -> Markup {
    if is_bad {
        html! { span class="alarm" { (content) } }
    } else {
        content
    }
}

/// A remark in a soft colour.
fn note(content: impl Render) -> Markup {
    html! { p class="soft" { (content) } }
}

/// A table; `head` names its columns. Narrow screens show a cell with the name of its column.
fn table<const N: usize>(
    class: &str,
    head: [&str; N],
    rows: impl Iterator<Item = [Markup; N]>,
) -> Markup {
    html! {
        table class=(class) {
            thead { tr { @for name in head { th scope="col" { (name) } } } }
            tbody {
                @for cells in rows {
                    tr { @for (name, cell) in head.iter().zip(cells) { td data-name=(name) { (cell) } } }
                }
            }
        }
    }
}

fn name(member: &MemberStatus) -> Markup {
    text(&member.name)
}

fn member_row(member: &MemberStatus) -> [Markup; 7] {
    let node = html! {
        @if let Some(page) = &member.page { a href=(text(page)) { (name(member)) } } @else { (name(member)) }
        " " small { (text(&member.address)) }
    };
    let state = match (member.is_up, member.silent_seconds) {
        (true, _) => text(&member.role),
        (false, None) => html! { "does not answer" },
        (false, Some(silent)) => html! { "silent for " (age(silent)) },
    };
    let uptime = html! {
        (or_unknown(member.uptime_seconds.map(age)))
        @if let Some(version) = &member.version { " " small { (text(version)) } }
    };
    [
        node,
        alarm(state, !member.is_up),
        uptime,
        or_unknown(member.requests_per_second.map(rate)),
        or_unknown(member.entries_behind.map(number)),
        size(member.memory_bytes),
        size(member.free_bytes),
    ]
}

fn members(status: &ClusterStatus) -> Markup {
    let head = ["Node", "State", "Up for", "Requests/s", "Behind", "Memory", "Free disk"];
    let shown = status.members.len();
    html! {
        (table("members cards", head, status.members.iter().map(member_row)))
        @if status.member_count > shown { p { "The first " (shown) " of " (status.member_count) "." } }
    }
}

fn latencies(status: &ClusterStatus) -> Markup {
    let time = |ms: Option<f64>| or_unknown(ms.map(|ms| format!("{ms} ms")));
    let rows = status.latencies.iter().map(|latency| {
        let name = match &*latency.name {
            "read" => "Reads",
            "write" => "Writes",
            "commit" => "Raft commits",
            "disk_sync" => "Disk writes",
            other => other,
        };
        [text(name), time(latency.p50_ms), time(latency.p99_ms)]
    });
    table("", ["Of", "p50", "p99"], rows)
}

/// A table with `shown` of `all` rows, or only their count if the caller may not see names.
fn named(status: &ClusterStatus, all: Option<Count>, shown: usize, table: Markup) -> Markup {
    let has_more = all.is_some_and(|all| all.has_more || all.count > shown as u64);
    html! {
        @if status.are_names_hidden {
            @if all.is_some() { p { (count(all)) } }
            (note("Only callers with an admin token see names."))
        } @else if shown == 0 {
            (note("None."))
        } @else {
            (table)
            @if has_more { p { "The first " (shown) " of " (count(all)) "." } }
        }
    }
}

fn locks(status: &ClusterStatus) -> Markup {
    let rows = status.lock_holders.iter().map(|lock| {
        let holder = html! {
            (text(&lock.holder))
            @if !lock.note.is_empty() { " " small { (text(&lock.note)) } }
        };
        [text(&lock.name), holder, age(lock.ends_in_ms.div_ceil(1_000)).render()]
    });
    let table = table("names", ["Name", "Holder", "Ends in"], rows);
    named(status, status.locks, status.lock_holders.len(), table)
}

fn queues(status: &ClusterStatus) -> Markup {
    let rows = status.queues.iter().map(|queue| {
        let [ready, delayed, in_flight, dead] =
            [queue.ready, queue.delayed, queue.in_flight, queue.dead]
                .map(|count| at_least(count, queue.has_more));
        [text(&queue.name), ready, delayed, in_flight, alarm(dead, queue.dead > 0)]
    });
    let table = table("", ["Name", "Ready", "Delayed", "In flight", "Dead"], rows);
    named(status, status.queue_count, status.queues.len(), table)
}

/// One list of jobs, schedules or hooks.
fn work<T>(
    status: &ClusterStatus,
    list: fn(&WorkStatus) -> &Vec<T>,
    table: fn(&[T]) -> Markup,
) -> Markup {
    match &status.work {
        Some(work) if work.has_more && !list(work).is_empty() => html! {
            (table(list(work)))
            (note(with_commands("The list may be cut. `aspen-cli` shows all.")))
        },
        Some(work) => named(status, None, list(work).len(), table(list(work))),
        None if status.are_names_hidden => named(status, None, 0, Markup::default()),
        None => note("Unknown: no leader answers."),
    }
}

fn jobs(types: &[JobTypeStatus]) -> Markup {
    let rows = types.iter().map(|of| {
        let workers = alarm(number(of.workers), of.workers == 0 && of.pending > 0);
        let [pending, delayed, running, completed] =
            [of.pending, of.delayed, of.running, of.completed].map(number);
        let failed = alarm(number(of.failed), of.failed > 0);
        [text(&of.name), workers, pending, delayed, running, completed, failed]
    });
    let head = ["Type", "Workers", "Pending", "Delayed", "Running", "Completed", "Failed"];
    table("cards counts", head, rows)
}

/// A name, with a problem below it.
fn with_problem(name: &str, problem: Option<&String>) -> Markup {
    html! {
        (text(name))
        @if let Some(problem) = problem { " " small class="alarm" { (text(problem)) } }
    }
}

fn schedules(schedules: &[ScheduleStatus]) -> Markup {
    let rows = schedules.iter().map(|of| {
        let next = or_unknown(of.next_in_ms.map(|ms| format!("in {}", age(ms.div_ceil(1_000)))));
        let last = or_unknown(of.last_job.as_deref().map(text));
        [with_problem(&of.name, of.problem.as_ref()), text(&of.when), last, next]
    });
    table("names", ["Name", "When", "Last job", "Next run"], rows)
}

fn hooks(hooks: &[HookStatus]) -> Markup {
    let rows = hooks.iter().map(|of| {
        let route = html! { (text(&of.source)) " " small { (text(&of.target)) } };
        [with_problem(&of.name, of.problem.as_ref()), route, number(of.events)]
    });
    table("names", ["Name", "Source and target", "Events"], rows)
}

fn services(status: &ClusterStatus) -> Markup {
    let rows =
        status.services.iter().map(|of| [text(&of.name), at_least(of.instances, of.has_more)]);
    let table = table("", ["Name", "Instances"], rows);
    named(status, status.service_count, status.services.len(), table)
}

fn plugins(status: &ClusterStatus) -> Markup {
    let rows = status.plugins.iter().map(|of| [text(&of.name), text(&of.version), text(&of.state)]);
    named(status, None, status.plugins.len(), table("words", ["Name", "Version", "State"], rows))
}

#[cfg(test)]
mod tests {
    use super::super::report::{tests::named, without_names};
    use super::*;

    #[test]
    fn hostile_names_are_shown_as_text() {
        let hostile = "</td><script>alert('1')</script><img src=x onerror=\"a()\">&amp;\u{202e}";
        let page = render(&named(hostile), "abc");
        let shown = "&lt;/td&gt;&lt;script&gt;alert('1')&lt;/script&gt;&lt;img src=x \
                     onerror=&quot;a()&quot;&gt;&amp;amp;\\u{202e}";
        // A lock, its holder and note, a queue, a plugin and its version, a reason, the node's version, and its
        // machine in the title, the headline, the table and the footer.
        assert_eq!(page.matches(shown).count(), 12, "{page}");
        assert_eq!(page.matches("<script").count(), 1);
        assert!(!page.contains("<img") && !page.contains('\u{202e}'));
    }

    #[test]
    fn hostile_texts_of_schedules_and_hooks_are_shown_as_text() {
        let text = || "<img>".to_owned();
        let schedule =
            ScheduleStatus { when: text(), problem: Some(text()), ..ScheduleStatus::default() };
        let hook = HookStatus {
            source: text(),
            target: text(),
            problem: Some(text()),
            ..HookStatus::default()
        };
        let work =
            WorkStatus { schedules: vec![schedule], hooks: vec![hook], ..WorkStatus::default() };
        let status = ClusterStatus { work: Some(work), ..ClusterStatus::default() };
        assert_eq!(render(&status, "").matches("&lt;img&gt;").count(), 5);
        assert!(!render(&without_names(status), "").contains("img&gt;"));
    }

    #[test]
    fn a_page_with_too_many_queues_says_how_many_there_are() {
        assert!(render(&named("a"), "").contains("The first 1 of 1,000,000+."));
        let hidden = render(&without_names(named("secret-name")), "");
        assert!(hidden.contains("admin token") && hidden.contains("1,000,000+"));
        assert_eq!(
            hidden.matches("secret-name").count(),
            6,
            "in the reason, and as machine and version alone"
        );
    }

    #[test]
    fn commands_stand_out() {
        let shown = with_commands("Full. Run `rm <x>`, or `df`").into_string();
        assert_eq!(shown, "Full. Run <code>rm &lt;x&gt;</code>, or <code>df</code>");
    }
}
