//! `bench/results.json`: the latest result of each measurement, with its own date and machine.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::amount;

/// What a measurement prints as a line of JSON, beside its `name`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Figure {
    pub(crate) ours: f64,
    pub(crate) unit: String,
    /// The peer or limit of the same run.
    pub(crate) base: Option<f64>,
    #[serde(default)]
    pub(crate) base_name: String,
    /// The lowest and the highest of our rounds.
    #[serde(skip_serializing_if = "Option::is_none")]
    spread: Option<[f64; 2]>,
    /// Further figures that the page does not show: name, value, unit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    notes: Vec<(String, Option<f64>, String)>,
}

impl Figure {
    /// Finds the line of a measurement in a program's output.
    pub(crate) fn find(output: &str, name: &str) -> Option<Self> {
        let mut lines = output.lines().filter_map(|line| serde_json::from_str(line).ok());
        serde_json::from_value(lines.rfind(|line: &serde_json::Value| line["name"] == name)?).ok()
    }

    pub(crate) fn ratio(&self) -> Option<f64> {
        Some(self.ours / self.base?).filter(|ratio| ratio.is_finite() && *ratio > 0.0)
    }

    /// How many times as fast as the base we are. The unit is a rate or a time.
    pub(crate) fn speed(&self) -> Option<f64> {
        self.ratio().map(|ratio| if self.unit.ends_with("/s") { ratio } else { ratio.recip() })
    }

    pub(crate) fn ours_text(&self) -> String {
        amount(self.ours, &self.unit)
    }

    pub(crate) fn base_text(&self) -> String {
        let text = |base| format!("{}: {}", self.base_name, amount(base, &self.unit));
        self.base.map(text).unwrap_or_default()
    }
}

/// How an attempt ended. A failure replaces the earlier figure.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Attempt {
    Measured(Figure),
    NotMeasured(String),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Record {
    /// `YYYY-MM-DD`, in UTC.
    pub(crate) date: String,
    pub(crate) machine: String,
    /// What differed from a full run, such as `short rounds`; else empty.
    pub(crate) conditions: String,
    #[serde(flatten)]
    pub(crate) attempt: Attempt,
}

impl Record {
    pub(crate) fn figure(&self) -> Option<&Figure> {
        match &self.attempt {
            Attempt::Measured(figure) => Some(figure),
            Attempt::NotMeasured(_) => None,
        }
    }
}

/// Records by the names of their measurements.
#[derive(Deserialize)]
pub(crate) struct Results(pub(crate) BTreeMap<String, Record>);

impl Results {
    /// JSON with one line for each measurement, so that diffs stay short.
    pub(crate) fn to_json(&self) -> String {
        let line =
            |(name, record)| format!("  {name:?}: {}", serde_json::to_string(record).unwrap());
        format!("{{\n{}\n}}\n", self.0.iter().map(line).collect::<Vec<_>>().join(",\n"))
    }

    pub(crate) fn figure(&self, name: &str) -> Option<&Figure> {
        self.0.get(name)?.figure()
    }

    /// A record of the latest date, with the machine and conditions that most records of that date have.
    pub(crate) fn latest(&self) -> Option<&Record> {
        let run = |it: &Record| [&it.date, &it.machine, &it.conditions].map(String::clone);
        let size = |record| self.0.values().filter(|other| run(other) == run(record)).count();
        self.0.values().max_by_key(|record| (&record.date, size(record)))
    }

    /// What sets a record apart from the latest run, as ` (..)`; else empty.
    pub(crate) fn remark(&self, name: &str) -> String {
        let (Some(own), Some(run)) = (self.0.get(name), self.latest()) else {
            return String::new();
        };
        let remarks = [
            (own.date != run.date, own.date.as_str()),
            (own.date == run.date && own.machine != run.machine, "another machine"),
            (own.conditions != run.conditions && !own.conditions.is_empty(), &own.conditions),
        ];
        let shown: Vec<_> = remarks.iter().filter(|it| it.0).map(|it| it.1).collect();
        if shown.is_empty() { String::new() } else { format!(" ({})", shown.join(", ")) }
    }
}
