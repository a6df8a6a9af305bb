//! The tables on the web console's overview page: members, latencies, and what the systems are doing.

use aspen_api::status::{ClusterStatus, Count, WorkStatus};
use aspen_console_ui::text::visible;
use aspen_console_ui::{link, notice, table};
use maud::{Markup, html};
use net_console::{Number, age, size};

use super::{UNKNOWN, amount, milliseconds};

fn cell(value: Option<String>) -> Markup {
    html! { td.number { (value.as_deref().unwrap_or(UNKNOWN)) } }
}

/// A number, with a plus if there may be more.
fn at_least(count: u64, has_more: bool) -> String {
    format!("{}{}", Number(count), if has_more { "+" } else { "" })
}

pub(super) fn members(status: &ClusterStatus) -> Markup {
    let rows = html! { @for it in &status.members { tr {
        td { a href=[&it.page] { (visible(&it.name)) } " " small { (visible(&it.address)) } }
        td { @match (it.is_up, it.silent_seconds) {
            (true, _) => span.badge.good[it.role == "leader"] { (it.role) },
            (false, None) => span.badge.bad { "does not answer" },
            (false, Some(seconds)) => span.badge.bad { "silent for " (age(seconds)) },
        } }
        td { (visible(it.version.as_deref().unwrap_or(UNKNOWN))) }
        (cell(it.uptime_seconds.map(age)))
        (cell(it.requests_per_second.map(amount)))
        (cell(it.entries_behind.map(|count| Number(count).to_string())))
        (cell(it.memory_bytes.map(size)))
        (cell(it.free_bytes.map(size)))
    } } };
    html! {
        (table(&["Member", "State", "Version", " Up for", " Requests/s", " Behind", " Memory", " Free disk"], rows))
        @if status.member_count > status.members.len() {
            (notice(html! { "The first " (status.members.len()) " of " (status.member_count) "." }))
        }
    }
}

pub(super) fn latencies(status: &ClusterStatus) -> Markup {
    let rows = html! { @for it in &status.latencies { tr {
        td { @match &*it.name {
            "read" => "Reads",
            "write" => "Writes",
            "commit" => "Raft commits",
            "disk_sync" => "Disk writes",
            other => (other),
        } }
        (cell(it.p50_ms.map(milliseconds))) (cell(it.p99_ms.map(milliseconds)))
    } } };
    table(&["Latency", " p50", " p99"], rows)
}

/// The first things of one kind.
struct List {
    title: &'static str,
    columns: &'static [&'static str],
    rows: Vec<Markup>,
    /// How many there are; absent if the member cannot tell.
    all: Option<Count>,
}

fn of_coordination(status: &ClusterStatus) -> [List; 3] {
    let locks = status.lock_holders.iter().map(|it| {
        html! {
            td { (visible(&it.name)) }
            td.wrap { (visible(&it.holder)) " " small { (visible(&it.note)) } }
            td.number { (age(it.ends_in_ms.div_ceil(1_000))) }
        }
    });
    let queues = status.queues.iter().map(|it| html! {
        td { (named("/queues/queue", "name", &it.name)) }
        @for count in [it.ready, it.delayed, it.in_flight] { td.number { (at_least(count, it.has_more)) } }
        td.number.bad[it.dead > 0] { (at_least(it.dead, it.has_more)) }
    });
    let services = status.services.iter().map(|it| {
        html! {
            td { (visible(&it.name)) } td.number { (at_least(it.instances, it.has_more)) }
        }
    });
    let columns = &["Name", " Ready", " Delayed", " In flight", " Dead"];
    [
        List {
            title: "Locks",
            columns: &["Name", "Holder", " Ends in"],
            rows: locks.collect(),
            all: status.locks,
        },
        List { title: "Queues", columns, rows: queues.collect(), all: status.queue_count },
        List {
            title: "Services",
            columns: &["Name", " Instances"],
            rows: services.collect(),
            all: status.service_count,
        },
    ]
}

fn named(page: &str, field: &str, name: &str) -> Markup {
    html! { a href=(link(page, &[(field, name.as_bytes())])) { (visible(name)) } }
}

fn with_problem(page: &str, name: &str, problem: Option<&String>) -> Markup {
    html! { td.wrap { (named(page, "name", name)) @if let Some(problem) = problem { br; small.bad { (visible(problem)) } } } }
}

