//! The web console's audit page: merges the cluster's audit rows with the entries of the [`mesh`], newest
//! first.

mod mesh;

use std::sync::Arc;

use aspen_api::cluster::GetLeader;
use aspen_api::kv::{Consistency, Order, ScanKeys};
use aspen_api::service::Services;
use aspen_api::{ApiError, invalid};
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{Page, PageResult, Visit, empty, link, notice, pager, search, table};
use aspen_table::{AUDIT, AuditLine, Hex};
use axum::routing::get;
use axum::{Extension, Router};
use maud::{Markup, html};
pub(crate) use mesh::MeshAudit;
use net_operators::describe::AuditDescription;

use crate::limits::{LATEST_ACTIONS, MAX_SEARCHED_AUDIT_ENTRIES};

/// The position of a deed in one of the two sources.
type Position = (u64, u64);
const END: Position = (u64::MAX, u64::MAX);

pub(crate) fn routes(mesh: MeshAudit) -> Router<Services> {
    Router::new().route("/", get(list)).layer(Extension(mesh))
}

#[derive(Default)]
struct Filter {
    who: String,
    /// In small letters.
    text: String,
}

impl Filter {
    fn takes(&self, deed: &AuditDescription) -> bool {
        // A delegated token is called `alice/ci`, and an operator's name may follow.
        let is_by = deed
            .by
            .strip_prefix(&self.who)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', ' ']));
        (self.who.is_empty() || is_by)
            && [&deed.by, &deed.what].iter().any(|it| it.to_lowercase().contains(&self.text))
    }
}

struct Found {
    deeds: Vec<Arc<AuditDescription>>,
    /// Where the rows and the mesh continue.
    next: Option<[Position; 2]>,
    /// What may be missing, and why.
    gap: Option<String>,
}

/// This member's rows before a position, and whether it has more.
async fn rows(
    visit: &Visit,
    before: Position,
    most: usize,
) -> Result<(Vec<(Position, Arc<AuditDescription>)>, bool), ApiError> {
    let Some(range) = AUDIT.scan().before(&(Hex(before.0), Hex(before.1))).range()? else {
        return Ok((Vec::new(), false));
    };
    let order = Order::Descending;
    let limit = Some(most as u32);
    let consistency = Consistency::Stale;
    let page = visit.ask(ScanKeys { order, limit, consistency, ..ScanKeys::newest(range) }).await?;
    let has_more = page.is_truncated();
    let rows = page.entries.into_iter().map(|entry| {
        let row = AUDIT.row(&entry.key, entry.item)?;
        let AuditLine { at_ms, by, what, effect } = row.value;
        Ok((
            (row.key.0.0, row.key.1.0),
            Arc::new(AuditDescription { at_ms, by, what, effect: effect.word() }),
        ))
    });
    Ok((rows.collect::<Result<_, ApiError>>()?, has_more))
}

async fn find(
    visit: &Visit,
    mesh: &MeshAudit,
    filter: &Filter,
    mut before: [Position; 2],
    most: usize,
) -> Result<Found, ApiError> {
    let copied = mesh.read(visit).await?;
    let searched = if filter.who.is_empty() && filter.text.is_empty() {
        most
    } else {
        MAX_SEARCHED_AUDIT_ENTRIES
    };
    let (rows, has_more_rows) = rows(visit, before[0], searched + 1).await?;
    let leader = visit.ask(GetLeader {}).await?.leader;
    let copied = copied.borrow();
    let entries = copied
        .deeds
        .range(..before[1])
        .rev()
        .take(searched + 1)
        .map(|(at, deed)| (*at, deed.clone()));
    let mut sources = [rows, entries.collect()].map(|it| it.into_iter().peekable());
    let mut deeds = Vec::new();
    for _ in 0..searched {
        let [row, entry] = sources.each_mut().map(|it| it.peek().map(|(_, deed)| deed.at_ms));
        let newer = usize::from(entry > row);
        let is_over = deeds.len() == most || row.is_none() && has_more_rows;
        let Some((position, deed)) = sources[newer].next_if(|_| !is_over) else { break };
        before[newer] = position;
        deeds.extend(Some(deed).filter(|deed| filter.takes(deed)));
    }
    let next = (has_more_rows || sources.iter().any(|it| it.len() > 0)).then_some(before);
    let missing = |why: &str| {
        Some(format!("Actions on nodes, logs, blobs and daemons may be missing: {}.", visible(why)))
    };
    let gap = match &copied.outcome {
        _ if leader.is_none() => {
            Some("Actions may be missing: this member knows no leader.".to_owned())
        }
        None => missing("they are still being read"),
        Some(Err(why)) => missing(why),
        Some(Ok(())) if copied.is_cut && sources[1].len() == 0 => {
            missing("only the command shows the oldest")
        }
        Some(Ok(())) => None,
    };
    Ok(Found { deeds, next, gap })
}

