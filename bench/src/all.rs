//! `bench all`: prepares and runs measurements, each in a process of its own, and saves each result at once.
//!
//! A failure replaces the row's figure with its reason. A row that was skipped, interrupted or not prepared
//! stays as it was.

mod child;
pub(crate) mod files;

use std::collections::HashMap;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::catalog::{self, Measurement};
use crate::paths;
use crate::report::results::{Attempt, Figure, Record, Results};

const QUICK_DEADLINE: Duration = Duration::from_secs(3 * 60);
const DEADLINE: Duration = Duration::from_secs(10 * 60);
/// For builds, and for the measurements of the group `slow`.
const SLOW_DEADLINE: Duration = Duration::from_secs(2 * 60 * 60);

/// Set by Ctrl-C.
static STOP: AtomicBool = AtomicBool::new(false);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Measurements or groups, in the order to run them; see `bench list` [default: all]
    names: Vec<String>,
    /// Leave out these measurements or groups, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    skip: Vec<String>,
    /// Leave out the measurements that have a figure from today (UTC) and this machine. Short rounds count only
    /// with --quick
    #[arg(long = "continue")]
    is_continued: bool,
    /// Use fewer and shorter rounds
    #[arg(long)]
    quick: bool,
}

struct Runner {
    is_quick: bool,
    date: String,
    machine: String,
    results: Results,
    /// Each need is prepared once.
    prepared: HashMap<&'static str, Result<String, String>>,
    failed: Vec<&'static str>,
}

pub(crate) fn run(options: &Options) -> Result<(), String> {
    let mut chosen = catalog::select(&options.names, &options.skip)?;
    let mut runner = Runner::new(options.quick)?;
    chosen.retain(|it| !(options.is_continued && runner.is_done(it)));
    if chosen.is_empty() {
        eprintln!("Nothing is left to measure.");
        return Ok(());
    }
    listen_for_stop()?;
    for (number, measurement) in (1..).zip(&chosen) {
        eprintln!("[{number}/{}] {}: {}", chosen.len(), measurement.name, measurement.about);
        let begun = Instant::now();
        let output = runner.prepare(measurement).map(|()| runner.measure(measurement));
        if STOP.load(Ordering::Relaxed) {
            return Err("interrupted. Earlier results are saved; add --continue to go on".into());
        }
        match output {
            Ok(output) => measurement.rows().for_each(|row| runner.record(row, &output)),
            Err(reason) => {
                println!("  {}  cannot prepare {reason}", measurement.name);
                runner.failed.push(measurement.name);
            }
        }
        files::save(&runner.results)?;
        eprintln!("  took {} s", begun.elapsed().as_secs());
    }
    eprintln!("The results are in {}", paths::root().join(files::PAGE).display());
    match runner.failed.join(" ").as_str() {
        "" => Ok(()),
        names => Err(format!("some rows are not measured. Repeat them with `bench all {names}`")),
    }
}

impl Runner {
    fn new(is_quick: bool) -> Result<Self, String> {
        if paths::programs().ends_with("debug") {
            return Err("the page shows only release builds. Pass --release to cargo".into());
        }
        let date = Command::new("date").args(["-u", "+%F"]).output();
        let date = date.map_err(|error| format!("cannot run `date`: {error}"))?;
        Ok(Self {
            is_quick,
            date: String::from_utf8_lossy(&date.stdout).trim().to_owned(),
            machine: machine().ok_or("cannot describe this machine: /proc is not readable")?,
            results: files::load()?,
            prepared: HashMap::new(),
            failed: Vec::new(),
        })
    }

    fn is_done(&self, measurement: &Measurement) -> bool {
        let is_fresh = |it: &Record| {
            let is_thorough = self.is_quick || it.conditions.is_empty();
            is_thorough
                && it.date == self.date
                && it.machine == self.machine
                && it.figure().is_some()
        };
        measurement.rows().all(|row| self.results.0.get(row.name).is_some_and(is_fresh))
    }

    fn prepare(&mut self, measurement: &Measurement) -> Result<(), String> {
        for need in measurement.needs {
            let prepared = self.prepared.entry(need).or_insert_with(|| {
                eprintln!("  preparing {need}");
                logged(
                    paths::script("bench/prepare", need),
                    &format!("prepare-{need}"),
                    SLOW_DEADLINE,
                )
            });
            prepared.as_ref().map_err(|reason| format!("{need}: {reason}"))?;
        }
        Ok(())
    }

    /// The output of a measurement, or the reason of its failure.
    fn measure(&self, measurement: &Measurement) -> Result<String, String> {
        // Earlier writes must not slow the syncs of this measurement.
        rustix::fs::sync();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([measurement.name, "--prepared"]).args(self.is_quick.then_some("--quick"));
        let deadline = match (measurement.is_slow(), self.is_quick) {
            (true, _) => SLOW_DEADLINE,
            (false, true) => QUICK_DEADLINE,
            (false, false) => DEADLINE,
        };
        logged(command, measurement.name, deadline)
    }

    fn record(&mut self, row: &Measurement, output: &Result<String, String>) {
        let find =
            |output: String| Figure::find(&output, row.name).ok_or("it printed no figure".into());
        let attempt = match output.clone().and_then(find) {
            Ok(it) => {
                let verdict = row.goal.verdict(&it).replace('*', "");
                println!("  {}  {}  {}  {verdict}", row.name, it.ours_text(), it.base_text());
                Attempt::Measured(it)
            }
            Err(reason) => {
                println!("  {}  not measured: {reason}", row.name);
                self.failed.push(row.name);
                Attempt::NotMeasured(reason)
            }
        };
        let conditions = if self.is_quick { "short rounds" } else { "" }.to_owned();
        let date = self.date.clone();
        let machine = self.machine.clone();
        self.results.0.insert(row.name.to_owned(), Record { date, machine, conditions, attempt });
    }
}

fn logged(command: Command, name: &str, deadline: Duration) -> Result<String, String> {
    let folder = paths::target().join("bench-logs");
    std::fs::create_dir_all(&folder)
        .map_err(|error| format!("cannot create bench-logs: {error}"))?;
    let log = folder.join(format!("{name}.log"));
    child::run(command, &log, deadline, &STOP).inspect_err(|_| eprintln!("  see {}", log.display()))
}

fn listen_for_stop() -> Result<(), String> {
    let mut signals = net_node::StopSignals::listen()
        .map_err(|error| format!("cannot listen for Ctrl-C: {error}"))?;
    std::thread::spawn(move || {
        crate::rpc::runtime().block_on(signals.recv());
        STOP.store(true, Ordering::Relaxed);
    });
    Ok(())
}

/// The cores, the processor and the memory.
fn machine() -> Option<String> {
    let field = |path: &str, name: &str| {
        let text = std::fs::read_to_string(path).ok()?;
        let (_, value) = text.lines().find(|line| line.starts_with(name))?.split_once(':')?;
        Some(value.trim().to_owned())
    };
    let model = field("/proc/cpuinfo", "model name").unwrap_or(std::env::consts::ARCH.to_owned());
    let kib: u64 = field("/proc/meminfo", "MemTotal")?.trim_end_matches(" kB").parse().ok()?;
    let cores = std::thread::available_parallelism().ok()?;
    Some(format!("{cores} cores of {model}, {} GiB", kib.div_ceil(1 << 20)))
}
