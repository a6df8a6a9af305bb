//! The web console's forms that move, stop and start a daemon. An order returns at once, and the daemon's live
//! page shows its effect.

use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_console_ui::text::visible;
use aspen_console_ui::{Form, Page, PageResult, Stop, Visit, button, done, hidden, table};
use maud::html;
use net_daemons::DaemonInfo;
use net_types::NodeId;

use super::{about, address, info};
use crate::mesh::{Members, audit, daemons, failed, name_of};

fn under(title: String, name: &str) -> Page {
    Page::new(title).under("Daemons", "/daemons").under(name, address(name, ""))
}

pub(super) async fn nodes(visit: Visit) -> PageResult {
    let name = name_of(&visit.query)?;
    let location = daemons(&visit, &name)?.why(&name).await.map_err(failed)?;
    let members = Members::of(&visit).await?;
    let rows = html! { @for it in &location.nodes { tr {
        td { b { (members.names([it.node])) } }
        td {
            @if location.host == Some(it.node) { span.badge.good { "runs here" } }
            @else if !it.has_answered { span.bad { "does not answer" } }
            @else if it.is_closed { span.warn { "out of service" } }
            @else if !it.is_able { span.warn { "lacks the program or the requirement" } }
            @else { (button("/daemons/move", &[("name", name.as_bytes()), ("to", it.node.to_string().as_bytes())], "Move here")) }
            @if let Some(avoided) = &it.avoided { " " span.warn { "avoided: " (members.rename(&avoided.reason)) } }
        }
        td.soft { (visible(it.zone.as_deref().unwrap_or("–"))) }
        @if it.has_answered { td.number { (it.daemons) } td.number { (it.cpu_percent.round()) " %" } } @else { td colspan="2" {} }
    } } };
    under(format!("Move {name}"), &name).command(["daemon", "why", &name]).show(html! {
        p.soft { "The best node comes first. Outlook: " (members.rename(&location.outlook)) "." }
        (table(&["Node", "Choice", "Zone", " Other daemons", " CPU"], rows))
    })
}

/// Asks, and fails if the daemon has stopped, or has another host or program than the question showed.
async fn confirm(
    visit: &Visit,
    form: &Form,
    page: Page,
    effect: &str,
    verb: &str,
) -> Result<DaemonInfo, Stop> {
    let daemon = info(visit, &name_of(form)?).await?;
    let members = Members::of(visit).await?;
    let version = format!("{:?} {}", daemon.host, daemon.settings.program);
    if !daemon.is_wanted || form.is_confirmed() && form.text("version")? != version {
        return Err(ApiError::new(
            ErrorCode::Conflict,
            "the daemon has stopped, moved or changed, so nothing was done. Open it again",
        )
        .into());
    }
    form.confirm(
        page,
        html! { p { (effect) } (about(visit, &members, &daemon)) (hidden("version", version)) },
        verb,
    )?;
    Ok(daemon)
}

pub(super) async fn move_to(visit: Visit, form: Form) -> PageResult {
    let name = name_of(&form)?;
    let to = form.required("to")?;
    let daemons = daemons(&visit, &name)?;
    let members = Members::of(&visit).await?;
    let target =
        members.0.get(&to).ok_or_else(|| invalid("that node is no member of the cluster"))?;
    let page = under(format!("Move {name} to {target}?"), &name)
        .command(["daemon", "migrate", &name, "--to", target]);
    let effect = format!(
        "The daemon takes its state to {target}, and loses no event. It is then pinned there: rebalancing no longer moves it."
    );
    let seen = confirm(&visit, &form, page, &effect, "Move").await?;
    audit(&visit, format!("move the daemon {name} to {target}")).await?;
    daemons.move_if_unchanged(seen, NodeId(to)).await.map_err(failed)?;
    done(&address(&name, ""), &format!("Asked the daemon to move to {target}."))
}

pub(super) async fn stop(visit: Visit, form: Form) -> PageResult {
    let name = name_of(&form)?;
    let page = under(format!("Stop {name}?"), &name).command(["daemon", "stop", &name]);
    let seen = confirm(
        &visit,
        &form,
        page,
        "The daemon and its replicas handle no events until you start it again. Its state stays.",
        "Stop",
    )
    .await?;
    audit(&visit, format!("stop the daemon {name}")).await?;
    daemons(&visit, &name)?.stop_if_unchanged(seen).await.map_err(failed)?;
    done(&address(&name, ""), "Asked the daemon to stop.")
}

pub(super) async fn start(visit: Visit, form: Form) -> PageResult {
    let name = name_of(&form)?;
    // Only a daemon that exists gets a line in the audit.
    info(&visit, &name).await?;
    audit(&visit, format!("start the daemon {name}")).await?;
    daemons(&visit, &name)?.start(&name).await.map_err(failed)?;
    done(&address(&name, ""), "Asked the daemon to start.")
}