fn author(deed: &AuditDescription) -> Markup {
    html! {
        @if deed.by.is_empty() { span.soft { "(no token)" } }
        @else { a href=(link("/audit", &[("who", deed.by.as_bytes())])) { (visible(&deed.by)) } }
    }
}

fn effect(deed: &AuditDescription) -> Markup {
    let tone = match deed.effect {
        "done" => "good",
        "failed" | "refused" => "bad",
        _ => "warn",
    };
    html! { span.badge.(tone) { (deed.effect) } }
}

/// The newest actions, for the overview.
pub(crate) async fn latest(visit: &Visit, mesh: &MeshAudit) -> Result<Markup, ApiError> {
    let Found { deeds, gap, .. } =
        find(visit, mesh, &Filter::default(), [END; 2], LATEST_ACTIONS).await?;
    Ok(html! { ul.box.feed {
        @for deed in &deeds { li {
            (author(deed))
            span.grow.clipped { (visible(&deed.what)) }
            @if deed.effect != "done" { (effect(deed)) }
            small { (when(deed.at_ms, visit.now_ms())) }
        } }
        @if let Some(gap) = gap { li.soft { (gap) } }
        @else if deeds.is_empty() { li.soft { "Logins, deletions, and changes of rights and members appear here." } }
    } })
}

fn cursor(text: &str) -> Result<[Position; 2], ApiError> {
    match text.split_terminator('.').map(str::parse).collect::<Result<Vec<u64>, _>>().as_deref() {
        Ok([]) => Ok([END; 2]),
        Ok(&[revision, row, at_ms, entry]) => Ok([(revision, row), (at_ms, entry)]),
        _ => Err(invalid("the link is damaged")),
    }
}

async fn list(visit: Visit, Extension(mesh): Extension<MeshAudit>) -> PageResult {
    let who = visit.query.text("who")?;
    let text = visit.query.text("q")?;
    let before = cursor(&visit.query.text("before")?)?;
    let filter = Filter { who: who.clone(), text: text.to_lowercase() };
    let Found { deeds, next, gap } = find(&visit, &mesh, &filter, before, PAGE_ROWS).await?;
    let next = next.map(|[(revision, row), (at_ms, entry)]| {
        let before = format!("{revision}.{row}.{at_ms}.{entry}");
        link(
            "/audit",
            &[("who", who.as_bytes()), ("q", text.as_bytes()), ("before", before.as_bytes())],
        )
    });
    let rows = html! { @for deed in &deeds { tr {
        td.soft { (when(deed.at_ms, visit.now_ms())) } td { (author(deed)) } td.wrap { (visible(&deed.what)) } td { (effect(deed)) }
    } } };
    let page = match &*who {
        "" => Page::new("Audit").command(["admin", "audit"]),
        who => Page::new(format!("Actions of {who}"))
            .under("Audit", "/audit")
            .command(["admin", "audit", "--who", who]),
    };
    page.show(html! {
        (search("q", &text, "Search names and actions", &[("who", who.as_bytes())]))
        div #audit data-live {
            @if let Some(gap) = &gap { (notice(html! { (gap) })) }
            @if !deeds.is_empty() {
                (table(&["When", "Who", "What", "Result"], rows))
            } @else if next.is_none() && gap.is_none() {
                (empty("No actions found", "The audit has logins, deletions, and changes of rights and members.", &[]))
            }
            @if next.is_some() && deeds.len() < PAGE_ROWS {
                (notice(html! { "This page has searched only a part of the audit. Continue with Next." }))
            }
            (pager(None, next))
        }
    })
}
