//! Chooses suites for changes, and decides which of them fit into a time limit. Nothing here reads a clock.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use super::{Crate, Suite, Table, When};

/// A change of these files can break any crate.
const WORKSPACE_FILES: [&str; 2] = ["Cargo.toml", "Cargo.lock"];

/// Why a change calls for a suite, the strongest reason first. Without this order, the suites for all systems
/// would use up the time of the one system that has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// The suite runs the file or the tests of its crate, or no other suite has a closer folder.
    Close,
    /// The suite runs the tests of a crate that uses the changed one.
    Dependent,
    /// Another suite has a closer folder.
    Broad,
}

/// Chosen suites, in the order in which they run.
#[derive(Default)]
pub(super) struct Plan<'t> {
    pub(super) suites: Vec<&'t Suite>,
    /// How many suites at the end have only [`Reason::Broad`].
    pub(super) broad: usize,
}

impl<'t> From<Vec<&'t Suite>> for Plan<'t> {
    fn from(suites: Vec<&'t Suite>) -> Self {
        Self { suites, broad: 0 }
    }
}

/// The suites for `changes`, which has the paths of each commit, the newest first. They are ordered by their
/// [`Reason`], then by the commits, then by their time.
///
/// The gate begins with the required suites. A developer gets the close suites first, to see a failure early.
pub(super) fn for_changes<'t>(
    table: &'t Table,
    changes: &[Vec<String>],
    is_gate: bool,
) -> Plan<'t> {
    let optional = table.suites.iter().filter(|suite| suite.when == When::Changed);
    let optional: Vec<_> = optional.map(|it| (it, table.crates_of(it).collect())).collect();
    let mut ranked = Vec::new();
    for (age, paths) in changes.iter().enumerate() {
        for (reason, suite) in paths.iter().flat_map(|path| reasons(table, &optional, path)) {
            ranked.push(((reason, age, suite.minutes), suite));
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut seen = BTreeSet::new();
    ranked.retain(|(_, suite)| seen.insert(&suite.name));
    let broad = ranked.iter().filter(|((reason, ..), _)| *reason == Reason::Broad).count();
    let early = ranked.partition_point(|((reason, ..), _)| !is_gate && *reason == Reason::Close);
    let mut chosen: Vec<_> = ranked.into_iter().map(|(_, suite)| suite).collect();
    let is_due = |suite: &&Suite| is_gate || suite.when == When::Always || covers(suite, changes);
    chosen.splice(early..early, table.suites.iter().filter(|it| it.is_required()).filter(is_due));
    Plan { suites: chosen, broad }
}

/// The suites that cover `changes`, but take too long to run unasked.
pub(super) fn scheduled<'t>(table: &'t Table, changes: &[Vec<String>]) -> Vec<&'t Suite> {
    table.suites.iter().filter(|it| it.when == When::Scheduled && covers(it, changes)).collect()
}

fn covers(suite: &Suite, changes: &[Vec<String>]) -> bool {
    changes.iter().flatten().any(|path| suite.folder_of(path).is_some())
}

/// Those of `suites` that a change of `path` calls for. Each comes with the crates whose tests it runs.
fn reasons<'t>(
    table: &Table,
    suites: &[(&'t Suite, Vec<&Crate>)],
    path: &str,
) -> Vec<(Reason, &'t Suite)> {
    let closest = suites.iter().filter_map(|(suite, _)| suite.folder_of(path)).map(str::len).max();
    let affected = affected_crates(table, path);
    let reason = |suite: &Suite, crates: &[&Crate]| {
        let folder = suite.folder_of(path).map(str::len);
        let is_run = table.marked(suite).any(|test| test.file == path)
            || suite.commands.iter().flat_map(|it| it.split_whitespace()).any(|it| it == path)
            || crates.iter().any(|krate| Path::new(path).starts_with(&krate.folder));
        if is_run || (folder.is_some() && folder == closest) {
            Some(Reason::Close)
        } else if crates.iter().any(|krate| affected.contains(krate.name.as_str())) {
            Some(Reason::Dependent)
        } else {
            folder.map(|_| Reason::Broad)
        }
    };
    suites.iter().filter_map(|(suite, crates)| Some((reason(suite, crates)?, *suite))).collect()
}

/// The names of the crates that are built from `path`, directly or through other crates.
fn affected_crates<'t>(table: &'t Table, path: &str) -> BTreeSet<&'t str> {
    let is_built_from = |folder: &str| {
        let inside = Path::new(path).strip_prefix(folder);
        WORKSPACE_FILES.contains(&path) || inside.is_ok_and(|it| !it.starts_with("tests"))
    };
    let mut affected = BTreeSet::new();
    let mut next: Vec<_> = table.crates.iter().filter(|it| is_built_from(&it.folder)).collect();
    while let Some(krate) = next.pop() {
        if affected.insert(krate.name.as_str()) {
            next.extend(table.crates.iter().filter(|it| it.dependencies.contains(&krate.name)));
        }
    }
    affected
}

/// The suites that are not `chosen`, beginning with another one for each `round`.
pub(super) fn rotation<'t>(table: &'t Table, chosen: &[&Suite], round: u64) -> Vec<&'t Suite> {
    let mut suites: Vec<_> = table.suites.iter().filter(|it| it.when == When::Changed).collect();
    let first = round.checked_rem(suites.len() as u64).unwrap_or(0);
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

    /// The time that suites have taken.
    pub(super) fn spent(&self) -> Duration {
        self.spent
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
    use super::super::tests::{ignored, krate, suite};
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
        assert_eq!(names(&chosen.suites), ["core", "python", "sql", "chat"]);
        assert_eq!(chosen.broad, 1);
        assert_eq!(names(&rotation(&table, &chosen.suites, 0)), ["nix"]);
    }

    #[test]
    fn a_developer_gets_only_the_suites_of_the_changes() {
        let table = table();
        let chosen =
            |path: &str| names(&for_changes(&table, &[vec![path.to_owned()]], false).suites);
        assert_eq!(chosen("sql/src/main.rs"), ["sql"]);
        assert_eq!(chosen("crates/kv/src/lib.rs"), ["core"]);
    }

    #[test]
    fn the_tests_of_a_changed_crate_come_first_and_those_of_its_users_next() {
        let table = Table {
            suites: vec![
                suite("drills", "net", "node/tests/faketime"),
                suite("systems", "aspen", "cargo test $CRATES"),
                Suite { minutes: 4, ..suite("mesh", "net", "cargo test $CRATES") },
                suite("disks", "net/storage", "cargo test $MARKED"),
            ],
            crates: vec![
                krate("blobs", "net/storage/blobs", false),
                Crate { dependencies: vec!["blobs".into()], ..krate("s3", "aspen/s3", false) },
            ],
            ignored: vec![ignored("node/tests/full.rs", "fills", "cargo xtask test disks")],
        };
        let chosen =
            |path: &str| names(&for_changes(&table, &[vec![path.to_owned()]], true).suites);
        assert_eq!(chosen("net/storage/blobs/src/lib.rs"), ["disks", "mesh", "systems", "drills"]);
        assert_eq!(chosen("net/storage/blobs/tests/it.rs"), ["disks", "mesh", "drills"]);
        assert_eq!(chosen("Cargo.lock"), ["systems", "mesh"]);
        assert_eq!(chosen("node/tests/faketime"), ["drills"]);
        assert_eq!(chosen("node/tests/full.rs"), ["disks"]);
    }

    #[test]
    fn each_suite_comes_first_in_the_rotation_once() {
        let table = table();
        let firsts: Vec<_> = (4..8).map(|round| rotation(&table, &[], round)[0]).collect();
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
