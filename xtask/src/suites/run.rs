//! `cargo xtask test`: runs suites one after the other, also after a failure, and prints the time of each.

use std::path::Path;
use std::time::{Duration, Instant};

use super::plan::{self, Budget, minutes};
use super::{Suite, Table, changes};
use crate::commands::command;
use crate::repo::Repo;

const USAGE: &str = "\
usage: cargo xtask test              the suites that cover your uncommitted and unpushed changes
       cargo xtask test SUITE ..     these suites, such as: sql fuse
       cargo xtask test --all        every suite; takes hours
       cargo xtask test --list       the names of all suites, and what they install
       cargo xtask test --gate       the suites of the newest commits, and one more in rotation

options:
  --since COMMIT    take the commits after this one as the changes
  --minutes N       start no suite that would end later than this; 55 with --gate
  --shard K/N       with --all: divide the suites between N machines, and run part K
  --dry-run         print the chosen suites, and run none

Suites install outside programs with apt, pip, npm, cargo and micromamba. Many need root.";

const GATE_MINUTES: u32 = 55;
/// How long a suite may run past the time limit, if it takes longer than its estimate.
const OVERTIME_MINUTES: u32 = 25;
/// The exit code of `timeout` when the time is over.
const TIMED_OUT: i32 = 124;

#[derive(Debug, Default, PartialEq)]
struct Options<'a> {
    names: Vec<&'a str>,
    is_all: bool,
    is_gate: bool,
    is_dry_run: bool,
    since: Option<&'a str>,
    minutes: Option<u32>,
    /// The number of a part, from 1, and the count of parts.
    shard: Option<(usize, usize)>,
}

fn parse<'a>(words: &[&'a str]) -> Result<Options<'a>, String> {
    let mut options = Options::default();
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        match word {
            "--all" => options.is_all = true,
            "--gate" => options.is_gate = true,
            "--dry-run" => options.is_dry_run = true,
            "--since" => options.since = Some(value()?),
            "--minutes" => {
                let count = value()?.parse().map_err(|_| "--minutes needs a whole number")?;
                options.minutes = Some(count);
            }
            "--shard" => {
                options.shard =
                    Some(parse_shard(value()?).ok_or("--shard needs K/N, such as 1/4")?);
            }
            option if option.starts_with('-') => {
                return Err(format!("unknown option {option}\n\n{USAGE}"));
            }
            name => options.names.push(name),
        }
    }
    let follows_changes = options.is_gate || options.since.is_some();
    let ways = [!options.names.is_empty(), options.is_all, follows_changes];
    if ways.iter().filter(|is_used| **is_used).count() > 1 {
        return Err("choose suites in one way: by name, with --all, or by changes".to_owned());
    }
    if options.shard.is_some() && !options.is_all {
        return Err("--shard needs --all".to_owned());
    }
    Ok(options)
}

fn parse_shard(text: &str) -> Option<(usize, usize)> {
    let (part, count) = text.split_once('/')?;
    let part = part.parse().ok()?;
    let count = count.parse::<u8>().ok()?.into();
    (1..=count).contains(&part).then_some((part, count))
}

/// Runs the command with the words after `cargo xtask test`.
pub(crate) fn main(root: &Path, words: &[&str]) -> Result<(), String> {
    if words.contains(&"--help") || words.contains(&"-h") {
        println!("{USAGE}");
        return Ok(());
    }
    let table = Table::load(&Repo::load(root)?)?;
    if words == ["--list"] {
        print_suites(&table.suites.iter().collect::<Vec<_>>());
        return Ok(());
    }
    let options = parse(words)?;
    let chosen = choose(root, &table, &options)?;
    if chosen.is_empty() {
        println!("You have no changes. Name suites, or pass --since COMMIT or --all.");
        return Ok(());
    }
    let limit = options.minutes.or(options.is_gate.then_some(GATE_MINUTES));
    let mut run = Run {
        root,
        table: &table,
        is_dry_run: options.is_dry_run,
        budget: Budget::new(minutes(limit.unwrap_or(u32::MAX))),
        results: Vec::new(),
    };
    let names: Vec<_> = chosen.iter().map(|suite| suite.name.as_str()).collect();
    println!("suites: {}", names.join(" "));
    for suite in &chosen {
        run.suite(suite)?;
    }
    if options.is_gate {
        let others = plan::rotation(&table, &chosen, changes::commit_count(root)?);
        if let Some(suite) = others.iter().find(|suite| run.budget.fits(suite)) {
            run.suite(suite)?;
        }
    }
    run.report()
}

