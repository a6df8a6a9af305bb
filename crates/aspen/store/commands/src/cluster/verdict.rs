//! The `aspen cluster health` and `aspen cluster lost` commands: print one member's report on all members and
//! all data.

use aspen_api::status::{GetVerdict, ListLost};
use aspen_api::{ErrorCode, MemberId};
use aspen_client::Client;
use aspen_command::members::{member, servers_and_agents};
use aspen_command::{Columns, Exit, Failure, Outcome, columns};
use net_commands::Printer;
use net_commands::health::{counted, listed, to_json, to_text};
use net_health::{Condition, Status, Verdict};
use net_host::health::{LostPage, LostUnit};
use serde_json::json;

fn invalid(error: &serde_json::Error) -> Failure {
    Failure::other(format!("invalid answer: {error}"))
}

/// The verdict, with the names of things if the token allows them.
pub(super) async fn ask(
    client: &Client,
    (without, is_for_good): (&[MemberId], bool),
    printer: &Printer,
) -> Result<Verdict, Failure> {
    let request = |has_names| GetVerdict { has_names, without: without.to_vec(), is_for_good };
    let ask = async || {
        let answer = match client.send(request(true)).await {
            Err(error) if error.code == ErrorCode::Forbidden => client.send(request(false)).await,
            answer => answer,
        };
        serde_json::from_str(&answer?.json).map_err(|error| invalid(&error))
    };
    counted(ask, printer).await
}

pub(super) async fn health(
    client: &Client,
    without: &[String],
    printer: &Printer,
) -> Result<Outcome, Failure> {
    let mut ids = Vec::new();
    let mut names = Vec::new();
    if !without.is_empty() {
        let told = servers_and_agents(client).await?;
        for name in without {
            let id = member(&told, name)?.node_id;
            ids.push(id);
            names.push(told.name(id));
        }
    }
    let verdict = ask(client, (&ids, false), printer).await?;
    let names = names.join(", ");
    let text = match verdict.status {
        _ if without.is_empty() => to_text(&verdict),
        Status::Healthy => format!("you may stop {names}: nothing would stop or be at risk"),
        _ => format!("do not stop {names} now:{}", listed(&verdict)),
    };
    let outcome = Outcome::new(to_json(&verdict), text);
    Ok(if verdict.status == Status::Healthy { outcome } else { outcome.negative() })
}

pub(super) async fn lost(client: &Client, printer: &Printer) -> Result<Outcome, Failure> {
    let mut all = LostPage::default();
    let mut after = None;
    loop {
        let answer = client.send(ListLost { after }).await?;
        let page: LostPage = serde_json::from_str(&answer.json).map_err(|error| invalid(&error))?;
        all.units.extend(page.units);
        all.failures.extend(page.failures);
        all.checked += page.checked;
        let Some(next) = page.next else { break };
        after = Some(json!(next).to_string());
        printer.progress(&format!("checked {}, found {}", all.checked, all.units.len()));
    }
    all.units.sort_by(|a, b| (&a.kind, &a.name, b.condition).cmp(&(&b.kind, &b.name, a.condition)));
    all.units.dedup_by(|a, b| (&a.kind, &a.name) == (&b.kind, &b.name));
    Ok(show_lost(&all))
}

fn show_lost(LostPage { units, failures, .. }: &LostPage) -> Outcome {
    let is_lost = |unit: &LostUnit| unit.condition == Condition::Lost;
    let columns: Columns<LostUnit> =
        columns!(|it| { kind: it.kind, condition "STATE": it.condition, name: it.name });
    let empty = if failures.is_empty() { "nothing is lost" } else { "cannot check all data" };
    let mut outcome = Outcome::list(&columns, units, empty).with("failures", failures);
    if !units.iter().all(is_lost) {
        outcome = outcome.and_note("a member that does not answer may have the unreachable ones");
    }
    outcome = failures.iter().fold(outcome, |outcome, failure| outcome.and_note(failure));
    match (units.is_empty(), failures.is_empty()) {
        (true, true) => outcome,
        (true, false) => Outcome { exit: Exit::NotConnected, ..outcome },
        (false, _) => outcome.negative(),
    }
}
