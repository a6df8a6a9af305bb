//! Runs GPU driver calls in a helper process: this program, started again with [`HELPER_VERB`].
//!
//! Invariants:
//! - The caller waits at most [`GPU_PROBE_TIME`] and [`GPU_WORK_TIME`].
//! - At most one probing helper and one computing helper are left behind if they cannot be killed.
//! - Results from before a hanging call count.
//! - A device counts only after a test computation on it, unless the helper is `nvidia-smi`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use crate::limits::{GPU_ANSWER_LIFETIME, GPU_PROBE_TIME, GPU_WORK_TIME, MAX_GPUS};
use crate::nvidia::{Line, SMI, SMI_ARGUMENTS, ask, gpu, read_smi};
use crate::{Fault, Found, cuda, plain};

/// The first argument of a program that is started as the helper.
pub const HELPER_VERB: &str = "detect-drivers";
/// The next one if it is to work on the devices whose numbers follow.
const WORK: &str = "--work";

/// Does the helper's work if the arguments, without the program's name, ask for it, and says whether they did.
/// A program that detects calls this first in `main`, and ends if it is true.
pub fn run_helper(mut arguments: impl Iterator<Item = OsString>) -> bool {
    if arguments.next().is_none_or(|verb| verb != HELPER_VERB) {
        return false;
    }
    let tell = |line: Line| {
        if let Ok(text) = serde_json::to_string(&line) {
            // Without a reader there is no one to tell.
            _ = writeln!(std::io::stdout().lock(), "{text}");
        }
    };
    match arguments.next() {
        Some(word) if word == WORK => {
            let numbers = arguments.filter_map(|number| number.to_str()?.parse().ok());
            let numbers: Vec<u32> = numbers.take(MAX_GPUS).collect();
            cuda::work(&numbers, |number, fault| tell(Line::Worked { number, fault }));
        }
        library => ask(library.map(PathBuf::from).as_deref(), tell),
    }
    true
}

/// Starts helpers and keeps their last answer.
#[derive(Debug)]
pub struct Helper {
    program: PathBuf,
    library: Option<PathBuf>,
    /// Time for answers, and for work.
    times: [Duration; 2],
    asking: Process,
    working: Process,
    last: Option<(Instant, Vec<Line>)>,
    /// Numbers of devices that are there and on which a program could compute.
    proven: BTreeSet<u32>,
}

impl Helper {
    /// Helpers are this program, which must call [`run_helper`]. `library` stands for the one that the driver
    /// of NVIDIA installs; the one of CUDA is then looked for beside it first.
    pub fn new(program: PathBuf, library: Option<PathBuf>) -> Self {
        let times = [GPU_PROBE_TIME, GPU_WORK_TIME];
        let asking = Process::default();
        let working = Process::default();
        Self { program, library, times, asking, working, last: None, proven: BTreeSet::new() }
    }

    /// For programs that cannot be their own helper, such as Python. Devices are not tested.
    pub(crate) fn nvidia_smi() -> Self {
        Self::new(SMI.into(), None)
    }

    /// The answers of the drivers, and why there are no more.
    fn answers(&mut self) -> (Vec<Line>, Option<String>) {
        if self.program.as_os_str() == SMI {
            let path = std::env::var_os("PATH").unwrap_or_default();
            // Most machines have no such driver.
            if !std::env::split_paths(&path).any(|folder| folder.join(SMI).exists()) {
                return (Vec::new(), None);
            }
            let mut command = Command::new(SMI);
            command.args(SMI_ARGUMENTS);
            return self.asking.run(command, self.times[0]);
        }
        let mut command = self.command();
        command.args(&self.library);
        let (lines, fault) = self.asking.run(command, self.times[0]);
        (self.prove(lines), fault)
    }

    /// Waits for so long in place of [`GPU_PROBE_TIME`] and [`GPU_WORK_TIME`].
    pub fn with_time(self, time: Duration) -> Self {
        Self { times: [time; 2], ..self }
    }

    /// Has every device show again that programs can compute on it.
    pub(crate) fn doubt(&mut self) {
        self.proven.clear();
    }

    /// Asks the drivers and adds what they say. While they do not answer, what they said last counts for a
    /// while.
    pub(crate) fn scan(&mut self, now: Instant, found: &mut Found) {
        let (mut lines, fault) = self.answers();
        let mut source = "the driver of NVIDIA".to_owned();
        match fault {
            None => self.last = Some((now, lines.clone())),
            Some(reason) => {
                found.faults.push(Fault { part: "nvidia".to_owned(), reason });
                if let Some((at, last)) = &self.last
                    && now.duration_since(*at) <= GPU_ANSWER_LIFETIME
                {
                    lines.clone_from(last);
                    source += &format!(", {} s ago", now.duration_since(*at).as_secs());
                }
            }
        }
        let system_gb = found.hardware.memory_gb;
        for line in lines {
            match line {
                Line::Driver(version) => {
                    found.software.drivers.insert("nvidia".to_owned(), plain(&version));
                    found.source("software.driver.nvidia", &source);
                }
                Line::Device { model, memory, .. } => {
                    found.add_gpu(gpu(&model, memory, system_gb), &source);
                }
                Line::Fault { part, reason } => found.faults.push(Fault { part, reason }),
                Line::Worked { .. } => {}
            }
        }
    }

