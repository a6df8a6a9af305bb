//! Formats sources, followers and conflicts as text and JSON for `aspen federation`.

use aspen_command::{Columns, Failure, Outcome, Printer, columns};
use aspen_federation::{
    Announcement, Conflict, ConflictList, FederationStatus, Item, Offer, ShareStatus, SourceStatus,
};
use net_commands::write_text;
use serde_json::{Value, json};

pub(super) const SOURCE: Columns<SourceStatus> = columns!(|it| {
    name "SOURCE": it.name,
    state: it.standing.state.name(),
    lag_ms: it.standing.lag_ms,
    lag_revisions "REVISIONS": it.standing.lag_revisions,
    lag_bytes "BYTES": it.standing.lag_bytes,
    last_contact_ms: it.contact_ms,
    keys: it.keys,
    conflicts: it.standing.conflicts,
    priority: it.priority,
    under: it.under.to_string(),
    followed: Item::list(&it.items);
    withheld: items(&it.withheld),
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
    state: match (it.standing, it.key) {
        (Some(standing), _) => standing.state.name(),
        (None, Some(_)) => "silent",
        (None, None) if it.is_expired => "expired",
        (None, None) => "invited",
    },
    lag_ms: it.standing.and_then(|it| it.lag_ms),
    lag_revisions "REVISIONS": it.standing.and_then(|it| it.lag_revisions),
    lag_bytes "BYTES": it.standing.and_then(|it| it.lag_bytes),
    last_contact_ms: it.contact_ms,
    conflicts: it.standing.map(|it| it.conflicts),
    shared: Item::list(&it.items);
    withheld: items(&it.withheld),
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
        (it.standing.conflicts, "conflicts", "See: aspen federation conflicts"),
        (
            it.skipped,
            "skipped changes",
            "The leader's log names the keys. \"aspen federation resume\" tries again",
        ),
        (it.split, "split transactions", "They were too large for one step"),
    ];
    let counts = counts
        .into_iter()
        .filter(|it| it.0 > 0)
        .map(|(count, what, advice)| format!("{what}: {count}. {advice}"));
    let withheld = it.withheld.first().map(|_| {
        format!(
            "it does not pass on the {} that it follows in a third cluster. To get them, follow that cluster",
            Item::list(&it.withheld)
        )
    });
    let all = it.error.clone().into_iter().chain(counts).chain(withheld);
    all.map(|note| format!("{}: {note}", it.name)).collect()
}

/// The warning for a share that reaches keys of a third cluster.
pub(super) fn share_note(it: &ShareStatus) -> Option<String> {
    it.withheld.first().map(|_| {
        format!(
            "{0} gets only this cluster's own {1}. Followed keys are not passed on; for them, {0} must follow their source",
            it.name,
            Item::list(&it.withheld)
        )
    })
}

/// A list of conflicts below a title.
pub(super) fn lines(list: &ConflictList) -> impl Iterator<Item = String> {
    let lines = list.conflicts.iter().map(|it| format!("  {}: {}", it.what, it.why));
    lines.chain(list.is_truncated.then(|| "  and more".to_owned()))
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
    let of_shares = all.shares.iter().filter_map(share_note);
    all.sources.iter().flat_map(notes).chain(of_shares).for_each(|note| printer.warn(&note));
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
