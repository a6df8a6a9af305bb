//! `cargo xtask test`: runs suites one after the other, also after a failure, and prints the time of each.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::options::{Options, USAGE, parse};
use super::output::{Tests, watch};
use super::plan::{self, Budget, Plan, minutes};
use super::{MARKED, Suite, Table, changes};
use crate::commands::command;
use crate::repo::Repo;

const GATE_MINUTES: u32 = 65;
/// The gate runs a broad suite only if it ends within this time, so that most changes get an answer soon.
const BROAD_MINUTES: u32 = 40;
/// How long a suite may run past the time limit, if it takes longer than its estimate.
const OVERTIME_MINUTES: u32 = 15;
/// The exit code of `timeout` when the time is over.
const TIMED_OUT: i32 = 124;

/// Runs the command with the words after `cargo xtask test`.
pub(crate) fn main(root: &Path, words: &[&str]) -> Result<(), String> {
    if words.contains(&"--help") || words.contains(&"-h") {
        println!("{USAGE}");
        return Ok(());
    }
    let table = Table::load(&Repo::load(root)?)?;
    if words == ["--list"] {
        table.suites.iter().for_each(print_suite);
        return Ok(());
    }
    let options = parse(words)?;
    let Plan { suites: chosen, broad } = choose(root, &table, &options)?;
    if chosen.is_empty() {
        println!("You have no changes. Name suites, or pass --since COMMIT or --all.");
        return Ok(());
    }
    let names: Vec<_> = chosen.iter().map(|suite| suite.name.as_str()).collect();
    let total: u32 = chosen.iter().map(|suite| suite.minutes).sum();
    println!("suites: {} (about {total} min with their builds)", names.join(" "));
    let mut run = Run::new(root, &table, &options);
    for (index, suite) in chosen.iter().enumerate() {
        let is_late = run.budget.spent() + minutes(suite.minutes) > minutes(BROAD_MINUTES);
        if options.is_gate && index >= chosen.len() - broad && is_late {
            run.results.push((suite, Outcome::LeftOut(NO_TIME), Duration::ZERO));
        } else {
            run.suite(suite)?;
        }
    }
    if options.is_gate {
        let others = plan::rotation(&table, &run.started(), changes::commit_count(root)?);
        if let Some(suite) = others.iter().find(|suite| run.obstacle(suite).is_none()) {
            run.results.retain(|(other, ..)| other.name != suite.name);
            run.suite(suite)?;
        }
    }
    run.report()
}

fn choose<'t>(root: &Path, table: &'t Table, options: &Options) -> Result<Plan<'t>, String> {
    if options.is_all {
        let (part, count) = options.shard.unwrap_or((1, 1));
        return Ok(plan::shards(table, count).swap_remove(part - 1).into());
    }
    if !options.names.is_empty() {
        let all: Vec<_> = table.suites.iter().map(|suite| suite.name.as_str()).collect();
        let unknown = |name| format!("there is no suite {name}. Choose from: {}", all.join(" "));
        let find = |name| table.find(name).ok_or_else(|| unknown(name));
        return options
            .names
            .iter()
            .copied()
            .map(find)
            .collect::<Result<Vec<_>, _>>()
            .map(Plan::from);
    }
    let commits = changes::new_commits(root, options.since, options.is_gate)?;
    println!("changes: the working tree, and {}", commits.about);
    let changes = changes::changes(root, &commits)?;
    if !options.is_gate && changes.iter().all(Vec::is_empty) {
        return Ok(Plan::default());
    }
    for suite in plan::scheduled(table, &changes) {
        println!("also changed, but runs only by its name or with --all: {}", suite.name);
    }
    Ok(plan::for_changes(table, &changes, options.is_gate))
}

fn print_suite(suite: &Suite) {
    let root = if suite.needs_root { "; needs root" } else { "" };
    println!("{:<16} {:>3} min  {}{root}", suite.name, suite.minutes, suite.about);
    if !suite.installs.is_empty() {
        println!("{:26}installs {}", "", suite.installs);
    }
}

#[derive(Debug, PartialEq)]
enum Outcome {
    Passed,
    /// With lines that say what failed.
    Failed(Vec<String>),
    /// It did not start, or the time limit stopped it. With the reason.
    LeftOut(&'static str),
}

const NO_TIME: &str = "for lack of time";
const NO_ROOT: &str = "for lack of root";

struct Run<'a> {
    root: &'a Path,
    table: &'a Table,
    options: &'a Options<'a>,
    is_root: bool,
    /// The folder with the last output of each suite.
    logs: PathBuf,
    budget: Budget,
    results: Vec<(&'a Suite, Outcome, Duration)>,
}

impl<'a> Run<'a> {
    fn new(root: &'a Path, table: &'a Table, options: &'a Options) -> Self {
        let limit = options.minutes.or(options.is_gate.then_some(GATE_MINUTES));
        let target = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
        Self {
            root,
            table,
            options,
            is_root: fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0),
            logs: root.join(target).join("suites"),
            budget: Budget::new(minutes(limit.unwrap_or(u32::MAX))),
            results: Vec::new(),
        }
    }