    /// Has a program compute on devices that are new, that came back or that failed before. Those on which it
    /// cannot become faults.
    fn prove(&mut self, mut lines: Vec<Line>) -> Vec<Line> {
        let numbers: BTreeSet<u32> = lines.iter().filter_map(Line::device).collect();
        self.proven.retain(|number| numbers.contains(number));
        let untried: Vec<u32> = numbers.difference(&self.proven).copied().collect();
        if untried.is_empty() {
            return lines;
        }
        let mut command = self.command();
        command.arg(WORK).args(untried.iter().map(u32::to_string));
        // The order in which the driver lists devices.
        command.env("CUDA_DEVICE_ORDER", "PCI_BUS_ID").env_remove("CUDA_VISIBLE_DEVICES");
        if let Some(folder) = self.library.as_ref().and_then(|library| library.parent()) {
            command.env("LD_LIBRARY_PATH", folder);
        }
        let (answers, failure) = self.working.run(command, self.times[1]);
        let mut faults: BTreeMap<u32, Option<String>> =
            untried.iter().map(|number| (*number, Some("it gave no answer".to_owned()))).collect();
        if let Some(failure) = failure {
            faults.values_mut().for_each(|fault| *fault = Some(failure.clone()));
        }
        for answer in answers {
            if let Line::Worked { number, fault } = answer {
                faults.insert(number, fault);
            }
        }
        for line in &mut lines {
            let Some(number) = line.device() else { continue };
            match faults.remove(&number) {
                Some(Some(fault)) => {
                    let reason = format!("programs cannot compute on it: {fault}");
                    *line = Line::Fault { part: format!("nvidia {number}"), reason };
                }
                Some(None) => _ = self.proven.insert(number),
                None => {}
            }
        }
        lines
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.arg(HELPER_VERB);
        command
    }
}

/// Helpers of one kind, one at a time.
#[derive(Debug, Default)]
struct Process {
    /// One that did not end in time.
    late: Option<Child>,
}

impl Process {
    /// Runs a helper for so long at most; its answers, and why there are no more.
    fn run(&mut self, mut command: Command, time: Duration) -> (Vec<Line>, Option<String>) {
        if let Some(late) = &mut self.late {
            match late.try_wait() {
                Ok(None) => return (Vec::new(), Some("the driver still hangs".to_owned())),
                Ok(Some(_)) | Err(_) => self.late = None,
            }
        }
        let command = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => {
                let program = command.get_program().display();
                return (Vec::new(), Some(format!("{program}: {error}")));
            }
        };
        let end = Instant::now() + time;
        let lines = child.stdout.take().map_or_else(Vec::new, |output| collect(&read(output), end));
        match status(&mut child, end) {
            Some(status) if status.success() => (lines, None),
            Some(status) => (lines, Some(format!("the helper ended with {status}"))),
            None => {
                _ = child.kill();
                self.late = Some(child);
                (lines, Some(format!("the driver gave no answer in {time:?}")))
            }
        }
    }
}

/// Reads lines on a thread, as the pipe of a process that hangs never ends.
fn read(output: impl Read + Send + 'static) -> Receiver<Line> {
    const MAX_BYTES: u64 = 64 << 10;
    let (tx, rx) = sync_channel(2 * MAX_GPUS);
    std::thread::spawn(move || {
        for line in BufReader::new(output.take(MAX_BYTES)).lines().map_while(Result::ok) {
            let answers =
                serde_json::from_str(&line).map_or_else(|_| read_smi(&line), |one| vec![one]);
            if answers.into_iter().any(|answer| tx.send(answer).is_err()) {
                break;
            }
        }
    });
    rx
}

/// What comes before `end`.
fn collect(lines: &Receiver<Line>, end: Instant) -> Vec<Line> {
    let next = || lines.recv_timeout(end.saturating_duration_since(Instant::now())).ok();
    std::iter::from_fn(next).collect()
}

/// How the process ended, if it does before `end`. A driver may also hang when its files are closed, which is
/// after the output has ended.
fn status(child: &mut Child, end: Instant) -> Option<ExitStatus> {
    loop {
        match child.try_wait() {
            Ok(None) if Instant::now() < end => std::thread::sleep(Duration::from_millis(1)),
            Ok(status) => return status,
            Err(_) => return None,
        }
    }
}
