//! The table of test suites, `xtask/suites.toml`, and the Rust tests that belong to each suite.
//!
//! Invariant: a Rust test belongs to one suite. An ignored test names its suite. Any other test runs in
//! `cargo test` if its crate is a default member, and else in the suite with the crate's closest folder.

mod changes;
pub(crate) mod check;
mod options;
mod output;
mod plan;
pub(crate) mod run;

use std::collections::BTreeSet;
use std::path::Path;

use serde::Deserialize;

use crate::repo::{Package, Repo, TextFile, read};

const TABLE: &str = "xtask/suites.toml";
/// The reason of an ignored test starts with this, and ends with the name of a suite.
const MARK: &str = "cargo xtask test ";
/// In a command: the arguments of `cargo test` for the crates in the suite's folders.
const CRATES: &str = "$CRATES";
/// In a command: the arguments of `cargo test` for the ignored tests that name the suite.
const MARKED: &str = "$MARKED";
/// In a command: the name of the only test to run, or nothing.
const TEST: &str = "$TEST";

/// An entry of the table. The table's header describes the fields.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Suite {
    name: String,
    about: String,
    commands: Vec<String>,
    #[serde(default)]
    installs: String,
    folders: Vec<String>,
    minutes: u32,
    #[serde(default)]
    when: When,
    #[serde(default, rename = "root")]
    needs_root: bool,
}

/// When a suite runs without being named. `--all` runs every suite.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
enum When {
    /// With every change.
    Always,
    /// If its folders have changed, and in every gate.
    Gate,
    /// If its folders have changed, and in the gate's rotation.
    #[default]
    Changed,
    /// Only with `--all`.
    Scheduled,
}

impl Suite {
    /// Whether it runs before the other suites, and even when the time is short.
    fn is_required(&self) -> bool {
        matches!(self.when, When::Always | When::Gate)
    }

    fn uses(&self, variable: &str) -> bool {
        self.commands.iter().any(|command| command.contains(variable))
    }

    /// The longest of its folders that has `path`.
    fn folder_of(&self, path: &str) -> Option<&str> {
        let folders = self.folders.iter().map(String::as_str);
        folders.filter(|folder| Path::new(path).starts_with(folder)).max_by_key(|it| it.len())
    }
}

/// A Rust test with `#[ignore]`.
#[derive(Debug, PartialEq, Eq)]
struct IgnoredTest {
    file: String,
    function: String,
    reason: String,
}

impl IgnoredTest {
    fn suite(&self) -> Option<&str> {
        self.reason.strip_prefix(MARK)
    }
}

fn ignored_tests(file: &TextFile) -> Vec<IgnoredTest> {
    let mut tests = Vec::new();
    let mut lines = file.text.lines().map(str::trim);
    while let Some(attribute) = lines.find(|line| line.starts_with("#[ignore")) {
        let reason = attribute.split('"').nth(1).unwrap_or_default().to_owned();
        let signature = lines.find_map(|line| line.split_once("fn ")).unwrap_or_default().1;
        let function = signature.split('(').next().unwrap_or_default().to_owned();
        tests.push(IgnoredTest { file: file.path.clone(), function, reason });
    }
    tests
}

/// A crate of the workspace.
#[derive(Debug)]
struct Crate {
    name: String,
    folder: String,
    /// Whether a plain `cargo test` runs its tests.
    is_default: bool,
    has_tests: bool,
    /// The names of the crates that it or its tests use.
    dependencies: Vec<String>,
}

impl Crate {
    fn of(repo: &Repo, package: &Package) -> Self {
        let folder = repo.folder_of(package);
        let mut sources = repo.sources.iter().filter(|it| Path::new(&it.path).starts_with(&folder));
        let has_doc_tests = package.targets.iter().any(|target| target.doctest);
        Self {
            name: package.name.clone(),
            is_default: repo.metadata.workspace_default_members.contains(&package.id),
            has_tests: has_doc_tests || sources.any(TextFile::has_tests),
            folder,
            dependencies: package.dependencies.iter().map(|it| it.name.clone()).collect(),
        }
    }
}

/// All suites, and the Rust tests that they share between them.
#[derive(Default)]
struct Table {
    suites: Vec<Suite>,
    crates: Vec<Crate>,
    ignored: Vec<IgnoredTest>,
}

