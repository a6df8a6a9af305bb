//! The rule that each test and each folder is in a suite.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::{CRATES, MARK, MARKED, TABLE, Table, changes};
use crate::repo::{Repo, TextFile, read};
use crate::violation::Violation;

/// The reason of an ignored function that another test starts, or that a person watches.
const NOT_A_TEST: &str = "not a test: ";

/// Judges the repository.
pub(crate) fn run(repo: &Repo) -> Result<Vec<Violation>, String> {
    let table = Table::load(repo)?;
    let files = changes::all_files(&repo.root)?;
    let mut scripts = Vec::new();
    for path in files.iter().filter(|path| is_test_script(&repo.root, path)) {
        scripts.push(TextFile { path: path.clone(), text: read(&repo.root.join(path))? });
    }
    let mut found = entries(&table, &files);
    found.extend(folders(&table, &files));
    found.extend(rust_tests(&table));
    found.extend(hidden_tests(&table, &repo.sources, &scripts));
    found.extend(unused_scripts(&table, &scripts, &repo.sources));
    Ok(found)
}

/// Entries of the table that would run nothing, or all tests.
fn entries(table: &Table, files: &[String]) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut names = BTreeSet::new();
    for suite in &table.suites {
        let mut fault = |what: &str| {
            found.push(Violation::new(TABLE, format!("the suite {} {what}", suite.name), ""));
        };
        if !names.insert(&suite.name) {
            fault("is listed twice");
        }
        for folder in &suite.folders {
            if !files.iter().any(|file| Path::new(file).starts_with(folder)) {
                fault(&format!("names {folder}, which does not exist"));
            }
        }
        if suite.uses(CRATES) && table.crates_of(suite).next().is_none() {
            fault(&format!("uses {CRATES}, but no crate belongs to it"));
        }
        if suite.uses(MARKED) && table.marked(suite).next().is_none() {
            fault(&format!("uses {MARKED}, but no test names it"));
        }
    }
    found
}

/// Folders that no suite proves. Files at the top of the repository need no suite.
fn folders(table: &Table, files: &[String]) -> Vec<Violation> {
    let is_covered = |file: &&String| table.suites.iter().any(|it| it.folder_of(file).is_some());
    let others = files.iter().filter(|file| !is_covered(file));
    let folders: BTreeSet<_> = others.filter_map(|file| Some(file.rsplit_once('/')?.0)).collect();
    let fix = format!("add it to the folders of a suite in {TABLE}");
    folders.iter().map(|it| Violation::new(*it, "no suite proves this folder", &fix)).collect()
}

fn rust_tests(table: &Table) -> Vec<Violation> {
    let mut found = Vec::new();
    for krate in table.crates.iter().filter(|krate| krate.has_tests && !krate.is_default) {
        if table.suite_of(krate).is_none() {
            let fix = format!("add it to the folders of a suite that runs `cargo test {CRATES}`");
            found.push(Violation::new(&krate.folder, "no suite runs this crate's tests", fix));
        }
    }
    for test in table.ignored.iter().filter(|test| !test.reason.starts_with(NOT_A_TEST)) {
        let location = format!("{}: {}", test.file, test.function);
        if !test.suite().and_then(|name| table.find(name)).is_some_and(|it| it.uses(MARKED)) {
            let fix = format!("give it the reason \"{MARK}SUITE\", for a suite that uses {MARKED}");
            found.push(Violation::new(&location, "no suite runs this test", fix));
        }
        // `cargo test NAME` runs each test whose name contains NAME.
        let mut others = table.ignored.iter().filter(|other| other.reason != test.reason);
        if let Some(other) = others.find(|other| other.function.contains(&test.function)) {
            let what = format!("its suite would also run {}", other.function);
            found.push(Violation::new(&location, what, "rename one of the two tests"));
        }
    }
    found
}

/// Rust tests that Cargo never sees, or that it skips without the name of a suite.
fn hidden_tests(table: &Table, sources: &[TextFile], scripts: &[TextFile]) -> Vec<Violation> {
    let mut found = Vec::new();
    for file in sources.iter().filter(|file| file.has_tests()) {
        let is_in = |folder: &str| Path::new(&file.path).starts_with(folder);
        let tests_it = |script: &TextFile| {
            script.text.contains("cargo test")
                && script.path.rsplit_once('/').is_some_and(|it| is_in(it.0))
        };
        let is_conditional =
            |line: &str| line.trim_start().starts_with("#[cfg_attr") && line.contains(" ignore");
        let fix = if !is_declared(&file.path, sources) {
            "add its `mod` line".to_owned()
        } else if file.text.lines().any(is_conditional) {
            format!("replace cfg_attr by #[ignore = \"{MARK}SUITE\"]")
        } else if !table.crates.iter().any(|it| is_in(&it.folder)) && !scripts.iter().any(tests_it)
        {
            "its crate is outside the workspace; run `cargo test` in a script above it".to_owned()
        } else {
            continue;
        };
        found.push(Violation::new(&file.path, "no suite runs these tests", fix));
    }
    found
}

/// Whether a Rust file is the root of a target, is a template of one, or its parent module names it.
fn is_declared(path: &str, sources: &[TextFile]) -> bool {
    let module = path.trim_end_matches(".rs").trim_end_matches("/mod");
    let (parent, name) = module.rsplit_once('/').unwrap_or_default();
    let parents = [".rs", "/mod.rs", "/lib.rs", "/main.rs"].map(|end| format!("{parent}{end}"));
    let declares = |file: &TextFile| {
        let end = format!("mod {name};");
        parents.contains(&file.path)
            && file.text.lines().any(|it| it.ends_with(&end) && !it.contains("//"))
    };
    matches!(name, "lib" | "main") || parent.ends_with("/templates") || sources.iter().any(declares)
}

