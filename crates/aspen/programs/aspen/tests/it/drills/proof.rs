//! Tests of the drills themselves: no system is left out, and lost data is noticed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use super::cluster::{NODES, Shells};
use super::harness::Drill;
use super::probe::{Probe, repository, system_folders};

/// The folder of each system in the node's list. Systems that only tests have are left out.
fn listed_systems() -> Vec<PathBuf> {
    let source = include_str!("../../../src/systems.rs");
    let list = source.split_once("\nsystems! {").unwrap().1.split_once('}').unwrap().0;
    let manifest = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    let manifest: toml::Table = manifest.parse().unwrap();
    let folder = |name: &str| match manifest["workspace"]["dependencies"].get(name) {
        Some(package) => Path::new(package["path"].as_str().unwrap()).parent().unwrap().to_owned(),
        // A module of the node, which joins the crates of one folder.
        None => Path::new("crates/aspen/systems").join(name),
    };
    let entries = list.split(',').map(str::trim).filter(|entry| !entry.starts_with("#[cfg(test)]"));
    let names = entries.filter_map(|entry| entry.split_whitespace().last()?.strip_suffix("::part"));
    names.map(|name| repository().join(folder(&name.replace('_', "-")))).collect()
}

#[test]
fn every_system_has_a_probe() {
    let folders = system_folders();
    let listed = listed_systems();
    assert!(!listed.is_empty());
    for folder in &listed {
        assert!(folders.contains(folder), "drills do not look for probes in {}", folder.display());
    }
    for folder in folders {
        let probes = Probe::of(&folder);
        assert!(!probes.is_empty(), "add {}/probe.sh: see docs/design/drills.md", folder.display());
        for probe in probes {
            assert!(probe.has("write"), "the probe {} has no function `write`", probe.name);
            let stores_nothing = ["console", "proxy", "roster"].contains(&probe.name.as_str());
            assert!(probe.has("check") || stores_nothing, "{} has no `check`", probe.name);
        }
    }
}

#[test]
#[ignore = "cargo xtask test drills-recovery"]
fn every_probe_reports_the_round_that_old_data_folders_lack() {
    let folder = TempDir::new().unwrap();
    let drill = Drill::start(&folder, Shells::default());
    let cluster = &drill.cluster;
    let while_off = |change: &dyn Fn(PathBuf, PathBuf)| {
        NODES.into_iter().for_each(|id| cluster.kill(id));
        for id in NODES {
            change(cluster.data(id), cluster.data(id).with_extension("old"));
        }
        NODES.into_iter().for_each(|id| cluster.restart(id));
    };
    while_off(&|data, old| {
        assert!(Command::new("cp").arg("-a").args([data, old]).status().unwrap().success());
    });
    drill.write_all();
    drill.check();
    while_off(&|data, old| {
        fs::remove_dir_all(&data).unwrap();
        fs::rename(old, data).unwrap();
    });
    // The cluster works, so the probes fail because their data is gone.
    cluster.admin("cluster health");
    let losses = drill.losses(Duration::from_secs(10));
    losses.iter().for_each(|loss| println!("{}: {}", loss.probe, loss.why));
    let reporting: BTreeSet<_> = losses.iter().map(|loss| &loss.probe).collect();
    let storing = drill.writers.iter().map(|writer| &writer.probe).filter(|p| p.has("check"));
    assert_eq!(reporting, storing.map(|probe| &probe.name).collect());
}
