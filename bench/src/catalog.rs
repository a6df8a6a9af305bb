//! All measurements, with their goals and needs. Each group is one table of `docs/performance.md`.

mod cluster;
mod data;
mod mesh;

use std::collections::HashSet;

use crate::measure::{Outcome, Plan};
use crate::report::{Goal, Headline};

pub(crate) struct Measurement {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) goal: Goal,
    /// Arguments of `bench/prepare`.
    pub(crate) needs: &'static [&'static str],
    pub(crate) run: Run,
}

pub(crate) enum Run {
    Code(fn(&Plan) -> Outcome),
    /// A script of the checkout. It gets the argument `bench`, and prints the same lines of JSON.
    Script(&'static str),
    /// The measurement of this name prints this row too.
    With(&'static str),
}

pub(crate) const GROUPS: &[(&str, &[Measurement])] = &[
    ("scale", cluster::SCALE),
    ("store", cluster::STORE),
    ("coordination", cluster::COORDINATION),
    ("apis", cluster::APIS),
    ("calls", mesh::CALLS),
    ("events", mesh::EVENTS),
    ("discovery", mesh::DISCOVERY),
    ("files", data::FILES),
    ("backups", data::BACKUPS),
    ("compute", cluster::COMPUTE),
    ("apps", data::APPS),
    ("sdks", mesh::SDKS),
];

/// The first table and the chart: common tasks that have a well-known peer.
pub(crate) const HEADLINES: &[Headline] = &[
    ("rpc-tonic", "Call a service, 64 calls at once"),
    ("publish-router", "Publish events through a router"),
    ("log-replicate", "Append to a replicated log"),
    ("kv-write-64", "Write keys, 64 clients"),
    ("kv-read-64", "Read keys, 64 clients"),
    ("watch-1000-apart", "Notify 1,000 watchers, p99"),
    ("lock", "Take and release a lock"),
    ("secret-read-64", "Read secrets, 64 clients"),
    ("job-throughput", "Run empty jobs"),
    ("s3-put-64k", "Store S3 objects of 64 KiB"),
    ("git-push", "Push a commit"),
    ("sql-filter", "Filter 1,000,000 keys with SQL"),
];

/// The group `slow`: measurements that run for minutes, and needs that compile for minutes.
const SLOW: &[&str] = &["bigstore", "stalls", "s3-million", "backup-first", "backup-unchanged"];
const SLOW_NEEDS: &[&str] = &["zenoh", "s3s-fs", "python", "typescript"];

/// Each measurement with the name of its group.
pub(crate) fn measurements() -> impl Iterator<Item = (&'static str, &'static Measurement)> {
    GROUPS.iter().flat_map(|(group, list)| list.iter().map(move |it| (*group, it)))
}

pub(crate) fn find(name: &str) -> Result<&'static Measurement, String> {
    let found = measurements().map(|(_, it)| it).find(|it| it.name == name);
    found.ok_or_else(|| format!("no measurement is called {name:?}. `bench list` shows the names, and `bench all GROUP` runs a group"))
}

impl Measurement {
    /// The measurement to run for this row.
    pub(crate) fn source(&self) -> &Self {
        match self.run {
            Run::With(name) => find(name).unwrap(),
            Run::Code(_) | Run::Script(_) => self,
        }
    }

    /// The rows that this measurement prints.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &'static Self> {
        measurements().map(|(_, it)| it).filter(|it| it.source().name == self.name)
    }

    pub(crate) fn is_slow(&self) -> bool {
        let Self { name, needs, run, .. } = self.source();
        matches!(run, Run::Script(_))
            || SLOW.contains(name)
            || needs.iter().any(|need| SLOW_NEEDS.contains(need))
    }
}

/// The measurements to run for names of rows and groups.
fn expand(names: &[String]) -> Result<Vec<&'static Measurement>, String> {
    let mut found = Vec::new();
    for name in names {
        let before = found.len();
        let group =
            measurements().filter(|(group, it)| group == name || (name == "slow" && it.is_slow()));
        found.extend(group.map(|(_, it)| it.source()));
        if found.len() == before {
            found.push(find(name)?.source());
        }
    }
    Ok(found)
}

/// The measurements to run, each once. No names mean all.
pub(crate) fn select(
    names: &[String],
    skip: &[String],
) -> Result<Vec<&'static Measurement>, String> {
    let mut chosen = match names {
        [] => measurements().map(|(_, it)| it.source()).collect(),
        names => expand(names)?,
    };
    let mut seen: HashSet<_> = expand(skip)?.iter().map(|it| it.name).collect();
    chosen.retain(|it| seen.insert(it.name));
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_references_exist() {
        let mut names: HashSet<_> = GROUPS.iter().map(|(name, _)| *name).collect();
        for (_, it) in measurements() {
            assert!(names.insert(it.name), "{}", it.name);
            if let Run::Script(path) = it.source().run {
                assert!(crate::paths::root().join(path).is_file(), "{path}");
            }
        }
        for name in HEADLINES.iter().map(|(name, _)| name).chain(SLOW) {
            find(name).unwrap();
        }
    }

    #[test]
    fn a_selection_keeps_its_order_and_runs_each_source_once() {
        let names = ["lock", "backups", "calls-under-s3", "cores-s3"].map(String::from);
        let chosen = select(&names, &["slow".into()]).unwrap();
        assert_eq!(chosen.iter().map(|it| it.name).collect::<Vec<_>>(), ["lock", "cores-s3"]);
        assert!(select(&[], &["absent".into()]).is_err());
    }
}
