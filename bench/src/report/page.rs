//! The tables of the page. Each replaces the text between `<!-- bench: NAME -->` and `<!-- bench: end -->`.

use super::results::{Attempt, Figure, Results};
use super::{Headline, Row, comparison, number};

const END: &str = "<!-- bench: end -->";

/// The page with new tables. Fails if the markers of a table are missing.
pub(crate) fn rewrite(
    page: &str,
    headlines: &[Headline],
    rows: &[Row],
    results: &Results,
) -> Result<String, String> {
    let mut page = page.to_owned();
    replace(&mut page, "summary", &(summary(headlines, results) + &footer(rows, results)))?;
    for group in rows.chunk_by(|a, b| a.group == b.group) {
        replace(&mut page, group[0].group, &table(group, results))?;
    }
    Ok(page)
}

fn replace(page: &mut String, name: &str, text: &str) -> Result<(), String> {
    let marker = format!("<!-- bench: {name} -->");
    let missing = || format!("the page has no place for a table. Add {marker} and {END}");
    let start = page.find(&marker).ok_or_else(missing)? + marker.len();
    let next = page[start..].find("<!-- bench:").map(|at| start + at);
    let end = next.filter(|at| page[*at..].starts_with(END)).ok_or_else(missing)?;
    page.replace_range(start..end, &format!("\n\n{text}\n"));
    Ok(())
}

/// The cells for our figure and the figure beside it.
fn figures(name: &str, results: &Results) -> String {
    let remark = results.remark(name);
    match results.0.get(name).map(|record| &record.attempt) {
        Some(Attempt::Measured(it)) => format!("{}{remark} | {}", it.ours_text(), it.base_text()),
        Some(Attempt::NotMeasured(reason)) => {
            format!("not measured{remark}: `{}` | ", reason.replace(['|', '`', '\n', '<'], " "))
        }
        None => "not measured yet | ".to_owned(),
    }
}

fn summary(headlines: &[Headline], results: &Results) -> String {
    let mut text = "| Task | Aspen | Beside it | Aspen is |\n|---|---|---|---|\n".to_owned();
    for (name, label) in headlines {
        let speed =
            results.figure(name).and_then(Figure::speed).map(comparison).unwrap_or_default();
        text += &format!("| {label} | {} | {speed} |\n", figures(name, results));
    }
    text
}

fn footer(rows: &[Row], results: &Results) -> String {
    let Some(run) = results.latest() else { return String::new() };
    let verdicts = rows.iter().filter_map(|row| row.goal.is_reached(results.figure(row.name)?));
    let reached = verdicts.clone().filter(|is_reached| *is_reached).count();
    let missed = verdicts.count() - reached;
    let absent = rows.iter().filter(|row| results.figure(row.name).is_none()).count();
    let run = format!("{}; {}; {}", run.date, run.machine, run.conditions);
    format!(
        "\nLatest run: {}. A figure from an earlier run shows its date.\n\
         Goals below: {reached} reached, {missed} missed. Rows that are not measured: {absent}.\n",
        run.trim_end_matches("; ")
    )
}

fn table(rows: &[Row], results: &Results) -> String {
    let mut text =
        "| Bench | Aspen | Beside it | Ratio | Goal |\n|---|---|---|---|---|\n".to_owned();
    for Row { name, about, goal, .. } in rows {
        let figure = results.figure(name);
        let ratio = figure.and_then(Figure::ratio).map(number).unwrap_or_default();
        let verdict = figure.map(|figure| goal.verdict(figure)).unwrap_or_default();
        text +=
            &format!("| `{name}`: {about} | {} | {ratio} | {verdict} |\n", figures(name, results));
    }
    text
}