fn choose<'t>(root: &Path, table: &'t Table, options: &Options) -> Result<Vec<&'t Suite>, String> {
    if options.is_all {
        let (part, count) = options.shard.unwrap_or((1, 1));
        return Ok(plan::shards(table, count).swap_remove(part - 1));
    }
    if !options.names.is_empty() {
        let all: Vec<_> = table.suites.iter().map(|suite| suite.name.as_str()).collect();
        let unknown = |name| format!("there is no suite {name}. Choose from: {}", all.join(" "));
        let find = |name| table.find(name).ok_or_else(|| unknown(name));
        return options.names.iter().copied().map(find).collect();
    }
    let commits = match options.since {
        Some(commit) => format!("{commit}..HEAD"),
        None if options.is_gate => changes::recent(root)?,
        None => changes::unpushed(root)?,
    };
    let changes = changes::changes(root, &commits)?;
    if !options.is_gate && changes.iter().all(Vec::is_empty) {
        return Ok(Vec::new());
    }
    Ok(plan::for_changes(table, &changes, options.is_gate))
}

fn print_suites(suites: &[&Suite]) {
    for suite in suites {
        println!("{:<16} {:>3} min  {}", suite.name, suite.minutes, suite.about);
        if !suite.installs.is_empty() {
            println!("{:26}installs {}", "", suite.installs);
        }
    }
}

#[derive(Debug)]
enum Outcome {
    Passed,
    /// With the commands that failed.
    Failed(Vec<String>),
    /// It did not start, or the time limit stopped it.
    LeftOut,
}

struct Run<'a> {
    root: &'a Path,
    table: &'a Table,
    is_dry_run: bool,
    budget: Budget,
    results: Vec<(&'a Suite, Outcome, Duration)>,
}

impl<'a> Run<'a> {
    fn suite(&mut self, suite: &'a Suite) -> Result<(), String> {
        if !suite.is_required() && !self.budget.fits(suite) {
            self.results.push((suite, Outcome::LeftOut, Duration::ZERO));
            return Ok(());
        }
        if self.is_dry_run {
            print_suites(&[suite]);
            self.budget.spend(suite, minutes(suite.minutes));
            return Ok(());
        }
        println!("\n== {}: {} (about {} min)", suite.name, suite.about, suite.minutes);
        let started = Instant::now();
        let outcome = self.commands(suite)?;
        let time = started.elapsed();
        self.budget.spend(suite, time);
        println!("== {}", summary(suite, &outcome, time));
        self.results.push((suite, outcome, time));
        Ok(())
    }

    fn commands(&self, suite: &Suite) -> Result<Outcome, String> {
        // A suite that takes this long hangs, also on a slow machine.
        let hang = minutes(suite.minutes * 5 + 10);
        let deadline = hang.min(self.budget.left() + minutes(OVERTIME_MINUTES));
        let started = Instant::now();
        let mut failed = Vec::new();
        for line in &suite.commands {
            println!("-- {line}");
            let seconds = deadline.saturating_sub(started.elapsed()).as_secs().max(1);
            let mut step = command(self.root.join(".ci/step"));
            step.arg(seconds.to_string()).arg(line);
            step.env("CRATES", self.table.crates_arguments(suite));
            step.env("MARKED", self.table.marked_arguments(suite));
            let status = step.status().map_err(|error| format!("cannot run .ci/step: {error}"))?;
            if status.code() == Some(TIMED_OUT)
                && started.elapsed().as_secs() + 1 >= deadline.as_secs()
            {
                if deadline < hang && failed.is_empty() && !suite.is_required() {
                    return Ok(Outcome::LeftOut);
                }
                failed.push(format!("{line} (timed out)"));
                break;
            } else if !status.success() {
                failed.push(line.clone());
            }
        }
        Ok(if failed.is_empty() { Outcome::Passed } else { Outcome::Failed(failed) })
    }