impl Table {
    fn load(repo: &Repo) -> Result<Self, String> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct File {
            suite: Vec<Suite>,
        }
        let text = read(&repo.root.join(TABLE))?;
        let file: File = toml::from_str(&text).map_err(|error| format!("{TABLE}: {error}"))?;
        Ok(Self {
            suites: file.suite,
            crates: repo.members().map(|package| Crate::of(repo, package)).collect(),
            ignored: repo.sources.iter().flat_map(ignored_tests).collect(),
        })
    }

    fn find(&self, name: &str) -> Option<&Suite> {
        self.suites.iter().find(|suite| suite.name == name)
    }

    fn marked(&self, suite: &Suite) -> impl Iterator<Item = &IgnoredTest> {
        self.ignored.iter().filter(|test| test.suite() == Some(&suite.name))
    }

    /// The suite that runs the tests of a crate which `cargo test` leaves out.
    fn suite_of(&self, krate: &Crate) -> Option<&Suite> {
        let suites = self.suites.iter().filter(|suite| suite.uses(CRATES));
        let matches = suites.filter_map(|suite| Some((suite.folder_of(&krate.folder)?, suite)));
        matches.max_by_key(|(folder, _)| folder.len()).map(|(_, suite)| suite)
    }

    fn crates_of(&self, suite: &Suite) -> impl Iterator<Item = &Crate> {
        let others = self.crates.iter().filter(|krate| krate.has_tests && !krate.is_default);
        others.filter(|krate| self.suite_of(krate).is_some_and(|it| it.name == suite.name))
    }

    /// The ignored tests that name `suite`. `only` keeps the tests whose path contains that text.
    fn selected(&self, suite: &Suite, only: Option<&str>) -> Vec<&IgnoredTest> {
        let matches = |test: &&IgnoredTest| {
            let path = format!("{}::{}", test.file.trim_end_matches(".rs"), test.function);
            only.is_none_or(|name| {
                path.replace('/', "::").contains(name) || name.ends_with(&test.function)
            })
        };
        self.marked(suite).filter(matches).collect()
    }

    /// The commands to run. With `only`, these are the commands that can run this one test, and those that
    /// prepare them.
    fn commands<'s>(&self, suite: &'s Suite, only: Option<&str>) -> Result<Vec<&'s str>, String> {
        let mut lines: Vec<_> = suite.commands.iter().map(String::as_str).collect();
        let Some(name) = only else { return Ok(lines) };
        lines.retain(|line| !line.contains(MARKED) || !self.selected(suite, only).is_empty());
        let takes_name = |line: &&str| [CRATES, MARKED, TEST].iter().any(|it| line.contains(it));
        let last = lines.iter().rposition(takes_name);
        let last = last.ok_or_else(|| {
            format!("the suite {} has no test {name} that can run alone", suite.name)
        })?;
        lines.truncate(last + 1);
        Ok(lines)
    }

    /// The environment of a suite's commands.
    fn variables(&self, suite: &Suite, only: Option<&str>) -> [(&'static str, String); 3] {
        let test = only.unwrap_or_default();
        let packages: String = self.crates_of(suite).map(|it| format!("-p {} ", it.name)).collect();
        [
            ("CRATES", format!("--no-fail-fast {packages}{test}")),
            ("MARKED", self.marked_arguments(suite, only)),
            ("TEST", test.to_owned()),
        ]
    }

    /// The value of [`MARKED`].
    fn marked_arguments(&self, suite: &Suite, only: Option<&str>) -> String {
        // With the default members, Cargo chooses the features of `cargo test`, and builds all programs.
        let defaults = self.crates.iter().filter(|krate| krate.is_default);
        let mut options: BTreeSet<_> = defaults.map(|it| format!("-p {} ", it.name)).collect();
        let mut names = String::new();
        for test in self.selected(suite, only) {
            for krate in &self.crates {
                let Ok(inside) = Path::new(&test.file).strip_prefix(&krate.folder) else {
                    continue;
                };
                let target = if inside.starts_with("tests") { "--test it " } else { "--lib " };
                options.extend([format!("-p {} ", krate.name), target.to_owned()]);
            }
            names += &format!(" {}", test.function);
        }
        format!("--no-fail-fast {}-- --ignored{names}", options.into_iter().collect::<String>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn suite(name: &str, folder: &str, command: &str) -> Suite {
        let folders = vec![folder.to_owned()];
        let commands = vec![command.to_owned()];
        Suite { name: name.to_owned(), folders, commands, minutes: 1, ..Suite::default() }
    }

    pub(super) fn krate(name: &str, folder: &str, is_default: bool) -> Crate {
        let dependencies = Vec::new();
        Crate {
            name: name.into(),
            folder: folder.into(),
            is_default,
            has_tests: true,
            dependencies,
        }
    }

    pub(super) fn ignored(file: &str, function: &str, reason: &str) -> IgnoredTest {
        let text = format!("    #[ignore = \"{reason}\"]\n    async fn {function}() {{}}\n");
        ignored_tests(&TextFile { path: file.to_owned(), text }).remove(0)
    }

    #[test]
    fn a_crate_belongs_to_the_suite_with_its_closest_folder() {
        let table = Table {
            suites: vec![
                suite("bus", "net/bus", "cargo test $CRATES"),
                suite("mesh", "net", "cargo test $CRATES"),
                suite("script", "net/bus-redis", "./script"),
            ],
            crates: vec![
                krate("bus", "net/bus", false),
                krate("bus-redis", "net/bus-redis", false),
                krate("rpc", "net/rpc", true),
            ],
            ..Table::default()
        };
        assert_eq!(table.variables(&table.suites[0], None)[0].1, "--no-fail-fast -p bus ");
        assert_eq!(
            table.variables(&table.suites[1], Some("acks"))[0].1,
            "--no-fail-fast -p bus-redis acks"
        );
    }

    #[test]
    fn an_ignored_test_runs_in_the_suite_that_it_names() {
        let table = Table {
            suites: vec![suite("storms", "docs", "cargo test $MARKED")],
            crates: vec![krate("node", "node", true), krate("blobs", "blobs", false)],
            ignored: vec![
                ignored("blobs/src/model.rs", "many_seeds", "cargo xtask test storms"),
                ignored("node/tests/it/s3.rs", "boto", "cargo xtask test s3"),
            ],
        };
        let storms = &table.suites[0];
        assert_eq!(
            table.marked_arguments(storms, None),
            "--no-fail-fast --lib -p blobs -p node -- --ignored many_seeds"
        );
        assert!(table.commands(storms, Some("model::many")).is_ok());
        assert!(table.commands(storms, Some("s3::boto")).is_err());
    }
}
