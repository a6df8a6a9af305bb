//! The page and the chart show each result as it was measured.

use super::results::{Figure, Results};
use super::*;

const PAGE: &str = "a\n<!-- bench: summary -->stale<!-- bench: end -->\nb\n<!-- bench: g --><!-- bench: end -->\nc";
const HEADLINES: &[Headline] = &[("rate", "A & B"), ("time", "Time"), ("broken", "Broken")];

fn results() -> Results {
    let text = r#"{
        "rate": {"date": "2026-02-01", "machine": "m", "conditions": "",
            "measured": {"ours": 2000, "base": 1000, "base_name": "etcd", "unit": "/s"}},
        "time": {"date": "2026-01-01", "machine": "m", "conditions": "",
            "measured": {"ours": 4, "base": 2, "base_name": "etcd", "unit": "ms"}},
        "broken": {"date": "2026-02-01", "machine": "m", "conditions": "", "not_measured": "no|peer"}}"#;
    serde_json::from_str(&serde_json::from_str::<Results>(text).unwrap().to_json()).unwrap()
}

fn rewrite(text: &str) -> Result<String, String> {
    let more = Goal::RatioAtLeast(2.0);
    let less = Goal::RatioAtMost(0.5);
    let rows = [("rate", more), ("time", less), ("broken", more), ("new", more)];
    let rows = rows.map(|(name, goal)| Row { group: "g", name, about: "x", goal });
    page::rewrite(text, HEADLINES, &rows, &results())
}

#[test]
fn rows_show_their_verdict_their_older_date_or_their_failure() {
    let page = rewrite(PAGE).unwrap();
    for part in [
        "| 2,000/s | etcd: 1,000/s | 2.0 x faster |",
        "| 2,000/s | etcd: 1,000/s | 2 | ≥ 2 x: reached |",
        "| 4 ms (2026-01-01) | etcd: 2 ms | 2.0 x slower |",
        "| 2 | ≤ 0.5 x: **missed** |",
        "`broken`: x | not measured: `no peer` |",
        "`new`: x | not measured yet |",
        "Latest run: 2026-02-01; m.",
        "1 reached, 1 missed. Rows that are not measured: 2.",
    ] {
        assert!(page.contains(part), "{part} is not in {page}");
    }
}

#[test]
fn only_text_between_markers_changes() {
    let page = rewrite(PAGE).unwrap();
    assert!(page.contains("\nb\n") && page.ends_with("\nc") && !page.contains("stale"));
    assert_eq!(rewrite(&page).unwrap(), page);
    assert!(rewrite(&PAGE.replacen("<!-- bench: end -->", "", 1)).is_err());
    assert!(rewrite(&PAGE.replace("bench: g", "")).is_err());
}

#[test]
fn faster_and_slower_bars_leave_the_axis_in_opposite_directions() {
    let chart = chart::draw(HEADLINES, &results());
    assert!(chart.contains("class='faster' x='550' y='81' width='200'"));
    assert!(chart.contains("class='slower' x='350' y='119' width='200'"));
    assert!(chart.contains("not measured") && chart.contains("A &amp; B"));
}

#[test]
fn a_line_without_a_number_is_no_figure() {
    let output = r#"7
        {"name": "a", "ours": 1, "unit": "ms"}
        {"name": "b", "ours": null, "unit": "ms"}"#;
    assert_eq!(
        ["a", "b", "c"].map(|name| Figure::find(output, name).is_some()),
        [true, false, false]
    );
}

#[test]
fn numbers_have_three_digits() {
    let texts = [0.0, 0.012_34, 34.25001, 999.7, 123_456.0, 6_004_000.0].map(number);
    assert_eq!(texts, ["0", "0.0123", "34.3", "1,000", "123,000", "6,000,000"]);
}