    /// The suites that have run, or that a dry run has printed.
    fn started(&self) -> Vec<&'a Suite> {
        let started = self
            .results
            .iter()
            .filter(|(_, outcome, time)| *outcome == Outcome::Passed || !time.is_zero());
        started.map(|(suite, ..)| *suite).collect()
    }

    /// Why a suite cannot start.
    fn obstacle(&self, suite: &Suite) -> Option<&'static str> {
        if suite.needs_root && !self.is_root {
            return Some(NO_ROOT);
        }
        (!suite.is_required() && !self.budget.fits(suite)).then_some(NO_TIME)
    }

    fn suite(&mut self, suite: &'a Suite) -> Result<(), String> {
        if let Some(reason) = self.obstacle(suite) {
            self.results.push((suite, Outcome::LeftOut(reason), Duration::ZERO));
            return Ok(());
        }
        let lines = self.table.commands(suite, self.options.test)?;
        if self.options.is_dry_run {
            print_suite(suite);
            self.budget.spend(suite, minutes(suite.minutes));
            self.results.push((suite, Outcome::Passed, Duration::ZERO));
            return Ok(());
        }
        println!("\n== {}: {} (about {} min)", suite.name, suite.about, suite.minutes);
        let started = Instant::now();
        let outcome = self.commands(suite, &lines);
        let outcome =
            outcome.map_err(|error| format!("cannot run the suite {}: {error}", suite.name))?;
        let time = started.elapsed();
        self.budget.spend(suite, time);
        println!("== {}", summary(suite, &outcome, time));
        self.results.push((suite, outcome, time));
        Ok(())
    }

    fn commands(&self, suite: &Suite, lines: &[&str]) -> std::io::Result<Outcome> {
        // A suite that takes this long hangs, also on a slow machine.
        let hang = minutes(suite.minutes * 5 + 10);
        let deadline = hang.min(self.budget.left() + minutes(OVERTIME_MINUTES));
        let started = Instant::now();
        let path = self.logs.join(format!("{}.log", suite.name));
        fs::create_dir_all(&self.logs)?;
        let mut log = File::create(&path)?;
        let mut tests = Tests::default();
        let mut faults = Vec::new();
        for line in lines {
            println!("-- {line}");
            let seconds = deadline.saturating_sub(started.elapsed()).as_secs().max(1);
            let mut step = command(self.root.join(".ci/step"));
            step.arg(seconds.to_string()).arg(line);
            step.envs(self.table.variables(suite, self.options.test));
            let status = watch(step, &mut log, &mut tests)?;
            let is_late = started.elapsed().as_secs() + 1 >= deadline.as_secs();
            if status.code() == Some(TIMED_OUT) && is_late {
                let has_failed = !faults.is_empty() || !tests.failed.is_empty();
                if deadline < hang && !has_failed && !suite.is_required() {
                    return Ok(Outcome::LeftOut(NO_TIME));
                }
                faults.push(format!("timed out: {line}"));
                break;
            } else if !status.success() {
                faults.push(format!("command: {line}"));
                tests.note_failure();
            }
        }
        if faults.is_empty() {
            faults = self.missed_tests(suite, &tests);
        }
        if faults.is_empty() {
            return Ok(Outcome::Passed);
        }
        faults.extend(tests.failed.iter().map(|name| format!("test: {name}")));
        if let Some(name) = tests.failed.first().filter(|name| !name.contains(' '))
            && self.table.commands(suite, Some(name)).is_ok()
        {
            faults.push(format!("again: cargo xtask test {} -- {name}", suite.name));
        }
        faults.extend(tests.causes.iter().map(|line| format!("| {line}")));
        faults.push(format!("output: {}", path.display()));
        Ok(Outcome::Failed(faults))
    }

    /// Cargo takes a name that no test has for a success.
    fn missed_tests(&self, suite: &Suite, tests: &Tests) -> Vec<String> {
        if let Some(name) = self.options.test {
            let is_missed = tests.has_rust_result && tests.run.is_empty();
            return Vec::from_iter(is_missed.then(|| format!("no test has the name {name}")));
        }
        let marked = self.table.marked(suite).filter(|_| suite.uses(MARKED));
        let missed = marked.filter(|test| !tests.run.iter().any(|it| it.ends_with(&test.function)));
        missed.map(|test| format!("did not run: {} in {}", test.function, test.file)).collect()
    }

    fn names(&self, is_wanted: impl Fn(&Outcome) -> bool) -> Vec<&str> {
        let wanted = self.results.iter().filter(|(_, outcome, _)| is_wanted(outcome));
        wanted.map(|(suite, ..)| suite.name.as_str()).collect()
    }

    fn report(&self) -> Result<(), String> {
        println!();
        for (suite, outcome, time) in self.results.iter().filter(|(.., time)| !time.is_zero()) {
            println!("{}", summary(suite, outcome, *time));
        }
        for reason in [NO_TIME, NO_ROOT] {
            let names = self.names(|outcome| *outcome == Outcome::LeftOut(reason));
            if !names.is_empty() {
                println!("left out {reason}: {}", names.join(" "));
            }
        }
        if self.options.is_dry_run {
            return Ok(());
        }
        let failed = self.names(|outcome| matches!(outcome, Outcome::Failed(_)));
        let left_out = self.names(|outcome| matches!(outcome, Outcome::LeftOut(_))).len();
        let passed = self.results.len() - failed.len() - left_out;
        let time = self.results.iter().map(|(.., time)| *time).sum();
        println!("{} in all", minutes_and_seconds(time).trim());
        println!("suites: {passed} passed, {} failed, {left_out} skipped", failed.len());
        if !failed.is_empty() {
            return Err(format!(
                "to run the failed suites again: cargo xtask test {}",
                failed.join(" ")
            ));
        }
        if left_out > 0 && (self.options.is_all || !self.options.names.is_empty()) {
            return Err("not all suites that you asked for have run".to_owned());
        }
        Ok(())
    }
}

