//! What an import tells its user: counts, problems, and the steps that only the user can take.

use std::collections::BTreeMap;

use aspen_command::{Columns, Outcome, columns};
use serde_json::json;

use super::item::Kind;

/// The items of one kind.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) in_vault: u64,
    pub(super) copied: u64,
    pub(super) equal: u64,
}

type Row = (&'static str, Counts);
const PLANNED: Columns<Row> = columns!(|row| { kind: row.0, in_vault: row.1.in_vault, to_copy: row.1.copied, equal: row.1.equal, });
const COMPARED: Columns<Row> = columns!(|row| { kind: row.0, in_vault: row.1.in_vault, copied: row.1.copied, equal: row.1.equal, });

struct Step {
    path: String,
    reason: String,
    /// For a shell in which `old` is the program `vault` with the source's address and token.
    commands: Vec<String>,
}

#[derive(Default)]
pub(super) struct Report {
    counts: BTreeMap<&'static str, Counts>,
    /// Reasons by path, for items that differ.
    problems: BTreeMap<String, String>,
    /// The paths of items that have changed only in the cluster.
    pub(super) kept: Vec<String>,
    steps: Vec<Step>,
}

/// A word for a shell. Any user of the source can choose the name of a secret.
pub(super) fn quoted(word: &str) -> String {
    if word.chars().all(|c| c.is_ascii_alphanumeric() || "/-_.=".contains(c)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

impl Report {
    pub(super) fn counts(&mut self, kind: Kind) -> &mut Counts {
        self.counts.entry(kind.title()).or_default()
    }

    pub(super) fn problem(&mut self, path: &str, reason: impl Into<String>) {
        self.problems.insert(path.to_owned(), reason.into());
    }

    pub(super) fn step<const N: usize>(
        &mut self,
        path: &str,
        reason: impl Into<String>,
        commands: [String; N],
    ) {
        self.steps.push(Step {
            path: path.to_owned(),
            reason: reason.into(),
            commands: commands.into(),
        });
    }

    /// Adds to a comparison what the copying before it has done, and why it has failed.
    pub(super) fn after(mut self, copying: Self) -> Self {
        for (title, counts) in copying.counts {
            self.counts.entry(title).or_default().copied = counts.copied;
        }
        for (path, reason) in copying.problems {
            self.problems.entry(path).and_modify(|own| *own = reason);
        }
        self
    }

    fn lines(&self, source: &str) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.steps.is_empty() {
            lines.extend([String::new(), "These cannot move by themselves. `vault` talks to the cluster, and `old` to the source:".to_owned()]);
            lines.push(format!(
                "  old() {{ VAULT_ADDR={} VAULT_TOKEN=$OLD_ADMIN_TOKEN vault \"$@\"; }}",
                quoted(source)
            ));
        }
        for step in &self.steps {
            lines.push(format!("  # {}: {}.", step.path, step.reason));
            lines.extend(step.commands.iter().map(|command| format!("  {command}")));
        }
        if !self.kept.is_empty() {
            lines.extend([
                String::new(),
                "These were changed or deleted in the cluster, and stay so:".to_owned(),
            ]);
            lines.extend(self.kept.iter().map(|path| format!("  {path}")));
        }
        if !self.problems.is_empty() {
            lines.extend([String::new(), "These do not move:".to_owned()]);
            lines.extend(self.problems.iter().map(|(path, reason)| format!("  {path}: {reason}")));
        }
        lines.iter().map(|line| one_line(line)).collect()
    }

    pub(super) fn outcome(mut self, source: &str, is_dry: bool) -> Outcome {
        self.steps.sort_by(|a, b| a.path.cmp(&b.path));
        self.kept.sort();
        let rows = Vec::from_iter(self.counts.clone());
        let table = Outcome::list(if is_dry { &PLANNED } else { &COMPARED }, rows, "nothing");
        let text = format!("{}\n{}", table.section().trim_end(), self.lines(source).join("\n"));
        let steps = self
            .steps
            .iter()
            .map(|it| json!({ "path": it.path, "reason": it.reason, "commands": it.commands }));
        let note = match (is_dry, self.problems.len()) {
            (true, _) => "dry run: nothing was changed".to_owned(),
            (false, 0) => "compared both sides: all that was copied is equal".to_owned(),
            (false, count) => format!("compared both sides; differences: {count}"),
        };
        let outcome =
            table.with_text(text).with("steps", Vec::from_iter(steps)).with("kept", &self.kept);
        let outcome = outcome.with("problems", &self.problems).with_note(note);
        if self.problems.is_empty() { outcome } else { outcome.negative() }
    }
}
