//! Chooses suites for changes, and decides which of them fit into a time limit. Nothing here reads a clock.

use std::time::Duration;

use super::{Suite, Table, When};

/// The required suites, and then those that cover the changes. `changes` has the paths of each commit,
/// the newest first, and the suites keep that order. Among the suites of one commit, the quickest comes first.
///
/// A suite waits until the end if another suite is closer to each of its changes. Otherwise the suites for all
/// systems would use up the time of the one system that has changed.
pub(super) fn for_changes<'t>(
    table: &'t Table,
    changes: &[Vec<String>],
    is_gate: bool,
) -> Vec<&'t Suite> {
    let optional = || table.suites.iter().filter(|suite| suite.when == When::Changed);
    let mut ranked = Vec::new();
    for (age, paths) in changes.iter().enumerate() {
        for path in paths {
            let matches: Vec<_> =
                optional().filter_map(|it| Some((table.closeness(it, path)?, it))).collect();
            let closest = matches.iter().map(|(closeness, _)| *closeness).max();
            for (closeness, suite) in matches {
                let is_broad = Some(closeness) != closest;
                ranked.push(((is_broad, age, suite.minutes), suite));
            }
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    let has_changed =
        |suite: &Suite| changes.iter().flatten().any(|it| suite.folder_of(it).is_some());
    let is_due = |suite: &&Suite| is_gate || suite.when == When::Always || has_changed(suite);
    let mut chosen: Vec<_> =
        table.suites.iter().filter(|it| it.is_required()).filter(is_due).collect();
    for (_, suite) in ranked {
        if chosen.iter().all(|other| other.name != suite.name) {
            chosen.push(suite);
        }
    }
    chosen
}

/// The suites that are not `chosen`, beginning with another one for each `turn`.
pub(super) fn rotation<'t>(table: &'t Table, chosen: &[&Suite], turn: u64) -> Vec<&'t Suite> {
    let mut suites: Vec<_> = table.suites.iter().filter(|it| it.when == When::Changed).collect();
    let first = turn.checked_rem(suites.len() as u64).unwrap_or(0);
    suites.rotate_left(first as usize);
    suites.retain(|suite| chosen.iter().all(|other| other.name != suite.name));
    suites
}

/// Divides all suites into `count` parts that take about the same time.
pub(super) fn shards(table: &Table, count: usize) -> Vec<Vec<&Suite>> {
    let mut parts = vec![Vec::<&Suite>::new(); count];
    for suite in &table.suites {
        let time = |part: &&mut Vec<&Suite>| part.iter().map(|it| it.minutes).sum::<u32>();
        if let Some(shortest) = parts.iter_mut().min_by_key(time) {
            shortest.push(suite);
        }
    }
    parts
}

/// A time limit, and how fast this machine has been compared with the table.
pub(super) struct Budget {
    limit: Duration,
    spent: Duration,
    expected: Duration,
}

impl Budget {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, spent: Duration::ZERO, expected: Duration::ZERO }
    }

    /// Notes how long a suite took.
    pub(super) fn spend(&mut self, suite: &Suite, time: Duration) {
        self.spent += time;
        self.expected += minutes(suite.minutes);
    }

    /// The time until the limit.
    pub(super) fn left(&self) -> Duration {
        self.limit.saturating_sub(self.spent)
    }

    /// Whether a suite would end within the limit. Quick suites may have found their builds ready, so only slow
    /// suites change the estimate.
    pub(super) fn fits(&self, suite: &Suite) -> bool {
        let slowness = self.spent.as_secs_f64() / self.expected.as_secs_f64().max(1.0);
        minutes(suite.minutes).mul_f64(slowness.max(1.0)) <= self.left()
    }
}

pub(super) fn minutes(count: u32) -> Duration {
    Duration::from_secs(u64::from(count) * 60)
}

#[cfg(test)]
mod tests {
    use super::super::tests::suite;
    use super::*;

    fn table() -> Table {
        let suites = vec![
            Suite { minutes: 20, ..suite("sql", "sql", "") },
            Suite { when: When::Gate, minutes: 10, ..suite("core", "crates", "") },
            Suite { minutes: 5, ..suite("python", "sdk/python", "") },
            suite("chat", "sdk", ""),
            suite("nix", "nix", ""),
            Suite { when: When::Scheduled, ..suite("fuzz", "sql", "") },
        ];
        Table { suites, ..Table::default() }
    }

    fn names<'t>(suites: &[&'t Suite]) -> Vec<&'t str> {
        suites.iter().map(|suite| suite.name.as_str()).collect()
    }

    #[test]
    fn the_closest_suites_come_first_in_the_order_of_their_commits() {
        let table = table();
        let changes = ["sdk/python/a.py", "nixos/b", "sql/src/c.rs", "sdk/python/d.py"];
        let chosen = for_changes(&table, &changes.map(|path| vec![path.to_owned()]), true);
        assert_eq!(names(&chosen), ["core", "python", "sql", "chat"]);
        assert_eq!(names(&rotation(&table, &chosen, 0)), ["nix"]);
    }

    #[test]
    fn a_developer_gets_only_the_suites_of_the_changes() {
        let table = table();
        let chosen = |path: &str| names(&for_changes(&table, &[vec![path.to_owned()]], false));
        assert_eq!(chosen("sql/src/main.rs"), ["sql"]);
        assert_eq!(chosen("crates/kv/src/lib.rs"), ["core"]);
    }

    #[test]
    fn each_suite_comes_first_in_the_rotation_once() {
        let table = table();
        let firsts: Vec<_> = (4..8).map(|turn| rotation(&table, &[], turn)[0]).collect();
        assert_eq!(names(&firsts), ["sql", "python", "chat", "nix"]);
    }

    #[test]
    fn each_suite_is_in_one_shard() {
        let table = table();
        let parts: Vec<_> = shards(&table, 2).iter().map(|part| names(part)).collect();
        assert_eq!(parts, [&["sql"][..], &["core", "python", "chat", "nix", "fuzz"]]);
    }

    #[test]
    fn a_slow_machine_starts_fewer_suites() {
        let table = table();
        let fits_after = |core_minutes| {
            let mut budget = Budget::new(minutes(50));
            budget.spend(&table.suites[1], minutes(core_minutes));
            ["sql", "python"].map(|name| budget.fits(table.find(name).unwrap()))
        };
        assert_eq!(fits_after(2), [true, true]);
        assert_eq!(fits_after(20), [false, true]);
        assert_eq!(fits_after(40), [false, false]);
    }
}