/// Whether a file has tests in Python, JavaScript or C, or is a script that runs tests.
fn is_test_script(root: &Path, path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let (stem, extension) = name.rsplit_once('.').unwrap_or((name, ""));
    let is_executable =
        root.join(path).metadata().is_ok_and(|file| file.permissions().mode() & 0o100 != 0);
    let has_test_name =
        stem.starts_with("test_") || stem.ends_with("_test") || stem.ends_with(".test");
    (is_executable && (path.contains("/tests/") || name.starts_with("test")))
        || (extension == "sh" && path.ends_with(&format!("/tests/{name}")))
        || (has_test_name && matches!(extension, "py" | "js" | "mjs" | "ts" | "mts" | "c"))
}

/// Whether `script` starts `file`: it has the file's path, or it is in the same folder and has the file's name.
fn starts(script: &TextFile, file: &str) -> bool {
    let (folder, name) = file.rsplit_once('/').unwrap_or_default();
    let is_beside = Path::new(&script.path).parent() == Some(Path::new(folder));
    let stem = name.split('.').next().unwrap_or(name);
    let is_discovered =
        name.starts_with("test") && name.ends_with(".py") && script.text.contains("discover");
    script.text.contains(file) || (is_beside && (is_discovered || script.text.contains(stem)))
}

/// Scripts that neither a suite starts, nor a Rust test, nor a script of these.
fn unused_scripts(table: &Table, scripts: &[TextFile], sources: &[TextFile]) -> Vec<Violation> {
    let commands = table.suites.iter().flat_map(|suite| &suite.commands);
    let words: BTreeSet<_> = commands.flat_map(|command| command.split(' ')).collect();
    let is_named = |script: &&TextFile| {
        let joined = format!("join(\"{}\")", script.path.rsplit('/').next().unwrap_or_default());
        let mut tests = sources.iter().filter(|source| source.is_test());
        words.contains(script.path.as_str()) || tests.any(|test| test.text.contains(&joined))
    };
    let (mut started, mut unused): (Vec<_>, Vec<_>) = scripts.iter().partition(is_named);
    while let Some(script) = started.pop() {
        started.extend(unused.extract_if(.., |other| starts(script, &other.path)));
    }
    let fix = format!("start it from a suite in {TABLE}");
    unused.iter().map(|it| Violation::new(&it.path, "no suite runs these tests", &fix)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{ignored, krate, suite};
    use super::*;

    fn locations(found: Vec<Violation>) -> Vec<String> {
        found.into_iter().map(|violation| violation.location).collect()
    }

    #[test]
    fn a_folder_without_a_suite_and_a_suite_without_tests_are_found() {
        let suites = vec![suite("sql", "sql", ""), suite("gone", "old", "$CRATES $MARKED")];
        let table = Table { suites, ..Table::default() };
        let files = ["README.md", "sql/src/a.rs", "sqlite/b.rs"].map(str::to_owned);
        assert_eq!(locations(folders(&table, &files)), ["sqlite"]);
        assert_eq!(entries(&table, &files).len(), 3);
    }

    #[test]
    fn rust_tests_without_a_suite_or_with_two_are_found() {
        let table = Table {
            suites: vec![suite("s3", "s3", "cargo test $MARKED"), suite("sql", "sql", "./run")],
            crates: vec![krate("node", "node", true), krate("s3", "s3", false)],
            ignored: vec![
                ignored("a.rs", "boto", "cargo xtask test s3"),
                ignored("b.rs", "slow", "takes minutes"),
                ignored("c.rs", "psql", "cargo xtask test sql"),
                ignored("d.rs", "child_of_boto", "not a test: the other process"),
            ],
        };
        assert_eq!(locations(rust_tests(&table)), ["s3", "a.rs: boto", "b.rs: slow", "c.rs: psql"]);
    }

    #[test]
    fn rust_tests_that_cargo_never_sees_are_found() {
        let table = Table { crates: vec![krate("kv", "kv", true)], ..Table::default() };
        let file = |(path, text): (&str, &str)| TextFile { path: path.into(), text: text.into() };
        let sources = [
            ("kv/tests/it/main.rs", "mod keys;\nmod slow;\n// mod orphan;"),
            ("kv/tests/it/keys.rs", "#[test]"),
            ("kv/tests/it/orphan.rs", "#[test]"),
            ("kv/tests/it/slow.rs", "#[test]\n#[cfg_attr(unix, ignore)]"),
            ("guests/counter/src/lib.rs", "#[test]"),
            ("plugins/echo/src/lib.rs", "#[test]"),
        ];
        let found =
            hidden_tests(&table, &sources.map(file), &[file(("plugins/test", "cargo test"))]);
        assert_eq!(
            locations(found),
            ["kv/tests/it/orphan.rs", "kv/tests/it/slow.rs", "guests/counter/src/lib.rs"]
        );
    }

    #[test]
    fn a_script_that_nothing_starts_is_found() {
        let suites = vec![suite("sql", "sql", "SEED=1 sql/tests/run")];
        let table = Table { suites, ..Table::default() };
        let scripts = [
            ("sql/tests/run", "python -m unittest discover"),
            ("sql/tests/test_logs.py", ""),
            ("nix/tests/run", "python -m unittest discover"),
            ("nix/tests/test_nix.py", ""),
        ];
        let scripts = scripts.map(|(path, text)| TextFile { path: path.into(), text: text.into() });
        let found = locations(unused_scripts(&table, &scripts, &[]));
        assert_eq!(found, ["nix/tests/run", "nix/tests/test_nix.py"]);
    }
}