fn of_work(work: Option<&WorkStatus>) -> [List; 3] {
    let jobs = work.iter().flat_map(|it| &it.jobs).map(|it| html! {
        td { (named("/jobs", "type", &it.name)) }
        td.number.bad[it.workers == 0 && it.pending > 0] { (Number(it.workers)) }
        @for count in [it.pending, it.delayed, it.running, it.completed] { td.number { (Number(count)) } }
        td.number.bad[it.failed > 0] { (Number(it.failed)) }
    });
    let schedules = work.iter().flat_map(|it| &it.schedules).map(|it| {
        html! {
            (with_problem("/schedules/schedule", &it.name, it.problem.as_ref()))
            td { (visible(&it.when)) }
            td { (visible(it.last_job.as_deref().unwrap_or(UNKNOWN))) }
            (cell(it.next_in_ms.map(|ms| format!("in {}", age(ms.div_ceil(1_000))))))
        }
    });
    let hooks = work.iter().flat_map(|it| &it.hooks).map(|it| html! {
        (with_problem("/event-hooks/hook", &it.name, it.problem.as_ref()))
        td { (visible(&it.source)) } td { (visible(&it.target)) } td.number { (Number(it.events)) }
    });
    let list = |title, columns: &'static [&'static str], rows: Vec<Markup>| {
        let all = work.map(|it| {
            let longest = it.jobs.len().max(it.schedules.len()).max(it.hooks.len());
            Count { count: rows.len() as u64, has_more: it.has_more && rows.len() == longest }
        });
        List { title, columns, rows, all }
    };
    [
        list(
            "Jobs",
            &["Type", " Workers", " Pending", " Delayed", " Running", " Completed", " Failed"],
            jobs.collect(),
        ),
        list("Schedules", &["Name", "When", "Last job", " Next run"], schedules.collect()),
        list("Hooks", &["Name", "Source", "Target", " Events"], hooks.collect()),
    ]
}

fn plugins(status: &ClusterStatus) -> List {
    let rows = status.plugins.iter().map(
        |it| html! { @for text in [&it.name, &it.version, &it.state] { td { (visible(text)) } } },
    );
    let all = Some(Count { count: rows.len() as u64, has_more: false });
    List { title: "Plugins", columns: &["Name", "Version", "State"], rows: rows.collect(), all }
}

/// A table for each kind that has rows, and one line for the other kinds.
pub(super) fn others(status: &ClusterStatus) -> Markup {
    let mut lists = Vec::from(of_coordination(status));
    if !status.are_names_hidden {
        lists.extend(of_work(status.work.as_ref()).into_iter().chain([plugins(status)]));
    }
    let (bare, listed): (Vec<_>, Vec<_>) = lists.into_iter().partition(|list| list.rows.is_empty());
    html! { section #systems {
        @for List { title, columns, rows, all } in listed {
            h2 { (title) }
            (table(columns, html! { @for row in &rows { tr { (row) } } }))
            @if let Some(all) = all.filter(|all| all.has_more || all.count > rows.len() as u64) {
                (notice(html! { "The first " (rows.len()) " of " (at_least(all.count, all.has_more)) "." }))
            }
        }
        p.bar {
            @for list in bare { @match list.all {
                Some(all) => span.badge { (list.title) ": " (at_least(all.count, all.has_more)) },
                None => span.badge.warn { (list.title) ": cannot tell" },
            } }
            @if status.are_names_hidden { small { "Only administrators see names, backups and actions here." } }
        }
    } }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_stay_text_and_lists_say_what_they_leave_out() -> serde_json::Result<()> {
        let fields = "name holder note version when problem source target address".split(' ');
        let row: serde_json::Value = fields.map(|field| (field, "<img>\u{202e}")).collect();
        let status = serde_json::from_value(json!({
            "members": [row], "lock_holders": [row], "queues": [row], "plugins": [row],
            "work": { "jobs": [row], "schedules": [row], "hooks": [row] },
            "queue_count": { "count": 10_000, "has_more": true },
        }))?;
        let page = members(&status).0 + &others(&status).0;
        assert_eq!(page.matches("&lt;img&gt;").count(), 17);
        assert!(!page.contains("<img") && !page.contains('\u{202e}'));
        assert!(page.contains("The first 1 of 10,000+.") && page.contains("Services: cannot tell"));
        Ok(())
    }
}
