//! Crates that are built on their own share the outside packages of `cargo test`.
//!
//! Cargo compiles a package again for each set of features, with everything that depends on it. One feature of
//! a small package such as `slab` makes `cargo test -p net-types` compile most of the workspace a second time.
//!
//! Also, clients link no server: each server crate uses one of [`SERVER_ONLY`].

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::repo::Repo;
use crate::violation::Violation;

/// Crates at the bottom, in the middle, and those that scripts build alone.
const ALONE: [&str; 7] = [
    "net-types",
    "net-session",
    "net-node",
    "aspen-cluster",
    "mesh-sdk-c",
    "mesh-sdk-python",
    "mesh-sdk-typescript",
];

/// Crates that only a node of a cluster needs.
const SERVER_ONLY: [&str; 2] = ["aspen-part", "aspen-cluster"];

/// Judges the repository.
pub(crate) fn run(repo: &Repo) -> Result<Vec<Violation>, String> {
    // The event bus is no part of `cargo test`. Its client for NATS adds features to a few small packages.
    let all = tree(repo, &[])? + &tree(repo, &["-p", "aspen", "-p", "net-bus-durable"])?;
    let mut found = Vec::new();
    for name in ALONE {
        let own = tree(repo, &["--package", name])?;
        found.extend(differences(&all, &own).into_iter().map(|what| {
            let fix =
                "give it all of these features in the root manifest, and name it in net-features";
            Violation::new(name, what, fix)
        }));
    }
    let clients = tree(repo, &["-p", "aspen", "-p", "aspen-sdk", "--no-default-features"])?;
    found.extend(servers(&clients).map(|name| {
        let fix = format!("see `cargo tree -p aspen --no-default-features -i {name}`; use the system's `api` crate");
        Violation::new("clients", format!("they link {name}"), fix)
    }));
    Ok(found)
}

fn servers(tree: &str) -> impl Iterator<Item = &'static str> {
    SERVER_ONLY
        .into_iter()
        .filter(|name| tree.lines().any(|line| line.split(' ').next() == Some(name)))
}

fn tree(repo: &Repo, package: &[&str]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO"));
    command.args(["tree", "--locked", "--prefix", "none", "--edges", "normal,build"]);
    command.args(["--format", "{p} {f}"]).args(package).current_dir(&repo.root);
    let output = command.output().map_err(|error| format!("cannot run cargo tree: {error}"))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    String::from_utf8(output.stdout).map_err(|error| error.to_string())
}

/// Outside packages that both trees have, of which the second has a set of features that the first has not.
fn differences(all: &str, own: &str) -> Vec<String> {
    let all = features(all);
    let own = features(own);
    let differing = own.iter().filter_map(|(package, sets)| {
        let known = all.get(package)?;
        let other = sets.difference(known).next()?;
        Some(format!("{package} has the features [{other}] here, and {known:?} in the workspace"))
    });
    differing.collect()
}

/// The sets of features of each outside package. There are several for packages that macros use too.
fn features(tree: &str) -> BTreeMap<String, BTreeSet<&str>> {
    let mut packages = BTreeMap::<_, BTreeSet<_>>::new();
    // Crates of the repository have their path in the line.
    for line in tree.lines().filter(|line| !line.contains("(/")) {
        let line = line.trim_end_matches("(*)").trim_end();
        let mut words = line.splitn(3, ' ');
        if let (Some(name), Some(version)) = (words.next(), words.next()) {
            let features = words.next().unwrap_or_default().trim_start_matches("(proc-macro)");
            packages.entry(format!("{name} {version}")).or_default().insert(features.trim());
        }
    }
    packages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_crate_in_a_client_is_found() {
        let tree = "aspen v0.1.0 (/a)\naspen-partner v0.1.0 (/b)\naspen-cluster v0.1.0 (/c)";
        assert_eq!(servers(tree).collect::<Vec<_>>(), ["aspen-cluster"]);
    }

    #[test]
    fn a_package_with_other_features_is_found() {
        let all = "a v0.1.0 (/a) \nslab v0.4.12 default,std\nsyn v2.0.0 full (*)\n";
        assert_eq!(differences(all, "b v0.1.0 (/b) x\nslab v0.4.12 default,std (*)\n"), [""; 0]);
        let found = differences(all, "slab v0.4.12 std\nonly-here v1.0.0 std\n");
        assert!(found.len() == 1 && found[0].starts_with("slab v0.4.12 has"), "{found:?}");
    }
}
