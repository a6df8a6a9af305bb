//! Shows the lines in which two versions of a key differ. JSON is compared in its indented form.

use maud::{Markup, html};

use crate::limits::{MAX_COMPARED_LINES, MAX_DIFF_LINES, MAX_SHOWN_VALUE_BYTES};
use crate::values::{excerpt, indented};

/// Unchanged lines that are shown on each side of a change.
const CONTEXT: usize = 2;

/// All lines with their signs, by the longest common subsequence.
fn compare<'l>(old: &[&'l str], new: &[&'l str]) -> Vec<(char, &'l str)> {
    let start = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let mut lines: Vec<_> = old[..start].iter().map(|line| (' ', *line)).collect();
    let [old, new] = [&old[start..], &new[start..]];
    let [rows, columns] = [old, new].map(|side| side.len().min(MAX_COMPARED_LINES));
    let mut common = vec![vec![0u16; columns + 1]; rows + 1];
    for i in (0..rows).rev() {
        for j in (0..columns).rev() {
            common[i][j] = if old[i] == new[j] {
                common[i + 1][j + 1] + 1
            } else {
                common[i + 1][j].max(common[i][j + 1])
            };
        }
    }
    // Beyond the table the diff is still right, but may be longer than it must be.
    let common = |i: usize, j: usize| common[i.min(rows)][j.min(columns)];
    let mut i = 0;
    let mut j = 0;
    loop {
        let (sign, line) = match (old.get(i), new.get(j)) {
            (None, None) => return lines,
            (Some(a), Some(b)) if a == b => (' ', a),
            (Some(a), b) if b.is_none() || common(i + 1, j) >= common(i, j + 1) => ('-', a),
            (_, Some(line)) | (Some(line), None) => ('+', line),
        };
        lines.push((sign, line));
        i += usize::from(sign != '+');
        j += usize::from(sign != '-');
    }
}

pub(super) fn diff(old: &[u8], new: &[u8]) -> Markup {
    if old == new {
        return html! { p.soft { "The value is the same." } };
    } else if [old, new]
        .iter()
        .any(|it| it.len() > MAX_SHOWN_VALUE_BYTES || aspen_blobs::large::is_large(it))
    {
        return html! { p.soft { "The values are too large to compare here." } };
    }
    let json = indented(old).zip(indented(new)).filter(|(old, new)| old != new);
    let sides = json.as_ref().map_or([old, new], |(old, new)| [old, new]);
    let texts = sides.map(|side| excerpt(side, MAX_SHOWN_VALUE_BYTES));
    let [old, new] = texts.each_ref().map(|text| Vec::from_iter(text.split('\n')));
    let lines = compare(&old, &new);
    let is_near_change = |at: usize| {
        lines[at.saturating_sub(CONTEXT)..lines.len().min(at + CONTEXT + 1)]
            .iter()
            .any(|(sign, _)| *sign != ' ')
    };
    let mut shown: Vec<_> =
        lines.iter().enumerate().map(|(at, line)| is_near_change(at).then_some(line)).collect();
    shown.dedup_by(|a, b| a.is_none() && b.is_none());
    html! { pre.changes {
        @for line in shown.iter().take(MAX_DIFF_LINES) { @match line {
            Some((sign, text)) => span.added[*sign == '+'].removed[*sign == '-'] { (sign) " " (text) },
            None => span.soft { "…" },
        } }
        @if shown.len() > MAX_DIFF_LINES { span.soft { "Further changes are left out." } }
    } }
}
