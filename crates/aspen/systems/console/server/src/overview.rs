//! The web console's overview page: the cluster's health, and what to do about problems.
//!
//! Invariant: no part of it waits for a majority or for a silent member. A part that cannot be read says so.

mod charts;
mod lists;
mod map;

use aspen_api::service::Services;
use aspen_api::status::{ClusterStatus, MemberStatus};
use aspen_api::{ApiError, ErrorCode};
use aspen_console::{Backups, GetOverview, MemberReport};
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{Page, PageResult, Visit, alert, commands};
use axum::http::Uri;
use axum::response::{IntoResponse, Redirect};
use axum::routing::get;
use axum::{Extension, Router};
use maud::{Markup, html};
use net_console::{Number, age, size};

use crate::audit::{self, MeshAudit};

/// Stands for a number that is not known.
const UNKNOWN: &str = "–";

pub(crate) fn routes(audit: MeshAudit) -> Router<Services> {
    Router::new().route("/", get(show)).fallback(elsewhere).layer(Extension(audit))
}

async fn elsewhere(address: Uri) -> PageResult {
    // The router gives a page no request for its own path with a slash at the end.
    let section = address.path().strip_suffix('/').and_then(|path| path.strip_prefix('/'));
    match section.filter(|name| name.bytes().all(|byte| byte.is_ascii_lowercase())) {
        Some(name) => Ok(Redirect::permanent(&format!("/{name}")).into_response()),
        None => {
            Err(ApiError::new(ErrorCode::NotFound, "the console has no page at this address")
                .into())
        }
    }
}

/// A member in the map and in the charts.
struct ChartedMember<'o> {
    status: &'o MemberStatus,
    report: &'o MemberReport,
    /// The class of its colour.
    colour: String,
}

/// By zone and name.
fn drawn<'o>(status: &'o ClusterStatus, reports: &'o [MemberReport]) -> Vec<ChartedMember<'o>> {
    let pair = |it: &'o MemberReport| {
        Some((status.members.iter().find(|own| own.node_id == it.member.0)?, it))
    };
    let mut all: Vec<_> = reports.iter().filter_map(pair).collect();
    all.sort_by_key(|(status, report)| (&report.zone, &status.name));
    let all = all.into_iter().enumerate();
    all.map(|(at, (status, report))| ChartedMember {
        status,
        report,
        colour: format!("series-{at}"),
    })
    .collect()
}

async fn show(visit: Visit, Extension(mesh): Extension<MeshAudit>) -> PageResult {
    visit.person.require_login()?;
    let has_names = visit.person.is_admin();
    let (overview, actions) =
        tokio::join!(visit.ask(GetOverview { has_names }), audit::latest(&visit, &mesh));
    let overview = overview?;
    let page = Page::new("Overview").command(["cluster", "health"]).command(["top"]);
    let Some(status) = &overview.status else {
        return page.show(html! { div #overview data-live {
            section.verdict { h2 { "Checking" } p { "Not all members have answered yet. " a href="" { "Look again" } } }
        } });
    };
    let mut status: ClusterStatus = serde_json::from_str(&status.json)
        .map_err(|error| ApiError::new(ErrorCode::InternalError, error.to_string()))?;
    status.members.sort_by(|one, other| one.name.cmp(&other.name));
    let members = drawn(&status, &overview.members);
    let own = status.members.iter().find(|member| member.node_id == status.seen_by);
    page.show(html! { div #overview data-live {
        (verdict(&status))
        div.halves { (map::map(&members, status.member_count)) (numbers(&status)) }
        section { (charts::charts(&members, &visit.query.text("last")?, visit.now_ms())?) }
        section { h2 { "Members" } (lists::members(&status)) }
        @if has_names { div.halves {
            section #backups { h2 { "Backups" } (backups(overview.backups.as_ref(), visit.now_ms())) }
            section #latest { h2 { a href="/audit" { "Latest actions" } } (actions.unwrap_or_else(|error| alert(&error))) }
        } }
        (lists::others(&status))
        p { small {
            "Seen from " (own.map_or_else(|| format!("node {}", status.seen_by), |own| visible(&own.name)))
            ". Programs read " code { "/status.json" } " and " code { "/metrics" } "."
        } }
    } })
}

/// A text in which commands stand between backquotes.
fn with_commands(line: &str) -> Markup {
    html! { @for (at, part) in line.split('`').enumerate() {
        @if at % 2 == 0 { (visible(part)) } @else { code { (visible(part)) } }
    } }
}

fn verdict(status: &ClusterStatus) -> Markup {
    let (tone, word, sign) = match &*status.health {
        "healthy" => ("good", "Healthy", "m7 12.5 3.5 3.5 6.5-7"),
        "degraded" => ("warn", "Degraded", "M12 7v6m0 4v0"),
        "unhealthy" => ("bad", "Unhealthy", "m8 8 8 8m0-8-8 8"),
        _ => ("warn", "Unknown", "M7 12v0m5 0v0m5 0v0"),
    };
    html! { section.verdict.(tone) {
        svg viewBox="0 0 24 24" aria-hidden="true" { circle cx="12" cy="12" r="12" {} path d=(sign) {} }
        h2 { (word) }
        p { (visible(&status.summary)) "." }
        @if let Some(id) = &status.cluster { small { "Cluster " (visible(id)) } }
        @if !status.reasons.is_empty() { ul { @for reason in &status.reasons { li { (with_commands(reason)) } } } }
    } }
}

/// A number with few digits after the point.
fn amount(value: f64) -> String {
    match value {
        ..1.0 => ((value * 100.0).round() / 100.0).to_string(),
        ..10.0 => ((value * 10.0).round() / 10.0).to_string(),
        _ => Number(value.round() as u64).to_string(),
    }
}

fn milliseconds(ms: f64) -> String {
    format!("{} ms", amount(ms))
}

fn numbers(status: &ClusterStatus) -> Markup {
    let has_rates = status.members.iter().any(|member| member.requests_per_second.is_some());
    let all = [
        ("Reads/s", has_rates.then(|| amount(status.reads_per_second))),
        ("Writes/s", has_rates.then(|| amount(status.writes_per_second))),
        ("Watches", Some(Number(status.watches).to_string())),
        ("Keys and rows", Some(Number(status.keys).to_string())),
        ("Their size", status.data_bytes.map(size)),
        ("Leases", Some(Number(status.leases).to_string())),
    ];
    html! { div.box.now {
        dl { @for (title, value) in all { div { dt { (title) } dd { (value.as_deref().unwrap_or(UNKNOWN)) } } } }
        (lists::latencies(status))
    } }
}

fn backups(backups: Option<&Backups>, now_ms: u64) -> Markup {
    let Some(Backups { schedules }) = backups else {
        return html! { p.alert.warn { "Cannot tell: no leader has listed them." } };
    };
    html! { ul.box.feed {
        @if schedules.is_empty() { li {
            p { "No backup is scheduled. This command shows how to begin:" }
            (commands(&["aspen backup schedule create --help"]))
        } }
        @for it in schedules { li {
            b.grow { (visible(&it.location)) }
            @match it.last_backup_ms {
                Some(at_ms) => span.good[it.failure.is_none()] { "Saved " (when(at_ms, now_ms)) },
                None => span.warn { "No backup yet" },
            }
            p.soft {
                @if it.due_ms > now_ms { "Next in " (age((it.due_ms - now_ms) / 1_000)) } @else { "Due now" }
                " · " code { (visible(&it.cron)) } " " (visible(&it.timezone))
            }
            @if let Some(failure) = &it.failure { p.bad { "The last attempt has failed: " (visible(failure)) } }
        } }
    } }
}
