//! What an import from etcd prints: its progress, and its result.

use std::time::{Duration, Instant};

use aspen_command::{Outcome, Printer};
use indicatif::ProgressBar;
use serde_json::{Value, json};

use super::limits::MAX_NAMED_KEYS;

/// Time between two lines of progress without a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(2);

/// One line that a terminal redraws. A log gets a line when the text changes, and `--json` a document.
pub(super) struct Status<'p> {
    printer: &'p Printer,
    line: ProgressBar,
    printed: Instant,
    text: String,
}

impl<'p> Status<'p> {
    pub(super) fn new(printer: &'p Printer, is_quiet: bool) -> Self {
        let line = if is_quiet || printer.is_json() {
            ProgressBar::hidden()
        } else {
            ProgressBar::new_spinner()
        };
        Self { printer, line, printed: Instant::now(), text: String::new() }
    }

    pub(super) fn show(&mut self, text: String, event: Option<Value>) {
        if !self.line.is_hidden() {
            self.line.set_message(text);
        } else if text != self.text && self.printed.elapsed() >= LINE_INTERVAL {
            self.say(&text, event);
            self.printed = Instant::now();
            self.text = text;
        }
    }

    /// Prints a line that stays. Only `--follow` has events, so other imports print one JSON document.
    pub(super) fn say(&self, text: &str, event: Option<Value>) {
        self.line.suspend(|| match event {
            // The import continues if its output has no reader.
            Some(event) => drop(self.printer.remark(text, &event)),
            None => self.printer.note(text),
        });
    }
}

/// The keys that the cluster cannot store.
#[derive(Default)]
pub(super) struct Skipped {
    count: usize,
    named: Vec<(String, &'static str)>,
}

impl Skipped {
    pub(super) fn add(&mut self, key: &[u8], reason: &'static str) {
        self.count += 1;
        if self.named.len() < MAX_NAMED_KEYS {
            self.named.push((key.escape_ascii().to_string(), reason));
        }
    }

    pub(super) fn text(&self) -> Option<String> {
        let mut lines = vec![format!(
            "{} keys cannot be imported. Change them in etcd, or leave them out with --prefix:",
            self.count
        )];
        lines.extend(self.named.iter().map(|(key, reason)| format!("  {key:.200}: {reason}")));
        (self.count > 0).then(|| lines.join("\n"))
    }
}

#[derive(Default)]
pub(super) struct Report {
    /// The revision of etcd that the cluster has.
    pub(super) revision: u64,
    /// Revisions of etcd since then.
    pub(super) lag: u64,
    pub(super) keys: usize,
    pub(super) leases: usize,
    pub(super) written: usize,
    pub(super) deleted: usize,
    pub(super) skipped: Skipped,
}

impl Report {
    pub(super) fn outcome(&self) -> Outcome {
        let Self { revision, lag, keys, leases, written, deleted, skipped } = self;
        let named: Vec<_> = skipped
            .named
            .iter()
            .map(|(key, reason)| json!({ "key": key, "reason": reason }))
            .collect();
        let json = json!({
            "status": if skipped.count == 0 { "equal" } else { "incomplete" },
            "etcd_revision": revision,
            "lag_revisions": lag,
            "key_count": keys,
            "lease_count": leases,
            "written_count": written,
            "deleted_count": deleted,
            "skipped_count": skipped.count,
            "skipped": named,
        });
        let text = format!(
            "wrote {written} keys, and deleted {deleted}\ncompared {keys} keys with {leases} leases: equal to etcd at \
             revision {revision}"
        );
        let mut outcome = Outcome::new(json, text);
        if *lag > 0 {
            outcome = outcome.and_note("warning: etcd has changed since. Stop its clients, and run `aspen import etcd` again");
        }
        match skipped.text() {
            Some(text) => outcome.and_note(&text).negative(),
            None => outcome,
        }
    }
}