    fn report(&self) -> Result<(), String> {
        let mut failed = Vec::new();
        let mut left_out = Vec::new();
        println!();
        for (suite, outcome, time) in &self.results {
            match outcome {
                Outcome::Passed => {}
                Outcome::Failed(_) => failed.push(suite.name.as_str()),
                Outcome::LeftOut => left_out.push(suite.name.as_str()),
            }
            if !time.is_zero() {
                println!("{}", summary(suite, outcome, *time));
            }
        }
        if !left_out.is_empty() {
            println!("left out for lack of time: {}", left_out.join(" "));
        }
        if !self.is_dry_run {
            let time = self.results.iter().map(|(.., time)| *time).sum();
            let passed = self.results.len() - failed.len() - left_out.len();
            println!("{} in all", minutes_and_seconds(time).trim());
            println!(
                "suites: {passed} passed, {} failed, {} skipped",
                failed.len(),
                left_out.len()
            );
        }
        if failed.is_empty() {
            return Ok(());
        }
        Err(format!("to run the failed suites again: cargo xtask test {}", failed.join(" ")))
    }
}

fn summary(suite: &Suite, outcome: &Outcome, time: Duration) -> String {
    let (word, commands) = match outcome {
        Outcome::Passed => ("ok", &[][..]),
        Outcome::Failed(commands) => ("FAILED", &commands[..]),
        Outcome::LeftOut => ("stopped", &[][..]),
    };
    let commands: String = commands.iter().map(|line| format!("\n          {line}")).collect();
    format!("{word:<7} {:<16} {}{commands}", suite.name, minutes_and_seconds(time))
}

fn minutes_and_seconds(time: Duration) -> String {
    format!("{:>3} min {:02} s", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::super::tests::suite;
    use super::*;

    #[test]
    fn options_that_contradict_each_other_are_rejected() {
        assert_eq!(parse(&["sql", "--minutes", "9"]).map(|it| it.minutes), Ok(Some(9)));
        for words in [
            &["sql", "--all"][..],
            &["--all", "--gate"],
            &["--minutes"],
            &["--all", "--shard", "3/2"],
        ] {
            assert!(parse(words).is_err(), "{words:?}");
        }
    }

    #[test]
    fn a_failure_stops_nothing_and_a_long_suite_is_left_out() {
        let folder = tempfile::tempdir().unwrap();
        let touch = |name| format!("touch {}/{name}", folder.path().display());
        let commands = vec!["false; true".to_owned(), touch("after")];
        let suites = vec![
            Suite { commands, ..suite("broken", "", "") },
            Suite { minutes: 11, ..suite("long", "", &touch("long")) },
            suite("next", "", &touch("next")),
        ];
        let table = Table { suites, ..Table::default() };
        let root = &crate::repo::root();
        let budget = Budget::new(minutes(10));
        let mut run = Run { root, table: &table, is_dry_run: false, budget, results: Vec::new() };
        table.suites.iter().for_each(|suite| run.suite(suite).unwrap());
        assert!(run.report().unwrap_err().ends_with("cargo xtask test broken"));
        let has_run = ["after", "long", "next"].map(|name| folder.path().join(name).exists());
        assert_eq!(has_run, [true, false, true]);
    }
}
