//! Sources, followers and conflicts, as text and as JSON.

use aspen_command::Outcome;
use aspen_federation::{
    Announcement, ConflictList, FederationStatus, Item, Offer, ShareStatus, SourceStatus,
};
use net_console::{Number, Table, age};
use serde_json::{Value, json};

pub(super) fn items(items: &[Item]) -> Value {
    items.iter().map(|item| json!({ "kind": item.kind.name(), "name": item.name })).collect()
}

pub(super) fn source(it: &SourceStatus) -> Value {
    json!({
        "name": it.name, "key": it.key.to_string(), "items": items(&it.items), "under": it.under.to_string(),
        "priority": it.priority, "forwards": it.forwards, "state": it.state.name(), "error": it.error,
        "lag_ms": it.lag_ms, "last_contact_ms": it.contact_ms, "revision": it.revision.0, "keys": it.keys,
        "conflicts": it.conflicts, "skipped_changes": it.skipped, "split_transactions": it.split,
    })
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

fn state_of(share: &ShareStatus) -> &'static str {
    match share.key {
        Some(_) => "accepted",
        None if share.is_expired => "expired",
        None => "invited",
    }
}

fn text(table: &Table) -> String {
    table.lines(usize::MAX).join("\n")
}

pub(super) fn status(all: &FederationStatus) -> Outcome {
    let ago = |at: u64| format!("{} ago", age(all.now_ms.saturating_sub(at) / 1_000));
    let mut sources = Table::new(&[
        "SOURCE",
        "STATE",
        " LAG",
        "LAST CONTACT",
        " KEYS",
        " CONFLICTS",
        " PRIORITY",
        "FOLLOWED",
    ]);
    for it in &all.sources {
        let lag = it.lag_ms.map_or("unknown".to_owned(), |lag| age(lag / 1_000));
        let [keys, conflicts, priority] =
            [it.keys, it.conflicts, it.priority.into()].map(|it| Number(it).to_string());
        let under = if it.under.as_bytes().is_empty() {
            String::new()
        } else {
            format!("; keys under {}", it.under)
        };
        sources.row([
            it.name.clone(),
            it.state.name().to_owned(),
            lag,
            ago(it.contact_ms),
            keys,
            conflicts,
            priority,
            Item::list(&it.items) + &under,
        ]);
    }
    let mut followers = Table::new(&["FOLLOWER", "STATE", "LAST CONTACT", "SHARED"]);
    let mut shares = Vec::new();
    for it in &all.shares {
        followers.row([
            it.name.clone(),
            state_of(it).to_owned(),
            it.contact_ms.map_or("never".to_owned(), ago),
            Item::list(&it.items),
        ]);
        shares.push(json!({
            "name": it.name, "key": it.key.map(|key| key.to_string()), "state": state_of(it),
            "items": items(&it.items), "last_contact_ms": it.contact_ms,
        }));
    }
    let notes: Vec<_> = all.sources.iter().flat_map(notes).collect();
    let none =
        "this cluster follows no other, and shares nothing. Begin with: aspen federation share";
    let parts = [
        all.sources.first().map(|_| text(&sources)),
        shares.first().map(|_| text(&followers)),
        notes.first().map(|_| notes.join("\n")),
        (all.sources.is_empty() && shares.is_empty()).then(|| none.to_owned()),
    ];
    let sources: Value = all.sources.iter().map(source).collect();
    let json = json!({ "name": all.name, "key": all.key.to_string(), "sources": sources, "followers": shares });
    Outcome::new(json, Vec::from_iter(parts.into_iter().flatten()).join("\n\n"))
}

pub(super) fn clusters(all: &FederationStatus) -> Outcome {
    let sources = all.sources.iter().map(|it| (&it.name, "source", it.key, &it.announcement));
    let followers =
        all.shares.iter().filter_map(|it| Some((&it.name, "follower", it.key?, &it.announcement)));
    let own = (&all.name, "this cluster", all.key, &all.announcement);
    let mut table = Table::new(&["CLUSTER", "ROLE", "KEY", "PLUGINS", "SYSTEMS"]);
    let mut clusters = Vec::new();
    let names = |offers: &[Offer]| {
        Vec::from_iter(offers.iter().map(|it| it.name.escape_debug().to_string()))
    };
    for (name, role, key, Announcement { systems, plugins }) in
        [own].into_iter().chain(sources).chain(followers)
    {
        let is_same = !clusters.is_empty() && *systems == all.announcement.systems;
        let key = key.to_string();
        let systems = names(systems);
        let plugins = names(plugins);
        let listed = if is_same { "the same".to_owned() } else { systems.join(" ") };
        table.row([name.clone(), role.to_owned(), format!("{key:.16}"), plugins.join(" "), listed]);
        clusters.push(json!({ "name": name, "role": role, "key": key, "systems": systems, "plugins": plugins }));
    }
    Outcome::new(json!({ "count": clusters.len(), "clusters": clusters }), text(&table))
}

pub(super) fn conflicts(ConflictList { conflicts, is_truncated }: &ConflictList) -> Outcome {
    let mut table = Table::new(&["SOURCE", "WHAT", "WHY"]);
    conflicts.iter().for_each(|it| table.row([&it.source, &it.what, &it.why].map(String::clone)));
    let all: Vec<_> = conflicts
        .iter()
        .map(|it| json!({ "source": it.source, "what": it.what, "why": it.why }))
        .collect();
    let more = if *is_truncated {
        "\nThere are more. See: aspen sql table rows federation_keys"
    } else {
        ""
    };
    let text = if all.is_empty() { "no conflicts".to_owned() } else { text(&table) + more };
    Outcome::new(
        json!({ "count": all.len(), "conflicts": all, "is_truncated": is_truncated }),
        text,
    )
}
