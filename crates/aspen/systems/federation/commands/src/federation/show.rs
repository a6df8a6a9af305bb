//! Formats sources, followers and conflicts as text and JSON for `aspen federation`.

use aspen_command::{Columns, Failure, Outcome, Printer, columns};
use aspen_federation::{
    Announcement, Conflict, ConflictList, FederationStatus, Item, Offer, ShareStatus, SourceStatus,
};
use net_commands::write_text;
use serde_json::{Value, json};

pub(super) const SOURCE: Columns<SourceStatus> = columns!(|it| {
    name "SOURCE": it.name,
    state: it.state.name(),
    lag_ms: it.lag_ms,
    last_contact_ms: it.contact_ms,
    keys: it.keys,
    conflicts: it.conflicts,
    priority: it.priority,
    under: it.under.to_string(),
    followed: Item::list(&it.items);
    key: it.key.to_string(),
    items: items(&it.items),
    forwards: it.forwards,
    error: it.error,
    revision: it.revision.0,
    skipped_changes: it.skipped,
    split_transactions: it.split,
});

const FOLLOWER: Columns<ShareStatus> = columns!(|it| {
    name "FOLLOWER": it.name,
    state: match it.key {
        Some(_) => "accepted",
        None if it.is_expired => "expired",
        None => "invited",
    },
    last_contact_ms: it.contact_ms,
    shared: Item::list(&it.items);
    key: it.key.map(|key| key.to_string()),
    items: items(&it.items),
});

const CONFLICT: Columns<Conflict> =
    columns!(|it| { source: it.source, what: it.what, why: it.why });

pub(super) fn items(items: &[Item]) -> Value {
    items.iter().map(|item| json!({ "kind": item.kind.name(), "name": item.name })).collect()
}

/// What an operator should know beyond the table.
pub(super) fn notes(it: &SourceStatus) -> Vec<String> {
    let counts = [
        (it.conflicts, "conflicts", "See: aspen federation conflicts"),
        (it.skipped, "skipped changes", "The leader's log names keys that cannot be copied"),
        (it.split, "split transactions", "They were too large for one step"),
    ];
    let counts = counts
        .into_iter()
        .filter(|it| it.0 > 0)
        .map(|(count, what, advice)| format!("{what}: {count}. {advice}"));
    it.error.clone().into_iter().chain(counts).map(|note| format!("{}: {note}", it.name)).collect()
}

/// People get two tables, and programs one document.
pub(super) fn status(printer: &Printer, all: &FederationStatus) -> Result<Outcome, Failure> {
    let sources = Outcome::list(&SOURCE, &all.sources, "");
    let followers = Outcome::list(&FOLLOWER, &all.shares, "");
    if printer.is_json() || printer.is_csv() {
        let outcome = Outcome::new(json!({ "name": all.name, "key": all.key.to_string() }), "");
        return Ok(outcome
            .with("sources", &sources.json["items"])
            .with("followers", &followers.json["items"]));
    }
    if all.sources.is_empty() && all.shares.is_empty() {
        printer.note(
            "this cluster follows no other, and shares nothing. Begin with: aspen federation share",
        );
    }
    for (index, table) in [sources, followers].iter().filter(|it| it.json["count"] != 0).enumerate()
    {
        write_text(if index == 0 { "" } else { "\n" })?;
        printer.result(&table.json, &table.text)?;
    }
    all.sources.iter().flat_map(notes).for_each(|note| printer.warn(&note));
    Ok(Outcome::written())
}

pub(super) fn clusters(all: &FederationStatus) -> Outcome {
    let names = |offers: &[Offer]| {
        Vec::from_iter(offers.iter().map(|it| it.name.escape_debug().to_string()))
    };
    let columns: Columns<(&String, &str, String, &Announcement)> = columns!(|(name, role, key, told)| {
        name "CLUSTER": name,
        role: role,
        key: key,
        has_same_systems "SAME SYSTEMS": told.systems == all.announcement.systems,
        plugins: names(&told.plugins);
        systems: names(&told.systems),
    });
    let own = (&all.name, "this cluster", all.key.to_string(), &all.announcement);
    let sources =
        all.sources.iter().map(|it| (&it.name, "source", it.key.to_string(), &it.announcement));
    let followers = all
        .shares
        .iter()
        .filter_map(|it| Some((&it.name, "follower", it.key?.to_string(), &it.announcement)));
    Outcome::list(&columns, [own].into_iter().chain(sources).chain(followers), "")
}

pub(super) fn conflicts(ConflictList { conflicts, is_truncated }: &ConflictList) -> Outcome {
    let outcome =
        Outcome::list(&CONFLICT, conflicts, "no conflicts").with("is_truncated", is_truncated);
    if *is_truncated {
        outcome.with_note("there are more. See: aspen sql table rows federation_keys")
    } else {
        outcome
    }
}