fn summary(suite: &Suite, outcome: &Outcome, time: Duration) -> String {
    let (word, faults) = match outcome {
        Outcome::Passed => ("ok", &[][..]),
        Outcome::Failed(faults) => ("FAILED", &faults[..]),
        Outcome::LeftOut(_) => ("stopped", &[][..]),
    };
    let faults: String = faults.iter().map(|line| format!("\n          {line}")).collect();
    format!("{word:<7} {:<16} {}{faults}", suite.name, minutes_and_seconds(time))
}

fn minutes_and_seconds(time: Duration) -> String {
    format!("{:>3} min {:02} s", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{ignored, suite};
    use super::*;

    /// The outcome of each suite, for a user without root who has ten minutes.
    fn outcomes(table: &Table) -> Vec<Outcome> {
        let logs = tempfile::tempdir().unwrap();
        let root = crate::repo::root();
        let options = Options { minutes: Some(10), ..Options::default() };
        let mut run =
            Run { is_root: false, logs: logs.path().into(), ..Run::new(&root, table, &options) };
        table.suites.iter().for_each(|suite| run.suite(suite).unwrap());
        assert!(run.report().unwrap_err().ends_with("cargo xtask test broken"));
        run.results.into_iter().map(|(_, outcome, _)| outcome).collect()
    }

    #[test]
    fn a_failure_stops_nothing_and_a_long_suite_is_left_out() {
        let commands = ["false; true $TEST", "echo test kv::get ... FAILED"].map(str::to_owned);
        let suites = vec![
            Suite { commands: commands.into(), ..suite("broken", "", "") },
            Suite { minutes: 11, ..suite("long", "", "true") },
            Suite { needs_root: true, ..suite("mounts", "", "true") },
            suite("next", "", "true"),
        ];
        let outcomes = outcomes(&Table { suites, ..Table::default() });
        let Outcome::Failed(faults) = &outcomes[0] else { panic!("{outcomes:?}") };
        assert_eq!(faults[1..3], ["test: kv::get", "again: cargo xtask test broken -- kv::get"]);
        assert_eq!(
            outcomes[1..],
            [Outcome::LeftOut(NO_TIME), Outcome::LeftOut(NO_ROOT), Outcome::Passed]
        );
    }

    #[test]
    fn a_marked_test_that_does_not_run_fails_its_suite() {
        let table = Table {
            suites: vec![suite("broken", "", "true $MARKED; echo test a::first ... ok")],
            ignored: ["first", "second"]
                .map(|it| ignored("a.rs", it, "cargo xtask test broken"))
                .into(),
            ..Table::default()
        };
        let Outcome::Failed(faults) = &outcomes(&table)[0] else { panic!("it has passed") };
        assert_eq!(faults[0], "did not run: second in a.rs");
    }
}
