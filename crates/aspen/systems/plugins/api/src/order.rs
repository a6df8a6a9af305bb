//! Orders plugins by their dependencies, and finds the plugins that cannot start.

use std::collections::{BTreeMap, BTreeSet};

use aspen_wasm_guest_sdk::PLUGIN_API_VERSION;
use semver::Version;

use crate::{Dependency, Manifest};

/// What [`resolve`] found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolution {
    /// The plugins that can start, dependencies first.
    pub order: Vec<String>,
    /// Why the others cannot, by name.
    pub problems: BTreeMap<String, Vec<String>>,
}

/// Whether a version is at least another one. A version that is not a semantic version must be equal.
fn is_at_least(version: &str, floor: &str) -> bool {
    match (Version::parse(version), Version::parse(floor)) {
        (Ok(version), Ok(floor)) => version >= floor,
        _ => version == floor,
    }
}

impl Dependency {
    /// Whether a plugin fulfils this dependency: it has the right name and a version that is new enough.
    pub fn accepts(&self, other: &Manifest) -> bool {
        let floor = self.min_version.as_deref().unwrap_or("0.0.0");
        self.name == other.name && is_at_least(&other.version, floor)
    }
}

/// Orders enabled plugins by their dependencies, then by priority and name.
pub fn resolve<'m>(plugins: impl IntoIterator<Item = &'m Manifest>) -> Resolution {
    let all: BTreeMap<&str, &Manifest> =
        plugins.into_iter().map(|manifest| (manifest.name.as_str(), manifest)).collect();
    let mut found = Resolution::default();
    for manifest in all.values() {
        let problems = problems(manifest, &all);
        if !problems.is_empty() {
            found.problems.insert(manifest.name.clone(), problems);
        }
    }
    let mut waiting: Vec<&Manifest> =
        all.values().copied().filter(|one| !found.problems.contains_key(&one.name)).collect();
    waiting.sort_by_key(|manifest| (manifest.priority, &manifest.name));
    let mut started = BTreeSet::new();
    loop {
        let is_ready = |manifest: &&Manifest| {
            let mut needed = manifest.dependencies.iter().filter(|needed| !needed.optional);
            needed.all(|needed| started.contains(&needed.name))
        };
        let Some(at) = waiting.iter().position(is_ready) else { break };
        let next = waiting.remove(at);
        started.insert(next.name.clone());
        found.order.push(next.name.clone());
    }
    // The remaining plugins wait for a plugin that has problems, or form a cycle.
    let blocked: BTreeSet<_> = found.problems.keys().cloned().collect();
    for manifest in waiting {
        let needed = manifest.dependencies.iter().filter(|needed| !needed.optional);
        let needed: Vec<_> = needed.map(|needed| needed.name.as_str()).collect();
        let is_blocked = needed.iter().any(|name| blocked.contains(*name));
        let text = if is_blocked {
            format!("DEPENDENCY_MISSING: {} cannot start", needed.join(", "))
        } else {
            format!("DEPENDENCY_CYCLE: it needs {}, which needs it", needed.join(", "))
        };
        found.problems.insert(manifest.name.clone(), vec![text]);
    }
    found
}

fn problems(manifest: &Manifest, all: &BTreeMap<&str, &Manifest>) -> Vec<String> {
    let floor = manifest.min_api_version.as_deref().unwrap_or("0.0.0");
    let is_too_new = !is_at_least(PLUGIN_API_VERSION, floor);
    let text = || {
        format!(
            "API_VERSION_TOO_NEW: it needs host API {floor}, and nodes have {PLUGIN_API_VERSION}"
        )
    };
    let mut found: Vec<_> = is_too_new.then(text).into_iter().collect();
    for needed in &manifest.dependencies {
        let name = &needed.name;
        let floor = needed.min_version.as_deref().unwrap_or("0.0.0");
        match all.get(name.as_str()) {
            Some(other) if !needed.accepts(other) => found.push(format!(
                "DEPENDENCY_VERSION: it needs {name} {floor}, and {} is installed",
                other.version
            )),
            None if !needed.optional => {
                found.push(format!("DEPENDENCY_MISSING: {name} is not installed or not enabled"));
            }
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn plugin(name: &str, needs: &str) -> Manifest {
        let needs: Vec<_> =
            needs.split_whitespace().map(|name| format!(r#"{{"name":"{name}"}}"#)).collect();
        let json = format!(
            r#"{{"name":"{name}","handles":["Ping"],"dependencies":[{}]}}"#,
            needs.join(",")
        );
        Manifest::parse(&json).unwrap().0
    }

    fn codes(found: &Resolution) -> Vec<(&str, &str)> {
        let first = |texts: &'_ Vec<String>| texts[0].split(':').next().unwrap().to_owned();
        found
            .problems
            .iter()
            .map(|(name, texts)| (name.as_str(), first(texts).leak() as &str))
            .collect()
    }

    #[test]
    fn those_that_are_needed_start_first() {
        let diamond = [plugin("a", "b c"), plugin("b", "d"), plugin("c", "d"), plugin("d", "")];
        let found = resolve(&diamond);
        assert_eq!(found.order, ["d", "b", "c", "a"]);
        assert!(found.problems.is_empty());
    }

    #[test]
    fn all_problems_are_found_and_others_start() {
        let mut old = plugin("old", "base");
        old.dependencies[0].min_version = Some("2.0.0".into());
        let mut new = plugin("new", "");
        new.min_api_version = Some("9.0.0".into());
        let mut optional = plugin("optional", "gone");
        optional.dependencies[0].optional = true;
        let all = [
            plugin("base", ""),
            plugin("x", "y"),
            plugin("y", "x"),
            plugin("lost", "gone"),
            plugin("behind", "lost"),
            old,
            new,
            optional,
        ];
        let found = resolve(&all);
        assert_eq!(found.order, ["base", "optional"]);
        let expected = [
            ("behind", "DEPENDENCY_MISSING"),
            ("lost", "DEPENDENCY_MISSING"),
            ("new", "API_VERSION_TOO_NEW"),
            ("old", "DEPENDENCY_VERSION"),
            ("x", "DEPENDENCY_CYCLE"),
            ("y", "DEPENDENCY_CYCLE"),
        ];
        assert_eq!(codes(&found), expected);
    }
}
