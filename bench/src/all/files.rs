//! Reads and writes the results, the page and the chart in the checkout.

use std::fs;

use crate::catalog::{HEADLINES, measurements};
use crate::paths::root;
use crate::report::results::Results;
use crate::report::{Row, chart, page};

const RESULTS: &str = "bench/results.json";
pub(super) const PAGE: &str = "docs/performance.md";
const CHART: &str = "docs/performance.svg";

fn read(path: &str) -> Result<String, String> {
    fs::read_to_string(root().join(path))
        .map_err(|error| format!("cannot read {path}: {error}. Run bench inside the checkout"))
}

/// An interrupted write leaves the old file.
fn write(path: &str, text: &str) -> Result<(), String> {
    let new = root().join(format!("{path}.new"));
    let written = fs::write(&new, text).and_then(|()| fs::rename(&new, root().join(path)));
    written.map_err(|error| format!("cannot write {path}: {error}"))
}

pub(crate) fn load() -> Result<Results, String> {
    serde_json::from_str(&read(RESULTS)?)
        .map_err(|error| format!("{RESULTS} is invalid: {error}. Fix it, or restore it with git"))
}

/// Writes the results, and the page and the chart that show them.
pub(crate) fn save(results: &Results) -> Result<(), String> {
    write(RESULTS, &results.to_json())?;
    write(CHART, &chart::draw(HEADLINES, results))?;
    let rows: Vec<_> = measurements()
        .map(|(group, it)| Row { group, name: it.name, about: it.about, goal: it.goal })
        .collect();
    write(PAGE, &page::rewrite(&read(PAGE)?, HEADLINES, &rows, results)?)
}
