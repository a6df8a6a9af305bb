//! Shows the output of a command, keeps it in a log, and finds the names of tests in it.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Command, ExitStatus};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// How often to check whether the command has ended. A process that it has left behind can keep the pipe open.
const POLL: Duration = Duration::from_secs(1);
/// The summary repeats at most so many lines about the causes of a suite's failure.
const MAX_CAUSE_LINES: usize = 40;
/// The same for the end of a failed command that has named no cause.
const TAIL_LINES: usize = 15;
/// Characters of such a line.
const MAX_CAUSE_CHARS: usize = 500;

/// The tests that the output of a suite names.
#[derive(Debug, Default)]
pub(super) struct Tests {
    /// Whether a program of Rust tests has run.
    pub(super) has_rust_result: bool,
    /// The Rust tests that have run.
    pub(super) run: Vec<String>,
    /// The tests in Rust, Python, JavaScript or Go that have failed.
    pub(super) failed: Vec<String>,
    /// The lines that say why something failed. Often the end of the output is all that remains of a run.
    pub(super) causes: Vec<String>,
    /// How many of the next lines belong to the last cause.
    cause_lines_left: usize,
    /// The newest lines.
    tail: VecDeque<String>,
}

impl Tests {
    fn read_cause(&mut self, line: &str) {
        if line.starts_with("thread '") && line.contains(" panicked at ") {
            self.cause_lines_left = 2;
        } else if line.starts_with("FAILED  ") {
            // The house rules and the test of the documents report in this form.
            self.cause_lines_left = 10;
        } else if line.starts_with("ok      ") {
            self.cause_lines_left = 0;
        }
        if self.cause_lines_left > 0 && self.causes.len() < MAX_CAUSE_LINES {
            self.cause_lines_left -= 1;
            self.causes.push(line.chars().take(MAX_CAUSE_CHARS).collect());
        }
    }

    /// Takes the end of the output for the cause of a failure, if no other is known.
    pub(super) fn note_failure(&mut self) {
        if self.causes.is_empty() {
            self.causes.extend(self.tail.drain(..));
        }
    }

    fn read(&mut self, line: &str) {
        self.tail.push_back(line.chars().take(MAX_CAUSE_CHARS).collect());
        if self.tail.len() > TAIL_LINES {
            self.tail.pop_front();
        }
        self.read_cause(line);
        self.has_rust_result |= line.starts_with("test result:");
        // A child process of a test may have begun the line.
        let rust = line.split_once(" ... ").and_then(|(start, result)| {
            Some((start.rsplit_once("test ")?.1.trim_end_matches(" - should panic"), result))
        });
        let failed = if let Some((name, result)) = rust {
            self.run.extend((!result.starts_with("ignored")).then(|| name.to_owned()));
            result.starts_with("FAILED").then_some(name)
        } else if line.starts_with("FAIL: test") || line.starts_with("ERROR: test") {
            line.split(['(', ')']).nth(1)
        } else {
            let rest = line.strip_prefix("--- FAIL: ").or_else(|| line.strip_prefix("✖ "));
            rest.and_then(|rest| rest.rsplit_once(" (")).map(|(name, _)| name)
        };
        if let Some(name) = failed.filter(|name| self.failed.iter().all(|other| other != name)) {
            self.failed.push(name.to_owned());
        }
    }
}

/// Runs `command` until it ends. Its output goes to ours, to `log` and to `tests`.
pub(super) fn watch(
    mut command: Command,
    log: &mut File,
    tests: &mut Tests,
) -> io::Result<ExitStatus> {
    let (reader, writer) = io::pipe()?;
    let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
    drop(command);
    let (sender, lines) = mpsc::sync_channel(64);
    std::thread::spawn(move || {
        let mut lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(line))
    });
    loop {
        match lines.recv_timeout(POLL) {
            Ok(line) => {
                let line = String::from_utf8_lossy(&line);
                println!("{line}");
                writeln!(log, "{line}")?;
                tests.read(&line);
            }
            Err(RecvTimeoutError::Timeout) if child.try_wait()?.is_none() => {}
            Err(_) => return child.wait(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_causes_of_failures_are_kept() {
        let mut tests = Tests::default();
        let panic = ["thread 'keys::get' (7) panicked at keys.rs:1:1:", "no such key"];
        let page = ["FAILED  docs/kv.md:3: aspen kv get a", "exit code 3"];
        let lines = [&panic[..], &["stack backtrace:"], &page, &["ok      docs/logs.md"]];
        lines.concat().iter().for_each(|line| tests.read(line));
        assert_eq!(tests.causes, [panic, page].concat());
    }

    #[test]
    fn the_end_of_the_output_stands_for_an_unknown_cause() {
        let mut tests = Tests::default();
        (1..=100).for_each(|number| tests.read(&number.to_string()));
        tests.note_failure();
        assert_eq!((tests.causes.len(), &*tests.causes[TAIL_LINES - 1]), (TAIL_LINES, "100"));
    }

    #[test]
    fn failed_tests_are_found_in_each_language() {
        let mut tests = Tests::default();
        for line in [
            "test keys::set ... ok",
            "test keys::slow ... ignored, cargo xtask test soak",
            "node 1 is serving test keys::get ... FAILED",
            "test_scan (test_keys.Keys.test_scan) ... FAIL",
            "FAIL: test_scan (test_keys.Keys.test_scan) (rows=3)",
            "--- FAIL: TestCalls (0.02s)",
            "✖ a call returns (3.1ms)",
            "✖ failing tests:",
            "✖ a call returns (3.1ms)",
        ] {
            tests.read(line);
        }
        assert_eq!(tests.run, ["keys::set", "keys::get"]);
        assert_eq!(
            tests.failed,
            ["keys::get", "test_keys.Keys.test_scan", "TestCalls", "a call returns"]
        );
    }
}
